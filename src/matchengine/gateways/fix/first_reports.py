"""Finds the report that shows that a resent request has succeeded.

Rules of this file.  The log counts rejected requests too, and keeps no rejection.  A ClOrdID proves nothing either,
because the client may have used it before or since.  So a report has to agree with the request's terms.
"""

import time
from contextlib import aclosing
from decimal import Decimal
from typing import Final

from matchengine.gateways.fix.codec import Message
from matchengine.gateways.fix.fix_session import SECOND
from matchengine.gateways.fix.messages import CANCEL, NEW_ORDER
from matchengine.gateways.fix.orders import LIMIT, SIDES, is_zero
from matchengine.gateways.fix.pending_requests import FIRST_REPORTS
from matchengine.gateways.fix.tags import Tag
from matchengine.venue.client.exchange import ExchangeReader
from matchengine.venue.client.order_checks import read_status
from matchengine.venue.client.order_tracker import client_id, is_open
from matchengine.venue.client.packed_pages import page_rows
from matchengine.venue.typed_records import ReportRow, row_of

#: Unread reports are searched so far around the last one that has answered a request: both come in the same order.
_MAX_DISTANCE: Final = 10_000
#: The accuracy of the time at which a request was first sent.
_ACCURACY_NS: Final = 2 * SECOND

#: The ExecType of a report, and the ClOrdID of its order.
type _Key = tuple[str, str]


class FirstReports:
    """For the reader's account, which had ``last_known`` reports when this gateway took the session over.

    The client had read the first ``reported`` of them, and the feed sends it the others.
    """

    def __init__(self, reader: ExchangeReader, reported: int, last_known: int) -> None:
        self._reader = reader
        self._next = reported + 1
        self._last = last_known
        self._last_taken = reported
        self._unread: dict[_Key, list[ReportRow]] = {}

    async def take_unread(self, request: Message) -> ReportRow | None:
        """The request's first report, if the feed sends it again.  Each report answers only one request."""
        await self._read_unread()
        candidates = self._unread.get(_key_of(request), [])
        for place, report in enumerate(candidates):
            if _agrees(report, request):
                self._last_taken = report.sequence
                return candidates.pop(place)
        return None

    async def _read_unread(self) -> None:
        while self._next <= min(self._last, self._last_taken + _MAX_DISTANCE):
            self._forget_before(self._last_taken - _MAX_DISTANCE)
            page = await self._reader.executions(first=self._next, all_reports=True)
            for report in map(row_of, page.reports):
                if report.sequence <= self._last and report.futures is None:
                    self._unread.setdefault((report.exec_type, client_id(report)), []).append(report)
            self._next = page.next if page.more else self._last + 1

    def _forget_before(self, sequence: int) -> None:
        self._unread = {key: some for key, some in self._unread.items() if some and some[-1].sequence >= sequence}

    async def is_in_order(self, request: Message, order_id: int) -> bool:
        """Whether the request's first report is among the reports of an order; may raise GapError."""
        key = _key_of(request)
        newest = None
        async with aclosing(self._reader.pages(self._reader.past_reports, order_id=order_id)) as pages:
            async for page in pages:
                for report in page_rows(page):
                    if (report.exec_type, client_id(report)) == key and _agrees(report, request):
                        newest = report
        return newest is not None and not await self._is_older(newest, request)

    async def _is_older(self, report: ReportRow, request: Message) -> bool:
        """Whether a report was made before the request was sent.  Ages are compared, because the clocks may differ."""
        if (status := await read_status(self._reader, report.symbol)) is None:
            return False
        report_age_ns = status.exchange_time - report.exchange_time
        request_age_ns = time.monotonic_ns() - request.first_sent_monotonic
        return report_age_ns > request_age_ns + _ACCURACY_NS


def _key_of(request: Message) -> _Key:
    exec_type, tag = FIRST_REPORTS[request.type]
    return exec_type, request.get(tag)


def _agrees(report: ReportRow, request: Message) -> bool:
    """Whether a report with the request's key has its market, side, target, quantity and limit."""
    if report.symbol != request.get(Tag.Symbol) or report.side != SIDES.get(request.get(Tag.Side)):
        return False
    if request.type == CANCEL:
        # Without a target, a cancellation is due to something else.
        return bool(report.orig_cl_ord_id)
    target = report.orig_text_id or str(report.orig_cl_ord_id)
    if request.type != NEW_ORDER and target != request.get(Tag.OrigClOrdID):
        return False
    # A replacement that leaves nothing open ends the order as it has traded.
    if not is_open(report):
        return True
    limit = request.get(Tag.Price) if request.get(Tag.OrdType) == LIMIT else ""
    amounts = ((request.get(Tag.OrderQty), report.order_qty), (limit, report.price))
    return all(Decimal(named) == Decimal(reported) for named, reported in amounts if reported and not is_zero(named))
