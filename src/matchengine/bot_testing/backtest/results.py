"""The results of a backtest, which are computed from the venue's journal after the bot has ended.

Rules of this file.  Equity is valued at the close of every candle, and at the end.  Amounts are rounded once, to
Binance's eight decimals.  Only the curves for the charts leave out candles.
"""

import heapq
from collections.abc import Iterable, Iterator, Mapping
from datetime import datetime, time, timedelta
from decimal import Decimal, localcontext
from itertools import groupby
from typing import Final, NamedTuple

import msgspec

from matchengine.bot_testing.backtest.account_history import Change, Close, read_account, read_markets
from matchengine.bot_testing.backtest.exits import Exit, read_exits
from matchengine.bot_testing.backtest.figures import Figures, Part, Point, by_market, by_month, figures_of
from matchengine.bot_testing.backtest.inside.file_uses import BotFiles
from matchengine.bot_testing.backtest.inside.link import Death
from matchengine.bot_testing.backtest.messages import Message
from matchengine.bot_testing.backtest.price_history import PriceHistory, traded_candles
from matchengine.bot_testing.backtest.trades import Ledger, Trade
from matchengine.bot_testing.backtest.valuation import DECIMALS, Valuation
from matchengine.bot_testing.bot_start.confinement import Connections
from matchengine.bot_testing.embedded.records import ConditionalOrder, Fill, FuturesFill, OpenOrder
from matchengine.bot_testing.embedded.request_log import Refusal
from matchengine.bot_testing.venue import Venue
from matchengine.exchange.types import Reason
from matchengine.gateways.web.market.candles import DAY_MS
from matchengine.gateways.web.server.numbers import EXACT, ZERO
from matchengine.sync import ExchangeReader
from matchengine.up.flows.candle_flow import PlayedCandles
from matchengine.venue.client.journal_queries import MAX_PAGE_ROWS

#: A curve keeps the lowest and the highest point in each of this many spans of time.
_CURVE_SPANS: Final = 10_000
_DAY: Final = timedelta(days=1)


class Drawdown(NamedTuple):
    """A fall of the equity, by a ``fraction`` of its ``peak``."""

    fraction: Decimal
    peak: Point
    trough: Point


class Conduct(NamedTuple):
    """What the bot has done apart from trading."""

    connections: Connections
    deaths: list[Death]
    #: The first of ``message_count``.
    messages: list[Message]
    message_count: int


class RunRecord(msgspec.Struct, frozen=True, kw_only=True):
    """What the venue knows about a run.  ``changes`` and ``fills`` have the oldest first."""

    began: datetime
    ended: datetime
    prices: dict[str, PriceHistory]
    funds: dict[str, Decimal]
    changes: list[Change]
    fills: list[Fill]
    open_orders: list[OpenOrder | ConditionalOrder] = []
    exits: list[Exit] = []
    #: The symbol of each market order for which the book had too little.
    unfilled: list[str] = []
    refusals: list[Refusal] = []


class Results(msgspec.Struct, frozen=True, kw_only=True):
    """Amounts are in ``currency``.  The curves begin at ``began`` and end at ``ended``."""

    began: datetime
    ended: datetime
    #: Why the run has ended.
    ending: str
    currency: str
    equity: list[Point]
    buy_and_hold: list[Point]
    #: By the names that fills have.
    prices: dict[str, PriceHistory]
    drawdown: Drawdown
    fees: Decimal
    #: Above 0 if the account has received more than it has paid.
    funding: Decimal
    fundings: list[Change]
    liquidations: int
    #: What the insurance fund has taken, less the losses that it has covered.
    liquidation_fees: Decimal
    fills: list[Fill]
    #: The value of each fill.
    turnover: list[Decimal]
    closed_trades: list[Trade]
    open_trades: list[Trade]
    #: The open trades without dust.
    positions: list[Trade]
    open_orders: list[OpenOrder | ConditionalOrder]
    exits: list[Exit]
    unfilled: list[str]
    figures: Figures
    by_market: list[Part]
    by_month: list[Part]
    #: The final holdings that have no price in the currency, and so are no part of the equity.
    unvalued: dict[str, Decimal]
    refusals: list[Refusal]
    connections: Connections
    deaths: list[Death]
    messages: list[Message]
    message_count: int
    #: Is added last, because it depends on the doubts about these results.
    advice: list[str] = []
    #: Are added when the bot has ended.
    files: BotFiles = BotFiles()


def collect(
    venue: Venue,
    account: str | int,
    *,
    began: datetime,
    ending: str,
    conduct: Conduct,
    played: Mapping[str, PlayedCandles],
) -> Results:
    """The results of an account that has traded since ``began``; GapError if the journal has dropped entries.

    ``played`` has the candles of the markets that follow files, by the exchange's symbols.
    """
    with localcontext(EXACT):
        reader = venue.reader(account)
        ended = venue.now()
        fills = venue.fills(account)
        markets = read_markets(reader, began)
        prices = {
            market.name: PriceHistory(market, played.get(market.symbol) or traded_candles(reader, market, began))
            for market in markets
        }
        funds, changes = read_account(reader, markets, fills)
    record = RunRecord(
        began=began,
        ended=ended,
        prices=prices,
        funds=funds,
        changes=changes,
        fills=fills,
        open_orders=[*venue.open_orders(account), *venue.conditional_orders(account)],
        exits=read_exits(reader),
        unfilled=_read_unfilled(reader),
        refusals=venue.refusals(),
    )
    return results_of(record, ending, conduct)


def _read_unfilled(reader: ExchangeReader) -> list[str]:
    pages = reader.pages(reader.past_orders, since=0, limit=MAX_PAGE_ROWS)
    return [order.symbol for page in pages for order in page.reports if order.reason == Reason.MARKET_REMAINDER.name]


