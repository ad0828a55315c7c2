"""Methods that read books, trades, candles and tickers, for any product."""

import asyncio
import re
from collections.abc import Callable, Container, Sequence
from functools import partial
from operator import attrgetter
from typing import Any, Final

import msgspec

from matchengine.errors import GapError, MatchEngineError
from matchengine.gateways.web.market import market_answers as answers
from matchengine.gateways.web.market import market_tickers as tickers
from matchengine.gateways.web.market import markets
from matchengine.gateways.web.market.candles import DAY_MS, INTERVALS, first_start, interval_start, start_of_latest
from matchengine.gateways.web.market.charts import ChartKey
from matchengine.gateways.web.market.market_data import Product
from matchengine.gateways.web.market.market_history import where_kept
from matchengine.gateways.web.market.market_table import Market, Selection, Wanted
from matchengine.gateways.web.server.api_errors import ApiError, invalid, missing, wrong
from matchengine.gateways.web.server.call import Call
from matchengine.gateways.web.server.lacking import lacking
from matchengine.gateways.web.server.long_lists import list_in_parts
from matchengine.gateways.web.server.numbers import fixed, milliseconds
from matchengine.gateways.web.server.order_session import TIMEOUT_S
from matchengine.gateways.web.server.paging import (
    DEFAULT_ROWS,
    MAX_ROWS,
    first_id,
    in_time,
    period,
    read_rows,
    skips_expired,
)
from matchengine.gateways.web.server.parameters import Parameters
from matchengine.v1 import exchange_pb2 as pb

_MAX_LEVELS: Final = 1000
_UTC: Final = re.compile(r"[+-]?00?(:00)?")
_TIME_ZONE: Final = re.compile(r"([+-]?)([0-9]{1,2})(?::([0-5][0-9]))?")
_WINDOWS_MS: Final = {
    f"{number}{unit}": number * INTERVALS[f"1{unit}"]
    for unit, most in (("m", 59), ("h", 23), ("d", 7))
    for number in range(1, most + 1)
}
#: Binance's limits for tickers of a chosen window: the weight of a market, that of a request, and its markets.
WINDOW_WEIGHT: Final = 4
_MAX_WINDOWS_WEIGHT: Final = 200
_MAX_WINDOWS: Final = 100


async def ping(_product: Product, _call: Call) -> dict[str, Any]:
    """An empty response, which shows that the gateway works."""
    return {}


async def server_time(product: Product, _call: Call) -> dict[str, int]:
    """The market's time, by which a client can set the clock with which it signs."""
    return {"serverTime": product.server.clock.server_time_ms()}


async def system_status(product: Product, _call: Call) -> dict[str, Any]:
    """Whether the cluster answers."""
    try:
        await asyncio.wait_for(product.market_data.table.read_listing(), TIMEOUT_S)
    except MatchEngineError, TimeoutError:
        return {"status": 1, "msg": "system_maintenance"}
    return {"status": 0, "msg": "normal"}


async def chosen_symbols(product: Product, call: Call, weigh: Callable[[list[str]], int] = len) -> list[str]:
    """The symbols that are asked for.  Several add the weight that ``weigh`` gives them."""
    parameters = call.parameters
    require_one_of(parameters, "symbol", "symbols")
    if parameters.has("symbol"):
        return await _with_status(product, parameters, [await product.market_data.quoted(parameters.text("symbol"))])
    if parameters.has("symbols"):
        names = list_in(parameters, "symbols")
        if product.server.settings.strict and len(set(names)) < len(names):
            raise ApiError(-1151, "Symbol is present multiple times in the list.")
        chosen = [await product.market_data.quoted(name) for name in dict.fromkeys(names)]
    else:
        chosen = (await product.market_data.table.read_listing()).quoted
    product.server.limiter.charge(call.client, weigh(chosen))
    return await _with_status(product, parameters, chosen)


