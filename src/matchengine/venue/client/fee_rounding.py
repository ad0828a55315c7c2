"""Finds the terms under which rounding multiplies a fee, and words the warning.

The exchange rounds each order's fee up to a whole unit of the fee's asset, so the smallest order fares worst.  Fees are
not rounded up in a contract, nor in an instrument without assets.
"""

from collections.abc import Iterable, Mapping
from decimal import Decimal
from fractions import Fraction
from math import ceil
from typing import Any, Final, NamedTuple

from matchengine.exchange.layout import MAX_DECIMALS
from matchengine.exchange.types import WHOLE_RATE

#: The rules that decide how small an order can be.
SIZE_RULES: Final = ("min_quantity", "min_amount", "low_price", "high_price")
#: Real venues round a fee of a fraction of a cent up to a cent, and nobody minds a factor up to this one...
_MAX_FACTOR: Final = 10
#: ...unless the fee at least doubles, and then takes this part of the order or more.
_NOTICEABLE_PART: Final = Fraction(1, 100)


class FeeTerms(NamedTuple):
    """What decides how a spot market's fees are rounded.  Prices and quantities are decimal strings."""

    symbol: str
    tick: str
    lot: str
    #: The arguments of ``set_assets``.
    assets: Mapping[str, Any]
    #: By asset.
    decimals: Mapping[str, int]
    #: Those of ``SIZE_RULES`` that are set.
    rules: Mapping[str, Any]
    #: At which the market trades, or "" if that is not known.
    price: str


def rounding_warning(terms: FeeTerms, rates: Iterable[int | None]) -> str:
    """The warning, with its remedies, if rounding multiplies one of these rates in millionths; otherwise ""."""
    # A rebate is rounded down.
    rate = min((each for each in rates if each and each > 0), default=0)
    if not rate:
        return ""
    for side, smallest in _smallest_orders(terms):
        asset = terms.assets[side]
        unit = Fraction(1, 10 ** terms.decimals[asset])
        exact = smallest * rate / WHOLE_RATE
        is_noticeable = unit >= 2 * exact and unit >= smallest * _NOTICEABLE_PART
        if not (is_noticeable or unit > _MAX_FACTOR * exact):
            continue
        lot = Fraction(terms.lot)
        rule, step = ("min_quantity", lot) if side == "base" else ("min_amount", lot * Fraction(terms.tick))
        remedies = [f"set {rule} to {_text(_round_up(unit * WHOLE_RATE / rate, step))} or more"]
        if side == "base":
            remedies.insert(0, "set fee_mode to quote")
        if needed := next((each for each in range(MAX_DECIMALS + 1) if exact * 10**each >= 1), 0):
            remedies.append(f"use an asset with {needed} decimals instead of {terms.decimals[asset]}")
        return (
            f"{terms.symbol}: fees are rounded up to {_text(unit)} {asset} for each order, so an order for "
            f"{_text(smallest)} {asset} pays {_percent(unit / smallest)} instead of "
            f"{_percent(Fraction(rate, WHOLE_RATE))}; {', or '.join(remedies)}"
        )
    return ""


def _smallest_orders(terms: FeeTerms) -> list[tuple[str, Fraction]]:
    """For "base" and "quote", if fees are paid in that asset: the smallest order in it, as far as that is known."""
    tick = Fraction(terms.tick)
    lot = Fraction(terms.lot)
    min_quantity, min_amount, low_price, high_price = (Fraction(terms.rules.get(name) or 0) for name in SIZE_RULES)
    price = Fraction(terms.price or 0)
    quantity = max(lot, min_quantity)
    found = []
    if terms.assets.get("fee_mode") == "received":
        # The higher the price, the fewer lots reach the minimum notional.
        highest = price or high_price
        enough = _round_up(min_amount / highest, lot) if highest else lot
        found.append(("base", max(quantity, enough)))
    # Nearly every market allows a price of one tick, and hardly any trades there, so that alone is no cause to warn.
    if price or low_price or min_amount:
        found.append(("quote", max(quantity * max(tick, low_price, price), min_amount)))
    elif high_price:
        found.append(("quote", quantity * high_price))
    return found


def _round_up(value: Fraction, step: Fraction) -> Fraction:
    return ceil(value / step) * step


def _text(amount: Fraction) -> str:
    whole, fraction = divmod(ceil(amount * 10**MAX_DECIMALS), 10**MAX_DECIMALS)
    return f"{whole}.{fraction:0{MAX_DECIMALS}}".rstrip("0").rstrip(".")


def _percent(part: Fraction) -> str:
    return f"{Decimal(f'{float(100 * part):.6g}'):f} %"
