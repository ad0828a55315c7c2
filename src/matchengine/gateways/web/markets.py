"""Instruments as the markets that clients of Binance know: two assets, and filters for prices and quantities."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final

import msgspec

from matchengine.gateways.web.order_requests import ORDER_TYPES
from matchengine.v1 import exchange_pb2 as pb

_SEPARATORS: Final = "-/_:"
#: What an exchange with 64-bit ticks and lots accepts if no rule says less.
_MOST: Final = 2**63 - 1
_SELF_TRADES: Final = ("NONE", "EXPIRE_TAKER", "EXPIRE_MAKER", "EXPIRE_BOTH", "DECREMENT")
#: Clients know fewer phases: orders are matched, collected, or not accepted.
_STATUSES: Final = {
    pb.PHASE_CONTINUOUS: "TRADING",
    pb.PHASE_PRE_OPEN: "BREAK",
    pb.PHASE_OPENING_AUCTION: "BREAK",
    pb.PHASE_CLOSING_AUCTION: "BREAK",
    pb.PHASE_VOLATILITY_AUCTION: "BREAK",
    pb.PHASE_CLOSED: "END_OF_DAY",
    pb.PHASE_HALTED: "HALT",
}


class Market(msgspec.Struct, frozen=True):
    """An instrument and its two assets."""

    symbol: str
    base: str
    quote: str
    tick_size: str
    lot_size: str
    base_decimals: int
    quote_decimals: int


def market_of(instrument: pb.Instrument, quote: str) -> Market:
    """The market of an instrument.  One without assets is priced in ``quote``, unless its symbol names another."""
    symbol, tick, lot, assets = instrument.symbol, instrument.tick_size, instrument.lot_size, instrument.assets
    if instrument.HasField("assets"):
        return Market(symbol, assets.base, assets.quote, tick, lot, assets.base_decimals, assets.quote_decimals)
    return Market(symbol, *assets_of(symbol, quote), tick, lot, _decimals(lot), _decimals(tick))


def assets_of(symbol: str, quote: str) -> tuple[str, str]:
    """``BTC-EUR`` has both assets; ``BTCUSD`` and ``ACME`` are priced in ``quote``."""
    for separator in _SEPARATORS:
        base, found, rest = symbol.partition(separator)
        if found and base and rest:
            return base, rest
    return symbol.removesuffix(quote) or symbol, quote


def exchange_info(markets: Iterable[tuple[Market, pb.InstrumentStatusResponse]], now_ms: int) -> dict[str, Any]:
    """The answer to ``exchangeInfo``."""
    return {
        "timezone": "UTC",
        "serverTime": now_ms,
        "rateLimits": [],
        "exchangeFilters": [],
        "symbols": [_symbol(market, status.rules) for market, status in markets],
    }


def _symbol(market: Market, rules: pb.InstrumentRules) -> dict[str, Any]:
    return {
        "symbol": market.symbol,
        "status": _STATUSES.get(rules.phase, "BREAK"),
        "baseAsset": market.base,
        "baseAssetPrecision": market.base_decimals,
        "quoteAsset": market.quote,
        "quotePrecision": market.quote_decimals,
        "quoteAssetPrecision": market.quote_decimals,
        "baseCommissionPrecision": market.base_decimals,
        "quoteCommissionPrecision": market.quote_decimals,
        "orderTypes": ORDER_TYPES,
        "icebergAllowed": True,
        "ocoAllowed": True,
        "otoAllowed": False,
        "quoteOrderQtyMarketAllowed": True,
        "allowTrailingStop": True,
        "cancelReplaceAllowed": True,
        "amendAllowed": True,
        "pegInstructionsAllowed": True,
        "isSpotTradingAllowed": True,
        "isMarginTradingAllowed": False,
        "filters": _filters(market, rules),
        "permissions": ["SPOT"],
        "permissionSets": [["SPOT"]],
        "defaultSelfTradePreventionMode": "NONE",
        "allowedSelfTradePreventionModes": _SELF_TRADES,
    }


def _filters(market: Market, rules: pb.InstrumentRules) -> list[dict[str, Any]]:
    price = {
        "minPrice": rules.low_price or market.tick_size,
        "maxPrice": rules.high_price or _largest(market.tick_size),
        "tickSize": market.tick_size,
    }
    lot = {
        "minQty": rules.min_quantity or market.lot_size,
        "maxQty": rules.max_quantity or _largest(market.lot_size),
        "stepSize": market.lot_size,
    }
    filters: list[dict[str, Any]] = [{"filterType": "PRICE_FILTER", **price}, {"filterType": "LOT_SIZE", **lot}]
    if rules.min_amount or rules.max_amount:
        notional = {"minNotional": rules.min_amount or "0", "maxNotional": rules.max_amount or str(_MOST)}
        filters.append(
            {
                "filterType": "NOTIONAL",
                **notional,
                "applyMinToMarket": True,
                "applyMaxToMarket": True,
                "avgPriceMins": 0,
            }
        )
    return filters


def _largest(step: str) -> str:
    """The largest price or quantity of an order, for steps of this size."""
    whole = step.replace(".", "").lstrip("0") or "1"
    digits = str(_MOST * int(whole)).rjust(_decimals(step) + 1, "0")
    decimals = _decimals(step)
    return f"{digits[:-decimals]}.{digits[-decimals:]}" if decimals else digits


def _decimals(step: str) -> int:
    return len(step.partition(".")[2])
