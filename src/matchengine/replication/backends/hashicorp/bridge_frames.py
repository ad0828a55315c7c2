"""The frames of the bridge between the node and the Go process that runs HashiCorp Raft.

``u32 length of what follows | u8 kind | body``, all numbers little-endian.
"""

from collections.abc import Iterator
from enum import IntEnum, StrEnum
from struct import Struct
from typing import Final

import msgspec

from matchengine.errors import EngineError
from matchengine.replication.raft.types import Entry, EntryType, Server
from matchengine.util.decoded_types import prepared

VERSION: Final = 7
MAX_FRAME: Final = 64 * 1024 * 1024
CHUNK_BYTES: Final = 256 * 1024
HEAD: Final = Struct("<IB")
U64: Final = Struct("<Q")
_COUNT: Final = Struct("<I")
_ENTRY: Final = Struct("<QQBqII")
_PROPOSAL: Final = Struct("<QqI")
_OUTCOME: Final = Struct("<QBQ")


class FrameKind(IntEnum):
    """The types of frames, with their bodies.  Go sends those below 16, the node those from 16 to 31."""

    HELLO = 1  # JSON of Hello; opens every connection
    READY = 2  # u8: 1 if the log has only the founding of the cluster.  Raft runs, its snapshot is restored
    ENTRIES = 3  # u32 count; each u64 index, u64 term, u8 type, i64 stamp in ns, two u32 lengths, data, extensions
    STATE = 4  # JSON of StateChange
    CAPTURE = 5  # u64 number of a snapshot: freeze the state
    RELEASE = 6  # u64 number: the snapshot has ended, successfully or not
    OUTCOME = 7  # u64 id, u8 Code, u64 index, text or JSON
    FAILURE = 8  # text: why the sender stops; the node sends it too
    PING = 9  # u64 number; the next one follows its PONG
    DEBT = 10  # JSON of term and index, or nothing while it is unknown; before READY, and after each change
    CALLED = 11  # JSON of id and address: a peer has called a node in debt or a lone founder, or is refused
    CONTRADICTED = 12  # text: how a leader's log differs from what the node has applied
    VET = 13  # JSON of a number and a leader, whose snapshot waits for VETTED
    WELCOME = 16  # JSON of Hello
    APPLIED = 17  # u64 index; the next ENTRIES, at most 64, wait for it
    CAPTURED = 18  # u64 number: the state is frozen
    PROPOSE = 19  # u64 id, i64 stamp in ns, u32 length of data, data, extensions
    REQUEST = 20  # u64 id, JSON: barrier, await, change, transfer, snapshot, status, finish_repairs or shutdown
    PONG = 21  # u64 number
    OWE = 22  # JSON of a debt, and of the term in which the vote is spent
    VETTED = 23  # u64 number: the snapshot may replace the state
    REFUSE = 24  # JSON list of the addresses whose requests to Raft fail from now on
    CHUNK = 32  # bytes of a snapshot, in either direction
    END = 33  # u64 number of those bytes
    DONE = 34  # the receiver has stored them


class Code(IntEnum):
    """The result of a proposal or a request."""

    OK = 0
    NOT_LEADER = 1
    UNKNOWN = 2
    BUSY = 3
    REFUSED = 4
    STOPPED = 5


class Purpose(StrEnum):
    """The purpose of a connection: there is one for control, and one for each snapshot that is saved or restored."""

    CONTROL = "control"
    SNAPSHOT = "snapshot"
    RESTORE = "restore"


class Hello(msgspec.Struct, frozen=True):
    """The first frame of every connection, and the answer to it."""

    version: int
    node: str
    purpose: Purpose = Purpose.CONTROL
    id: int = 0
    index: int = 0
    term: int = 0
    size: int = 0


class ServerStanding(msgspec.Struct, frozen=True):
    """Role, term and leader."""

    role: str
    term: int
    leader_id: str
    leader_address: str


class StateChange(ServerStanding, frozen=True):
    """Body of STATE; ``is_new`` is as in READY."""

    is_new: bool


class StatusReport(ServerStanding, frozen=True):
    """The answer to a request for the status."""

    first_index: int
    last_index: int
    last_term: int
    commit_index: int
    snapshot_index: int
    snapshot_term: int
    configuration: tuple[Server, ...] | None
    configuration_index: int
    sync_us: float
    contact_ms: int | None
    log_fault: str = ""


