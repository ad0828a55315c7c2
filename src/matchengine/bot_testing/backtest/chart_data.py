"""What page/report.js draws.  Times are in milliseconds.

A year has half a million candles, so their columns are small whole numbers: steps of time, and distances in ticks.
"""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from itertools import pairwise
from typing import Any

from matchengine.bot_testing.backtest.figures import Point
from matchengine.bot_testing.backtest.price_history import PriceHistory
from matchengine.bot_testing.backtest.results import Results
from matchengine.bot_testing.embedded.records import Fill, FuturesFill
from matchengine.gateways.web.server.numbers import short
from matchengine.util.times import as_ms
from matchengine.v1 import exchange_pb2 as pb


def chart_data(results: Results) -> dict[str, Any]:
    """The markets are in the order of ``results.prices``."""
    fills = defaultdict[str, list[Fill]](list)
    for fill in results.fills:
        fills[fill.symbol].append(fill)
    return {
        "began": as_ms(results.began),
        "ended": as_ms(results.ended),
        "equity": _curve(results.equity),
        "buyAndHold": _curve(results.buy_and_hold),
        "drawdown": [as_ms(results.drawdown.peak.time), as_ms(results.drawdown.trough.time)],
        "markets": [
            {"candles": _candles(results, history), "fills": _fills(fills[name])}
            for name, history in results.prices.items()
        ],
    }


def _curve(points: Sequence[Point]) -> list[list[float]]:
    by_time = {as_ms(point.time): float(point.value) for point in points}
    return [[*by_time], [*by_time.values()]]


def _candles(results: Results, history: PriceHistory) -> dict[str, Any]:
    candles = history.ending_between(results.began, results.ended)
    length_ms = history.length_ms
    first_ms = history.start_ms(candles[0]) if candles else 0
    return {
        "tick": float(history.played.tick),
        "firstPrice": float(history.market.first_price),
        "lastPrice": float(history.last_price),
        "first": first_ms,
        "length": length_ms,
        "steps": _differences((history.start_ms(each) - first_ms) // length_ms for each in candles),
        "moves": _differences(each.close for each in candles),
        "above": [each.high - each.close for each in candles],
        "below": [each.close - each.low for each in candles],
    }


def _fills(fills: Sequence[Fill]) -> dict[str, Any]:
    return {
        "steps": _differences(as_ms(fill.time) for fill in fills),
        "prices": [short(fill.price) for fill in fills],
        "quantities": [short(fill.quantity) for fill in fills],
        "kinds": "".join(map(_letter_of, fills)),
    }


def _letter_of(fill: Fill) -> str:
    if isinstance(fill, FuturesFill) and fill.is_liquidation:
        return "l"
    return "b" if fill.side == pb.SIDE_BUY else "s"


def _differences(numbers: Iterable[int]) -> list[int]:
    return [later - earlier for earlier, later in pairwise([0, *numbers])]
