"""The markets as the gateway knows them: their symbols, and the feeds and the history of books and trades."""

import asyncio
import math
from collections.abc import Sequence
from typing import Final, Protocol

from matchengine.errors import BusyError, RefusedError
from matchengine.gateways.web.market.all_markets_feed import AllMarketsFeed
from matchengine.gateways.web.market.binance_feeds import BinanceAllMarketsFeed, BinanceBookFeed, BinanceTradeFeed
from matchengine.gateways.web.market.charts import Charts
from matchengine.gateways.web.market.listing import ProductRules
from matchengine.gateways.web.market.market_feeds import CONFIRMED_S, BookFeed, TradeFeed
from matchengine.gateways.web.market.market_history import LastTrade, MarketHistory
from matchengine.gateways.web.market.market_table import Market, MarketTable, Wanted
from matchengine.gateways.web.market.markets import is_spot
from matchengine.gateways.web.market.recorded_sums import RecordedSums
from matchengine.gateways.web.market.stand_ins import quoted_in_spot
from matchengine.gateways.web.market.ticker_feed import TickerFeed
from matchengine.gateways.web.server.api_errors import ApiError, not_listed
from matchengine.gateways.web.server.long_lists import list_in_parts
from matchengine.gateways.web.server.server import Server
from matchengine.gateways.web.server.shared_feed import SharedFeeds
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.order_tracker import changes_order
from matchengine.venue.typed_records import ReportRow, ReportType

#: Feeds of books, and of trades.  Each is one of the calls that a node allows a connection.
_MAX_FEEDS: Final = 256
#: With this many books, requests start no more feeds, and leave the others to streams.
_MAX_POLLED: Final = 32
#: An instrument that is not known is looked for again, but not more often than this.
_LOOK_AGAIN_S: Final = 1.0


