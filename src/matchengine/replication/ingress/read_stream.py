"""A stream of reads: each is served by itself, and the results that are ready together share a message.

Rules of this file.  Every read that has begun gets one result, and no result waits for that of another read.  A stream
holds a bounded number of reads and of bytes, also if its client reads nothing.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Final, Generic, Protocol, TypeVar

from matchengine.errors import BusyError, MatchEngineError
from matchengine.replication.ingress.contracts import Signal

Q = TypeVar("Q")
R = TypeVar("R")

#: With this many reads whose results are not on their way, a stream takes no further message.
MAX_OPEN_READS: Final = 1024
#: While results of this size wait for the transport, further reads are refused.
MAX_UNSENT_BYTES: Final = 4 * 2**20


class ReadTransport(Protocol[Q, R]):
    """The node's end of one stream, and the methods that serve its reads."""

    def read(self) -> Awaitable[Sequence[Q]]:
        """The reads of the next message; none at the end.  Raises MatchEngineError for a message that is refused."""
        ...

    def write(self, results: Sequence[R]) -> Awaitable[None]:
        """Send one message; returns when the transport is ready for the next one."""
        ...

    def serve(self, read: Q, done: Callable[[R, int], None]) -> None:
        """Begin a read; ``done`` gets its result, which may be a failure, and the size of that in bytes."""
        ...

    def refusal(self, read: Q, error: MatchEngineError) -> R:
        """The result of a read that fails with ``error``."""
        ...


class ReadStream(Generic[Q, R]):
    """One stream.  Its owner runs :meth:`read` and :meth:`write` side by side, until the latter ends."""

    def __init__(self, transport: ReadTransport[Q, R], new_signal: Callable[[], Signal]) -> None:
        self._transport = transport
        self._open = 0
        self._unsent: list[R] = []
        self._unsent_bytes = 0
        self._has_ended = False
        self._failure: MatchEngineError | None = None
        self._has_room, self._has_work = new_signal(), new_signal()

    async def read(self) -> None:
        """Begin the reads of each message, all in one turn, so that they share a confirmation by the leader."""
        try:
            while reads := await self._transport.read():
                self._open += len(reads)
                for read in reads:
                    self._transport.serve(read, partial(self._served, read))
                while self._open >= MAX_OPEN_READS:
                    self._has_room.clear()
                    await self._has_room.wait()
        except MatchEngineError as error:
            self.end(error)
        finally:
            self.end()

    def end(self, failure: MatchEngineError | None = None) -> None:
        """Have :meth:`write` end as soon as no read is open."""
        self._has_ended = True
        self._failure = self._failure or failure
        self._has_work.set()

    def _served(self, read: Q, result: R, size: int) -> None:
        if self._unsent_bytes >= MAX_UNSENT_BYTES:
            text = f"responses: {self._unsent_bytes} bytes wait for the client to read them, the limit for one stream"
            result, size = self._transport.refusal(read, BusyError(text)), 0
        self._unsent.append(result)
        self._unsent_bytes += size
        self._has_work.set()

    async def write(self) -> None:
        """Send results until the stream has ended and all are sent; then raises the failure that ended it, if any."""
        while self._open or not self._has_ended:
            if not self._unsent:
                self._has_work.clear()
                await self._has_work.wait()
                continue
            results, self._unsent, self._unsent_bytes = self._unsent, [], 0
            await self._transport.write(results)
            self._open -= len(results)
            self._has_room.set()
        if self._failure is not None:
            raise self._failure
