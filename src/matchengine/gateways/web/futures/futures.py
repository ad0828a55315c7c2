"""The state of futures at the gateway: feeds, listen keys, and what a strict gateway counts."""

import asyncio
from functools import partial
from math import ceil
from operator import attrgetter
from typing import Any, Final

from matchengine.gateways.web.futures import weights
from matchengine.gateways.web.futures.listen_keys import ListenKeys
from matchengine.gateways.web.futures.market_feeds import EVERY_SECOND, ContractData, MarkFeed
from matchengine.gateways.web.futures.user_feed import UserFeed
from matchengine.gateways.web.market.market_data import MarketData
from matchengine.gateways.web.market.market_table import Market, Wanted
from matchengine.gateways.web.market.markets import futures_name
from matchengine.gateways.web.server.binance_weights import AddressWeights
from matchengine.gateways.web.server.limits import MINUTE_S, IntervalCounts, OrderLimit
from matchengine.gateways.web.server.report_feeds import all_reports_of
from matchengine.gateways.web.server.server import MAX_ACCOUNTS, Server
from matchengine.gateways.web.server.shared_feed import SharedFeeds
from matchengine.gateways.web.server.strict import StrictRules
from matchengine.v1 import futures_pb2

#: The rules have the limits of the spot market.  Those of futures are in the same proportion to them as at Binance.
_SPOT_WEIGHT: Final = 6000
_TIMES_SPOT_IN_10S: Final = 3
_TIMES_SPOT_IN_A_MINUTE: Final = 12


class Futures:
    """What the methods of futures work with."""

    def __init__(self, server: Server) -> None:
        self.server = server
        self.strict = server.settings.strict
        self.market_data: MarketData = ContractData(server)
        self.listen_keys = ListenKeys(server.settings.keys, server.clock, server.accounts_reader.share_lease)
        self.accounts = SharedFeeds(self._user_feed, MAX_ACCOUNTS)
        self.marks = SharedFeeds[None, MarkFeed](lambda _key: MarkFeed(server.reader, server.clock), 1)
        self._all_reports = all_reports_of(server)
        rules = self.strict or StrictRules(orders_per_10s=0)
        clock = server.clock.limits_s
        max_weight = ceil(rules.weight_per_minute * weights.LIMIT / _SPOT_WEIGHT)
        self.weights = AddressWeights(max_weight, clock)
        short = OrderLimit(10, "SECOND", rules.orders_per_10s * _TIMES_SPOT_IN_10S, IntervalCounts(10, clock))
        long = OrderLimit(1, "MINUTE", rules.orders_per_10s * _TIMES_SPOT_IN_A_MINUTE, IntervalCounts(MINUTE_S, clock))
        self.order_rates = [each for each in (short, long) if each.limit]

    def _user_feed(self, owner: tuple[int, str]) -> UserFeed:
        reader = self.server.accounts_reader.for_account(*owner)
        return UserFeed(reader, partial(self._all_reports.get, None), self.market_data, self.listen_keys)

    async def leave_cluster(self, reason: str) -> None:
        """End the feeds of accounts and of marks."""
        await self.accounts.close(reason)
        await asyncio.gather(self._all_reports.close(reason), self.marks.close(reason))

    def order_limits(self, account: int | None = None) -> list[dict[str, Any]]:
        """The limits of orders as Binance announces them, with what an ``account`` has used of them."""
        return [each.row(account) for each in self.order_rates]

    def mark_streams(self) -> list[str]:
        """The streams of marks that have subscribers, by Binance's names without their paces."""
        names = (futures_name(stream.removesuffix(EVERY_SECOND)) for _, stream in self.marks.streams())
        return [f"{name.lower()}@markPrice" if name else "!markPrice@arr" for name in names]

    async def contracts(self, name: str = "", *, with_fundings: bool = False) -> list[futures_pb2.Contract]:
        """The contract that a client names, or without a name all; ApiError if there is no such contract.

        Requests share them, so change none.
        """
        if name:
            symbol = await self.market_data.listed(name)
            return [*(await self.server.reader.contracts(symbol, with_fundings=with_fundings)).contracts]
        table = self.market_data.table
        markets = await table.read_all(attrgetter("symbols"), Wanted(contract=True))
        return await table.answers("contract", markets, Market.contract)
