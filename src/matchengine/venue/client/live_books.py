"""Books that follow the exchange, by price and by order."""

from abc import ABC, abstractmethod
from collections.abc import AsyncGenerator, Iterable, Iterator
from contextlib import aclosing
from heapq import nlargest, nsmallest
from itertools import chain, islice
from typing import Any, Self

from matchengine.exchange.checksum import LEVELS, book_checksum, queue_checksum
from matchengine.exchange.decimals import format_units
from matchengine.replication.client.nodes.connecting import pause
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.exchange_pb2_grpc import FeedsStub, MarketDataStub
from matchengine.venue.client.feeds import FeedNodes
from matchengine.venue.client.lag import NO_EVENTS, Lag

#: The orders at a price, oldest first, by their ids.
type OrderQueue = dict[int, pb.BookOrder]


def _position_of(response: pb.BookResponse | pb.BookByOrderResponse) -> int:
    """The sequence, because a book by order names no log index."""
    return NO_EVENTS if response.sequence == response.previous else response.sequence


class _Live[R: (pb.BookResponse, pb.BookByOrderResponse), L: (pb.Level, OrderQueue)](ABC):
    """A book that follows the exchange: ``async for _ in book`` goes on after each change.

    A book whose checksum is wrong is read again.
    """

    def __init__(self, nodes: FeedNodes, symbol: str) -> None:
        self.symbol = symbol
        #: The instrument's sequence, and the exchange's time in nanoseconds; 0 before the first change.
        self.sequence = 0
        self.exchange_time = 0
        #: How often the whole book was read.
        self.readings = 0
        #: Whether the book is as it was at ``sequence``; not while parts of a response are still to come.
        self.is_whole = False
        self._nodes = nodes
        self._bids: dict[int, L] = {}
        self._asks: dict[int, L] = {}

    async def __aiter__(self) -> AsyncGenerator[Self]:
        published: tuple[int, int] | None = None
        while True:
            lag = Lag(_position_of, self._read_sequence)
            stream = self._nodes.stream(self._open, lambda: self.sequence if self.is_whole else None, lag=lag)
            async with aclosing(stream) as responses:
                async for response in responses:
                    if not self._take(response):
                        break
                    # A node repeats the sequence when nothing happens, to show that it is alive.
                    # A book that was read again may differ at the same sequence.
                    version = (self.sequence, self.readings)
                    if not response.more and version != published:
                        published = version
                        yield self
            await pause()

    async def _read_sequence(self, stub: MarketDataStub, timeout_s: float) -> int:
        sequence: int = (await stub.Depth(pb.DepthRequest(symbol=self.symbol, levels=1), timeout=timeout_s)).sequence
        return sequence

    def _take(self, response: R) -> bool:
        """Apply a response; False if the book is wrong then."""
        self.is_whole = False
        if response.whole:
            self.readings += 1
            self._forget()
        self._apply(response)
        if response.more:
            return True
        self.sequence, self.exchange_time = response.sequence, response.exchange_time
        self.is_whole = not response.HasField("checksum") or response.checksum == self.checksum()
        return self.is_whole

    def _forget(self) -> None:
        """Empty the book, because the whole of it follows."""
        self._bids.clear()
        self._asks.clear()

    @abstractmethod
    def checksum(self) -> int:
        """CRC-32 of the best levels, see ``docs/specifications/feed-messages.md``."""

    @abstractmethod
    def _open(self, stub: FeedsStub, after: int | None) -> Any:
        """See :data:`matchengine.venue.client.feeds.StreamOpener`."""

    @abstractmethod
    def _apply(self, response: R) -> None:
        """Change the book."""


class LiveBook(_Live[pb.BookResponse, pb.Level]):
    """A book by price that follows the exchange: ``async for _ in book`` goes on after each change.

    ``bids`` and ``asks`` are the levels, best price first.  A book whose checksum is wrong is read again.
    """

    def __init__(self, nodes: FeedNodes, symbol: str) -> None:
        super().__init__(nodes, symbol)
        #: The last log entry that the book includes, and the price of the last trade.
        self.index = 0
        self.last_price = ""
        #: The last level that was known at each price.  It may be gone.
        self._changed_bids: dict[int, pb.Level] = {}
        self._changed_asks: dict[int, pb.Level] = {}

    async def __aiter__(self) -> AsyncGenerator[Self]:
        async with aclosing(super().__aiter__()) as changes:
            async for book in changes:
                yield book
                self._changed_bids.clear()
                self._changed_asks.clear()

    @property
    def changes(self) -> tuple[list[pb.Level], list[pb.Level]]:
        """The bids and asks that the last change has touched; those without orders are gone.

        They always lead from the previous state of this book to the present one.  When ``readings`` has risen, they
        lack the levels that came and went in between, so do not apply them to a snapshot from elsewhere.
        """
        return _as_now(self._changed_bids, self._bids), _as_now(self._changed_asks, self._asks)

    @property
    def bids(self) -> list[pb.Level]:
        """The levels of the buyers, highest price first."""
        return [self._bids[price] for price in sorted(self._bids, reverse=True)]

    @property
    def asks(self) -> list[pb.Level]:
        """The levels of the sellers, lowest price first."""
        return [self._asks[price] for price in sorted(self._asks)]

    def best(self, levels: int) -> tuple[list[pb.Level], list[pb.Level]]:
        """The best bids and asks, at most ``levels`` of each."""
        bids = [self._bids[price] for price in nlargest(levels, self._bids)]
        return bids, [self._asks[price] for price in nsmallest(levels, self._asks)]

    def checksum(self) -> int:
        """CRC-32 of the best levels, see ``docs/specifications/feed-messages.md``."""
        bids, asks = self.best(LEVELS)
        return book_checksum(*([(level.price, level.quantity) for level in side] for side in (asks, bids)))

    def _open(self, stub: FeedsStub, after: int | None) -> Any:
        return stub.Book(pb.BookRequest(symbol=self.symbol, after=after))

    def _forget(self) -> None:
        """Note all levels as changed."""
        self._changed_bids |= self._bids
        self._changed_asks |= self._asks
        super()._forget()

    def _apply(self, response: pb.BookResponse) -> None:
        self.index, self.last_price = response.index, response.last_price
        bids = (self._bids, self._changed_bids, response.bids)
        asks = (self._asks, self._changed_asks, response.asks)
        for levels, changed, updates in (bids, asks):
            for level in updates:
                ticks = level.price_ticks
                changed[ticks] = level
                if level.orders:
                    levels[ticks] = level
                else:
                    levels.pop(ticks, None)


