"""The subscribers of a node: each is a position in the journal, and waits until there is something behind it."""

import asyncio
import math
import time
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from enum import Enum, auto
from itertools import chain
from typing import TYPE_CHECKING, Final

from matchengine.errors import BusyError
from matchengine.venue.journal import cursors
from matchengine.venue.server.work_share import TRADERS_SHARE, WorkShare

if TYPE_CHECKING:
    from google.protobuf.message import Message

    from matchengine.replication.host.raft_node import RaftNode
    from matchengine.venue.exchange_machine import RecordedExchange

#: Without updates, each subscriber gets a heartbeat after this time, in seconds.
QUIET_S: Final = 4.0
#: Typed book updates, trades or reports in one message; making it takes a millisecond or two.
UPDATES_PER_SLICE: Final = 256
#: What a stream reads of the journal at a time, and all streams together: a client that hangs keeps it in memory.
READ_BYTES: Final = 256 * 1024
_READ_BYTES_OF_ALL: Final = 8 * 2**20
_LEAST_READ_BYTES: Final = 32 * 1024
#: Updates are gathered for so long, in seconds.
_PAUSE_S: Final = 0.002
#: The pause is longer for many subscribers: this is about twice as long as sending a message takes.
_MESSAGE_S: Final = 0.0001


class FeedKind(Enum):
    """What has a sequence.  That of the log is its index."""

    ACCOUNT = auto()
    BOOK = auto()
    LOG = auto()


#: A kind, and the number of the account or instrument.
type Feed = tuple[FeedKind, int]
LOG: Final[Feed] = (FeedKind.LOG, 0)
#: Is called when a feed may have updates; returns whether that causes one more message, after which updates are
#: gathered.
type FeedListener = Callable[[], bool]


