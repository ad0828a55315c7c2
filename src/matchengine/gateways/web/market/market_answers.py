"""Books, trades and candles as JSON, in answers and in streams."""

from collections.abc import Iterable, Iterator
from decimal import Decimal
from typing import Any, Final

import msgspec

from matchengine.gateways.web.market.candles import next_start
from matchengine.gateways.web.server.numbers import NS_IN_MS, amount, fixed, milliseconds, milliseconds_up, ratio, total
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.journal_pb2 import Candle
from matchengine.venue.typed_records import TradeRow

#: Price and quantity.
Pairs = list[tuple[str, str]]
#: The fields of a 24-hour ticker: the name in a response, the letter in an event, and the value.
DayFields = list[tuple[str, str, Any]]
#: Of a feed, or of a query.
type AnyTrade = TradeRow | pb.Trade

_BEST_LETTERS: Final = {"symbol": "s", "bidPrice": "b", "bidQty": "B", "askPrice": "a", "askQty": "A"}


def pairs(levels: Iterable[pb.Level]) -> Pairs:
    """The levels of one side."""
    return [(fixed(level.price), fixed(level.quantity)) for level in levels]


def best_levels(sequence: int, bids: Iterable[pb.Level], asks: Iterable[pb.Level]) -> dict[str, Any]:
    """The best levels of a book, after update ``sequence``; its changes have higher numbers."""
    return {"lastUpdateId": sequence, "bids": pairs(bids), "asks": pairs(asks)}


def book_change(symbol: str, first: int, last: int, changes: tuple[Pairs, Pairs], time_ns: int) -> dict[str, Any]:
    """The levels that lead from update ``first`` to ``last``, which the book had at the exchange's time ``time_ns``."""
    bids, asks = changes
    return {"e": "depthUpdate", "E": milliseconds(time_ns), "s": symbol, "U": first, "u": last, "b": bids, "a": asks}


def best_prices(symbol: str, bids: Pairs, asks: Pairs) -> dict[str, Any]:
    """A row of ``ticker/bookTicker``; a side without orders has 0."""
    none = fixed("0"), fixed("0")
    bid, bid_quantity = bids[0] if bids else none
    ask, ask_quantity = asks[0] if asks else none
    return {"symbol": symbol, "bidPrice": bid, "bidQty": bid_quantity, "askPrice": ask, "askQty": ask_quantity}


def best_prices_event(sequence: int, row: dict[str, Any]) -> dict[str, Any]:
    """The best prices as an event of a stream."""
    return {"u": sequence, **{_BEST_LETTERS[name]: value for name, value in row.items()}}


def buyer_made(trade: AnyTrade) -> bool:
    """Whether the buyer's order was in the book; in an auction, both were."""
    return trade.taker_side != pb.SIDE_BUY


def trade_row(trade: AnyTrade) -> dict[str, Any]:
    """A row of ``trades``."""
    return {
        "id": trade.trade_id,
        "price": fixed(trade.price),
        "qty": fixed(trade.quantity),
        "quoteQty": fixed(amount(trade.price, trade.quantity)),
        "time": milliseconds(trade.exchange_time),
        "isBuyerMaker": buyer_made(trade),
        "isBestMatch": True,
    }


def aggregate_row(trade: AnyTrade) -> dict[str, Any]:
    """A row of ``aggTrades``; each has one trade."""
    return {
        "a": trade.trade_id,
        "p": fixed(trade.price),
        "q": fixed(trade.quantity),
        "f": trade.trade_id,
        "l": trade.trade_id,
        "T": milliseconds(trade.exchange_time),
        "m": buyer_made(trade),
        "M": True,
    }


class TradeEvent(msgspec.Struct, tag_field="e", tag="trade", gc=False):
    """A trade in a stream.  There are tens of thousands in a second, and a dictionary takes twice as long."""

    event_ms: int = msgspec.field(name="E")
    symbol: str = msgspec.field(name="s")
    trade_id: int = msgspec.field(name="t")
    price: str = msgspec.field(name="p")
    quantity: str = msgspec.field(name="q")
    time_ms: int = msgspec.field(name="T")
    buyer_made: bool = msgspec.field(name="m")
    is_best: bool = msgspec.field(name="M", default=True)


