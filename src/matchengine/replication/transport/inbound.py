"""Calls from peers: how they are answered, and how a snapshot is received."""

import asyncio
import logging
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Final

import grpc
from google.protobuf.message import DecodeError

from matchengine.replication.contracts.storage import SnapshotSink
from matchengine.replication.raft.messages import Response
from matchengine.replication.raft.types import SnapshotMeta
from matchengine.replication.transport.wire import WireError

#: Starts writing a snapshot; see :class:`~matchengine.replication.contracts.storage.SnapshotStore`.
type CreateSink = Callable[[SnapshotMeta], SnapshotSink]

#: How many bytes of a snapshot are buffered before they are written to the sink.
_WRITE_BYTES: Final = 1024 * 1024
#: Time without data after which a transfer has failed, in seconds.
_SILENCE_S: Final = 30.0
#: How long the rest of a refused snapshot is read before the response is sent anyway, in seconds.
_DRAIN_S: Final = 30.0

_logger = logging.getLogger(__name__)


class PeerCall:
    """An :class:`~matchengine.replication.replica.contracts.InboundCall`; only the first outcome counts."""

    def __init__(self, sender: str, sender_address: str) -> None:
        self._sender = sender
        self._sender_address = sender_address
        #: The response, or the text of a failure; cancelled if the call ends first, as when the peer disconnects.
        self.outcome: asyncio.Future[Response | str] = asyncio.get_running_loop().create_future()

    @property
    def sender(self) -> str:
        """See :class:`~matchengine.replication.replica.contracts.InboundCall`."""
        return self._sender

    @property
    def sender_address(self) -> str:
        """See :class:`~matchengine.replication.replica.contracts.InboundCall`."""
        return self._sender_address

    def answer(self, response: Response) -> None:
        """See :class:`~matchengine.replication.replica.contracts.InboundCall`."""
        if not self.outcome.done():
            self.outcome.set_result(response)

    def fail(self, error: str) -> None:
        """See :class:`~matchengine.replication.replica.contracts.InboundCall`."""
        if not self.outcome.done():
            self.outcome.set_result(error)

    def receive_snapshot(self, meta: SnapshotMeta, done: Callable[[str], None]) -> None:
        """See :class:`~replica.contracts.InboundCall`; fails, because only InstallSnapshot carries a snapshot."""
        asyncio.get_running_loop().call_soon(done, "the call has no snapshot")


class SnapshotCall(PeerCall):
    """An InstallSnapshot call; ``first`` is the snapshot data in its first message."""

    def __init__(
        self,
        sender: str,
        sender_address: str,
        first: bytes,
        context: grpc.aio.ServicerContext[Any, Any],
        create_sink: CreateSink,
    ) -> None:
        super().__init__(sender, sender_address)
        self._first = first
        self._context = context
        self._create_sink = create_sink
        self._receiving: asyncio.Task[str] | None = None
        self._ended = False

    def receive_snapshot(self, meta: SnapshotMeta, done: Callable[[str], None]) -> None:
        """See :class:`~matchengine.replication.replica.contracts.InboundCall`."""
        loop = asyncio.get_running_loop()
        if self._receiving is not None or self.outcome.done():
            loop.call_soon(done, "the call has ended")
            return
        self._receiving = loop.create_task(self._receive(meta))
        self._receiving.add_done_callback(lambda task: done(_error_of(task)))

    def abandon(self) -> None:
        """End the call, and abort a running transfer."""
        self.outcome.cancel()
        if self._receiving is not None:
            self._receiving.cancel()

    async def drain(self) -> None:
        """Discard the rest of the stream, because some senders read the response only after sending everything."""
        if self._receiving is not None and not self._receiving.done():
            return  # answered during a transfer, as when the node stops: only one task may read the stream
        try:
            async with asyncio.timeout(_DRAIN_S):
                while not self._ended:
                    await self._read()
        except TimeoutError:
            text = "a refused snapshot of %(peer)s did not end within %(seconds)s s"
            _logger.info(text, {"peer": self.sender, "seconds": _DRAIN_S})
        except WireError:
            return  # the response matters, not this error

    async def _receive(self, meta: SnapshotMeta) -> str:
        writer = _SinkThread(self._create_sink)
        try:
            await writer.run(writer.open, meta)
            if await self._copy(writer, meta.size) < meta.size:
                raise WireError("short read")
            await writer.run(writer.commit)
        except Exception as error:  # noqa: BLE001 - any error is reported to the peer and the Raft core
            return str(error) or type(error).__name__
        finally:
            writer.close()
        return ""

    async def _copy(self, writer: _SinkThread, size: int) -> int:
        """Copy the stream to the sink; returns the number of bytes, and raises if there are more than ``size``."""
        total, buffer = 0, bytearray()
        data = self._first or await self._next()
        while data:
            total += len(data)
            if total > size:
                raise WireError(f"size: more bytes come than the {size} that were announced")
            buffer += data
            if len(buffer) >= _WRITE_BYTES:
                await writer.run(writer.write, bytes(buffer))
                buffer.clear()
            data = await self._next()
        if buffer:
            await writer.run(writer.write, bytes(buffer))
        return total

    async def _next(self) -> bytes:
        """The next data, or ``b""`` at the end of the stream."""
        try:
            async with asyncio.timeout(_SILENCE_S):
                while not self._ended:
                    if data := await self._read():
                        return data
        except TimeoutError:
            raise WireError(f"received no data for {_SILENCE_S:g} s") from None
        return b""

    async def _read(self) -> bytes:
        try:
            message = await self._context.read()
        except DecodeError:
            self._ended = True
            raise WireError("the request is malformed") from None
        if message is grpc.aio.EOF:
            self._ended = True
            return b""
        return bytes(message.data)


def _error_of(task: asyncio.Task[str]) -> str:
    return "the call has ended" if task.cancelled() else task.result()


class _SinkThread:
    """Runs a snapshot sink on a single thread, so that an abort waits for a write that is still in progress."""

    def __init__(self, create_sink: CreateSink) -> None:
        self._create_sink = create_sink
        self._sink: SnapshotSink | None = None
        self._executor = ThreadPoolExecutor(1, thread_name_prefix="matchengine-snapshot")

    async def run[T](self, work: Callable[..., T], *args: object) -> T:
        """Run ``work(*args)`` on the sink's thread."""
        return await asyncio.get_running_loop().run_in_executor(self._executor, work, *args)

    def close(self) -> None:
        """Abort the snapshot unless it is committed, and end the thread."""
        self._executor.submit(self._abort)
        self._executor.shutdown(wait=False)

    def open(self, meta: SnapshotMeta) -> None:
        """Create the sink."""
        self._sink = self._create_sink(meta)

    def write(self, chunk: bytes) -> None:
        """Append to the sink."""
        assert self._sink is not None
        self._sink.write(chunk)

    def commit(self) -> None:
        """Make the snapshot visible."""
        assert self._sink is not None
        self._sink.commit()
        self._sink = None

    def _abort(self) -> None:
        if self._sink is not None:
            try:
                self._sink.abort()
            except Exception:
                _logger.exception("a broken snapshot could not be removed")