class Subscribers:
    """The streams that follow ``exchange``, on the node's event loop."""

    def __init__(self, node: RaftNode, exchange: RecordedExchange) -> None:
        self.node = node
        self.exchange = exchange
        self.engine = exchange.engine
        self.share = WorkShare()
        self.traders_share = WorkShare(TRADERS_SHARE)
        self._subscriptions = subscriptions = node.admission.subscriptions
        self.counted = subscriptions.counted
        #: In the order of their arrival.
        self._listeners: dict[Feed, dict[FeedListener, None]] = {}
        #: When the leader was last asked for a heartbeat, and has answered.
        self._confirmed_s = -math.inf
        self._is_running = False
        self._is_woken = False
        self._woken = asyncio.Event()
        node.add_metric("feed_subscribers", "Open streams of books, trades and reports.", lambda: subscriptions.count)

    # --- reading ---------------------------------------------------------------------------

    @property
    def read_bytes(self) -> int:
        """How much a stream may read at a time."""
        return max(_LEAST_READ_BYTES, min(READ_BYTES, _READ_BYTES_OF_ALL // max(self._subscriptions.count, 1)))

    async def readable(self) -> None:
        """Wait until the engine stands between two batches; the journal then has all that it has done."""
        if not self.node.machine_is_readable:
            await self.node.wait_applied(0)

    async def read[T](self, share: WorkShare, reader: Callable[..., T | None], *arguments: int) -> T:
        """What a reader of the journal finds, when there is time for it: in memory, or on a thread from the disk.

        The engine may be read afterwards.
        """
        await share.wait()
        await self.readable()
        journal = self.exchange.journal
        with share.working():
            found = journal.read(reader, *arguments, in_memory=True)
        if found is None:
            found = await share.on_thread(lambda: journal.read(reader, *arguments))
            assert found is not None
            await self.readable()
        return found

    async def send[M: Message](self, share: WorkShare, send: Callable[[M], Awaitable[None]], response: M) -> None:
        """Send a response, and wait until there is time for another one.  The engine may be read afterwards."""
        share.count_message(response.ByteSize())
        await send(response)
        await share.wait()
        await self.readable()

    def sequence_of(self, feed: Feed) -> int:
        """Where a feed ends, while the engine may be read."""
        kind, number = feed
        if kind is FeedKind.ACCOUNT:
            return self.engine.account_sequence(number)
        return self.engine.book_sequence(number) if kind is FeedKind.BOOK else self.node.applied

    # --- waiting ---------------------------------------------------------------------------

    async def updates(self, feed: Feed, sequence: int) -> bool:
        """Wait until the feed is beyond ``sequence``; False after QUIET_S without updates, or if a listing changes.

        Raises an error if the node has lost the cluster or is far behind, so that the client goes to another one.  The
        engine may be read afterwards.
        """
        await self.readable()
        if self.sequence_of(feed) - sequence >= UPDATES_PER_SLICE:
            return True
        listings = self.engine.listings

        def has_news() -> bool:
            return self.sequence_of(feed) > sequence or self.engine.listings != listings

        if not await self.until(feed, has_news, QUIET_S):
            await self.require_current([(feed, sequence)])
        return self.sequence_of(feed) > sequence

    async def until(self, feed: Feed, condition: Callable[[], bool], timeout_s: float) -> bool:
        """Wait until an update of the feed makes ``condition()`` true; False after ``timeout_s``.

        The engine must be readable at the call, and it is for the condition and afterwards.
        """
        if condition():
            # It has come while the last message was sent, and a message costs as much as hundreds of records.
            await asyncio.sleep(_PAUSE_S)
            await self.readable()
            return True
        woken = asyncio.Event()

        def wake() -> bool:
            if is_met := condition():
                woken.set()
            return is_met

        with self.listening_to(feed, wake), suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                await woken.wait()
        await self.readable()
        return woken.is_set()

    async def require_current(self, reached: Sequence[tuple[Feed, int]]) -> None:
        """Raise an error if the node has lost the cluster, or is behind a sequence that a client has reached."""
        await self.readable()
        now_s = time.monotonic()
        # Heartbeats share a confirmation.  Otherwise the leader would pay for every idle subscriber of every node.
        if now_s < self._confirmed_s + QUIET_S / 4 and all(self.sequence_of(feed) >= at for feed, at in reached):
            return
        await self.node.read_index()
        self._confirmed_s = now_s
        for feed, sequence in reached:
            if (last := self.sequence_of(feed)) < sequence:
                field = "index" if feed == LOG else "sequence"
                raise BusyError(f"{field}: this node is at {last}, the client at {sequence}; use another node")

    @contextmanager
    def listening_to(self, feed: Feed, listener: FeedListener) -> Iterator[None]:
        """Call ``listener()`` whenever a feed has updates, and when instruments or grants change."""
        self._start()
        listeners = self._listeners.setdefault(feed, {})
        listeners[listener] = None
        try:
            yield
        finally:
            del listeners[listener]
            if not listeners:
                del self._listeners[feed]

    @contextmanager
    def following_book(self, symbol: str) -> Iterator[None]:
        """Count a stream among the followers of a book."""
        self.exchange.book_followers[symbol] += 1
        try:
            yield
        finally:
            self.exchange.book_followers[symbol] -= 1

    def _start(self) -> None:
        if not self._is_running:
            self._is_running = True
            loop = asyncio.get_running_loop()

            def wake() -> None:
                if self._listeners and not self._is_woken:
                    self._is_woken = True
                    loop.call_soon_threadsafe(self._woken.set)

            self.exchange.on_applied = wake
            self.node.run_until_stopped(self._publish(self.exchange.index, self._edition()))

    async def _publish(self, index: int, edition: tuple[int, object]) -> None:
        """Call the listeners of what changes behind the log entry ``index``."""
        while True:
            await self._woken.wait()
            # In this order, because a restore ends on another thread, and wakes this task again.
            self._is_woken = False
            self._woken.clear()
            await self.readable()
            feeds = self._changed(index) if edition == self._edition() else self._listeners
            index, edition = self.exchange.index, self._edition()
            messages = sum([listener() for feed in feeds for listener in self._listeners.get(feed, ())])
            await asyncio.sleep(max(_PAUSE_S, messages * _MESSAGE_S) if messages else 0)

    def _edition(self) -> tuple[int, object]:
        """What concerns all feeds when it changes."""
        return self.engine.listings, self.engine.grants.edition

    def _changed(self, index: int) -> Iterable[Feed]:
        """At least the feeds that have updates behind a log entry."""
        changed = self.exchange.journal.read(cursors.changed, index)
        if changed is None:
            return self._listeners
        accounts, instruments = changed
        return chain(
            ((FeedKind.ACCOUNT, number) for number in accounts),
            ((FeedKind.BOOK, number) for number in instruments),
            (LOG,),
        )