def trade_events(symbol: str, trades: Iterable[TradeRow]) -> Iterator[TradeEvent]:
    """Trades in a stream."""
    buy = pb.SIDE_BUY
    # Without calls of milliseconds and buyer_made, which would take as long as the rest.
    return (
        TradeEvent(
            time_ms := t.exchange_time // NS_IN_MS,
            symbol,
            t.trade_id,
            fixed(t.price),
            fixed(t.quantity),
            time_ms,
            t.taker_side != buy,
        )
        for t in trades
    )


def last_trades_event(symbol: str, trades: Iterable[AnyTrade], complete_since: int, now_ms: int) -> dict[str, Any]:
    """The latest trades as one event; ``complete_since`` is 0 unless some of them are no longer kept."""
    lacking = {"completeSince": milliseconds_up(complete_since)} if complete_since else {}
    rows = [trade_row(trade) for trade in trades]
    return {"e": "lastTrades", "E": rows[-1]["time"] if rows else now_ms, "s": symbol, "trades": rows, **lacking}


def aggregate_event(symbol: str, trade: TradeRow) -> dict[str, Any]:
    """A trade in the stream of aggregates."""
    return {"e": "aggTrade", "E": milliseconds(trade.exchange_time), "s": symbol, **aggregate_row(trade)}


def candle_row(candle: Candle, interval: str) -> list[Any]:
    """A row of ``klines``."""
    return [
        milliseconds(candle.time),
        fixed(candle.open),
        fixed(candle.high),
        fixed(candle.low),
        fixed(candle.close),
        fixed(candle.volume),
        next_start(interval, milliseconds(candle.time)) - 1,
        fixed(candle.notional),
        candle.trades,
        fixed(candle.taker_buy_volume),
        fixed(candle.taker_buy_notional),
        "0",
    ]


def candle_event(symbol: str, candle: Candle, interval: str, now_ms: int) -> dict[str, Any]:
    """A candle in a stream; ``x`` tells whether it is complete."""
    end_ms = next_start(interval, milliseconds(candle.time))
    content = {
        "t": milliseconds(candle.time),
        "T": end_ms - 1,
        "s": symbol,
        "i": interval,
        "f": candle.first_trade_id or -1,
        "L": candle.last_trade_id or -1,
        "o": fixed(candle.open),
        "c": fixed(candle.close),
        "h": fixed(candle.high),
        "l": fixed(candle.low),
        "v": fixed(candle.volume),
        "n": candle.trades,
        "x": end_ms <= now_ms,
        "q": fixed(candle.notional),
        "V": fixed(candle.taker_buy_volume),
        "Q": fixed(candle.taker_buy_notional),
        "B": "0",
    }
    return {"e": "kline", "E": min(now_ms, end_ms), "s": symbol, "k": content}


def day_fields(symbol: str, day: Candle, last: pb.Trade, book: pb.DepthResponse, now_ms: int) -> DayFields:
    """The ticker of the trades in ``day``, with the ``last`` trade of the market."""
    best = best_prices(symbol, pairs(book.bids), pairs(book.asks))
    change = total(Decimal(day.close), -Decimal(day.open))
    return [
        *((name, _BEST_LETTERS[name], value) for name, value in best.items()),
        ("priceChange", "p", fixed(change)),
        ("priceChangePercent", "P", ratio(change * 100, Decimal(day.open), 3)),
        ("weightedAvgPrice", "w", average(day)),
        ("prevClosePrice", "x", fixed(day.open)),
        ("lastPrice", "c", fixed(day.close)),
        ("lastQty", "Q", fixed(last.quantity if day.trades else "0")),
        ("openPrice", "o", fixed(day.open)),
        ("highPrice", "h", fixed(day.high)),
        ("lowPrice", "l", fixed(day.low)),
        ("volume", "v", fixed(day.volume)),
        ("quoteVolume", "q", fixed(day.notional)),
        ("openTime", "O", milliseconds(day.time)),
        ("closeTime", "C", now_ms),
        ("firstId", "F", day.first_trade_id or -1),
        ("lastId", "L", day.last_trade_id or -1),
        ("count", "n", day.trades),
    ]


def ticker_row(fields: DayFields, letters: str) -> dict[str, Any]:
    """A ticker in a response, with the fields that have these letters in events."""
    return {name: value for name, letter, value in fields if letter in letters}


def average(candle: Candle) -> str:
    """The mean price of a candle's trades; 0 if it has none."""
    return ratio(Decimal(candle.notional), Decimal(candle.volume), 8)
