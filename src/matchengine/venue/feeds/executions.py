"""The past reports of an account by their sequence, page by page."""

from typing import TYPE_CHECKING, Final, NamedTuple

from matchengine.exchange.types import ExecType
from matchengine.venue.feeds.feeds import FeedGap, next_reports
from matchengine.venue.journal.loops import loops
from matchengine.venue.journal.pages import MAX_SCAN_BYTES

if TYPE_CHECKING:
    from matchengine.venue.journal.view import JournalView

#: So much is read at a time.
_SOME_BYTES: Final = 256 * 1024


class Executions(NamedTuple):
    """Full reports, the sequence of the last report that was looked at, and what is lacking before them."""

    reports: list[bytes]
    sequence: int
    gap: FeedGap | None


def read_executions(
    view: JournalView, account: int, after: int, last: int, limit: int, *, only_fills: bool
) -> Executions:
    """Up to ``limit`` reports behind the sequence ``after``, or from the first that is kept, and up to ``last``."""
    found, gap, scanned = list[bytes](), None, 0
    while after < last and scanned < MAX_SCAN_BYTES:
        step = next_reports(view, account, after, last, _SOME_BYTES)
        assert step is not None
        if isinstance(step, FeedGap):
            if found:
                break  # the next page begins with it
            gap, after = step, step.sequence
            continue
        scanned += len(step.records)
        for sequence, report in enumerate(loops.split(step.records)[: last - after], after + 1):
            if report[0] == ExecType.TRADE or not only_fills:
                found.append(report)
                if len(found) == limit:
                    return Executions(found, sequence, gap)
        after = min(step.sequence, last)
    return Executions(found, after, gap)
