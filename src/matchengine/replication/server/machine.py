"""The Machine service: commands and queries of any state machine, as opaque bytes."""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Final, cast

import grpc

from matchengine.errors import ForbiddenError, RefusedError
from matchengine.replication.admission.caller import CALLER, CLIENT
from matchengine.replication.auth.identity import AccessRole, is_client, may_act_as
from matchengine.replication.contracts.state_machine import Queryable
from matchengine.replication.ingress.request_errors import InvalidArgumentError, UnsupportedError
from matchengine.replication.ingress.request_ids import check_request_id
from matchengine.replication.ingress.request_stream import answer
from matchengine.replication.ingress.watches import Update, Watches
from matchengine.replication.machines.machine import Machine, codec_of
from matchengine.replication.server.applied_commands import AppliedCommands, commands_in, memory_for, require_single
from matchengine.replication.server.checks import TimedRequest, left_s_of, require_at_most
from matchengine.replication.server.errors import streaming, unary
from matchengine.replication.server.execute_batches import execute_all
from matchengine.replication.server.own_commands import OwnCommands
from matchengine.replication.server.query_batches import serve_batch
from matchengine.replication.server.sessions import sessions_of
from matchengine.replication.server.stream_handler import answer_stream
from matchengine.replication.server.timers import run_timers
from matchengine.replication.sessions import MAX_COMMAND_BYTES
from matchengine.replication.sessions.costs import CommandCost, window_for
from matchengine.v1 import machine_pb2
from matchengine.v1.machine_pb2_grpc import MachineServicer, add_MachineServicer_to_server

if TYPE_CHECKING:
    from matchengine.replication.host.raft_node import AddServices, RaftNode

logger = logging.getLogger(__name__)

SERVICE: Final = "matchengine.v1.Machine"
#: About what a leader spends on a request id, which is not in the machine's measured time and often far exceeds it.
_REQUEST_ID_S: Final = 0.0004

#: Raises InvalidArgumentError for a command that must not get into the log.  A machine that stops at
#: commands of a newer layout needs one, or any client could stop the whole cluster.  A ``Machine`` needs
#: none: see ``SessionMachine.checked``.
type CommandCheck = Callable[[bytes], None]


def accept_any(_command: bytes) -> None:
    """The check for a machine that can execute any bytes."""


