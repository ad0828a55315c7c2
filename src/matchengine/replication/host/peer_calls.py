"""What a member asks of itself, and of its peers apart from Raft: the leader's read index, and any node's status.

Leaders on HashiCorp Raft have no Peer service, so their read index comes from a barrier over RaftAdmin.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Coroutine
from typing import Any, Protocol, TypeVar

import grpc
import msgspec

from matchengine.errors import NotLeaderError
from matchengine.replication.auth.directory import TlsDirectory, current
from matchengine.replication.config import NodeConfig
from matchengine.replication.contracts.backend import EngineStatus, Failure, Outcome, Settle
from matchengine.replication.contracts.levels import Levels
from matchengine.replication.contracts.state_machine import StateMachine
from matchengine.replication.ingress.linearizable_read import SharedReads
from matchengine.replication.raft.types import Index, Server
from matchengine.replication.transport.grpc_endpoints import peer_channel, service_channel
from matchengine.replication.transport.pending import BROKEN, raise_if_cancelled
from matchengine.v1.cluster_pb2 import ReadIndexRequest, SnapshotTurnRequest, SnapshotTurnResponse, StatusRequest
from matchengine.v1.cluster_pb2_grpc import ClusterStub, PeerStub
from matchengine.wire import raft_admin_pb2
from matchengine.wire.raft_admin_pb2_grpc import RaftAdminStub

T = TypeVar("T")


class LocalMember(Protocol):
    """What the checks of clocks, replicas and members need of their :class:`~host.group.Group`."""

    config: NodeConfig
    machine: StateMachine
    tls: TlsDirectory | None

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
        """Index of the newest entry that the machine has passed."""
        ...

    @property
    def machine_is_readable(self) -> bool:
        """False while a command is half executed, or another thread uses the state."""
        ...

    async def examine_copy(self, copy: Callable[[], Callable[[], T]]) -> tuple[Index, T]:
        """The applied index, and the result of the function that ``copy()`` returns there."""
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


def settler(future: asyncio.Future[T]) -> Settle[T]:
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


class LeaderReader:
    """Asks the leader for read indexes, over one channel; reads that come together share a question.

    ``timeout_s`` has to allow for a busy leader.  Otherwise followers repeat their questions faster than it takes new
    calls, and it answers only calls that were given up.  A leader that is gone is left sooner, by :meth:`follow`.
    """

    def __init__(self, timeout_s: float, tls: TlsDirectory | None = None) -> None:
        self._timeout_s = timeout_s
        self._tls = tls
        self._credentials = current(tls)
        self._address = ""
        self._channel: grpc.aio.Channel | None = None
        self._is_closed = False
        self._reads = SharedReads(lambda address, done: self._start(self._answer(address, done)), soon)
        #: Questions in flight, and channels that are closing.
        self._tasks: set[asyncio.Task[None]] = set()

    async def read_index(self, address: str) -> int:
        """The leader's read index; NotLeaderError if it does not answer or no longer leads."""
        index: asyncio.Future[int] = asyncio.get_running_loop().create_future()
        self._reads.add(address, settler(index))
        return await index

    def follow(self, address: str) -> None:
        """This node has learned of a leader, or lost it (``""``).  Questions to any other node fail."""
        self._reads.follow(address)
        if address != self._address:
            self._retire()

    async def _answer(self, address: str, done: Settle[int]) -> None:
        result: int | Failure = Failure(NotLeaderError())
        try:
            if not self._is_closed:
                result = await self._ask(self._channel_to(address))
        except (*BROKEN, NotLeaderError) as error:
            raise_if_cancelled()
            result = Failure(NotLeaderError(why=self._why_unconfirmed(address, error)))
            if address == self._address:
                # Another member may have the leader's former IP address.  A new channel looks the name up again.
                self._retire(self._timeout_s)
        finally:
            done(result)  # in any case, or all later reads would wait for it

    def _why_unconfirmed(self, address: str, error: BaseException) -> str:
        is_slow = isinstance(error, grpc.aio.AioRpcError) and error.code() is grpc.StatusCode.DEADLINE_EXCEEDED
        if is_slow:
            return f"its leader at {address} is slow or silent, and has not confirmed the read in {self._timeout_s:g} s"
        return f"its leader at {address} is out of reach, or has ceased to lead"

    async def _ask(self, channel: grpc.aio.Channel) -> int:
        try:
            response = await PeerStub(channel).ReadIndex(ReadIndexRequest(), timeout=self._timeout_s)
        except grpc.aio.AioRpcError as error:
            if error.code() is not grpc.StatusCode.UNIMPLEMENTED:
                raise
            return await self._barrier(RaftAdminStub(channel))
        return int(response.index)

    async def _barrier(self, stub: RaftAdminStub) -> int:
        """The index of a barrier, which follows all committed entries and so serves as a read index."""
        operation = await stub.Barrier(raft_admin_pb2.BarrierRequest(), timeout=self._timeout_s)
        try:
            outcome = await stub.Await(operation, timeout=self._timeout_s)
        finally:
            # Otherwise the server keeps the operation.  If it has gone meanwhile, the outcome counts all the same.
            with contextlib.suppress(grpc.aio.AioRpcError):
                await stub.Forget(operation, timeout=self._timeout_s)
        if outcome.error:
            raise NotLeaderError
        return int(outcome.index)

    async def close(self) -> None:
        """Close the channel; calls on it end with NotLeaderError."""
        self._is_closed = True
        self._retire()
        while self._tasks:
            await asyncio.wait(self._tasks)

    def _channel_to(self, address: str) -> grpc.aio.Channel:
        credentials = current(self._tls)
        if self._channel is None or address != self._address or credentials is not self._credentials:
            # After a change of certificates, the same leader still answers what was asked.
            self._retire(self._timeout_s if address == self._address else None)
            self._address, self._credentials = address, credentials
            self._channel = service_channel(address, self._tls)
        return self._channel

    def _retire(self, grace_s: float | None = None) -> None:
        """Close the channel in the background, so that no reader gets a channel that is closing.

        Its calls have ``grace_s`` to end.
        """
        if self._channel is not None:
            self._start(self._channel.close(grace_s))
            self._channel = None

    def _start(self, work: Coroutine[Any, Any, None]) -> None:
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)


