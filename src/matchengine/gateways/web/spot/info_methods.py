"""Methods that tell the terms on which the spot market trades: its symbols, filters, fees and limits."""

import asyncio
from typing import Any, Final

from matchengine.gateways.web.market.market_methods import chosen_markets, list_in, require_one_of
from matchengine.gateways.web.market.market_table import Market, Wanted
from matchengine.gateways.web.market.markets import ListedMarket, futures_name, is_spot, market_of, status_of
from matchengine.gateways.web.server.call import Call
from matchengine.gateways.web.server.long_lists import list_in_parts
from matchengine.gateways.web.spot import commissions, filters
from matchengine.gateways.web.spot.order_requests import ORDER_TYPES, self_trade_modes
from matchengine.gateways.web.spot.spot import Spot

#: Binance announces this many for nearly all assets.
_STAND_IN_DECIMALS: Final = 8


def _symbol_row(spot: Spot, market: ListedMarket) -> dict[str, Any]:
    """A market in ``exchangeInfo``."""
    default_mode, modes = self_trade_modes(is_strict=spot.strict is not None)
    if spot.as_binance:
        modes.remove("DECREMENT")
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
        "isSpotTradingAllowed": is_spot(market.status.instrument),
        "isMarginTradingAllowed": False,
        "filters": filters.of_market(market.status, spot.strict),
        "permissions": [] if spot.as_binance else ["SPOT"],
        "permissionSets": [["SPOT"]],
        "defaultSelfTradePreventionMode": default_mode,
        "allowedSelfTradePreventionModes": modes,
    }


async def _markets(spot: Spot, call: Call, wanted: Wanted) -> list[Market]:
    if call.parameters.has("symbol"):
        await spot.market_data.refresh(call.parameters.peek("symbol"))
    elif call.parameters.has("symbols"):
        await spot.market_data.symbols()  # a market may have been listed or delisted just now
    return await chosen_markets(spot, call, wanted)


def _quoted_market(spot: Spot, market: Market) -> ListedMarket:
    """The market of a pair, or the pair that a contract stands in for."""
    status = market.status()
    instrument = status.instrument
    if is_spot(instrument):
        return spot.market_of(status)
    # A bot may size its orders in the contract by these filters.
    status.rules.min_amount = market.contract().terms.min_notional
    name = futures_name(instrument.symbol)
    quote = instrument.contract_asset
    base = name.removesuffix(quote) or name
    return ListedMarket(name, status, base, quote, _STAND_IN_DECIMALS, _STAND_IN_DECIMALS)


async def exchange_info(spot: Spot, call: Call) -> dict[str, Any]:
    """The markets and their rules."""
    parameters = call.parameters
    for name in ("permissions", "symbolStatus"):
        require_one_of(parameters, "symbol", "symbols", name)
    permission = parameters.optional("permissions") or "SPOT"
    permissions = list_in(parameters, "permissions") if permission.startswith("[") else [permission]
    found = await _markets(spot, call, Wanted(status=True, contract=True))
    rows = await spot.market_data.table.answers(
        _symbol_row, found if "SPOT" in permissions else [], lambda each: _symbol_row(spot, _quoted_market(spot, each))
    )
    if not parameters.flag("showPermissionSets", default=True):
        rows = [row | {"permissionSets": []} for row in rows]
    limits = spot.server.weight_limits(spot.weights) + spot.order_limits()
    return {
        "timezone": "UTC",
        "serverTime": spot.server.clock.server_time_ms(),
        "rateLimits": limits,
        "exchangeFilters": [],
        "symbols": rows,
    }


async def trade_fees(spot: Spot, call: Call) -> list[dict[str, str]]:
    """The account's fee rates in one market or in all."""
    account = await spot.server.reader_of(call).account_status(omit_settled=True, symbol=call.parameters.peek("symbol"))
    found = await _markets(spot, call, Wanted(status=True))
    statuses = await list_in_parts(map(Market.status, found))
    if call.parameters.has("symbol"):
        await spot.market_data.listed(call.parameters.text("symbol"))  # a stand-in has no fees as a pair
    return commissions.fee_rows([status for status in statuses if is_spot(status.instrument)], account)


async def order_rate(spot: Spot, call: Call) -> list[dict[str, Any]]:
    """The account's limits of orders, and what it has used of them at this gateway."""
    reader = spot.server.reader_of(call)
    reads = reader.account_status(omit_settled=True, omit_positions=True), reader.last_report()
    account, last_report = await asyncio.gather(*reads)
    await spot.unfilled.read_fills(reader, last_report)
    limit = account.limits.max_rate
    row = {"rateLimitType": "ORDERS", "interval": "SECOND", "intervalNum": 1, "limit": limit}
    own = [row | {"count": spot.server.orders.counts.present()[call.account]}] if limit else []
    return own + spot.unfilled.rate_limits(call.account)


async def own_filters(spot: Spot, call: Call) -> dict[str, Any]:
    """The filters of a market, with the limits of the account."""
    reader = spot.server.reader_of(call)
    symbol = await spot.market_data.listed(call.parameters.text("symbol"))
    reads = reader.instrument_status(symbol), reader.account_status(omit_settled=True, symbol=symbol)
    status, account = await asyncio.gather(*reads)
    return filters.of_account(market_of(status, spot.server.settings.quote), spot.strict, account)
