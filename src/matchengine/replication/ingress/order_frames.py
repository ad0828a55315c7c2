"""The frames of binary order entry, which ``docs/specifications/protocol.md`` describes.

A frame is ``u32 length of what follows | u8 type | fields``, with all numbers little-endian.  Clients send the types up
to 127, and nodes send the higher ones.  This module treats the batch in ORDERS and the answer in REPORTS as opaque.
"""

from enum import IntEnum
from struct import Struct
from typing import Final

import msgspec

from matchengine.replication.ingress.request_errors import InvalidArgumentError
from matchengine.replication.sessions import MAX_CLIENT_NAME_BYTES, MAX_COMMAND_BYTES

#: The version of the protocol, which the first frame of a connection names.
PROTOCOL_VERSION: Final = 1

_LENGTH: Final = Struct("<I")
_HEAD: Final = Struct("<IB")
_OPEN: Final = Struct("<H")
_RESUME: Final = Struct("<HQ")
_ORDERS: Final = Struct("<QQQ")
_SESSION: Final = Struct("<QB")
_REPORTS: Final = Struct("<QBQHQB")
_ERROR: Final = Struct("<BB")

#: The maximum length of a client's frame, which is an ORDERS frame with the largest possible command.
MAX_REQUEST_LENGTH: Final = 1 + _ORDERS.size + MAX_COMMAND_BYTES
#: The maximum length of a node's frame: a slice of an answer, with room to spare.
MAX_RESPONSE_LENGTH: Final = 1024 * 1024
#: The size of the fields of ORDERS, excluding the batch.
ORDERS_FIELD_BYTES: Final = _ORDERS.size
_MAX_LEADER_BYTES: Final = 255


class FrameType(IntEnum):
    """The type of a frame.  All other numbers are reserved for future requests and for feeds."""

    OPEN = 1
    RESUME = 2
    ORDERS = 3
    KEEP_ALIVE = 4
    CLOSE = 5
    SESSION = 129
    REPORTS = 130
    ERROR = 255


#: Aliases for the hot path: an enum member is slower to look up than a global.
_ORDERS_TYPE: Final = FrameType.ORDERS
_REPORTS_TYPE: Final = FrameType.REPORTS


class ErrorCode(IntEnum):
    """Why a node ends a connection, in just enough detail for the client to decide what to do next."""

    #: A frame breaks a rule.
    INVALID = 1
    #: Another node leads, or there is no leader.
    NOT_LEADER = 2
    #: The node is stopping.
    STOPPED = 3
    #: Leadership was lost while orders were in flight.
    UNKNOWN_OUTCOME = 4
    #: Too many requests are waiting, or too many connections are open.
    BUSY = 5
    #: The cluster does not execute the request.
    REFUSED = 6
    #: The connection has had no open session for too long.
    IDLE = 7


# --- from the client -----------------------------------------------------------------------


class Open(msgspec.Struct, frozen=True, gc=False):
    """Open a session; ``client_name`` identifies it to operators."""

    client_name: str

    def encode(self) -> bytes:
        """The whole frame."""
        return _frame(FrameType.OPEN, _OPEN.pack(PROTOCOL_VERSION) + self.client_name.encode())


class Resume(msgspec.Struct, frozen=True, gc=False):
    """Continue an open session on this connection."""

    session_id: int

    def encode(self) -> bytes:
        """The whole frame."""
        return _frame(FrameType.RESUME, _RESUME.pack(PROTOCOL_VERSION, self.session_id))


class Orders(msgspec.Struct, frozen=True, gc=False):
    """One command of the session; its answer begins at ``position``."""

    sequence: int
    acknowledged: int
    position: int
    batch: bytes

    def encode(self) -> bytes:
        """The whole frame."""
        return _frame(FrameType.ORDERS, _ORDERS.pack(self.sequence, self.acknowledged, self.position) + self.batch)


class KeepAlive(msgspec.Struct, frozen=True, gc=False):
    """Show that the session's client is alive."""

    def encode(self) -> bytes:
        """The whole frame."""
        return _frame(FrameType.KEEP_ALIVE, b"")


class Close(msgspec.Struct, frozen=True, gc=False):
    """End the session."""

    def encode(self) -> bytes:
        """The whole frame."""
        return _frame(FrameType.CLOSE, b"")


# --- from the node -------------------------------------------------------------------------


class SessionReply(msgspec.Struct, frozen=True, gc=False):
    """The answer to all requests but ORDERS; ``status`` is a ``SessionStatus``, ``detail`` may explain it."""

    session_id: int
    status: int
    detail: str = ""

    def encode(self) -> bytes:
        """The whole frame."""
        return _frame(FrameType.SESSION, _SESSION.pack(self.session_id, self.status) + self.detail.encode())


class ReportsFrame(msgspec.Struct, frozen=True, gc=False):
    """The answer to ORDERS, or a slice of it from ``position`` on; ``more`` if others follow."""

    sequence: int
    status: int
    index: int
    place: int
    position: int
    more: bool
    packed: bytes

    def encode(self) -> bytes:
        """The whole frame."""
        fields = _REPORTS.pack(self.sequence, self.status, self.index, self.place, self.position, self.more)
        return _frame(_REPORTS_TYPE, fields + self.packed)


class ErrorFrame(msgspec.Struct, frozen=True, gc=False):
    """The last frame of a connection; ``leader`` is the leader's address for order entry, or ``""``."""

    code: int
    leader: str
    text: str

    def encode(self) -> bytes:
        """The whole frame."""
        leader = self.leader.encode()[:_MAX_LEADER_BYTES]
        return _frame(FrameType.ERROR, _ERROR.pack(self.code, len(leader)) + leader + self.text.encode())


