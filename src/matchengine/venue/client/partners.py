"""Orders of which one cancels the other."""

from __future__ import annotations

from matchengine.errors import RefusedError
from matchengine.exchange.client_ids import MAX_TEXT_ID, number_of


def partner_number(text_id: str) -> int:
    """The ``partner`` of a new order that names the order with this client id; RefusedError if it cannot be one."""
    number = number_of(text_id)
    if not number:
        rule = f"1 to {MAX_TEXT_ID} printable ASCII characters without spaces"
        raise RefusedError(f"client order id: {text_id[: MAX_TEXT_ID + 1]!r} is not {rule}")
    return number
