"""Finds the candles that have reached both a stop and its target, so that the made-up path chose between them.

Rules of this file.  Futures have no OCO, so a stop and a target belong together if they wait at the same time on the
same side of one position.  Two orders that both fill in full are independent, and their sequence changes nothing.
"""

from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from decimal import Decimal
from operator import attrgetter
from typing import Final, NamedTuple

from matchengine.bot_testing.backtest.price_history import PriceHistory
from matchengine.gateways.web.server.numbers import NS_IN_MS, ZERO
from matchengine.sync import ExchangeReader
from matchengine.util.times import from_ms
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.journal_queries import MAX_PAGE_ROWS

_WHOLE_POSITION: Final = Decimal("Infinity")


class Exit(NamedTuple):
    """An order that has waited for a ``price``: a stop, or else a target, which is a limit order or a take-profit."""

    symbol: str
    side: pb.Side
    position_side: pb.PositionSide
    is_stop: bool
    price: Decimal
    filled: Decimal
    unfilled: Decimal
    entered_ms: int
    #: The time of its last report.
    changed_ms: int
    is_open: bool


class Race(NamedTuple):
    """An exit has filled first.  Its rivals would have changed the result by ``stake``, in the quote asset."""

    time_ms: int
    stake: Decimal


def read_exits(reader: ExchangeReader) -> list[Exit]:
    """The account's orders that have a price or a stop price, oldest first."""
    exits: dict[int, Exit] = {}
    for page in reader.pages(reader.past_orders, since=0, limit=MAX_PAGE_ROWS):
        for order in page.reports:
            trigger_id = order.futures.linked_order_id
            if trigger := exits.get(trigger_id):
                # A conditional order never fills itself.  It enters another order.
                filled = Decimal(order.cum_qty or 0)
                exits[trigger_id] = trigger._replace(filled=filled, unfilled=trigger.unfilled - filled)
            elif (order.stop_price or order.price) and not order.futures.liquidation:
                exits[order.order_id] = _exit_of(order)
    return [*exits.values()]


def _exit_of(order: pb.Report) -> Exit:
    filled = Decimal(order.cum_qty or 0)
    quantity = _WHOLE_POSITION if order.futures.close_position else Decimal(order.order_qty or 0)
    return Exit(
        symbol=order.symbol,
        side=order.side,
        position_side=order.futures.position_side,
        is_stop=bool(order.stop_price) and not order.take_profit,
        price=Decimal(order.stop_price or order.price),
        filled=filled,
        unfilled=quantity - filled,
        entered_ms=order.entry_time // NS_IN_MS,
        changed_ms=order.exchange_time // NS_IN_MS,
        is_open=order.waiting or Decimal(order.leaves_qty or 0) > 0,
    )


def find_races(exits: Iterable[Exit], history: PriceHistory) -> Iterator[Race]:
    """The races in one market, oldest first."""
    own = [each for each in exits if each.symbol == history.market.symbol]
    coming = deque(sorted((each for each in own if each.unfilled), key=attrgetter("entered_ms")))
    waiting: list[Exit] = []
    for winner in sorted((each for each in own if each.filled), key=attrgetter("changed_ms")):
        now_ms = winner.changed_ms
        while coming and coming[0].entered_ms <= now_ms:
            waiting.append(coming.popleft())
        waiting = [each for each in waiting if each.is_open or each.changed_ms >= now_ms]
        rivals = [each for each in waiting if _are_rivals(winner, each)]
        if stake := _stake(winner, rivals, history):
            yield Race(now_ms, stake)


def _are_rivals(one: Exit, other: Exit) -> bool:
    close_same_position = (one.side, one.position_side) == (other.side, other.position_side)
    return close_same_position and one.is_stop != other.is_stop


def _stake(winner: Exit, rivals: Sequence[Exit], history: PriceHistory) -> Decimal:
    candle = history.candle_at(from_ms(winner.changed_ms))
    if candle is None:
        return ZERO
    tick = history.played.tick
    has_waited_at_open = winner.entered_ms <= history.start_ms(candle)
    if has_waited_at_open and _is_reached(winner, candle.open * tick):
        # The files tell that the open came first.
        return ZERO
    stake = ZERO
    left = winner.filled
    for rival in sorted(rivals, key=lambda each: abs(each.price - winner.price)):
        if _is_reached(rival, candle.low * tick) or _is_reached(rival, candle.high * tick):
            quantity = min(left, rival.unfilled)
            stake += quantity * abs(rival.price - winner.price)
            left -= quantity
    return stake


def _is_reached(order: Exit, price: Decimal) -> bool:
    waits_for_rise = (order.side == pb.SIDE_BUY) == order.is_stop
    return price >= order.price if waits_for_rise else price <= order.price
