"""Position arithmetic, which the kernel also calls for rare operations: busts, and changes of tick size or lot size."""

from typing import Final

from msgspec.structs import replace

from matchengine.exchange import levels
from matchengine.exchange.instruments import Ratios
from matchengine.exchange.queries import Position
from matchengine.exchange.types import MAX_INT64, WHOLE_RATE, Side, Unit

#: The largest sum that a conversion to other units may produce.  It leaves headroom for any possible number of trades.
_MAX_SUM: Final = 2**160 - 1
#: The unit and the maximum of the fields that a change of tick size or lot size converts.  ``fees`` is converted
#: separately, because of its rounding, and fees paid in assets need no conversion.
_FIELDS: Final = {
    "bought": (Unit.LOTS, _MAX_SUM),
    "bought_amount": (Unit.AMOUNT, _MAX_SUM),
    "sold": (Unit.LOTS, _MAX_SUM),
    "sold_amount": (Unit.AMOUNT, _MAX_SUM),
    "max_order_quantity": (Unit.LOTS, MAX_INT64),
    "max_order_amount": (Unit.AMOUNT, MAX_INT64),
    "max_position": (Unit.LOTS, MAX_INT64),
}


def booked(
    old: Position, side: int, lots: int, notional: int, exact_fee: int, quote_fee: int, base_fee: int
) -> Position:
    """The position after a fill; ``exact_fee`` is in millionths of a tick times a lot."""
    if side == Side.BUY:
        sums = {"bought": old.bought + lots, "bought_amount": old.bought_amount + notional}
    else:
        sums = {"sold": old.sold + lots, "sold_amount": old.sold_amount + notional}
    if old.has_base_fees:
        sums["base_fees"] = old.base_fees + base_fee
    return replace(old, quote_fees=old.quote_fees + quote_fee, **sums, **_rounded(old.exact_fees + exact_fee))


def unbooked(
    old: Position, side: int, lots: int, notional: int, exact_fee: int, quote_fee: int, base_fee: int
) -> Position:
    """The position with a fill removed; unchanged if a quantity, a notional or ``exact_fees`` would become negative."""
    new = booked(old, side, -lots, -notional, -exact_fee, -quote_fee, -base_fee)
    return new if min(new.bought, new.bought_amount, new.sold, new.sold_amount, new.exact_fees) >= 0 else old


def converted(old: Position, units: Ratios, level: int) -> Position | None:
    """The position converted to other ticks and lots; None if a value would be fractional or too large."""
    up, down = units
    numbers = {}
    for name, (unit, most) in _FIELDS.items():
        numbers[name], rest = divmod(getattr(old, name) * up[unit], down[unit])
        if rest or numbers[name] > most:
            return None
    exact_fees, rest = divmod(old.exact_fees * up[Unit.AMOUNT], down[Unit.AMOUNT])
    new = replace(old, **numbers, **_rounded(exact_fees))
    return None if rest or new.fees > _MAX_SUM or (new.fee_rounding and level < levels.RUNNING_FEES) else new


def _rounded(exact_fees: int) -> dict[str, int]:
    return {"fees": -(-exact_fees // WHOLE_RATE), "fee_rounding": -exact_fees % WHOLE_RATE}
