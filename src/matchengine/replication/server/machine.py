"""The Machine service: commands and queries of any state machine, as opaque bytes."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from typing import TYPE_CHECKING, Final, TypeAlias, cast

import grpc
from msgspec.structs import replace

from matchengine.errors import RefusedError
from matchengine.replication.admission.caller import CALLER, CLIENT
from matchengine.replication.auth.identity import is_client
from matchengine.replication.contracts.state_machine import Queryable
from matchengine.replication.ingress.contracts import PendingOutcome
from matchengine.replication.ingress.request_errors import InvalidArgumentError, UnsupportedError
from matchengine.replication.ingress.request_ids import check_request_id
from matchengine.replication.ingress.request_stream import answer
from matchengine.replication.ingress.session_requests import SessionRequests
from matchengine.replication.ingress.slices import require_fits, slices
from matchengine.replication.ingress.watches import Update, Watches
from matchengine.replication.machines.machine import Machine, codec_of
from matchengine.replication.server.checks import check_numbering, require_at_most
from matchengine.replication.server.errors import streaming, unary
from matchengine.replication.server.own_commands import OwnCommands
from matchengine.replication.server.query_batches import serve_batch
from matchengine.replication.server.sessions import sessions_of, wire_status
from matchengine.replication.server.stream_handler import answer_stream
from matchengine.replication.server.timers import run_timers
from matchengine.replication.sessions import MAX_COMMAND_BYTES, SessionAnswer, decode_answer
from matchengine.util.answers import size_of, whole
from matchengine.v1 import machine_pb2
from matchengine.v1.machine_pb2_grpc import MachineServicer, add_MachineServicer_to_server

if TYPE_CHECKING:
    from matchengine.replication.contracts.backend import Outcome
    from matchengine.replication.host.raft_node import AddServices, RaftNode

logger = logging.getLogger(__name__)

SERVICE: Final = "matchengine.v1.Machine"
#: Upper bound on the size of a response without its answer.
_RESPONSE_BYTES: Final = 64

#: Raises InvalidArgumentError for a command that must not get into the log.  A machine that stops at
#: commands of a newer layout needs one, or any client could stop the whole cluster.  A ``Machine`` needs
#: none: see ``SessionMachine.checked``.
CommandCheck: TypeAlias = Callable[[bytes], None]


def accept_any(_command: bytes) -> None:
    """The check for a machine that can execute any bytes."""


class _Commands:
    """See :class:`matchengine.replication.ingress.contracts.Commands`."""

    def __init__(self, node: RaftNode, check: CommandCheck) -> None:
        self._requests = SessionRequests(node, sessions_of(node))
        self._check = check
        self._codec = sessions_of(node).codec
        self._context = sessions_of(node).context

    async def propose(self, request: machine_pb2.ApplyRequest) -> PendingOutcome:
        check_numbering(request.session_id, request.sequence, request.acknowledged)
        command = request.command
        require_at_most("command", len(command), MAX_COMMAND_BYTES, "bytes")
        self._check(command)
        return await self._requests.propose(request, command)

    def _reply(self, request: machine_pb2.ApplyRequest, outcome: Outcome) -> SessionAnswer:
        reply = decode_answer(outcome.result)
        if self._codec is None:
            return reply
        return replace(reply, payload=self._context.run(self._codec.explained, reply.payload, request.command))

    async def slices(
        self, request: machine_pb2.ApplyRequest, outcome: Outcome
    ) -> AsyncIterator[machine_pb2.ApplyResponse]:
        reply = self._reply(request, outcome)
        status = wire_status(reply.status)
        for data, position, more in slices(request, reply):
            yield machine_pb2.ApplyResponse(
                sequence=request.sequence,
                status=status,
                index=reply.value,
                place=reply.place,
                answer=data,
                position=position,
                more=more,
            )

    async def whole(self, request: machine_pb2.ApplyRequest, outcome: Outcome, limit: int) -> machine_pb2.ApplyResponse:
        reply = self._reply(request, outcome)
        require_fits(request.sequence, size_of(reply.payload) + _RESPONSE_BYTES, limit)
        return machine_pb2.ApplyResponse(
            sequence=request.sequence,
            status=wire_status(reply.status),
            index=reply.value,
            place=reply.place,
            answer=whole(reply.payload),
        )


class MachineService(MachineServicer):
    """See ``proto/matchengine/v1/machine.proto``."""

    def __init__(self, node: RaftNode, check: CommandCheck) -> None:
        self._node = node
        self._inner = sessions_of(node).inner
        self._context = sessions_of(node).context
        self._is_queryable = isinstance(self._inner, Queryable)  # once, because it takes as long as a small query
        self._commands = _Commands(node, check)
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
        return await answer(self._commands, request)

    async def ApplyStream(
        self,
        _requests: object,
        context: grpc.aio.ServicerContext[machine_pb2.ApplyRequest, machine_pb2.ApplyResponse],
    ) -> None:
        """Execute commands in order, many in flight."""
        await answer_stream(self._commands, context)

    @unary
    async def Execute(self, request: machine_pb2.ExecuteRequest) -> machine_pb2.ExecuteResponse:
        """Execute a client's command once for its request id."""
        check_request_id(request.request_id)
        require_at_most("normal_form", len(request.normal_form), MAX_COMMAND_BYTES, "bytes")
        self._check(request.command)
        identity = CALLER.get()
        if not is_client(identity):
            CALLER.set("")  # a repetition may come from the client of another node, or from Node.apply
        # A machine may grant rights by the session's name, so a client must not get the session of the nodes.
        return machine_pb2.ExecuteResponse(answer=await self.own_commands.execute(request, identity))

    @unary
    async def Forward(self, forwarded: machine_pb2.ForwardRequest) -> machine_pb2.ExecuteResponse:
        """Execute the command of a follower's program as if its caller had called this node."""
        self._check(forwarded.request.command)
        CALLER.set(forwarded.caller)
        CLIENT.set(forwarded.client)
        return machine_pb2.ExecuteResponse(answer=await self.own_commands.execute(forwarded.request))

    @unary
    async def Query(self, request: machine_pb2.QueryRequest) -> machine_pb2.QueryResponse:
        """Read the machine at a linearizable point; UNIMPLEMENTED for one that is not Queryable."""
        self._require_queries()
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

        self._require_queries()
        with self._node.admission.subscriptions.counted():
            await self.watches.serve(request.query, send_update)

    def _require_queries(self) -> None:
        if not self._is_queryable:
            raise UnsupportedError(f"query: {type(self._inner).__name__} does not answer queries")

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


def machine_group(check: CommandCheck = accept_any) -> AddServices:
    """A group that serves the Machine service and lets only commands that pass ``check`` into the log.

    The group raises TypeError unless ``node.machine`` is a SessionMachine.
    """

    def add_machine(node: RaftNode, server: grpc.aio.Server) -> Sequence[str]:
        return MachineService(node, check).add_to(server)

    return add_machine
