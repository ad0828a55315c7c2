"""Sums of a market's recent trades: tickers over a window of time, and the average price."""

from collections.abc import Callable
from functools import partial
from typing import Any, Final, NamedTuple

from matchengine.gateways.web.market import market_answers as answers
from matchengine.gateways.web.market.candles import DAY_MS, INTERVALS, first_start, interval_start, start_of_latest
from matchengine.gateways.web.market.market_history import LastTrade, MarketHistory
from matchengine.gateways.web.market.stream_names import ROLLING_SIZES
from matchengine.gateways.web.server.numbers import fixed, milliseconds
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.journal_pb2 import Candle

AVERAGE_MINUTES: Final = 5
#: The fields of tickers by their letters in events: of 24 hours, of other windows, and of the type ``MINI``.
OF_DAY: Final = "spPwxcQbBaAohlvqOCFLn"
OF_WINDOW: Final = "spPwcohlvqOCFLn"
OF_MINI: Final = "scohlvqOCFLn"


def start_of_day(time_ms: int) -> int:
    """Where the 24 hours of a ticker begin: at a whole minute, so that all tickers of a minute share a query."""
    return first_start("1m", time_ms - DAY_MS)


def start_of_window(length_ms: int, time_ms: int) -> int:
    """Where a rolling window begins: at a whole minute, so it is up to a minute longer, as at Binance."""
    return interval_start("1m", time_ms - length_ms)


def start_of_average(time_ms: int) -> int:
    """Where the minutes of the average price begin."""
    return start_of_latest("1m", time_ms, AVERAGE_MINUTES)


class TickerStream(NamedTuple):
    """The ``name`` of a stream's events, the ``letters`` of their fields, and the ``start`` of its window at a time."""

    name: str
    letters: str
    start: Callable[[int], int]

    async def event(
        self, history: MarketHistory, last: LastTrade, book: pb.DepthResponse, now_ms: int
    ) -> dict[str, Any]:
        """The present event of a market.  Only the best prices come from the ``book``."""
        return self.event_of(last.symbol, await history.window(last, self.start(now_ms)), last.trade, book, now_ms)

    def event_of(
        self, symbol: str, window: Candle, last: pb.Trade, book: pb.DepthResponse, now_ms: int
    ) -> dict[str, Any]:
        """The same for a caller that has added up the window."""
        fields = answers.day_fields(symbol, window, last, book, now_ms)
        return {"e": self.name, "E": now_ms, **{letter: value for _, letter, value in fields if letter in self.letters}}


TICKERS: Final = {
    "ticker": TickerStream("24hrTicker", OF_DAY, start_of_day),
    "miniTicker": TickerStream("24hrMiniTicker", "scohlvq", start_of_day),
    **{
        f"ticker_{size}": TickerStream(f"{size}Ticker", OF_WINDOW, partial(start_of_window, INTERVALS[size]))
        for size in ROLLING_SIZES
    },
}


async def average_price(history: MarketHistory, last: LastTrade, now_ms: int) -> tuple[str, int]:
    """The mean price of the last minutes, or the last price if they had no trade, and the time of the last trade."""
    window = await history.window(last, start_of_average(now_ms))
    return answers.average(window) if window.trades else fixed(window.close), milliseconds(last.trade.exchange_time)


async def average_event(history: MarketHistory, last: LastTrade, now_ms: int) -> dict[str, Any]:
    """The average price as an event of a stream."""
    price, traded_ms = await average_price(history, last, now_ms)
    return {"e": "avgPrice", "E": now_ms, "s": last.symbol, "i": f"{AVERAGE_MINUTES}m", "w": price, "T": traded_ms}
