"""The results of a backtest, which are computed from the venue's journal after the bot has ended.

Rules of this file.  Equity is valued at last prices, at the end of every minute.  Amounts are rounded once, to
Binance's eight decimals.  Only the curves for the charts leave out minutes.
"""

from __future__ import annotations

import heapq
from collections.abc import Iterable, Iterator, Sequence
from datetime import datetime
from decimal import Decimal, localcontext
from itertools import groupby
from typing import Final, NamedTuple

import msgspec

from matchengine.backtest.account_history import Change, Close, read_account, read_closes, read_markets
from matchengine.backtest.inside.link import Death
from matchengine.backtest.messages import Message
from matchengine.backtest.valuation import Valuation
from matchengine.embedded.records import Fill, FuturesFill
from matchengine.embedded.request_log import Refusal
from matchengine.gateways.web.server.numbers import EXACT, ZERO
from matchengine.testing.venue import Venue

#: The change of a venue file with which the journal lasts for a run of any length.
KEEP_HISTORY: Final = "venue = { journal_size = 0, journal_days = 0 }"
#: A curve keeps the lowest and the highest point in each of so many spans of time.
_CURVE_SPANS: Final = 600
_DECIMALS: Final = 8


class Point(NamedTuple):
    """A price or an equity at a time."""

    time: datetime
    value: Decimal


class Drawdown(NamedTuple):
    """A fall of the equity, by a ``fraction`` of its ``peak``."""

    fraction: Decimal
    peak: Point
    trough: Point


class Conduct(NamedTuple):
    """What the bot has done apart from trading, and what its owner is advised to do."""

    blocked: list[str]
    deaths: list[Death]
    #: The first ones of so many.
    messages: list[Message]
    message_count: int
    advice: list[str]
    advice_without_fills: list[str]


class Results(msgspec.Struct, frozen=True, kw_only=True):
    """Amounts are in ``currency``.  The curves begin at ``began`` and end at ``ended``."""

    began: datetime
    ended: datetime
    #: Why the run has ended.
    ending: str
    currency: str
    equity: list[Point]
    buy_and_hold: list[Point]
    prices: dict[str, list[Point]]
    drawdown: Drawdown
    fees: Decimal
    #: Above 0 if the account has received more than it has paid.
    funding: Decimal
    liquidations: int
    #: What the insurance fund has taken, less the losses that it has covered.
    liquidation_fees: Decimal
    fills: list[Fill]
    #: The final holdings that have no price in the currency, and so are no part of the equity.
    unvalued: dict[str, Decimal]
    refusals: list[Refusal]
    #: The addresses to which the guard has refused connections.
    blocked: list[str]
    deaths: list[Death]
    messages: list[Message]
    message_count: int
    advice: list[str]


def collect(venue: Venue, account: str | int, *, began: datetime, ending: str, conduct: Conduct) -> Results:
    """The results of an account that has traded since ``began``; GapError if the journal has dropped entries."""
    with localcontext(EXACT):
        reader = venue.reader(account)
        ended = venue.now()
        fills = venue.fills(account)
        markets = read_markets(reader, began)
        funds, changes = read_account(reader, markets, fills)
        valuation = Valuation(markets, funds)
        curves = _Curves(valuation, began, ended)
        closes = [read_closes(reader, market, began, ended) for market in markets]
        for time in _replay(valuation, [*closes, changes, fills]):
            curves.add(time)
        curves.add(ended)
        return Results(
            began=began,
            ended=ended,
            ending=ending,
            currency=valuation.currency,
            equity=curves.equity.points(),
            buy_and_hold=curves.buy_and_hold.points(),
            prices={name: curve.points() for name, curve in curves.prices.items()},
            drawdown=curves.drawdown,
            fees=round(valuation.fees, _DECIMALS),
            funding=round(valuation.gains["funding"], _DECIMALS),
            liquidations=_count_liquidations(fills),
            liquidation_fees=round(-valuation.gains["liquidation"], _DECIMALS),
            fills=fills,
            unvalued={asset: amount for asset, amount in valuation.holdings.items() if not valuation.rate(asset)},
            refusals=venue.refusals(),
            blocked=[*dict.fromkeys(conduct.blocked)],
            deaths=conduct.deaths,
            messages=conduct.messages,
            message_count=conduct.message_count,
            advice=conduct.advice if fills else conduct.advice_without_fills + conduct.advice,
        )


def _replay(valuation: Valuation, sources: Sequence[Iterable[Close | Change | Fill]]) -> Iterator[datetime]:
    """Apply all events, and yield the time whenever a minute has closed in all markets.

    The sources of closes come first, because what happens at the very end of a minute belongs to the next one.
    """
    events = heapq.merge(*sources, key=lambda event: event.time)
    for (time, is_close), group in groupby(events, key=lambda event: (event.time, isinstance(event, Close))):
        for event in group:
            valuation.apply(event)
        if is_close:
            yield time


def _count_liquidations(fills: Sequence[Fill]) -> int:
    """The liquidation of one position may have several fills."""
    forced = [fill for fill in fills if isinstance(fill, FuturesFill) and fill.is_liquidation]
    return len({(fill.symbol, fill.position_side, fill.time) for fill in forced})


class _Curve:
    """Keeps the first point, the last point, and the extremes of each span, so that a year fits into a chart."""

    def __init__(self, first: Point) -> None:
        self._first = first
        self._last = first
        self._extremes: dict[int, tuple[Point, Point]] = {}

    def add(self, span: int, point: Point) -> None:
        self._last = point
        low, high = self._extremes.setdefault(span, (point, point))
        if point.value < low.value:
            self._extremes[span] = point, high
        elif point.value > high.value:
            self._extremes[span] = low, point

    def points(self) -> list[Point]:
        between = {point for extremes in self._extremes.values() for point in extremes}
        return [self._first, *sorted(between), self._last]


class _Curves:
    """Follows a valuation from its start."""

    def __init__(self, valuation: Valuation, began: datetime, ended: datetime) -> None:
        self._valuation = valuation
        self._began = began
        self._duration = ended - began
        start = self._point(began, valuation.holdings)
        self._bought = valuation.equal_parts(start.value)
        self._peak = start
        self.drawdown = Drawdown(ZERO, start, start)
        self.equity = _Curve(start)
        self.buy_and_hold = _Curve(start)
        self.prices = {name: _Curve(Point(began, price)) for name, price in valuation.prices.items()}

    def add(self, time: datetime) -> None:
        span = (time - self._began) * _CURVE_SPANS // self._duration if self._duration else 0
        equity = self._point(time, self._valuation.holdings)
        self.equity.add(span, equity)
        self.buy_and_hold.add(span, self._point(time, self._bought))
        for name, price in self._valuation.prices.items():
            self.prices[name].add(span, Point(time, price))
        if equity.value >= self._peak.value:
            self._peak = equity
        elif self._peak.value and (fraction := 1 - equity.value / self._peak.value) > self.drawdown.fraction:
            self.drawdown = Drawdown(fraction, self._peak, equity)

    def _point(self, time: datetime, holdings: dict[str, Decimal]) -> Point:
        return Point(time, round(self._valuation.value(holdings), _DECIMALS))