class Announcement(msgspec.Struct, frozen=True):
    """The id, the highest feature levels, the cluster and the classes that a node reports, as far as it does."""

    id: str
    newest: Levels
    cluster_id: str = ""
    classes: bytes = b""


async def ask_levels(address: str, timeout_s: float, tls: TlsDirectory | None = None) -> Announcement | None:
    """The highest feature levels of the node at ``address``; None if it does not answer in time.

    Older programs and HashiCorp Raft report none, which counts as level 0.0.
    """
    async with service_channel(address, tls) as channel:
        try:
            status = await ClusterStub(channel).Status(StatusRequest(classes=True), timeout=timeout_s)
        except grpc.aio.AioRpcError as error:
            return Announcement("", Levels()) if error.code() is grpc.StatusCode.UNIMPLEMENTED else None
    newest = status.newest_levels
    return Announcement(status.id, Levels(newest.library, newest.machine), status.cluster_id, status.classes)


async def ask_snapshot_turn(
    server: Server, request: SnapshotTurnRequest, timeout_s: float, tls: TlsDirectory | None = None
) -> SnapshotTurnResponse | None:
    """A voter's place in the queue for long snapshots; None if it is too old, or does not answer in time."""
    async with peer_channel(server.address, timeout_s, tls, server.id) as channel:
        try:
            response: SnapshotTurnResponse = await PeerStub(channel).SnapshotTurn(request, timeout=timeout_s)
        except grpc.aio.AioRpcError:
            raise_if_cancelled()
            return None
    return response


async def ask_order_entry(address: str, timeout_s: float, tls: TlsDirectory | None = None) -> str:
    """The address for binary order entry of the node at ``address``; "" if it has none or does not answer in time."""
    async with service_channel(address, tls) as channel:
        try:
            status = await ClusterStub(channel).Status(StatusRequest(), timeout=timeout_s)
        except grpc.aio.AioRpcError:
            return ""
    return str(status.order_entry)