async def chosen_markets(product: Product, call: Call, wanted: Wanted) -> list[Market]:
    """What is ``wanted`` of the markets of :func:`chosen_symbols`.  A request about all of them is one read."""
    parameters = call.parameters
    table = product.market_data.table
    if parameters.has("symbol") or parameters.has("symbols"):
        return await table.read(await chosen_symbols(product, call), wanted)
    if not parameters.has("symbolStatus"):
        return await all_markets(product, call, attrgetter("quoted"), wanted)
    found = await all_markets(product, call, attrgetter("quoted"), wanted._replace(status=True))
    status = _wanted_status(parameters)
    return [market for market in found if markets.status_of(market.status().rules) == status]


async def all_markets(product: Product, call: Call, select: Selection, wanted: Wanted) -> list[Market]:
    """:meth:`MarketTable.read_all`.  Each market adds to the weight of the request."""
    table = product.market_data.table
    limiter = product.server.limiter
    # Before the read, so that a client beyond its limit causes none.
    expected = len(select(table.listing))
    limiter.charge(call.client, expected)
    found = await table.read_all(select, wanted)
    if len(found) != expected:
        limiter.charge(call.client, len(found), in_place_of=expected)
    return found


def require_one_of(parameters: Parameters, *names: str) -> None:
    """Raise ApiError if several of these parameters were sent."""
    if len(sent := [name for name in names if parameters.has(name)]) > 1:
        raise ApiError(-1128, "Combination of optional parameters invalid.", detail=f"{sent[0]} excludes {sent[1]}")


def list_in(parameters: Parameters, name: str) -> list[str]:
    """A parameter that is a list of texts in JSON."""
    try:
        return msgspec.json.decode(text := parameters.text(name), type=list[str])
    except msgspec.DecodeError:
        raise missing(name, wrong(name, text, 'is not a list such as ["A","B"]')) from None


async def _with_status(product: Product, parameters: Parameters, chosen: list[str]) -> list[str]:
    """The markets that have the ``symbolStatus``, if one is asked for; ApiError if a single one has another."""
    if not parameters.has("symbolStatus"):
        return chosen
    wanted = _wanted_status(parameters)
    found = zip(chosen, await product.market_data.statuses(chosen), strict=True)
    matching = [symbol for symbol, status in found if markets.status_of(status.rules) == wanted]
    if parameters.has("symbol") and not matching:
        raise ApiError(-1220, "The symbol's status does not match the requested symbolStatus.")
    return matching


def _wanted_status(parameters: Parameters) -> str:
    return parameters.choice("symbolStatus", markets.STATUS_NAMES, ApiError(-1122, "Invalid symbolStatus."))


async def depth(product: Product, call: Call) -> dict[str, Any]:
    """The best levels of a book."""
    symbol = await product.market_data.quoted(call.parameters.text("symbol"))
    await _with_status(product, call.parameters, [symbol])
    book = await product.market_data.depth(symbol, call.parameters.limit(100, _MAX_LEVELS))
    return answers.best_levels(book.sequence, book.bids, book.asks)


# --- trades --------------------------------------------------------------------------------


async def trades(product: Product, call: Call, *, are_aggregates: bool = False) -> list[dict[str, Any]]:
    """Trades of all accounts from an id or a time on, or the latest ones."""
    parameters = call.parameters
    symbol = await product.market_data.quoted(parameters.text("symbol"), or_delisted=True)
    first = first_id(parameters, "fromId")
    found: Sequence[pb.Trade]
    if first or parameters.has("startTime") or parameters.has("endTime"):
        query = partial(product.server.reader.past_trades, symbol, first_trade_id=first)
        found = await read_rows(product.server, call, query, lambda page: page.trades, first)
    else:
        found = await _last_trades(product, call, symbol)
    return await list_in_parts(map(answers.aggregate_row if are_aggregates else answers.trade_row, found))


async def _last_trades(product: Product, call: Call, symbol: str) -> Sequence[pb.Trade]:
    market_data = product.market_data
    limit = call.parameters.limit(DEFAULT_ROWS, MAX_ROWS)
    try:
        async with in_time():
            return await market_data.history.last_trades(symbol, limit, await market_data.sequence_of(symbol))
    except GapError:
        if skips_expired(product.server, call):
            return []
        raise


