"""The formats of decimal columns.  Each has the texts of a function in :mod:`matchengine.exchange.decimals`."""

from math import gcd
from typing import Final

from matchengine.exchange import decimals
from matchengine.exchange.codec import Attributes
from matchengine.exchange.instruments import Instrument
from matchengine.exchange.types import WHOLE_RATE
from matchengine.venue.decoder.cells import DecimalFormat, Formula
from matchengine.venue.typed_records import NamedAsset

#: The places of the millionths in which a booked fee is exact.
_FEE_PLACES: Final = 6


def units(step: int, places: int) -> DecimalFormat:
    """A number of steps of 10^-places."""
    return DecimalFormat(
        lambda count, _: decimals.format_rare_units(count * step, places), Formula.SUM, step, 0, places
    )


def price(instrument: Instrument) -> DecimalFormat:
    """Ticks."""
    return units(instrument.tick_size, instrument.price_decimals)


def quantity(instrument: Instrument) -> DecimalFormat:
    """Lots."""
    return units(instrument.lot_size, instrument.quantity_decimals)


def notional(instrument: Instrument) -> DecimalFormat:
    """Ticks times lots."""
    return units(instrument.tick_size * instrument.lot_size, instrument.price_decimals + instrument.quantity_decimals)


def mark(instrument: Instrument) -> DecimalFormat:
    """A mark price."""
    return units(1, decimals.mark_decimals(instrument))


def money(asset: NamedAsset) -> DecimalFormat:
    """The smallest units of an asset."""
    return units(1, asset.decimals)


def average_price(instrument: Instrument) -> DecimalFormat:
    """A notional, and its lots."""

    def text(amount: int, lots: int) -> str:
        return decimals.format_avg_px(instrument, amount, lots)

    more = decimals.average_places(instrument)
    factor = instrument.tick_size * 10**more
    return DecimalFormat(text, Formula.ROUNDED, factor, 1, instrument.price_decimals + more, more)


def booked_fee(instrument: Instrument, sign: int) -> DecimalFormat:
    """A fee in ticks times lots, and the millionths by which it was rounded up.  ``sign`` is -1 for a refund."""

    def text(fee: int, rounding: int) -> str:
        return decimals.format_fee(instrument, sign * (fee * WHOLE_RATE - rounding))

    whole = notional(instrument)
    step = sign * whole.factor
    return DecimalFormat(text, Formula.SUM, step * WHOLE_RATE, -step, whole.places + _FEE_PLACES, _FEE_PLACES)


def entry_price(instrument: Instrument, asset: NamedAsset) -> DecimalFormat:
    """The cost of a position in an asset, and its lots."""

    def text(cost: int, lots: int) -> str:
        return decimals.format_entry_price(instrument, cost, asset.decimals, lots)

    places = decimals.mark_decimals(instrument)
    factor = 10 ** (places + instrument.quantity_decimals)
    divisor = instrument.lot_size * 10**asset.decimals
    common = gcd(factor, divisor)
    return DecimalFormat(text, Formula.TRUNCATED, factor // common, divisor // common, places)


def trail(instrument: Instrument) -> DecimalFormat:
    """A trailing distance, and its unit."""

    def text(distance: int, unit: int) -> str:
        return decimals.format_trail(instrument, Attributes(trail=unit, stop_price=distance).signed_trail)

    return DecimalFormat(text)
