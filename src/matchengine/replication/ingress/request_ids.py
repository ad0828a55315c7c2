"""The rules for request ids, which are the same in a user's service and in the exchange's client.

Rules of this file.  Anyone who knows an idempotency key can read its response or use the key up, and an id may be easy
to guess.  So the key of an id can be marked as private to one identity.  If another caller sends such a key, the leader
removes the mark, which makes it a different key.  It cannot refuse the key instead, because a random key may happen to
look marked.
"""

from hashlib import blake2b
from typing import Final

from matchengine.errors import BusyError
from matchengine.replication.ingress.request_errors import InvalidArgumentError, TooLargeError
from matchengine.replication.sessions.request_table import KEY_BYTES, PRIVATE

#: How long an id is remembered under any load.  Every key is kept 50 % longer unless memory runs out, to allow for
#: differences between the clocks of leaders.
REMEMBERED_S: Final = 60
_SHOWN: Final = 80
#: A private key has a short hash of its identity after ``PRIVATE``.
_IDENTITY_BYTES: Final = 3


def check_request_id(request_id: object) -> None:
    """Raise TypeError or InvalidArgumentError unless ``request_id`` is a valid id."""
    if not isinstance(request_id, str):
        raise TypeError(f"request_id: {type(request_id).__name__} is not str")
    if not request_id:
        raise InvalidArgumentError("request_id: '' is empty; give each request an id of its own, such as a UUID")


def key_name(owner: str, request_id: object) -> bytes:
    """The name of the idempotency key for an id of this owner; raises TypeError or InvalidArgumentError."""
    check_request_id(request_id)
    # The separator is unambiguous, because no owner contains a line break.
    return blake2b(f"{owner}\n{request_id}".encode(), digest_size=KEY_BYTES).digest()


def private_name(identity: str, name: bytes) -> bytes:
    """``name``, marked so that only callers with this identity can use it."""
    return (_mark_of(identity) + name)[:KEY_BYTES]


def names_for(identity: str, names: list[bytes]) -> list[bytes]:
    """The key names to log for the caller ``identity``.  Names that are private to others lose their mark."""
    if PRIVATE not in b"".join(names):  # fast path: no Python loop over the keys of a gateway's batch
        return names
    mark = _mark_of(identity)
    return [b"\0" + name[1:] if name.startswith(PRIVATE) and not name.startswith(mark) else name for name in names]


def has_request_ids(identity: str, names: list[bytes]) -> bool:
    """Whether a batch with these keys has request ids.  Their keys are private, unlike those of a gateway."""
    return _mark_of(identity) in b"".join(names)


def _mark_of(identity: str) -> bytes:
    return PRIVATE + blake2b(identity.encode(), digest_size=_IDENTITY_BYTES).digest()


def used_for_another(request_id: str) -> InvalidArgumentError:
    """The error for a command that differs from the first one with its id.

    The text must not say that the request was not executed: this may be a retry from a new version of the program,
    which builds a different command for the same request.
    """
    return InvalidArgumentError(
        f"request_id: {request_id[:_SHOWN]!r} was used for another command, which was executed; this call has "
        "changed nothing. If it repeats that request, read the state for the outcome; a new request needs a new id"
    )


def above_share(told: str = "") -> BusyError:
    """The error for a new id that exceeds the caller's share of memory; ``told`` is the leader's text, if any."""
    return BusyError(
        told
        or f"request_id: this caller's ids and results of the last {REMEMBERED_S} s take its whole share of the "
        "cluster's memory for ids, which shrinks as other callers use more; try again later"
    )


def result_not_kept(request_id: str) -> TooLargeError:
    """The error for a retry of a command whose result was too large to keep."""
    return TooLargeError(
        f"request_id: the command of {request_id[:_SHOWN]!r} was executed, but its result was too large to keep"
    )