async def candles(product: Product, call: Call, name: str = "symbol", max_rows: int = MAX_ROWS) -> list[list[Any]]:
    """Candles from a time on, or the latest, of the market in the parameter ``name``."""
    parameters = call.parameters
    interval = parameters.text("interval")
    if interval not in INTERVALS:
        raise ApiError(-1120, "Invalid interval.")
    if (zone := parameters.optional("timeZone")) and not _UTC.fullmatch(zone):
        _offset_ms(zone)  # Binance refuses what is no time zone
        raise lacking(f"timeZone {zone!r}", "its candles are in UTC")
    limit = parameters.limit(DEFAULT_ROWS, max_rows)
    start_ns, end_ns = period(parameters, product.server.clock)
    symbol = await product.market_data.quoted(parameters.text(name), or_delisted=True)
    now_ms = product.server.clock.now_ms()
    until = now_ms if end_ns is None else min(milliseconds(end_ns) - 1, now_ms)
    since = start_of_latest(interval, until, limit) if start_ns is None else milliseconds(start_ns)
    if since > until:
        return []
    since = first_start(interval, since)
    sequence = await product.market_data.sequence_of(symbol)
    read = partial(
        product.market_data.charts.rows, ChartKey(symbol, interval, limit), until_ms=until, sequence=sequence
    )
    history = product.market_data.history
    # With startTime=0, python-binance and freqtrade ask where the candles of a market begin.
    must_be_whole = bool(start_ns) and not history.as_binance
    try:
        rows = await (read(since) if must_be_whole else where_kept(read, interval, since, until))
    except GapError:
        if not history.as_binance:
            raise
        # A closed candle that lacks trades would pass for a true one, so only the current candle is left.
        last = await history.last_trade(symbol, sequence)
        current = await history.kept_candles(last, interval, max(since, interval_start(interval, now_ms)), until, 1)
        rows = [answers.candle_row(candle, interval) for candle in current]
    sums = product.market_data.recorded_sums(symbol)
    return sums.in_rows(rows, now_ms) if sums else rows


async def average_price(product: Product, call: Call) -> dict[str, Any]:
    """The mean price of the last minutes, or the last price before them if nothing was traded."""
    last = await product.market_data.last_trade(await product.market_data.quoted(call.parameters.text("symbol")))
    price, traded_ms = await tickers.average_price(product.market_data.history, last, product.server.clock.now_ms())
    return {"mins": tickers.AVERAGE_MINUTES, "price": price, "closeTime": traded_ms}


# --- tickers -------------------------------------------------------------------------------


async def day(product: Product, call: Call, omitted: Container[str] = ()) -> Any:
    """The last 24 hours of one market, or of several, without the fields that have the ``omitted`` letters."""
    market_data = product.market_data
    clock = product.server.clock
    letters = "".join(each for each in _letters(call.parameters, tickers.OF_DAY) if each not in omitted)

    if call.parameters.has("symbol"):
        (symbol,) = await chosen_symbols(product, call)
        sequence = await market_data.sequence_of(symbol)
        since_ms = tickers.start_of_day(clock.now_ms())
        reads = market_data.depth(symbol), market_data.charts.day(symbol, since_ms, sequence)
        book, (window, last) = await asyncio.gather(*reads)
        fields = answers.day_fields(market_data.name_of(symbol), window, last, book, clock.now_ms())
        return answers.ticker_row(fields, letters)

    def row_of(market: Market) -> dict[str, Any]:
        return answers.ticker_row(answers.day_fields(market.name, *market.window(), market.book(), 0), letters)

    wanted = Wanted(book="b" in letters, window_start_ms=tickers.start_of_day(clock.now_ms()))
    rows = await market_data.table.answers(("day", letters), await chosen_markets(product, call, wanted), row_of)
    now = {"closeTime": clock.now_ms()}
    return await list_in_parts(row | now for row in rows)


def _letters(parameters: Parameters, full: str) -> str:
    """The fields of the ``type`` of ticker that is asked for."""
    types = {"FULL": full, "MINI": tickers.OF_MINI}
    return parameters.choice("type", types, ApiError(-1139, "Invalid ticker type.")) if parameters.has("type") else full


