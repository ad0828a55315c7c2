"""Concurrent commands without a session share a call of ``Machine.Execute`` or ``Machine.Forward``.

Rules of this file.  Each command returns and raises what a call of its own would.  A request is made only when it can
be sent, without the commands that were given up: after a long outage, their request ids might be forgotten.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from copy import copy
from math import inf
from sys import maxsize
from typing import Final, Generic, TypeVar

from matchengine.errors import NotSentError
from matchengine.replication.client.batching import Batcher, Call
from matchengine.replication.client.commands.single_commands import error_of
from matchengine.replication.client.nodes.batching_channel import rpc_error
from matchengine.replication.ingress.command_batches import MAX_BATCH_COMMANDS
from matchengine.replication.sessions.costs import MIN_WINDOW
from matchengine.v1 import machine_pb2 as pb

Q = TypeVar("Q", pb.ExecuteRequest, pb.ForwardRequest)

#: A call is answered whole or not at all, so on a slow link a large one would time out however often it is repeated.
_MAX_CALL_BYTES: Final = 64 * 1024
_BYTES_PER_ROOM: Final = _MAX_CALL_BYTES // MAX_BATCH_COMMANDS
#: A call waits on the link behind the others, and cannot be taken back there.  A slow link carries this much in 6 s.
MAX_IN_FLIGHT_BYTES: Final = 384 * 1024


class _Caller(Call[bytes], Generic[Q]):
    __slots__ = ("request", "size_bytes")

    def __init__(self, request: Q) -> None:
        self.size_bytes: int = request.ByteSize()
        super().__init__(inf, room=1 + self.size_bytes // _BYTES_PER_ROOM)
        self.request: Q = request


class SharedCalls(Generic[Q]):
    """``call(make_request)`` makes one call to the leader, and raises the errors of this package."""

    def __init__(self, call: Callable[[Callable[[], Q]], Awaitable[pb.ExecuteResponse]]) -> None:
        self._call: Callable[[Callable[[], Q]], Awaitable[pb.ExecuteResponse]] = call
        self._batcher: Batcher[_Caller[Q]] = Batcher(
            self._send, max_room=MAX_BATCH_COMMANDS, max_calls=lambda: self._window
        )
        #: How many commands the leader wants in flight.
        self._window = MIN_WINDOW
        self._in_flight_bytes = 0
        #: Held by the call that is next to be sent.
        self._turn = asyncio.Lock()
        self._has_call_ended = asyncio.Event()

    async def execute(self, request: Q) -> bytes:
        """The machine's answer to one attempt at a command."""
        caller = _Caller(request)
        self._batcher.add(caller)
        return await caller.future

    async def _send(self, callers: list[_Caller[Q]]) -> Sequence[_Caller[Q]]:
        sent: list[_Caller[Q]] = []

        def make_request() -> Q:
            sent.extend(caller for caller in callers if not caller.future.done())
            if not sent:
                raise NotSentError("all callers have given up")
            request: Q = copy(sent[0].request)
            request.further.extend([caller.request for caller in sent[1:]])
            return request

        async with self._on_link(sum(caller.size_bytes for caller in callers)):
            response = await self._call(make_request)
        self._window = response.window or maxsize
        results = response.results or [pb.ExecuteResult(answer=response.answer)]
        for caller, result in zip(sent, results, strict=False):
            if result.code:
                caller.fail(error_of(rpc_error(result.code, result.details, result.metadata)))
            else:
                caller.succeed(result.answer)
        return sent[len(results) :]

    @asynccontextmanager
    async def _on_link(self, size_bytes: int) -> AsyncIterator[None]:
        """Wait until the calls in flight leave room for one of this size."""
        async with self._turn:
            while self._in_flight_bytes and self._in_flight_bytes + size_bytes > MAX_IN_FLIGHT_BYTES:
                self._has_call_ended.clear()
                await self._has_call_ended.wait()
        self._in_flight_bytes += size_bytes
        try:
            yield
        finally:
            self._in_flight_bytes -= size_bytes
            self._has_call_ended.set()
