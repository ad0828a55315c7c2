"""Keeps the charts that clients poll, so that a request reads only the trades since the one before.

Rules of this file.  Each request brings its chart up to date, and a chart is continued only if the journal still has
its last trade, unchanged.  Requests take no lock, so a chart may have moved on after each wait.  What has no chart is
read from :class:`MarketHistory`.
"""

import time
from collections import OrderedDict
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Final, NamedTuple

from matchengine.errors import GapError
from matchengine.gateways.web.market.candles import DAY_MS, INTERVALS, interval_start, start_of_latest
from matchengine.gateways.web.market.chart import Chart
from matchengine.gateways.web.market.market_answers import candle_row
from matchengine.gateways.web.market.market_history import SHARED_S, MarketHistory
from matchengine.gateways.web.server.clocks import GatewayClock
from matchengine.gateways.web.server.numbers import milliseconds
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.journal_pb2 import Candle

#: Of all charts together.
_MAX_CANDLES: Final = 40_000
#: A chart has room for this many candles beyond the gateway's clock, which the exchange's time may be ahead of.
_MAX_AHEAD: Final = 60
#: More new trades than these are added up by the nodes.
_MAX_NEW_TRADES: Final = 200
#: Only a chart that is unused for so long gives way.  Charts that displaced each other would cost more than none.
_UNUSED_S: Final = 120.0
_MINUTES_OF_TICKER: Final = DAY_MS // INTERVALS["1m"] + 1


class ChartKey(NamedTuple):
    """Names the last ``limit`` candles of a market."""

    symbol: str
    interval: str
    limit: int

    @property
    def max_candles(self) -> int:
        """The room that the chart takes."""
        return self.limit + _MAX_AHEAD


@dataclass
class _Slot:
    chart: Chart | None = None
    used_s: float = 0


class Charts:
    """The charts of a product in one cluster.  For ``sequence``, see :class:`MarketHistory`."""

    def __init__(self, history: MarketHistory, clock: GatewayClock) -> None:
        self._history = history
        self._clock = clock
        #: The least recently used is first.
        self._slots = OrderedDict[ChartKey, _Slot]()
        self._room = _MAX_CANDLES

    async def rows(self, key: ChartKey, since_ms: int, until_ms: int, sequence: int | None) -> list[list[Any]]:
        """:meth:`MarketHistory.candles` as rows of ``klines``; ``since_ms`` is the start of a candle."""
        reaches_now = since_ms <= interval_start(key.interval, self._clock.now_ms()) <= until_ms
        if reaches_now and (chart := await self._current(key, since_ms, sequence)):
            return chart.rows(since_ms, until_ms)
        last = await self._history.last_trade(key.symbol, sequence)
        candles = await self._history.candles(last, key.interval, since_ms, until_ms, key.limit)
        return [candle_row(candle, key.interval) for candle in candles]

    async def day(self, symbol: str, since_ms: int, sequence: int | None) -> tuple[Candle, pb.Trade]:
        """:meth:`MarketHistory.day` for a market that is polled by itself; ``since_ms`` is a whole minute."""
        with suppress(GapError):  # the history's window begins where the journal does
            chart = await self._current(ChartKey(symbol, "1m", _MINUTES_OF_TICKER), since_ms, sequence)
            # The sum walks through all minutes up to the last trade, which a wrong clock can put years ahead.
            if chart and milliseconds(chart.last.exchange_time) < since_ms + 2 * DAY_MS:
                return chart.window(since_ms), chart.last
        return await self._history.day(symbol, since_ms, sequence)

    async def _current(self, key: ChartKey, since_ms: int, sequence: int | None) -> Chart | None:
        """A chart with all trades from ``since_ms`` on, if one can be kept; GapError if the journal lacks some."""
        oldest_ms = start_of_latest(key.interval, self._clock.now_ms(), key.limit)
        if since_ms < oldest_ms or (slot := self._slot_for(key)) is None:
            return None
        chart = slot.chart
        if chart is None or not await self._continue(chart, key, since_ms, sequence):
            chart = slot.chart = await self._load(key, since_ms, sequence)
        if chart is not None:
            chart.drop_before(oldest_ms)
            if len(chart.candles) > key.max_candles:
                slot.chart = None
        return chart

    def _slot_for(self, key: ChartKey) -> _Slot | None:
        now_s = time.monotonic()
        if key not in self._slots:
            while self._room < key.max_candles:
                oldest = next(iter(self._slots))
                if now_s - self._slots[oldest].used_s < _UNUSED_S:
                    return None
                del self._slots[oldest]
                self._room += oldest.max_candles
            self._slots[key] = _Slot()
            self._room -= key.max_candles
        self._slots.move_to_end(key)
        self._slots[key].used_s = now_s
        return self._slots[key]

    async def _load(self, key: ChartKey, since_ms: int, sequence: int | None) -> Chart | None:
        history = self._history
        # Before the sums, so that they have at least this trade.
        last = (await history.last_trade(key.symbol, sequence)).trade
        if not last.trade_id:
            return None
        await history.require_kept(key.symbol, since_ms)
        sums = await history.sums_since(key.symbol, key.interval, since_ms, key.max_candles, last)
        if sums is None:
            return None
        chart = Chart(key.interval, since_ms, await history.trade_before(key.symbol, since_ms, last.trade_id), last)
        chart.add_sums(sums, last)
        return chart

    async def _continue(self, chart: Chart, key: ChartKey, since_ms: int, sequence: int | None) -> bool:
        """Add the new trades to a chart.  Returns whether it now has all from ``since_ms`` on."""
        if since_ms < chart.since_ms:
            return False
        known = chart.last
        try:
            if time.monotonic() - chart.checked_s > SHARED_S:
                await self._history.require_kept(key.symbol, chart.since_ms)
                chart.checked_s = time.monotonic()
            trades = await self._history.last_trades(key.symbol, _MAX_NEW_TRADES, sequence, known.trade_id)
            if not trades:
                return False
            if trades[0] == known:
                chart.add_trades(trades)
            elif not await self._catch_up(chart, key, known, trades[-1]):
                return False
        except GapError:
            return False
        return chart.since_ms <= since_ms

    async def _catch_up(self, chart: Chart, key: ChartKey, known: pb.Trade, last: pb.Trade) -> bool:
        """Read the candles from the ``known`` trade on again.  Returns False if earlier ones may have changed too."""
        open_ms = chart.start_of(known)
        if not await self._history.has_only_grown(key.symbol, known):
            return False
        sums = await self._history.sums_since(key.symbol, key.interval, open_ms, key.max_candles, last)
        if sums is None or open_ms < chart.since_ms:
            return False
        chart.add_sums(sums, last)
        return True
