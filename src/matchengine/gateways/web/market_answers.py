"""Books, trades and candles as JSON, in answers and in streams."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from decimal import Decimal
from typing import Any, Final, TypeAlias

import msgspec

from matchengine.gateways.web.candles import Kline, Window, next_start
from matchengine.gateways.web.numbers import NS_IN_MS, amount, milliseconds, milliseconds_up, plain, ratio, total
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.typed_records import TradeRow

#: Price and quantity.
Pairs = list[tuple[str, str]]
#: Of a feed, or of a query.
AnyTrade: TypeAlias = TradeRow | pb.Trade

#: The quantity of a level that is gone.  python-binance keeps a level in its book unless it has exactly this text.
_GONE: Final = "0.00000000"


def pairs(levels: Iterable[pb.Level]) -> Pairs:
    """The levels of one side."""
    return [(level.price, level.quantity) for level in levels]


def book(found: pb.DepthResponse) -> dict[str, Any]:
    """A book as a whole; changes of it have higher numbers than ``lastUpdateId``."""
    return best_levels(found.sequence, found.bids, found.asks)


def best_levels(sequence: int, bids: Iterable[pb.Level], asks: Iterable[pb.Level]) -> dict[str, Any]:
    """The best levels of a book, after update ``sequence``."""
    return {"lastUpdateId": sequence, "bids": pairs(bids), "asks": pairs(asks)}


def book_change(symbol: str, first: int, last: int, changes: tuple[Pairs, Pairs], now_ms: int) -> dict[str, Any]:
    """The levels that lead from update ``first`` to ``last``."""
    bids, asks = ([(price, left if left.strip("0.") else _GONE) for price, left in side] for side in changes)
    return {"e": "depthUpdate", "E": now_ms, "s": symbol, "U": first, "u": last, "b": bids, "a": asks}


def best_prices(symbol: str, bids: Pairs, asks: Pairs) -> dict[str, Any]:
    """A row of ``ticker/bookTicker``; a side without orders has 0."""
    # With the decimals of the other side: nautilus_trader refuses a quote whose sides differ in them.
    none = [plain(Decimal(text) * 0) for text in (bids or asks or [("0", "0")])[0]]
    (bid, bid_quantity), (ask, ask_quantity) = bids[0] if bids else none, asks[0] if asks else none
    return {"symbol": symbol, "bidPrice": bid, "bidQty": bid_quantity, "askPrice": ask, "askQty": ask_quantity}


def best_prices_event(sequence: int, row: dict[str, Any]) -> dict[str, Any]:
    """The best prices as an event of a stream."""
    names = {"symbol": "s", "bidPrice": "b", "bidQty": "B", "askPrice": "a", "askQty": "A"}
    return {"u": sequence, **{names[name]: value for name, value in row.items()}}


def buyer_made(trade: AnyTrade) -> bool:
    """Whether the buyer's order was in the book; in an auction, both were."""
    return trade.taker_side != pb.SIDE_BUY


def trade_row(trade: AnyTrade) -> dict[str, Any]:
    """A row of ``trades``."""
    return {
        "id": trade.trade_id,
        "price": trade.price,
        "qty": trade.quantity,
        "quoteQty": plain(amount(trade.price, trade.quantity)),
        "time": milliseconds(trade.exchange_time),
        "isBuyerMaker": buyer_made(trade),
        "isBestMatch": True,
    }


def aggregate_row(trade: AnyTrade) -> dict[str, Any]:
    """A row of ``aggTrades``; each has one trade."""
    return {
        "a": trade.trade_id,
        "p": trade.price,
        "q": trade.quantity,
        "f": trade.trade_id,
        "l": trade.trade_id,
        "T": milliseconds(trade.exchange_time),
        "m": buyer_made(trade),
        "M": True,
    }


class TradeEvent(
    msgspec.Struct,
    tag_field="e",
    tag="trade",
    rename={
        "now_ms": "E",
        "symbol": "s",
        "trade_id": "t",
        "price": "p",
        "quantity": "q",
        "time_ms": "T",
        "buyer_made": "m",
        "is_best": "M",
    },
    gc=False,
):
    """A trade in a stream.  There are tens of thousands in a second, and a dictionary takes twice as long."""

    now_ms: int
    symbol: str
    trade_id: int
    price: str
    quantity: str
    time_ms: int
    buyer_made: bool
    is_best: bool = True


