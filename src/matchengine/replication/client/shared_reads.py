"""A channel whose reads share the messages of one stream; see ``proto/matchengine/v1/reads.proto``.

Rules of this file.  A read returns and raises what a call of its own would.  No read waits for others to come: a
message has those that began in the same turn of the loop, or while the message before was written.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
from collections.abc import Awaitable, Callable
from typing import Any, Final, TypeVar, cast
from weakref import WeakKeyDictionary

import grpc

from matchengine.replication.auth.method_roles import READS
from matchengine.replication.client.read_queue import ReadQueue
from matchengine.replication.contracts.reads import MAX_REQUEST_BYTES
from matchengine.v1.reads_pb2 import ReadResult, ReadsRequest
from matchengine.v1.reads_pb2_grpc import ReadsStub

S = TypeVar("S")

#: A stream ends after so long without a read: it counts as an open call, and keeps an outdated connection open.
IDLE_S: Final = 5.0

_CODES: Final = {code.value[0]: code for code in grpc.StatusCode}
_TIMED_OUT: Final = ReadResult(code=grpc.StatusCode.DEADLINE_EXCEEDED.value[0], details="Deadline Exceeded")


class SharingChannel:
    """Has the methods of ``channel``.  Its messages name the cluster that ``cluster_id`` returns."""

    def __init__(self, channel: grpc.aio.Channel, cluster_id: Callable[[], str]) -> None:
        self._channel = channel
        self._cluster_id = cluster_id
        self._stream: _Stream | None = None
        self.stubs = WeakKeyDictionary[Callable[..., Any], Any]()

    @property
    def is_to_leader(self) -> bool:
        """Whether the node has said with its last results that it leads."""
        return self._stream is not None and self._stream.is_to_leader

    def unary_unary(self, method: str, request_serializer: Any, response_deserializer: Any, **options: Any) -> Any:
        """See :class:`grpc.aio.Channel`; a read is shared if its only option is a timeout."""
        alone = self._channel.unary_unary(method, request_serializer, response_deserializer, **options)

        async def shared(request: Any, timeout_s: float) -> Any:
            data = request_serializer(request)
            if len(data) > MAX_REQUEST_BYTES:
                return await alone(request, timeout=timeout_s)
            result = await self._open_stream().read(method, data, timeout_s)
            if not result.code:
                return response_deserializer(result.response)
            code = _CODES.get(result.code, grpc.StatusCode.UNKNOWN)
            metadata = grpc.aio.Metadata(*result.metadata.items())
            raise grpc.aio.AioRpcError(code, grpc.aio.Metadata(), metadata, result.details)

        def call(request: Any, *, timeout: float | None = None, **others: Any) -> Any:
            return alone(request, timeout=timeout, **others) if others or not timeout else shared(request, timeout)

        return call if method in READS else alone

    def _open_stream(self) -> _Stream:
        if self._stream is None or self._stream.has_ended:
            self._stream = _Stream(ReadsStub(self._channel).Stream(), self._cluster_id)
        return self._stream

    async def close(self) -> None:
        """Close the channel, and cancel its reads."""
        await self._channel.close()
        if self._stream is not None:
            await self._stream.close()

    def __getattr__(self, name: str) -> Any:
        """Everything else is the channel's own."""
        return getattr(self._channel, name)


def stub_on(channel: grpc.aio.Channel, kind: Callable[[grpc.aio.Channel], S]) -> S:
    """The stub of a service on a :class:`SharingChannel`, which keeps it: making one takes longer than a read."""
    stubs = cast("SharingChannel", channel).stubs
    if (stub := stubs.get(kind)) is None:
        stub = stubs[kind] = kind(channel)
    return cast("S", stub)


class _Stream:
    """One ``call`` of Reads.Stream, until it fails or is idle."""

    def __init__(self, call: Any, cluster_id: Callable[[], str]) -> None:
        self._call = call
        self._cluster_id = cluster_id
        self._loop = loop = asyncio.get_running_loop()
        #: None is the result of a read that is cancelled.
        self._queue = ReadQueue[ReadResult | None](loop.call_later, _TIMED_OUT)
        self._has_work = asyncio.Event()
        self.has_ended = self.is_to_leader = False
        self._tasks = (loop.create_task(self._send()), loop.create_task(self._receive()))
        self._idle = loop.call_later(IDLE_S, self._end_if_idle, 0)

    def read(self, method: str, request: bytes, timeout_s: float) -> Awaitable[ReadResult]:
        """The result of a read, which has the status of the stream if that fails first."""
        future: asyncio.Future[ReadResult] = self._loop.create_future()

        def done(result: ReadResult | None) -> None:
            if result is None:
                future.cancel()
            elif not future.done():
                future.set_result(result)

        self._queue.add(method, request, timeout_s, done)
        self._has_work.set()
        return future

    async def close(self) -> None:
        """Cancel the stream and its reads."""
        self._end(None)
        await asyncio.wait(self._tasks)

    async def _send(self) -> None:
        # The receiver gets the status of a stream that has failed.
        with contextlib.suppress(grpc.aio.AioRpcError, asyncio.InvalidStateError):
            while True:
                await self._has_work.wait()
                while self._queue.has_message:
                    message = ReadsRequest(cluster_id=self._cluster_id())
                    for number, method, request, timeout_s in self._queue.next_message():
                        message.reads.add(id=number, method=method, request=request, timeout_ms=_ms(timeout_s))
                    await self._call.write(message)
                self._has_work.clear()

    async def _receive(self) -> None:
        ending = None
        try:
            while (response := await self._call.read()) is not grpc.aio.EOF:
                self.is_to_leader = response.is_leader
                for result in response.results:
                    self._queue.settle(result.id, result)
            ending = ReadResult(code=grpc.StatusCode.UNAVAILABLE.value[0], details="the node has ended the stream")
        except grpc.aio.AioRpcError as error:
            metadata = {key: value for key, value in error.trailing_metadata() or () if isinstance(value, str)}
            ending = ReadResult(code=error.code().value[0], details=error.details(), metadata=metadata)
        finally:
            self._end(ending)

    def _end_if_idle(self, last_id: int) -> None:
        if self._queue or self._queue.last_id != last_id:
            self._idle = self._loop.call_later(IDLE_S, self._end_if_idle, self._queue.last_id)
        else:
            self._end(None)

    def _end(self, result: ReadResult | None) -> None:
        self.has_ended, self.is_to_leader = True, False
        self._idle.cancel()
        self._call.cancel()
        for task in self._tasks:
            task.cancel()
        self._queue.settle_all(result)


def _ms(timeout_s: float) -> int:
    return min(max(math.ceil(1000 * timeout_s), 1), 2**32 - 1)
