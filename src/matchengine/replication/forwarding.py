"""Takes the commands of a node's own program to the leader, whichever node that is."""

import asyncio
from collections.abc import Callable, Coroutine
from functools import cached_property, partial
from math import inf
from typing import Any, Final
from weakref import WeakValueDictionary

import grpc

from matchengine.errors import MatchEngineError, NotLeaderError, NotSentError, StoppedError, UnknownOutcomeError
from matchengine.replication.admission.caller import CALLER, CLIENT
from matchengine.replication.client.batching import MAX_UNARY_BYTES, Batcher, Call
from matchengine.replication.client.commands.session import TIMEOUT_S
from matchengine.replication.client.commands.sessionless import SessionlessCall, error_of, execute_batch, until_answered
from matchengine.replication.client.commands.window import BATCH_ROOM, CommandWindow
from matchengine.replication.client.nodes.channel_pool import Channels
from matchengine.replication.client.pace import answer_by_s
from matchengine.replication.host.raft_node import RaftNode
from matchengine.replication.server.own_commands import OwnCommands
from matchengine.util.link_timeout import transfer_s
from matchengine.util.work_in_flight import wait_until_done
from matchengine.v1 import machine_pb2 as pb
from matchengine.v1.machine_pb2_grpc import MachineStub

#: How often a call that waits checks whether its node still follows the same leader.
_POLL_S: Final = 0.1
#: How often the connections to the other voters are used.
_PROBE_EVERY_S: Final = 5.0


class _Queue:
    """The commands of one owner.  While the leader answers some of them, the others do not time out."""

    def __init__(self, batcher: Batcher[SessionlessCall[pb.ForwardRequest]]) -> None:
        self.batcher = batcher
        self.last_answer_s = -inf


class _ForwardedCall(SessionlessCall[pb.ForwardRequest]):
    """A command whose deadline moves with its ``queue``."""

    __slots__ = ("_queue", "latest_s")

    def __init__(self, request: pb.ExecuteRequest, queue: _Queue) -> None:
        super().__init__(pb.ForwardRequest(request=request, caller=CALLER.get(), client=CLIENT.get()), TIMEOUT_S)
        self._queue = queue
        # A command with an id may repeat an earlier one.  If it waited until the id is forgotten, it would be executed
        # again.
        self.latest_s = self.deadline_s + TIMEOUT_S if request.HasField("request_id") else inf

    def left_s(self, now_s: float) -> float:
        """See :meth:`Call.left_s`."""
        postponed_s = max(self.deadline_s, self._queue.last_answer_s + TIMEOUT_S)
        return min(postponed_s, self.latest_s) - now_s


class _Watchdog:
    """Ends the block of ``limit`` when the time of ``call`` is up."""

    def __init__(self, call: Call[Any], limit: asyncio.Timeout) -> None:
        self._call = call
        self._limit = limit
        self.timer = asyncio.get_running_loop().call_at(call.deadline_s, self._check)

    def _check(self) -> None:
        loop = asyncio.get_running_loop()
        if (left_s := self._call.left_s(loop.time())) > 0:
            self.timer = loop.call_later(left_s, self._check)
        else:
            self._limit.reschedule(0)


