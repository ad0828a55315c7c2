"""Subscribers of feeds, which go from node to node when theirs is lost."""

from __future__ import annotations

import asyncio
import math
import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import AsyncExitStack
from itertools import chain, cycle
from typing import Final

import msgspec

from matchengine.errors import GapError, RefusedError
from matchengine.tools.chaos.call_history import Expiry, PriceQueue, Record, SeenReport, price_of, quantity_of, row_of
from matchengine.tools.chaos.traders import ChaosMarket
from matchengine.tools.chaos.views import FeedView, PriceLadder, Trade
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import ExchangeReader
from matchengine.venue.client.live_books import LiveBook, LiveQueues

#: Trades and books of so many instruments are followed at most: an idle stream still asks its node now and then.
_MOST_INSTRUMENTS: Final = 20
#: Between two of them.
_LEAST_PAUSE_S: Final = 0.5


class _Gap(msgspec.Struct):
    """Nothing is missing that was executed before, or called after."""

    since: int
    until: float = math.inf


class _Reports:
    """The reports of an account with their instruments."""

    def __init__(self) -> None:
        self.seen: list[tuple[str, SeenReport]] = []
        self.gaps: list[_Gap] = []
        #: What is wrong with their positions.
        self.problems: list[str] = []
        self._last = 0
        #: By symbol, behind the last trade.
        self._positions: dict[str, int] = {}

    def add(self, report: pb.Report) -> None:
        """Take the next report."""
        if report.position:
            traded = quantity_of(report.last_qty) * (1 if report.side == pb.SIDE_BUY else -1)
            position = int(report.position)
            before = self._positions.get(report.symbol, position - traded)
            if before + traded != position:
                holder = f"account {report.account} has {position} of {report.symbol}"
                self.problems.append(f"{holder} after it had {before} and traded {traded}")
            self._positions[report.symbol] = position
        self.seen.append((report.symbol, row_of(report)))
        now = time.monotonic_ns()
        # All clocks are those of one machine.
        self._last = now - (time.time_ns() - report.exchange_time)
        if self.gaps:
            self.gaps[-1].until = min(self.gaps[-1].until, now)

    def miss(self) -> None:
        """Some reports are not known any more."""
        self.gaps.append(_Gap(self._last))
        self._positions.clear()

    def are_complete(self, records: Iterable[Record]) -> bool:
        """Whether none of these calls may have made a report that is missing."""
        calls = [record.operation for record in records]
        # The report before a gap tells that all orders have ended whose time had come.
        times = [(call.start, call.start if isinstance(call.call, Expiry) else call.end) for call in calls]
        return not any(
            start <= gap.until and (end is None or end >= gap.since) for gap in self.gaps for start, end in times
        )


class _Trades:
    """The trades of an instrument, up to the first gap."""

    def __init__(self) -> None:
        self.seen: list[Trade] = []
        self.has_gap = False

    def add(self, trade: pb.Trade) -> None:
        """Take the next trade."""
        self.seen.append((price_of(trade.price), quantity_of(trade.quantity)))


class ChaosSubscribers:
    """Follow the reports of all accounts, and trades and books of instruments that are traded during ``run_s``.

    ``tls`` is the directory of a certificate that may follow every account.
    """

    def __init__(
        self, addresses: Sequence[str], accounts: Iterable[int], market: ChaosMarket, run_s: float, tls: str = ""
    ) -> None:
        self._market = market
        self._pause_s = max(run_s / _MOST_INSTRUMENTS, _LEAST_PAUSE_S)
        self._readers = [
            # Each begins at another node.  However long none answers, it waits.
            ExchangeReader([*addresses[start:], *addresses[:start]], account=account, timeout_s=math.inf, tls=tls)
            for start, account in zip(cycle(range(len(addresses))), accounts, strict=False)
        ]
        self._reports = {reader.account: _Reports() for reader in self._readers}
        self._books: dict[str, LiveQueues] = {}
        self._books_by_price: dict[str, LiveBook] = {}
        self._trades: dict[str, _Trades] = {}
        self._refusals: list[str] = []

    async def run(self) -> None:
        """Follow, until cancelled or refused."""
        try:
            await self._follow()
        except* RefusedError as refused:
            # Such as by a node that has lost an instrument.  The run is judged all the same.
            self._refusals = [f"a subscriber was refused: {error}" for error in refused.exceptions]

    async def _follow(self) -> None:
        async with AsyncExitStack() as stack, asyncio.TaskGroup() as following:
            for reader in self._readers:
                await stack.enter_async_context(reader)
                following.create_task(self._follow_reports(reader))
            while True:
                for symbol in self._market.symbols[:1]:
                    if symbol not in self._books:
                        reader = self._readers[len(self._books) % len(self._readers)]
                        self._books[symbol] = reader.follow_by_order(symbol)
                        following.create_task(self._follow_book(self._books[symbol]))
                        self._books_by_price[symbol] = reader.follow(symbol)
                        following.create_task(self._follow_book(self._books_by_price[symbol]))
                        following.create_task(self._follow_trades(reader, symbol))
                await asyncio.sleep(self._pause_s)

    async def _follow_reports(self, reader: ExchangeReader) -> None:
        reports = self._reports[reader.account]
        after: int | None = 0
        while True:
            try:
                async for report in reader.reports(after=after):
                    reports.add(report)
            except GapError:
                reports.miss()
                after = None

    async def _follow_trades(self, reader: ExchangeReader, symbol: str) -> None:
        seen = self._trades[symbol] = _Trades()
        try:
            async for trade in reader.trades(symbol, after=0):
                seen.add(trade)
        except GapError:
            seen.has_gap = True

    async def _follow_book(self, book: LiveBook | LiveQueues) -> None:
        async for _ in book:
            pass

    # --- what they have seen ---------------------------------------------------------------

    def view(self, symbol: str, records: Sequence[Record], *, may_go_on: bool = False) -> FeedView:
        """What was seen of an instrument, of which ``records`` are all calls; its feeds ``may_go_on`` in a run."""
        reports = {
            account: tuple(reported for its_symbol, reported in reports.seen if its_symbol == symbol)
            for account, reports in self._reports.items()
            if reports.are_complete(records)
        }
        trades, book, by_price = self._trades.get(symbol), self._books.get(symbol), self._books_by_price.get(symbol)
        return FeedView(
            reports,
            None if trades is None or trades.has_gap else tuple(trades.seen),
            None if book is None or may_go_on else (_queue(book.bids), _queue(book.asks)),
            may_go_on,
            None if by_price is None else (_ladder(by_price.bids), _ladder(by_price.asks)),
        )

    def problems(self) -> Iterator[str]:
        """Refusals, and positions that do not follow from the trades."""
        return chain(self._refusals, *(reports.problems for reports in self._reports.values()))

    def counts(self) -> tuple[int, int, int, int]:
        """Numbers of books, trades, reports and gaps."""
        trades = sum(len(trades.seen) for trades in self._trades.values())
        reports = sum(len(reports.seen) for reports in self._reports.values())
        gaps = sum(len(reports.gaps) for reports in self._reports.values())
        return len(self._books), trades, reports, gaps + sum(trades.has_gap for trades in self._trades.values())


def _queue(orders: Sequence[pb.BookOrder]) -> PriceQueue:
    return tuple((order.price_ticks, order.quantity_lots) for order in orders)


def _ladder(levels: Sequence[pb.Level]) -> PriceLadder:
    return tuple((level.price_ticks, quantity_of(level.quantity), level.orders) for level in levels)