class MarketData:
    """What a product knows of its markets in one cluster.  This class is that of the spot market."""

    product = ProductRules("", is_spot, quoted_in_spot)
    ticker_feed = TickerFeed

    def __init__(self, server: Server) -> None:
        self.server = server
        self.history = MarketHistory(
            server.reader, as_binance=server.as_binance, distant_pasts=server.settings.distant_pasts
        )
        self.charts = Charts(self.history, server.clock)
        self.table = MarketTable(server, self.history, self.product)
        self.trades = SharedFeeds(self._trade_feed, _MAX_FEEDS)
        self.tickers = SharedFeeds(self._ticker_feed, _MAX_FEEDS)
        self.books = SharedFeeds(self._book_feed, _MAX_FEEDS)
        self.all_markets = SharedFeeds(self._feed_of_all_markets, 1)
        #: Whether a symbol that a client has named, and that the listing lacks, was ever a market's.
        self._was_listed: dict[str, bool] = {}
        #: When the listing was read that these answers are about.
        self._was_listed_s = 0.0
        self._polled_s: dict[str, float] = {}
        # In a test venue, such a feed would have to follow every advance, and each control would wait for it.
        self._max_polled = 0 if server.settings.local_status else _MAX_POLLED
        self._sums: dict[str, RecordedSums] = {}

    def recorded_sums(self, symbol: str) -> RecordedSums | None:
        """What the flow of a market has recorded of its files; None at a gateway that no venue has started."""
        directory = self.server.settings.mark_directory
        if directory and symbol not in self._sums:
            self._sums[symbol] = RecordedSums(directory, symbol)
        return self._sums.get(symbol)

    def _trade_feed(self, symbol: str) -> TradeFeed:
        feed = BinanceTradeFeed if self.server.as_binance else TradeFeed
        sums = self.recorded_sums(symbol)
        return feed(self.server.reader, self.history, self.server.clock, symbol, self.name_of(symbol), sums)

    def _ticker_feed(self, symbol: str) -> TickerFeed:
        server = self.server
        return self.ticker_feed(server.reader, self.history, self.charts, server.clock, symbol, self.name_of(symbol))

    def _book_feed(self, symbol: str) -> BookFeed:
        feed = BinanceBookFeed if self.server.as_binance else BookFeed
        return feed(self.server.reader, symbol, self.name_of(symbol))

    def _feed_of_all_markets(self, _key: None) -> AllMarketsFeed:
        feed = BinanceAllMarketsFeed if self.server.as_binance else AllMarketsFeed
        return feed(self.table, self.server.clock)

    async def leave_cluster(self, reason: str) -> None:
        """End all feeds."""
        await asyncio.gather(
            *(each.close(reason) for each in (self.trades, self.tickers, self.books, self.all_markets))
        )

    def forget(self) -> None:
        """Forget the markets of a cluster that another one has replaced."""
        self._sums = {}
        self.history.forget()
        self.charts = Charts(self.history, self.server.clock)
        self.table = MarketTable(self.server, self.history, self.product)

    @property
    def hidden(self) -> set[str]:
        """The symbols of the instruments of other products, as they were at the latest read."""
        return self.table.listing.hidden

    async def symbols(self) -> list[str]:
        """The symbols of all markets, as they are now."""
        return (await self.table.read_listing()).symbols

    async def refresh(self, name: str) -> None:
        """Learn whether the market that a client names has been listed or delisted just now."""
        symbol = name + self.product.suffix
        is_still_listed = symbol in self.table.listing.markets and await self._has_market(symbol, listed_only=True)
        if not is_still_listed:
            await self.table.read_listing()

    async def _has_market(self, symbol: str, *, listed_only: bool) -> bool:
        found = await self.server.reader.instruments(symbol=symbol, listed_only=listed_only)
        return any(map(self.product.is_own, found.instruments))

    async def listed(self, name: str) -> str:
        """The symbol of the market that a client names; ApiError if there is none."""
        symbol = name + self.product.suffix
        if symbol not in self.table.listing.markets:
            await self._look_again()
        if symbol not in self.table.listing.markets:
            raise not_listed(symbol)
        return symbol

    async def ever_listed(self, name: str) -> str:
        """The same for a read of the past, which also finds a delisted market."""
        symbol = name + self.product.suffix
        if not self._is_known(symbol):
            await self._look_again()
        if self._is_known(symbol):
            return symbol
        was_listed = self._was_listed
        if symbol not in was_listed:
            was_listed[symbol] = await self._has_market(symbol, listed_only=False)
        if not was_listed[symbol]:
            raise not_listed(symbol)
        return symbol

    def _is_known(self, symbol: str) -> bool:
        """Whether the gateway can tell without a read that a symbol is or was a market's."""
        if self._was_listed_s != self.table.listed_s:
            self._was_listed = {}
            self._was_listed_s = self.table.listed_s
        return symbol in self.table.listing.known or self._was_listed.get(symbol, False)

    async def quoted(self, name: str, *, or_delisted: bool = False) -> str:
        """The symbol whose public data a client means: that of the market, or else that of its stand-in."""
        try:
            return await (self.ever_listed(name) if or_delisted else self.listed(name))
        except ApiError:
            if name not in self.table.listing.stand_ins:
                raise
        return self.table.listing.stand_ins[name]

    async def has_stand_in(self, name: str) -> bool:
        """Whether a contract stands in for the market that a client names."""
        await self._look_again()
        return name in self.table.listing.stand_ins

    def name_of(self, symbol: str) -> str:
        """What the product's clients call a market, or a stand-in."""
        return self.table.listing.name_of(symbol)

    async def _look_again(self) -> None:
        if asyncio.get_running_loop().time() - self.table.listed_s >= _LOOK_AGAIN_S:
            await self.table.read_listing()

    async def symbol_of_stream(self, name: str) -> str:
        """Like :meth:`quoted`, but the name may be in lower case, as streams usually have it."""
        wanted = name + self.product.suffix
        if symbol := self.table.listing.find_any_case(wanted):
            return symbol
        listing = await self.table.read_listing()
        if symbol := listing.find_any_case(wanted) or listing.stand_in_any_case(name):
            return symbol
        raise not_listed(name)

    def note_change(self, report: ReportRow) -> None:
        """Call this before a client is told of a report, so that :meth:`depth` includes it from then on."""
        feed = self.books.find(report.symbol)
        if feed is not None and changes_order(report) and report.exec_type != ReportType.REJECTED:
            feed.due_index = max(feed.due_index, report.index)

    async def depth(self, symbol: str, levels: int = 1, *, min_index: int = 0) -> pb.DepthResponse:
        """The best levels of a book after ``min_index``, and with all that the gateway has told any account."""
        if self.books.find(symbol) is None:
            before_s = self._polled_s.get(symbol, -math.inf)
            self._polled_s[symbol] = now_s = asyncio.get_running_loop().time()
            # A feed would save no read for a book that is asked for so seldom.
            if now_s - before_s > CONFIRMED_S or len(self.books) >= self._max_polled:
                return await self.server.reader.depth(symbol, levels)
        return await self.books.get(symbol).depth(levels, max(min_index, self.server.accounts_reader.read_index))

    async def sequence_of(self, symbol: str) -> int | None:
        """A sequence of a market that is as current as :meth:`depth`; None unless its book is followed anyway."""
        if (feed := self.books.find(symbol)) is None:
            return None
        try:
            book = await feed.depth(1, self.server.accounts_reader.read_index)
        except BusyError:
            raise
        except RefusedError:  # the feed has outlived its market, whose history is still there
            return None
        trades = self.trades.find(symbol)
        # A stream may have sent a trade that has not reached the book yet.
        return max(book.sequence, trades.sequence if trades else 0)

    async def last_trade(self, symbol: str) -> LastTrade:
        """The last trade of a market, without a read while its followed book shows no change."""
        return await self.history.last_trade(symbol, await self.sequence_of(symbol))

    async def statuses(self, symbols: Sequence[str], *, with_median: bool = False) -> list[pb.InstrumentStatusResponse]:
        """The instrument, the phase and the rules of each market."""
        markets = await self.table.read(symbols, Wanted(status=True, median=with_median))
        return await list_in_parts(map(Market.status, markets))


class Product(Protocol):
    """A part of the gateway that has routes for market data."""

    server: Server
    market_data: MarketData
