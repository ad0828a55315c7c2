"""Conversion between the Raft core's messages and the protobuf messages of the Raft transport.

Every outgoing message has a header, because the Go nodes dereference the header without a check.  Incoming messages are
validated before they reach the core.  An invalid message raises :class:`WireError`; for a request, the error's text is
sent back to the peer.
"""

from collections.abc import Callable, Iterable
from typing import Any, Final

from google.protobuf.message import Message
from google.protobuf.timestamp_pb2 import Timestamp

from matchengine.replication.raft.configuration import decode_configuration, encode_configuration, encode_peers
from matchengine.replication.raft.messages import (
    AppendEntries,
    AppendEntriesResponse,
    InstallSnapshot,
    InstallSnapshotResponse,
    Request,
    RequestPreVote,
    RequestPreVoteResponse,
    RequestVote,
    RequestVoteResponse,
    Response,
    TimeoutNow,
    TimeoutNowResponse,
)
from matchengine.replication.raft.types import Entry, EntryType, ServerId, SnapshotMeta
from matchengine.wire import raft_transport_pb2 as pb

PROTOCOL_VERSION: Final = 3
SNAPSHOT_VERSION: Final = 1

#: Limits for incoming messages.  A batch is limited here only by its number of entries, because that is how HashiCorp's
#: leaders limit theirs.  An accepted entry must fit into the 4 MiB that a gRPC server receives by default, or this node
#: could not replicate it to others.
MAX_NAME_BYTES: Final = 1024
MAX_ENTRIES: Final = 1024
MAX_ENTRY_DATA_BYTES: Final = 4 * 1024 * 1024 - 8 * 1024
MAX_NUMBER: Final = 2**63 - 1

_OLDEST_PROTOCOL_VERSION: Final = 2
_NANOSECONDS: Final = 1_000_000_000
_ENTRY_TYPES: Final = {int(kind): kind for kind in EntryType}


class WireError(ValueError):
    """A message is invalid; the error's text says why."""


# --- headers ------------------------------------------------------------------------------


def make_header(server_id: str, address: str) -> pb.RPCHeader:
    """The header with which a server identifies itself in its messages."""
    return pb.RPCHeader(protocol_version=PROTOCOL_VERSION, id=server_id.encode(), addr=address.encode())


def decode_header(message: Any) -> tuple[str, str]:
    """The sender's id and address, taken from its request; either may be ``""``."""
    if message is None:
        raise WireError("the request is malformed")
    if not message.HasField("rpc_header"):
        raise WireError("rpc_header is missing")
    header: pb.RPCHeader = message.rpc_header
    if not _OLDEST_PROTOCOL_VERSION <= header.protocol_version <= PROTOCOL_VERSION:
        raise WireError("operation not supported with current protocol version")
    # Older HashiCorp nodes send their address only in the request's body, not in the header.
    address = header.addr or getattr(message, "leader", b"") or getattr(message, "candidate", b"")
    sender = _name("rpc_header.id", header.id)
    if "\0" in sender:
        raise WireError(f"rpc_header.id: {sender!r} contains NUL")
    return sender, _name("rpc_header.addr", address)


def _excerpt(name: bytes) -> str:
    return repr(name[:MAX_NAME_BYTES].decode("utf-8", "replace"))


def _name(field: str, value: bytes) -> str:
    if len(value) > MAX_NAME_BYTES:
        raise WireError(f"{field}: {len(value)} bytes are more than {MAX_NAME_BYTES}")
    try:
        return value.decode()
    except UnicodeDecodeError:
        raise WireError(f"{field}: not UTF-8") from None


# --- requests, outgoing -------------------------------------------------------------------


def encode_append_entries(header: pb.RPCHeader, request: AppendEntries) -> pb.AppendEntriesRequest:
    """Encode the request; ``leader`` is always set, because HashiCorp's nodes need it to recognise a heartbeat."""
    return pb.AppendEntriesRequest(
        rpc_header=header,
        term=request.term,
        leader=header.addr,
        prev_log_entry=request.prev_log_index,
        prev_log_term=request.prev_log_term,
        entries=map(_encode_entry, request.entries),
        leader_commit_index=request.leader_commit,
    )


