"""Finds out what has become of the orders and requests that a client asks about, or sends again.

Rules of this file.  A message that was processed before is a success only if a report shows one.  An order that its
sender calls a possible repetition is new only if its market does not know its ClOrdID.  No order is called unknown that
may be beyond the retention.  Nothing is sent or executed here, so the reads for many messages can share round trips.
"""

import logging
import time
from collections.abc import Callable, Iterable, Sequence
from itertools import takewhile
from typing import Final

from matchengine.errors import GapError
from matchengine.exchange.client_ids import number_of
from matchengine.exchange.full_reports import ReportStatus
from matchengine.gateways.fix import reports
from matchengine.gateways.fix.codec import Message
from matchengine.gateways.fix.first_reports import FirstReports
from matchengine.gateways.fix.fix_session import SECOND
from matchengine.gateways.fix.messages import CANCEL, MASS_CANCEL, NEW_ORDER, QUERIES, STATUS_REQUEST
from matchengine.gateways.fix.order_lookup import read_order, read_together
from matchengine.gateways.fix.orders import id_in
from matchengine.gateways.fix.pending_requests import FIRST_REPORTS, FixRequest
from matchengine.gateways.fix.report_feed import ReportFeed
from matchengine.gateways.fix.reports import OutgoingMessage
from matchengine.gateways.fix.tags import Tag
from matchengine.gateways.fix.times import parse_time
from matchengine.gateways.fix.used_names import UsedNames
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import ExchangeReader
from matchengine.venue.typed_records import ReportRow

logger = logging.getLogger(__name__)

#: How much later than it was sent a message may be processed, at most.
_DELAY: Final = 10 * SECOND
#: For more resent requests in a round, it is cheaper to read the account's recent reports than each order.
_FEW_REQUESTS: Final = 64

#: What a message is answered with: the status of an order as it was read or as it has ended, a rejection, a finished
#: answer, or a refusal because of the retention.  None if the feed has the answer.
type Outcome = pb.OrderResponse | ReportRow | FixRequest | OutgoingMessage | GapError | None


