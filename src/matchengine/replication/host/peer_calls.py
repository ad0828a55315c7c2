"""What the host's checks need from their own node, and their calls to peers outside Raft, such as for a read index.

A plain HashiCorp Raft leader has no Peer service, so its read index comes from a barrier over RaftAdmin.
"""

import asyncio
import contextlib
from collections.abc import Callable, Mapping
from typing import Final, Protocol

import grpc
import msgspec

from matchengine.errors import NotLeaderError
from matchengine.replication.auth.directory import TlsDirectory
from matchengine.replication.config import NodeConfig
from matchengine.replication.contracts.backend import EngineStatus, Failure, Outcome, Settle
from matchengine.replication.contracts.levels import Levels
from matchengine.replication.contracts.scheduler import Scheduler
from matchengine.replication.contracts.state_machine import StateMachine
from matchengine.replication.ingress.linearizable_read import BatchedReads
from matchengine.replication.raft.types import Index, Server, ServerId
from matchengine.replication.transport.peer_links import PeerLinks
from matchengine.replication.transport.pending import BROKEN, is_timeout, raise_if_cancelled
from matchengine.util.link_timeout import LinkTimeout
from matchengine.util.work_in_flight import wait_until_done
from matchengine.v1.cluster_pb2 import (
    ReadClockResponse,
    ReadIndexRequest,
    SnapshotTurnRequest,
    SnapshotTurnResponse,
    StatusRequest,
    StatusResponse,
)
from matchengine.v1.cluster_pb2_grpc import ClusterStub, PeerStub
from matchengine.wire import raft_admin_pb2
from matchengine.wire.raft_admin_pb2_grpc import RaftAdminStub

_LOST_LEADER: Final = "its leader at {} is out of reach, or has ceased to lead"


class LocalMember(Protocol):
    """What the checks of clocks, replicas and members need of their :class:`~host.group.Group`."""

    config: NodeConfig
    machine: StateMachine
    tls: TlsDirectory | None
    links: PeerLinks

    @property
    def round_trips_s(self) -> Mapping[ServerId, float]:
        """The recent round trip to each other member that answers."""
        ...

    @property
    def is_leader(self) -> bool:
        """Whether this node leads, as far as it knows."""
        ...

    @property
    def cluster_id(self) -> str:
        """The identity of the node's cluster, or ``""``."""
        ...

    @property
    def applied(self) -> Index:
        """The index of the last entry that the machine has applied."""
        ...

    @property
    def machine_is_readable(self) -> bool:
        """False while a command is half executed, or another thread uses the state."""
        ...

    async def examine_copy[T](self, copy: Callable[[], Callable[[], T]]) -> tuple[Index, T]:
        """Call ``copy()`` in a pause, then the function that it returns; returns the applied index and the result."""
        ...

    def propose_envelope(self, envelope: bytes) -> asyncio.Future[Outcome]:
        """Replicate one entry for the session table; the future gets its index and result."""
        ...

    async def read_index(self) -> Index:
        """Wait until a read of the machine is linearizable; raises NotLeaderError without a leader."""
        ...

    async def status(self) -> EngineStatus:
        """The current status of this node."""
        ...

    async def transfer_leadership(self, target: str | None = None) -> None:
        """Hand leadership to ``target``."""
        ...


def settler[T](future: asyncio.Future[T]) -> Settle[T]:
    """A callback that completes ``future``, unless it was cancelled."""

    def settle(result: T | Failure) -> None:
        if future.done():
            return
        if isinstance(result, Failure):
            future.set_exception(result.error)
        else:
            future.set_result(result)

    return settle


def soon(action: Callable[[], None]) -> None:
    """Call ``action`` at the end of this turn of the event loop."""
    asyncio.get_running_loop().call_soon(action)


def _later(delay_s: float, action: Callable[[], None]) -> asyncio.TimerHandle:
    return asyncio.get_running_loop().call_later(delay_s, action)


def _now_s() -> float:
    return asyncio.get_running_loop().time()


#: Schedules on whichever event loop is running, because a node is constructed before it has a loop.
RUNNING_LOOP: Final = Scheduler(soon, _later, _now_s)


def is_from(told: ReadClockResponse, server: Server, cluster_id: str) -> bool:
    """Whether a response is from ``server`` of this cluster.  A node that is catching up knows no cluster yet."""
    is_of_other_cluster = len({told.cluster_id, cluster_id} - {""}) > 1
    return told.id == server.id and not is_of_other_cluster


