"""Sums of decimal strings, and the numbers and times of Binance's interface."""

from decimal import Context, Decimal
from functools import lru_cache, reduce
from typing import Final

#: Enough digits for the product of any price and any quantity, and for sums of them.
EXACT: Final = Context(prec=60)
NS_IN_MS: Final = 1_000_000

ZERO: Final = Decimal(0)


def amount(price: str, quantity: str) -> Decimal:
    """Price times quantity, exactly."""
    return EXACT.multiply(Decimal(price), Decimal(quantity))


def total(*values: Decimal) -> Decimal:
    """The exact sum of some numbers."""
    return reduce(EXACT.add, values)


def plain(value: Decimal) -> str:
    """The number as text, without an exponent."""
    return format(value, "f")


# Prices and quantities come again and again.
@lru_cache(maxsize=8192)
def fixed(value: str | Decimal) -> str:
    """A number with Binance's eight decimals, and more only if they are not zeros; an empty text is 0.

    Programs depend on this form: they compare such texts, and find a precision by the place of a digit.
    """
    whole, _, fraction = (value if isinstance(value, str) else plain(value)).partition(".")
    return f"{whole or 0}.{fraction.rstrip('0'):0<8}"


def short(value: str | Decimal) -> str:
    """A number without needless zeros; an empty text is 0."""
    return plain(Decimal(value or 0).normalize(EXACT))


def ratio(dividend: Decimal, divisor: Decimal, decimals: int) -> str:
    """A rounded quotient; 0 if there is nothing to divide by."""
    return f"{dividend / divisor if divisor else ZERO:.{decimals}f}"


def milliseconds(time_ns: int) -> int:
    """The exchange's time as clients of Binance expect it."""
    return time_ns // NS_IN_MS


def milliseconds_up(time_ns: int) -> int:
    """The first millisecond that does not begin before a time."""
    return -(-time_ns // NS_IN_MS)
