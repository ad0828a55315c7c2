"""Sends AppendEntries to one peer, in order; a peer that stops answering ends the stream."""

from __future__ import annotations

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
    raise_if_cancelled,
    reason_of,
)
from matchengine.replication.transport.wire import WireError, encode_append_entries
from matchengine.wire import raft_transport_pb2 as pb
from matchengine.wire.raft_transport_pb2_grpc import RaftTransportStub

#: Limit for the queued requests to one peer; the core keeps fewer in flight.
MAX_WAITING: Final = 128


class Appender:
    """Sends single requests until one is answered, then a pipeline of requests until it breaks.

    ``deadline_s`` limits the time in which requests wait and no answer comes.  It begins anew with every answer: many
    large requests take longer on a slow connection, and what has not arrived in time is sent again.
    """

    def __init__(
        self,
        stub: RaftTransportStub,
        header: pb.RPCHeader,
        decode: Decode,
        reachability: Reachability,
        deadline_s: float,
        loop: asyncio.AbstractEventLoop,
    ) -> None:
        self._decode = decode
        self._reachability = reachability
        self._stub = stub
        self._header = header
        self._deadline_s = deadline_s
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
        """Queue a request for AppendEntries."""
        if len(self._unsent) + len(self._sent) >= MAX_WAITING or self._task.done():
            self._loop.call_soon(pending.unanswered)
            return
        self._unsent.append(pending)
        self._more.set()
        if self._deadline_timer is None:
            self._deadline_timer = self._loop.call_at(pending.sent_at + self._deadline_s, self._check_oldest)

    async def close(self) -> None:
        """End the stream and report all waiting requests as unanswered."""
        self._task.cancel()
        await asyncio.wait((self._task,))
        if self._deadline_timer is not None:
            self._deadline_timer.cancel()
        self._give_up()

    async def _run(self) -> None:
        while True:
            if await self._probe():
                await self._pipeline()

    async def _probe(self) -> bool:
        """Send a single request; returns whether it was answered."""
        pending = await self._next()
        try:
            message = await self._stub.AppendEntries(self._encode(pending), timeout=self._deadline_s)
            self._answered(message)
        except BROKEN as error:
            raise_if_cancelled()
            self._reachability.failed(reason_of(error), is_refusal=is_refusal(error))
            self._give_up()
            return False
        return True

    async def _pipeline(self) -> None:
        """Send requests until the stream ends.

        Waiting requests are reported after the last read, so that a late answer is not matched to a newer request.
        """
        stream = self._stream = self._stub.AppendEntriesPipeline()
        tasks = (self._loop.create_task(self._read(stream)), self._loop.create_task(self._write(stream)))
        try:
            await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        finally:
            self._stream = None
            stream.cancel()
            for task in tasks:
                task.cancel()
            await asyncio.wait(tasks)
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
        self._answered_at = self._loop.time()
        self._sent.popleft().answered(response)

    def _give_up(self) -> None:
        waiting = [*self._sent, *self._unsent]
        self._sent.clear()
        self._unsent.clear()
        for pending in waiting:
            pending.unanswered()

    def _check_oldest(self) -> None:
        """End the stream if its oldest request is overdue; single requests have a deadline in gRPC."""
        self._deadline_timer = None
        if self.idle:
            return
        due = max((self._sent or self._unsent)[0].sent_at, self._answered_at) + self._deadline_s
        if due <= self._loop.time():
            if self._stream is not None:
                self._stream.cancel()
            due = self._loop.time() + self._deadline_s
        self._deadline_timer = self._loop.call_at(due, self._check_oldest)
