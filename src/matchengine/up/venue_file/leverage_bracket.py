"""Turns a saved response of Binance's ``leverageBracket`` into the ``brackets`` of a venue file."""

from decimal import Decimal
from math import ceil
from pathlib import Path
from typing import Annotated, Any, Final

import msgspec

from matchengine.exchange.types import WHOLE_RATE
from matchengine.util.decoded_types import prepared
from matchengine.util.user_files import read_text

_MAX_BYTES: Final = 64 * 1024 * 1024
_SAVE: Final = "save the response of /fapi/v1/leverageBracket unchanged"


class _Bracket(msgspec.Struct, rename="camel"):
    notional_cap: int
    initial_leverage: int
    maint_margin_ratio: Annotated[float, msgspec.Meta(ge=0, le=1)]


class _Contract(msgspec.Struct):
    symbol: str
    brackets: list[_Bracket]


def saved_brackets(path: Path, symbol: str) -> list[dict[str, Any]]:
    """The brackets of a contract, from the response for that contract or for all; raises ValueError."""
    try:
        text = read_text(path, _MAX_BYTES)
        # Not strict, because ccxt returns the numbers as texts.
        response = msgspec.json.decode(text, type=prepared(list[_Contract] | _Contract), strict=False)
    except (msgspec.DecodeError, RecursionError) as error:
        raise ValueError(f"{path} is not a leverageBracket: {error}; {_SAVE}") from None
    for contract in response if isinstance(response, list) else [response]:
        if contract.symbol == symbol:
            return [*map(_keys_of, contract.brackets)]
    raise ValueError(f"{path} has no symbol {symbol}; save the response for ?symbol={symbol}")


def _keys_of(bracket: _Bracket) -> dict[str, Any]:
    return {
        "cap": str(bracket.notional_cap),
        "max_leverage": bracket.initial_leverage,
        "maintenance_rate": ceil(Decimal(str(bracket.maint_margin_ratio)) * WHOLE_RATE),
    }