def _as_now(changed: dict[int, pb.Level], levels: dict[int, pb.Level]) -> list[pb.Level]:
    """The changed levels; empty ones for those that a whole book did not have any more."""
    return [
        level if ticks in levels or not level.orders else pb.Level(price=level.price, quantity="0", price_ticks=ticks)
        for ticks, level in changed.items()
    ]


class LiveQueues(_Live[pb.BookByOrderResponse, OrderQueue]):
    """A book by order that follows the exchange: ``async for _ in book`` goes on after each change.

    ``bids`` and ``asks`` are the orders in the order in which they trade: best price first, then the oldest.  A book
    whose checksum is wrong is read again.
    """

    @property
    def bids(self) -> list[pb.BookOrder]:
        """The orders of the buyers, highest price first."""
        return list(_in_turn(self._bids, sorted(self._bids, reverse=True)))

    @property
    def asks(self) -> list[pb.BookOrder]:
        """The orders of the sellers, lowest price first."""
        return list(_in_turn(self._asks, sorted(self._asks)))

    def best(self, orders: int) -> tuple[list[pb.BookOrder], list[pb.BookOrder]]:
        """The first bids and asks, at most ``orders`` of each."""
        bids = _in_turn(self._bids, nlargest(orders, self._bids))
        asks = _in_turn(self._asks, nsmallest(orders, self._asks))
        return list(islice(bids, orders)), list(islice(asks, orders))

    def checksum(self) -> int:
        """CRC-32 of the orders at the best levels, see ``docs/specifications/feed-messages.md``."""
        asks = _in_turn(self._asks, sorted(self._asks)[:LEVELS])
        bids = _in_turn(self._bids, sorted(self._bids, reverse=True)[:LEVELS])
        return queue_checksum(*(((order.price, order.quantity) for order in side) for side in (asks, bids)))

    def _open(self, stub: FeedsStub, after: int | None) -> Any:
        return stub.BookByOrder(pb.BookByOrderRequest(symbol=self.symbol, after=after))

    def _apply(self, response: pb.BookByOrderResponse) -> None:
        for queues, orders in ((self._bids, response.bids), (self._asks, response.asks)):
            for order in orders:
                queues.setdefault(order.price_ticks, {})[order.order_id] = order
        for update in response.updates:
            _update(self._bids if update.side == pb.SIDE_BUY else self._asks, update)


def _in_turn(queues: dict[int, OrderQueue], prices: Iterable[int]) -> Iterator[pb.BookOrder]:
    return chain.from_iterable(queues[price].values() for price in prices)


def _update(queues: dict[int, OrderQueue], update: pb.BookUpdate) -> None:
    """Apply an update; one that does not fit the book leaves it wrong, which the checksum tells."""
    queue = queues.setdefault(update.price_ticks, {})
    before = queue.get(update.order_id)
    if update.action == pb.UPDATE_ACTION_ADDED:
        queue[update.order_id] = _order(update, update.quantity, update.quantity_lots)
    elif update.action == pb.UPDATE_ACTION_DELETED or before is None or before.quantity_lots <= update.quantity_lots:
        queue.pop(update.order_id, None)
    else:
        # The order keeps its place in the dict, which is that in the queue.
        left = before.quantity_lots - update.quantity_lots
        queue[update.order_id] = _order(update, _difference(before.quantity, update.quantity), left)
    if not queue:
        del queues[update.price_ticks]


def _order(update: pb.BookUpdate, quantity: str, lots: int) -> pb.BookOrder:
    return pb.BookOrder(
        order_id=update.order_id,
        price=update.price,
        quantity=quantity,
        price_ticks=update.price_ticks,
        quantity_lots=lots,
    )


def _difference(quantity: str, less: str) -> str:
    """Of two quantities with equally many decimals."""
    units = int(quantity.replace(".", "")) - int(less.replace(".", ""))
    return format_units(units, len(quantity.partition(".")[2]))
