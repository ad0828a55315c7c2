"""Subscribers of feeds, which go from node to node when theirs is lost."""

import asyncio
import math
from collections.abc import Iterable, Iterator, Sequence
from contextlib import AsyncExitStack, aclosing
from functools import partial
from itertools import chain, cycle
from typing import Final

import grpc

from matchengine.errors import GapError, MatchEngineError
from matchengine.exchange.types import ExecType
from matchengine.tools.chaos.call_history import PriceQueue, SeenReport, price_of, quantity_of, row_of
from matchengine.tools.chaos.executions import FillsByAccount, SeenFill
from matchengine.tools.chaos.traders import ChaosMarket, prefers_nonvoters
from matchengine.tools.chaos.views import FeedView, PriceLadder, Trade
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import ExchangeReader
from matchengine.venue.client.live_books import LiveBook, LiveQueues

#: Trades and books of this many instruments are followed at most: an idle stream still asks its node now and then.
_MAX_INSTRUMENTS: Final = 20
#: Between two of them.
_LEAST_PAUSE_S: Final = 0.5


class _Reports:
    """The reports of an account with their instruments."""

    def __init__(self) -> None:
        self.seen: list[tuple[str, SeenReport]] = []
        self.executions: list[SeenFill] = []
        #: The fills in instruments with assets.
        self.settled: list[pb.Report] = []
        self.sequence = 0
        #: What is wrong with their positions.
        self.problems: list[str] = []
        #: By symbol, behind the last trade.
        self._positions: dict[str, int] = {}

    def add(self, report: pb.Report) -> None:
        """Take the next report."""
        self.sequence = report.sequence
        if report.exec_type == chr(ExecType.MOVEMENT):
            return
        is_bust = report.exec_type == chr(ExecType.TRADE_CANCEL)
        if report.position:
            traded = quantity_of(report.last_qty) * (1 if (report.side == pb.SIDE_BUY) != is_bust else -1)
            position = int(report.position)
            before = self._positions.get(report.symbol, position - traded)
            if before + traded != position:
                holder = f"account {report.account} has {position} of {report.symbol}"
                self.problems.append(f"{holder} after it had {before} and traded {traded}")
            self._positions[report.symbol] = position
        if not is_bust:
            self.seen.append((report.symbol, row_of(report)))
        if report.exec_type == chr(ExecType.TRADE):
            self.executions.append(SeenFill.of(report))
            if report.fee_asset:
                self.settled.append(report)


