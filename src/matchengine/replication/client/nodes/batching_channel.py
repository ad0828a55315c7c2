"""A channel that sends its reads in batches on one stream; see ``proto/matchengine/v1/reads.proto``.

Rules of this file.  A read returns and raises the same as a separate call would.  No read waits for a batch to fill: a
batch has the reads that began in one turn of the loop, or while the previous batch was written.  A node works on a read
until its stream ends, so a stream with an abandoned read ends as soon as no caller waits for the stream's results.
"""

import asyncio
import contextlib
import math
from collections.abc import Callable, Mapping
from typing import Any, Final, cast
from weakref import WeakKeyDictionary, WeakSet

import grpc

from matchengine.replication.auth.method_roles import READS
from matchengine.replication.client.nodes.read_queue import ReadQueue
from matchengine.replication.contracts.reads import MAX_REQUEST_BYTES
from matchengine.util.work_in_flight import abandon, wait_until_done
from matchengine.v1.reads_pb2 import ReadResult, ReadsRequest
from matchengine.v1.reads_pb2_grpc import ReadsStub

#: An idle stream ends after this time, because it counts as an open call and keeps an outdated connection open.
IDLE_S: Final = 5.0
#: A stream that has to end accepts reads up to this age.  Otherwise each impatient caller would open a new stream.
_MIN_USE_S: Final = 1.0

_CODES: Final = {code.value[0]: code for code in grpc.StatusCode}
_TIMED_OUT: Final = ReadResult(code=grpc.StatusCode.DEADLINE_EXCEEDED.value[0], details="Deadline Exceeded")


class BatchingChannel:
    """A proxy for ``channel``, which leads to ``address``.  Each batch carries the result of ``cluster_id``."""

    def __init__(self, address: str, channel: grpc.aio.Channel, cluster_id: Callable[[], str]) -> None:
        self._address = address
        self._channel = channel
        self._cluster_id = cluster_id
        self._stream: _Stream | None = None
        #: The current stream, and earlier ones whose callers may still wait.
        self._streams = WeakSet[_Stream]()
        self.stubs = WeakKeyDictionary[Callable[..., Any], Any]()

    @property
    def is_to_leader(self) -> bool:
        """Whether the node reported in its last response that it is the leader."""
        return self._stream is not None and self._stream.is_to_leader

    def unary_unary(self, method: str, request_serializer: Any, response_deserializer: Any, **options: Any) -> Any:
        """See :class:`grpc.aio.Channel`; a read is batched if its only option is a timeout."""
        alone = self._channel.unary_unary(method, request_serializer, response_deserializer, **options)

        async def shared(request: Any, timeout_s: float) -> Any:
            data = request_serializer(request)
            if len(data) > MAX_REQUEST_BYTES:
                return await alone(request, timeout=timeout_s)
            result = await self._open_stream().read(method, data, timeout_s)
            if not result.code:
                return response_deserializer(result.response)
            raise rpc_error(result.code, result.details, result.metadata)

        def call(request: Any, *, timeout: float | None = None, **others: Any) -> Any:
            return alone(request, timeout=timeout, **others) if others or not timeout else shared(request, timeout)

        return call if method in READS else alone

    def _open_stream(self) -> _Stream:
        if self._stream is None or not self._stream.takes_reads:
            self._stream = _Stream(ReadsStub(self._channel).Stream(), self._cluster_id)
            self._streams.add(self._stream)
        return self._stream

    def leave_stream(self) -> None:
        """Let later reads open another stream, because the channel has a new connection."""
        if self._stream is not None:
            self._stream.end_when_unused()
        self._stream = None

    async def close(self) -> None:
        """Close the channel, and cancel its reads."""
        await self._channel.close()
        for stream in [*self._streams]:
            await stream.close()

    def __getattr__(self, name: str) -> Any:
        """Delegate all other attributes to the channel."""
        return getattr(self._channel, name)


