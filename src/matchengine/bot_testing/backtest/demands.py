"""What a bot has asked of the market's data, noted request by request, because the venue's log keeps only the last."""

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable
from enum import Enum, auto
from http import HTTPStatus
from typing import Final

from matchengine.bot_testing.backtest.market import MarketPlan, Timeline
from matchengine.bot_testing.embedded.request_log import SentRequest
from matchengine.gateways.web.market.candles import DAY_MS, INTERVALS, interval_start
from matchengine.gateways.web.server.paging import DEFAULT_ROWS
from matchengine.up.flows.candle_flow import offset_of
from matchengine.up.flows.candle_path import CLOSE
from matchengine.util.times import MINUTE_MS

_HOUR_MS: Final = 3_600_000


class Subject(Enum):
    """What a request reads, or relies on."""

    CANDLES = auto()
    PRICES = auto()
    VOLUME = auto()
    TRADES = auto()
    DEPTH = auto()
    MARKS = auto()
    INDEX = auto()
    FUNDING = auto()
    OPEN_INTEREST = auto()


#: By a part of the operation or of the stream's name, in lower case.  The first that fits counts.
_SUBJECTS: Final[dict[str, tuple[Subject, ...]]] = {
    "markpriceklines": (Subject.MARKS,),
    "indexpriceklines": (Subject.MARKS, Subject.INDEX),
    **dict.fromkeys(("markprice", "premiumindex"), (Subject.MARKS, Subject.INDEX, Subject.FUNDING)),
    **dict.fromkeys(("fundingrate", "fundinginfo"), (Subject.FUNDING,)),
    "openinterest": (Subject.OPEN_INTEREST,),
    "kline": (Subject.CANDLES, Subject.VOLUME),
    **dict.fromkeys(("/trades", "aggtrade", "historicaltrades", "trades.", "@trade"), (Subject.TRADES,)),
    "depth": (Subject.DEPTH,),
    **dict.fromkeys(("ticker/price", "ticker.price", "bookticker", "ticker.book", "avgprice"), (Subject.PRICES,)),
    "ticker": (Subject.PRICES, Subject.VOLUME),
}


def is_inside_candle(time_ms: int, timeline: Timeline) -> bool:
    """Whether the price at a time is one of the made-up path, and no longer the candle's open."""
    return time_ms - interval_start(timeline.interval, time_ms) >= offset_of(1, INTERVALS[timeline.interval])


