"""Past reports: those of an account, page by page, and those of a trade."""

from __future__ import annotations

from collections.abc import Generator, Iterator
from typing import TYPE_CHECKING, Final, NamedTuple

from matchengine.exchange.kernel.find_report import find_trade
from matchengine.exchange.layout import REPORT
from matchengine.venue.feeds.history import reports_of
from matchengine.venue.feeds.trade_search import REPORTS_PER_PIECE, pieces_behind, trades_in

if TYPE_CHECKING:
    from matchengine.venue.feeds.feed import Feed
    from matchengine.venue.feeds.history import History

#: Batches that are searched without a pause.
_BATCHES: Final = 256
#: So much of a feed is looked up at a time.
_SOME_BYTES: Final = 2**20


class StoredReport(NamedTuple):
    """A packed report, its place among those of the account, and the log entry that has caused it."""

    sequence: int
    log_index: int
    time: int
    report: bytes


class Page(NamedTuple):
    """Executions, and the sequence with which the next page begins."""

    executions: list[StoredReport]
    next: int


def read_page(feed: Feed, first: int, most: int, *, only_trades: bool) -> Generator[None, None, Page]:
    """Up to ``most`` reports from the sequence ``first`` on, or from the first that is known; pauses for other work."""
    # The last one that has been looked at.
    sequence = max(first - 1, feed.start)
    found: list[StoredReport] = []
    looked = 0
    while spans := feed.since(sequence, _SOME_BYTES):
        for span, data in pieces_behind(spans, sequence):
            for place in trades_in(data) if only_trades else range(len(data) // REPORT.size):
                report = data[place * REPORT.size : (place + 1) * REPORT.size]
                found.append(StoredReport(sequence + place + 1, span.index, span.time, report))
                if len(found) == most:
                    return Page(found, sequence + place + 2)
            count = len(data) // REPORT.size
            sequence += count
            looked += count
            if looked >= REPORTS_PER_PIECE:
                looked = 0
                yield
    return Page(found, sequence + 1)


def reports_of_trade(history: History, trade_id: int) -> Generator[None, None, list[StoredReport]]:
    """Both reports of a trade, the taker's first, or none; pauses for other work."""
    position, searched = history.end - 1, 0
    while position >= history.begin:
        batch = history[position]
        found = [
            StoredReport(0, batch.index, batch.time, chunk[at : at + REPORT.size])
            for chunk, start in reports_of(batch)
            for at in _trade_in(chunk, start, trade_id)
        ]
        if found:
            return found
        position -= 1
        searched += 1
        if searched % _BATCHES == 0:
            yield
    return []


def _trade_in(chunk: bytes, start: int, trade_id: int) -> Iterator[int]:
    while (at := find_trade(chunk, start, trade_id)) >= 0:
        yield at
        start = at + REPORT.size
