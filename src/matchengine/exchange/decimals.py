"""Exact conversion between decimal strings and ticks or lots.

A number has ASCII digits, optionally followed by a point and more digits, optionally preceded by ``-``.  Exponents,
``+`` and spaces are malformed.  Trailing zeros add no precision.  The first broken rule is reported, in this order:
malformed, too precise, zero, negative, off the tick or lot, overflow.  No step uses floats, and only averages and
budgets are rounded.
"""

from functools import lru_cache
from typing import Final

from matchengine.exchange.instruments import Instrument
from matchengine.exchange.types import MAX_INT64, Reason, Unit

#: The longest string that is parsed; any 64-bit number with 18 decimals is shorter.
MAX_TEXT: Final = 64
#: Cache size: the same prices and quantities recur constantly.  This many entries take about 2 MB.
_REMEMBERED: Final = 8192
_AVERAGE_DECIMALS: Final = 10

_PRICE: Final = (
    Reason.PRICE_MALFORMED,
    Reason.PRICE_TOO_PRECISE,
    Reason.PRICE_ZERO,
    Reason.PRICE_NEGATIVE,
    Reason.PRICE_OFF_TICK,
    Reason.PRICE_OVERFLOW,
)
_QUANTITY: Final = (
    Reason.QUANTITY_MALFORMED,
    Reason.QUANTITY_TOO_PRECISE,
    Reason.QUANTITY_ZERO,
    Reason.QUANTITY_NEGATIVE,
    Reason.QUANTITY_OFF_LOT,
    Reason.QUANTITY_OVERFLOW,
)
MIN_MARK_DECIMALS: Final = 8
#: The decimals of a redemption's price, whatever its currency has.
REDEMPTION_DECIMALS: Final = 18


def parse_price(instrument: Instrument, text: str) -> tuple[int, Reason]:
    """Parse a price; returns (ticks, Reason.NONE), or (0, the reason why the text is invalid)."""
    return _parse(text, instrument.price_decimals, instrument.tick_size, _PRICE)


def parse_quantity(instrument: Instrument, text: str) -> tuple[int, Reason]:
    """Parse a quantity; returns (lots, Reason.NONE), or (0, the reason why the text is invalid)."""
    return _parse(text, instrument.quantity_decimals, instrument.lot_size, _QUANTITY)


def parse_amount(instrument: Instrument, text: str) -> tuple[int, Reason]:
    """Parse a notional; returns (ticks times lots, Reason.NONE), or (0, the reason why the text is invalid)."""
    decimals = instrument.price_decimals + instrument.quantity_decimals
    return _parse(text, decimals, instrument.tick_size * instrument.lot_size, _QUANTITY)


def parse_budget(instrument: Instrument, text: str) -> tuple[int, Reason]:
    """Like :func:`parse_amount`, for a spending limit: excess precision is rounded down instead of rejected."""
    units, reason = parse_units(text, MAX_TEXT, 10 ** (2 * MAX_TEXT))
    decimals = instrument.price_decimals + instrument.quantity_decimals
    budget = units // (10 ** (MAX_TEXT - decimals) * instrument.tick_size * instrument.lot_size)
    if budget > MAX_INT64:
        return 0, Reason.QUANTITY_OVERFLOW
    return budget, reason or (Reason.NONE if budget else Reason.QUANTITY_ZERO)


def parse_units(text: str, decimals: int, most: int) -> tuple[int, Reason]:
    """Parse a number of at most ``most`` units of 10^-decimals; errors use the QUANTITY reasons."""
    return _parse(text, decimals, 1, _QUANTITY, most)


def format_price(instrument: Instrument, ticks: int) -> str:
    """A price with all decimals of the instrument."""
    return format_units(ticks * instrument.tick_size, instrument.price_decimals)


def format_quantity(instrument: Instrument, lots: int) -> str:
    """A quantity with all decimals of the instrument."""
    return format_units(lots * instrument.lot_size, instrument.quantity_decimals)


def format_amount(instrument: Instrument, amount: int) -> str:
    """Format a notional in ticks times lots, with the price's decimals plus the quantity's."""
    units = amount * instrument.tick_size * instrument.lot_size
    return format_units(units, instrument.price_decimals + instrument.quantity_decimals)


