"""Commands and queries without a client's session: those of the nodes' own programs, and those with request ids."""

from collections.abc import Callable
from math import inf
from typing import TYPE_CHECKING, Any, Final, cast

import msgspec

from matchengine.errors import RefusedError
from matchengine.replication.ingress.request_ids import check_request_id
from matchengine.replication.machines.machine import MachineCodec
from matchengine.replication.machines.ordering import sorted_json
from matchengine.replication.server import own_reads
from matchengine.replication.server.own_session import CLIENT_NAME, OwnSession
from matchengine.replication.server.own_turns import OwnTurns
from matchengine.replication.server.request_ids import RequestIds
from matchengine.replication.server.sessions import sessions_of
from matchengine.replication.sessions import MAX_COMMAND_BYTES
from matchengine.replication.sessions.costs import CommandCost
from matchengine.replication.sessions.keyed import KEY_SIZE
from matchengine.util.answers import whole
from matchengine.v1.machine_pb2 import ExecuteRequest

if TYPE_CHECKING:
    from matchengine.replication.contracts.state_machine import Queryable
    from matchengine.replication.host.raft_node import RaftNode

_MAX_BYTES: Final = MAX_COMMAND_BYTES - KEY_SIZE


class OwnCommands:
    """See :meth:`matchengine.Node.apply` and :meth:`matchengine.Node.query`."""

    def __init__(self, node: RaftNode) -> None:
        self._node = node
        self._machine = sessions_of(node)
        #: By name: one for the nodes' programs, and one for each identity that has sent request ids.
        self._sessions = {CLIENT_NAME: OwnSession(node)}
        self._turns = OwnTurns(node)
        self._request_ids = RequestIds(node, self._turns)

    @property
    def codec(self) -> MachineCodec[Any, Any]:
        """Raises TypeError unless the machine is typed."""
        if self._machine.codec is None:
            name = type(self._machine.inner).__name__
            raise TypeError(f"machine: {name} is not a matchengine.Machine; send its bytes through Node.client()")
        return self._machine.codec

    def cost_of(self, client_name: str = CLIENT_NAME) -> CommandCost:
        """What the commands cost that were executed under this name."""
        return self._session_of(client_name).cost

    def _session_of(self, client_name: str) -> OwnSession:
        if client_name not in self._sessions:
            self._sessions[client_name] = OwnSession(self._node, client_name)
        return self._sessions[client_name]

    def request_for(self, command: object, request_id: str | None) -> ExecuteRequest:
        """A command of the node's program as any leader can :meth:`execute` it."""
        request = ExecuteRequest(command=self._encode(command))
        if request_id is not None:
            check_request_id(request_id)
            request.request_id = request_id
            if self._machine.codec is not None:
                # The order of a protobuf map, or of a set, differs from node to node.
                request.normal_form = sorted_json(command)
        return request

    def _encode(self, command: object) -> bytes:
        if self._machine.codec is None:
            if not isinstance(command, bytes):
                raise TypeError(f"command: {type(command).__name__} is not bytes")
            return command
        try:
            return msgspec.json.encode(command)
        except TypeError as error:
            remedy = "copy the fields of a protobuf message into one of its commands, and a repeated field into a list"
            raise TypeError(f"command: {self.codec.name} cannot take it: {error}; {remedy}") from None

    async def execute(self, request: ExecuteRequest, client_name: str = CLIENT_NAME, answer_by_s: float = inf) -> bytes:
        """The machine's answer to one command, in whose entry the machine finds ``client_name``.

        Raises OverloadError if the node is too busy to answer by ``answer_by_s``.
        """
        payload = request.command
        self.check(payload)
        session = self._session_of(client_name)
        if request.HasField("request_id"):
            normal_form = request.normal_form or payload
            answer = await self._request_ids.execute(session, request.request_id, payload, normal_form, answer_by_s)
        else:
            await self._turns.wait(len(payload), answer_by_s)
            await session.open()
            answer = await session.execute(payload)
        return whole(answer.payload)

    def check(self, payload: bytes) -> None:
        """Raise a final error for a misfit: a handler makes its command from what a caller has sent."""
        if len(payload) > _MAX_BYTES:
            raise RefusedError(f"command: {len(payload)} bytes are above the limit of {_MAX_BYTES}; split it")
        if self._machine.codec is None:
            return
        refusal = self._machine.context.run(self.codec.refusal_of, payload)
        if refusal is not None:
            raise refusal

    def result_in(self, answer: bytes, command: object) -> Any:
        """The result in the answer of a typed machine; the answer itself for any other machine."""
        return answer if self._machine.codec is None else self.codec.result_in(answer, command)

    async def query(self, timeout_s: float, method: Callable[..., Any], /, *args: object, **kwargs: object) -> Any:
        """The result of one query.  It passes through JSON as a client's does, so it shares nothing with the state."""
        request, result_in = self.codec.ask(method, *args, **kwargs)
        await own_reads.read_index(self._node, timeout_s)
        machine = cast("Queryable", self._machine.inner)
        return result_in(self._machine.context.run(machine.query, request))