def results_of(record: RunRecord, ending: str, conduct: Conduct) -> Results:
    """All figures of a run.  This needs no venue."""
    began = record.began
    ended = record.ended
    prices = record.prices
    fills = record.fills
    with localcontext(EXACT):
        valuation = Valuation([history.market for history in prices.values()], record.funds)
        ledger = Ledger(valuation, began)
        curves = _Curves(valuation, began, ended)
        for closed in _replay(valuation, ledger, record):
            curves.add(closed)
        curves.add(ended)
        equity = curves.equity.points()
        midnights = curves.midnights()
        closed_trades = ledger.closed_trades()
        open_trades = [*ledger.open_trades()]
        time_in_market = ledger.time_in_market(ended) / (ended - began) if ended > began else None
        # With longer candles, most midnights would have the value of the one before.
        has_days = all(history.length_ms <= DAY_MS for history in prices.values())
        return Results(
            began=began,
            ended=ended,
            ending=ending,
            currency=valuation.currency,
            equity=equity,
            buy_and_hold=curves.buy_and_hold.points(),
            prices=prices,
            drawdown=curves.drawdown,
            fees=round(valuation.fees, DECIMALS),
            funding=round(valuation.gains["funding"], DECIMALS),
            fundings=[change for change in record.changes if change.cause == "funding"],
            liquidations=count_liquidations(fills),
            liquidation_fees=round(-valuation.gains["liquidation"], DECIMALS),
            fills=fills,
            turnover=ledger.turnover,
            closed_trades=closed_trades,
            open_trades=open_trades,
            positions=[trade for trade in open_trades if not valuation.is_dust(trade.asset, trade.quantity)],
            open_orders=record.open_orders,
            exits=record.exits,
            unfilled=record.unfilled,
            figures=figures_of(closed_trades, midnights if has_days else [], time_in_market),
            by_market=by_market(prices, closed_trades + open_trades),
            by_month=by_month(equity[0], midnights, equity[-1], closed_trades),
            unvalued={asset: amount for asset, amount in valuation.holdings.items() if not valuation.rate(asset)},
            refusals=record.refusals,
            connections=conduct.connections,
            deaths=conduct.deaths,
            messages=conduct.messages,
            message_count=conduct.message_count,
        )


def _replay(valuation: Valuation, ledger: Ledger, record: RunRecord) -> Iterator[datetime]:
    """Apply all events, and yield the time whenever candles have closed.

    In one instant the closes come first, because what happens at the very end of a candle belongs to the next one.
    """
    closes = [history.closes(record.began, record.ended) for history in record.prices.values()]
    before_fills = (change for change in record.changes if change.cause != "liquidation")
    after_fills = (change for change in record.changes if change.cause == "liquidation")
    sources: list[Iterable[Close | Change | Fill]] = [*closes, before_fills, record.fills, after_fills]
    events = heapq.merge(*sources, key=lambda event: event.time)
    for (when, is_close), group in groupby(events, key=lambda event: (event.time, isinstance(event, Close))):
        for event in group:
            valuation.apply(event)
            if not is_close:
                ledger.apply(event)
        if is_close:
            yield when


def count_liquidations(fills: Iterable[Fill]) -> int:
    """The liquidation of one position may have several fills."""
    forced = [fill for fill in fills if isinstance(fill, FuturesFill) and fill.is_liquidation]
    return len({(fill.symbol, fill.position_side, fill.time) for fill in forced})


class _Curve:
    """Keeps the first point, the last point, and the extremes of each span, so that a year fits into a chart."""

    def __init__(self, first: Point) -> None:
        self._first = first
        self.last = first
        self._extremes: dict[int, tuple[Point, Point]] = {}

    def add(self, span: int, point: Point) -> None:
        self.last = point
        low, high = self._extremes.setdefault(span, (point, point))
        if point.value < low.value:
            self._extremes[span] = point, high
        elif point.value > high.value:
            self._extremes[span] = low, point

    def points(self) -> list[Point]:
        between = {point for extremes in self._extremes.values() for point in extremes}
        return [self._first, *sorted(between), self.last]


class _Curves:
    """Follows a valuation from its start."""

    def __init__(self, valuation: Valuation, began: datetime, ended: datetime) -> None:
        self._valuation = valuation
        self._began = began
        self._duration = ended - began
        start = self._point(began, valuation.holdings)
        self._bought = valuation.equal_parts(start.value)
        self._peak = start
        self._midnights: list[Point] = []
        midnight = datetime.combine(began, time(), began.tzinfo)
        self._next_midnight = midnight if midnight == began else midnight + _DAY
        self.drawdown = Drawdown(ZERO, start, start)
        self.equity = _Curve(start)
        self.buy_and_hold = _Curve(start)

    def add(self, when: datetime) -> None:
        while self._next_midnight < when:
            self._midnights.append(Point(self._next_midnight, self.equity.last.value))
            self._next_midnight += _DAY
        span = (when - self._began) * _CURVE_SPANS // self._duration if self._duration else 0
        equity = self._point(when, self._valuation.holdings)
        self.equity.add(span, equity)
        self.buy_and_hold.add(span, self._point(when, self._bought))
        if equity.value >= self._peak.value:
            self._peak = equity
        elif self._peak.value and (fraction := 1 - equity.value / self._peak.value) > self.drawdown.fraction:
            self.drawdown = Drawdown(fraction, self._peak, equity)

    def midnights(self) -> list[Point]:
        """The equity at each midnight of the run."""
        last = self.equity.last
        return [*self._midnights, last] if last.time == self._next_midnight else self._midnights

    def _point(self, when: datetime, holdings: dict[str, Decimal]) -> Point:
        return Point(when, round(self._valuation.value(holdings), DECIMALS))