class Outcomes:
    """For the reader's account.  ``parse(message)`` returns a request with the gateway's own reason against it."""

    def __init__(
        self,
        reader: ExchangeReader,
        feed: ReportFeed,
        first_reports: FirstReports,
        parse: Callable[[Message], FixRequest],
    ) -> None:
        self._reader = reader
        self._feed = feed
        self._first_reports = first_reports
        self._parse = parse
        self._used_names: UsedNames | None = None

    async def find(self, messages: Sequence[Message]) -> dict[Message, Outcome]:
        """The outcomes of status requests and of messages that were processed before, in their order."""
        outcomes: dict[Message, Outcome] = dict.fromkeys(messages)
        to_read = []
        for message in messages:
            report = await self._first_reports.take_unread(message) if message.type in FIRST_REPORTS else None
            if report is None:
                to_read.append(message)
            elif message.type == CANCEL:
                # The report of a cancellation does not name the request if another gateway has executed that.
                outcomes[message] = report
            else:
                self._feed.note_own(report.order_id)
        unexecuted = {message: self._not_executed(message) for message in await self._without_reports(to_read)}
        others = [message for message in to_read if message not in unexecuted]
        return {**outcomes, **unexecuted, **await read_together(self._read_outcome, others)}

    def forget(self) -> None:
        """Free the memory that :meth:`find` needs for a backlog."""
        self._used_names = None

    async def _without_reports(self, messages: Sequence[Message]) -> list[Message]:
        """Of many resent requests, those whose orders have certainly had no report since they were first sent."""
        names = {each: each.get(FIRST_REPORTS[each.type][1]) for each in messages if each.type in FIRST_REPORTS}
        if len(names) <= _FEW_REQUESTS:
            return []
        self._used_names = self._used_names or UsedNames(self._reader, self._feed.position)
        since_ns = min(each.first_sent for each in names) - _DELAY
        unused = await self._used_names.unused(names.values(), since_ns, next(iter(names)).get(Tag.Symbol))
        found = [message for message, name in names.items() if name in unused]
        for message in found:
            if message.type != CANCEL:
                self._feed.note_rejected(names[message])
        return found

    async def find_repeated(self, messages: Iterable[Message]) -> dict[Message, Outcome]:
        """For the first repeated messages: the outcome of an earlier attempt, or None if there was none."""
        distinct: dict[tuple[bool, str], Message] = {}
        for message in takewhile(is_repeated, messages):
            _, tag = FIRST_REPORTS[message.type]
            key = message.type == CANCEL, message.get(tag)
            if key in distinct:
                break  # it may repeat a message that has yet to be executed
            distinct[key] = message
        return {**await read_together(self._order_changed_by, [*distinct.values()])}

    async def _read_outcome(self, message: Message) -> Outcome:
        if message.type == STATUS_REQUEST:
            return await self._status_asked_for(message)
        if message.type == MASS_CANCEL:
            return _unknown(message, "no report names a mass cancellation")
        order = await self._order_changed_by(message)
        if order is None:
            return self._not_executed(message)
        if message.type == CANCEL:
            return order
        if await self._first_reports.is_in_order(message, order.order_id):
            self._feed.note_own(order.order_id)
            return order
        return _unknown(message, f"another request has given its ClOrdID(11) to order {order.order_id}")

    async def _order_changed_by(self, message: Message) -> pb.OrderResponse | None:
        """The order that has the ClOrdID of a repeated request, or is cancelled as it asks."""
        _, tag = FIRST_REPORTS[message.type]
        name = message.get(tag)
        order = await read_order(self._reader, name, message.get(Tag.Symbol), _first_sent(message))
        is_canceled = order.ord_status == ReportStatus.CANCELED and order.cl_ord_id == number_of(name)
        is_changed = is_canceled if message.type == CANCEL else bool(order.order_id)
        return order if is_changed else None

    def _not_executed(self, message: Message) -> Outcome:
        reason = self._parse(message).reason
        if message.type == NEW_ORDER and not reason:
            return pb.OrderResponse()
        # A status with the ClOrdID of a request to change an order would pass for its success.
        return FixRequest(message, reason=reason or "the request was not executed")

    async def _status_asked_for(self, message: Message) -> Outcome:
        name, order_id = message.get(Tag.ClOrdID), 0
        try:
            order_id = id_in(message, Tag.OrderID, "OrderID")
        except ValueError as error:
            # Clients that have not heard of the order yet fill the field with words of their own.
            if not name:
                return reports.refusal(message, str(error))
        if not (name or order_id):
            return reports.refusal(message, "ClOrdID(11) is missing, and so is OrderID(37)")
        return await self._order_asked_for(order_id, name, message.get(Tag.Symbol))

    async def _order_asked_for(self, order_id: int, name: str, symbol: str) -> pb.OrderResponse:
        """The order with the OrderID, or else with the ClOrdID, which may be that of the request to cancel it."""
        gap = None
        keys: tuple[int | str, ...] = (order_id, name)
        for key in (each for each in keys if each):
            try:
                if (order := await read_order(self._reader, key, symbol)).order_id:
                    return order
            except GapError as error:
                gap = gap or error
        await self._feed.catch_up()
        if name in self._feed.canceled:
            return await read_order(self._reader, self._feed.canceled[name])
        if gap is not None:
            raise gap
        return pb.OrderResponse()


def is_only_answered(message: Message) -> bool:
    """Whether :meth:`Outcomes.find` takes a message."""
    return message.type == STATUS_REQUEST or (message.is_known and message.type not in QUERIES)


def is_repeated(message: Message) -> bool:
    """Whether an order, or a change of one, has a new number and may have been executed all the same."""
    may_be_executed = message.has_overtaken or message.values.get(Tag.PossResend) == "Y"
    return may_be_executed and message.type in FIRST_REPORTS and not message.is_known


def _unknown(message: Message, why: str) -> OutgoingMessage:
    fields = {"client": message.get(Tag.SenderCompID), "number": message.number, "why": why}
    logger.warning("%(client)s: the outcome of resent message %(number)d is unknown: %(why)s", fields)
    return reports.refusal(message, f"this is not executed now, and whether it was executed before is unknown: {why}")


def _first_sent(message: Message) -> int:
    """When a repeated message was sent first, or a little earlier: by this clock, because the client's may be wrong."""
    first = parse_time(message.get(Tag.OrigSendingTime) or message.get(Tag.TransactTime))
    return time.time_ns() - (parse_time(message.get(Tag.SendingTime)) - first) - _DELAY