class Demands:
    """Markets have Binance's symbols here, so a pair and its contract count as one."""

    def __init__(self, market: MarketPlan, now_ms: Callable[[], int]) -> None:
        self._market = market
        self._now_ms = now_ms
        #: The requests and streams, by market and subject.
        self.counts = Counter[tuple[str, Subject]]()
        #: Those for shorter candles than the files have, by market and interval.
        self.finer_candles = Counter[tuple[str, str]]()
        #: The requests that have reached back beyond the history, by market.
        self.beyond_history = Counter[str]()
        #: The past with which they would have been served in full; 0 if they do not tell.
        self.needed_past_ms = 0
        #: The markets whose streams the bot follows.
        self.followed: set[str] = set()
        #: For each market, the starts of the candles inside which it was read.  Empty if only one market is played.
        self.read_inside = defaultdict[str, set[int]](set)
        #: By market and interval: for the start of a candle of the files, how long after it the bot last read it.
        self._last_looks_ms = defaultdict[tuple[str, str], dict[int, int]](dict)
        #: The markets and intervals of the streams of candles.
        self._candle_streams: set[tuple[str, str]] = set()
        #: The markets for which the bot has looked up where the history begins.
        self._probed: set[str] = set()

    def note_request(self, request: SentRequest) -> None:
        """Count a request that has ended."""
        if request.status != HTTPStatus.OK:
            return
        terms = request.parameters
        named = terms.get("symbol") or terms.get("pair", "")
        if terms.get("workingType") == "MARK_PRICE":
            self.counts[named, Subject.MARKS] += 1
        if not (subjects := subjects_of(request.operation)):
            return
        now_ms = self._now_ms()
        for symbol, timeline in self._timelines(named):
            self.counts.update((symbol, subject) for subject in subjects)
            if len(self._market.timelines) > 1 and is_inside_candle(now_ms, timeline):
                self.read_inside[symbol].add(interval_start(timeline.interval, now_ms))
            if terms.get("interval") in INTERVALS:
                self._note_interval(symbol, terms["interval"])
                self._note_reach(symbol, terms, now_ms)
                if Subject.CANDLES in subjects and _reaches_open_candle(terms, now_ms):
                    start_ms = interval_start(timeline.interval, now_ms)
                    self._last_looks_ms[symbol, terms["interval"]][start_ms] = now_ms - start_ms

    def note_streams(self, names: Iterable[str]) -> None:
        """Count the streams of the whole run."""
        for name in names:
            if not (subjects := subjects_of(name)):
                continue
            named = "" if name.startswith("!") else name.partition("@")[0].partition("_")[0].upper()
            interval = name.partition("line_")[2].partition("@")[0]
            for symbol, _ in self._timelines(named):
                self.followed.add(symbol)
                self.counts.update((symbol, subject) for subject in subjects)
                if interval in INTERVALS:
                    self._note_interval(symbol, interval)
                    self._candle_streams.add((symbol, interval))

    def watched_intervals(self, symbol: str) -> set[str]:
        """The intervals in which the bot has read a market's open candle."""
        return {interval for named, interval in (*self._last_looks_ms, *self._candle_streams) if named == symbol}

    def unseen_ms(self, symbol: str, interval: str, start_ms: int) -> int:
        """For how much of a candle of the files the bot has asked without getting the real volume."""
        length_ms = INTERVALS[self._market.timelines[symbol].interval]
        look_ms = self._last_looks_ms[symbol, interval].get(start_ms, 0)
        has_seen_close = (symbol, interval) in self._candle_streams or look_ms >= offset_of(CLOSE, length_ms)
        # The close brings the whole volume, and a delay of less than a minute is not worth a doubt.
        return max(0, length_ms - MINUTE_MS) if has_seen_close else look_ms

    def _timelines(self, named: str) -> list[tuple[str, Timeline]]:
        """Of the market that a request names, or of all if it names none."""
        return [(symbol, timeline) for symbol, timeline in self._market.timelines.items() if named in ("", symbol)]

    def _note_interval(self, symbol: str, interval: str) -> None:
        # A month has no fixed length, and is made of days.
        length_ms = INTERVALS[interval] or DAY_MS
        if length_ms % INTERVALS[self._market.timelines[symbol].interval]:
            self.finer_candles[symbol, interval] += 1

    def _note_reach(self, symbol: str, terms: dict[str, str], now_ms: int) -> None:
        interval = terms["interval"]
        first_ms = interval_start(interval, self._market.timelines[symbol].first_ms)
        since_ms = _earliest_ms(terms, now_ms)
        if terms.get("startTime") == "0":
            self._probed.add(symbol)
        elif since_ms < first_ms:
            self.beyond_history[symbol] += 1
            self.needed_past_ms = max(self.needed_past_ms, self._market.start_ms - since_ms)
        elif terms.get("startTime") == str(first_ms) and symbol in self._probed:
            # python-binance first asks where the history begins, and then shortens its bot's request.
            self.beyond_history[symbol] += 1

    def needed_past(self) -> str:
        """That past as a value of ``--past``."""
        unit_ms, unit = (DAY_MS, "d") if self.needed_past_ms > 2 * DAY_MS else (_HOUR_MS, "h")
        return f"{-(-self.needed_past_ms // unit_ms)}{unit}"


def subjects_of(name: str) -> tuple[Subject, ...]:
    """What an operation or a stream tells about the market."""
    name = name.lower()
    return next((subjects for part, subjects in _SUBJECTS.items() if part in name), ())


def usual_length_ms(interval: str) -> int:
    """The length of a candle, with 30 days for a month."""
    return INTERVALS[interval] or 30 * DAY_MS


def _number(terms: dict[str, str], name: str, default: int) -> int:
    return int(terms[name]) if terms.get(name, "").isdecimal() else default


def _span_ms(terms: dict[str, str]) -> int:
    """The time from the first to the last candle of a full response."""
    return (_number(terms, "limit", DEFAULT_ROWS) - 1) * usual_length_ms(terms["interval"])


def _earliest_ms(terms: dict[str, str], now_ms: int) -> int:
    """A time in the first candle that a request asks for."""
    until_ms = min(_number(terms, "endTime", now_ms), now_ms)
    return _number(terms, "startTime", max(0, until_ms - _span_ms(terms)))


def _reaches_open_candle(terms: dict[str, str], now_ms: int) -> bool:
    latest_ms = min(_number(terms, "endTime", now_ms), _earliest_ms(terms, now_ms) + _span_ms(terms))
    return latest_ms >= interval_start(terms["interval"], now_ms)
