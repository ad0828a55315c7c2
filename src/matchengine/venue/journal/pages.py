"""What all queries of the journal share: their arguments, their pages, and the gaps that a page passes.

A query is a function of a view, for :meth:`Journal.read` or :meth:`Journal.search`.  It sees the log up to the index
``until``, which has been applied.

Rules of this file.  A token counts in the log, never in segments, so it holds on every node.  An answer has
``complete_since`` unless the journal can prove that nothing of it lies in a gap.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from struct import Struct
from typing import Final

import msgspec
from msgspec.structs import replace

from matchengine.errors import InputError
from matchengine.exchange.full_reports import FullReport
from matchengine.exchange.types import MAX_INT64
from matchengine.venue.journal.cursors import sequence_at
from matchengine.venue.journal.loops import loops
from matchengine.venue.journal.records import (
    ACCOUNT,
    ANY,
    BOOKS,
    INSTRUMENT,
    REPORTS,
    Gap,
    Match,
    Search,
)
from matchengine.venue.journal.view import JournalView, Part

#: A page that has rows to come ends with the part in which it has looked through so much.
MAX_SCAN_BYTES: Final = 64 * 2**20
#: What opening a part counts.
PART_BYTES: Final = 256 * 1024
#: Of reports and trades: a log index, and how many matching rows of that entry have been sent.  Of orders: an order id.
#: Of candles: a time.
TOKEN: Final = Struct("<qq")


class Paging(msgspec.Struct, frozen=True):
    """As in journal.proto; ``limit`` is at least 1."""

    limit: int = 1000
    after: bytes = b""
    newest: bool = False


class ReportQuery(msgspec.Struct, frozen=True, kw_only=True):
    """As in journal.proto; ``account`` is None for all, and ``instruments`` are those that have had the symbol.

    ``sequence`` is that of the account at ``until``.  With it, a gap in which the account has no report does not count.
    ``is_spot`` says that none of the instruments is a contract, so that their books have all their orders and fills.
    """

    account: int | None
    sequence: int | None = None
    instruments: Collection[int] | None = None
    is_spot: bool = False
    from_time: int = 0
    to_time: int = 0
    order_id: int = 0
    cl_ord_id: int = 0
    first_order_id: int = 0
    before_order_id: int = 0
    first_trade_id: int = 0
    executions: bool = False
    events: bool = False
    #: Chooses the orders of a list by their first reports.
    is_wanted: Callable[[FullReport], bool] | None = None

    def instrument_mask(self) -> bytes:
        """The ``instruments`` of a Match."""
        if self.instruments is None:
            return b""
        wanted = bytearray(max(self.instruments, default=0) + 1)
        for number in self.instruments:
            wanted[number] = 1
        return bytes(wanted)


class TradeQuery(msgspec.Struct, frozen=True, kw_only=True):
    """As in journal.proto, for trades and candles; ``instruments`` are those that have had the symbol.

    ``sequence`` is that of the last of them, as in :class:`ReportQuery`.
    """

    instruments: Collection[int]
    sequence: int | None = None
    from_time: int = 0
    to_time: int = 0
    first_trade_id: int = 0


class Page[R](msgspec.Struct):
    """As the pages in journal.proto."""

    rows: list[R]
    next: bytes = b""
    more: bool = False
    complete_since: int = 0


#: Yields those of the parts that are worth reading, in their order.
type PartFilter = Callable[[Iterable[Part]], Iterator[Part]]
#: Yields the matching rows of a part, block by block, each with its log index, and the size of the block.
type _Reader[R] = Callable[[Part, Match, bool], Iterator[tuple[list[tuple[int, R]], int]]]


# --- pages ---------------------------------------------------------------------------------


def match_of(query: ReportQuery | TradeQuery, until: int) -> Match:
    """The records of all runs within the times and the trade ids of a query."""
    return Match(
        key=ANY,
        last_index=until,
        first_time=query.from_time or -MAX_INT64,
        last_time=max(query.to_time - 1, -MAX_INT64) if query.to_time else MAX_INT64,
        # Parts and blocks without a trade have 0 as their last id, and are skipped for any other.
        first_trade_id=min(query.first_trade_id or isinstance(query, TradeQuery), MAX_INT64),
    )


def token_of(paging: Paging) -> tuple[int, int]:
    """The two numbers of :data:`TOKEN`, which are 0 for the first page; InputError for other bytes."""
    if not paging.after:
        return 0, 0
    if len(paging.after) != TOKEN.size:
        raise InputError(f"after: {len(paging.after)} bytes are not the field next of a page")
    first, count = TOKEN.unpack(paging.after)
    return first, count


def overlapping(parts: Sequence[Part], match: Match) -> list[Part]:
    """The parts that may have matching records, by their summaries."""
    if match.first_order_id:
        # No order has a report before it is entered.
        entered = (place for place, part in enumerate(parts) if 0 < part.summary.first_order_id <= match.first_order_id)
        parts = parts[max(entered, default=0) :]
    return [
        part
        for part in parts
        if (each := part.summary).until >= match.first_index and each.after < match.last_index
        if each.min_time <= match.last_time and each.max_time >= match.first_time
        if each.first_trade_id <= match.last_trade_id and each.last_trade_id >= match.first_trade_id
    ]


def read_page[R](
    view: JournalView, chosen: PartFilter, match: Match, paging: Paging, read: _Reader[R], *, needs_row: bool = False
) -> Search[tuple[Page[R], list[Gap]]]:
    """A page of the matching rows, and the gaps that it passes.  With ``needs_row``, it is empty only at the end."""
    index, count = token_of(paging)
    match = replace(match, first_index=max(index, 0))
    parts = chosen(overlapping(view.parts, match)[:: -1 if paging.newest else 1])
    found = list[tuple[int, R]]()
    if paging.newest:
        # The rows that the token skips are the first ones, so they are known only when all are found.
        for part in parts:
            yield
            for rows, _ in read(part, match, True):
                found += reversed(rows)
                if len(found) >= paging.limit and (first := found[paging.limit - 1][0]) > index:
                    page = Page([row for _, row in found[paging.limit - 1 :: -1]])
                    return page, gaps_within(view, view.query_gaps, replace(match, first_index=first))
        found = [row for place, row in enumerate(reversed(found)) if place >= count or row[0] != index]
        return Page([row for _, row in found[-paging.limit :]]), gaps_within(view, view.query_gaps, match)
    to_skip, scanned = count, 0
    page = Page[R]([])
    for part in parts:
        if scanned >= MAX_SCAN_BYTES and (page.rows or not needs_row):
            index, count, page.more = part.summary.after + 1, 0, True
            match = replace(match, last_index=part.summary.after)
            break
        yield
        scanned += PART_BYTES
        for rows, size in read(part, match, False):
            scanned += size
            for row_index, row in rows:
                if row_index == match.first_index and to_skip > 0:
                    to_skip -= 1
                elif len(page.rows) == paging.limit:
                    page.next, page.more = TOKEN.pack(index, count), True
                    return page, gaps_within(view, view.query_gaps, replace(match, last_index=index))
                else:
                    page.rows.append(row)
                    index, count = row_index, count + 1 if row_index == index else 1
    page.next = TOKEN.pack(index, count)
    return page, gaps_within(view, view.query_gaps, match)


# --- gaps ----------------------------------------------------------------------------------


def gaps_within(view: JournalView, gaps: Iterable[Gap], match: Match) -> list[Gap]:
    """The gaps that may have matching records, by what is known of the parts around them."""
    found = [
        gap
        for gap in gaps
        if gap.until >= match.first_index and gap.after < match.last_index
        # The first condition only saves the work of the second.
        if gap.time >= match.first_time and _meets(view.period(gap), match)
    ]
    if found and (match.first_order_id or match.first_trade_id):
        first, last = 0, MAX_INT64
        for each in (part.summary for part in view.parts):
            if 0 < each.first_order_id <= match.first_order_id or 0 < each.first_trade_id <= match.first_trade_id:
                first = each.until
            if each.last_trade_id >= match.last_trade_id:
                last = min(last, each.until)
        found = [gap for gap in found if first <= gap.after < last]
    return found


def _meets(period: tuple[int, int], match: Match) -> bool:
    return period[1] >= match.first_time and period[0] <= match.last_time


def with_gaps[R](view: JournalView, page: Page[R], gaps: Sequence[Gap], query: ReportQuery | TradeQuery) -> Page[R]:
    """The page with ``complete_since``, unless the sequence of the query goes on without a break across all gaps."""
    if isinstance(query, TradeQuery):
        column, kind, keys = BOOKS, INSTRUMENT, query.instruments
    else:
        column, kind, keys = REPORTS, ACCOUNT, () if query.account is None else (query.account,)
    if gaps and keys:
        parts = [*view.having([loops.term(kind, key) for key in keys], view.parts)]

        def sequences(some: Sequence[Part], *, is_end: bool) -> list[int]:
            return [found for key in keys if (found := sequence_at(some, column, key, is_end=is_end)) is not None]

        def is_harmless(gap: Gap) -> bool:
            before = sequences([part for part in parts if part.summary.after < gap.after], is_end=True)
            behind = sequences([part for part in parts if part.summary.after >= gap.until], is_end=False)
            return max(before, default=0) == min(behind, default=query.sequence)

        gaps = [gap for gap in set(gaps) if gap == view.unnumbered or not is_harmless(gap)]
    page.complete_since = view.complete_since(gaps)
    return page