def encode_request_vote(header: pb.RPCHeader, request: RequestVote) -> pb.RequestVoteRequest:
    """Encode RequestVote as a protobuf message."""
    return pb.RequestVoteRequest(
        rpc_header=header,
        term=request.term,
        candidate=header.addr,
        last_log_index=request.last_log_index,
        last_log_term=request.last_log_term,
        leadership_transfer=request.leadership_transfer,
    )


def encode_request_pre_vote(header: pb.RPCHeader, request: RequestPreVote) -> pb.RequestPreVoteRequest:
    """Encode RequestPreVote as a protobuf message."""
    return pb.RequestPreVoteRequest(
        rpc_header=header,
        term=request.term,
        last_log_index=request.last_log_index,
        last_log_term=request.last_log_term,
    )


def encode_timeout_now(header: pb.RPCHeader, _request: TimeoutNow) -> pb.TimeoutNowRequest:
    """Encode TimeoutNow as a protobuf message."""
    return pb.TimeoutNowRequest(rpc_header=header)


def encode_install_snapshot(header: pb.RPCHeader, request: InstallSnapshot, size: int) -> pb.InstallSnapshotRequest:
    """The first message of the stream; later messages carry the ``size`` bytes of snapshot data."""
    snapshot = request.snapshot
    return pb.InstallSnapshotRequest(
        rpc_header=header,
        snapshot_version=SNAPSHOT_VERSION,
        term=request.term,
        leader=header.addr,
        last_log_index=snapshot.index,
        last_log_term=snapshot.term,
        peers=encode_peers(snapshot.configuration),
        configuration=encode_configuration(snapshot.configuration),
        configuration_index=snapshot.configuration_index,
        size=size,
    )


def encode_snapshot_data(header: pb.RPCHeader, data: bytes) -> pb.InstallSnapshotRequest:
    """A data message of the stream.  It repeats the header, whose id a Go node with TLS checks in every message."""
    return pb.InstallSnapshotRequest(rpc_header=header, data=data)


def _encode_entry(entry: Entry) -> pb.Log:
    message = pb.Log(
        index=entry.index, term=entry.term, type=_LOG_TYPES[entry.type], data=entry.data, extensions=entry.extensions
    )
    if entry.appended_at:
        stamp = message.appended_at
        stamp.seconds, stamp.nanos = divmod(entry.appended_at, _NANOSECONDS)
    return message


_LOG_TYPES: Final = {kind: pb.Log.LogType.Name(kind) for kind in EntryType}


# --- requests, incoming -------------------------------------------------------------------


def decode_append_entries(message: pb.AppendEntriesRequest) -> AppendEntries:
    """Decode AppendEntries; raises WireError unless the entries directly follow ``prev_log_entry``, without gaps."""
    if len(message.entries) > MAX_ENTRIES:
        raise WireError(f"entries: {len(message.entries)} are more than {MAX_ENTRIES}")
    return AppendEntries(
        _number("term", message.term),
        _number("prev_log_entry", message.prev_log_entry),
        _number("prev_log_term", message.prev_log_term),
        _decode_entries(message.entries, message.prev_log_entry),
        _number("leader_commit_index", message.leader_commit_index),
    )


def decode_request_vote(message: pb.RequestVoteRequest) -> RequestVote:
    """Decode RequestVote from its protobuf message."""
    return RequestVote(
        _number("term", message.term),
        _number("last_log_index", message.last_log_index),
        _number("last_log_term", message.last_log_term),
        message.leadership_transfer,
    )


def decode_request_pre_vote(message: pb.RequestPreVoteRequest) -> RequestPreVote:
    """Decode RequestPreVote from its protobuf message."""
    return RequestPreVote(
        _number("term", message.term),
        _number("last_log_index", message.last_log_index),
        _number("last_log_term", message.last_log_term),
    )


def decode_timeout_now(_message: pb.TimeoutNowRequest) -> TimeoutNow:
    """Decode TimeoutNow from its protobuf message."""
    return TimeoutNow()


def decode_install_snapshot(message: pb.InstallSnapshotRequest) -> InstallSnapshot:
    """Decode InstallSnapshot from the first message of the stream; the caller reads the message's ``data``."""
    if not 0 <= message.snapshot_version <= SNAPSHOT_VERSION:
        raise WireError(f"unsupported snapshot version {message.snapshot_version}")
    if message.size < 0:
        raise WireError(f"size: {message.size} is negative")
    try:
        configuration = decode_configuration(message.configuration)
    except ValueError as error:
        raise WireError(str(error)) from error
    return InstallSnapshot(
        _number("term", message.term),
        SnapshotMeta(
            _number("last_log_index", message.last_log_index),
            _number("last_log_term", message.last_log_term),
            configuration,
            _number("configuration_index", message.configuration_index),
            message.size,
        ),
    )


