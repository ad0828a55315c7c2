"""The typed commands and queries that a program gives to its own node, without a client."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final, cast

import msgspec

from matchengine.errors import RefusedError
from matchengine.replication.machines.machine import MachineCodec
from matchengine.replication.machines.ordering import sorted_json
from matchengine.replication.server.own_session import OwnSession
from matchengine.replication.server.request_ids import RequestIds
from matchengine.replication.server.sessions import sessions_of
from matchengine.replication.sessions import MAX_COMMAND_BYTES
from matchengine.replication.sessions.keyed import KEY_SIZE
from matchengine.util.answers import whole

if TYPE_CHECKING:
    from matchengine.replication.contracts.state_machine import Queryable
    from matchengine.replication.host.raft_node import RaftNode

_MAX_BYTES: Final = MAX_COMMAND_BYTES - KEY_SIZE


class OwnCommands:
    """See :meth:`matchengine.Node.apply` and :meth:`matchengine.Node.query`."""

    def __init__(self, node: RaftNode) -> None:
        self._node = node
        self._machine = sessions_of(node)
        self._session = OwnSession(node)
        self._request_ids = RequestIds(node, self._session)

    @property
    def _codec(self) -> MachineCodec[Any, Any]:
        if self._machine.codec is None:
            name = type(self._machine.inner).__name__
            raise TypeError(f"machine: {name} is not a matchengine.Machine; send its bytes through Node.client()")
        return self._machine.codec

    async def apply(self, command: object, request_id: str | None) -> Any:
        """The result of one command."""
        payload = self._encode(command)
        if request_id is None:
            await self._session.open()
            answer = await self._session.execute(payload)
        else:
            # The order of a protobuf map, or of a set, differs from node to node.
            answer = await self._request_ids.execute(request_id, payload, sorted_json(command))
        return self._codec.result_in(whole(answer.payload))

    def _encode(self, command: object) -> bytes:
        """A handler makes its command from what a caller has sent, so a misfit is the caller's error, and final."""
        try:
            payload = msgspec.json.encode(command)
        except TypeError as error:
            remedy = "copy the fields of a protobuf message into one of its commands, and a repeated field into a list"
            raise TypeError(f"command: {self._codec.name} cannot take it: {error}; {remedy}") from None
        if len(payload) > _MAX_BYTES:
            raise RefusedError(f"command: {len(payload)} bytes are above the limit of {_MAX_BYTES}; split it")
        refusal = self._machine.context.run(self._codec.refusal_of, payload)
        if refusal is not None:
            raise refusal
        return payload

    async def query(self, method: Callable[..., Any], /, *args: object, **kwargs: object) -> Any:
        """The result of one query.  It passes through JSON as a client's does, so it shares nothing with the state."""
        request, result_in = self._codec.ask(method, *args, **kwargs)
        await self._node.read_index()
        machine = cast("Queryable", self._machine.inner)
        return result_in(self._machine.context.run(machine.query, request))
