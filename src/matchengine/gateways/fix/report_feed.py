"""Reports to the client of a session what happens to the orders of its account.

Rules of this file.  Reports go out in the order of the account's feed, from the journal of any node.  The client is
told if no node keeps some.  The tracker has the open orders as the client has heard of them, so that an answer which is
made of it contradicts no report.  The client hears nothing of futures, which its account may trade elsewhere.
"""

import asyncio
import logging
import time
from collections import OrderedDict
from collections.abc import Callable, Sequence
from contextlib import aclosing, suppress
from typing import Final, NamedTuple

from matchengine.errors import ForbiddenError
from matchengine.exchange.full_reports import ReportType
from matchengine.gateways.fix import reports
from matchengine.gateways.fix.busts import read_bust
from matchengine.gateways.fix.client_connection import ClientLink
from matchengine.gateways.fix.fix_session import FixSession
from matchengine.gateways.fix.messages import CANCEL, NEW_ORDER
from matchengine.gateways.fix.order_lookup import read_order
from matchengine.gateways.fix.orders import SHORT_SIDES, is_in_contract
from matchengine.gateways.fix.pending_requests import FixRequest, PendingRequests
from matchengine.gateways.fix.reports import OutgoingMessage
from matchengine.gateways.fix.tags import Tag
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.complete_reports import state_of
from matchengine.venue.client.exchange import ExchangeReader
from matchengine.venue.client.feeds import SharedReports
from matchengine.venue.client.journal_queries import no_longer_kept
from matchengine.venue.client.order_tracker import OrderTracker, changes_order, client_id, is_open
from matchengine.venue.typed_records import ReportRow

logger = logging.getLogger(__name__)

#: How long an answer waits for the reports before it.
_ORDERLY_S: Final = 5.0
#: This many of a session's last requests to cancel are known by their own ClOrdIDs.
_MAX_CANCELED: Final = 4_000
#: This many ClOrdIDs of a session's last rejected requests are remembered.  Older ones cost a read.
_MAX_REJECTED: Final = 10_000
#: The last reports of this many ClOrdIDs are kept, for requests that come too late for their orders.
_MAX_RECENT: Final = 64
#: Every report is compared with it, and to look up a member of an enum takes longer than that.
_NEW: Final = ReportType.NEW


class _LostReports(NamedTuple):
    """When the feed has come to ``position``, the ``executed`` requests will get no more reports."""

    position: int
    executed: list[FixRequest]


