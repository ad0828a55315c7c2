"""Rules on what clients send, checked before anything is proposed."""

from __future__ import annotations

from matchengine.replication.ingress.request_errors import InvalidArgumentError


def require_positive(field: str, value: int) -> None:
    """Session ids and sequences count from 1; a client that forgot the field sends 0."""
    if value < 1:
        raise InvalidArgumentError(f"{field}: {value} is not above 0")


def require_at_most(field: str, value: int, limit: int, unit: str, advice: str = "") -> None:
    """Raise InvalidArgumentError if ``value`` is above ``limit``; ``advice`` says what the client can do instead."""
    if value > limit:
        raise InvalidArgumentError(f"{field}: {value} {unit} are above the limit of {limit}{advice}")


def check_numbering(session_id: int, sequence: int, acknowledged: int) -> None:
    """The three numbers that every command of a session carries."""
    if session_id > 0 and sequence > 0 and acknowledged < sequence:
        return
    require_positive("session_id", session_id)
    require_positive("sequence", sequence)
    raise InvalidArgumentError(
        f"acknowledged: {acknowledged} is not below the sequence {sequence}, which has no answer yet"
    )
