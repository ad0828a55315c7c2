"""Methods that tell the terms and the market data of contracts."""

import asyncio
from collections.abc import Awaitable, Callable
from decimal import Decimal
from functools import partial
from operator import attrgetter, itemgetter
from typing import Any, Final

from matchengine.gateways.web.futures.futures import Futures
from matchengine.gateways.web.futures.mark_history import MarkHistory
from matchengine.gateways.web.futures.market_feeds import ONLY_IN_SPOT, aggregate
from matchengine.gateways.web.futures.order_requests import CONDITIONAL_TYPES, ORDER_TYPES, TIMES_IN_FORCE
from matchengine.gateways.web.market import market_answers, market_methods
from matchengine.gateways.web.market.market_table import Market, Wanted
from matchengine.gateways.web.market.markets import MAX_WITHOUT_RULE, decimals, futures_name
from matchengine.gateways.web.server.api_errors import ApiError, wrong
from matchengine.gateways.web.server.call import Call
from matchengine.gateways.web.server.numbers import fixed, milliseconds, short
from matchengine.gateways.web.server.paging import MAX_ROWS, period
from matchengine.gateways.web.server.strict import MarketFilters
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.futures_pb2 import Contract, FundingQuery, PastFunding
from matchengine.venue.client.journal_queries import NEVER

#: The date by which Binance says that a contract is never delivered.
_NO_DELIVERY_MS: Final = 4_133_404_800_000
_DEPTHS: Final = (5, 10, 20, 50, 100, 500, 1000)
_MAX_CANDLES: Final = 1500
#: The highest funding rate that the exchange takes.
_MAX_RATE: Final = "0.05000000"
#: How far from the mark the exchange lets a market order trade.
_MARKET_BOUND: Final = "0.05"
#: A row of ``klines`` has the times and the prices first, and then the volume, the closing time and further sums.
_VOLUME: Final = 5
_CLOSE_TIME: Final = 6


# --- terms ---------------------------------------------------------------------------------


def _maximum(rule: str, bound: str) -> str:
    return short(min(Decimal(rule or MAX_WITHOUT_RULE), Decimal(bound)))


def _filters(contract: Contract, rules: pb.InstrumentRules, strict: MarketFilters | None) -> list[dict[str, Any]]:
    """Without ``strict`` filters, only those that the exchange itself enforces."""
    tick = contract.instrument.tick_size
    lot = contract.instrument.lot_size
    max_price = _maximum(rules.high_price, contract.highest_price)
    lots = {"minQty": lot, "maxQty": _maximum(rules.max_quantity, contract.largest_position), "stepSize": lot}
    market_lots = lots | {"maxQty": strict.market_max_quantity} if strict and strict.market_max_quantity else lots
    found: dict[str, dict[str, Any]] = {
        "PRICE_FILTER": {"minPrice": rules.low_price or tick, "maxPrice": max_price, "tickSize": tick},
        "LOT_SIZE": lots,
        "MARKET_LOT_SIZE": market_lots,
    }
    if strict and strict.max_num_orders:
        found["MAX_NUM_ORDERS"] = {"limit": strict.max_num_orders}
    found["MIN_NOTIONAL"] = {"notional": short(contract.terms.min_notional)}
    if strict:
        multipliers = {"multiplierUp": strict.bid_multiplier_up, "multiplierDown": strict.ask_multiplier_down}
        found["PERCENT_PRICE"] = multipliers | {"multiplierDecimal": "4"}
    return [{"filterType": name, **fields} for name, fields in found.items()]


def _symbol_row(futures: Futures, market: Market) -> dict[str, Any]:
    contract = market.contract()
    rules = market.status().rules
    instrument = contract.instrument
    name = futures_name(instrument.symbol)
    asset = contract.terms.asset
    strict = futures.strict.filters_of(instrument.symbol) if futures.strict else None
    return {
        "symbol": name,
        "pair": name,
        "contractType": "PERPETUAL",
        "deliveryDate": _NO_DELIVERY_MS,
        "onboardDate": 0,
        "status": "TRADING" if rules.phase == pb.PHASE_CONTINUOUS else "PENDING_TRADING",
        # Binance has these two figures for all contracts, and says to ignore them.
        "maintMarginPercent": "2.5000",
        "requiredMarginPercent": "5.0000",
        "baseAsset": name.removesuffix(asset) or name,
        "quoteAsset": asset,
        "marginAsset": asset,
        "pricePrecision": max(decimals(instrument.tick_size), strict.price_precision if strict else 0),
        "quantityPrecision": max(decimals(instrument.lot_size), strict.quantity_precision if strict else 0),
        "baseAssetPrecision": 8,
        "quotePrecision": 8,
        "underlyingType": "COIN",
        "underlyingSubType": [],
        "settlePlan": 0,
        "triggerProtect": "1.0000",
        "liquidationFee": "0.000000",
        "marketTakeBound": _MARKET_BOUND,
        "filters": _filters(contract, rules, strict),
        "orderTypes": [*ORDER_TYPES, *CONDITIONAL_TYPES],
        "timeInForce": [*TIMES_IN_FORCE],
    }