class ReportFeed:
    """Sends the reports behind ``position`` on ``session``, whose client knows the reader's account as ``account``.

    The client may know those up to ``last_known``.  ``on_change()`` is called when there is something to send,
    and ``market_ns()`` is the market's time.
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
        market_ns: Callable[[], int],
    ) -> None:
        self._session = session
        self._reader = reader
        self._all_reports = all_reports
        self.account = account
        #: Of the last report in the account's feed that was sent.
        self.position = position
        #: Of the last report that the client had read before this gateway took the session.
        self.first_position = position
        self._last_known = last_known
        self._on_change = on_change
        self._refusals: list[str] = []
        self._market_ns = market_ns
        self.orders = OrderTracker()
        #: The OrderIDs of the open orders that have their ClOrdIDs from this session.
        self.own_orders = set[int]()
        self._recent = OrderedDict[str, ReportRow]()
        self.pending = PendingRequests()
        #: OrderIDs by the ClOrdIDs of the requests that have cancelled the orders, which are not in the log.
        self.canceled = OrderedDict[str, int]()
        #: ClOrdIDs whose last use was in a rejected request, the oldest first.
        self.rejected = OrderedDict[str, None]()
        #: The feed waits before the first report of this request, as long as that is held.
        self._held_by: FixRequest | None = None
        self._has_moved = asyncio.Event()
        self._gap: _LostReports | None = None

    def send(self, message: OutgoingMessage) -> None:
        """Send a message that is not in the feed."""
        if message.refusal:
            self._refusals.append(message.refusal)
        self._session.send(message.kind, reports.dated(message, self._market_ns()), time.time_ns(), is_kept=True)
        self._on_change()

    def take_refusals(self) -> list[str]:
        """The reasons of the refusals that were sent since the last call."""
        refusals, self._refusals = self._refusals, []
        return refusals

    def just_ended(self, name: str, symbol: str) -> ReportRow | None:
        """The last report of the order that had a ClOrdID last, if that has just ended in this market."""
        last = self._recent.get(name)
        return None if last is None or is_open(last) or last.symbol != symbol else last

    def note_own(self, order_id: int) -> None:
        """Remember that an order has its ClOrdID from this session, for as long as it is open."""
        if order_id in self.orders.open:
            self.own_orders.add(order_id)

    def exchange_time_of(self, time_ns: int) -> int:
        """A time of the gateway's clock as the exchange has it, or later.  A test venue's clock may be far ahead."""
        return time_ns + max(0, self._market_ns() - time.time_ns())

    def note_rejected(self, name: str) -> None:
        """Remember that no order has got a ClOrdID, until a report has it."""
        self.rejected[name] = None
        if len(self.rejected) > _MAX_REJECTED:
            self.rejected.popitem(last=False)

    async def as_heard(self, read: pb.OrderResponse, *, is_caught_up: bool) -> ReportRow | None:
        """An order that was read, if there is one; as the client has heard of it last, if it ``is_caught_up``."""
        if not read.order_id:
            return None
        order = state_of(read)
        if not (is_caught_up and await self.reach(order.sequence)):
            return order
        if (heard := self.orders.find(read.order_id)) is not None or not read.found:
            return heard or order
        # It has ended since it was read.
        return state_of(await read_order(self._reader, read.order_id))

    # --- waiting for the feed ------------------------------------------------------------------

    async def end(self, answer: Sequence[ReportRow] = ()) -> int:
        """The position of the account's last report, which is read unless a brief ``answer`` has it."""
        if answer and answer[-1].sequence and answer[-1].account == self._reader.account:
            return answer[-1].sequence
        try:
            return await self._reader.last_report()
        except ForbiddenError:
            # A trader whose account was revoked hears no more reports, but has to hear that its orders are rejected.
            return self.position

    async def reach(self, position: int) -> bool:
        """Wait until the reports up to a position are sent, or all before a request that is held.

        False if the client is away, or does not read them in time.
        """
        if self.position >= position:
            return True
        with suppress(TimeoutError):
            async with asyncio.timeout(_ORDERLY_S):
                while self.position < position and not (self._held_by and self._held_by.is_held):
                    if not self._session.is_connected:
                        return False
                    self._has_moved.clear()
                    await self._has_moved.wait()
                return True
        return False

    async def catch_up(self, answer: Sequence[ReportRow] = ()) -> bool:
        """As :meth:`reach`, for all that was executed before this call."""
        return await self.reach(await self.end(answer))

    # --- following it --------------------------------------------------------------------------

    async def follow(self, link: ClientLink) -> None:
        """Send all reports; for as long as the client is here."""
        while True:
            # What the client has missed may be much, and the gateway is not behind while it sends that.
            missed_until = await self.end()
            updates = self._all_reports.batches(self._reader.account, self.position, self._reader.trader, missed_until)
            async with aclosing(updates) as batches:
                async for batch in batches:
                    if batch.gap:
                        await self._skip_to(batch.sequence - batch.count, batch.complete_since)
                    await self._publish(batch.rows())
                    if self._gap is not None and self.position >= self._gap.position:
                        self._restate(self._gap.executed)
                    if batch.gap or link.is_behind:
                        break
            # The journal keeps the others meanwhile: here they would fill the memory.
            await link.until_read()

    async def go_back(self, position: int) -> None:
        """Prepare to send the reports behind a position again."""
        self._last_known = max(self._last_known, self.position)
        self.position = position
        await self.read_orders()

    async def read_orders(self) -> None:
        """Begin with the orders that are open now.  The reports from ``position`` on lead to the same ones."""
        orders = OrderTracker()
        async with aclosing(self._reader.order_pages()) as pages:
            async for page in pages:
                for order in page.orders:
                    if not is_in_contract(order):
                        orders.add(order)
        self.orders, self._held_by = orders, None
        self.own_orders.intersection_update(orders.open)
        self._recent.clear()
        self.rejected.clear()

    async def _publish(self, updates: Sequence[ReportRow]) -> None:
        """Send the next reports of the feed."""
        bodies: list[str] = []
        for report in updates:
            if report.futures is not None:
                self.position += 1
                continue
            name = client_id(report)
            while (request := self._request_of(report, name)) is not None and request.is_held:
                self._flush(bodies)
                self._held_by = request
                await self.pending.until_released(request)
            if changes_order(report):
                body = self._execution_report(report, name, request)
            elif report.exec_type == ReportType.TRADE_CANCEL:
                # The position must not count unsent reports while this waits.
                self._flush(bodies)
                body = await self._trade_cancel(report)
            else:
                # The end of a mass cancellation is reported by its answer, and a movement of money not at all.
                self.position += 1
                continue
            self.position += 1
            # PossResend: the client may have heard this from the gateway that had the session before.
            bodies.append(f"97=Y\x01{body}" if self.position <= self._last_known else body)
        self._flush(bodies)

    def _request_of(self, report: ReportRow, name: str) -> FixRequest | None:
        """The request of this session that the next report answers."""
        kind = report.exec_type
        # Without a target, a cancellation is due to something else: a mass cancellation, or the order itself.
        if self.position < self._last_known or not (kind == _NEW or report.orig_cl_ord_id):
            return None
        return self.pending.first(kind, name)

    def _execution_report(self, report: ReportRow, name: str, request: FixRequest | None) -> str:
        """Track a report, and pack its fields.

        The exchange knows neither the ClOrdID of a request to cancel nor that a sale is short.
        """
        names = name
        if report.orig_cl_ord_id not in (0, report.cl_ord_id):
            names = f"{name}\x0141={report.orig_text_id or report.orig_cl_ord_id}"
        if (before := self.orders.update(report)) is not None:
            report.side = before.side
            if not is_open(report):
                self.own_orders.discard(report.order_id)
        self._recent[name] = report
        self._recent.move_to_end(name)
        if len(self._recent) > _MAX_RECENT:
            self._recent.popitem(last=False)
        self.rejected.pop(name, None)
        if request is not None:
            self.pending.remove(request)
            self.note_own(report.order_id)
            message = request.message
            if message.type == CANCEL:
                names = f"{message.get(Tag.ClOrdID)}\x0141={name}"
                self.canceled[message.get(Tag.ClOrdID)] = report.order_id
                if len(self.canceled) > _MAX_CANCELED:
                    self.canceled.popitem(last=False)
            elif message.type == NEW_ORDER and message.values[Tag.Side] in SHORT_SIDES:
                report.side = int(message.values[Tag.Side])
        return reports.execution_report(report, names, self.account)

    async def _trade_cancel(self, bust: ReportRow) -> str:
        report, canceled = await read_bust(self._reader, bust)
        if (order := self.orders.find(bust.order_id)) is not None:
            report.side = order.side
        return reports.execution_report(report, f"{client_id(report)}\x0119={canceled}", self.account)

    def _flush(self, bodies: list[str]) -> None:
        if bodies:
            self._session.send_packed(reports.EXECUTION_REPORT, bodies, time.time_ns(), is_kept=True)
            bodies.clear()
            self._on_change()
        self._has_moved.set()

    # --- when no node keeps the next reports ---------------------------------------------------

    async def _skip_to(self, position: int, complete_since: int) -> None:
        """Go on behind the reports that are lost.  Those behind them may be about what the client has just sent."""
        text = str(
            no_longer_kept(f"reports {self.position + 1} to {position} of account {self.account}", complete_since)
        )
        logger.warning("%(client)s: %(text)s", {"client": self._session.peer_id, "text": text})
        executed = [*self.pending]
        for request in executed:
            await self.pending.until_released(request)
        await self.read_orders()
        # The state that was read is reported when the feed has come so far: earlier reports would take it back.
        self._gap = _LostReports(await self.end(), executed)
        self.position = position
        self.send(reports.news("ExecutionReports are missing", f"{text}; the status of each open order follows"))

    def _restate(self, executed: Sequence[FixRequest]) -> None:
        """Report the status of the open orders."""
        self._gap = None
        for request in executed:
            self.pending.remove(request)
        for order in self.orders.open.values():
            self.send(reports.order_status(order, self.account))
