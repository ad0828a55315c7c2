"""Turns a pair or a contract of a saved response of Binance's ``exchangeInfo`` into keys of a venue file.

Rules of this file.  No filter is left out silently: it becomes keys, or the file is refused.  A limit that the exchange
cannot hold exactly is moved inwards, so that it never accepts more than Binance's.
"""

import difflib
import re
from collections.abc import Collection
from decimal import Decimal
from pathlib import Path
from typing import Any, Final, NamedTuple

import msgspec

from matchengine.exchange.futures.contracts import MARKET_BOUND_PERCENT
from matchengine.exchange.types import MAX_INT64
from matchengine.gateways.web.market.market_tickers import AVERAGE_MINUTES
from matchengine.gateways.web.market.markets import MAX_WITHOUT_RULE
from matchengine.gateways.web.server.numbers import EXACT, ZERO, plain
from matchengine.gateways.web.server.strict import MAX_ICEBERG_PARTS
from matchengine.util.decoded_types import prepared
from matchengine.util.user_files import read_text

#: The response for all pairs lists hundreds of permissions for each, and may be saved indented and in UTF-16.
_MAX_BYTES: Final = 512 * 1024 * 1024
_DECIMAL: Final = re.compile(r"[0-9]{1,20}(\.[0-9]{1,18})?")
_SAVE: Final = (
    "save the response of /api/v3/exchangeInfo unchanged, as `curl -o FILE` does, "
    "or for a contract the response of /fapi/v1/exchangeInfo"
)
#: The filters that are one count, each with its field and its key.
_COUNTS: Final = {
    "MAX_NUM_ORDERS": ("maxNumOrders", "max_num_orders"),
    "MAX_NUM_ALGO_ORDERS": ("maxNumAlgoOrders", "max_num_algo_orders"),
    "MAX_NUM_ORDER_LISTS": ("maxNumOrderLists", "max_num_order_lists"),
    "MAX_NUM_ORDER_AMENDS": ("maxNumOrderAmends", "max_num_order_amends"),
}
_ENFORCED: Final = (
    "PRICE_FILTER",
    "LOT_SIZE",
    "MARKET_LOT_SIZE",
    "NOTIONAL",
    "MIN_NOTIONAL",
    "PERCENT_PRICE",
    "PERCENT_PRICE_BY_SIDE",
    "ICEBERG_PARTS",
    "TRAILING_DELTA",
    *_COUNTS,
)
_ENFORCED_IN_CONTRACTS: Final = (
    "PRICE_FILTER",
    "LOT_SIZE",
    "MARKET_LOT_SIZE",
    "MIN_NOTIONAL",
    "PERCENT_PRICE",
    "MAX_NUM_ORDERS",
    "POSITION_RISK_CONTROL",
)


class _Pair(msgspec.Struct, rename="camel"):
    symbol: str = ""
    base_asset: str = ""
    quote_asset: str = ""
    base_asset_precision: int = 8
    quote_asset_precision: int = 8
    filters: list[dict[str, Any]] = []
    #: Only futures have these.
    margin_asset: str = ""
    contract_type: str = "PERPETUAL"
    quote_precision: int = 8
    price_precision: int = 0
    quantity_precision: int = 0
    market_take_bound: str = "1"


class _Response(_Pair):
    """It has ``symbols``, or the WebSocket API's ``result``, or an error's ``msg``, or is one pair itself."""

    symbols: list[_Pair] = []
    exchange_filters: list[dict[str, Any]] = []
    result: _Response | None = None
    msg: str = ""


class SavedPair(NamedTuple):
    """The ``keys`` of an instrument's or a contract's table, and the ``decimals`` of its assets."""

    keys: dict[str, Any]
    decimals: dict[str, int]