async def exchange_info(futures: Futures, call: Call) -> dict[str, Any]:
    """The contracts and their rules."""
    server = futures.server
    found = await market_methods.all_markets(futures, call, attrgetter("symbols"), Wanted(status=True, contract=True))
    rows = await futures.market_data.table.answers(_symbol_row, found, partial(_symbol_row, futures))
    assets = {row["marginAsset"] for row in rows}
    return {
        "timezone": "UTC",
        "serverTime": server.clock.server_time_ms(),
        "futuresType": "U_MARGINED",
        "rateLimits": server.weight_limits(futures.weights) + futures.order_limits(),
        "exchangeFilters": [],
        "assets": [{"asset": asset, "marginAvailable": True, "autoAssetExchange": "0"} for asset in assets],
        "symbols": rows,
    }


# --- marks and funding ---------------------------------------------------------------------


async def marks(futures: Futures, call: Call) -> Any:
    """The mark and the funding rate of one contract, or a list for all.  The mark stands in for the index."""
    name = call.parameters.optional("symbol")
    rows = [
        {
            "symbol": futures_name(contract.instrument.symbol),
            **dict.fromkeys(("markPrice", "indexPrice", "estimatedSettlePrice"), fixed(contract.mark_price)),
            "lastFundingRate": fixed(contract.funding_rate),
            "interestRate": "0.00010000",
            "nextFundingTime": milliseconds(contract.next_funding_time),
            "time": futures.server.clock.now_ms(),
        }
        for contract in await futures.contracts(name)
    ]
    return rows[0] if name else rows


async def fundings(futures: Futures, call: Call) -> list[dict[str, Any]]:
    """The past fundings of one contract or of all, from a time on, or the latest."""
    parameters = call.parameters
    limit = parameters.limit(100, MAX_ROWS)
    since, until = period(parameters, futures.server.clock)

    symbols = await market_methods.chosen_symbols(futures, call)
    distant_pasts = futures.server.settings.distant_pasts
    # The nodes do not know a distant past.
    if distant_pasts.keys().isdisjoint(symbols):
        from_time, to_time = (time and min(time, NEVER - 1) for time in (since, until))
        query = FundingQuery(symbols=symbols, from_time=from_time, to_time=to_time, limit=limit, newest=since is None)
        if (page := await futures.server.reader.past_fundings(query)) is not None:
            return [*map(_funding_row, page.symbols, page.fundings, strict=True)]

    async def read(symbol: str) -> list[dict[str, Any]]:
        (contract,) = await futures.contracts(futures_name(symbol), with_fundings=True)
        past = distant_pasts.get(symbol)
        known = past.fundings(contract) if past else contract.fundings
        return [
            _funding_row(symbol, each)
            for each in known
            if each.time >= (since or 0) and (until is None or each.time < until)
        ]

    lists = await futures.server.read_each(symbols, read)
    rows = sorted((row for rows in lists for row in rows), key=itemgetter("fundingTime"))
    return rows[-limit:] if since is None else rows[:limit]


def _funding_row(symbol: str, funding: PastFunding) -> dict[str, Any]:
    return {
        "symbol": futures_name(symbol),
        "fundingTime": milliseconds(funding.time),
        "fundingRate": fixed(funding.funding_rate),
        "markPrice": fixed(funding.mark_price),
        "rateType": "Regular",
    }


async def funding_terms(futures: Futures, _call: Call) -> list[dict[str, Any]]:
    """The interval of funding in each contract, and the bounds of its rate."""
    return [
        {
            "symbol": futures_name(contract.instrument.symbol),
            "adjustedFundingRateCap": _MAX_RATE,
            "adjustedFundingRateFloor": f"-{_MAX_RATE}",
            "fundingIntervalHours": contract.terms.funding_hours,
            "disclaimer": False,
        }
        for contract in await futures.contracts()
    ]


