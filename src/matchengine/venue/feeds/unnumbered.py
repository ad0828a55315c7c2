"""Orders and trades of a cluster at machine level 0, whose reports have no sequence and so are in no index.

The readers are those of :mod:`matchengine.venue.journal.queries`, and look through what is in memory.
"""

from itertools import islice
from typing import TYPE_CHECKING

from msgspec.structs import replace

from matchengine.exchange.types import ExecType
from matchengine.venue.journal.loops import loops
from matchengine.venue.journal.pages import Page, ReportQuery
from matchengine.venue.journal.records import REPORTS, UNNUMBERED, Match

if TYPE_CHECKING:
    from matchengine.venue.journal.view import JournalView


def last_report(view: JournalView, query: ReportQuery, until: int) -> Page[bytes]:
    """The last report of the order with the id or the client id of the query, which may be its rejection."""
    if query.account is None:
        match = Match(key=UNNUMBERED, last_index=until, first_order_id=query.order_id, last_order_id=query.order_id)
    else:
        match = Match(key=UNNUMBERED, last_index=until, account=query.account, cl_ord_id=query.cl_ord_id)
        match = replace(match, instruments=query.instrument_mask())
    return _last(view, match, 1)


def parties(view: JournalView, trade_id: int, until: int) -> Page[bytes]:
    """Both reports of a trade, the taker's first; or none."""
    return _last(view, Match(key=UNNUMBERED, last_index=until, first_trade_id=trade_id, last_trade_id=trade_id), 2)


def _last(view: JournalView, match: Match, count: int) -> Page[bytes]:
    blocks = (block for table in reversed(view.tables) for block in table.blocks(REPORTS, match, is_reversed=True))
    reports = (report for block in blocks for report in reversed(loops.split(loops.select(block, match))))
    # A rejected cancellation says nothing about the order.
    rows = [*islice((report for report in reports if report[0] != ExecType.CANCEL_REJECTED), count)][::-1]
    first = view.tables[0].summary
    return Page(rows, complete_since=first.since + 1 if first.after and not rows else 0)
