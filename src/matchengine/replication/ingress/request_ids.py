"""The rules that request ids have everywhere: in a user's service, and in the client of the exchange.

Rules of this file.  Whoever knows a key can read its response or use it up, and an id may be easy to guess.  So the key
of an id can be marked as private to an identity.  If anybody else sends such a key, the leader takes it for another
one.  It does not refuse the key, because a random key may look marked.
"""

from __future__ import annotations

from hashlib import blake2b
from typing import Final

from matchengine.errors import BusyError
from matchengine.replication.ingress.request_errors import InvalidArgumentError, TooLargeError
from matchengine.replication.sessions.request_table import KEY_BYTES

#: Keys are kept half as long again, unless memory runs out, which leaves room for the clocks of different leaders.
REMEMBERED_S: Final = 60
_SHOWN: Final = 80
#: A private key begins with these bytes, which a short hash of its identity follows.
_PRIVATE: Final = b"\xffown"
_IDENTITY_BYTES: Final = 3


def check_request_id(request_id: object) -> None:
    """Raise TypeError or InvalidArgumentError for what cannot be an id."""
    if not isinstance(request_id, str):
        raise TypeError(f"request_id: {type(request_id).__name__} is not str")
    if not request_id:
        raise InvalidArgumentError("request_id: '' is empty; give each request an id of its own, such as a UUID")


def key_name(owner: str, request_id: object) -> bytes:
    """The name of the idempotency key for an id of this owner; raises TypeError or InvalidArgumentError."""
    check_request_id(request_id)
    # No owner contains a line break.
    return blake2b(f"{owner}\n{request_id}".encode(), digest_size=KEY_BYTES).digest()


def private_name(identity: str, name: bytes) -> bytes:
    """A name that only callers with this identity can use."""
    return (_mark_of(identity) + name)[:KEY_BYTES]


def names_for(identity: str, names: list[bytes]) -> list[bytes]:
    """The names that the leader logs for a caller: the private names of others lose their mark."""
    if _PRIVATE not in b"".join(names):  # spares a gateway's batch a step of Python for each key
        return names
    mark = _mark_of(identity)
    return [b"\0" + name[1:] if name.startswith(_PRIVATE) and not name.startswith(mark) else name for name in names]


def has_request_ids(identity: str, names: list[bytes]) -> bool:
    """Whether a caller's batch with these keys has request ids.  The keys of a gateway's requests are not private."""
    return _mark_of(identity) in b"".join(names)


def _mark_of(identity: str) -> bytes:
    return _PRIVATE + blake2b(identity.encode(), digest_size=_IDENTITY_BYTES).digest()


def used_for_another(request_id: str) -> InvalidArgumentError:
    """The error for a command that differs from the first one with its id.

    A new release of a program may make another command of the same request, so the text must not deny its execution.
    """
    return InvalidArgumentError(
        f"request_id: {request_id[:_SHOWN]!r} was used for another command, which was executed; this call has "
        "changed nothing. If it repeats that request, read the state for the outcome; a new request needs a new id"
    )


def above_share(told: str = "") -> BusyError:
    """The error for a new id that the exchange has refused, with the leader's text if it has ``told`` one."""
    return BusyError(
        told
        or f"request_id: this caller's ids and results of the last {REMEMBERED_S} s take its whole share of the "
        "cluster's memory for ids, which shrinks as other callers use more; try again later"
    )


def result_not_kept(request_id: str) -> TooLargeError:
    """The error for the repetition of a command with a very large result."""
    return TooLargeError(
        f"request_id: the command of {request_id[:_SHOWN]!r} was executed, but its result was too large to keep"
    )
