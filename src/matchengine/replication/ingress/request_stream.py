"""Requests that become log entries: one by one, or in a stream that keeps many in flight.

A stream proposes each request as soon as it has been read, and answers strictly in order, large answers in slices.  The
first failure ends the stream with its status, after all earlier answers are written.  Later requests may already have
been proposed.  But the failed request leaves a gap before their sequences, so the session table refuses them, and a
client that retries in order loses nothing.
"""

from collections import deque
from collections.abc import Callable
from typing import Final

import msgspec

from matchengine.replication.admission.request_memory import RequestMemory
from matchengine.replication.contracts.backend import Outcome
from matchengine.replication.ingress.contracts import CommandRequest, Commands, PendingOutcome, Signal, StreamTransport
from matchengine.replication.ingress.slices import MAX_UNARY_BYTES, MAX_WHOLE_BYTES
from matchengine.util.answers import size_of

#: The limits on a stream's unanswered requests, by number and by size.  At either limit, the stream stops reading.
MAX_OUTSTANDING: Final = 64
MAX_OUTSTANDING_BYTES: Final = 16 * 1024 * 1024


async def answer[Q: CommandRequest, R](commands: Commands[Q, R], request: Q) -> R:
    """Propose a unary request, and return its whole answer."""
    return await commands.whole(request, await (await commands.propose(request)), MAX_UNARY_BYTES)


def message_bytes(request: CommandRequest) -> int:
    """The size of the serialized request."""
    return request.ByteSize()


class _Proposed[Q: CommandRequest](msgspec.Struct, frozen=True):
    """A request that has no answer yet."""

    request: Q
    size: int
    outcome: PendingOutcome


class RequestStream[Q: CommandRequest, R]:
    """One stream of requests.  :meth:`read` and :meth:`write` run concurrently, until :meth:`write` ends.

    ``end`` is what ``transport`` returns after the last request.  ``memory`` is shared by all calls of the client, and
    ``memory_for(request)`` is how many bytes a request takes in it.  ``commands_in(request)`` is the number of commands
    in a request.  ``window_of(request)`` is the maximum number of unanswered commands, including its own, or 0 for no
    limit.
    """

    def __init__(
        self,
        commands: Commands[Q, R],
        transport: StreamTransport[R],
        end: object,
        new_signal: Callable[[], Signal],
        memory: RequestMemory,
        memory_for: Callable[[Q], int] = message_bytes,
        *,
        commands_in: Callable[[Q], int] = lambda _: 1,
        window_of: Callable[[Q], int] = lambda _: 0,
    ) -> None:
        self._commands = commands
        self._transport = transport
        self._end = end
        self._memory = memory
        self._memory_for = memory_for
        self._commands_in = commands_in
        self._window_of = window_of
        self._unanswered: deque[_Proposed[Q]] = deque()
        self._unanswered_bytes = 0
        self._unanswered_commands = 0
        self._has_ended = False
        self._failure: Exception | None = None
        #: Wakes the writer: there is a request to answer, there is room for a large answer, or the input has ended.
        self._arrived = new_signal()
        #: Wakes the reader: a request has been answered, possibly in another call of the same client.
        self._freed = new_signal()

    async def read(self) -> None:
        """Propose the requests as they arrive, until the client ends the stream or a request is refused."""
        try:
            while (request := await self._transport.read()) is not self._end:
                await self._propose(request)
        except Exception as failure:  # noqa: BLE001 - the writer raises it after the earlier answers
            self._failure = failure
        self._has_ended = True
        self._arrived.set()

    async def _propose(self, request: Q) -> None:
        size = self._memory_for(request)
        self._memory.hold(size)
        try:
            while not self._has_room(request, size):
                self._freed.clear()
                self._memory.on_room(self._freed.set)
                await self._freed.wait()
        except BaseException:
            self._memory.release(size)
            raise
        self._memory.start(size)
        try:
            outcome = await self._commands.propose(request)
        except BaseException:
            self._memory.finish_and_release(size)
            raise
        self._unanswered.append(_Proposed(request, size, outcome))
        self._unanswered_bytes += size
        self._unanswered_commands += self._commands_in(request)
        self._arrived.set()

    def _has_room(self, request: Q, size: int) -> bool:
        """Whether a request of ``size`` bytes may be proposed now.  One that exceeds a limit by itself goes alone."""
        if not self._memory.has_room(size):
            return False
        if not self._unanswered:
            return True
        window = self._window_of(request)
        if window and self._unanswered_commands + self._commands_in(request) > window:
            return False
        return len(self._unanswered) < MAX_OUTSTANDING and self._unanswered_bytes + size <= MAX_OUTSTANDING_BYTES

    async def write(self) -> None:
        """Answer the requests in order; raises the first failure after all earlier answers are written."""
        while self._unanswered or not self._has_ended:
            if not self._unanswered:
                self._arrived.clear()
                await self._arrived.wait()
                continue
            first = self._unanswered[0]
            await self._answer(first.request, await first.outcome)
            self._unanswered.popleft()
            self._unanswered_bytes -= first.size
            self._unanswered_commands -= self._commands_in(first.request)
            self._memory.finish_and_release(first.size)
            self._freed.set()
        if self._failure is not None:
            raise self._failure

    async def _answer(self, request: Q, outcome: Outcome) -> None:
        if request.slices:
            async for response in self._commands.slices(request, outcome):
                await self._transport.write(response)  # waits for a slow reader while other streams go on
        elif size_of(outcome.result) <= MAX_UNARY_BYTES:
            await self._write_whole(request, outcome)
        else:
            # Build only one large response per client at a time.  Otherwise, small requests for a stored answer could
            # make the node copy it once for each of many streams.
            while not self._memory.begin_large_answer():
                self._arrived.clear()
                self._memory.on_room(self._arrived.set)
                await self._arrived.wait()
            try:
                await self._write_whole(request, outcome)
            finally:
                self._memory.end_large_answer()

    async def _write_whole(self, request: Q, outcome: Outcome) -> None:
        await self._transport.write(await self._commands.whole(request, outcome, MAX_WHOLE_BYTES))

    def abandon(self) -> None:
        """Clean up after the stream has ended: cancel the pending outcomes, and release their memory."""
        for proposed in self._unanswered:
            proposed.outcome.cancel()
        self._memory.finish_and_release(self._unanswered_bytes)
        self._unanswered_bytes = 0
