"""Coalesces the messages of a command stream into bundles: several compressed messages in one gRPC message.

A gRPC message costs both ends about as much as matching a thousand orders.  Requests that arrive together also share
their appends and syncs.  ``proto/matchengine/v1/machine.proto`` describes the fields.

Rules of this file.  Messages keep their order.  No message is delayed to fill a bundle: a bundle holds the messages
written in the same iteration of the event loop, or while the previous bundle was being sent.  Bundles are sent only to
an end that has announced support for them.
"""

import asyncio
import time
from collections import deque
from collections.abc import Callable, Coroutine
from typing import Any, Final, Protocol

import grpc
from google.protobuf.message import DecodeError

from matchengine.replication.admission.request_memory import RequestMemory
from matchengine.util.compression import compress, decompress

#: The size limits, before compression, for a request and for a response in a bundle.  They leave room for a full batch
#: and for one slice of an answer.  Larger messages are sent outside bundles.
MAX_REQUEST_BYTES: Final = 64 * 1024
MAX_RESPONSE_BYTES: Final = 512 * 1024
#: The most messages in a bundle.
MAX_MESSAGES: Final = 16
#: A bundle takes no more messages once it holds at least this many compressed bytes.
_FULL_BYTES: Final = 256 * 1024
#: How long reading one bundle's messages may hold the event loop before yielding, in seconds.
_TURN_S: Final = 0.002

type Spawn = Callable[[Coroutine[Any, Any, None]], "asyncio.Task[None]"]


class BundleError(ValueError):
    """The other end has sent a malformed bundle; the text has the reason."""


class MessageStream(Protocol):
    """One end of a bidirectional stream of gRPC."""

    async def read(self) -> Any:
        """The next message, or ``grpc.aio.EOF``."""
        ...

    async def write(self, message: Any, /) -> None:
        """Send a message."""
        ...


class BundledStream:
    """A :class:`MessageStream` on ``stream``, for one reader and one writer; ``is_client`` tells which end it is.

    ``spawn`` starts the task that sends bundles.  The messages of a received bundle are charged to ``memory``
    until they are read.
    """

    def __init__(
        self, stream: MessageStream, spawn: Spawn, *, is_client: bool, memory: RequestMemory | None = None
    ) -> None:
        self._stream = stream
        self._spawn = spawn
        self._memory = memory or RequestMemory()
        self._max_read = MAX_RESPONSE_BYTES if is_client else MAX_REQUEST_BYTES
        self._max_written = MAX_REQUEST_BYTES if is_client else MAX_RESPONSE_BYTES
        #: Whether the next message must announce support for bundles.  A node announces it only after the client has.
        self._must_offer = is_client
        self._is_client = is_client
        self._other_takes_bundles = False
        self._unread: deque[bytes] = deque()
        self._unread_type: Any = None
        self._turn_ends = 0.0
        self._unsent: list[bytes] = []
        self._sending: asyncio.Task[None] | None = None

    async def read(self) -> Any:
        """The next message, or ``grpc.aio.EOF``; raises BundleError, and BusyError if the memory has no room."""
        if not self._unread:
            message = await self._stream.read()
            if message is grpc.aio.EOF:
                return message
            if message.takes_bundles:
                self._accept_offer(message)
            if not message.bundle:
                return message
            self._keep(message)
        elif time.monotonic() > self._turn_ends:
            await asyncio.sleep(0)
            self._turn_ends = time.monotonic() + _TURN_S
        return self._take()

    def _accept_offer(self, message: Any) -> None:
        message.takes_bundles = False  # hide the negotiation flag from the reader
        if not self._other_takes_bundles:
            self._other_takes_bundles = True
            self._must_offer |= not self._is_client

    def _keep(self, message: Any) -> None:
        if len(message.bundle) > MAX_MESSAGES:
            raise BundleError(f"bundle: {len(message.bundle)} messages are more than {MAX_MESSAGES}")
        blocks = list(message.bundle)
        self._memory.hold(sum(map(len, blocks)))
        self._unread += blocks
        self._unread_type = type(message)
        self._turn_ends = time.monotonic() + _TURN_S

    def _take(self) -> Any:
        block = self._unread.popleft()
        self._memory.release(len(block))
        try:
            return self._unread_type.FromString(decompress(block, self._max_read))
        except (ValueError, DecodeError) as error:
            raise BundleError(f"bundle: {error}") from None

    async def write(self, message: Any) -> None:
        """Send a message, or buffer it for the next bundle; :meth:`flush` waits until it is sent.

        Raises the stream's errors, including errors from sending earlier messages.
        """
        if self._must_offer:
            self._must_offer = False
            message.takes_bundles = True
        elif self._other_takes_bundles and self._add(message):
            if len(self._unsent) == MAX_MESSAGES or sum(map(len, self._unsent)) >= _FULL_BYTES:
                await self.flush()
            return
        if self._sending is not None:
            await self._sending
        await self._stream.write(message)

    def _add(self, message: Any) -> bool:
        """Put a message into the next bundle, unless it is too large."""
        data = message.SerializeToString()
        if len(data) > self._max_written:
            return False
        self._unsent.append(compress(data))
        if self._sending is None:
            self._sending = self._spawn(self._send(type(message)))
        return True

    async def _send(self, message_type: Any) -> None:
        while self._unsent:
            blocks, self._unsent = self._unsent, []
            await self._stream.write(message_type(bundle=blocks))
        self._sending = None  # a failed task stays here, so that the writer gets its error

    async def flush(self) -> None:
        """Wait until all messages are sent."""
        if self._sending is not None:
            await self._sending

    def close(self) -> None:
        """Discard unread and unsent messages.  The underlying stream is left for its owner to close."""
        self._memory.release(sum(map(len, self._unread)))
        self._unread.clear()
        if self._sending is not None and not self._sending.cancel() and not self._sending.cancelled():
            self._sending.exception()  # the reader has got the same error, so asyncio need not log it
