"""Sends requests and snapshots to peers, over two gRPC channels to each: for large requests and for urgent ones."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator
from typing import Any, Final, TypeAlias

import grpc
import msgspec

from matchengine.replication.auth.directory import TlsDirectory, current
from matchengine.replication.raft.messages import (
    AppendEntries,
    InstallSnapshot,
    Request,
    RequestPreVote,
    RequestVote,
    Response,
    TimeoutNow,
)
from matchengine.replication.raft.pace import latest_answer_s
from matchengine.replication.raft.settings import Timing
from matchengine.replication.raft.types import Server, ServerId, SnapshotMeta
from matchengine.replication.replica.contracts import ReplyHandler
from matchengine.replication.transport.appends import Appender
from matchengine.replication.transport.cluster_calls import for_cluster
from matchengine.replication.transport.grpc_endpoints import peer_channel
from matchengine.replication.transport.pending import (
    BROKEN,
    Decode,
    Pending,
    Reachability,
    is_refusal,
    raise_if_cancelled,
    reason_of,
)
from matchengine.replication.transport.wire import (
    WireError,
    decode_response,
    encode_install_snapshot,
    encode_request_pre_vote,
    encode_request_vote,
    encode_snapshot_data,
    encode_timeout_now,
    make_header,
)
from matchengine.wire import raft_transport_pb2 as pb
from matchengine.wire.raft_transport_pb2_grpc import RaftTransportStub

#: The error of older HashiCorp nodes for a request that they do not know.
_UNEXPECTED_COMMAND: Final = "unexpected command"
#: Limit for the pending small calls to one peer.
_MAX_CALLS: Final = 64
#: Channels that were idle for this time are closed when a new one is opened.
_IDLE_S: Final = 60.0


class _Deadlines(msgspec.Struct, frozen=True):
    """Time limits in seconds: for each kind of call, for connecting, and until a peer counts as silent."""

    heartbeat: float
    vote: float
    timeout_now: float
    append: float
    connect: float
    silence: float


def _deadlines(timing: Timing) -> _Deadlines:
    election = timing.election_timeout_ms / 1000
    # Late answers are useful: the core widens its timeouts by how late they are.
    late = latest_answer_s(timing)
    return _Deadlines(2 * timing.heartbeat_timeout_ms / 1000, late, election, late, election, 2 * election)


class GrpcNetwork:
    """See :class:`~matchengine.replication.replica.contracts.Network`.

    ``server_id`` and ``address`` are announced to peers.  ``open_snapshot(meta)`` gives the size
    and the bytes of a snapshot; it and the iterator are used on other threads.  Calls name the cluster that
    ``cluster_id`` returns, so that a node of another one refuses them.
    """

    def __init__(
        self,
        server_id: ServerId,
        address: str,
        timing: Timing,
        open_snapshot: OpenSnapshot,
        loop: asyncio.AbstractEventLoop,
        tls: TlsDirectory | None = None,
        cluster_id: Callable[[], str] = str,
    ) -> None:
        self._cluster_id = cluster_id
        self._tls = tls
        self._header = make_header(server_id, address)
        self._deadlines = _deadlines(timing)
        self._open_snapshot = open_snapshot
        self._loop = loop
        self._peers: dict[ServerId, _Peer] = {}
        self._closing: set[asyncio.Task[None]] = set()
        self._closed = False
        self._sweep = loop.call_later(self._deadlines.append, self._retire_gone)

    def send(self, to: Server, request: Request, outcome: ReplyHandler) -> None:
        """See :class:`~matchengine.replication.replica.contracts.Network`."""
        pending = Pending(request, outcome, self._loop.time())
        if self._closed:
            self._loop.call_soon(pending.unanswered)
        else:
            self._peer(to).send(pending)

    async def close(self) -> None:
        """Close all channels; waiting requests are reported as unanswered."""
        self._closed = True
        self._sweep.cancel()
        for server_id in list(self._peers):
            self._retire(server_id)
        if self._closing:
            await asyncio.wait(self._closing)

    def _peer(self, to: Server) -> _Peer:
        peer, credentials = self._peers.get(to.id), current(self._tls)
        if peer is None or peer.address != to.address or peer.credentials is not credentials:
            reachability = Reachability(to.id, to.address, self._deadlines.silence, self._loop.time)
        elif peer.reachability.may_be_another:
            # gRPC looks a name up only when a connection fails, and one to a server that has taken the peer's former
            # IP address does not fail.  New channels begin with a look-up.
            reachability = peer.reachability
            reachability.reconnected()
        else:
            return peer
        if peer is not None:
            self._retire(to.id)
        self._retire_idle()
        peer = self._peers[to.id] = _Peer(
            to,
            self._header,
            self._deadlines,
            self._open_snapshot,
            self._loop,
            self._tls,
            self._cluster_id,
            reachability,
        )
        return peer

    def _retire_idle(self) -> None:
        """Close the channels to peers that are no longer called, such as removed members."""
        before = self._loop.time() - _IDLE_S
        for server_id in [key for key, peer in self._peers.items() if peer.is_idle_since(before)]:
            self._retire(server_id)

    def _retire_gone(self) -> None:
        """Close the channels to peers that failed and are no longer called: gRPC would keep trying to connect."""
        before = self._loop.time() - self._deadlines.append
        for server_id, peer in list(self._peers.items()):
            if peer.reachability.is_failing and peer.is_idle_since(before):
                self._retire(server_id)
        self._sweep = self._loop.call_later(self._deadlines.append, self._retire_gone)

    def _retire(self, server_id: ServerId) -> None:
        task = self._loop.create_task(self._peers.pop(server_id).close())
        self._closing.add(task)
        task.add_done_callback(self._closing.discard)


class _Peer:
    """The channels to one server and the calls on them.

    Heartbeats and votes use a separate connection.  Otherwise they would wait behind large appends and snapshots, and a
    follower that is catching up could start an election.
    Heartbeats have one stream there, because a call for each of them would cost both sides almost twice as much.
    """

    def __init__(
        self,
        server: Server,
        header: pb.RPCHeader,
        deadlines: _Deadlines,
        open_snapshot: OpenSnapshot,
        loop: asyncio.AbstractEventLoop,
        tls: TlsDirectory | None,
        cluster_id: Callable[[], str],
        reachability: Reachability,
    ) -> None:
        self.id = server.id
        self.address = address = server.address
        #: What both channels show, as long as the files do not change.
        self.credentials = current(tls)
        self._header = header
        self._deadlines = deadlines
        self._open_snapshot = open_snapshot
        self._loop = loop
        self._channels = [
            for_cluster(peer_channel(address, deadlines.connect, tls, server.id), cluster_id) for _ in range(2)
        ]
        self._stub, self._urgent = (RaftTransportStub(channel) for channel in self._channels)
        self.reachability = reachability
        self._appender = Appender(self._stub, header, self._decode, self.reachability, deadlines.append, loop)
        self._heartbeats = Appender(self._urgent, header, self._decode, self.reachability, deadlines.heartbeat, loop)
        self._calls: set[asyncio.Task[None]] = set()
        self._snapshot: asyncio.Task[None] | None = None
        self._used_at = loop.time()

    def is_idle_since(self, time: float) -> bool:
        """Whether nothing was sent after ``time`` and no request waits for an answer."""
        return self._used_at < time and not self._calls and self._appender.idle and self._heartbeats.idle

    def send(self, pending: Pending) -> None:
        """Send a request on the channel for its kind."""
        self._used_at = pending.sent_at
        match pending.request:
            case AppendEntries() as request:
                (self._heartbeats if request.is_heartbeat else self._appender).send(pending)
            case InstallSnapshot() as request:
                self._send_snapshot(pending, request)
            case _:
                self._send_small(pending)

    async def close(self) -> None:
        """Cancel the calls, which are then reported as unanswered, and close the channels."""
        for task in self._calls:
            task.cancel()
        await self._appender.close()
        await self._heartbeats.close()
        if self._calls:
            await asyncio.wait(self._calls)
        for channel in self._channels:
            await channel.close()

    def _send_small(self, pending: Pending) -> None:
        if len(self._calls) >= _MAX_CALLS:
            self._loop.call_soon(pending.unanswered)
        else:
            self._start(self._small(pending), pending)

    def _send_snapshot(self, pending: Pending, request: InstallSnapshot) -> None:
        """Send a snapshot instead of an earlier one, which the core has given up."""
        if self._snapshot is not None:
            self._snapshot.cancel()
        self._snapshot = self._start(self._install(pending, request), pending)

    def _start(self, work: Coroutine[Any, Any, None], pending: Pending) -> asyncio.Task[None]:
        task = self._loop.create_task(work)
        self._calls.add(task)

        def ended(task: asyncio.Task[None]) -> None:
            self._calls.discard(task)
            pending.unanswered()

        # Not in the task itself, because a task that is cancelled before its start never runs.
        task.add_done_callback(ended)
        return task

    async def _small(self, pending: Pending) -> None:
        try:
            message = await self._call(pending.request)
            response = self._decode(pending.request, message)
        except BROKEN as error:
            raise_if_cancelled()
            too_old = _is_too_old(pending.request, error)
            self.reachability.failed(reason_of(error), is_refusal=is_refusal(error) and not too_old)
            pending.unanswered(too_old=too_old)
        else:
            self.reachability.answered()
            pending.answered(response)

    def _call(self, request: Request) -> Any:
        stub, header, deadlines = self._urgent, self._header, self._deadlines
        match request:
            case RequestVote():
                return stub.RequestVote(encode_request_vote(header, request), timeout=deadlines.vote)
            case RequestPreVote():
                return stub.RequestPreVote(encode_request_pre_vote(header, request), timeout=deadlines.vote)
            case TimeoutNow():
                return stub.TimeoutNow(encode_timeout_now(header, request), timeout=deadlines.timeout_now)
        raise AssertionError(f"{type(request).__name__} is not a small request")

    async def _install(self, pending: Pending, request: InstallSnapshot) -> None:
        try:
            response = await send_snapshot(self._stub, self._header, self._decode, request, self._open_snapshot)
        except WireError:
            return  # it has been told
        except Exception as error:  # noqa: BLE001 - the core retries after any error of the store
            self.reachability.complain(
                f"sending a snapshot to {self.address} failed: {reason_of(error) or repr(error)}"
            )
        else:
            self.reachability.complain("")
            pending.answered(response)

    def _decode(self, request: Request, message: Any) -> Response:
        try:
            return decode_response(self.id, request, message)
        except WireError as error:
            self.reachability.complain(f"an answer from {self.address} is ignored: {error}")
            raise


def _is_too_old(request: Request, error: BaseException) -> bool:
    """Whether the peer does not know pre-votes; HashiCorp's transport has them since 1.6.

    If this counted as silence, no candidate could win a pre-vote while another server is down.  Counting it as a grant
    can at worst start an election that fails.
    """
    if not isinstance(request, RequestPreVote) or not isinstance(error, grpc.aio.AioRpcError):
        return False
    return error.code() is grpc.StatusCode.UNIMPLEMENTED or _UNEXPECTED_COMMAND in (error.details() or "")


# --- outbound snapshot ---------------------------------------------------------------------

#: The size of a snapshot and its bytes, in chunks of any length; may block.
OpenSnapshot: TypeAlias = Callable[[SnapshotMeta], tuple[int, Iterator[bytes]]]

_CHUNK_BYTES: Final = 64 * 1024
#: Time limit for a peer to accept one chunk, in seconds.
_PROGRESS_S: Final = 10.0
#: Time limit for the response, in seconds: the peer first stores the snapshot and restores its state machine.
_ANSWER_S: Final = 300.0


async def send_snapshot(
    stub: RaftTransportStub,
    header: pb.RPCHeader,
    decode: Decode,
    request: InstallSnapshot,
    open_snapshot: OpenSnapshot,
) -> Response:
    """Send the snapshot; returns the response.  Raises errors of the store and of the call, and TimeoutError."""
    size, chunks = await asyncio.to_thread(open_snapshot, request.snapshot)
    call = stub.InstallSnapshot()
    try:
        # A peer that refuses the snapshot responds before the end of the data.
        with contextlib.suppress(*BROKEN):
            await _send(call, encode_install_snapshot(header, request, size), chunks)
        raise_if_cancelled()
        async with asyncio.timeout(_ANSWER_S):
            return decode(request, await call)
    finally:
        call.cancel()


async def _send(call: Any, first: pb.InstallSnapshotRequest, chunks: Iterator[bytes]) -> None:
    await _write(call, first)
    async for chunk in _read(chunks):
        for start in range(0, len(chunk), _CHUNK_BYTES):
            await _write(call, encode_snapshot_data(first.rpc_header, chunk[start : start + _CHUNK_BYTES]))
    await call.done_writing()


async def _write(call: Any, message: pb.InstallSnapshotRequest) -> None:
    async with asyncio.timeout(_PROGRESS_S):
        await call.write(message)


async def _read(chunks: Iterator[bytes]) -> AsyncIterator[bytes]:
    """The chunks, which are read on another thread."""
    while (chunk := await asyncio.to_thread(next, chunks, None)) is not None:
        yield chunk
