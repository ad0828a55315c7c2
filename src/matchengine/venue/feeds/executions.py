"""Past reports: those of an account, page by page, and those of a trade."""

from __future__ import annotations

from collections.abc import Generator, Iterator
from typing import TYPE_CHECKING, Final, NamedTuple

from matchengine.exchange.codec import REPORT_BYTES, exec_types
from matchengine.exchange.kernel.find_report import find_last_report, find_trade
from matchengine.exchange.matching_engine import TWO_32, TWO_64, signed
from matchengine.exchange.types import ExecType
from matchengine.util.answers import pieces
from matchengine.venue.feeds.history import reports_of

if TYPE_CHECKING:
    from matchengine.venue.feeds.feed import Feed, Span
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
            for place in trades_in(data) if only_trades else range(len(data) // REPORT_BYTES):
                report = data[place * REPORT_BYTES : (place + 1) * REPORT_BYTES]
                found.append(StoredReport(sequence + place + 1, span.index, span.time, report))
                if len(found) == most:
                    return Page(found, sequence + place + 2)
            count = len(data) // REPORT_BYTES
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
            StoredReport(0, batch.index, batch.time, chunk[at : at + REPORT_BYTES])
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
        start = at + REPORT_BYTES


# --- finished orders -----------------------------------------------------------------------
# What became of an order that is no longer open.


def last_report(
    history: History, order_id: int, account: int, cl_ord_id: int, end: int
) -> Generator[None, None, bytes | None]:
    """The last report about an order, packed, by its id or, if that is 0, by its name; pauses for other work.

    None if there is none in the history before the position ``end``.
    """
    name = signed(order_id, TWO_64), signed(account, TWO_32), signed(cl_ord_id, TWO_64)
    position, searched = end - 1, 0
    while position >= history.begin:
        for chunk, start in reversed(list(reports_of(history[position]))):
            at = find_last_report(chunk, start, *name)
            if at >= 0:
                return chunk[at : at + REPORT_BYTES]
        position -= 1
        searched += 1
        if searched % _BATCHES == 0:
            yield
    return None


# --- trade search --------------------------------------------------------------------------
# Looks through the packed reports of a feed, in pieces that take a millisecond or two.

#: Reports that are looked at without a pause; if all of them are about trades, it takes a millisecond or two.
REPORTS_PER_PIECE: Final = 1024
_TRADE: Final = bytes([ExecType.TRADE])


def pieces_behind(spans: list[Span], sequence: int) -> Iterator[tuple[Span, bytes]]:
    """The reports of an account's spans behind a sequence, in pieces, each with its span."""
    for span in spans:
        start = max(sequence - span.previous, 0) * REPORT_BYTES
        for data in pieces(span.records, REPORTS_PER_PIECE * REPORT_BYTES, start):
            yield span, data


def trades_in(reports: bytes) -> Iterator[int]:
    """Which of some packed reports are about trades, counted from 0."""
    types = exec_types(reports)
    place = types.find(_TRADE)
    while place >= 0:
        yield place
        place = types.find(_TRADE, place + 1)
