"""A stream of reads.  Each is served independently, and results that are ready together are sent in one message.

Rules of this file.  Every read that has begun gets exactly one result, which never waits for another read.  A stream
holds a bounded number of reads and bytes, even if its client never reads the results.
"""

from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Final, Protocol

from matchengine.errors import BusyError, MatchEngineError
from matchengine.replication.ingress.contracts import Signal

#: A stream stops reading messages while this many reads have no result written yet.
MAX_OPEN_READS: Final = 1024
#: While this many bytes of results are waiting to be written, further reads fail with BusyError.
MAX_UNSENT_BYTES: Final = 4 * 2**20


class ReadTransport[Q, R](Protocol):
    """The node's end of one stream, and the methods that serve its reads."""

    def read(self) -> Awaitable[Sequence[Q]]:
        """The reads in the next message, or none at the end; raises MatchEngineError if the message is refused."""
        ...

    def write(self, results: Sequence[R]) -> Awaitable[None]:
        """Send one message; returns when the transport is ready for the next one."""
        ...

    def serve(self, read: Q, done: Callable[[R, int], None]) -> None:
        """Begin a read; ``done`` gets the result, which may be a failure, and its size in bytes."""
        ...

    def refusal(self, read: Q, error: MatchEngineError) -> R:
        """The result of a read that fails with ``error``."""
        ...


class ReadStream[Q, R]:
    """One stream of reads.  Its owner runs :meth:`read` and :meth:`write` concurrently, until :meth:`write` ends."""

    def __init__(self, transport: ReadTransport[Q, R], new_signal: Callable[[], Signal]) -> None:
        self._transport = transport
        self._open = 0
        self._unsent: list[R] = []
        self._unsent_bytes = 0
        self._has_ended = False
        self._failure: MatchEngineError | None = None
        self._has_room, self._has_work = new_signal(), new_signal()

    async def read(self) -> None:
        """Begin all reads of each message in the same turn, so that the leader confirms them together."""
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
        """Make :meth:`write` end once all open reads are answered."""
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
        """Send results until the stream has ended and all are sent, then raise the failure that ended it, if any."""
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