async def rolling_window(product: Product, call: Call) -> Any:
    """The last minutes, hours or days of one market, or of several."""
    size = call.parameters.optional("windowSize") or "1d"
    now = product.server.clock.now_ms()
    if size not in _WINDOWS_MS:
        raise invalid(
            "windowSize", wrong("windowSize", size, "is not from 1m to 59m, from 1h to 23h, or from 1d to 7d")
        )
    return await _windows(product, call, tickers.start_of_window(_WINDOWS_MS[size], now), now)


async def trading_day(product: Product, call: Call) -> Any:
    """The present day of a time zone, in one market or in several."""
    offset_ms = _offset_ms(call.parameters.optional("timeZone") or "0")
    start_ms = interval_start("1d", product.server.clock.now_ms() + offset_ms) - offset_ms
    return await _windows(product, call, start_ms, start_ms + DAY_MS - 1)


def _offset_ms(zone: str) -> int:
    # A plus sign that is not escaped arrives as a space.
    if found := _TIME_ZONE.fullmatch(zone.lstrip(" ")):
        sign, hours, minutes = found.groups("0")
        offset = int(f"{sign}{60 * int(hours) + int(minutes)}")
        if -12 * 60 <= offset <= 14 * 60:
            return offset * INTERVALS["1m"]
    raise invalid("timeZone", wrong("timeZone", zone, "is not an offset from -12:00 to 14:00, such as 8 or 05:45"))


async def _windows(product: Product, call: Call, start_ms: int, close_ms: int) -> Any:
    """The tickers of the trades from ``start_ms`` on."""

    async def read(symbol: str) -> dict[str, Any]:
        last = await product.market_data.last_trade(symbol)
        window = await product.market_data.history.window(last, start_ms, is_chosen=True)
        name = product.market_data.name_of(symbol)
        return answers.ticker_row(answers.day_fields(name, window, last.trade, pb.DepthResponse(), close_ms), letters)

    def weigh(symbols: list[str]) -> int:
        if len(symbols) > _MAX_WINDOWS:
            detail = f"symbols has {len(symbols)} markets, and the maximum is {_MAX_WINDOWS}"
            raise ApiError(-1101, "Too many values sent for parameter 'symbols'.", detail=detail)
        # The request itself has been charged as one market.
        return min(WINDOW_WEIGHT * max(len(symbols), 1), _MAX_WINDOWS_WEIGHT) - WINDOW_WEIGHT

    if not (call.parameters.has("symbol") or call.parameters.has("symbols")):
        raise missing("symbol", "either symbol or symbols is needed")
    letters = _letters(call.parameters, tickers.OF_WINDOW)
    rows = await product.server.read_each(await chosen_symbols(product, call, weigh), read)
    return rows[0] if call.parameters.has("symbol") else rows


async def _of_books(product: Product, call: Call, row_of: Callable[[str, pb.DepthResponse], dict[str, Any]]) -> Any:
    """``row_of(name, book)`` for the market that ``symbol`` names, or else a list of rows."""
    market_data = product.market_data
    if call.parameters.has("symbol"):
        (symbol,) = await chosen_symbols(product, call)
        return row_of(market_data.name_of(symbol), await market_data.depth(symbol))
    found = await chosen_markets(product, call, Wanted(book=True))
    return await market_data.table.answers(row_of, found, lambda market: row_of(market.name, market.book()))


def _price_row(name: str, book: pb.DepthResponse) -> dict[str, Any]:
    return {"symbol": name, "price": fixed(book.last_price)}


def _best_row(name: str, book: pb.DepthResponse) -> dict[str, Any]:
    return answers.best_prices(name, answers.pairs(book.bids), answers.pairs(book.asks))


def _best_row_with_update_id(name: str, book: pb.DepthResponse) -> dict[str, Any]:
    return _best_row(name, book) | {"lastUpdateId": book.sequence}


async def last_price(product: Product, call: Call) -> Any:
    """The price of the last trade."""
    return await _of_books(product, call, _price_row)


async def best_prices(product: Product, call: Call, *, with_update_id: bool = False) -> Any:
    """The best prices of the books."""
    return await _of_books(product, call, _best_row_with_update_id if with_update_id else _best_row)
