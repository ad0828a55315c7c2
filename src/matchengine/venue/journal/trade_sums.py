"""Adds up the trades of many instruments from a time on, with one pass through each part of the journal."""

from collections.abc import Collection, Iterator
from typing import Final

import msgspec
from msgspec.structs import replace

from matchengine.exchange.layout import TRADE
from matchengine.exchange.types import MAX_INT64
from matchengine.venue.journal.loops import loops
from matchengine.venue.journal.pages import overlapping
from matchengine.venue.journal.records import ANY, BOOKS, MARK, Match, Search
from matchengine.venue.journal.segment import JournalSegment
from matchengine.venue.journal.trade_queries import TickCandle
from matchengine.venue.journal.view import JournalView, Part

#: For more instruments, all blocks of a segment are read, and each only once.
_FEW_INSTRUMENTS: Final = 16
#: The sums of whole segments that are remembered; each takes about 500 bytes.
_MAX_REMEMBERED: Final = 100_000
#: Where a mark or an update has its instrument, in words of four bytes.
_INSTRUMENTS: Final = slice(1, None, MARK.size // 4)
#: Where a packed trade has its time, in words of eight bytes.
_TIMES: Final = slice(4, None, TRADE.size // 8)


class TradeSum(msgspec.Struct, frozen=True, gc=False):
    """Consecutive trades of one instrument.  They are ``in_order`` unless the exchange's time was set back."""

    candle: TickCandle
    first_time: int
    last_time: int
    last_quantity: int
    is_in_order: bool

    def followed_by(self, later: TradeSum) -> TradeSum:
        """The sum of these trades and the next ones."""
        candle = replace(self.candle)
        candle.add(later.candle)
        is_in_order = self.is_in_order and later.is_in_order and self.last_time <= later.first_time
        return TradeSum(candle, self.first_time, later.last_time, later.last_quantity, is_in_order)


#: By instrument.  One without a trade is missing.
type TradeSums = dict[int, TradeSum]


def is_complete_since(view: JournalView, since: int) -> bool:
    """Whether the journal has all trades from a time on."""
    return view.complete_since(view.query_gaps) <= since


def add_latest(sums: TradeSums, view: JournalView, numbers: Collection[int], since: int, after: int) -> None:
    """Add the trades behind the log index ``after``, which must not be before the first table of the view."""
    match = Match(key=ANY, first_index=after + 1, first_time=since, first_trade_id=1)
    for table in view.tables:
        if table.summary.until > after:
            _add(sums, _sums_in(table, numbers, match))


class SumSearches:
    """Remembers the sums of whole segments, because a window that has moved on has nearly the same ones.

    One thread at a time may use it.
    """

    def __init__(self) -> None:
        self._remembered: dict[JournalSegment, dict[int, TradeSum | None]] = {}

    def search(self, view: JournalView, numbers: Collection[int], since: int, until: int) -> Search[TradeSums]:
        """The sums up to the log index ``until``.  The caller has to look for gaps."""
        match = Match(key=ANY, last_index=until, first_time=since, first_trade_id=1)
        self._remembered = {each: self._remembered[each] for each in view.segments if each in self._remembered}
        sums: TradeSums = {}
        for part in overlapping(view.parts, match):
            yield
            matches_whole = since <= part.summary.min_time and part.summary.until <= until
            if isinstance(part, JournalSegment) and matches_whole:
                _add(sums, self._of_whole(part, numbers))
            else:
                _add(sums, _sums_in(part, numbers, match))
        return sums

    def _of_whole(self, segment: JournalSegment, numbers: Collection[int]) -> TradeSums:
        known = self._remembered.get(segment, {})
        if unknown := {number for number in numbers if number not in known}:
            known = known | dict.fromkeys(unknown) | _sums_in(segment, unknown, Match(key=ANY, first_trade_id=1))
            self._remember(segment, known)
        return {number: found for number in numbers if (found := known[number])}

    def _remember(self, segment: JournalSegment, sums: dict[int, TradeSum | None]) -> None:
        """Keep the newest segments, which stay in a window longest."""
        remembered = self._remembered
        remembered[segment] = sums
        count = sum(map(len, remembered.values()))
        while count > _MAX_REMEMBERED:
            oldest = min(remembered, key=lambda each: each.summary.until)
            count -= len(remembered.pop(oldest))


def _add(sums: TradeSums, later: TradeSums) -> None:
    for number, more in later.items():
        sums[number] = sums[number].followed_by(more) if number in sums else more


def _sums_in(part: Part, numbers: Collection[int], match: Match) -> TradeSums:
    sums: TradeSums = {}
    for number, block in _blocks(part, numbers, match):
        if packed := loops.trades(block, replace(match, key=number)):
            _add(sums, {number: _sum_of(number, packed)})
    return sums


def _blocks(part: Part, numbers: Collection[int], match: Match) -> Iterator[tuple[int, bytes]]:
    """Each block with each of these instruments that it may have records of."""
    if isinstance(part, JournalSegment) and len(numbers) > _FEW_INSTRUMENTS:
        wanted = set(numbers)
        for block in part.blocks(BOOKS, match):
            for number in wanted.intersection(memoryview(block).cast("I")[_INSTRUMENTS]):
                yield number, block
    else:
        for number in numbers:
            for block in part.blocks(BOOKS, replace(match, key=number)):
                yield number, block


def _sum_of(number: int, packed: bytes) -> TradeSum:
    (fields,) = loops.fold(packed, MAX_INT64, 0)
    times = memoryview(packed).cast("q")[_TIMES].tolist()
    _, _, last_quantity, *_ = TRADE.unpack_from(packed, len(packed) - TRADE.size)
    return TradeSum(TickCandle(number, *fields), times[0], times[-1], last_quantity, times == sorted(times))