class SavedExchangeInfo:
    """The response in the file at ``path``.  The constructor and the methods raise ValueError."""

    def __init__(self, path: Path) -> None:
        self._path = path
        try:
            response = msgspec.json.decode(read_text(path, _MAX_BYTES), type=prepared(_Response))
        except (msgspec.DecodeError, RecursionError) as error:
            raise ValueError(f"{path} is not an exchangeInfo: {error}; {_SAVE}") from None
        response = response.result or response
        if response.msg:
            raise ValueError(f"{path} holds the error {response.msg[:200]!r} instead of an exchangeInfo")
        self._pairs = {pair.symbol: pair for pair in (response, *response.symbols) if pair.symbol}
        if not self._pairs:
            raise ValueError(f"{path} has no symbols; {_SAVE}")
        self._is_of_futures = any(pair.margin_asset for pair in self._pairs.values())
        self._exchange_filters = response.exchange_filters

    def _find(self, symbol: str, remedy: str) -> _Pair:
        if symbol in self._pairs:
            return self._pairs[symbol]
        if close := difflib.get_close_matches(symbol.upper(), self._pairs, n=1, cutoff=0.8):
            remedy = f"did you mean {close[0]}?"
        raise ValueError(f"{self._path} has no symbol {symbol}; {remedy}")

    def contract(self, symbol: str) -> SavedPair:
        """The perpetual contract with this symbol."""
        if not self._is_of_futures:
            raise ValueError(f"{self._path} is the exchangeInfo of spot, and this is a contract; {_SAVE}")
        contract = self._find(symbol, "name the contract as Binance does")
        try:
            filters = _Filters([*contract.filters, *self._exchange_filters], _ENFORCED_IN_CONTRACTS)
            _check_contract(contract, filters)
            return SavedPair(_keys_of_contract(contract, filters), {contract.margin_asset: contract.quote_precision})
        except ValueError as error:
            raise ValueError(f"{symbol} in {self._path}: {error}") from None

    def pair(self, symbol: str) -> SavedPair:
        """The pair with this symbol."""
        if self._is_of_futures:
            raise ValueError(f"{self._path} is the exchangeInfo of futures, and this is a spot market; {_SAVE}")
        pair = self._find(symbol, f"save the response for ?symbol={symbol}")
        try:
            if not (pair.base_asset and pair.quote_asset):
                raise ValueError(f"baseAsset or quoteAsset is missing; {_SAVE}")
            keys = _keys_of(_Filters([*pair.filters, *self._exchange_filters], _ENFORCED))
        except ValueError as error:
            raise ValueError(f"{symbol} in {self._path}: {error}") from None
        assets = {"base": pair.base_asset, "quote": pair.quote_asset}
        decimals = {pair.base_asset: pair.base_asset_precision, pair.quote_asset: pair.quote_asset_precision}
        return SavedPair(assets | keys, decimals)


class _Filters:
    """The filters of one pair, by their names."""

    def __init__(self, rows: list[dict[str, Any]], enforced: Collection[str]) -> None:
        self._rows = {str(row.get("filterType")): row for row in rows}
        for name, row in self._rows.items():
            if name not in enforced:
                raise _unenforced(name[:40])
            if row.get("positionControlSide", "NONE") != "NONE":
                raise _unenforced(f"{name} with another positionControlSide than NONE")
            if row.get("avgPriceMins", AVERAGE_MINUTES) != AVERAGE_MINUTES:
                raise _unenforced(f"{name} with another avgPriceMins than {AVERAGE_MINUTES}")

    def __contains__(self, name: str) -> bool:
        return name in self._rows

    def number(self, name: str, field: str) -> Decimal:
        """A field of a filter, which must be there."""
        text = str(self._rows.get(name, {}).get(field))
        if not _DECIMAL.fullmatch(text):
            raise ValueError(f"{field} of {name} is missing, or is not a decimal number; {_SAVE}")
        return Decimal(text)

    def step(self, name: str, field: str) -> Decimal:
        """A tick or a lot, without which the exchange cannot list a pair."""
        if not (step := self.number(name, field)):
            raise ValueError(f"{field} of {name} is 0, but every market here has a step; write one into that file")
        return step


def _unenforced(what: str) -> ValueError:
    return ValueError(f"this venue cannot enforce the filter {what}; to test without it, delete it from that file")


def _keys_of(filters: _Filters) -> dict[str, Any]:
    tick = filters.step("PRICE_FILTER", "tickSize")
    lot = filters.step("LOT_SIZE", "stepSize")
    min_amount = ZERO
    max_amount = ZERO
    if "NOTIONAL" in filters:
        min_amount = filters.number("NOTIONAL", "minNotional")
        max_amount = filters.number("NOTIONAL", "maxNotional")
    if "MIN_NOTIONAL" in filters:
        min_amount = max(min_amount, filters.number("MIN_NOTIONAL", "minNotional"))
    amount_step = EXACT.multiply(tick, lot)
    max_quantity = _maximum(filters.number("LOT_SIZE", "maxQty"), lot)
    return {
        "tick": _text(tick),
        "lot": _text(lot),
        "low_price": _minimum(filters.number("PRICE_FILTER", "minPrice"), tick),
        "high_price": _maximum(filters.number("PRICE_FILTER", "maxPrice"), tick),
        "min_quantity": _minimum(filters.number("LOT_SIZE", "minQty"), lot),
        "max_quantity": max_quantity,
        "min_amount": _minimum(min_amount, amount_step),
        "max_amount": _maximum(max_amount, amount_step),
        "strict": {"market_max_quantity": _market_maximum(filters) or max_quantity} | _band(filters) | _counts(filters),
    }


