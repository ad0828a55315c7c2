"""The keyword arguments of an order book, and their validation.

Callers pass words, constants and NumPy scalars, but the engine takes only integers in fixed ranges.  The keywords have
the same names as in ``ExchangeClient``.
"""

import sys
from collections.abc import Iterable, Mapping
from datetime import datetime, timedelta
from decimal import Decimal
from enum import IntEnum
from numbers import Integral, Rational, Real
from typing import Any, Final, Literal, SupportsIndex, TypedDict

from matchengine.book.records import Order
from matchengine.book.scales import Number, shown
from matchengine.exchange.client_ids import MAX_TEXT_ID, number_of
from matchengine.exchange.types import FLOATING, MAX_INT64, Peg, Phase, SelfTrade, Side, TimeInForce
from matchengine.venue.client.order_constants import DAY

MAX_ACCOUNT: Final = 2**32 - 1
#: Below this, a Python float has every integer.
_MAX_EXACT_FLOAT: Final = 2**53

type TimeInForceWord = Literal[
    "gtc", "ioc", "fok", "day", "gtd", "at-the-opening", "at-the-close", "at_the_opening", "at_the_close",
    "GTC", "IOC", "FOK", "DAY", "GTD", "AT_THE_OPENING", "AT_THE_CLOSE",
]  # fmt: skip


class BookTerms(TypedDict, total=False):
    """The optional keywords of an order, which ``docs/reference/orders.md`` explains.  None is the same as omitted."""

    #: "gtc", "ioc", "fok", "day", "gtd", "at-the-opening" or "at-the-close", or a constant such as ``IOC``.
    time_in_force: SupportsIndex | TimeInForceWord | None
    #: The time at which the order expires, in any form that :meth:`OrderBook.advance_to` takes.
    expire_time: SupportsIndex | float | datetime | timedelta | None
    #: Reject the order if it would trade at once, unless the rule ``reprice_post_only`` moves it.
    post_only: bool
    #: "allowed" (the default), "cancel-newest", "cancel-oldest", "cancel-both" or "decrement".
    self_trade: SupportsIndex | str | None
    #: The order waits until a trade has reached this price.
    stop_price: Number | None
    #: Make the stop a take-profit order: a sell triggers at or above ``stop_price``, and a buy at or below it.
    take_profit: bool
    #: The distance of a trailing stop, such as 0.25 or "1.5%".
    trail: Number | None
    #: The price that a trade must reach before a trailing stop starts to follow the market.
    activation_price: Number | None
    #: The quantity that an iceberg order displays at a time.
    display_quantity: Number | None
    #: Cancel the order unless this quantity trades at once.
    min_quantity: Number | None
    #: "none" (the default), "primary", "market" or "midpoint".
    peg: SupportsIndex | str | None
    #: An offset that is added to the pegged price.
    peg_offset: Number | None
    #: Whether the pegged order is repriced as the book changes.
    floating: bool
    #: The other OCO leg: an open order of the same account, or its ``cl_ord_id``.
    partner: Order[Any] | SupportsIndex | str | None
    #: For a market order or an IOC limit order, the maximum notional to trade, instead of a quantity.
    amount: Number | None


class BookRules(TypedDict, total=False):
    """A book's trading rules, which work as they do for an instrument on the exchange.  0 or False turns a rule off."""

    #: "continuous", "pre-open", "opening-auction", "closing-auction", "volatility-auction", "closed" or "halted".
    phase: SupportsIndex | str
    #: Allocate an incoming order among the orders at a price in proportion to their displayed quantity.
    pro_rata: bool
    #: The minimum quantity of a pro-rata allocation.
    min_share: Number
    #: With ``pro_rata``, first fill the order that established the best price.
    top_order: bool
    #: Move a post-only order that would trade to the nearest price at which it can rest, instead of rejecting it.
    reprice_post_only: bool
    #: A random seed above 0, which makes icebergs show a varying quantity each time they refresh.
    refresh_seed: SupportsIndex
    #: The lowest limit price that is accepted.
    low_price: Number
    #: The highest limit price that is accepted.
    high_price: Number
    #: The maximum number of significant digits in a price, counted in ticks.
    price_digits: SupportsIndex
    #: The minimum quantity of an order.
    min_quantity: Number
    #: The maximum quantity of an order.
    max_quantity: Number
    #: The minimum notional of an order.  It does not apply to market orders.
    min_amount: Number
    #: The maximum notional of an order.
    max_amount: Number
    #: How far past the best price a market order may trade, as a price difference.
    collar: Number
    #: An order that would trade further than this from the last price starts a volatility auction instead.  An order
    #: that cannot wait for the auction, such as an IOC order, is cancelled and starts none.
    band: Number
    #: Like ``band``, but measured from ``reference_price``.
    static_band: Number
    #: The centre of the static band.
    reference_price: Number
    #: Cancel the part of an order that would trade outside a band, instead of starting an auction.
    cancel_beyond_band: bool
    #: The duration of a volatility auction, in the units of the book's clock.  With 0, it lasts until you or the daily
    #: schedule change the phase.
    auction_time: SupportsIndex
    #: When the pre-open phase begins every day, in nanoseconds since midnight, UTC.
    pre_open_at: SupportsIndex
    #: When the opening auction begins every day, in nanoseconds since midnight, UTC.
    opening_auction_at: SupportsIndex
    #: When continuous trading begins every day, in nanoseconds since midnight, UTC.
    continuous_at: SupportsIndex
    #: When the closing auction begins every day, in nanoseconds since midnight, UTC.
    closing_auction_at: SupportsIndex
    #: When trading ends every day, in nanoseconds since midnight, UTC.
    closed_at: SupportsIndex
    #: The closing time, in any form that ``advance_to`` takes.  The book is then halted, and its orders are cancelled.
    #: To resume, move or remove this time, and set a ``phase``.
    closes_at: SupportsIndex | float | datetime | timedelta


