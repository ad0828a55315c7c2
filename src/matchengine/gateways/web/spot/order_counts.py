"""Binance's limits of unfilled orders, which a strict gateway counts for each account.

Rules of this file.  An accepted order adds one to the count of each interval, and the first fill of an order takes one
off.  Responses tell both, but not the fills of resting orders, so a count may be too high.  Those fills are read from
the journal before an order is refused, and otherwise only now and then.  They count at their place among the account's
reports, so a fill never earns credit for a later order.
"""

import time
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final

from matchengine.gateways.web.server.api_errors import ApiError
from matchengine.gateways.web.server.limits import IntervalCounts, OrderLimit, excess_orders
from matchengine.gateways.web.server.strict import StrictRules
from matchengine.venue.client.reader import ExchangeReader
from matchengine.venue.typed_records import ReportRow, ReportType, row_of

#: After reports that were in no response, the journal is read when this many more have changed the count.
_MAX_UNCHECKED: Final = 50


class _Progress:
    """How far the reports of an account have been counted."""

    def __init__(self) -> None:
        #: The first report that has not been seen, or 0 before the first response.
        self.unread = 0
        self.last_order_id = 0
        #: What later reports have added to the counts, by their sequences.
        self.unchecked: dict[int, int] = {}


class UnfilledOrders:
    """The counts of all accounts at this gateway; without ``strict`` rules there are none."""

    def __init__(self, strict: StrictRules | None, clock: Callable[[], float] = time.time) -> None:
        rules = strict or StrictRules(0, 0)
        short = OrderLimit(10, "SECOND", rules.orders_per_10s, IntervalCounts(10, clock))
        daily = OrderLimit(1, "DAY", rules.orders_per_day, IntervalCounts(86_400, clock))
        self._limits = [each for each in (short, daily) if each.limit]
        self._progress = defaultdict[int, _Progress](_Progress)

    def rate_limits(self, account: int | None = None) -> list[dict[str, Any]]:
        """The limits as Binance announces them, with what an ``account`` has used of them."""
        return [each.row(account) for each in self._limits]

    async def read_fills(self, reader: ExchangeReader, last_report: int) -> None:
        """Lower the counts of the reader's account by the orders that have begun to trade up to its ``last_report``."""
        account = reader.account
        progress = self._progress[account]
        if not 0 < progress.unread <= last_report:
            return
        page = await reader.executions(first=progress.unread)
        # Other requests may have counted some of them meanwhile.
        rows = [row_of(each) for each in page.reports if not each.HasField("futures")]
        fills = {each.sequence for each in rows if _is_first_fill(each) and each.sequence >= progress.unread}
        for each in self._limits:
            counts = each.counts.present()
            counts[account] = _recount(counts[account], progress.unchecked, fills)
        # Fills beyond one page earn nothing, because they would count for later orders.
        progress.unread = max(progress.unread, page.next, last_report + 1)
        progress.unchecked = {at: added for at, added in progress.unchecked.items() if at >= progress.unread}

    def note(self, account: int, reports: Iterable[ReportRow]) -> None:
        """Count the new orders and the fills in a response, unless it is that to a repetition."""
        if not self._limits:
            return
        progress = self._progress[account]
        for report in (each for each in reports if each.account == account):
            progress.unread = progress.unread or report.sequence
            is_unseen = report.sequence >= progress.unread and report.sequence not in progress.unchecked
            added = -1 if is_unseen and _is_first_fill(report) else 0
            if report.exec_type == ReportType.NEW and report.order_id > progress.last_order_id:
                progress.last_order_id = report.order_id
                added = 1
            self.add(account, added)
            if report.sequence == progress.unread:
                progress.unread += 1
            elif added and is_unseen:
                progress.unchecked[report.sequence] = added

    def has_room(self, account: int, new_orders: int) -> bool:
        """Whether an account may place this many orders without :meth:`read_fills` before."""
        return len(self._progress[account].unchecked) < _MAX_UNCHECKED and not self.excess(account, new_orders)

    def counted_accounts(self) -> list[int]:
        """The accounts whose counts a fill could lower."""
        counts = [each.counts.present() for each in self._limits]
        return [account for account in self._progress if any(each[account] for each in counts)]

    def excess(self, account: int, new_orders: int) -> ApiError | None:
        """The error if an account may not place this many orders now."""
        return excess_orders(self._limits, account, new_orders)

    def add(self, account: int, orders: int) -> None:
        """Change the counts of an account, but not below 0."""
        for each in self._limits:
            counts = each.counts.present()
            counts[account] = max(counts[account] + orders, 0)


def _recount(count: int, counted: Mapping[int, int], fills: Iterable[int]) -> int:
    """A count that includes the ``counted`` changes, with ``fills`` among them.  Both are by sequence."""
    running = count - sum(counted.values())
    for sequence in sorted({*counted, *fills}):
        if running < 0:  # the changes so far are from an earlier interval
            running += counted.get(sequence, 0)
        else:
            running = max(running + counted.get(sequence, -1), 0)
    return min(count, max(running, 0))


def _is_first_fill(report: ReportRow) -> bool:
    return report.exec_type == ReportType.TRADE and report.cum_qty == report.last_qty
