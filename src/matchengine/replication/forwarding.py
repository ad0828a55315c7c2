"""Takes the commands of a node's own program to the leader, whichever node that is."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from functools import cached_property, partial
from math import inf
from typing import Any, Final, TypeVar
from weakref import WeakValueDictionary

import grpc

from matchengine.errors import MatchEngineError, NotLeaderError, StoppedError, UnknownOutcomeError
from matchengine.replication.admission.caller import CALLER, CLIENT
from matchengine.replication.client.commands.session import TIMEOUT_S
from matchengine.replication.client.commands.shared_calls import MAX_IN_FLIGHT_BYTES, SharedCalls
from matchengine.replication.client.commands.single_commands import error_of, until_answered
from matchengine.replication.client.nodes.channel_pool import Channels
from matchengine.replication.host.raft_node import RaftNode
from matchengine.replication.server.own_commands import OwnCommands
from matchengine.util.link_timeout import transfer_s
from matchengine.v1 import machine_pb2 as pb
from matchengine.v1.machine_pb2_grpc import MachineStub

T = TypeVar("T")

#: How often a call that waits checks whether its node still follows the same leader.
_POLL_S: Final = 0.1
#: How often the connections to the other voters are used.
_PROBE_EVERY_S: Final = 5.0


class _Queue:
    """Commands that wait for each other.  While the leader answers some of them, the others do not time out."""

    def __init__(self, calls: SharedCalls[pb.ForwardRequest]) -> None:
        self.calls = calls
        self.last_answer_s = -inf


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
            queue = self._queues[owner] = _Queue(SharedCalls(self._forward))
        attempt = partial(self._attempt, request, queue.calls)
        answer = await until_answered(attempt, TIMEOUT_S, has_id=has_id, last_answer_s=lambda: queue.last_answer_s)
        queue.last_answer_s = asyncio.get_running_loop().time()
        return answer

    async def _attempt(self, request: pb.ExecuteRequest, calls: SharedCalls[pb.ForwardRequest]) -> bytes:
        if self._node.is_leader:
            return await self._commands.execute(request)
        self._require_leader()  # at once, because a timeout while the command waits means an unknown outcome
        return await calls.execute(pb.ForwardRequest(request=request, caller=CALLER.get(), client=CLIENT.get()))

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
                    request, timeout=TIMEOUT_S + transfer_s(MAX_IN_FLIGHT_BYTES)
                )
        except grpc.aio.AioRpcError as error:
            if error.code() is grpc.StatusCode.UNIMPLEMENTED:
                raise NotLeaderError(why=f"the leader at {leader} is too old to take forwarded commands") from error
            raise error_of(error) from error
        return response

    async def _while_following(self, leader: str, work: Coroutine[Any, Any, T], lost: MatchEngineError) -> T:
        """The result of ``work``; raises ``lost`` once the node has left ``leader``, which may hang for ever."""
        task = asyncio.create_task(work)
        try:
            while not task.done() and self._node.leader_address == leader:
                await asyncio.wait([task], timeout=_POLL_S)
            # gRPC cancels the calls of a channel that is closed, as when the node stops.
            if not task.done() or task.cancelled():
                raise lost
            return task.result()
        finally:
            task.cancel()
