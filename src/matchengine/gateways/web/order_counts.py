"""Binance's limits of unfilled orders, which a strict gateway counts for each account.

Rules of this file.  An accepted order adds one to the count of each interval, and the first fill of an order takes one
off.  Fills are read before the count is judged or raised, so a fill never earns credit for a later order.  The
journal is read only if the account has reports that were in no response, such as the fills of its resting orders.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable
from typing import Any, NamedTuple

from matchengine.gateways.web.api_errors import ApiError
from matchengine.gateways.web.limits import IntervalCounts, too_many
from matchengine.gateways.web.strict import StrictRules
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.reader import ExchangeReader
from matchengine.venue.typed_records import ReportType


class _OrderLimit(NamedTuple):
    """At most ``limit`` orders in each ``number`` times the ``interval``."""

    number: int
    interval: str
    limit: int
    counts: IntervalCounts


class UnfilledOrders:
    """The counts of all accounts at this gateway; without ``strict`` rules there are none."""

    def __init__(self, strict: StrictRules | None, clock: Callable[[], float] = time.time) -> None:
        rules = strict or StrictRules(0, 0)
        short = _OrderLimit(10, "SECOND", rules.orders_per_10s, IntervalCounts(10, clock))
        daily = _OrderLimit(1, "DAY", rules.orders_per_day, IntervalCounts(86_400, clock))
        self._limits = [each for each in (short, daily) if each.limit]
        #: By account: the first report that has not been seen, and the last order that has been counted.
        self._unread: dict[int, int] = {}
        self._counted: dict[int, int] = {}

    def rate_limits(self, account: int | None = None) -> list[dict[str, Any]]:
        """The limits as Binance announces them, with what an ``account`` has used of them."""
        return [
            {"rateLimitType": "ORDERS", "interval": each.interval, "intervalNum": each.number, "limit": each.limit}
            | ({} if account is None else {"count": each.counts.present()[account]})
            for each in self._limits
        ]

    async def read_fills(self, reader: ExchangeReader, last_report: int) -> None:
        """Lower the counts of the reader's account by the orders that have begun to trade up to its ``last_report``."""
        account = reader.account
        first = self._unread.setdefault(account, last_report + 1)
        if first <= last_report and self._limits:
            page = await reader.executions(first=first)
            if self._unread[account] == first:  # otherwise another request has read them meanwhile
                # Fills beyond one page earn nothing, because they would count for later orders.
                self._unread[account] = max(page.next, last_report + 1)
                self._add(account, -sum(map(_is_first_fill, page.reports)))

    def note(self, account: int, reports: Iterable[pb.Report]) -> None:
        """Count the new orders and the fills in a response, unless it is that to a repetition."""
        for report in (each for each in reports if each.account == account) if self._limits else ():
            if report.exec_type == ReportType.NEW and report.order_id > self._counted.get(account, 0):
                self._counted[account] = report.order_id
                self._add(account, 1)
            # After a report that was in no response, the journal has to tell the rest.
            if report.sequence == self._unread.get(account):
                self._unread[account] += 1
                self._add(account, -_is_first_fill(report))

    def excess(self, account: int, new_orders: int) -> ApiError | None:
        """The error if an account may not place so many orders now."""
        for each in reversed(self._limits):
            if each.counts.present()[account] + new_orders > each.limit:
                text = f"Too many new orders; current limit is {each.limit} orders per {each.number} {each.interval}."
                return too_many(-1015, text, each.counts.left_ms())
        return None

    def _add(self, account: int, orders: int) -> None:
        for each in self._limits:
            counts = each.counts.present()
            counts[account] = max(counts[account] + orders, 0)


def _is_first_fill(report: pb.Report) -> bool:
    return report.exec_type == ReportType.TRADE and report.cum_qty == report.last_qty
