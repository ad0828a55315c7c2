"""The backstop of a contract's flow: deep orders behind its quotes, so that no user can empty the book.

Rules of this file.  The backstop is replaced in the log entry that first shows a new value, before the flow's other
orders.  So a triggered stop always finds it, and whoever trades with it pays its distance from the value.
It is near enough for every account to afford an exit there, or else one tick from the value.
"""

import math
from collections.abc import Iterator
from typing import Final

from matchengine.exchange.codec import CommandRecord
from matchengine.exchange.types import WHOLE_RATE, CommandType, OrdType, Side, TimeInForce
from matchengine.up.flows.order_rules import OrderRules
from matchengine.up.traders.agents import TREND_FOLLOWER
from matchengine.up.venue_file.model import first_account

#: On each side, in the quote asset.  Binance's brackets let 110,000 USDT open a position of 5.5 million.
_NOTIONAL: Final = 100_000_000
_MAX_ORDERS_PER_SIDE: Final = 20
#: In millionths of the value.
_USUAL_DISTANCE_RATE: Final = 3000
#: With large ticks, the other quotes are up to five ticks away.
_TICKS_BEHIND_QUOTES: Final = 6
#: The distance is at most this part of what an account can pay for its exit.  The rest covers rounding.
_EXIT_PERCENT: Final = 90
#: Above the ids of the account's other orders.
_FIRST_ID: Final = 100


def backstop(rules: OrderRules, exit_rate: int, previous: int, value: int) -> list[CommandRecord]:
    """The commands that move the backstop from around ``previous`` to around ``value``, both in ticks.

    ``exit_rate`` is the contract's :meth:`market_access.MarketAccess.exit_rate`.
    """
    instrument = rules.instrument.number
    account = first_account(instrument) + TREND_FOLLOWER  # which has no other resting orders
    commands = [CommandRecord(CommandType.CANCEL_ALL, instrument=instrument, account=account)]
    distance = _distance(value, exit_rate)
    # The side that retreats comes first, because the other one may trade and trigger a stop.
    for direction in (1, -1) if value > previous else (-1, 1):
        price = rules.clamped(value + direction * distance)
        is_beyond_value = direction * (price - value) > 0
        if not is_beyond_value:
            continue
        total = max(math.ceil(_NOTIONAL / (value * rules.unit)), rules.min_lots(price))
        lots = min(total, rules.max_lots(max(price, previous)))
        for _ in range(min(math.ceil(total / lots), _MAX_ORDERS_PER_SIDE)):
            order = CommandRecord(
                CommandType.NEW,
                side=Side.SELL if direction > 0 else Side.BUY,
                ord_type=OrdType.LIMIT,
                time_in_force=TimeInForce.GTC,
                instrument=instrument,
                account=account,
                cl_ord_id=_FIRST_ID + len(commands),
                price=price,
                quantity=lots,
            )
            commands.append(order)
    return commands


def backstop_warnings(rules: OrderRules, exit_rate: int, value: int) -> Iterator[str]:
    """The reasons why no backstop around ``value`` gives every account an exit, each with its remedy."""
    can_afford_one_tick = value * exit_rate >= WHOLE_RATE
    if not can_afford_one_tick:
        yield (
            "one tick costs more than the maintenance rate minus the taker fee, so a large order can leave an account "
            "near liquidation without an exit; raise the first bracket's maintenance_rate, or list a smaller tick"
        )
    if not rules.allows(value - 1):
        yield "the index is at its lowest price, so a large order can take all bids; lower low_price, if there is one"
    if not rules.allows(value + 1):
        yield "the index is at its highest price, so a large order can take all asks; raise high_price"


def _distance(value: int, exit_rate: int) -> int:
    """In ticks.  An affordable exit matters more than staying behind the other quotes."""
    usual = max(_TICKS_BEHIND_QUOTES, value * _USUAL_DISTANCE_RATE // WHOLE_RATE)
    affordable = value * exit_rate * _EXIT_PERCENT // (100 * WHOLE_RATE)
    return max(1, min(usual, affordable))
