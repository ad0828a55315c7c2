"""Makes the rejections of one round, each with the state of the order that its request names.

Rules of this file.  A rejection needs no read if the session knows the order, or has just rejected it as late.  The
first rejection that does need a read makes it for the later ones too.  No order is called unknown that may be beyond
the retention.
"""

from collections.abc import Sequence

from matchengine.errors import GapError
from matchengine.gateways.fix import reports
from matchengine.gateways.fix.codec import Message
from matchengine.gateways.fix.messages import CANCEL, MASS_CANCEL, NEW_ORDER
from matchengine.gateways.fix.order_lookup import is_open_as, read_order, read_together
from matchengine.gateways.fix.pending_requests import FixRequest
from matchengine.gateways.fix.report_feed import ReportFeed
from matchengine.gateways.fix.reports import OutgoingMessage
from matchengine.gateways.fix.tags import Tag
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import ExchangeReader
from matchengine.venue.client.order_tracker import client_id, is_open
from matchengine.venue.typed_records import ReportRow


class Rejections:
    """For the rejected ``requests`` of a round, which are answered in their order after the round was executed."""

    def __init__(self, reader: ExchangeReader, feed: ReportFeed, requests: Sequence[FixRequest]) -> None:
        self._reader = reader
        self._feed = feed
        self._requests = [request for request in requests if request.message.type != MASS_CANCEL]
        self._orders: dict[FixRequest, pb.OrderResponse | GapError] = {}

    async def answer(self, request: FixRequest, *, is_caught_up: bool) -> OutgoingMessage:
        """If the client ``is_caught_up`` to the request, the tracker has the orders as the request met them."""
        message, reason, feed = request.message, request.reason, self._feed
        if message.type == MASS_CANCEL:
            return reports.mass_canceled(message, 0, reason)
        name = _order_name(message)
        cause = reports.name_in(reason)
        order = self._known_order(message) if is_caught_up else None
        if order is None and (not is_caught_up or self._must_read(request)):
            try:
                order = await self._read(request, is_caught_up=is_caught_up)
            except GapError as error:
                # The client waits for an OrderCancelReject, which then does not give "unknown order" as its reason.
                if message.type != NEW_ORDER:
                    reason = f"{'the order is not open' if cause == reports.UNKNOWN_ORDER else reason}; {error}"
        if _leaves_name_unused(request):
            feed.note_rejected(message.get(Tag.ClOrdID))
        if message.type != NEW_ORDER:
            return reports.rejected_change(message, order, reason, feed.account)
        is_namesake = order is not None and client_id(order) == name and (is_open(order) or cause == reports.DUPLICATE)
        return reports.rejected_order(message, order if is_namesake else None, reason, feed.account)

    def _known_order(self, message: Message) -> ReportRow | None:
        name = _order_name(message)
        return self._feed.orders.find(name) or self._feed.just_ended(name, message.get(Tag.Symbol))

    def _must_read(self, request: FixRequest) -> bool:
        """Whether a node may know more than the feed, which knows no earlier names and few ended orders."""
        name = _order_name(request.message)
        if self._feed.pending.naming(name):
            return False  # a node would also report what later requests have done
        if request.message.type == NEW_ORDER:
            return reports.name_in(request.reason) == reports.DUPLICATE
        return name not in self._feed.rejected

    async def _read(self, request: FixRequest, *, is_caught_up: bool) -> ReportRow | None:
        if request not in self._orders:
            later = self._requests[self._requests.index(request) + 1 :]
            if is_caught_up:
                later = self._likely_to_read(later)
            unread = [each for each in later if each not in self._orders]
            self._orders |= await read_together(self._namesake, [request, *unread])
        order = self._orders[request]
        if isinstance(order, GapError):
            raise order
        return await self._feed.as_heard(order, is_caught_up=is_caught_up)

    def _likely_to_read(self, requests: Sequence[FixRequest]) -> list[FixRequest]:
        unused = {each.message.get(Tag.ClOrdID) for each in self._requests if _leaves_name_unused(each)}
        others = (each for each in requests if _order_name(each.message) not in unused)
        return [each for each in others if self._must_read(each) and self._known_order(each.message) is None]

    async def _namesake(self, request: FixRequest) -> pb.OrderResponse:
        """The order that a rejection shows: the open one with its name in any market, or the newest in its own."""
        name = _order_name(request.message)
        symbol = request.message.get(Tag.Symbol)
        order = await read_order(self._reader, name)
        is_unused = not order.order_id and order.known_since > 0
        if is_unused or is_open_as(order, name) or order.symbol == symbol:
            return order
        return await read_order(self._reader, name, symbol)


def _order_name(message: Message) -> str:
    return message.get(Tag.ClOrdID if message.type == NEW_ORDER else Tag.OrigClOrdID)


def _leaves_name_unused(request: FixRequest) -> bool:
    """Whether a request came too late to give an order its ClOrdID.  In a backlog, more requests for that follow."""
    return request.message.type != CANCEL and reports.name_in(request.reason) in (reports.LATE, reports.UNKNOWN_ORDER)