def trade_events(symbol: str, trades: Iterable[TradeRow], now_ms: int) -> Iterator[TradeEvent]:
    """Trades in a stream."""
    buy = pb.SIDE_BUY
    # Without calls of milliseconds and buyer_made, which would take as long as the rest.
    return (
        TradeEvent(now_ms, symbol, t.trade_id, t.price, t.quantity, t.exchange_time // NS_IN_MS, t.taker_side != buy)
        for t in trades
    )


def last_trades_event(symbol: str, trades: Iterable[AnyTrade], complete_since: int, now_ms: int) -> dict[str, Any]:
    """The latest trades as one event; ``complete_since`` is 0 unless some of them are no longer kept."""
    lacking = {"completeSince": milliseconds_up(complete_since)} if complete_since else {}
    return {"e": "lastTrades", "E": now_ms, "s": symbol, "trades": [trade_row(trade) for trade in trades], **lacking}


def aggregate_event(symbol: str, trade: TradeRow, now_ms: int) -> dict[str, Any]:
    """A trade in the stream of aggregates."""
    return {"e": "aggTrade", "E": now_ms, "s": symbol, **aggregate_row(trade)}


def candle_row(candle: Kline, interval: str) -> list[Any]:
    """A row of ``klines``."""
    return [
        candle.start_ms,
        candle.open,
        candle.high,
        candle.low,
        candle.close,
        plain(candle.volume),
        next_start(interval, candle.start_ms) - 1,
        plain(candle.quote),
        candle.trades,
        plain(candle.taker_volume),
        plain(candle.taker_quote),
        "0",
    ]


def candle_event(symbol: str, candle: Kline, interval: str, now_ms: int) -> dict[str, Any]:
    """A candle in a stream; ``x`` tells whether it is complete."""
    end_ms = next_start(interval, candle.start_ms)
    content = {
        "t": candle.start_ms,
        "T": end_ms - 1,
        "s": symbol,
        "i": interval,
        "f": candle.first_id,
        "L": candle.last_id,
        "o": candle.open,
        "c": candle.close,
        "h": candle.high,
        "l": candle.low,
        "v": plain(candle.volume),
        "n": candle.trades,
        "x": end_ms <= now_ms,
        "q": plain(candle.quote),
        "V": plain(candle.taker_volume),
        "Q": plain(candle.taker_quote),
        "B": "0",
    }
    return {"e": "kline", "E": now_ms, "s": symbol, "k": content}


def day_row(symbol: str, window: Window, book: pb.DepthResponse, now_ms: int) -> dict[str, Any]:
    """A row of ``ticker/24hr``."""
    day, best = window.candle, best_prices(symbol, pairs(book.bids), pairs(book.asks))
    change = total(Decimal(day.close), -Decimal(day.open))
    return {
        **best,
        "priceChange": plain(change),
        "priceChangePercent": ratio(change * 100, Decimal(day.open), 3),
        "weightedAvgPrice": ratio(day.quote, day.volume, 8),
        "prevClosePrice": day.open,
        "lastPrice": day.close,
        "lastQty": window.last_quantity,
        "openPrice": day.open,
        "highPrice": day.high,
        "lowPrice": day.low,
        "volume": plain(day.volume),
        "quoteVolume": plain(day.quote),
        "openTime": day.start_ms,
        "closeTime": now_ms,
        "firstId": day.first_id,
        "lastId": day.last_id,
        "count": day.trades,
    }


def short_day_row(row: dict[str, Any]) -> dict[str, Any]:
    """The same row of the type ``MINI``."""
    return {name: value for name, value in row.items() if _DAY_FIELDS[name] in "sohlcvqOCFLn"}


_DAY_FIELDS = {
    "symbol": "s",
    "priceChange": "p",
    "priceChangePercent": "P",
    "weightedAvgPrice": "w",
    "prevClosePrice": "x",
    "lastPrice": "c",
    "lastQty": "Q",
    "bidPrice": "b",
    "bidQty": "B",
    "askPrice": "a",
    "askQty": "A",
    "openPrice": "o",
    "highPrice": "h",
    "lowPrice": "l",
    "volume": "v",
    "quoteVolume": "q",
    "openTime": "O",
    "closeTime": "C",
    "firstId": "F",
    "lastId": "L",
    "count": "n",
}


def day_event(row: dict[str, Any], now_ms: int) -> dict[str, Any]:
    """The last 24 hours as an event of a stream."""
    return {"e": "24hrTicker", "E": now_ms, **{_DAY_FIELDS[name]: value for name, value in row.items()}}


def short_day_event(row: dict[str, Any], now_ms: int) -> dict[str, Any]:
    """The same event without the fields that few clients need."""
    return {"e": "24hrMiniTicker", "E": now_ms, **{name: day_event(row, now_ms)[name] for name in "scohlvq"}}


def average(candle: Kline) -> str:
    """The mean price of a candle, or the last one before it if nothing was traded."""
    return ratio(candle.quote, candle.volume, 8) if candle.trades else candle.close
