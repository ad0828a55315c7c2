"""The statistics of a backtest.  docs/guides/real-history.md defines each of them."""

import math
from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from datetime import datetime
from decimal import Decimal
from itertools import pairwise
from statistics import fmean, stdev
from typing import Final, NamedTuple

from matchengine.bot_testing.backtest.trades import Trade
from matchengine.gateways.web.server.numbers import ZERO, total

#: The ratios need the returns of this many whole days.
MIN_DAYS: Final = 7
#: Binance trades on every day.
_DAYS_IN_YEAR: Final = 365


class Point(NamedTuple):
    """An equity at a time."""

    time: datetime
    value: Decimal


class Figures(NamedTuple):
    """A figure is None if the run has too little for it."""

    win_rate: float | None
    profit_factor: float | None
    sharpe: float | None
    sortino: float | None
    time_in_market: float | None


class Part(NamedTuple):
    """What a market or a month has added to the result.  Only a month has a ``gain``, as a fraction of its start."""

    name: str
    profit: Decimal
    closed_trades: int
    gain: Decimal | None = None


def figures_of(trades: Sequence[Trade], midnights: Sequence[Point], time_in_market: float | None) -> Figures:
    """The figures of closed trades, and of the equity at consecutive midnights."""
    wins = [trade.profit for trade in trades if trade.profit > 0]
    lost = -total(ZERO, *(trade.profit for trade in trades if trade.profit < 0))
    returns = [float(later.value / earlier.value) - 1 for earlier, later in pairwise(midnights) if earlier.value > 0]
    has_days = len(returns) >= MIN_DAYS
    return Figures(
        win_rate=len(wins) / len(trades) if trades else None,
        profit_factor=float(total(ZERO, *wins) / lost) if lost else None,
        sharpe=_yearly_ratio(returns, stdev(returns)) if has_days else None,
        sortino=_yearly_ratio(returns, _downside_deviation(returns)) if has_days else None,
        time_in_market=time_in_market,
    )


def _downside_deviation(returns: Sequence[float]) -> float:
    return math.sqrt(fmean(min(each, 0) ** 2 for each in returns))


def _yearly_ratio(returns: Sequence[float], deviation: float) -> float | None:
    return fmean(returns) / deviation * math.sqrt(_DAYS_IN_YEAR) if deviation else None


def by_market(names: Iterable[str], trades: Sequence[Trade]) -> list[Part]:
    """The profit of closed and open trades in each market."""
    profits = defaultdict[str, Decimal](Decimal)
    for trade in trades:
        profits[trade.market] += trade.profit
    counts = Counter(trade.market for trade in trades if trade.closed)
    return [Part(name, profits[name], counts[name]) for name in names]


def by_month(first: Point, midnights: Sequence[Point], last: Point, trades: Sequence[Trade]) -> list[Part]:
    """The change of the equity in each month of the calendar."""
    turns = [point for point in midnights if point.time.day == 1 and first.time < point.time < last.time]
    starts = [first, *turns]
    last_month = _month(starts[-1].time)
    # A trade at the very end of the run may have the first instant of another month.
    counts = Counter(min(_month(trade.closed), last_month) for trade in trades if trade.closed)
    parts = []
    for start, end in pairwise([*starts, last]):
        profit = end.value - start.value
        gain = profit / start.value if start.value > 0 else None
        parts.append(Part(_month(start.time), profit, counts[_month(start.time)], gain))
    return parts


def _month(time: datetime) -> str:
    return f"{time:%Y-%m}"
