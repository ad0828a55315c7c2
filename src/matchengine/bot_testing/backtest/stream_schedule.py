"""When the streams of a backtest wake their bot.

Rules of this file.  Whether a time has an update depends only on the prices up to that time.  An update at the final
low of a candle would tell the bot that the price rises next, so the extremes are those reached so far.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from matchengine.gateways.web.market.markets import futures_name
from matchengine.up.flows.candle_flow import FollowedCandles
from matchengine.util.times import MINUTE_MS

_SECOND_MS: Final = 1000
_MOVES_IN_CANDLE: Final = 60
#: A thinned stream has an update when the price has moved by this share, which is Binance's usual fee in spot.
_NOTICEABLE_MOVE: Final = 0.001
#: Stops trigger at new extremes, so a smaller move counts there.
_NOTICEABLE_EXTREME: Final = 0.0003
#: It also has one at each multiple of this time, so that all quiet markets share a wake.
_MAX_SILENCE_MS: Final = 15_000


def thinned(times_ms: Sequence[int], prices: Sequence[int]) -> Iterator[int]:
    """The times at which a thinned stream has an update, given the prices of one minute."""
    last = low = high = prices[0]
    for time_ms, price in zip(times_ms, prices, strict=True):
        has_moved = abs(price - last) >= last * _NOTICEABLE_MOVE
        is_extreme = max(low - price, price - high) >= last * _NOTICEABLE_EXTREME
        if has_moved or is_extreme or time_ms % _MAX_SILENCE_MS == 0:
            yield time_ms
            last = price
            low = min(low, price)
            high = max(high, price)


class StreamSchedule:
    """Thins the streams of candles, and with ``is_quick`` all market streams.  ``candle_ms`` is the files' interval."""

    def __init__(self, flows: Sequence[FollowedCandles], candle_ms: int, *, is_quick: bool) -> None:
        self._flows = flows
        self._candle_ms = candle_ms
        self._is_quick = is_quick
        #: The time between two moves of the price.
        self._move_ms = max(candle_ms // _MOVES_IN_CANDLE, _SECOND_MS)
        self._minute_ms = 0
        #: The times of that minute's thinned updates, by the market's name in streams.
        self._updates_ms: dict[str, Sequence[int]] = {}

    def next_event_ms(self, streams: Iterable[str], now_ms: int) -> int:
        """The first time after ``now_ms`` at which one of the streams is due; 0 without streams."""
        return min((self._next_of(stream, now_ms) for stream in streams), default=0)

    def _next_of(self, stream: str, now_ms: int) -> int:
        name, _, kind = stream.rpartition("@")
        if kind == "userData":
            return _next_multiple(min(self._candle_ms, MINUTE_MS), now_ms)
        if kind == "kline_1s":
            return _next_multiple(_SECOND_MS, now_ms)
        if kind.startswith("kline_"):
            # A candle of the stream can end between two moves of the files' longer candles.
            return min(self._next_thinned_ms(name, now_ms), _next_multiple(MINUTE_MS, now_ms))
        if self._is_quick:
            return self._next_thinned_ms(name, now_ms)
        return _next_multiple(self._move_ms, now_ms)

    def _next_thinned_ms(self, name: str, now_ms: int) -> int:
        if self._move_ms >= _MAX_SILENCE_MS:
            return _next_multiple(self._move_ms, now_ms)
        minute_ms = now_ms - now_ms % MINUTE_MS
        if minute_ms != self._minute_ms:
            self._minute_ms = minute_ms
            self._updates_ms.clear()
        if name not in self._updates_ms:
            self._updates_ms[name] = self._plan_minute(name)
        return next((each for each in self._updates_ms[name] if each > now_ms), minute_ms + MINUTE_MS)

    def _plan_minute(self, name: str) -> Sequence[int]:
        times_ms = range(self._minute_ms, self._minute_ms + MINUTE_MS, self._move_ms)
        is_of_all_markets = name.startswith("!")
        flows = [flow for flow in self._flows if is_of_all_markets or futures_name(flow.symbol).lower() == name]
        if not flows:  # only a market that follows files knows its coming prices
            return times_ms
        return sorted({time_ms for flow in flows for time_ms in thinned(times_ms, flow.prices_at(times_ms))})


def _next_multiple(period_ms: int, now_ms: int) -> int:
    return (now_ms // period_ms + 1) * period_ms
