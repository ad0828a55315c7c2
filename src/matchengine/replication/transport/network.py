"""Sends Raft's requests to peers, choosing the channel and the timeout by the type of request."""

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any, Final

import grpc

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
from matchengine.replication.raft.types import Server, ServerId
from matchengine.replication.replica.contracts import ReplyHandler
from matchengine.replication.transport.appends import Appender
from matchengine.replication.transport.cluster_calls import for_cluster
from matchengine.replication.transport.outbound import OpenSnapshot, SnapshotSender
from matchengine.replication.transport.peer_links import PeerLink, PeerLinks
from matchengine.replication.transport.pending import (
    BROKEN,
    Pending,
    Reachability,
    is_refusal,
    is_timeout,
    raise_if_cancelled,
    reason_of,
)
from matchengine.replication.transport.wire import (
    WireError,
    decode_response,
    encode_request_pre_vote,
    encode_request_vote,
    encode_timeout_now,
    make_header,
)
from matchengine.util.link_timeout import LinkTimeout
from matchengine.util.work_in_flight import wait_until_done
from matchengine.wire import raft_transport_pb2 as pb
from matchengine.wire.raft_transport_pb2_grpc import RaftTransportStub

#: The error of older HashiCorp nodes for a request that they do not know.
_UNEXPECTED_COMMAND: Final = "unexpected command"
#: A small request (RequestVote, RequestPreVote or TimeoutNow) fails at once if this many calls to the peer are pending,
#: counting small requests and snapshot transfers.
_MAX_CALLS: Final = 64
#: The interval of the check for idle peers, whose streams are closed after one to two intervals without a request.
#: Otherwise, after the link has reconnected, an idle stream would stay on the old connection, which no probes keep
#: alive.
_IDLE_S: Final = 5.0


class GrpcNetwork:
    """See :class:`~matchengine.replication.replica.contracts.Network`.

    ``server_id`` and ``address`` are announced to peers.  ``open_snapshot(meta)`` gives the size and the bytes of a
    snapshot; the function and its iterator run on other threads.  Calls carry the id that ``cluster_id`` returns, so
    that a node of another cluster refuses them.
    """

    def __init__(
        self,
        server_id: ServerId,
        address: str,
        timing: Timing,
        open_snapshot: OpenSnapshot,
        loop: asyncio.AbstractEventLoop,
        links: PeerLinks,
        cluster_id: Callable[[], str] = str,
    ) -> None:
        self._cluster_id = cluster_id
        self._links = links
        self._header = make_header(server_id, address)
        self._timing = timing
        self._open_snapshot = open_snapshot
        self._loop = loop
        self._peers: dict[ServerId, _Peer] = {}
        self._closing: set[asyncio.Task[None]] = set()
        self._closed = False
        self._sweep = loop.call_later(_IDLE_S, self._retire_idle)

    def send(self, to: Server, request: Request, outcome: ReplyHandler) -> None:
        """See :class:`~matchengine.replication.replica.contracts.Network`."""
        pending = Pending(request, outcome, self._loop.time())
        if self._closed:
            self._loop.call_soon(pending.unanswered)
        else:
            self._peer(to).send(pending)

    async def close(self) -> None:
        """End all calls; waiting requests are reported as unanswered."""
        self._closed = True
        self._sweep.cancel()
        for server_id in list(self._peers):
            self._retire(server_id)
        if self._closing:
            await wait_until_done(self._closing)

    def _peer(self, to: Server) -> _Peer:
        link = self._links.to(to)
        peer = self._peers.get(to.id)
        if peer is None or peer.link is not link or peer.credentials is not link.credentials:
            unreachable_s = 2 * self._timing.election_timeout_ms / 1000
            reachability = Reachability(to.id, to.address, unreachable_s, self._loop.time)
        elif peer.reachability.may_be_another:
            # Another server may have taken over the peer's old IP address.  The connection to that server does not
            # fail, and gRPC resolves a name again only after a failure, so force a reconnect.
            link.reconnect()
            reachability = peer.reachability
            reachability.reconnected()
        else:
            return peer
        if peer is not None:
            self._retire(to.id)
        peer = self._peers[to.id] = _Peer(
            to, link, self._header, self._timing, self._open_snapshot, self._loop, self._cluster_id, reachability
        )
        return peer

    def _retire_idle(self) -> None:
        before = self._loop.time() - _IDLE_S
        for server_id in [key for key, peer in self._peers.items() if peer.is_idle_since(before)]:
            self._retire(server_id)
        self._sweep = self._loop.call_later(_IDLE_S, self._retire_idle)

    def _retire(self, server_id: ServerId) -> None:
        task = self._loop.create_task(self._peers.pop(server_id).close())
        self._closing.add(task)
        task.add_done_callback(self._closing.discard)


