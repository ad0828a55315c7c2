"""Methods that read the market."""

from __future__ import annotations

from functools import partial
from typing import Any, Final

import msgspec

from matchengine.gateways.web import market_answers as answers
from matchengine.gateways.web import markets
from matchengine.gateways.web.api_errors import ApiError, missing
from matchengine.gateways.web.call import Call
from matchengine.gateways.web.candles import INTERVALS, start_of_latest
from matchengine.gateways.web.gateway import WebGateway
from matchengine.gateways.web.market_feeds import now_ms, start_of_day
from matchengine.gateways.web.markets import Market
from matchengine.gateways.web.paging import DEFAULT_ROWS, MOST_ROWS, first_id, read_rows
from matchengine.gateways.web.parameters import Parameters
from matchengine.v1 import exchange_pb2 as pb

_MOST_LEVELS: Final = 1000
_AVERAGE_MINUTES: Final = 5


async def ping(_gateway: WebGateway, _call: Call) -> dict[str, Any]:
    """An empty answer, which shows that the gateway works."""
    return {}


async def server_time(_gateway: WebGateway, _call: Call) -> dict[str, int]:
    """The gateway's clock, by which signed requests are judged."""
    return {"serverTime": now_ms()}


async def _chosen(gateway: WebGateway, call: Call) -> tuple[list[Market], bool]:
    """The markets that are asked for, and whether it is a single one by name.  Each of several has a weight."""
    if call.parameters.has("symbol"):
        return [await gateway.market(call.parameters.text("symbol"))], True
    chosen = await _several(gateway, call.parameters)
    await gateway.limiter.charge(call.client, len(chosen))
    return chosen, False


async def _several(gateway: WebGateway, parameters: Parameters) -> list[Market]:
    if not parameters.has("symbols"):
        return list((await gateway.markets()).values())
    try:
        names = msgspec.json.decode(parameters.text("symbols"), type=list[str])
    except msgspec.DecodeError:
        raise missing("symbols") from None
    return [await gateway.market(name) for name in names[:MOST_ROWS]]


async def exchange_info(gateway: WebGateway, call: Call) -> dict[str, Any]:
    """The markets and their rules."""
    await gateway.markets()  # an instrument may have got another tick or lot size
    chosen, _ = await _chosen(gateway, call)
    statuses = await gateway.statuses(chosen)
    return markets.exchange_info(zip(chosen, statuses, strict=True), now_ms())


async def depth(gateway: WebGateway, call: Call) -> dict[str, Any]:
    """The best levels of a book."""
    market = await gateway.market(call.parameters.text("symbol"))
    return answers.book(await gateway.reader.depth(market.symbol, call.parameters.limit(100, _MOST_LEVELS)))


# --- trades --------------------------------------------------------------------------------


async def _some_trades(gateway: WebGateway, parameters: Parameters) -> list[pb.Trade]:
    """The trades from an id or a time on, or the latest ones."""
    symbol, first = (await gateway.market(parameters.text("symbol"))).symbol, first_id(parameters, "fromId")
    query = partial(gateway.reader.past_trades, symbol, first_trade_id=first)
    return await read_rows(query, lambda page: page.trades, parameters, first)


async def trades(gateway: WebGateway, call: Call) -> list[dict[str, Any]]:
    """Trades of all accounts."""
    return [answers.trade_row(trade) for trade in await _some_trades(gateway, call.parameters)]


async def aggregate_trades(gateway: WebGateway, call: Call) -> list[dict[str, Any]]:
    """Trades of all accounts, in the form of aggregates."""
    return [answers.aggregate_row(trade) for trade in await _some_trades(gateway, call.parameters)]


async def candles(gateway: WebGateway, call: Call) -> list[list[Any]]:
    """Candles from a time on, or the latest."""
    parameters = call.parameters
    interval = parameters.text("interval")
    if interval not in INTERVALS:
        raise ApiError(-1120, "Invalid interval.")
    limit, until = parameters.limit(DEFAULT_ROWS, MOST_ROWS), min(parameters.number("endTime", 2**62), now_ms())
    symbol = (await gateway.market(parameters.text("symbol"))).symbol
    since = parameters.number("startTime", start_of_latest(interval, until, limit))
    if since > until:
        return []
    # With startTime=0, python-binance and freqtrade ask where the candles of a market begin.
    read = gateway.history.series if parameters.number("startTime", 0) else gateway.history.kept_series
    series = await read(symbol, interval, since, until, limit)
    return [answers.candle_row(candle, interval) for candle in series.first(limit, until)]


async def average_price(gateway: WebGateway, call: Call) -> dict[str, Any]:
    """The mean price of the last minutes."""
    symbol = (await gateway.market(call.parameters.text("symbol"))).symbol
    window = await gateway.history.window(symbol, start_of_latest("1m", now_ms(), _AVERAGE_MINUTES))
    return {"mins": _AVERAGE_MINUTES, "price": answers.average(window.candle), "closeTime": now_ms()}


# --- tickers -------------------------------------------------------------------------------


async def day(gateway: WebGateway, call: Call) -> Any:
    """The last 24 hours of one market, or of several."""

    async def read(symbol: str) -> dict[str, Any]:
        window = await gateway.history.window(symbol, start_of_day(now_ms()))
        return answers.day_row(symbol, window, await gateway.reader.depth(symbol, 1), now_ms())

    chosen, is_single = await _chosen(gateway, call)
    rows = await gateway.read_each(chosen, read)
    return rows[0] if is_single else rows


async def last_price(gateway: WebGateway, call: Call) -> Any:
    """The price of the last trade."""
    chosen, is_single = await _chosen(gateway, call)
    statuses = await gateway.statuses(chosen)
    rows = [{"symbol": m.symbol, "price": s.last_price or "0"} for m, s in zip(chosen, statuses, strict=True)]
    return rows[0] if is_single else rows


async def best_prices(gateway: WebGateway, call: Call) -> Any:
    """The best prices of the books."""
    chosen, is_single = await _chosen(gateway, call)
    books = await gateway.read_each(chosen, lambda symbol: gateway.reader.depth(symbol, 1))
    rows = [
        answers.best_prices(market.symbol, answers.pairs(found.bids), answers.pairs(found.asks))
        for market, found in zip(chosen, books, strict=True)
    ]
    return rows[0] if is_single else rows
