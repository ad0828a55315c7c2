"""Commands in which a gateway coalesces the requests of several clients; from library level 6 on.

A request consists of some of the command's parts, such as orders.  Each request still needs its own deadline and
idempotency key, so the command carries them in a table.  The command sets the flag :data:`TABLED` in its
``acknowledged`` field, so it needs no new kind of envelope.  Its payload is::

    u32 size of the table | the table, in MessagePack | one command of the machine, with the parts of all requests

The payload of its answer is::

    u16 number of requests | the status of each | the machine's answer

Rules of this file.  Each request is checked as if it were a separate command with its own key and deadline.  The
machine gets only the parts of the requests whose status is OK, and is not called if there are none.  A request whose
key was used, or may have been used and evicted, gets KEY_USED instead of its first answer, which may be large; the
gateway fetches that answer with a separate command.  In the usual case, where all requests are new and in time, the
check needs no Python loop over them.
"""

from itertools import accumulate, compress, pairwise
from struct import Struct
from typing import Annotated, Final

import msgspec

from matchengine.replication.sessions.envelopes import SessionCommand, SessionStatus
from matchengine.replication.sessions.table import LAST_STAMP
from matchengine.util.answers import Answer, behind, chunks_of, from_chunks, head
from matchengine.util.decoded_types import prepared

#: The bit in ``acknowledged`` that marks a command with a request table.  No real acknowledgement is this large.
TABLED: Final = 1 << 61
KEY_BYTES: Final = 16
#: The key of a request id at an exchange begins with these bytes, and a gateway's key does not.
PRIVATE: Final = b"\xffown"
NO_DEADLINE: Final = LAST_STAMP
NO_OWNER: Final = -1
MAX_REQUESTS: Final = 4096

_TABLE_SIZE: Final = Struct("<I")
_COUNT: Final = Struct("<H")

type Size = Annotated[int, msgspec.Meta(ge=0, lt=2**16)]
type KeyName = Annotated[bytes, msgspec.Meta(min_length=KEY_BYTES, max_length=KEY_BYTES)]
type _Time = Annotated[int, msgspec.Meta(gt=0, le=LAST_STAMP)]


class RequestTable(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The requests of a command, stored as columns.  ``sizes`` is the number of parts in each request.

    The last three columns are all empty if the requests have no idempotency keys.
    """

    sizes: Annotated[list[Size], msgspec.Meta(min_length=1, max_length=MAX_REQUESTS)]
    deadlines: list[_Time]
    keys: list[KeyName] = []
    made_times: list[_Time] = []
    owners: list[int] = []

    def __post_init__(self) -> None:
        """Raise ValueError for columns of different lengths."""
        count = len(self.sizes)
        if len(self.deadlines) != count:
            raise ValueError(f"deadlines: {len(self.deadlines)} are not one for each of {count} requests")
        key_counts = {len(self.keys), len(self.made_times), len(self.owners)}
        if key_counts not in ({0}, {count}):
            raise ValueError(f"keys, made_times and owners: they must all be empty, or all have {count} values")

    def only(self, wanted: list[bool]) -> RequestTable:
        """A table with only the requests for which ``wanted`` is true."""
        columns = msgspec.structs.astuple(self)
        return RequestTable(*[list(compress(column, wanted)) for column in columns])


def parts_of(sizes: list[int]) -> list[range]:
    """The positions of each request's parts in the command."""
    return [range(start, stop) for start, stop in pairwise(accumulate(sizes, initial=0))]


# --- commands ------------------------------------------------------------------------------

_decode_table: Final = msgspec.msgpack.Decoder(prepared(RequestTable)).decode


def pack_table(table: RequestTable) -> bytes:
    """Encode the prefix that precedes the machine's command: the table's size, then the table."""
    packed = msgspec.msgpack.encode(table)
    return _TABLE_SIZE.pack(len(packed)) + packed


def with_table(command: SessionCommand, table: RequestTable) -> SessionCommand:
    """Encode the table into the command, as it is stored in the log."""
    payload = pack_table(table) + command.payload
    return SessionCommand(command.session_id, command.sequence, command.acknowledged | TABLED, payload)


def table_of(command: SessionCommand) -> RequestTable | None:
    """The table that :func:`with_table` has encoded into the command; None if there is no valid table."""
    has_only_this_flag = TABLED <= command.acknowledged < 2 * TABLED
    if not has_only_this_flag or len(command.payload) < _TABLE_SIZE.size:
        return None
    try:
        return _decode_table(command.payload[_TABLE_SIZE.size : _end_of_table(command)])
    except msgspec.DecodeError, RecursionError:
        return None


def without_table(command: SessionCommand) -> SessionCommand:
    """The original command that was passed to :func:`with_table`."""
    payload = command.payload[_end_of_table(command) :]
    return SessionCommand(command.session_id, command.sequence, command.acknowledged - TABLED, payload)


def _end_of_table(command: SessionCommand) -> int:
    size: int = _TABLE_SIZE.unpack_from(command.payload)[0]
    return _TABLE_SIZE.size + size


# --- answers -------------------------------------------------------------------------------


def all_executed(count: int) -> bytes:
    """The status OK for each of ``count`` requests."""
    return bytes([SessionStatus.OK]) * count


def with_statuses(statuses: bytes, answer: Answer) -> Answer:
    """The payload of the answer to a command with a table."""
    first, *others = chunks_of(answer)
    return from_chunks((_COUNT.pack(len(statuses)) + statuses + first, *others))


def split_statuses(payload: Answer, count: int) -> tuple[bytes, Answer] | None:
    """The inverse of :func:`with_statuses`; None unless ``payload`` answers exactly ``count`` requests."""
    size = _COUNT.size + count
    beginning = head(payload, size)
    if len(beginning) < size or not beginning.startswith(_COUNT.pack(count)):
        return None
    return beginning[_COUNT.size :], behind(payload, size)
