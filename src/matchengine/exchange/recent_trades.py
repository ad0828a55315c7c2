"""The latest trades of each instrument, and their median price.

Anybody can move the last price by trading one lot.  To set the volume-weighted median, a trader needs half of the
recent volume, so the rankings of accounts value holdings at the median.  The books keep these trades from feature
level MEDIAN_PRICES on.
"""

from bisect import bisect_left
from collections.abc import Callable, Iterable, Sequence
from itertools import accumulate
from typing import Final

from matchengine.exchange.instruments import Ratios, nearest
from matchengine.exchange.types import Unit

MAX_RECENT_TRADES: Final = 100
#: The trade id of a placeholder for trades made below feature level MEDIAN_PRICES.  There is no median until newer
#: trades push the placeholder out.
UNKNOWN_TRADES: Final = 0

#: A trade's id, price and quantity.
type RecentTrade = tuple[int, int, int]


def median_price(trades: Sequence[RecentTrade], is_busted: Callable[[int], bool]) -> int:
    """The volume-weighted median price, or the last price if all trades are busted; 0 if it is unknown."""
    if not trades:
        return 0
    oldest_id, _, _ = trades[0]
    if oldest_id == UNKNOWN_TRADES:
        return 0
    standing = sorted((price, quantity) for trade_id, price, quantity in trades if not is_busted(trade_id))
    if not standing:
        _, last_price, _ = trades[-1]
        return last_price
    volumes = [*accumulate(quantity for _, quantity in standing)]
    price, _ = standing[bisect_left(volumes, (volumes[-1] + 1) // 2)]
    return price


def only_median(trades: Sequence[RecentTrade], is_busted: Callable[[int], bool]) -> list[RecentTrade]:
    """One trade at the median price, or none if the median is unknown.  A delisted instrument keeps only this."""
    median = median_price(trades, is_busted)
    return [(trade_id, price, quantity) for trade_id, price, quantity in trades if price == median][:1]


def converted_trades(trades: Iterable[RecentTrade], units: Ratios) -> list[RecentTrade]:
    """The trades, rounded to another tick size and lot size."""
    return [
        (trade_id, nearest(price, units, Unit.TICKS), nearest(quantity, units, Unit.LOTS))
        for trade_id, price, quantity in trades
    ]
