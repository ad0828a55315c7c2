"""Ties a cancel that has outlived its window to the order that it meant, so that it can be executed at any time.

Rules of this file.  A ClOrdID is free again when its order has ended.  An order is too new for a cancel if it got the
ClOrdID after the cancel was sent, and not from this session, whose messages keep their order.  What the client
had read at an earlier gateway is not too new, whatever the clocks say.
"""

from collections.abc import Sequence
from contextlib import aclosing, suppress
from typing import Final

from matchengine.errors import GapError
from matchengine.exchange.types import MAX_INT64
from matchengine.gateways.fix import reports
from matchengine.gateways.fix.codec import Message
from matchengine.gateways.fix.messages import CANCEL
from matchengine.gateways.fix.order_lookup import is_open_as, read_order
from matchengine.gateways.fix.pending_requests import FixRequest
from matchengine.gateways.fix.report_feed import ReportFeed
from matchengine.gateways.fix.tags import Tag
from matchengine.venue.client.complete_reports import state_of
from matchengine.venue.client.exchange import ExchangeReader
from matchengine.venue.client.order_tracker import client_id
from matchengine.venue.client.packed_pages import page_rows
from matchengine.venue.typed_records import ReportRow

#: The reason against a cancel whose order has ended, while another one may have its ClOrdID.
NOT_OPEN: Final = f"{reports.UNKNOWN_ORDER}: no order that had this ClOrdID when the cancel was sent is open"


class LateCancels:
    """For the session of ``feed``, whose account is the reader's."""

    def __init__(self, reader: ExchangeReader, feed: ReportFeed) -> None:
        self._reader = reader
        self._feed = feed

    async def tie(self, late: Sequence[FixRequest], executable: Sequence[FixRequest]) -> None:
        """Give each ``late`` cancel of a round the id of its order, or else a reason against it."""
        late_cancels = set(late)
        named_in_round = set[str]()
        for request in executable:
            message = request.message
            if message.type != CANCEL:
                named_in_round.add(message.get(Tag.ClOrdID))
            elif request in late_cancels:
                request.has_window = False
                # Such an order has no id yet, and the round has its window.
                if message.get(Tag.OrigClOrdID) not in named_in_round:
                    await self._tie(request)

    async def _tie(self, request: FixRequest) -> None:
        assert request.command is not None
        if request.command.conditions.order_id:
            return
        if order_id := await self._order_meant_by(request.message):
            request.command.conditions.order_id = order_id
        else:
            request.reason = NOT_OPEN
            self._feed.pending.remove(request)

    async def _order_meant_by(self, cancel: Message) -> int:
        """The id of the open order that a cancel names, or 0 if there is none or it is too new."""
        feed = self._feed
        name = cancel.get(Tag.OrigClOrdID)
        # The feed has yet to report an order to which this session has given the name.
        is_just_named = any(not request.is_held for request in feed.pending.naming(name))
        order = None if is_just_named else feed.orders.find(name)
        if order is None:
            read = await read_order(self._reader, name, since=MAX_INT64)
            if not is_open_as(read, name):
                return 0
            order = state_of(read)
        is_own = is_just_named or order.order_id in feed.own_orders
        if is_own or await self._was_named_before(order, cancel):
            return order.order_id
        return 0

    async def _was_named_before(self, order: ReportRow, cancel: Message) -> bool:
        """Whether an order had its ClOrdID when a cancel was sent.  One that is older than the journal had."""
        if self._is_before(order, cancel):
            return True
        with suppress(GapError):
            async with aclosing(self._reader.pages(self._reader.past_reports, order_id=order.order_id)) as pages:
                async for page in pages:
                    for report in page_rows(page):
                        if client_id(report) == client_id(order):
                            return self._is_before(report, cancel)
        return True

    def _is_before(self, report: ReportRow, cancel: Message) -> bool:
        was_read_earlier = report.sequence <= self._feed.first_position
        return was_read_earlier or report.exchange_time <= self._feed.exchange_time_of(cancel.first_sent)
