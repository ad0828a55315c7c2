"""Joins the parts of the gateway, and keeps them to one cluster."""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from contextlib import ExitStack

from matchengine.gateways.web.desk.desk import Desk
from matchengine.gateways.web.futures.futures import Futures
from matchengine.gateways.web.market.market_data import MarketData
from matchengine.gateways.web.market.market_feeds import KLINE, BookFeed, TradeFeed
from matchengine.gateways.web.market.ticker_feed import TickerFeed
from matchengine.gateways.web.server.server import Server, Settings
from matchengine.gateways.web.server.shared_feed import ANOTHER_CLUSTER, SharedFeed
from matchengine.gateways.web.spot.spot import Spot
from matchengine.replication.auth.directory import CredentialsError
from matchengine.v1 import exchange_pb2 as pb

logger = logging.getLogger(__name__)


class WebGateway:
    """Connects to the cluster when the first request needs it; :meth:`close` ends everything."""

    def __init__(self, settings: Settings) -> None:
        self.server = Server(settings)
        self.market_data = MarketData(self.server)
        self.spot = Spot(self.server, self.market_data)
        self.futures = Futures(self.server)
        self.desk = Desk(self.server, self.market_data)
        #: The markets of each product.
        self.markets = (self.market_data, self.futures.market_data)
        #: The market's second in which stepped streams had their last events; None unless streams are stepped.
        self._stepped_s: int | None = None

    async def why_not_ready(self) -> str:
        """Return ``""`` if an order can pass, and otherwise return or raise the error that the order would get."""
        try:
            await self.server.orders.probe()
        except CredentialsError as error:
            return str(error)
        return ""

    async def close(self) -> None:
        """End all feeds, and close all connections to the cluster."""
        await self._leave_cluster("the gateway stops")
        await asyncio.gather(self.desk.cluster.close(), self.server.close())

    async def _leave_cluster(self, reason: str) -> None:
        await asyncio.gather(*(part.leave_cluster(reason) for part in (*self.markets, self.spot, self.futures)))
        await self.server.orders.close()

    async def keep_to_cluster(self) -> None:
        """Keep to the cluster that answers first, and then to each that replaces it, until cancelled."""
        await self.desk.cluster.identify()
        while True:
            successor = await self.desk.cluster.wait_for_successor()
            logger.warning(
                "cluster %(new)s has replaced cluster %(old)s, and the gateway begins again there",
                {"new": successor, "old": self.server.identity.id},
            )
            # First: in the new cluster, the sequences of feeds and the id of the session mean something else.
            await self._leave_cluster(ANOTHER_CLUSTER)
            self.server.identity.id = successor
            for market_data in self.markets:
                market_data.forget()

    # --- for a test venue ------------------------------------------------------------------

    def _books(self) -> list[BookFeed]:
        return [feed for market_data in self.markets for feed in market_data.books]

    def _trades(self) -> list[TradeFeed]:
        return [feed for market_data in self.markets for feed in market_data.trades]

    def _tickers(self) -> list[TickerFeed]:
        return [feed for market_data in self.markets for feed in market_data.tickers]

    def _books_of(self, symbol: str) -> list[BookFeed]:
        """Both products follow the book of a contract that stands in for its pair."""
        return [feed for market_data in self.markets if (feed := market_data.books.find(symbol))]

    def is_following_book(self, symbol: str) -> bool:
        """Whether the gateway subscribes to a book at the node.  That feed may outlive its last stream."""
        return bool(self._books_of(symbol))

    def is_watched(self, symbol: str) -> bool:
        """Whether a stream has to be sent each turn of a market before the clock moves on."""
        if self.futures.marks.streams():
            return True
        if any(book.streams for book in self._books_of(symbol)):
            return True
        # The candles of every market end by the clock.
        streams = [each for market_data in self.markets for each in market_data.trades.streams()]
        return any(name == symbol or stream.startswith(KLINE) for name, stream in streams)

    def market_streams(self) -> set[str]:
        """The market streams that have subscribers, by Binance's names without their paces."""
        names = set(self.futures.mark_streams())
        for market_data in self.markets:
            of_markets = market_data.books.streams() + market_data.trades.streams() + market_data.tickers.streams()
            for symbol, stream in of_markets:
                names.add(f"{market_data.name_of(symbol).lower()}@{stream.partition('@')[0]}")
            names.update(f"!{stream}@arr" for _, stream in market_data.all_markets.streams())
        return names

    def followed_accounts(self) -> set[int]:
        """The accounts whose user data streams have subscribers."""
        return {account for (account, _), _ in self.spot.accounts.streams() + self.futures.accounts.streams()}

    def step_streams(self) -> None:
        """Make the events of later subscriptions independent of real time.

        Tickers, open candles, books and marks are then sent by :meth:`settle`, once in a second of the market.  If each
        call sent them, a bot that answers every event with a request would never let the time move.
        """
        self._stepped_s = 0
        self.futures.marks.is_stepped = True
        for market_data in self.markets:
            for feeds in (market_data.trades, market_data.tickers, market_data.books, market_data.all_markets):
                feeds.is_stepped = True

    async def settle(self, instruments: Sequence[pb.Instrument], last_report: Callable[[int], int]) -> None:
        """Return when the streams have been sent all that the exchange has done, and no cache has anything older.

        The node in this process gives all ``instruments``, and an account's ``last_report``.  That function is called
        before the first wait, while the node's state cannot change.
        """
        for market_data in self.markets:
            market_data.table.renew(instruments)
        self.desk.contest.forget()
        last_reports = [(each, last_report(each)) for each in self.spot.unfilled.counted_accounts()]
        await self.server.with_each(last_reports, lambda each: self.spot.read_fills(*each))
        feeds = [*self.spot.accounts, *self.futures.accounts, *self._books(), *self._trades(), *self.futures.marks]
        await self._with_feeds(feeds, self._settle)
        if self._stepped_s is None:
            await self._with_feeds(self._tickers(), TickerFeed.flush)
        for market_data in self.markets:
            # Alone, so that it holds none of the turns of read_each that its own reads need.
            await self._with_feeds([*market_data.all_markets], self._settle)
        await self._flush_stepped()
        # Last, so that a long advance costs a stream none of its events.
        for feed in [*self.futures.accounts]:
            await feed.end_expired_streams()
        self.server.binance_sockets.end_old_connections()

    async def catch_up(self) -> None:
        """Return when the streams of orders, books, marks and trades have been sent all that the exchange has done."""
        feeds = (*self.spot.accounts, *self.futures.accounts, *self._books(), *self.futures.marks)
        await self._with_feeds([feed for feed in feeds if feed.streams], self._settle)
        await self._with_feeds([feed for feed in self._trades() if feed.streams], TradeFeed.catch_up)

    async def tell_ended_candles(self) -> None:
        """Send the candles that have ended by the clock, without waiting for the next tick."""
        await self._with_feeds(self._trades(), TradeFeed.tell_ended_candles)

    async def _with_feeds[F: SharedFeed](self, feeds: Sequence[F], act: Callable[[F], Awaitable[None]]) -> None:
        """``act(feed)`` for each feed.  An unused one must not end while it waits for its turn, or that would fail."""
        if not feeds:
            return
        with ExitStack() as stack:
            for feed in feeds:
                stack.enter_context(feed.kept_running())
            await self.server.with_each(feeds, act)

    async def _settle(self, feed: SharedFeed) -> None:
        await feed.catch_up()
        if self._stepped_s is None:
            await feed.flush()

    async def _flush_stepped(self) -> None:
        now_s = self.server.clock.now_ms() // 1000
        if self._stepped_s in (None, now_s):
            return
        self._stepped_s = now_s
        of_all_markets = [feed for market_data in self.markets for feed in market_data.all_markets]
        feeds: list[SharedFeed] = [
            *self._books(),
            *self._tickers(),
            *self._trades(),
            *self.futures.marks,
            *of_all_markets,
        ]
        # One at a time and by name, so that their events have the same order in every run.
        for feed in sorted(feeds, key=str):
            await self._with_feeds([feed], lambda each: each.flush())
