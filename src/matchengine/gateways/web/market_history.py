"""Candles and sums of trades, from queries of the journal that all requests share.

Rules of this file.  What lies before the second of a market's last trade counts as final.  The nodes add up the past
once a minute, the last minute once a second, and the last second once for each last trade.  Every request reads the
last trade itself, so its answer is that of a query of its own.  Only after a repair of the exchange's time can a shared
answer lack trades, for up to a minute.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable
from contextlib import aclosing
from functools import partial
from itertools import pairwise
from typing import Any, Final, NamedTuple, TypeVar

from matchengine.errors import GapError
from matchengine.gateways.web.candles import (
    DAY_MS,
    INTERVALS,
    MONTH,
    SECOND_MS,
    CandleSeries,
    Kline,
    Window,
    candle_in,
    first_start,
    flat,
    interval_start,
)
from matchengine.gateways.web.numbers import NS_IN_MS, milliseconds, milliseconds_up
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.journal_queries import MAX_PAGE_ROWS, no_longer_kept
from matchengine.venue.client.reader import ExchangeReader

#: An answer is shared for this time at most, so that it does not outlive the retention.
_SHARED_S: Final = 60.0
#: Of the shared answers of one kind together.
_MOST_CANDLES: Final = 20_000
#: Queries of one kind that the nodes work on, however many clients ask for different ones.
_AT_ONCE: Final = 4

T = TypeVar("T")


class _SharedQueries:
    """Runs each query once for all callers with the same arguments.  Its candles must be final."""

    def __init__(self) -> None:
        self._answers: dict[object, asyncio.Task[list[Kline]]] = {}
        self._candles = 0
        self._since_s = time.monotonic()
        self._room = asyncio.Semaphore(_AT_ONCE)

    async def ask(self, query: Callable[..., Awaitable[list[Kline]]], *arguments: Any) -> list[Kline]:
        """The answer of ``query(*arguments)``."""
        if self._candles > _MOST_CANDLES or time.monotonic() - self._since_s > _SHARED_S:
            self._answers, self._candles, self._since_s = {}, 0, time.monotonic()
        key = (query, *arguments)
        if key not in self._answers:
            self._answers[key] = task = asyncio.create_task(self._run(partial(query, *arguments)))
            task.add_done_callback(partial(self._note, key))
        try:
            return await asyncio.shield(self._answers[key])
        except GapError as error:
            # The traceback of a shared error would grow with each caller.
            raise error.with_traceback(None) from None

    async def _run(self, query: Callable[[], Awaitable[list[Kline]]]) -> list[Kline]:
        async with self._room:
            return await query()

    def _note(self, key: object, task: asyncio.Task[list[Kline]]) -> None:
        if task.cancelled() or not isinstance(task.exception(), GapError | None):
            self._answers.pop(key, None)
        else:
            self._candles += 1 if task.exception() else 1 + len(task.result())


class _Market(NamedTuple):
    """A market as a request finds it.  Without a kept trade, ``last`` has only the last price, if there is one."""

    symbol: str
    last: pb.Trade
    complete_since: int

    def require_kept(self, since_ms: int) -> None:
        if since_ms * NS_IN_MS < self.complete_since:
            raise no_longer_kept(f"trades of {self.symbol}", self.complete_since)

    def has_traded(self, since_ms: int) -> bool:
        return bool(self.last.trade_id) and milliseconds(self.last.exchange_time) >= since_ms


class MarketHistory:
    """Reads what the markets have traded."""

    def __init__(self, reader: ExchangeReader) -> None:
        self._reader = reader
        self.forget()

    def forget(self) -> None:
        """Share no earlier answer."""
        # Apart, because clients choose the times of lists, and must not displace or delay what tickers need.
        self._lists = _SharedQueries()
        self._sums = _SharedQueries()

    async def window(self, symbol: str, since_ms: int) -> Window:
        """The trades from a whole second on, added up.  The window begins later if the journal does."""
        market = await self._market(symbol)
        return await _where_kept(partial(self._window, market), "1s", since_ms, None)

    async def series(self, symbol: str, interval: str, since_ms: int, until_ms: int, limit: int) -> CandleSeries:
        """Enough for the first ``limit`` candles that begin between two times, both included.

        GapError if the first of them is not kept whole.
        """
        market = await self._market(symbol)
        return await self._series(market, interval, until_ms, limit, first_start(interval, since_ms))

    async def kept_series(self, symbol: str, interval: str, since_ms: int, until_ms: int, limit: int) -> CandleSeries:
        """The same from the first candle that is kept whole; GapError if there is none."""
        read = partial(self._series, await self._market(symbol), interval, until_ms, limit)
        return await _where_kept(read, interval, first_start(interval, since_ms), until_ms)

    async def _market(self, symbol: str) -> _Market:
        try:
            page = await self._reader.past_trades(symbol, limit=1, newest=True)
        except GapError as error:
            price = (await self._reader.instrument_status(symbol)).last_price
            return _Market(symbol, pb.Trade(price=price), error.complete_since if price else 0)
        return _Market(symbol, page.trades[0] if page.trades else pb.Trade(), page.complete_since)

    async def _window(self, market: _Market, since_ms: int) -> Window:
        market.require_kept(since_ms)
        window = Window(flat(since_ms, market.last.price or "0"), market.last.trade_id)
        if market.has_traded(since_ms):
            for candle in await self._sum(market, since_ms):
                window.add(candle, market.last.quantity)
        return window

    async def _series(self, market: _Market, interval: str, until_ms: int, limit: int, since_ms: int) -> CandleSeries:
        market.require_kept(since_ms)
        symbol, last = market.symbol, market.last
        if not market.has_traded(since_ms):
            return CandleSeries(interval, since_ms, last.price, last.trade_id)
        before = await self._lists.ask(self._read_before, symbol, since_ms)
        series = CandleSeries(interval, since_ms, before[0].close if before else "", last.trade_id)
        newest_ms = interval_start(interval, milliseconds(last.exchange_time))
        end_ms = min(newest_ms, first_start(interval, until_ms + 1))
        if since_ms < end_ms:
            # Months differ in length, so they are made of days.
            length_ms, most = (DAY_MS, 31 * limit) if interval == MONTH else (INTERVALS[interval], limit)
            series.extend(await self._lists.ask(self._read, symbol, since_ms, end_ms, length_ms, most))
        if newest_ms <= until_ms and len(series.candles) < limit:
            series.extend(await self._sum(market, newest_ms))
        return series

    async def _sum(self, market: _Market, since_ms: int) -> list[Kline]:
        """The trades from a time on: those before the minute of the last one, before its second, and in that."""
        last_ms, read = milliseconds(market.last.exchange_time), partial(self._sums.ask, self._read_one, market.symbol)
        second_ms, found = interval_start("1s", last_ms), list[Kline]()
        for start_ms, end_ms in pairwise(sorted({since_ms, max(since_ms, interval_start("1m", last_ms)), second_ms})):
            found += await read(start_ms, end_ms, 0)
        return found + await read(second_ms, second_ms + SECOND_MS, market.last.trade_id)

    # --- queries ---------------------------------------------------------------------------

    async def _read(self, symbol: str, since_ms: int, end_ms: int, length_ms: int, most: int) -> list[Kline]:
        since, found = since_ms * NS_IN_MS, list[Kline]()
        pages = self._reader.pages(
            self._reader.candles,
            symbol,
            length_ms * NS_IN_MS,
            origin=since,
            since=since,
            until=end_ms * NS_IN_MS,
            limit=min(most, MAX_PAGE_ROWS),
        )
        async with aclosing(pages):
            async for page in pages:
                found += map(candle_in, page.candles)
                if len(found) >= most:
                    break
        return found

    async def _read_one(self, symbol: str, since_ms: int, end_ms: int, _last_id: int) -> list[Kline]:
        """One candle, or none.  It is shared only among the callers that know the same last trade."""
        return await self._read(symbol, since_ms, end_ms, end_ms - since_ms, 1)

    async def _read_before(self, symbol: str, time_ms: int) -> list[Kline]:
        """A candle with the last price before a time; none if no trade before it is kept."""
        try:
            page = await self._reader.past_trades(symbol, until=time_ms * NS_IN_MS, limit=1, newest=True)
        except GapError:
            return []
        return [flat(time_ms, trade.price) for trade in page.trades]


async def _where_kept(read: Callable[[int], Awaitable[T]], interval: str, since_ms: int, until_ms: int | None) -> T:
    """``read(since_ms)``, or else from the first interval that is kept whole, if that begins up to ``until_ms``."""
    while True:
        try:
            return await read(since_ms)
        except GapError as error:
            kept_ms = first_start(interval, milliseconds_up(error.complete_since))
            if kept_ms <= since_ms or (until_ms is not None and kept_ms > until_ms):
                raise
            since_ms = kept_ms