def format_redemption_price(price: int, currency_decimals: int) -> str:
    """A redemption's price with the decimals of its currency, or with more if it needs them."""
    decimals = currency_decimals
    while price % 10 ** (REDEMPTION_DECIMALS - decimals):
        decimals += 1
    return format_units(price // 10 ** (REDEMPTION_DECIMALS - decimals), decimals)


def mark_decimals(instrument: Instrument) -> int:
    """The decimals of a contract's mark price, which need not be on a tick: 8 as at Binance, or the price's if more."""
    return max(instrument.price_decimals, MIN_MARK_DECIMALS)


def marks_per_tick(instrument: Instrument) -> int:
    """The tick size, in units of a mark price's last decimal."""
    scale: int = 10 ** (mark_decimals(instrument) - instrument.price_decimals)
    return instrument.tick_size * scale


def format_mark(instrument: Instrument, mark: int) -> str:
    """A mark price with all its decimals."""
    return format_rare_units(mark, mark_decimals(instrument))


def format_entry_price(instrument: Instrument, cost: int, cost_decimals: int, lots: int) -> str:
    """The average entry price, truncated to a mark price's decimals; 0 if it is negative or there are no lots.

    ``cost`` is the total cost of the lots, in units of 10^-``cost_decimals``.
    """
    dividend = cost * 10 ** (mark_decimals(instrument) + instrument.quantity_decimals)
    divisor = lots * instrument.lot_size * 10**cost_decimals
    return format_mark(instrument, max(dividend // divisor, 0) if lots else 0)


#: Parsers and formatters by unit, for values whose unit comes from a table, such as rules and limits.
PARSERS: Final = {Unit.TICKS: parse_price, Unit.LOTS: parse_quantity, Unit.AMOUNT: parse_amount}
FORMATTERS: Final = {Unit.TICKS: format_price, Unit.LOTS: format_quantity, Unit.AMOUNT: format_amount}


def format_fee(instrument: Instrument, millionths: int) -> str:
    """Format a fee in millionths of a tick times a lot, with a notional's decimals, or more if it needs them."""
    decimals = instrument.price_decimals + instrument.quantity_decimals
    return format_millionths(millionths * instrument.tick_size * instrument.lot_size, decimals)


def format_millionths(millionths: int, decimals: int) -> str:
    """Millionths of 10^-decimals, with at least these decimals: 1500000 at 2 decimals is ``"0.015"``."""
    units, rest = divmod(abs(millionths), 10**6)
    text = format_units(units, decimals)
    if rest:
        if not decimals:
            text += "."
        text += f"{rest:06}".rstrip("0")
    return f"-{text}" if millionths < 0 else text


def format_average(instrument: Instrument, amount: int, lots: int) -> str:
    """The average price of trades, with two more decimals than the instrument's prices; "" if ``lots`` is 0.

    ``amount`` is the trades' total notional, in ticks times lots, and ``lots`` is their total quantity.
    """
    if not lots:
        return ""
    # Round half up.
    units = (200 * amount * instrument.tick_size + lots) // (2 * lots)
    return format_units(units, instrument.price_decimals + 2)


def average_places(instrument: Instrument) -> int:
    """The most decimals that :func:`format_avg_px` adds to those of a price."""
    return max(_AVERAGE_DECIMALS - instrument.price_decimals, 2)


def format_avg_px(instrument: Instrument, notional: int, lots: int) -> str:
    """The average price of an order's fills, with at least the decimals of a price.

    The quotient rarely terminates, so it is rounded half to even: at ten decimals, or at the price's decimals plus two
    if that is more.
    """
    decimals = instrument.price_decimals
    units, rest = divmod(notional * instrument.tick_size, lots)
    if not rest:
        return format_units(units, decimals)
    more = average_places(instrument)
    units, rest = divmod(notional * instrument.tick_size * 10**more, lots)
    units += 2 * rest + units % 2 > lots
    while more and not units % 10:
        units, more = units // 10, more - 1
    return format_units(units, decimals + more)


def format_offset(instrument: Instrument, ticks: int) -> str:
    """The decimal string of a peg's offset, which may be below 0; "" for 0."""
    return format_price(instrument, ticks) if ticks else ""


def format_trail(instrument: Instrument, distance: int) -> str:
    """Format a trailing distance: ticks if positive, hundredths of a percent if negative; "" for 0."""
    if distance < 0:
        return f"{format_units(-distance, 2)}%"
    return format_price(instrument, distance) if distance else ""


def format_rare_units(units: int, decimals: int) -> str:
    """Format ``units`` of 10^-decimals without caching: 12345 at 2 decimals is ``"123.45"``."""
    # Below, ``digits[:-0]`` would be empty.
    if not decimals:
        return str(units)
    # The width of ``zfill`` includes the sign.
    digits = str(units).zfill(decimals + 1 + (units < 0))
    return f"{digits[:-decimals]}.{digits[-decimals:]}"


#: The cached variant, for values that recur.  One-off values, such as balances, would only evict useful entries.
format_units: Final = lru_cache(maxsize=_REMEMBERED)(format_rare_units)


def _parse(
    text: str, decimals: int, step: int, reasons: tuple[Reason, ...], most: int = MAX_INT64
) -> tuple[int, Reason]:
    # Check the length before the cache, so that long texts cannot bloat it.
    return _parse_short(text, decimals, step, reasons, most) if len(text) <= MAX_TEXT else (0, reasons[0])


# Orders that arrive close together use few distinct prices and quantities.
@lru_cache(maxsize=_REMEMBERED)
def _parse_short(text: str, decimals: int, step: int, reasons: tuple[Reason, ...], most: int) -> tuple[int, Reason]:
    malformed, too_precise, zero, negative, off_step, overflow = reasons
    number = _split(text)
    if number is None:
        return 0, malformed
    whole, fraction = number
    # Trailing zeros have been stripped, so 1.50 is a valid price with one decimal.
    if len(fraction) > decimals:
        return 0, too_precise
    units = int(whole + fraction.ljust(decimals, "0"))
    if not units:
        return 0, zero
    # After the check for zero, because -0 is zero.
    if text[0] == "-":
        return 0, negative
    steps, rest = divmod(units, step)
    if rest:
        return 0, off_step
    return (0, overflow) if steps > most else (steps, Reason.NONE)


def _split(text: str) -> tuple[str, str] | None:
    """The digits before the point, and those after it without trailing zeros; None if malformed."""
    if not text.isascii():  # isdigit() alone would accept digits of other scripts
        return None
    whole, point, fraction = text.removeprefix("-").partition(".")
    if not whole.isdigit() or (point and not fraction.isdigit()):
        return None
    return whole, fraction.rstrip("0")