class BridgeOperation(StrEnum):
    """The requests to Raft, except proposals."""

    BARRIER = "barrier"
    #: Wait until Raft has applied an index, or all that it has when there is none.
    AWAIT = "await"
    CHANGE = "change"
    TRANSFER = "transfer"
    SNAPSHOT = "snapshot"
    STATUS = "status"
    FINISH_REPAIRS = "finish_repairs"
    SHUTDOWN = "shutdown"


class BridgeRequest(msgspec.Struct, frozen=True, omit_defaults=True):
    """One operation with its arguments; ``kind`` is the name of a ChangeKind."""

    operation: BridgeOperation
    kind: str = ""
    server: str = ""
    address: str = ""
    index: int = 0


class BridgeOutcome(msgspec.Struct, frozen=True, gc=False):
    """Body of OUTCOME: ``more`` is the error's text, or the result."""

    id: int
    code: Code
    index: int
    more: bytes


def frame(kind: FrameKind, body: bytes = b"") -> bytes:
    """One whole frame."""
    return HEAD.pack(len(body) + 1, kind) + body


def check_length(length: int) -> None:
    """Raise EngineError for a frame that is empty or too long."""
    if not 1 <= length <= MAX_FRAME:
        raise EngineError(f"bridge: expected a frame of 1 to {MAX_FRAME} bytes, got {length}")


class BridgeFrameReader:
    """Splits a stream of bytes into frames."""

    def __init__(self) -> None:
        self._buffer = bytearray()

    def feed(self, data: bytes) -> Iterator[tuple[FrameKind, bytes]]:
        """The frames that ``data`` completes; raises EngineError for an invalid frame."""
        buffer = self._buffer
        buffer += data
        offset = 0
        while len(buffer) - offset >= HEAD.size:
            length, kind = HEAD.unpack_from(buffer, offset)
            check_length(length)
            end = offset + HEAD.size - 1 + length
            if end > len(buffer):
                break
            with memoryview(buffer) as view:
                body = bytes(view[offset + HEAD.size : end])
            offset = end
            yield kind_of(kind), body
        del buffer[:offset]


def kind_of(number: int) -> FrameKind:
    """The kind with this number; EngineError for an unknown one."""
    try:
        return FrameKind(number)
    except ValueError:
        raise EngineError(f"bridge: unknown frame kind {number}") from None


def decode_entries(body: bytes) -> tuple[Entry, ...]:
    """Body of ENTRIES; raises EngineError for a truncated or an oversized one."""
    try:
        (count,) = _COUNT.unpack_from(body)
        offset, entries = _COUNT.size, []
        for _ in range(count):
            index, term, kind, stamp, data, extensions = _ENTRY.unpack_from(body, offset)
            start = offset + _ENTRY.size
            middle, offset = start + data, start + data + extensions
            entries.append(Entry(index, term, EntryType(kind), body[start:middle], body[middle:offset], stamp))
    except Exception as error:
        raise EngineError(f"bridge: entries cannot be read: {error}") from error
    if offset != len(body) or not entries:
        raise EngineError(f"bridge: {count} entries end at {offset} of {len(body)} bytes")
    return tuple(entries)


def encode_proposal(number: int, stamp_ns: int, data: bytes, extensions: bytes) -> bytes:
    """A frame with one command."""
    body = _PROPOSAL.pack(number, stamp_ns, len(data)) + data + extensions
    return HEAD.pack(len(body) + 1, FrameKind.PROPOSE) + body


def encode_request(number: int, request: BridgeRequest) -> bytes:
    """A frame with one request."""
    return frame(FrameKind.REQUEST, U64.pack(number) + msgspec.json.encode(request))


def decode_outcome(body: bytes) -> BridgeOutcome:
    """Body of OUTCOME."""
    try:
        number, code, index = _OUTCOME.unpack_from(body)
        return BridgeOutcome(number, Code(code), index, body[_OUTCOME.size :])
    except Exception as error:
        raise EngineError(f"bridge: an outcome cannot be read: {error}") from error


def decode_number(body: bytes) -> int:
    """Body of CAPTURE, RELEASE and END: one number."""
    if len(body) != U64.size:
        raise EngineError(f"bridge: expected a number of {U64.size} bytes, got {len(body)}")
    (number,) = U64.unpack(body)
    return int(number)


def decode_json[T](body: bytes, kind: type[T]) -> T:
    """A JSON body; raises EngineError if it is not valid."""
    try:
        return msgspec.json.decode(body, type=prepared(kind))
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        raise EngineError(f"bridge: {error}") from error
