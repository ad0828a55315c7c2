"""Reads for those who follow the journal: what comes behind a sequence, or behind a log index.

Each is a function of a view, for :meth:`Journal.read`.  With ``in_memory`` it returns None instead of reading
a file.  It returns at least one record or step if there is one, and stops soon after ``max_bytes``.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from matchengine.exchange.full_reports import SEQUENCE_AT
from matchengine.venue.journal.loops import loops
from matchengine.venue.journal.records import (
    ACCOUNT,
    BOOKS,
    INSTRUMENT,
    MARK,
    REPORTS,
    UNNUMBERED,
    ExecutedBatch,
    Match,
    Step,
)
from matchengine.venue.journal.view import JournalView, Part

#: What a step or a batch counts beside its records.
_OVERHEAD: Final = 200


class Batches(NamedTuple):
    """Whole log entries, up to the index ``until``.

    If ``complete_since`` is not 0, there are none, and the journal lacks the entries up to ``until``.
    """

    batches: list[ExecutedBatch]
    until: int
    complete_since: int = 0


def changed(view: JournalView, after: int) -> tuple[set[int], set[int]] | None:
    """The accounts and the instruments whose sequences go on behind a log index; None if any may have."""
    accounts, instruments = set[int](), set[int]()
    for table in reversed(view.tables):
        accounts |= table.columns[REPORTS].changed(after)
        instruments |= table.columns[BOOKS].changed(after)
        if table.summary.after <= after:
            accounts.discard(UNNUMBERED)
            return accounts, instruments
    return None


def reports_after(
    view: JournalView, account: int, sequence: int, max_bytes: int, *, in_memory: bool = False
) -> Step | None:
    """Consecutive full reports of an account, as one step without index and time.

    If its ``previous`` is not ``sequence``, the reports between the two are lacking.  So are all behind ``sequence`` if
    it is empty although the account has more.
    """
    match = Match(key=account, first_sequence=sequence + 1)
    if (parts := _parts_behind(view, REPORTS, match, in_memory=in_memory)) is None:
        return None
    found, size, previous = list[bytes](), 0, sequence
    for records in filter(None, (loops.select(block, match) for block in _blocks(parts, REPORTS, match))):
        first = _sequence(records, 0)
        if not found:
            previous = first - 1
        elif first != sequence + 1:
            break
        last, end = loops.last_before(records, max_bytes - size)
        found.append(records[:end])
        sequence, size = _sequence(records, last), size + end
        if size >= max_bytes:
            break
    return Step(previous, sequence, 0, 0, b"".join(found))


def steps_after(
    view: JournalView, instrument: int, sequence: int, max_bytes: int, *, in_memory: bool = False
) -> list[Step] | None:
    """Consecutive steps of an instrument that end behind a sequence, with their book updates.

    If the ``previous`` of the first is above ``sequence``, or there is none although the instrument has more, something
    is lacking.
    """
    match = Match(key=instrument, first_sequence=sequence + 1)
    if (parts := _parts_behind(view, BOOKS, match, in_memory=in_memory)) is None:
        return None
    found, size = list[Step](), 0
    for block in _blocks(parts, BOOKS, match):
        for step in loops.steps(block, match):
            if found and (size >= max_bytes or step.previous != found[-1].sequence):
                return found
            found.append(step)
            size += _OVERHEAD + len(step.records)
    return found


def batches_after(
    view: JournalView, after: int, until: int, max_bytes: int, *, in_memory: bool = False
) -> Batches | None:
    """The next batches behind the index ``after``, and at most up to ``until``, which has been applied."""
    if after >= until:
        return Batches([], after)
    parts: Sequence[Part] = view.tables
    if after < view.tables[0].summary.after:
        for gap in view.gaps:
            if gap.after <= after < gap.until:
                return Batches([], min(gap.until, until), gap.time + 1)
        if in_memory:
            return None
        parts = view.parts
    part = parts[bisect_right(parts, after, key=lambda each: each.summary.after) - 1]
    if part is not view.tables[-1]:
        until = min(until, part.summary.until)
    found, size = list[ExecutedBatch](), 0
    for batch in part.batches(after):
        if batch.index > until:
            break
        if found and size >= max_bytes and batch.index > found[-1].index:
            return Batches(found, batch.index - 1)
        found.append(batch)
        size += _OVERHEAD + batch.size
    return Batches(found, until)


def sequence_at(parts: Sequence[Part], column: int, key: int, *, is_end: bool) -> int | None:
    """The sequence of a run before its first record in some parts, or behind its last; None if they have none."""
    match = Match(key=key)
    for part in reversed(parts) if is_end else parts:
        for block in part.blocks(column, match, is_reversed=is_end):
            if column == REPORTS and (reports := loops.select(block, match)):
                return (
                    _sequence(reports, loops.last_before(reports, len(reports))[0])
                    if is_end
                    else _sequence(reports, 0) - 1
                )
            if column == BOOKS and (steps := loops.steps(block, match)):
                return steps[-1].sequence if is_end else steps[0].previous
    return None


def _sequence(reports: bytes, start: int) -> int:
    return int.from_bytes(reports[start + SEQUENCE_AT : start + SEQUENCE_AT + 8], "little")


def _blocks(parts: Sequence[Part], column: int, match: Match) -> Iterator[bytes]:
    for part in parts:
        yield from part.blocks(column, match)


def _parts_behind(view: JournalView, column: int, match: Match, *, in_memory: bool) -> Sequence[Part] | None:
    """Parts that have all of a run from its ``first_sequence`` on."""
    key, tables = match.key, view.tables
    for place in range(len(tables) - 1, -1, -1):
        if first := tables[place].columns[column].read(key, 0, 1):
            previous = _sequence(first, 0) - 1 if column == REPORTS else MARK.unpack_from(first)[1]
            if previous < match.first_sequence:
                return tables[place:]
    if not view.segments:
        return tables
    if in_memory:
        return None

    def may_reach(part: Part) -> bool:
        last = sequence_at([part], column, key, is_end=True)
        # A part without the run counts too, which at worst makes the search end early.
        return last is None or last >= match.first_sequence

    parts = [*view.having([loops.term(ACCOUNT if column == REPORTS else INSTRUMENT, key)], view.parts)]
    return parts[bisect_left(parts, True, key=may_reach) :]