class LeaderReader:
    """Asks the leader for read indexes on ``channel_to(address)``, with one question for reads that arrive together.

    The timeout ``silence_s`` must be long enough for a busy leader.  Otherwise followers retry faster than the leader
    accepts calls, and it only ever answers calls that have already timed out.  A long timeout does not delay a
    failover, because :meth:`follow` cancels the questions to a former leader.
    """

    def __init__(self, silence_s: float, channel_to: Callable[[str], grpc.aio.Channel]) -> None:
        self._timeout = LinkTimeout(silence_s)
        self._channel_to = channel_to
        self._is_closed = False
        self._reads = BatchedReads(self._start, RUNNING_LOOP)
        #: The questions in flight, each with the address of its leader.
        self._questions: dict[asyncio.Task[int | Failure], str] = {}

    async def read_index(self, address: str) -> int:
        """The leader's read index; NotLeaderError if it does not answer or no longer leads."""
        index: asyncio.Future[int] = asyncio.get_running_loop().create_future()
        self._reads.add(address, settler(index))
        return await index

    def follow(self, address: str) -> None:
        """Record the current leader, or ``""`` for none.  Questions to any other node fail."""
        self._reads.follow(address)
        for question, asked in self._questions.items():
            if asked != address:
                question.cancel()

    def _start(self, address: str, done: Settle[int]) -> None:
        self.follow(address)
        question = asyncio.create_task(self._answer(address))
        self._questions[question] = address

        def ended(_: object) -> None:
            del self._questions[question]
            result: int | Failure = Failure(NotLeaderError(why=_LOST_LEADER.format(address)))
            try:
                if not question.cancelled():
                    result = question.result()
            finally:
                done(result)  # even after an exception, or later reads would wait for this question

        # A callback instead of code in the task, because a task that is cancelled before it starts never runs.
        question.add_done_callback(ended)

    async def _answer(self, address: str) -> int | Failure:
        if self._is_closed:
            return Failure(NotLeaderError())
        loop = asyncio.get_running_loop()
        asked_s = loop.time()
        timeout_s = self._timeout.limit_s()
        try:
            index = await self._ask(self._channel_to(address), timeout_s)
        except (*BROKEN, NotLeaderError) as error:
            raise_if_cancelled()
            if not is_timeout(error):
                return Failure(NotLeaderError(why=_LOST_LEADER.format(address)))
            # Concurrent questions time out for the same reason, so only the first of them doubles the timeout.
            if timeout_s >= self._timeout.limit_s():
                self._timeout.expired()
            why = f"its leader at {address} is slow or silent, and has not confirmed the read in {timeout_s:g} s"
            return Failure(NotLeaderError(why=why))
        self._timeout.answered(loop.time() - asked_s)
        return index

    async def _ask(self, channel: grpc.aio.Channel, timeout_s: float) -> int:
        try:
            response = await PeerStub(channel).ReadIndex(ReadIndexRequest(), timeout=timeout_s)
        except grpc.aio.AioRpcError as error:
            if error.code() is not grpc.StatusCode.UNIMPLEMENTED:
                raise
            return await self._barrier(RaftAdminStub(channel), timeout_s)
        return int(response.index)

    async def _barrier(self, stub: RaftAdminStub, timeout_s: float) -> int:
        """The index of a barrier, which follows all committed entries and so serves as a read index."""
        operation = await stub.Barrier(raft_admin_pb2.BarrierRequest(), timeout=timeout_s)
        try:
            outcome = await stub.Await(operation, timeout=timeout_s)
        finally:
            # The server keeps the operation until told to forget it.  If that call fails, the outcome is still valid.
            with contextlib.suppress(grpc.aio.AioRpcError):
                await stub.Forget(operation, timeout=timeout_s)
        if outcome.error:
            raise NotLeaderError
        return int(outcome.index)

    async def close(self) -> None:
        """End the questions in flight with NotLeaderError."""
        self._is_closed = True
        self.follow("")
        while self._questions:
            await wait_until_done(self._questions)


class Announcement(msgspec.Struct, frozen=True):
    """The id, highest levels, cluster, classes and hold that a node reports; empty where it reports nothing."""

    id: str
    newest: Levels
    cluster_id: str = ""
    classes: bytes = b""
    hold: Levels | None = None


async def ask_levels(channel: grpc.aio.Channel, timeout_s: float) -> Announcement | None:
    """The highest feature levels of the node at the other end of ``channel``; None if it does not answer in time.

    A Go program reports none, which counts as level 0.0.
    """
    try:
        status = await ClusterStub(channel).Status(StatusRequest(classes=True), timeout=timeout_s)
    except grpc.aio.AioRpcError as error:
        return Announcement("", Levels()) if error.code() is grpc.StatusCode.UNIMPLEMENTED else None
    newest = Levels(status.newest_levels.library, status.newest_levels.machine)
    hold = Levels(status.held_levels.library, status.held_levels.machine) if status.HasField("held_levels") else None
    return Announcement(status.id, newest, status.cluster_id, status.classes, hold)


async def ask_snapshot_turn(
    links: PeerLinks, server: Server, request: SnapshotTurnRequest, timeout_s: float
) -> SnapshotTurnResponse | None:
    """A voter's place in the queue for long snapshots; None if it is a Go program, or does not answer."""
    stub = PeerStub(links.to(server).urgent)
    try:
        response: SnapshotTurnResponse = await stub.SnapshotTurn(request, timeout=timeout_s)
    except grpc.aio.AioRpcError:
        raise_if_cancelled()
        return None
    return response


def is_unimplemented(error: BaseException) -> bool:
    """Whether a call has failed because the peer lacks its method."""
    return isinstance(error, grpc.aio.AioRpcError) and error.code() is grpc.StatusCode.UNIMPLEMENTED


async def ask_order_entry(links: PeerLinks, server: Server, timeout_s: float) -> str:
    """The address for binary order entry of ``server``; "" if it has none or does not answer in time."""
    try:
        status: StatusResponse = await ClusterStub(links.to(server).urgent).Status(StatusRequest(), timeout=timeout_s)
    except BROKEN:
        raise_if_cancelled()
        return ""
    return status.order_entry