type ClientFrame = Open | Resume | Orders | KeepAlive | Close
type ServerFrame = SessionReply | ReportsFrame | ErrorFrame


def _frame(kind: FrameType, body: bytes) -> bytes:
    return _HEAD.pack(len(body) + 1, kind) + body


# --- decoding ------------------------------------------------------------------------------


class FrameReader:
    """Splits a stream of bytes into frames whose length is at most ``max_length``."""

    def __init__(self, max_length: int) -> None:
        self._max_length = max_length
        self._data = b""
        self._at = 0

    def feed(self, data: bytes) -> None:
        """Add the next bytes."""
        self._data = self._data[self._at :] + data if self._at < len(self._data) else data
        self._at = 0

    @property
    def size(self) -> int:
        """The number of buffered bytes."""
        return len(self._data)

    def next(self) -> tuple[int, bytes] | None:
        """The type and fields of the next frame, or None if it is incomplete; InvalidArgumentError for a bad length."""
        data, at = self._data, self._at
        if len(data) - at < _LENGTH.size:
            self._forget_taken()
            return None
        (length,) = _LENGTH.unpack_from(data, at)
        if not 1 <= length <= self._max_length:
            raise InvalidArgumentError(f"length: {length} is not from 1 to {self._max_length}")
        start = at + _HEAD.size
        end = start + length - 1
        if end > len(data):
            self._forget_taken()
            return None
        self._at = end
        return data[start - 1], data[start:end]

    def _forget_taken(self) -> None:
        """Drop the frames already returned, so that a connection that idles after a large read holds no memory."""
        self._data, self._at = self._data[self._at :], 0


def decode_request(kind: int, body: bytes) -> ClientFrame:
    """A client's frame from its type and fields; InvalidArgumentError names the field, the value and the rule."""
    if kind == _ORDERS_TYPE:
        return _orders(body)
    if kind == FrameType.OPEN:
        return _open(body)
    if kind == FrameType.RESUME:
        return _resume(body)
    if kind == FrameType.KEEP_ALIVE:
        _require_size(FrameType.KEEP_ALIVE, body, 0)
        return KeepAlive()
    if kind == FrameType.CLOSE:
        _require_size(FrameType.CLOSE, body, 0)
        return Close()
    raise InvalidArgumentError(f"type: {kind} is not one that clients send, from {FrameType.OPEN} to {FrameType.CLOSE}")


def _orders(body: bytes) -> Orders:
    _require_fields(_ORDERS_TYPE, body, _ORDERS.size)
    sequence, acknowledged, position = _ORDERS.unpack_from(body)
    return Orders(sequence, acknowledged, position, body[_ORDERS.size :])


def _open(body: bytes) -> Open:
    _require_version(FrameType.OPEN, body)
    name = body[_OPEN.size :]
    if len(name) > MAX_CLIENT_NAME_BYTES:
        raise InvalidArgumentError(f"client_name: {len(name)} bytes are above the limit of {MAX_CLIENT_NAME_BYTES}")
    return Open(_text("client_name", name))


def _resume(body: bytes) -> Resume:
    _require_version(FrameType.RESUME, body)
    _require_size(FrameType.RESUME, body, _RESUME.size)
    _, session_id = _RESUME.unpack(body)
    if not session_id:
        raise InvalidArgumentError("session_id: 0 is not above 0")
    return Resume(session_id)


def decode_response(kind: int, body: bytes) -> ServerFrame:
    """A node's frame from its type and fields; raises InvalidArgumentError as :func:`decode_request`."""
    if kind == FrameType.REPORTS:
        _require_fields(FrameType.REPORTS, body, _REPORTS.size)
        sequence, status, index, place, position, more = _REPORTS.unpack_from(body)
        if more > 1:
            raise InvalidArgumentError(f"more: {more} is not 0 or 1")
        return ReportsFrame(sequence, status, index, place, position, bool(more), body[_REPORTS.size :])
    if kind == FrameType.SESSION:
        _require_fields(FrameType.SESSION, body, _SESSION.size)
        session_id, status = _SESSION.unpack_from(body)
        return SessionReply(session_id, status, _text("detail", body[_SESSION.size :]))
    if kind == FrameType.ERROR:
        _require_fields(FrameType.ERROR, body, _ERROR.size)
        code, leader_bytes = _ERROR.unpack_from(body)
        _require_fields(FrameType.ERROR, body, _ERROR.size + leader_bytes)
        text = _ERROR.size + leader_bytes
        return ErrorFrame(code, _text("leader", body[_ERROR.size : text]), _text("text", body[text:]))
    raise InvalidArgumentError(f"type: {kind} is not one that nodes send")


def _require_fields(kind: FrameType, body: bytes, size: int) -> None:
    if len(body) < size:
        raise InvalidArgumentError(f"{kind.name}: {len(body)} bytes are fewer than the {size} of its fields")


def _require_size(kind: FrameType, body: bytes, size: int) -> None:
    if len(body) != size:
        raise InvalidArgumentError(f"{kind.name}: {len(body)} bytes are not the {size} of its fields")


def _require_version(kind: FrameType, body: bytes) -> None:
    """Check the version.  Call this first, because the layout of the other fields may depend on it."""
    _require_fields(kind, body, _OPEN.size)
    (version,) = _OPEN.unpack_from(body)
    if version != PROTOCOL_VERSION:
        raise InvalidArgumentError(f"version: {version} is not {PROTOCOL_VERSION}, the one that this node speaks")


def _text(field: str, data: bytes) -> str:
    try:
        return data.decode()
    except UnicodeDecodeError:
        raise InvalidArgumentError(f"{field}: {data[:MAX_CLIENT_NAME_BYTES]!r} is not UTF-8") from None
