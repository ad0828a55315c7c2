"""The fields of ``NewOrder`` that are packed as its attributes, for all code that only passes them on."""

from typing import Final

DECIMAL_ATTRIBUTES: Final = (
    "stop_price",
    "activation_price",
    "trail",
    "peg_offset",
    "amount",
    "display_quantity",
    "min_quantity",
)
ATTRIBUTES: Final = (*DECIMAL_ATTRIBUTES, "take_profit", "peg", "floating", "partner", "partner_text_id", "expire_time")
