"""Keeps the feeds of a node up to date while clients follow them."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from typing import TYPE_CHECKING, Final, TypeVar

from matchengine.errors import BusyError
from matchengine.replication.admission.caller import CLIENT
from matchengine.replication.server.pauses import paced
from matchengine.venue.feeds.feeds import AccountFeeds, BookFeeds, Feeds
from matchengine.venue.feeds.positions import AccountPositions
from matchengine.venue.server.work_share import TRADERS_SHARE, TRADES_SHARE, WorkShare

if TYPE_CHECKING:
    from matchengine.replication.host.raft_node import RaftNode
    from matchengine.venue.exchange_machine import RecordedExchange
    from matchengine.venue.feeds.feed import Feed


#: Without updates, each subscriber gets a heartbeat after this time, in seconds.
QUIET_S: Final = 4.0
#: What a stream reads of a feed at a time, so that a slow client keeps little of it in memory.
READ_BYTES: Final = 256 * 1024
#: Book updates or reports in one message; making it takes a millisecond.
UPDATES_PER_SLICE: Final = 256
#: Packed records in one message, and in those of all subscribers together: a client that hangs keeps one in memory.
_PACKED_PER_SLICE: Final = 2048
_PACKED_FOR_ALL: Final = 65_536
#: An account with more updates than this at a time has a program that sends thousands of orders together, and does not
#: wait for their reports.
_MOST_TO_TRADE: Final = 512
#: Updates are gathered for so long, in seconds.
_PAUSE_S: Final = 0.002
#: The same while subscribers have to wait anyway: reading many batches at a time costs less.
_BUSY_PAUSE_S: Final = 0.05
#: The pause is longer for many subscribers: this is about twice as long as sending a message takes.
_MESSAGE_S: Final = 0.0001

T = TypeVar("T")


class Subscribers:
    """The streams that follow books and accounts of ``exchange``, on the node's event loop."""

    def __init__(self, node: RaftNode, exchange: RecordedExchange) -> None:
        self._node = node
        self._engine = exchange.engine
        self._history = exchange.history
        self._bookings = exchange.bookings
        self.books = BookFeeds(exchange.engine, exchange.history, exchange.history.most_bytes)
        self.accounts = AccountFeeds(exchange.engine, exchange.history, exchange.history.most_bytes)
        self._count = 0
        self._counts: Counter[str] = Counter()
        self._is_running = False
        self._is_woken = False
        self._woken = asyncio.Event()
        #: Set when a subscriber begins to wait for updates.
        self._wanted = asyncio.Event()
        self._reading = asyncio.Lock()
        #: Held while earlier positions are found: each step of that takes milliseconds.
        self._going_back = asyncio.Lock()
        #: Who waits for updates of each feed, in the order of arrival.
        self._updates: dict[Feed, dict[asyncio.Future[None], None]] = {}
        #: Those who follow many accounts; see :meth:`listening_to`.
        self._listeners: dict[Feed, set[Callable[[], bool]]] = {}
        #: What is done for a single subscriber counts here, or in one of the others: see :meth:`share_of`.
        self.share = WorkShare()
        self.trades_share = WorkShare(TRADES_SHARE)
        self._traders_share = WorkShare(TRADERS_SHARE)
        node.add_metric("feed_subscribers", "Open streams of books, trades and reports.", lambda: self._count)

    @asynccontextmanager
    async def counted(self) -> AsyncIterator[None]:
        """Count a stream while it is open; BusyError if there are too many."""
        client = CLIENT.get()
        self._require_room(client)
        self._count += 1
        self._counts[client] += 1
        try:
            yield
        finally:
            self._count -= 1
            self._counts[client] -= 1
            if not self._counts[client]:
                del self._counts[client]

    def _require_room(self, client: str) -> None:
        config = self._node.config
        if client and 0 < config.client_subscriptions <= self._counts[client]:
            raise BusyError(
                f"subscriptions: {client} has {config.client_subscriptions}, the limit for one client "
                "(--client-subscriptions of the node)"
            )
        if 0 < config.subscriptions <= self._count:
            raise BusyError(
                f"subscriptions: {config.subscriptions} are open, the limit for all clients "
                "(--subscriptions of the node); use another node"
            )

    @asynccontextmanager
    async def follow(self, feeds: Feeds, number: int) -> AsyncIterator[Feed]:
        """The feed of an instrument or account, as it is now; BusyError if there are too many subscribers."""
        async with self.counted():
            self._start()
            feed = await self.when_current(feeds, lambda: feeds.follow(number))
            try:
                yield feed
            finally:
                feeds.leave(feed)
                if not feed.subscribers:
                    self._updates.pop(feed, None)

    async def when_current(self, feeds: Feeds, look: Callable[[], T]) -> T:
        """The result of ``look()``, at a moment when the feeds are where the engine is."""
        while True:
            async with self._reading:
                await paced(feeds.catch_up())
                if feeds.is_caught_up:
                    return look()
            await asyncio.sleep(_PAUSE_S)  # the engine executes a long command

    async def reach_back(self, feeds: Feeds, feed: Feed, sequence: int) -> None:
        """Extend a feed to an earlier sequence, if that is possible."""
        async with self._reading:
            await paced(feeds.reach_back(feed, sequence))

    async def positions(self, feed: Feed, sequence: int) -> AccountPositions:
        """The positions of the account that a feed is about, at a sequence; outdated if the feed does not know them."""
        async with self._going_back:
            positions = await self.when_current(self.accounts, lambda: self.positions_now(feed))
            await paced(positions.move(feed, sequence))
        return positions

    def positions_now(self, feed: Feed) -> AccountPositions:
        """The same where the feed ends; only when it is where the engine is."""
        return AccountPositions(self._engine, self._bookings, feed)

    async def updates(self, feed: Feed, sequence: int) -> bool:
        """Wait until the feed is beyond ``sequence``; False after QUIET_S without updates, or if a listing changes.

        Raises an error if the node has lost the cluster or is far behind, so that the client goes to another one.
        """
        if feed.sequence > sequence:
            return True
        listings = self._engine.listings
        try:
            async with asyncio.timeout(QUIET_S):
                while feed.sequence <= sequence and self._engine.listings == listings:
                    self._wanted.set()
                    await self._next_updates(feed)
        except TimeoutError:
            await self.require_current([(feed, sequence)])
        return feed.sequence > sequence

    async def _next_updates(self, feed: Feed) -> None:
        waiting, woken = self._updates.setdefault(feed, {}), asyncio.get_running_loop().create_future()
        waiting[woken] = None
        try:
            await woken
        finally:
            del waiting[woken]

    def _wake(self, feed: Feed) -> int:
        """Let the subscribers of a feed go on; returns their number, or 0 if none waits."""
        waiting = self._updates.pop(feed, None)
        if not waiting:
            return 0
        for woken in waiting:
            if not woken.done():  # its call may have been cancelled
                woken.set_result(None)
        return feed.subscribers

    async def require_current(self, reached: Iterable[tuple[Feed, int]]) -> None:
        """Raise an error if the node has lost the cluster, or is behind a sequence that a client has reached.

        All feeds are compared after one read: updates wait meanwhile.
        """
        await self._node.read_index()
        for feed, sequence in reached:
            if feed.sequence < sequence:
                text = f"sequence: this node is at {feed.sequence}, the client at {sequence}; use another node"
                raise BusyError(text)

    @contextmanager
    def listening_to(self, feed: Feed, listener: Callable[[], bool]) -> Iterator[None]:
        """Call ``listener()`` whenever there are updates of a feed; it returns whether that causes one more message."""
        listeners = self._listeners.setdefault(feed, set())
        listeners.add(listener)
        self._wanted.set()
        try:
            yield
        finally:
            listeners.discard(listener)
            if not listeners:
                self._listeners.pop(feed, None)

    @property
    def packed_per_slice(self) -> int:
        """How many packed records a message may have now."""
        return max(UPDATES_PER_SLICE, min(_PACKED_PER_SLICE, _PACKED_FOR_ALL // max(self._count, 1)))

    def share_of(self, account: Feed, sequence: int) -> WorkShare:
        """Where the work for a subscriber of an account counts, which has heard everything up to a sequence."""
        is_trading = account.subscribers == 1 and account.sequence - sequence <= _MOST_TO_TRADE
        return self._traders_share if is_trading else self.share

    # --- reading ---------------------------------------------------------------------------

    def _start(self) -> None:
        if not self._is_running:
            self._is_running = True
            loop = asyncio.get_running_loop()

            def wake() -> None:
                if not self._is_woken:
                    self._is_woken = True
                    loop.call_soon_threadsafe(self._woken.set)

            self._history.on_updates = wake
            self._node.run_until_stopped(self._read())

    async def _read(self) -> None:
        listings = self._engine.listings
        while True:
            await self._woken.wait()
            # In this order, because a restore ends on another thread: its updates wake this task again.
            self._is_woken = False
            self._woken.clear()
            published = 0
            for feeds in (self.books, self.accounts):
                async with self._reading:
                    await paced(feeds.catch_up())
                for feed in feeds.changed:
                    published += self._wake(feed)
                    published += sum(listener() for listener in self._listeners.get(feed, ()))
                feeds.changed.clear()
            if self._engine.listings != listings:
                listings = self._engine.listings
                for feed in tuple(self._updates):
                    self._wake(feed)
            await asyncio.sleep(max(_BUSY_PAUSE_S if self._all_wait() else _PAUSE_S, published * _MESSAGE_S))
            await self._until_wanted()

    async def _until_wanted(self) -> None:
        """While all subscribers rest or hang, read only often enough to be ahead of what the history forgets."""
        if not (self._updates or self._listeners):
            self._wanted.clear()
            with suppress(TimeoutError):
                async with asyncio.timeout(_BUSY_PAUSE_S):
                    await self._wanted.wait()

    def _all_wait(self) -> bool:
        """Whether there is no time for any of the subscribers now."""
        shares = ((self.books, self.share), (self.accounts, self._traders_share))
        return all(share.is_used_up for feeds, share in shares if feeds.has_subscribers)


# --- rests ---------------------------------------------------------------------------------
# Lets the updates of a busy feed gather, because a message costs node and client as much as hundreds of its records.

#: After fewer updates than this, the next ones go out at once.
_FEW: Final = 512
#: The rest for each report that was published.  From 100,000 reports a second on, rests grow to the longest.
_REPORT_S: Final = 0.00001
#: The longest rests.  An account waits for its reports, and a busy book is sent as a whole after each rest.
REPORTS_S: Final = 0.05
TRADES_S: Final = 0.1
LEVELS_S: Final = 0.1
ORDERS_S: Final = 0.5


async def rest(feed: Feed, previous: int, sequence: int, longest_s: float) -> None:
    """Wait after a subscriber has come from ``previous`` to ``sequence``.

    It does not wait if as much again is there for it, or if the feed has no room for that much.
    """
    published = sequence - previous
    if published > _FEW and feed.sequence - sequence < published and feed.start <= previous:
        await asyncio.sleep(min(published * _REPORT_S, longest_s))
