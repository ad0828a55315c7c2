"""Reads the keys ``strict`` of a venue file: that of ``[venue]``, and those of its instruments and contracts."""

import re
from collections.abc import Callable, Mapping
from decimal import Decimal
from typing import Final

from msgspec.structs import replace

from matchengine.exchange.layout import MAX_DECIMALS
from matchengine.gateways.web.market.markets import PERPETUAL
from matchengine.gateways.web.server.strict import MAX_ICEBERG_PARTS, MarketFilters, StrictRules
from matchengine.gateways.web.spot.order_requests import MAX_TRAILING_DELTA
from matchengine.up.venue_file.tables import TomlTable

#: The keys that set a bound of the price band for both sides, each with the keys for one side.
FOR_BOTH_SIDES: Final = {key: (f"bid_{key}", f"ask_{key}") for key in ("multiplier_down", "multiplier_up")}

_RATES: Final = ("orders_per_10s", "orders_per_day", "weight_per_minute")
_MAX_COUNT: Final = 1_000_000_000
_DECIMAL: Final = re.compile(r"[0-9]{1,20}(\.[0-9]{1,20})?")


def read_strict(top: TomlTable) -> StrictRules | None:
    """The rules of a file's web gateway; None unless it is strict."""
    venue = top.table("venue")
    tables = {each.name: each for each in top.tables("instruments")}
    tables |= {each.name + PERPETUAL: each for each in top.tables("contracts")}
    markets = {symbol: each for symbol, each in tables.items() if "strict" in each}
    if not venue.is_wanted("strict", is_usual=False):
        for market in markets.values():
            if market.is_written("strict"):
                raise market.mistake("strict", "has no effect; add strict = true to [venue]")
        return None
    table = venue.options("strict")
    table.allow(*_RATES, "idempotent", "as_binance", *_FILTERS)
    defaults = _filters(table, MarketFilters())
    by_symbol = {}
    for symbol, market in markets.items():
        overrides = market.table("strict")
        overrides.allow(*_FILTERS)
        by_symbol[symbol] = _filters(overrides, defaults)
    rates = {key: _count(table, key) for key in _RATES if key in table}
    return StrictRules(
        **rates,
        is_idempotent=table.flag("idempotent", True),
        as_binance=table.flag("as_binance", False),
        filters=defaults,
        by_symbol=by_symbol,
    )


def _filters(table: TomlTable, defaults: MarketFilters) -> MarketFilters:
    given: dict[str, int | str] = {}
    for key, read in _FILTERS.items():
        if key in table:
            fields = FOR_BOTH_SIDES.get(key, [key])
            given |= dict.fromkeys(fields, read(table, key))
    found = replace(defaults, **given)
    if found.min_trailing_delta > found.max_trailing_delta:
        rule = f"min_trailing_delta {found.min_trailing_delta} is above max_trailing_delta {found.max_trailing_delta}"
        raise table.mistake("", rule)
    return found


def _count(table: TomlTable, key: str) -> int:
    return table.whole(key, 0, _MAX_COUNT)


def _iceberg_parts(table: TomlTable, key: str) -> int:
    return table.whole(key, 1, MAX_ICEBERG_PARTS)


def _trailing_delta(table: TomlTable, key: str) -> int:
    return table.whole(key, 1, MAX_TRAILING_DELTA, unit=" of basis points")


def _precision(table: TomlTable, key: str) -> int:
    return table.whole(key, 0, MAX_DECIMALS, unit=" of decimals")


def _positive_decimal(table: TomlTable, key: str) -> str:
    text = table.decimal(key)
    if not _DECIMAL.fullmatch(text) or Decimal(text) == 0:
        raise table.wrong(key, 'is not a decimal number above 0, such as "0.5"')
    return text


def _multiplier_down(table: TomlTable, key: str) -> str:
    text = _positive_decimal(table, key)
    if Decimal(text) > 1:
        raise table.wrong(key, "is above 1, so no order at the average price would pass")
    return text


def _multiplier_up(table: TomlTable, key: str) -> str:
    text = _positive_decimal(table, key)
    if Decimal(text) < 1:
        raise table.wrong(key, "is below 1, so no order at the average price would pass")
    return text


#: The reader of each filter's key.  The keys for both sides come first, so that a key for one side overrides them.
_FILTERS: Final[Mapping[str, Callable[[TomlTable, str], int | str]]] = {
    "multiplier_down": _multiplier_down,
    "multiplier_up": _multiplier_up,
    "market_max_quantity": _positive_decimal,
    "bid_multiplier_down": _multiplier_down,
    "bid_multiplier_up": _multiplier_up,
    "ask_multiplier_down": _multiplier_down,
    "ask_multiplier_up": _multiplier_up,
    "max_iceberg_parts": _iceberg_parts,
    "min_trailing_delta": _trailing_delta,
    "max_trailing_delta": _trailing_delta,
    "max_num_orders": _count,
    "max_num_algo_orders": _count,
    "max_num_order_lists": _count,
    "max_num_order_amends": _count,
    "price_precision": _precision,
    "quantity_precision": _precision,
}
