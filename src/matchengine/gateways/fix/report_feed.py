"""Reports to the client of a session what happens to the orders of its account.

Rules of this file.  Reports go out in the order of the account's feed, and none that a node still has is left out.  The
tracker has the orders as the client has heard of them, so that an answer which is made of it contradicts no report.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Callable, Sequence
from contextlib import aclosing, suppress
from typing import Final

from matchengine.errors import ForbiddenError
from matchengine.gateways.fix import reports
from matchengine.gateways.fix.client_connection import ClientLink
from matchengine.gateways.fix.fix_session import BUSINESS_REJECT, FixSession, business_reject
from matchengine.gateways.fix.order_terms import FixTerms
from matchengine.gateways.fix.pending_requests import FixRequest, PendingRequests
from matchengine.gateways.fix.reports import OutgoingMessage
from matchengine.gateways.fix.tracked_orders import NEW, OrderTracker, lasting_terms, name_of
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import ExchangeReader
from matchengine.venue.client.feeds import SharedReports
from matchengine.venue.typed_records import AnyReport

logger = logging.getLogger(__name__)

#: Reports that are read again to know the quantities and average prices of orders.
_RECALLED: Final = 1_000
#: How long an answer waits for the reports before it.
_ORDERLY_S: Final = 5.0


class ReportFeed:
    """Sends the reports behind ``position`` on ``session``, whose client knows the reader's account as ``account``.

    The client may know those up to ``last_known``.  ``on_change()`` is called when there is something to send.
    """

    def __init__(
        self,
        session: FixSession,
        reader: ExchangeReader,
        all_reports: SharedReports,
        account: str,
        position: int,
        last_known: int,
        on_change: Callable[[], None],
    ) -> None:
        self._session = session
        self._reader = reader
        self._all_reports = all_reports
        self.account = account
        #: Of the last report in the account's feed that was sent.
        self.position = position
        self._last_known = last_known
        self._on_change = on_change
        self.orders = OrderTracker()
        self.pending = PendingRequests()
        #: The types and client ids of reports that the client gets again.
        self.heard: set[tuple[str, str]] = set()
        #: The request before whose first report the feed waits.
        self._held_by: FixRequest | None = None
        self._has_moved = asyncio.Event()
        #: After a gap: the position at which the open orders were read, and the requests that were executed by then.
        self._gap: tuple[int, list[FixRequest]] | None = None

    def send(self, message: OutgoingMessage) -> None:
        """Send a message that is not in the feed."""
        self._session.send(message.kind, message.body, time.time_ns(), is_kept=True)
        self._on_change()

    # --- waiting for the feed ------------------------------------------------------------------

    async def end(self) -> int:
        """The position of the account's last report."""
        try:
            return await self._reader.last_report()
        except ForbiddenError:
            # A trader whose account was revoked hears no more reports, but has to hear that its orders are rejected.
            return self.position

    async def reach(self, position: int) -> bool:
        """Wait until the reports up to a position are sent, or all before a request that is held.

        False if the client is away, or does not read them in time.
        """
        with suppress(TimeoutError):
            async with asyncio.timeout(_ORDERLY_S):
                while self.position < position and not (self._held_by and self._held_by.is_held):
                    if not self._session.is_connected:
                        return False
                    self._has_moved.clear()
                    await self._has_moved.wait()
                return True
        return False

    async def catch_up(self) -> bool:
        """As :meth:`reach`, for all that was executed before this call."""
        return await self.reach(await self.end())

    # --- following it --------------------------------------------------------------------------

    async def follow(self, link: ClientLink) -> None:
        """Send all reports; for as long as the client is here."""
        while True:
            updates = self._all_reports.batches(self._reader.account, self.position, self._reader.trader)
            async with aclosing(updates) as batches:
                async for batch in batches:
                    if batch.gap:
                        await self._skip_to(batch.sequence - batch.count)
                    await self._publish(batch.rows())
                    if self._gap is not None and self.position >= self._gap[0]:
                        self._restate(self._gap[1])
                    if batch.gap or link.is_behind:
                        break
            # The exchange keeps the others meanwhile: here they would fill the memory.
            await link.until_read()

    async def go_back(self, position: int) -> None:
        """Prepare to send the reports behind a position again."""
        self._last_known = max(self._last_known, self.position)
        self.position = position
        self.heard.clear()
        await self.recall()

    async def recall(self) -> None:
        """Learn the open orders, and from the last reports that were sent what orders have traded and which ended."""
        found = await self._reader.open_orders()
        _, past = await reports_up_to(self._reader, self.position, _RECALLED, all_reports=True)
        self.orders.forget()
        for report in past:
            if report.exec_type != reports.MASS_CANCELED:
                self.orders.update(report, name_of(report))
        for order in found:
            self.orders.learn(order)

    async def _publish(self, updates: Sequence[AnyReport]) -> None:
        """Send the next reports of the feed."""
        terms = await self._terms_of_others(updates)
        bodies: list[str] = []
        for report in updates:
            kind, name = report.exec_type, name_of(report)
            while (request := self._request_of(report, name)) is not None and request.is_held:
                self._flush(bodies)
                await self._wait_for(request)
            self.position += 1
            # The end of a mass cancellation is reported by its answer.
            if kind == reports.MASS_CANCELED:
                continue
            body = self._execution_report(report, name, request, terms)
            if self.position <= self._last_known:
                # PossResend: the client may have heard this from the gateway that had the session before.
                body = f"97=Y\x01{body}"
                self.heard.add((kind, name))
            bodies.append(body)
        self._flush(bodies)

    def _request_of(self, report: AnyReport, name: str) -> FixRequest | None:
        """The request of this session that the next report answers."""
        kind = report.exec_type
        # Without a target, a cancellation is due to something else: a mass cancellation, or the order itself.
        if self.position < self._last_known or not (kind == NEW or report.orig_cl_ord_id):
            return None
        return self.pending.first(kind, name)

    async def _wait_for(self, request: FixRequest) -> None:
        self._held_by = request
        try:
            await self.pending.until_released(request)
        finally:
            self._held_by = None

    def _execution_report(
        self, report: AnyReport, name: str, request: FixRequest | None, others: dict[int, FixTerms]
    ) -> str:
        """Track a report, and pack its fields."""
        names, canceler, terms = name, "", others.get(report.order_id)
        if report.orig_cl_ord_id not in (0, report.cl_ord_id):
            names = f"{name}\x0141={report.orig_text_id or report.orig_cl_ord_id}"
        if request is not None:
            self.pending.remove(request)
            if request.message.type == "D":
                terms = request.terms
            elif request.message.type == "F":
                canceler = request.message.get(11)
                names = f"{canceler}\x0141={name}"
        order = self.orders.update(report, name, terms, canceler)
        return reports.execution_report(report, self.position, order, names, self.account)

    def _flush(self, bodies: list[str]) -> None:
        if bodies:
            self._session.send_packed(reports.EXECUTION_REPORT, bodies, time.time_ns(), is_kept=True)
            bodies.clear()
            self._on_change()
        self._has_moved.set()

    async def _terms_of_others(self, updates: Sequence[AnyReport]) -> dict[int, FixTerms]:
        """The terms of new orders that this session has not sent, by their ids, as far as these are still open."""
        new = (each for each in updates if each.exec_type == NEW and each.order_id not in self.orders.open)
        ids = [each.order_id for each in new if self.pending.first(NEW, name_of(each)) is None]
        found: dict[int, FixTerms] = {}
        if ids:
            async with aclosing(self._reader.order_pages(after=ids[0] - 1)) as pages:
                async for page in pages:
                    found |= {order.order_id: lasting_terms(order) for order in page.orders}
                    if page.orders and page.orders[-1].order_id >= ids[-1]:
                        break
        return found

    # --- when no node has the next reports -----------------------------------------------------

    async def _skip_to(self, position: int) -> None:
        """Go on behind the reports that are lost.  Those behind them may be about what the client has just sent."""
        where = {"client": self._session.peer_id, "first": self.position + 1, "last": position}
        logger.warning("%(client)s: the reports from %(first)s to %(last)s are no longer known", where)
        executed = [*self.pending]
        for request in executed:
            await self.pending.until_released(request)
        found = await self._reader.open_orders()
        # The state that was read is reported when the feed has come so far: earlier reports would take it back.
        self._gap = await self.end(), executed
        self.position = position
        self.orders.forget()
        for order in found:
            self.orders.learn(order)

    def _restate(self, executed: Sequence[FixRequest]) -> None:
        """Report the status of the open orders, and which of the ``executed`` requests have lost their reports."""
        self._gap = None
        for order in self.orders.open.values():
            self.send(reports.order_status(order, self.account))
        unanswered, open_names = set(self.pending), set(self.orders.by_name)
        # An open order may have had other names in the reports that are lost.
        for message in (each.message for each in reversed(executed)):
            if message.type == "G" and message.get(11) in open_names:
                open_names.add(message.get(41))
        for request in (each for each in executed if each in unanswered):
            self.pending.remove(request)
            name = request.message.get(11)
            if name not in open_names and self.orders.find(name) is None:
                text = "the request was executed and the order has ended, but no node remembers its reports"
                self.send(OutgoingMessage(BUSINESS_REJECT, business_reject(request.message, 0, text)))


async def reports_up_to(
    reader: ExchangeReader, last: int, count: int, *, all_reports: bool = False
) -> tuple[int, list[pb.Report]]:
    """The first of the ``count`` reports up to ``last`` that the nodes know, and the trades among them, or all."""
    first = position = max(1, last - count + 1)
    found: list[pb.Report] = []
    # A page may end early: a node answers from what it has found for the last one.
    while position <= last:
        page = await reader.executions(first=position, limit=count, all_reports=all_reports)
        found += (report for report in page.reports if report.sequence <= last)
        first, position = max(first, page.known_from), page.next
        if not page.more:
            break
    return first, found
