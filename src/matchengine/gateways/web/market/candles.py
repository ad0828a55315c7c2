"""Candles of a market: their intervals, and the sums of their trades."""

from collections.abc import Sequence
from datetime import UTC, datetime
from decimal import Decimal
from itertools import compress
from typing import Any, Final

from matchengine.gateways.web.server.numbers import NS_IN_MS, ZERO, amount, plain, total
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.journal_pb2 import Candle

SECOND_MS: Final = 1000
_MINUTE_MS: Final = 60 * SECOND_MS
_HOUR_MS: Final = 60 * _MINUTE_MS
DAY_MS: Final = 24 * _HOUR_MS
_WEEK_MS: Final = 7 * DAY_MS
#: The epoch was a Thursday, and weeks begin on Mondays.
_MONDAY_MS: Final = 4 * DAY_MS
MONTH: Final = "1M"
_NO_SUMS: Final[dict[str, Any]] = dict.fromkeys(("volume", "notional", "taker_buy_volume", "taker_buy_notional"), "0")

INTERVALS: Final = {
    "1s": SECOND_MS,
    **{f"{n}m": n * _MINUTE_MS for n in (1, 3, 5, 15, 30)},
    **{f"{n}h": n * _HOUR_MS for n in (1, 2, 4, 6, 8, 12)},
    "1d": DAY_MS,
    "3d": 3 * DAY_MS,
    "1w": _WEEK_MS,
    MONTH: 0,
}


def interval_start(interval: str, time_ms: int) -> int:
    """When the interval that contains ``time_ms`` began."""
    if interval == MONTH:
        day = datetime.fromtimestamp(time_ms / 1000, UTC)
        return int(datetime(day.year, day.month, 1, tzinfo=UTC).timestamp()) * 1000
    length = INTERVALS[interval]
    offset = _MONDAY_MS if length == _WEEK_MS else 0
    return (time_ms - offset) // length * length + offset


def next_start(interval: str, start_ms: int) -> int:
    """When the interval that began at ``start_ms`` ends."""
    length = INTERVALS[interval]
    # 32 days after the first day of a month is always in the next one.
    return start_ms + length if length else interval_start(interval, start_ms + 32 * DAY_MS)


def first_start(interval: str, time_ms: int) -> int:
    """When the first interval begins that does not begin before ``time_ms``."""
    start = interval_start(interval, time_ms)
    return start if start == time_ms else next_start(interval, start)


def start_of_latest(interval: str, until_ms: int, count: int) -> int:
    """The start of the first of the last ``count`` intervals up to ``until_ms``; the epoch at the earliest."""
    start = interval_start(interval, until_ms)
    if interval != MONTH:
        return max(0, start - (count - 1) * INTERVALS[interval])
    for _ in range(count - 1):
        start = interval_start(interval, max(0, start - 1))
    return start


def flat(start_ms: int, price: str) -> Candle:
    """A candle without a trade."""
    return Candle(time=start_ms * NS_IN_MS, open=price, high=price, low=price, close=price, **_NO_SUMS)


def candle_of(start_ms: int, trades: Sequence[pb.Trade]) -> Candle:
    """The candle of at least one trade."""
    prices = [trade.price for trade in trades]
    quantities = [Decimal(trade.quantity) for trade in trades]
    notionals = [amount(trade.price, trade.quantity) for trade in trades]
    are_buys = [trade.taker_side == pb.SIDE_BUY for trade in trades]
    return Candle(
        time=start_ms * NS_IN_MS,
        open=prices[0],
        high=max(prices, key=Decimal),
        low=min(prices, key=Decimal),
        close=prices[-1],
        first_trade_id=trades[0].trade_id,
        last_trade_id=trades[-1].trade_id,
        trades=len(trades),
        volume=plain(total(*quantities)),
        notional=plain(total(*notionals)),
        taker_buy_volume=plain(total(ZERO, *compress(quantities, are_buys))),
        taker_buy_notional=plain(total(ZERO, *compress(notionals, are_buys))),
    )


def joined(start_ms: int, pieces: Sequence[Candle]) -> Candle:
    """One candle of the trades in at least one piece; the pieces are in the order of their times."""
    return Candle(
        time=start_ms * NS_IN_MS,
        open=pieces[0].open,
        high=max((piece.high for piece in pieces), key=Decimal),
        low=min((piece.low for piece in pieces), key=Decimal),
        close=pieces[-1].close,
        first_trade_id=pieces[0].first_trade_id,
        last_trade_id=pieces[-1].last_trade_id,
        trades=sum(piece.trades for piece in pieces),
        **{name: plain(total(*(Decimal(getattr(piece, name) or 0) for piece in pieces))) for name in _NO_SUMS},
    )
