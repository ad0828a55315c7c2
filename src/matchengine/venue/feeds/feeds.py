"""What comes behind a subscriber's sequence in the journal, or that it is lacking.

The readers are for :meth:`Journal.read`; with ``in_memory`` they return None instead of reading a file.  ``last`` is
the sequence that the engine had before the call, which is above the subscriber's.
"""

from heapq import merge
from operator import attrgetter
from typing import TYPE_CHECKING, Final, NamedTuple

from matchengine.exchange.full_reports import unpack_full_reports
from matchengine.exchange.types import ExecType, Side
from matchengine.venue.journal import cursors
from matchengine.venue.journal.loops import loops
from matchengine.venue.journal.pages import MAX_SCAN_BYTES
from matchengine.venue.journal.records import Match

if TYPE_CHECKING:
    from matchengine.exchange.instruments import Instrument
    from matchengine.exchange.matching_engine import MatchingEngine
    from matchengine.venue.journal.records import Step
    from matchengine.venue.journal.view import JournalView

#: Bought less sold, by the number of the instrument.
type Lots = dict[int, int]

_STEP_BYTES: Final = 256 * 1024


class FeedGap(NamedTuple):
    """The node lacks a feed up to ``sequence``, and nothing from the exchange's time ``complete_since`` on."""

    sequence: int
    complete_since: int


def next_reports(
    view: JournalView, account: int, sequence: int, last: int, max_bytes: int, *, in_memory: bool = False
) -> Step | FeedGap | None:
    """The next full reports of an account."""
    step = cursors.reports_after(view, account, sequence, max_bytes, in_memory=in_memory)
    if step is None or (step.records and step.previous == sequence):
        return step
    return _gap(view, step.previous if step.records else last)


def earlier_positions(view: JournalView, account: int, sequence: int, last: int, held: Lots) -> Lots | None:
    """The positions of an account at ``sequence``, given those that it has ``held`` at ``last``.

    None if the reports between the two are lacking, or too many to look through while a subscriber waits.
    """
    found = dict(held)
    wanted = bytearray(max(held, default=0) + 1)
    for number in held:
        wanted[number] = 1
    for _ in range(MAX_SCAN_BYTES // _STEP_BYTES):
        step = cursors.reports_after(view, account, sequence, _STEP_BYTES)
        if step is None or not step.records or step.previous != sequence:
            return None
        fills, busts = (
            unpack_full_reports(loops.select(step.records, Match(key=account, exec_type=it, instruments=bytes(wanted))))
            for it in (ExecType.TRADE, ExecType.TRADE_CANCEL)
        )
        # The first booked fill or bust in an instrument tells what was held before it.
        for report in merge(fills, busts, key=attrgetter("sequence")):
            if wanted[report.instrument] and report.position is not None:
                has_added = (report.side == Side.BUY) == (report.exec_type == ExecType.TRADE)
                found[report.instrument] = report.position - (report.last_qty if has_added else -report.last_qty)
                wanted[report.instrument] = 0
                if 1 not in wanted:
                    return found
        if (sequence := step.sequence) >= last:
            return found
    return None


def next_steps(
    view: JournalView, instrument: int, sequence: int, last: int, max_bytes: int, *, in_memory: bool = False
) -> list[Step] | FeedGap | None:
    """What the next batches have done in a book; the first of them may begin before ``sequence``."""
    steps = cursors.steps_after(view, instrument, sequence, max_bytes, in_memory=in_memory)
    if steps is None or (steps and steps[0].previous <= sequence):
        return steps
    return _gap(view, steps[0].previous if steps else last)


def _gap(view: JournalView, sequence: int) -> FeedGap:
    return FeedGap(sequence, view.complete_since(view.gaps))


# --- changed instruments -------------------------------------------------------------------
# How subscribers of a symbol go on when its instrument is changed, or delisted and listed again.
#
# The sequence of a symbol's latest instrument begins where that of the one before it has ended.


def first_behind(engine: MatchingEngine, symbol: str, sequence: int) -> Instrument | None:
    """The earliest instrument with this symbol that has something behind ``sequence``, or None."""
    found, earlier = None, engine.find_instrument(symbol)
    while earlier is not None and engine.book_sequence(earlier.number) > sequence:
        found, earlier = earlier, engine.instrument_before(earlier)
    return found


def has_ended(engine: MatchingEngine, instrument: int, sequence: int) -> bool:
    """Whether nothing will come behind ``sequence`` in this instrument; subscribers then ask for the symbol again."""
    return engine.is_delisted(instrument) and sequence >= engine.book_sequence(instrument)
