"""Instruments as the markets that clients of Binance know: two assets, and filters for prices and quantities."""

from __future__ import annotations

from decimal import Decimal
from itertools import pairwise
from typing import Any, Final

import msgspec

from matchengine.gateways.web.numbers import EXACT, plain
from matchengine.gateways.web.order_requests import ORDER_TYPES, SELF_TRADES
from matchengine.v1 import exchange_pb2 as pb

_SEPARATORS: Final = "-/_:"
#: Of ticks and of lots.
_MOST_UNITS: Final = 2**63 - 1
#: The maximum of a filter without a rule, and with one.  Clients with fixed-point numbers drop a market that has more:
#: nautilus_trader from 9.2e9 on in its builds with 64 bits, and from 1.7e13 on in the others.
_MOST_WITHOUT_RULE: Final = Decimal(9 * 10**9)
_MOST_WITH_RULE: Final = Decimal(9 * 10**12)
#: Clients know fewer phases.  Those in which orders are collected are a ``BREAK``.
_STATUSES: Final = {pb.PHASE_CONTINUOUS: "TRADING", pb.PHASE_CLOSED: "END_OF_DAY", pb.PHASE_HALTED: "HALT"}
STATUS_NAMES: Final = {name: name for name in ("BREAK", *_STATUSES.values())}


class Market(msgspec.Struct, frozen=True):
    """An instrument with its present ``status``, and its two assets."""

    symbol: str
    status: pb.InstrumentStatusResponse
    base: str
    quote: str
    base_decimals: int
    quote_decimals: int


def market_of(status: pb.InstrumentStatusResponse, quote: str) -> Market:
    """The market of an instrument.  One without assets is priced in ``quote``, unless its symbol names another."""
    listed, symbol, assets = status.instrument, status.instrument.symbol, status.instrument.assets
    if listed.HasField("assets"):
        return Market(symbol, status, assets.base, assets.quote, assets.base_decimals, assets.quote_decimals)
    return Market(symbol, status, *assets_of(symbol, quote), decimals(listed.lot_size), decimals(listed.tick_size))


def assets_of(symbol: str, quote: str) -> tuple[str, str]:
    """``BTC-EUR`` has both assets; ``BTCUSD`` and ``ACME`` are priced in ``quote``."""
    for separator in _SEPARATORS:
        base, found, rest = symbol.partition(separator)
        if found and base and rest:
            return base, rest
    return symbol.removesuffix(quote) or symbol, quote


def status_of(rules: pb.InstrumentRules) -> str:
    """Binance's word for the phase."""
    return _STATUSES.get(rules.phase, "BREAK")


def symbol_row(market: Market) -> dict[str, Any]:
    """A market in ``exchangeInfo``."""
    return {
        "symbol": market.symbol,
        "status": status_of(market.status.rules),
        "baseAsset": market.base,
        "baseAssetPrecision": market.base_decimals,
        "quoteAsset": market.quote,
        "quotePrecision": market.quote_decimals,
        "quoteAssetPrecision": market.quote_decimals,
        "baseCommissionPrecision": market.base_decimals,
        "quoteCommissionPrecision": market.quote_decimals,
        "orderTypes": [*ORDER_TYPES],
        "icebergAllowed": True,
        "ocoAllowed": True,
        "otoAllowed": False,
        "opoAllowed": False,
        "quoteOrderQtyMarketAllowed": True,
        "allowTrailingStop": True,
        "cancelReplaceAllowed": True,
        "amendAllowed": True,
        "pegInstructionsAllowed": True,
        "isSpotTradingAllowed": True,
        "isMarginTradingAllowed": False,
        "filters": _filters(market.status),
        "permissions": ["SPOT"],
        "permissionSets": [["SPOT"]],
        "defaultSelfTradePreventionMode": "NONE",
        "allowedSelfTradePreventionModes": [*SELF_TRADES],
    }


def _filters(status: pb.InstrumentStatusResponse) -> list[dict[str, Any]]:
    rules, listed, lot = status.rules, status.instrument, Decimal(status.instrument.lot_size)
    most_lots = min(_units(_most(rules.max_quantity), lot), _MOST_UNITS)
    return [
        {"filterType": "PRICE_FILTER", **_price_filter(Decimal(listed.tick_size), rules, status.last_price)},
        {
            "filterType": "LOT_SIZE",
            "minQty": rules.min_quantity or listed.lot_size,
            "maxQty": _text(max(most_lots, 1), lot),
            "stepSize": listed.lot_size,
        },
        {
            "filterType": "NOTIONAL",
            "minNotional": rules.min_amount or "0",
            "applyMinToMarket": True,
            "maxNotional": plain(_most(rules.max_amount)),
            "applyMaxToMarket": bool(rules.max_amount),
            "avgPriceMins": 0,
        },
    ]


def _price_filter(tick: Decimal, rules: pb.InstrumentRules, last_price: str) -> dict[str, str]:
    """Every price that passes is valid.

    Binance has one tick size for all prices.  Of a tick table this is the size at the last price, for the prices at
    which its multiples are valid.
    """
    low = _units(Decimal(rules.low_price or tick), tick)
    high = max(min(_units(_most(rules.high_price), tick), _MOST_UNITS), low)
    price = min(max(_units(Decimal(last_price or rules.reference_price or 0), tick), low), high)
    table = _tick_table(tick, rules)
    step = next(size for start, size in reversed(table) if start <= price)
    for (start, size), (end, _) in pairwise([*table, (high, 0)]):
        if step % size:
            low, high = (low, min(high, start)) if start > price else (max(low, end), high)
    ends = {"minPrice": -(-low // step) * step, "maxPrice": high // step * step, "tickSize": step}
    return {name: _text(ticks, tick) for name, ticks in ends.items()}


def _tick_table(tick: Decimal, rules: pb.InstrumentRules) -> list[tuple[int, int]]:
    """From which price on each step holds, both in ticks."""
    if rules.price_steps:
        entries = (entry.partition(":") for entry in rules.price_steps.split())
        return [(0, 1), *((_units(Decimal(start), tick), _units(Decimal(step), tick)) for start, _, step in entries)]
    zeros = range(1, len(str(_MOST_UNITS))) if rules.price_digits else ()
    return [(0, 1), *((10 ** (rules.price_digits + each - 1), 10**each) for each in zeros)]


def _most(rule: str) -> Decimal:
    return min(Decimal(rule), _MOST_WITH_RULE) if rule else _MOST_WITHOUT_RULE


def _units(value: Decimal, unit: Decimal) -> int:
    return int(EXACT.divide_int(value, unit))


def _text(units: int, unit: Decimal) -> str:
    return plain(EXACT.multiply(units, unit))


def decimals(step: str) -> int:
    """Those of a tick size or a lot size."""
    return len(step.partition(".")[2])
