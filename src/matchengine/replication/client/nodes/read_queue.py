"""A client's reads on its stream to one node: those that wait to be sent, and those that wait for their results.

Rules of this file.  Each read ends once: with its result, at its deadline, or with the stream.  No id is used twice, so
a result that comes after its deadline reaches no other read.
"""

from collections.abc import Callable
from functools import partial
from itertools import islice
from typing import NamedTuple

from matchengine.replication.contracts.reads import MAX_READS, MAX_REQUEST_BYTES
from matchengine.replication.contracts.scheduler import Timer


class QueuedRead(NamedTuple):
    """A call of ``method``, with its serialized ``request``."""

    id: int
    method: str
    request: bytes
    timeout_s: float


class ReadQueue[R]:
    """``later(delay_s, action)`` starts a timer; a read whose deadline passes gets the result ``timed_out``."""

    def __init__(self, later: Callable[[float, Callable[[], None]], Timer], timed_out: R) -> None:
        self._later = later
        self._timed_out = timed_out
        self._unsent: dict[int, QueuedRead] = {}
        self._open: dict[int, tuple[Callable[[R], None], Timer]] = {}
        self.last_id = 0

    def __len__(self) -> int:
        """The number of reads that have not ended."""
        return len(self._open)

    @property
    def has_message(self) -> bool:
        """Whether there is something to send."""
        return bool(self._unsent)

    def add(self, method: str, request: bytes, timeout_s: float, done: Callable[[R], None]) -> None:
        """Queue a read of up to MAX_REQUEST_BYTES; ``done`` is called with its result."""
        self.last_id = number = self.last_id + 1
        self._unsent[number] = QueuedRead(number, method, request, timeout_s)
        self._open[number] = done, self._later(timeout_s, partial(self.settle, number, self._timed_out))

    def next_message(self) -> list[QueuedRead]:
        """Take the reads of the next batch, oldest first."""
        reads: list[QueuedRead] = []
        size = 0
        for read in list(islice(self._unsent.values(), MAX_READS)):
            size += len(read.request)
            if size > MAX_REQUEST_BYTES:
                break
            reads.append(self._unsent.pop(read.id))
        return reads

    def settle(self, number: int, result: R) -> None:
        """End the read with this id, unless it has ended."""
        if found := self._open.pop(number, None):
            done, timer = found
            timer.cancel()
            self._unsent.pop(number, None)
            done(result)

    def settle_all(self, result: R) -> None:
        """End all reads, because the stream has ended."""
        for number in list(self._open):
            self.settle(number, result)