def _decode_entries(messages: Iterable[pb.Log], prev: int) -> tuple[Entry, ...]:
    entries = tuple(map(_decode_entry, messages))
    for expected, entry in enumerate(entries, prev + 1):
        if entry.index != expected:
            raise WireError(f"entries: expected index {expected}, got {entry.index}")
    return entries


def _decode_entry(message: pb.Log) -> Entry:
    kind = _ENTRY_TYPES.get(message.type)
    if kind is None:
        raise WireError(f"entry {message.index}: log type {message.type} is unknown")
    entry = Entry(
        _number("index", message.index),
        _number("term", message.term),
        kind,
        message.data,
        message.extensions,
        _decode_stamp(message.appended_at) if message.HasField("appended_at") else 0,
    )
    if entry.size > MAX_ENTRY_DATA_BYTES:
        raise WireError(f"entry {entry.index}: {entry.size} bytes are more than {MAX_ENTRY_DATA_BYTES}")
    return entry


def _decode_stamp(stamp: Timestamp) -> int:
    """Nanoseconds since the epoch, computed without floats to stay exact; negative for Go's zero time (the year 1)."""
    if not 0 <= stamp.nanos < _NANOSECONDS:
        raise WireError(f"appended_at: {stamp.nanos} ns are not within a second")
    return stamp.seconds * _NANOSECONDS + stamp.nanos


def _number(field: str, value: int) -> int:
    if value > MAX_NUMBER:
        raise WireError(f"{field}: {value} is out of range")
    return value


# --- responses ----------------------------------------------------------------------------


def encode_response(header: pb.RPCHeader, response: Response) -> Message:
    """The protobuf message for any response of the core."""
    return _RESPONSE_ENCODERS[type(response)](header, response)


def _encode_append_entries_response(header: pb.RPCHeader, response: AppendEntriesResponse) -> pb.AppendEntriesResponse:
    return pb.AppendEntriesResponse(
        rpc_header=header,
        term=response.term,
        last_log=response.last_log,
        success=response.success,
        no_retry_backoff=response.no_retry_backoff,
    )


_RESPONSE_ENCODERS: Final[dict[type, Callable[[pb.RPCHeader, Any], Message]]] = {
    AppendEntriesResponse: _encode_append_entries_response,
    RequestVoteResponse: lambda header, r: pb.RequestVoteResponse(rpc_header=header, term=r.term, granted=r.granted),
    RequestPreVoteResponse: lambda header, r: pb.RequestPreVoteResponse(
        rpc_header=header, term=r.term, granted=r.granted
    ),
    TimeoutNowResponse: lambda header, _: pb.TimeoutNowResponse(rpc_header=header),
    InstallSnapshotResponse: lambda header, r: pb.InstallSnapshotResponse(
        rpc_header=header, term=r.term, success=r.success
    ),
}


def decode_response(peer: ServerId, request: Request, message: Any) -> Response:
    """The response of ``peer`` to ``request``; WireError if another server has answered.

    A request does not name its receiver, and a new server may run at the address of a removed one.  If its votes and
    acknowledgements were credited to the removed server, two quorums might not overlap.  An empty id is accepted,
    because HashiCorp's nodes leave some headers empty.
    """
    if message is None:
        raise WireError("the response is malformed")
    responder = message.rpc_header.id
    if responder and responder != peer.encode():
        raise WireError(f"rpc_header.id: {_excerpt(responder)} has answered at the address of {peer!r}")
    return _RESPONSE_DECODERS[type(request)](message)


_RESPONSE_DECODERS: Final[dict[type, Callable[[Any], Response]]] = {
    AppendEntries: lambda m: AppendEntriesResponse(
        _number("term", m.term), _number("last_log", m.last_log), m.success, m.no_retry_backoff
    ),
    RequestVote: lambda m: RequestVoteResponse(_number("term", m.term), m.granted),
    RequestPreVote: lambda m: RequestPreVoteResponse(_number("term", m.term), m.granted),
    TimeoutNow: lambda _: TimeoutNowResponse(),
    InstallSnapshot: lambda m: InstallSnapshotResponse(_number("term", m.term), m.success),
}