class _Peer:
    """The calls to one server.

    Heartbeats use a stream, as appends do, because unary calls would cost both sides almost twice as much.
    """

    def __init__(
        self,
        server: Server,
        link: PeerLink,
        header: pb.RPCHeader,
        timing: Timing,
        open_snapshot: OpenSnapshot,
        loop: asyncio.AbstractEventLoop,
        cluster_id: Callable[[], str],
        reachability: Reachability,
    ) -> None:
        self.id = server.id
        self.address = server.address
        self.link = link
        #: The credentials with which this peer's streams were opened.
        self.credentials = link.credentials
        self.reachability = reachability
        self._header = header
        self._loop = loop
        bulk = RaftTransportStub(for_cluster(link.bulk, cluster_id))
        self._urgent = RaftTransportStub(for_cluster(link.urgent, cluster_id))
        # Keep waiting for late responses, because the Raft core measures their delay to widen its timeouts.
        late_s = latest_answer_s(timing)
        heartbeat_s = 2 * timing.heartbeat_timeout_ms / 1000
        self._appender = Appender(bulk, header, self._decode, reachability, late_s, loop)
        self._heartbeats = Appender(self._urgent, header, self._decode, reachability, heartbeat_s, loop)
        self._snapshots = SnapshotSender(bulk, header, open_snapshot)
        self._small_timeout = LinkTimeout(late_s)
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
        """Cancel the calls, which are then reported as unanswered."""
        for task in self._calls:
            task.cancel()
        await self._appender.close()
        await self._heartbeats.close()
        if self._calls:
            await wait_until_done(self._calls)

    def _send_small(self, pending: Pending) -> None:
        if len(self._calls) >= _MAX_CALLS:
            self._loop.call_soon(pending.unanswered)
        else:
            self._start(self._small(pending), pending)

    def _send_snapshot(self, pending: Pending, request: InstallSnapshot) -> None:
        """Send a snapshot, cancelling any earlier transfer, which the core has abandoned."""
        if self._snapshot is not None:
            self._snapshot.cancel()
        self._snapshot = self._start(self._install(pending, request), pending)

    def _start(self, work: Coroutine[Any, Any, None], pending: Pending) -> asyncio.Task[None]:
        task = self._loop.create_task(work)
        self._calls.add(task)

        def ended(task: asyncio.Task[None]) -> None:
            self._calls.discard(task)
            pending.unanswered()

        # A callback rather than ``finally``, because a task that is cancelled before it starts never runs its body.
        task.add_done_callback(ended)
        return task

    async def _small(self, pending: Pending) -> None:
        try:
            message = await self._call(pending.request, self._small_timeout.limit_s())
            response = self._decode(pending.request, message)
        except BROKEN as error:
            raise_if_cancelled()
            if is_timeout(error):
                self._small_timeout.expired()
            too_old = _is_too_old(pending.request, error)
            self.reachability.failed(reason_of(error), is_refusal=is_refusal(error) and not too_old)
            pending.unanswered(too_old=too_old)
        else:
            self._small_timeout.answered(self._loop.time() - pending.sent_at)
            self.reachability.answered()
            pending.answered(response)

    def _call(self, request: Request, timeout_s: float) -> Any:
        stub, header = self._urgent, self._header
        match request:
            case RequestVote():
                return stub.RequestVote(encode_request_vote(header, request), timeout=timeout_s)
            case RequestPreVote():
                return stub.RequestPreVote(encode_request_pre_vote(header, request), timeout=timeout_s)
            case TimeoutNow():
                return stub.TimeoutNow(encode_timeout_now(header, request), timeout=timeout_s)
        raise AssertionError(f"{type(request).__name__} is not a small request")

    async def _install(self, pending: Pending, request: InstallSnapshot) -> None:
        try:
            response = self._decode(request, await self._snapshots.send(request))
        except WireError:
            return  # ``_decode`` has logged the error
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
    """Whether the error shows that the peer does not support pre-votes, which HashiCorp Raft added in 1.7.

    If this error counted as no response, no candidate could win a pre-vote whose majority needs that peer.  Counting it
    as a grant can at worst start an election that fails.
    """
    if not isinstance(request, RequestPreVote) or not isinstance(error, grpc.aio.AioRpcError):
        return False
    return error.code() is grpc.StatusCode.UNIMPLEMENTED or _UNEXPECTED_COMMAND in (error.details() or "")
