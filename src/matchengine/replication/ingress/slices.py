"""Splits an answer into slices of bounded size, and checks the size of an answer that must be sent whole.

The work for a slice depends on its own size and not on the answer's, so a node can do other work between slices.  The
chunks of an answer are joined only when one response has to hold all of it.
"""

from collections.abc import Iterable, Iterator
from typing import Final

from matchengine.replication.ingress.contracts import Positioned
from matchengine.replication.ingress.request_errors import InvalidArgumentError, TooLargeError
from matchengine.replication.sessions import SESSION_OK, SessionAnswer
from matchengine.util.answers import MAX_MESSAGE_BYTES, pieces, size_of

#: The default size of a slice.
SLICE_BYTES: Final = 256 * 1024
#: The largest message that gRPC clients accept by default.
MAX_UNARY_BYTES: Final = 4 * 1024 * 1024
#: The largest message that nodes send.
MAX_WHOLE_BYTES: Final = MAX_MESSAGE_BYTES

#: The data, its start position, and whether more slices follow.  Positions count units; see :func:`slices`.
type Slice = tuple[bytes, int, bool]


def slices(
    request: Positioned, answer: SessionAnswer, *, header: int = 0, unit: int = 1, size: int = SLICE_BYTES
) -> Iterable[Slice]:
    """The payload from the request's position on, without its ``header``, in slices of ``size`` units.

    Positions count units of ``unit`` bytes after the header.  There is at least one slice, which may be empty.
    Raises InvalidArgumentError for a position after the end.
    """
    if answer.status is not SESSION_OK:
        # The session may have ended since the client got the earlier slices.  Report that, and not a bad position.
        return ((b"", 0, False),)
    payload = answer.payload
    position, end = request.position, (size_of(payload) - header) // unit
    if position > end:
        raise InvalidArgumentError(f"position: {position} is after the end of the answer, at {end}")
    start = header + position * unit
    if position == end:
        return ((b"", position, False),)
    if isinstance(payload, bytes) and len(payload) - start <= size * unit:
        return ((payload[start:], position, False),)
    return _numbered(pieces(payload, size * unit, start), unit, position, end)


def _numbered(parts: Iterable[bytes], unit: int, position: int, end: int) -> Iterator[Slice]:
    for data in parts:
        after = position + len(data) // unit
        yield data, position, after < end
        position = after


def require_fits(sequence: int, size: int, limit: int) -> None:
    """Raise TooLargeError if an answer of ``size`` bytes does not fit into one response of ``limit`` bytes."""
    if size > limit:
        raise TooLargeError(
            f"sequence: {sequence} took effect, but its answer of {size} bytes is above {limit}, the limit of one "
            "response; ask for it in slices, in a stream, with the same sequence"
        )
