"""The fields of ``NewOrder`` that are packed as its attributes, for all code that only passes them on."""

from typing import Final, NamedTuple

from matchengine.exchange.levels import ATTRIBUTE_FLAGS, HIDDEN_ORDERS, LINKED_ORDERS, ORDER_ATTRIBUTES


class Attribute(NamedTuple):
    """``level`` is the machine level that it needs, and ``words`` name it in messages."""

    level: int
    words: str
    is_decimal: bool = False


#: By their fields, the highest level first.
ATTRIBUTES: Final = {
    "take_profit": Attribute(ATTRIBUTE_FLAGS, "take-profit"),
    "activation_price": Attribute(ATTRIBUTE_FLAGS, "an activation price", is_decimal=True),
    "amount": Attribute(ATTRIBUTE_FLAGS, "an amount in the place of a quantity", is_decimal=True),
    "floating": Attribute(HIDDEN_ORDERS, "a floating order"),
    "trail": Attribute(LINKED_ORDERS, "a trailing stop", is_decimal=True),
    "peg": Attribute(LINKED_ORDERS, "a peg"),
    "peg_offset": Attribute(LINKED_ORDERS, "an offset", is_decimal=True),
    "partner": Attribute(LINKED_ORDERS, "a partner"),
    "partner_text_id": Attribute(LINKED_ORDERS, "a partner"),
    "stop_price": Attribute(ORDER_ATTRIBUTES, "a stop price", is_decimal=True),
    "display_quantity": Attribute(ORDER_ATTRIBUTES, "a display quantity", is_decimal=True),
    "min_quantity": Attribute(ORDER_ATTRIBUTES, "a minimum quantity", is_decimal=True),
    "expire_time": Attribute(ORDER_ATTRIBUTES, "an expire time"),
}