def rpc_error(code: int, details: str, metadata: Mapping[str, str]) -> grpc.aio.AioRpcError:
    """The error that a separate call would have raised, for a status that arrived inside a batch's response."""
    trailing = grpc.aio.Metadata(*metadata.items())
    return grpc.aio.AioRpcError(_CODES.get(code, grpc.StatusCode.UNKNOWN), grpc.aio.Metadata(), trailing, details)


def stub_on[S](channel: grpc.aio.Channel, kind: Callable[[grpc.aio.Channel], S]) -> S:
    """A service's stub on a :class:`BatchingChannel`.  It is cached, because making one takes longer than a read."""
    stubs = cast("BatchingChannel", channel).stubs
    if (stub := stubs.get(kind)) is None:
        stub = stubs[kind] = kind(channel)
    return cast("S", stub)


class _Stream:
    """One ``call`` of Reads.Stream, which lasts until it fails, is idle, or has only abandoned reads."""

    def __init__(self, call: Any, cluster_id: Callable[[], str]) -> None:
        self._call = call
        self._cluster_id = cluster_id
        self._loop = loop = asyncio.get_running_loop()
        #: A cancelled read has the result None.
        self._queue = ReadQueue[ReadResult | None](loop.call_later, _TIMED_OUT)
        self._has_work = asyncio.Event()
        self.has_ended = self.is_to_leader = False
        self._must_end = False
        self._opened_s = loop.time()
        self._tasks = (loop.create_task(self._send(call)), loop.create_task(self._receive(call)))
        self._idle = loop.call_later(IDLE_S, self._end_if_idle, 0)

    @property
    def takes_reads(self) -> bool:
        """Whether a new read may use this stream."""
        is_running_out = self._must_end and self._loop.time() - self._opened_s >= _MIN_USE_S
        return not (self.has_ended or is_running_out)

    async def read(self, method: str, request: bytes, timeout_s: float) -> ReadResult:
        """Send a read and return its result.  If the stream fails first, the result has the stream's status."""
        future: asyncio.Future[ReadResult] = self._loop.create_future()

        def done(result: ReadResult | None) -> None:
            if result is None:
                future.cancel()
            elif not future.done():
                future.set_result(result)
            is_given_up = result is None or result is _TIMED_OUT
            if is_given_up or self._must_end:
                self.end_when_unused()

        self._queue.add(method, request, timeout_s, done)
        number = self._queue.last_id
        self._has_work.set()
        try:
            return await future
        except asyncio.CancelledError:
            self._queue.settle(number, None)
            raise

    def end_when_unused(self) -> None:
        """End the stream as soon as no caller waits for a result."""
        self._must_end = True
        if not (self._queue or self.has_ended):
            self._end(None)

    async def close(self) -> None:
        """Cancel the stream and its reads."""
        self._end(None)
        await wait_until_done(self._tasks)

    async def _send(self, call: Any) -> None:
        # If the stream fails, ``_receive`` gets its status and reports the error.
        with contextlib.suppress(grpc.aio.AioRpcError, asyncio.InvalidStateError):
            while True:
                await self._has_work.wait()
                while self._queue.has_message:
                    message = ReadsRequest(cluster_id=self._cluster_id())
                    for number, method, request, timeout_s in self._queue.next_message():
                        message.reads.add(id=number, method=method, request=request, timeout_ms=_ms(timeout_s))
                    await call.write(message)
                self._has_work.clear()

    async def _receive(self, call: Any) -> None:
        ending = None
        try:
            while (response := await call.read()) is not grpc.aio.EOF:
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
        if self._call is not None:
            self._call.cancel()
        self._call = None  # even a finished call keeps its connection open for as long as the call exists
        for task in self._tasks:
            abandon(task)
        self._queue.settle_all(result)


def _ms(timeout_s: float) -> int:
    return min(max(math.ceil(1000 * timeout_s), 1), 2**32 - 1)
