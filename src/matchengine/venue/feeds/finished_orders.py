"""What became of an order that is no longer open."""

from __future__ import annotations

from collections.abc import Generator
from typing import TYPE_CHECKING, Final

from matchengine.exchange.kernel.find_report import find_last_report
from matchengine.exchange.layout import REPORT
from matchengine.exchange.matching_engine import TWO_32, TWO_64, signed
from matchengine.venue.feeds.history import reports_of

if TYPE_CHECKING:
    from matchengine.venue.feeds.history import History

#: Batches that are searched without a pause.
_BATCHES: Final = 256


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
                return chunk[at : at + REPORT.size]
        position -= 1
        searched += 1
        if searched % _BATCHES == 0:
            yield
    return None
