"""Sends a session's commands that are requests of unary methods, if its stream cannot carry them.

Such a call is made when its command is first in the queue; :mod:`client.commands.command_queue` judges each attempt.
"""

import asyncio
from typing import Any, Protocol, cast

import grpc

from matchengine.errors import MatchEngineError, RefusedError, UnknownOutcomeError
from matchengine.replication.client.commands.command_queue import LoneCommand, MovedError, NumberedCommand
from matchengine.replication.client.commands.failover import SessionDriver
from matchengine.replication.client.commands.tickets import Ticket
from matchengine.replication.client.nodes.grpc_calls import Calls, failure


class UnaryCall(Protocol):
    """A command for a unary RPC. If the stream can carry such calls, it is sent on the stream instead."""

    @property
    def stand_in(self) -> Any:
        """A no-op command that can fill this command's sequence number on any stream, or None if there is none."""
        ...

    async def send(self, channel: grpc.aio.Channel, session_id: int, sequence: int, acknowledged: int) -> Any:
        """Make the unary call, and return its response converted to the stream's message type; raises gRPC's error."""
        ...


class Session(Protocol):
    """What the calls need of their :class:`~client.commands.session.ClientSession`."""

    driver: SessionDriver[Any, Ticket[Any]]

    @property
    def has_stream(self) -> bool:
        """Whether a stream to the leader is ready for commands."""
        ...

    def answered(self, ticket: Ticket[Any], response: Any) -> None:
        """Complete a command."""
        ...


class UnaryCalls:
    """The unary calls of ``session``, one at a time."""

    def __init__(self, session: Session, calls: Calls) -> None:
        self._session = session
        self._calls = calls
        self._task: asyncio.Task[None] | None = None

    def call_if_due(self) -> None:
        """Make the call that is first in the queue, if there is a leader and the stream cannot carry the call."""
        driver = self._session.driver
        if self._session.has_stream and (numbered := driver.commands.next_to_call()) is not None:
            self._task = self._calls.spawn(self._call_once(numbered, driver.leader))

    def send_next(self) -> None:
        """Send what is due after a change of the queue, as a call or on the stream."""
        self.call_if_due()
        self._session.driver.write()

    def cancel(self) -> None:
        """End the call in flight."""
        if self._task is not None:
            self._task.cancel()
            self._task = None

    async def _call_once(self, numbered: NumberedCommand[Any, Ticket[Any]], leader: str) -> None:
        driver = self._session.driver
        commands = driver.commands
        ticket = numbered.ticket
        call = cast("UnaryCall", numbered.command)
        response = None
        try:
            response = await self._attempt(call, LoneCommand(commands, numbered.sequence), leader)
        except RefusedError as refused:
            ticket.end()
            ticket.fail(refused)
        except MatchEngineError as error:
            if not isinstance(error, UnknownOutcomeError) or call.stand_in is None:
                driver.end(error)
                return
            # An earlier attempt may or may not have used this sequence number.  Send a no-op under it, so that later
            # commands find no gap either way.
            numbered.command = call.stand_in
            numbered.is_call = False
            ticket.fail(error)
        commands.call_ended()
        if response is not None:
            self._session.answered(ticket, response)
        self.send_next()

    async def _attempt(self, call: UnaryCall, lone: LoneCommand[Any, Ticket[Any]], leader: str) -> Any:
        """The response, or None if the command must be sent again.  Raises the errors of :class:`LoneCommand`."""
        driver = self._session.driver
        try:
            channel = self._calls.channels.get(leader)
            calling = call.send(channel, driver.commands.session_id, lone.sequence, driver.commands.acknowledged)
            response = await self._calls.while_leading(leader, calling)
            lone.answered(response.sequence, response.status)
        except MovedError:
            driver.moved_from(leader, "")
        except grpc.aio.AioRpcError as error:
            failed = failure(error)
            lone.failed(failed)
            if failed.may_retry:
                driver.moved_from(leader, failed.hint)
        else:
            return response
        return None
