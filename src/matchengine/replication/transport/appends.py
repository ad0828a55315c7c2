"""Sends AppendEntries to one peer, in order, over a pipelined stream that is cancelled if the peer goes silent."""

import asyncio
import contextlib
from collections import deque
from typing import Any, Final

import grpc

from matchengine.replication.raft.messages import AppendEntries
from matchengine.replication.transport.pending import (
    BROKEN,
    Decode,
    Pending,
    Reachability,
    is_refusal,
    is_timeout,
    raise_if_cancelled,
    reason_of,
)
from matchengine.replication.transport.wire import WireError, encode_append_entries
from matchengine.util.link_timeout import LinkTimeout
from matchengine.util.work_in_flight import wait_until_done
from matchengine.wire import raft_transport_pb2 as pb
from matchengine.wire.raft_transport_pb2_grpc import RaftTransportStub

#: The limit for an ``Appender``'s unanswered requests, whether sent or queued.  The Raft core keeps fewer in flight.
MAX_WAITING: Final = 128


class Appender:
    """Probes the peer with unary calls until one is answered, then pipelines requests on a stream until it breaks.

    Only the oldest request has a deadline.  Its clock starts no earlier than the previous response, so time spent
    queued behind other requests does not count.  The timeout is a :class:`~matchengine.util.link_timeout.LinkTimeout`
    that starts at ``silence_s``.
    """

    def __init__(
        self,
        stub: RaftTransportStub,
        header: pb.RPCHeader,
        decode: Decode,
        reachability: Reachability,
        silence_s: float,
        loop: asyncio.AbstractEventLoop,
    ) -> None:
        self._decode = decode
        self._reachability = reachability
        self._stub = stub
        self._header = header
        self._timeout = LinkTimeout(silence_s)
        self._silence_s = silence_s
        self._loop = loop
        self._unsent: deque[Pending] = deque()
        self._sent: deque[Pending] = deque()
        self._more = asyncio.Event()
        self._stream: Any = None
        self._deadline_timer: asyncio.TimerHandle | None = None
        #: The loop's time of the last answer.
        self._answered_at = loop.time()
        self._task = loop.create_task(self._run())

    @property
    def idle(self) -> bool:
        """Whether no request waits for an answer."""
        return not (self._unsent or self._sent)

    def send(self, pending: Pending) -> None:
        """Queue an AppendEntries request, or report it as unanswered if the queue is full or closed."""
        if len(self._unsent) + len(self._sent) >= MAX_WAITING or self._task.done():
            self._loop.call_soon(pending.unanswered)
            return
        self._unsent.append(pending)
        self._more.set()
        if self._deadline_timer is None:
            self._deadline_timer = self._loop.call_at(pending.sent_at + self._silence_s, self._check_oldest)

    async def close(self) -> None:
        """End the stream and report all waiting requests as unanswered."""
        self._task.cancel()
        await wait_until_done((self._task,))
        if self._deadline_timer is not None:
            self._deadline_timer.cancel()
        self._give_up()

    async def _run(self) -> None:
        while True:
            if await self._probe():
                await self._pipeline()

    async def _probe(self) -> bool:
        """Send the next request as a unary call; returns whether it was answered."""
        pending = await self._next()
        limit_s = self._timeout.limit_s(_size_of(pending))
        try:
            message = await self._stub.AppendEntries(self._encode(pending), timeout=limit_s)
            self._answered(message)
        except BROKEN as error:
            raise_if_cancelled()
            if is_timeout(error):
                self._timeout.expired()
            self._reachability.failed(reason_of(error), is_refusal=is_refusal(error))
            self._give_up()
            return False
        return True

    async def _pipeline(self) -> None:
        """Send requests until the stream ends.

        Pending requests are failed only after the reader has stopped, so that a late response cannot be matched to a
        newer request.
        """
        stream = self._stream = self._stub.AppendEntriesPipeline()
        tasks = (self._loop.create_task(self._read(stream)), self._loop.create_task(self._write(stream)))
        try:
            await wait_until_done(tasks, return_when=asyncio.FIRST_COMPLETED)
        finally:
            self._stream = None
            stream.cancel()
            for task in tasks:
                task.cancel()
            await wait_until_done(tasks)
            self._give_up()

    async def _write(self, stream: Any) -> None:
        with contextlib.suppress(*BROKEN):
            while True:
                await stream.write(self._encode(await self._next()))

    async def _read(self, stream: Any) -> None:
        with contextlib.suppress(*BROKEN):
            while (message := await stream.read()) is not grpc.aio.EOF:
                self._answered(message)

    async def _next(self) -> Pending:
        """Take the oldest request that has not been sent."""
        while not self._unsent:
            self._more.clear()
            await self._more.wait()
        pending = self._unsent.popleft()
        self._sent.append(pending)
        return pending

    def _encode(self, pending: Pending) -> pb.AppendEntriesRequest:
        assert isinstance(pending.request, AppendEntries)
        return encode_append_entries(self._header, pending.request)

    def _answered(self, message: pb.AppendEntriesResponse) -> None:
        if not self._sent:
            raise WireError("an answer without a request")
        response = self._decode(self._sent[0].request, message)
        self._reachability.answered()
        now = self._loop.time()
        pending = self._sent.popleft()
        self._timeout.answered(now - self._timed_from(pending), _size_of(pending))
        self._answered_at = now
        pending.answered(response)

    def _timed_from(self, oldest: Pending) -> float:
        return max(oldest.sent_at, self._answered_at)

    def _give_up(self) -> None:
        waiting = [*self._sent, *self._unsent]
        self._sent.clear()
        self._unsent.clear()
        for pending in waiting:
            pending.unanswered()

    def _check_oldest(self) -> None:
        """Cancel the stream if its oldest request is overdue; unary calls have a gRPC deadline instead."""
        self._deadline_timer = None
        if self.idle:
            return
        now = self._loop.time()
        oldest = (self._sent or self._unsent)[0]
        due = self._timed_from(oldest) + self._timeout.limit_s(_size_of(oldest))
        if due <= now and self._stream is not None:
            self._timeout.expired()
            self._stream.cancel()
        # Check again within ``silence_s``: a large request may be answered early, and the next may be due sooner.
        latest = now + self._silence_s
        self._deadline_timer = self._loop.call_at(min(due, latest) if due > now else latest, self._check_oldest)


def _size_of(pending: Pending) -> int:
    assert isinstance(pending.request, AppendEntries)
    return pending.request.size_bytes