class Forwarder:
    """See ``forward`` of :meth:`matchengine.Node.apply`.  ``commands`` executes them while ``node`` leads."""

    def __init__(self, node: RaftNode, commands: OwnCommands) -> None:
        self._node = node
        self._commands = commands
        #: By the owner of the request ids; None for commands without one.
        self._queues = WeakValueDictionary[str | None, _Queue]()

    @cached_property
    def _channels(self) -> Channels:
        channels = Channels(self._node.config.tls)
        self._node.run_until_stopped(self._keep_open(channels))
        return channels

    async def _keep_open(self, channels: Channels) -> None:
        """Stay connected to each voter that may lead next, because the name server may die with the leader."""
        try:
            while True:
                voters = await self._other_voters()
                await asyncio.gather(asyncio.sleep(_PROBE_EVERY_S), *map(channels.try_status, voters))
        finally:
            await channels.close()

    async def _other_voters(self) -> list[str]:
        """Their addresses; none while the node cannot tell."""
        try:
            configuration = (await self._node.status()).configuration
        except MatchEngineError:
            return []
        others = (server for server in configuration.servers if server.id != self._node.config.id)
        return [server.address for server in others if configuration.is_voter(server.id)]

    async def execute(self, request: pb.ExecuteRequest) -> bytes:
        """The machine's answer to one command."""
        self._commands.check(request.command)  # the leader's status would not carry the code of this rejection
        has_id = request.HasField("request_id")
        # A command with an id may wait long for its caller's share of the ids, and must not hold up other callers.
        owner = (CALLER.get() or CLIENT.get()) if has_id else None
        queue = self._queues.get(owner)
        if queue is None:
            queue = self._queues[owner] = _Queue(self._new_batcher())
        call = _ForwardedCall(request, queue)
        attempt = partial(self._attempt, request, queue, call.latest_s)
        answer = await until_answered(call, attempt, _no_answer, has_id=has_id)
        queue.last_answer_s = asyncio.get_running_loop().time()
        return answer

    def _new_batcher(self) -> Batcher[SessionlessCall[pb.ForwardRequest]]:
        node = self._node
        window = CommandWindow(lambda: node.group.round_trips_s.get(node.leader_id, 0.0))

        async def forward(make_request: Callable[[], pb.ForwardRequest]) -> pb.ExecuteResponse:
            response = await self._forward(make_request)
            window.learn(response)
            return response

        send = partial(execute_batch, call_leader=forward)
        return Batcher(send, max_room=BATCH_ROOM, window=window, route=lambda: node.term)

    async def _attempt(
        self, request: pb.ExecuteRequest, queue: _Queue, latest_s: float, call: SessionlessCall[pb.ForwardRequest]
    ) -> bytes:
        if not self._node.is_leader:
            self._require_leader()
            queue.batcher.add(call)
            return await call.future
        call.is_sent = True
        async with asyncio.timeout(None) as limit:
            watchdog = _Watchdog(call, limit)
            try:
                return await self._commands.execute(request, answer_by_s=answer_by_s(latest_s, TIMEOUT_S))
            finally:
                watchdog.timer.cancel()

    def _require_leader(self) -> str:
        """The address of the leader that this node follows."""
        node = self._node
        if node.is_stopping:
            raise StoppedError(f"node {node.config.id} is stopping")
        leader = node.leader_address
        if not leader or node.is_leader:  # it may have won an election while the commands waited
            raise NotLeaderError
        return leader

    async def _forward(self, make_request: Callable[[], pb.ForwardRequest]) -> pb.ExecuteResponse:
        leader = self._require_leader()
        self._channels.cluster.id = self._node.cluster_id
        if self._channels.get(leader).get_state() is not grpc.ChannelConnectivity.READY:
            await self._while_following(leader, self._connect(leader), NotLeaderError())
        lost = UnknownOutcomeError(f"the leader at {leader} was lost; the command may still take effect")
        return await self._while_following(leader, self._send(leader, make_request()), lost)

    async def _connect(self, leader: str) -> None:
        """A call that fails does not say whether it was sent, so a probe finds out first whether the leader is dead."""
        try:
            await self._channels.status(leader, TIMEOUT_S)
        except grpc.aio.AioRpcError as error:
            raise NotLeaderError(why=f"its leader at {leader} is out of reach") from error

    async def _send(self, leader: str, request: pb.ForwardRequest) -> pb.ExecuteResponse:
        try:
            async with self._channels.on_live_connection(leader):
                response: pb.ExecuteResponse = await MachineStub(self._channels.get(leader)).Forward(
                    request, timeout=TIMEOUT_S + transfer_s(MAX_UNARY_BYTES)
                )
        except grpc.aio.AioRpcError as error:
            raise error_of(error) from error
        return response

    async def _while_following[T](self, leader: str, work: Coroutine[Any, Any, T], lost: MatchEngineError) -> T:
        """The result of ``work``; raises ``lost`` once the node has left ``leader``, which may hang for ever."""
        task = asyncio.create_task(work)
        try:
            while not task.done() and self._node.leader_address == leader:
                await wait_until_done([task], timeout_s=_POLL_S)
            # gRPC cancels the calls of a channel that is closed, as when the node stops.
            if not task.done() or task.cancelled():
                raise lost
            return task.result()
        finally:
            task.cancel()


def _no_answer(_timeout: TimeoutError, may_be_executed: bool) -> UnknownOutcomeError:
    if may_be_executed:
        return UnknownOutcomeError("no leader has answered in time; the command may still take effect")
    return NotSentError("no leader could have answered in time; the command was not sent, and has no effect")