async def open_interest(futures: Futures, call: Call) -> dict[str, Any]:
    """The sum of all long positions in a contract."""
    name = call.parameters.text("symbol")
    (contract,) = await futures.contracts(name)
    return {"symbol": name, "openInterest": contract.open_interest, "time": futures.server.clock.now_ms()}


# --- books, trades, candles and tickers ----------------------------------------------------


async def depth(futures: Futures, call: Call) -> dict[str, Any]:
    """The best levels of a book."""
    symbol = await futures.market_data.listed(call.parameters.text("symbol"))
    levels = call.parameters.number("limit", 500)
    if levels not in _DEPTHS:
        detail = f"limit {levels} is not one of {', '.join(map(str, _DEPTHS))}"
        raise ApiError(-4021, f"{levels} is not valid depth limit", detail=detail)
    book = await futures.market_data.depth(symbol, levels)
    now_ms = futures.server.clock.now_ms()
    return market_answers.best_levels(book.sequence, book.bids, book.asks) | {"E": now_ms, "T": now_ms}


async def trades(futures: Futures, call: Call) -> list[dict[str, Any]]:
    """Trades of all accounts from an id on, or the latest.  A liquidation is not among them."""
    rows = await market_methods.trades(futures, call)
    for row in rows:
        del row["isBestMatch"]
        row["isRPITrade"] = False
    return rows


async def aggregate_trades(futures: Futures, call: Call) -> list[dict[str, Any]]:
    """The same as aggregates, each of one trade."""
    return [*map(aggregate, await market_methods.trades(futures, call, are_aggregates=True))]


async def candles(futures: Futures, call: Call, name: str = "symbol") -> list[list[Any]]:
    """Candles of the contract in the parameter ``name``."""
    if call.parameters.peek("interval") == "1s":
        raise ApiError(-1120, "Invalid interval.")
    return await market_methods.candles(futures, call, name, _MAX_CANDLES)


async def continuous_candles(futures: Futures, call: Call) -> list[list[Any]]:
    """Candles of a pair, whose only contract is its perpetual one."""
    kind = call.parameters.text("contractType")
    if kind.upper() != "PERPETUAL":
        raise ApiError(-4104, "Invalid contract type.", detail=wrong("contractType", kind, "is not PERPETUAL"))
    return await market_methods.candles(futures, call, "pair", _MAX_CANDLES)


async def mark_candles(futures: Futures, call: Call, name: str = "symbol") -> list[list[Any]]:
    """The candles that a venue has recorded of a mark from files, or else those of the last price without volumes."""
    traded = await candles(futures, call, name)
    rows: list[list[Any]] = [[*row[:_VOLUME], "0", row[_CLOSE_TIME], "0", 0, "0", "0", "0"] for row in traded]
    if directory := futures.server.settings.mark_directory:
        history = MarkHistory(directory, await futures.market_data.ever_listed(call.parameters.text(name)))
        recorded = await asyncio.to_thread(history.candles, [range(row[0], row[_CLOSE_TIME] + 1) for row in rows])
        for row, prices in zip(rows, recorded, strict=True):
            if prices:
                row[1:_VOLUME] = prices
    return rows


async def _tickers(found: Awaitable[Any], convert: Callable[[dict[str, Any]], dict[str, Any]]) -> Any:
    """The ticker of the spot market's method, or each of its list, in the form of futures."""
    rows = await found
    return [*map(convert, rows)] if isinstance(rows, list) else convert(rows)


async def day(futures: Futures, call: Call) -> Any:
    """The last 24 hours of one contract, or of all."""
    return await market_methods.day(futures, call, ONLY_IN_SPOT)


async def last_price(futures: Futures, call: Call) -> Any:
    """The price of the last trade."""
    now_ms = futures.server.clock.now_ms()
    return await _tickers(market_methods.last_price(futures, call), lambda row: row | {"time": now_ms})


async def best_prices(futures: Futures, call: Call) -> Any:
    """The best prices of the books."""
    now_ms = futures.server.clock.now_ms()
    found = market_methods.best_prices(futures, call, with_update_id=True)
    return await _tickers(found, lambda row: row | {"time": now_ms})
