"""The prices at which a backtest values each market.

Rules of this file.  A market that follows files has their prices, so that no fill of the bot changes a value.  Only
another market of a venue file has the prices of its own trades.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Sequence
from datetime import datetime
from decimal import Decimal
from operator import attrgetter
from typing import Final, NamedTuple

from matchengine.bot_testing.backtest.account_history import Close, MarketTerms
from matchengine.gateways.web.market.candles import INTERVALS
from matchengine.gateways.web.server.numbers import milliseconds
from matchengine.sync import ExchangeReader
from matchengine.up.flows.candle_file import CandleFile, FileCandle
from matchengine.up.flows.candle_flow import PlayedCandles
from matchengine.util.times import as_ms, from_ms
from matchengine.venue.client.journal_queries import MAX_PAGE_ROWS

_TIME: Final = attrgetter("time_ms")


class PriceHistory(NamedTuple):
    """The candles of a market."""

    market: MarketTerms
    played: PlayedCandles

    @property
    def length_ms(self) -> int:
        """The length of a candle."""
        return INTERVALS[self.played.file.interval]

    @property
    def last_price(self) -> Decimal:
        """The price at the end of the run."""
        return self.played.price * self.played.tick

    def start_ms(self, candle: FileCandle) -> int:
        """When a candle begins at the venue."""
        return candle.time_ms + self.played.shift_ms

    def candle_at(self, time: datetime) -> FileCandle | None:
        """None in a gap of the files."""
        file_ms = as_ms(time) - self.played.shift_ms
        candles = self.played.file.candles
        at = bisect_right(candles, file_ms, key=_TIME)
        is_inside = at and file_ms < candles[at - 1].time_ms + self.length_ms
        return candles[at - 1] if is_inside else None

    def ending_between(self, began: datetime, ended: datetime) -> Sequence[FileCandle]:
        """The candles that end after the first time, and not after the second."""
        candles = self.played.file.candles
        starts_ms = (as_ms(time) - self.played.shift_ms - self.length_ms for time in (began, ended))
        first, end = (bisect_left(candles, start_ms + 1, key=_TIME) for start_ms in starts_ms)
        return candles[first:end]

    def closes(self, began: datetime, ended: datetime) -> Iterator[Close]:
        """The close of each candle of the run, and at last the price at its end."""
        name = self.market.name
        length_ms = self.length_ms
        for candle in self.ending_between(began, ended):
            yield Close(from_ms(self.start_ms(candle) + length_ms), name, candle.close * self.played.tick)
        yield Close(ended, name, self.last_price)


def traded_candles(reader: ExchangeReader, market: MarketTerms, began: datetime) -> PlayedCandles:
    """The minutes of a market without files, as it has traded them."""
    instrument = reader.instrument_status(market.symbol).instrument
    tick = Decimal(instrument.tick_size)
    lot = Decimal(instrument.lot_size)
    since = began.replace(second=0, microsecond=0)
    candles = []
    for page in reader.pages(reader.candles, market.symbol, "1m", since=since, limit=MAX_PAGE_ROWS):
        for each in page.candles:
            prices = (int(Decimal(price) / tick) for price in (each.open, each.high, each.low, each.close))
            candles.append(FileCandle._make((milliseconds(each.time), *prices, int(Decimal(each.volume) / lot))))
    last_price = candles[-1].close if candles else int(market.first_price / tick)
    return PlayedCandles(CandleFile("1m", candles), 0, tick, lot, last_price)