class ChaosSubscribers:
    """Follow the reports of all accounts, and trades and books of instruments that are traded during ``run_s``.

    ``tls`` is the directory of a certificate that may follow every account.
    """

    def __init__(
        self, addresses: Sequence[str], accounts: Iterable[int], market: ChaosMarket, run_s: float, tls: str = ""
    ) -> None:
        self._market = market
        self._pause_s = max(run_s / _MAX_INSTRUMENTS, _LEAST_PAUSE_S)
        # Each begins at another node.  However long none answers, it waits.
        self._new_readers = {
            account: partial(
                ExchangeReader,
                [*addresses[start:], *addresses[:start]],
                account=account,
                timeout_s=math.inf,
                tls=tls,
                prefer_nonvoters=prefers_nonvoters(account),
            )
            for start, account in zip(cycle(range(len(addresses))), accounts, strict=False)
        }
        self._reports = {account: _Reports() for account in self._new_readers}
        #: By account, for how long its subscriber is to stay away.
        self._restarts = {account: asyncio.Queue[float]() for account in self._new_readers}
        self._books: dict[str, LiveQueues] = {}
        self._books_by_price: dict[str, LiveBook] = {}
        self._trades: dict[str, list[Trade]] = {}
        self._gaps: list[str] = []
        self._refusals: list[str] = []

    async def run(self) -> None:
        """Follow, until cancelled or refused."""
        try:
            await self._follow()
        except* (MatchEngineError, grpc.aio.AioRpcError) as refused:
            # Such as by a node that has lost an instrument.  The run is judged all the same.
            self._refusals = [f"a subscriber was refused: {error}" for error in refused.exceptions]

    def restart(self, account: int, away_s: float) -> None:
        """End the subscriber of an account's reports; a new one knows only the sequence of the last report."""
        self._restarts[account].put_nowait(away_s)

    async def _follow(self) -> None:
        async with AsyncExitStack() as stack, asyncio.TaskGroup() as following:
            readers = [await stack.enter_async_context(new_reader()) for new_reader in self._new_readers.values()]
            for account in self._reports:
                following.create_task(self._keep_subscriber(account, following))
            while len(self._books) < _MAX_INSTRUMENTS:
                for symbol in self._market.symbols[:1]:
                    if symbol not in self._books:
                        reader = readers[len(self._books) % len(readers)]
                        self._books[symbol] = reader.follow_by_order(symbol)
                        following.create_task(self._follow_book(self._books[symbol]))
                        self._books_by_price[symbol] = reader.follow(symbol)
                        following.create_task(self._follow_book(self._books_by_price[symbol]))
                        following.create_task(self._follow_trades(reader, symbol))
                await asyncio.sleep(self._pause_s)

    async def _keep_subscriber(self, account: int, following: asyncio.TaskGroup) -> None:
        while True:
            subscriber = following.create_task(self._follow_reports(account))
            away_s = await self._restarts[account].get()
            subscriber.cancel()
            await asyncio.sleep(away_s)

    async def _follow_reports(self, account: int) -> None:
        seen = self._reports[account]
        try:
            async with self._new_readers[account]() as reader, aclosing(reader.reports(after=seen.sequence)) as reports:
                async for report in reports:
                    seen.add(report)
        except GapError as error:
            self._gaps.append(f"a feed has a gap: {error}")

    async def _follow_trades(self, reader: ExchangeReader, symbol: str) -> None:
        seen = self._trades[symbol] = []
        try:
            async for trade in reader.trades(symbol, after=0):
                seen.append((price_of(trade.price), quantity_of(trade.quantity)))  # noqa: PERF401 - endless
        except GapError as error:
            self._gaps.append(f"a feed has a gap: {error}")

    async def _follow_book(self, book: LiveBook | LiveQueues) -> None:
        async for _ in book:
            pass

    # --- what they have seen ---------------------------------------------------------------

    def view(self, symbol: str, *, may_go_on: bool = False) -> FeedView:
        """What was seen of an instrument; its feeds ``may_go_on`` in a run."""
        reports = {
            account: tuple(reported for its_symbol, reported in reports.seen if its_symbol == symbol)
            for account, reports in self._reports.items()
        }
        trades, book, by_price = self._trades.get(symbol), self._books.get(symbol), self._books_by_price.get(symbol)
        return FeedView(
            reports,
            None if trades is None else tuple(trades),
            None if book is None or may_go_on else (_queue(book.bids), _queue(book.asks)),
            may_go_on,
            None if by_price is None else (_ladder(by_price.bids), _ladder(by_price.asks)),
        )

    def executions(self) -> FillsByAccount:
        """Those in the reports of each account."""
        return {account: reports.executions for account, reports in self._reports.items()}

    def settled(self) -> list[pb.Report]:
        """The fills of all accounts in instruments with assets."""
        return [fill for reports in self._reports.values() for fill in reports.settled]

    def problems(self) -> Iterator[str]:
        """Refusals, gaps, and positions that do not follow from the trades."""
        return chain(self._refusals, self._gaps, *(reports.problems for reports in self._reports.values()))

    def counts(self) -> tuple[int, int, int, int]:
        """Numbers of books, trades, reports and gaps."""
        trades = sum(map(len, self._trades.values()))
        reports = sum(len(reports.seen) for reports in self._reports.values())
        return len(self._books), trades, reports, len(self._gaps)


def _queue(orders: Sequence[pb.BookOrder]) -> PriceQueue:
    return tuple((order.price_ticks, order.quantity_lots) for order in orders)


def _ladder(levels: Sequence[pb.Level]) -> PriceLadder:
    return tuple((level.price_ticks, quantity_of(level.quantity), level.orders) for level in levels)
