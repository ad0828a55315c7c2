"""Command streams over gRPC: runs a :class:`ingress.request_stream.RequestStream` on asyncio."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable
from typing import Generic, TypeVar

import grpc
from google.protobuf.message import DecodeError

from matchengine.errors import MatchEngineError
from matchengine.replication.admission.caller import CLIENT, REQUEST_MEMORY
from matchengine.replication.admission.fair_turns import TURNS, FairTurns
from matchengine.replication.admission.request_memory import RequestMemory
from matchengine.replication.contracts.backend import Outcome
from matchengine.replication.ingress.contracts import CommandRequest, Commands, StreamTransport
from matchengine.replication.ingress.request_errors import InvalidArgumentError
from matchengine.replication.ingress.request_stream import RequestStream
from matchengine.replication.server.checks import unparsable
from matchengine.replication.server.errors import abort
from matchengine.replication.transport.bundles import BundledStream, BundleError

Q = TypeVar("Q", bound=CommandRequest)
R = TypeVar("R")


async def answer_stream(commands: Commands[Q, R], context: grpc.aio.ServicerContext[Q, R]) -> None:
    """Answer all requests of a stream; its first failure becomes the status of the call."""
    memory, turns = REQUEST_MEMORY.get() or RequestMemory(), TURNS.get()
    bundled = BundledStream(context, asyncio.create_task, is_client=False, memory=memory)
    transport: StreamTransport[R] = bundled
    if turns is not None:
        commands = transport = _InTurn(commands, bundled, turns)
    try:
        failure = await _failure_of(RequestStream(commands, transport, grpc.aio.EOF, asyncio.Event, memory))
        await bundled.flush()
    finally:
        bundled.close()
    if failure is not None:
        await abort(context, failure)


async def _failure_of(stream: RequestStream[Q, R]) -> MatchEngineError | None:
    """Run the stream to its end."""
    try:
        await _run(stream)
    except MatchEngineError as error:
        return error
    except DecodeError:
        return unparsable()
    except BundleError as error:
        return InvalidArgumentError(str(error))
    return None


class _InTurn(Generic[Q, R]):
    """The commands and the transport of a stream, whose work waits for the ``turns`` of its client.

    An answer waits as well if more are to come.  They would otherwise be made together, as they were committed.
    """

    def __init__(self, commands: Commands[Q, R], transport: StreamTransport[R], turns: FairTurns) -> None:
        self.propose = commands.propose
        self._commands = commands
        self._transport = transport
        self._turns = turns
        self._client = CLIENT.get()
        self._unanswered = 0

    async def read(self) -> Q:
        request: Q = await self._transport.read()
        self._unanswered += 1
        if not self._turns.ask(self._client):
            await self._turns.wait_in_line(self._client)
        return request

    def write(self, response: R) -> Awaitable[None]:
        self._turns.answer(self._client)
        return self._transport.write(response)

    async def whole(self, request: Q, outcome: Outcome, limit: int) -> R:
        self._unanswered -= 1
        if self._unanswered:
            await self._turns.go_on(self._client)
        return await self._commands.whole(request, outcome, limit)

    def slices(self, request: Q, outcome: Outcome) -> AsyncIterator[R]:
        self._unanswered -= 1
        responses = self._commands.slices(request, outcome)
        return self._after_turn(responses) if self._unanswered else responses

    async def _after_turn(self, responses: AsyncIterator[R]) -> AsyncIterator[R]:
        await self._turns.go_on(self._client)
        async for response in responses:
            yield response


async def _run(stream: RequestStream[Q, R]) -> None:
    reader = asyncio.create_task(stream.read())
    try:
        await stream.write()
    finally:
        reader.cancel()
        stream.abandon()  # before the wait, during which the call may be cancelled
        await asyncio.wait([reader])