def _check_contract(contract: _Pair, filters: _Filters) -> None:
    if not contract.contract_type.endswith("PERPETUAL"):
        raise ValueError(f"contractType is {contract.contract_type[:40]!r}, and all contracts here are perpetual")
    if filters.number("LOT_SIZE", "minQty") > filters.step("LOT_SIZE", "stepSize"):
        raise ValueError("minQty of LOT_SIZE is above stepSize, which this venue cannot enforce; lower it in that file")
    bound = contract.market_take_bound
    if not _DECIMAL.fullmatch(bound) or Decimal(bound) * 100 < MARKET_BOUND_PERCENT:
        raise _unenforced(f"marketTakeBound {bound[:40]!r}, which is not at least {MARKET_BOUND_PERCENT} %")


def _keys_of_contract(contract: _Pair, filters: _Filters) -> dict[str, Any]:
    tick = filters.step("PRICE_FILTER", "tickSize")
    lot = filters.step("LOT_SIZE", "stepSize")
    max_quantity = _maximum(filters.number("LOT_SIZE", "maxQty"), lot)
    strict = {
        "market_max_quantity": _market_maximum(filters) or max_quantity,
        "price_precision": contract.price_precision,
        "quantity_precision": contract.quantity_precision,
        **_band(filters),
    }
    if "MAX_NUM_ORDERS" in filters:
        strict["max_num_orders"] = int(filters.number("MAX_NUM_ORDERS", "limit"))
    keys = {
        "asset": contract.margin_asset,
        "tick": _text(tick),
        "lot": _text(lot),
        "low_price": _minimum(filters.number("PRICE_FILTER", "minPrice"), tick),
        "high_price": _maximum(filters.number("PRICE_FILTER", "maxPrice"), tick),
        "max_quantity": max_quantity,
        "strict": strict,
    }
    if "MIN_NOTIONAL" in filters:
        keys["min_notional"] = _text(filters.number("MIN_NOTIONAL", "notional"))
    return keys


def _market_maximum(filters: _Filters) -> str:
    """The largest market order, or "" if that is the largest of all orders."""
    if "MARKET_LOT_SIZE" not in filters:
        return ""
    for field in ("minQty", "stepSize"):
        if filters.number("MARKET_LOT_SIZE", field) > filters.number("LOT_SIZE", field):
            raise _unenforced(f"MARKET_LOT_SIZE with a larger {field} than LOT_SIZE has")
    maximum = filters.number("MARKET_LOT_SIZE", "maxQty")
    return _text(maximum) if maximum else ""


def _band(filters: _Filters) -> dict[str, str]:
    keys = {}
    for side in ("bid", "ask"):
        for direction, tightest in ("Down", max), ("Up", min):
            fields = {
                "PERCENT_PRICE": f"multiplier{direction}",
                "PERCENT_PRICE_BY_SIDE": f"{side}Multiplier{direction}",
            }
            multipliers = [filters.number(name, field) for name, field in fields.items() if name in filters]
            if multipliers:
                keys[f"{side}_multiplier_{direction.lower()}"] = _text(tightest(multipliers))
    return keys


def _counts(filters: _Filters) -> dict[str, int]:
    keys = {key: int(filters.number(name, field)) for name, (field, key) in _COUNTS.items() if name in filters}
    if "ICEBERG_PARTS" in filters:
        keys["max_iceberg_parts"] = min(int(filters.number("ICEBERG_PARTS", "limit")), MAX_ICEBERG_PARTS)
    if "TRAILING_DELTA" in filters:
        for bound, tightest in ("min", max), ("max", min):
            deltas = [filters.number("TRAILING_DELTA", f"{bound}Trailing{place}Delta") for place in ("Above", "Below")]
            keys[f"{bound}_trailing_delta"] = int(tightest(deltas))
    return keys


def _minimum(value: Decimal, step: Decimal) -> str:
    """The first multiple of a step that is above 0, and not below a value."""
    steps, rest = EXACT.divmod(value, step)
    return _text(EXACT.multiply(max(1, int(steps) + bool(rest)), step))


def _maximum(value: Decimal, step: Decimal) -> str:
    """The last multiple of a step that fits 64 bits, and is not above a value.  A value of 0 is no limit."""
    steps = int(EXACT.divide_int(value or MAX_WITHOUT_RULE, step))
    return _text(EXACT.multiply(min(steps, MAX_INT64), step))


def _text(value: Decimal) -> str:
    return plain(value.normalize(EXACT))
