"""The fields of ``NewOrder`` that are packed as its attributes, for all code that only passes them on."""

from __future__ import annotations

from typing import Final, NamedTuple

from matchengine.exchange.levels import ATTRIBUTE_FLAGS, HIDDEN_ORDERS, LINKED_ORDERS, ORDER_ATTRIBUTES
from matchengine.exchange.types import Unit


class Attribute(NamedTuple):
    """``level`` is the machine level that it needs; one with a ``unit`` is a decimal string."""

    level: int
    words: str
    unit: Unit = Unit.NONE


#: By their fields, the highest level first.
ATTRIBUTES: Final = {
    "take_profit": Attribute(ATTRIBUTE_FLAGS, "take-profit"),
    "activation_price": Attribute(ATTRIBUTE_FLAGS, "an activation price", Unit.TICKS),
    "amount": Attribute(ATTRIBUTE_FLAGS, "an amount in the place of a quantity", Unit.AMOUNT),
    "floating": Attribute(HIDDEN_ORDERS, "a floating order"),
    "trail": Attribute(LINKED_ORDERS, "a trail", Unit.TICKS),
    "peg": Attribute(LINKED_ORDERS, "a peg"),
    "peg_offset": Attribute(LINKED_ORDERS, "an offset", Unit.TICKS),
    "partner": Attribute(LINKED_ORDERS, "a partner"),
    "partner_text_id": Attribute(LINKED_ORDERS, "a partner"),
    "stop_price": Attribute(ORDER_ATTRIBUTES, "a stop price", Unit.TICKS),
    "display_quantity": Attribute(ORDER_ATTRIBUTES, "a display quantity", Unit.LOTS),
    "min_quantity": Attribute(ORDER_ATTRIBUTES, "a minimum quantity", Unit.LOTS),
    "expire_time": Attribute(ORDER_ATTRIBUTES, "an expire time"),
}
