"""The queries of journal.proto for trades and candles.  Each is a function of a view, as :mod:`pages` describes."""

from collections.abc import Iterable, Iterator
from functools import lru_cache, partial
from itertools import islice
from typing import Final

import msgspec
from msgspec.structs import replace

from matchengine.exchange.layout import TRADE
from matchengine.exchange.types import MAX_INT64
from matchengine.venue.journal.loops import loops
from matchengine.venue.journal.pages import (
    MAX_SCAN_BYTES,
    PART_BYTES,
    TOKEN,
    Page,
    Paging,
    PartFilter,
    TradeQuery,
    gaps_within,
    match_of,
    overlapping,
    read_page,
    token_of,
    with_gaps,
)
from matchengine.venue.journal.records import (
    BOOKS,
    TRADES,
    Match,
    Search,
)
from matchengine.venue.journal.segment import JournalSegment
from matchengine.venue.journal.view import JournalView, Part

#: This many blocks of a table are searched without a thread.
_FEW_BLOCKS: Final = 4


class TickCandle(msgspec.Struct):
    """The trades of one instrument in an interval, in ticks and lots."""

    instrument: int
    time: int
    open: int
    high: int
    low: int
    close: int
    trades: int
    first_trade_id: int
    last_trade_id: int
    volume: int
    notional: int
    taker_buy_volume: int
    taker_buy_notional: int

    def add(self, later: TickCandle) -> None:
        """Take in the later trades of the same interval."""
        self.high, self.low = max(self.high, later.high), min(self.low, later.low)
        self.close, self.last_trade_id = later.close, later.last_trade_id
        self.trades += later.trades
        self.volume += later.volume
        self.notional += later.notional
        self.taker_buy_volume += later.taker_buy_volume
        self.taker_buy_notional += later.taker_buy_notional


def trades(view: JournalView, query: TradeQuery, paging: Paging, until: int) -> Search[Page[tuple[int, bytes]]]:
    """Packed trades, each with its instrument."""

    def read(part: Part, match: Match, is_reversed: bool) -> Iterator[tuple[list[tuple[int, tuple[int, bytes]]], int]]:
        # The instruments of a symbol follow each other.
        for number in sorted(query.instruments, reverse=is_reversed):
            one = replace(match, key=number)
            for block in part.blocks(BOOKS, one, is_reversed=is_reversed):
                found = loops.trades(block, one)
                each = (found[at : at + TRADE.size] for at in range(0, len(found), TRADE.size))
                yield [(TRADE.unpack(trade)[3], (number, trade)) for trade in each], len(block)
                # A table would go on through all its earlier blocks.
                if is_reversed and _begins_match(found, match):
                    return

    match = match_of(query, until)
    page, gaps = yield from read_page(view, _trade_parts(view, query), match, paging, read)
    return with_gaps(view, page, gaps, query)


def latest_trades(view: JournalView, query: TradeQuery, paging: Paging, until: int) -> Page[tuple[int, bytes]] | None:
    """The page of :func:`trades` if it lies in the last records in memory, so that it needs no thread."""
    table = view.tables[-1]
    asks_for_latest = paging.newest and not (paging.after or query.from_time or query.to_time)
    if not asks_for_latest or table.summary.unnumbered[0]:
        return None
    match = replace(match_of(query, until), key=max(query.instruments))
    page_bytes = paging.limit * TRADE.size
    found = b""
    for block in islice(table.blocks(BOOKS, match, is_reversed=True), _FEW_BLOCKS):
        found = (loops.trades(block, match) + found)[-page_bytes:]
        if len(found) == page_bytes or _begins_match(found, match):
            return Page([(match.key, found[at : at + TRADE.size]) for at in range(0, len(found), TRADE.size)])
    return None


def _begins_match(packed: bytes, match: Match) -> bool:
    """Whether no matching trade can precede these."""
    return bool(packed) and TRADE.unpack_from(packed)[0] == match.first_trade_id


def candles(
    view: JournalView, query: TradeQuery, paging: Paging, until: int, *, interval: int, origin: int = 0
) -> Search[Page[TickCandle]]:
    """Candles by time and instrument.  The limit counts times, and a candle is never divided between pages."""
    origin %= interval

    def start(time: int) -> int:
        return max(-MAX_INT64, min(time + (origin - time) % interval, MAX_INT64))

    match = match_of(query, until)
    first = max(match.first_time, token_of(paging)[0]) if paging.after else match.first_time
    match = replace(match, first_time=start(first), last_time=start(match.last_time + 1) - 1)
    found, more, scanned = dict[int, dict[int, TickCandle]](), False, 0
    parts = overlapping(view.parts, match)[:: -1 if paging.newest else 1]
    # The match narrows as soon as the page is full.
    for part in _trade_parts(view, query)(part for part in parts if overlapping([part], match)):
        yield
        time = _only_interval(part, match, interval, origin)
        for number in query.instruments:
            if time is None:
                _add_candles(found, _fold(part, replace(match, key=number), interval, origin))
            else:
                _add_candles(found, [replace(candle, time=time) for candle in _whole_candle(part, number)])
        scanned += part.summary.size if time is None else PART_BYTES
        # The last one may go on in the next part.
        limit = min(paging.limit, len(found) - 1) if scanned >= MAX_SCAN_BYTES and not paging.newest else paging.limit
        if 0 < limit < len(found) and (not more or len(found) > paging.limit):
            # From here on, only what belongs to these candles is read.
            times, more = sorted(found, reverse=paging.newest)[:limit], True
            found = {time: found[time] for time in times}
            if paging.newest:
                match = replace(match, first_time=times[-1])
            else:
                match = replace(match, last_time=min(times[-1] + interval - 1, MAX_INT64))
    rows = [candle for time in sorted(found) for _, candle in sorted(found[time].items())]
    page = with_gaps(view, Page(rows), gaps_within(view, view.query_gaps, match), query)
    if not paging.newest:
        page.next, page.more = TOKEN.pack(min(rows[-1].time + 1, MAX_INT64), 0) if rows else paging.after, more
    return page


def _trade_parts(view: JournalView, query: TradeQuery) -> PartFilter:
    return partial(view.having, [loops.term(TRADES, number) for number in query.instruments])


def _add_candles(found: dict[int, dict[int, TickCandle]], more: Iterable[TickCandle]) -> None:
    for candle in more:
        known = found.setdefault(candle.time, {}).setdefault(candle.instrument, candle)
        if known is not candle:
            earlier, later = sorted((known, candle), key=lambda each: each.first_trade_id)
            earlier.add(later)
            found[candle.time][candle.instrument] = earlier


def _only_interval(part: Part, match: Match, interval: int, origin: int) -> int | None:
    """When the interval begins in which a whole segment lies, if all of it matches."""
    summary = part.summary
    time = summary.min_time - (summary.min_time - origin) % interval
    if (
        isinstance(part, JournalSegment)
        and match.first_time <= time <= summary.max_time <= min(time + interval - 1, match.last_time)
        and summary.until <= match.last_index
        and match.first_trade_id <= summary.first_trade_id
    ):
        return time
    return None


def _fold(part: Part, match: Match, interval: int, origin: int) -> list[TickCandle]:
    packed = b"".join([loops.trades(block, match) for block in part.blocks(BOOKS, match)])
    return [TickCandle(match.key, *fields) for fields in loops.fold(packed, interval, origin)]


# The statistics of a day are asked for again and again.
@lru_cache(maxsize=8192)
def _whole_candle(segment: Part, instrument: int) -> list[TickCandle]:
    return _fold(segment, Match(key=instrument, first_trade_id=1), MAX_INT64, 0)