def word_for(member: IntEnum) -> str:
    """The word that callers use for an enum member, such as ``cancel-newest``."""
    return member.name.lower().replace("_", "-")


def _choices(members: Iterable[IntEnum]) -> dict[Any, int]:
    # A caller's literal is interned too, so a lookup finds it without comparing characters.
    return {key: int(member) for member in members for key in (sys.intern(word_for(member)), int(member))}


#: Each table maps a choice's word, and its number in the protocol, to the engine's number.
SIDES: Final = _choices(Side)
SELF_TRADES: Final = _choices(SelfTrade)
PEGS: Final = _choices(each for each in Peg if each < FLOATING)
PHASES: Final = _choices(each for each in Phase if each != Phase.DELISTED)
#: DAY is 0 in the engine, but has another number in the protocol, where 0 means that the field is not set.
TIMES_IN_FORCE: Final = _choices(filter(None, TimeInForce)) | dict.fromkeys(("day", DAY), int(TimeInForce.DAY))


def parse_choice(field: str, value: object, choices: Mapping[Any, int]) -> int:
    """The engine's number for one of the choices."""
    key = value.lower().replace("_", "-") if isinstance(value, str) else value
    if not isinstance(key, (str, int, Integral)) or key not in choices:
        words = ", ".join(repr(each) for each in choices if isinstance(each, str))
        raise ValueError(f"{field}: {shown(value)} is not one of {words}")
    return choices[key]


def parse_whole(field: str, value: object, lowest: int = 0, highest: int = MAX_INT64) -> int:
    """Validate a Python or NumPy integer from ``lowest`` to ``highest``, and return it as an ``int``."""
    if not isinstance(value, (int, Integral)):
        raise TypeError(f"{field}: {shown(value)} is {type(value).__name__}, not a whole number")
    if not lowest <= int(value) <= highest:
        raise ValueError(f"{field}: {shown(value)} is not from {lowest} to {highest}")
    return int(value)


def parse_flag(field: str, value: object) -> bool:
    """Validate a boolean.  Strings are refused, because "False" would be truthy."""
    if value not in (True, False, None):
        raise TypeError(f"{field}: {shown(value)} is not True or False")
    return bool(value)


def parse_client_id(field: str, value: object) -> int:
    """The number under which the engine keeps a client order id."""
    if not isinstance(value, str):
        return parse_whole(field, value, lowest=1)
    if not (number := number_of(value)):
        raise ValueError(f"{field}: {shown(value)} is not 1 to {MAX_TEXT_ID} ASCII characters without a space")
    return number


def as_whole(field: str, value: Any) -> Any:
    """Turn a whole float or Decimal into an int, and return any other value unchanged.

    An integer column often arrives as floats, because one empty cell is enough to change its dtype.  A float so large
    that it may have been rounded raises ValueError.
    """
    if type(value) is float and abs(value) < _MAX_EXACT_FLOAT:
        return int(value) if value.is_integer() else value
    if isinstance(value, Decimal) and value.is_finite() and value.copy_abs() <= MAX_INT64 and value == int(value):
        return int(value)
    is_float = isinstance(value, Real) and not isinstance(value, Rational)  # NumPy's floats count as Real too
    if not is_float or not float(value).is_integer():
        return value
    whole = int(value)
    neighbour = abs(whole) | 1  # of two neighbouring integers, a float that is too large lacks the odd one
    if int(type(value)(neighbour)) != neighbour:
        raise ValueError(f"{field}: {shown(value)} is a float that may have been rounded; give it as an integer")
    return whole


def check_keywords(given: Iterable[str], known: Mapping[str, object]) -> None:
    """Raise TypeError for an unknown keyword."""
    for name in given:
        if name not in known:
            raise TypeError(f"{name}: there is no such keyword; the further ones are {', '.join(known)}")