class MachineService(MachineServicer):
    """See ``proto/matchengine/v1/machine.proto``."""

    def __init__(self, node: RaftNode, check: CommandCheck) -> None:
        self._node = node
        self._inner = sessions_of(node).inner
        self._context = sessions_of(node).context
        self._is_queryable = isinstance(self._inner, Queryable)  # once, because it takes as long as a small query
        self._commands = AppliedCommands(node, check)
        self._check = check
        self.own_commands = OwnCommands(node)
        self.watches = Watches(node.group, self._answer, asyncio.sleep, asyncio.Event, self._version)

    def add_to(self, server: grpc.aio.Server) -> Sequence[str]:
        """Serve on ``server`` until the node stops; returns the service's name."""
        add_MachineServicer_to_server(self, server)
        for work in (self.watches.publish(), self.watches.confirm(), run_timers(self._node)):
            self._node.run_until_stopped(work)
        return (SERVICE,)

    @unary
    async def Apply(self, request: machine_pb2.ApplyRequest) -> machine_pb2.ApplyResponse:
        """Execute one command, once."""
        require_single(request)
        return await answer(self._commands, request)

    async def ApplyStream(
        self,
        _requests: object,
        context: grpc.aio.ServicerContext[machine_pb2.ApplyRequest, machine_pb2.ApplyResponse],
    ) -> None:
        """Execute commands in order, many in flight."""
        await answer_stream(
            self._commands, context, memory_for, commands_in=commands_in, window_of=self._commands.window_of
        )

    @unary
    async def Execute(self, request: machine_pb2.ExecuteRequest) -> machine_pb2.ExecuteResponse:
        """Execute each of a client's commands once for its request id."""
        identity = CALLER.get()
        execute = partial(self._execute_with_id, self._answer_by_s(request))
        response = await execute_all(request, execute, self._node.admission.calls)
        cost = self.own_commands.cost_of(identity)
        execute_s = cost.execute_s + _REQUEST_ID_S
        return _with_cost(response, CommandCost(execute_s, cost.commit_s, window_for(execute_s, cost.commit_s)))

    def _answer_by_s(self, request: TimedRequest) -> float:
        return self._node.group.commands.turns.answer_by_s(left_s_of(request))

    async def _execute_with_id(self, answer_by_s: float, request: machine_pb2.ExecuteRequest) -> bytes:
        check_request_id(request.request_id)
        require_at_most("normal_form", len(request.normal_form), MAX_COMMAND_BYTES, "bytes")
        self._check(request.command)
        identity = CALLER.get()
        if not is_client(identity):
            CALLER.set("")  # a repetition may come from the client of another node, or from Node.apply
        # A machine may grant rights by the session's name, so a client must not get the session of the nodes.
        return await self.own_commands.execute(request, identity, answer_by_s)

    @unary
    async def Forward(self, forwarded: machine_pb2.ForwardRequest) -> machine_pb2.ExecuteResponse:
        """Execute the commands of a follower's program as if their callers had called this node."""
        execute = partial(self._execute_forwarded, self._answer_by_s(forwarded))
        response = await execute_all(forwarded, execute, self._node.admission.calls)
        return _with_cost(response, self.own_commands.cost_of())

    async def _execute_forwarded(self, answer_by_s: float, forwarded: machine_pb2.ForwardRequest) -> bytes:
        self._check(forwarded.request.command)
        CALLER.set(forwarded.caller)
        CLIENT.set(forwarded.client)
        return await self.own_commands.execute(forwarded.request, answer_by_s=answer_by_s)

    @unary
    async def Query(self, request: machine_pb2.QueryRequest) -> machine_pb2.QueryResponse:
        """Read the machine at a linearizable point; UNIMPLEMENTED for one that is not Queryable."""
        self._require_queries(request.query, *request.further)
        if request.further:
            return await serve_batch(self._node, request, self._answer)
        index = await self._node.read_index()
        return self._response(request.query, index)

    @streaming
    async def Watch(
        self, request: machine_pb2.QueryRequest, send: Callable[[machine_pb2.WatchResponse], Awaitable[None]]
    ) -> None:
        """The answer to a query now, and whenever it changes."""

        def send_update(update: Update) -> Awaitable[None]:
            answer, index, is_confirmed = update
            return send(machine_pb2.WatchResponse(answer=answer, index=index, is_confirmed=is_confirmed))

        self._require_queries(request.query)
        with self._node.admission.subscriptions.counted():
            await self.watches.serve(request.query, send_update)

    def _require_queries(self, *requests: bytes) -> None:
        """Raise unless the caller may ask all of these.  A client repeats the queries of a refused batch singly."""
        name = type(self._inner).__name__
        if not self._is_queryable:
            raise UnsupportedError(f"query: {name} does not answer queries")
        if not isinstance(self._inner, Machine) or may_act_as(CALLER.get(), AccessRole.ADMIN):
            return
        if any(map(codec_of(type(self._inner)).is_for_admins, requests)):
            rule = "needs the role admin, unless the machine overrides it with @query"
            raise ForbiddenError(f"query: {name}.copy returns the whole state, and {rule}; this is {CALLER.get()}")

    def _answer(self, request: bytes) -> bytes:
        return self._response(request).answer

    def _response(self, request: bytes, index: int = 0) -> machine_pb2.QueryResponse:
        try:  # making the message also checks that the machine has returned bytes
            result = self._context.run(cast("Queryable", self._inner).query, request)
            return machine_pb2.QueryResponse(answer=result, index=index)
        except ValueError as error:
            raise InvalidArgumentError(f"query: {error}") from error
        except Exception as error:
            raise self._failed("query", error) from error

    def _version(self, request: bytes) -> object:
        if not isinstance(self._inner, Machine):
            return None
        try:
            return self._context.run(codec_of(type(self._inner)).query_version, self._inner, request)
        except Exception as error:
            raise self._failed("query_version", error) from error

    def _failed(self, method: str, error: Exception) -> RefusedError:
        name = type(self._inner).__name__
        logger.error("%(machine)s.%(method)s failed", {"machine": name, "method": method}, exc_info=error)
        return RefusedError(f"query: {name} raised {type(error).__name__}: {error}")


def _with_cost(response: machine_pb2.ExecuteResponse, cost: CommandCost) -> machine_pb2.ExecuteResponse:
    response.execute_s = cost.execute_s
    response.commit_s = cost.commit_s
    response.window = cost.window
    return response


def machine_group(check: CommandCheck = accept_any) -> AddServices:
    """A group that serves the Machine service and lets only commands that pass ``check`` into the log.

    The group raises TypeError unless ``node.machine`` is a SessionMachine.
    """

    def add_machine(node: RaftNode, server: grpc.aio.Server) -> Sequence[str]:
        return MachineService(node, check).add_to(server)

    return add_machine
