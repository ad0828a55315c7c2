"""The state of the spot market at the gateway: the feeds of accounts, and what a strict gateway counts and follows."""

import asyncio
from collections.abc import Iterable
from functools import partial
from typing import Any, Final

from msgspec.structs import replace

from matchengine.errors import MatchEngineError
from matchengine.gateways.web.market.market_data import MarketData
from matchengine.gateways.web.market.markets import ListedMarket, market_of
from matchengine.gateways.web.server.binance_ids import LIST_IDS, Numbering
from matchengine.gateways.web.server.binance_weights import AddressWeights
from matchengine.gateways.web.server.call import Call
from matchengine.gateways.web.server.report_feeds import all_reports_of
from matchengine.gateways.web.server.server import MAX_ACCOUNTS, Server
from matchengine.gateways.web.server.shared_feed import SharedFeeds
from matchengine.gateways.web.server.strict import StrictRules
from matchengine.gateways.web.spot.account_feed import AccountFeed
from matchengine.gateways.web.spot.binance_forms import events_of_entry
from matchengine.gateways.web.spot.cancel_ids import CancelIds
from matchengine.gateways.web.spot.order_counts import UnfilledOrders
from matchengine.gateways.web.spot.terms_feed import TermsFeed
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.typed_records import ReportRow, ReportType

#: Feeds of what a strict gateway needs of markets.  Orders in further markets are judged by reads.
_MAX_TERMS: Final = 128
#: The exchange does not round amounts, so its assets may have more decimals than Binance accepts.
_BINANCE_DECIMALS: Final = 8


class Spot:
    """What the methods of the spot market work with."""

    def __init__(self, server: Server, market_data: MarketData) -> None:
        self.server = server
        self.market_data = market_data
        self.strict = server.settings.strict
        self.as_binance = server.as_binance
        self.weights = AddressWeights(self.strict.weight_per_minute if self.strict else 0, server.clock.limits_s)
        self.cancel_ids = CancelIds()
        self.list_ids = LIST_IDS if self.as_binance else Numbering()
        self.accounts = SharedFeeds(self._account_feed, MAX_ACCOUNTS)
        self.unfilled = UnfilledOrders(self.strict, server.clock.limits_s)
        self._all_reports = all_reports_of(server)
        self._terms = SharedFeeds(self._terms_feed, _MAX_TERMS)

    def _terms_feed(self, symbol: str) -> TermsFeed:
        rules = self.strict or StrictRules()
        return TermsFeed(self.server.reader, self.market_data.history, self.server.clock, rules, symbol)

    def _account_feed(self, owner: tuple[int, str]) -> AccountFeed:
        reader = self.server.accounts_reader.for_account(*owner)
        all_reports = partial(self._all_reports.get, None)
        convert = partial(events_of_entry, cancel_ids=self.cancel_ids) if self.as_binance else iter
        quote = self.server.settings.quote
        return AccountFeed(reader, all_reports, self.note_changes, quote, convert, as_binance=self.as_binance)

    def order_limits(self, account: int | None = None) -> list[dict[str, Any]]:
        """The limits of orders as Binance announces them, with what an ``account`` has used of them."""
        return self.unfilled.rate_limits(account)

    def market_of(self, status: pb.InstrumentStatusResponse) -> ListedMarket:
        """The market of an instrument, with the decimals that its clients may use."""
        market = market_of(status, self.server.settings.quote)
        if not self.as_binance:
            return market
        base_decimals = min(market.base_decimals, _BINANCE_DECIMALS)
        quote_decimals = min(market.quote_decimals, _BINANCE_DECIMALS)
        return replace(market, base_decimals=base_decimals, quote_decimals=quote_decimals)

    def feed_of(self, call: Call) -> AccountFeed:
        """The feed of a signed call's account.  Each trader has its own, which the nodes end with its grant."""
        return self.accounts.get((call.account, call.trader))

    async def leave_cluster(self, reason: str) -> None:
        """End all feeds, and forget the counts of orders and the ids of cancels."""
        self.cancel_ids = CancelIds()  # first, because a feed that opens meanwhile keeps the one that it finds
        await self.accounts.close(reason)
        await asyncio.gather(self._all_reports.close(reason), self._terms.close(reason))
        self.unfilled = UnfilledOrders(self.strict, self.server.clock.limits_s)

    async def read_fills(self, account: int, last_report: int) -> None:
        """Lower an account's count of unfilled orders by all fills up to its ``last_report``."""
        await self.unfilled.read_fills(self.server.reader_for(account, ""), last_report)

    def note_changes(self, reports: Iterable[ReportRow]) -> None:
        """Call this before a client is told of reports, so that books and :meth:`current_terms` include them."""
        for report in reports:
            if report.exec_type == ReportType.TRADE and (terms := self._terms.find(report.symbol)):
                terms.note_trade(report.last_px, report.index)
            self.market_data.note_change(report)

    def follow_terms(self, symbol: str) -> None:
        """Begin to follow a listed market for :meth:`current_terms`, if there is room."""
        if len(self._terms) < _MAX_TERMS:
            self._terms.get(symbol)

    def followed_status(self, symbol: str) -> pb.InstrumentStatusResponse | None:
        """The status in :meth:`current_terms`, for a request that has called that method already."""
        terms = self._terms.find(symbol)
        return terms.status if terms is not None and terms.is_current else None

    async def current_terms(self, symbol: str) -> TermsFeed | None:
        """What a strict gateway follows of a market; None if it does not, or if that may be out of date."""
        if self._terms.find(symbol) is None:
            return None
        terms = self._terms.get(symbol)
        if self.server.settings.local_status:
            try:
                terms.note_status(await self.server.settings.local_status(symbol))
            except MatchEngineError:  # the read that follows has the error for the client
                return None
        return terms if terms.is_current else None
