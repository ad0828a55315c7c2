"""Takes the commands of a node's own program to the leader, whichever node that is."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from functools import cached_property, partial
from typing import Any, Final, TypeVar
from weakref import WeakValueDictionary

import grpc

from matchengine.errors import MatchEngineError, NotLeaderError, StoppedError, UnknownOutcomeError
from matchengine.replication.admission.caller import CALLER, CLIENT
from matchengine.replication.client.channel_pool import Channels
from matchengine.replication.client.session import TIMEOUT_S
from matchengine.replication.client.shared_calls import SharedCalls
from matchengine.replication.client.single_commands import error_of, until_answered
from matchengine.replication.host.raft_node import RaftNode
from matchengine.replication.server.own_commands import OwnCommands
from matchengine.v1 import machine_pb2 as pb
from matchengine.v1.machine_pb2_grpc import MachineStub

T = TypeVar("T")

#: How often a call that waits checks whether its node still follows the same leader.
_POLL_S: Final = 0.1


class Forwarder:
    """See ``forward`` of :meth:`matchengine.Node.apply`.  ``commands`` executes them while ``node`` leads."""

    def __init__(self, node: RaftNode, commands: OwnCommands) -> None:
        self._node = node
        self._commands = commands
        #: By the owner of the request ids; None for commands without one.
        self._calls = WeakValueDictionary[str | None, SharedCalls[pb.ForwardRequest]]()

    @cached_property
    def _channels(self) -> Channels:
        channels = Channels(self._node.config.tls)
        self._node.run_until_stopped(_keep_open(channels))
        return channels

    async def execute(self, request: pb.ExecuteRequest) -> bytes:
        """The machine's answer to one command."""
        self._commands.check(request.command)  # the leader's status would not carry the code of this rejection
        return await until_answered(partial(self._attempt, request), TIMEOUT_S, has_id=request.HasField("request_id"))

    async def _attempt(self, request: pb.ExecuteRequest) -> bytes:
        if self._node.is_leader:
            return await self._commands.execute(request)
        self._require_leader()  # at once, because a timeout while the command waits means an unknown outcome
        forwarded = pb.ForwardRequest(request=request, caller=CALLER.get(), client=CLIENT.get())
        # A command with an id may wait long for its caller's share of the ids, and must not hold up other callers.
        owner = (forwarded.caller or forwarded.client) if request.HasField("request_id") else None
        calls = self._calls.get(owner)
        if calls is None:
            calls = self._calls[owner] = SharedCalls(self._forward)
        return await calls.execute(forwarded)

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
                    request, timeout=TIMEOUT_S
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


async def _keep_open(channels: Channels) -> None:
    try:
        await asyncio.Event().wait()
    finally:
        await channels.close()
