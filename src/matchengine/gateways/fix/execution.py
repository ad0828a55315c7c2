"""Executes the messages of a client, and sends the answers that are not in the feed of its account.

Rules of this file.  Answers say only what the feed of the account does not: rejections, the end of a mass cancellation,
and how an order is.  Each comes behind the reports of earlier requests, and before those of later ones.  A message that
was processed before is only answered, and as a success only if a report shows one.  An order that its sender calls a
possible repetition is executed only if its market does not know its ClOrdID.  No order is called unknown that may be
beyond the retention.  A request that misses its window is rejected only when the log counts its number, so that no
gateway can execute it afterwards.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import Final

from matchengine.errors import DeadlineError, GapError
from matchengine.exchange.client_ids import number_of
from matchengine.exchange.full_reports import REJECTIONS, ReportStatus, ReportType
from matchengine.exchange.types import MAX_INT64
from matchengine.gateways.fix import reports
from matchengine.gateways.fix.codec import Message
from matchengine.gateways.fix.first_reports import FirstReports
from matchengine.gateways.fix.fix_session import SECOND
from matchengine.gateways.fix.messages import CANCEL, MASS_CANCEL, NEW_ORDER, STATUS_REQUEST
from matchengine.gateways.fix.order_lookup import is_open_as, read_order
from matchengine.gateways.fix.order_terms import FixTerms, reported_terms
from matchengine.gateways.fix.orders import LIMIT, command_of, id_in, plain_request
from matchengine.gateways.fix.pending_requests import FIRST_REPORTS, FixRequest
from matchengine.gateways.fix.report_feed import ReportFeed
from matchengine.gateways.fix.reports import OutgoingMessage
from matchengine.gateways.fix.settings import SessionSettings
from matchengine.gateways.fix.tags import Tag
from matchengine.gateways.fix.times import parse_time
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.complete_reports import state_of
from matchengine.venue.client.exchange import ExchangeReader
from matchengine.venue.client.lost_outcomes import OutcomeLostError
from matchengine.venue.client.order_tracker import client_id, is_open
from matchengine.venue.client.rejections import RejectionFacts, explain_rejection, known_text
from matchengine.venue.client.windows import Window
from matchengine.venue.typed_records import ReportRow

logger = logging.getLogger(__name__)

#: How much later than it was sent a message may be processed, at most.
_DELAY: Final = 10 * SECOND
#: How the exchange would answer a request about an order that has ended.
_NOT_OPEN: Final = ReportRow(reason=reports.UNKNOWN_ORDER)


class MessageExecutor:
    """Executes messages for the reader's account, and answers them between the reports of ``feed``.

    ``submit(commands, window)`` lets the exchange execute commands and returns their reports, or raises
    DeadlineError.  ``pass_over()`` stores that the present messages are never to be executed.
    """

    def __init__(
        self,
        submit: Callable[[Sequence[pb.Command], Window | None], Awaitable[list[ReportRow]]],
        pass_over: Callable[[], Awaitable[None]],
        reader: ExchangeReader,
        feed: ReportFeed,
        first_reports: FirstReports,
        settings: SessionSettings,
    ) -> None:
        self._submit = submit
        self._pass_over = pass_over
        self._reader = reader
        self._feed = feed
        self._first_reports = first_reports
        self._settings = settings

    def take_together(self, waiting: Iterable[Message]) -> list[FixRequest]:
        """The first messages, as far as they can be executed together; none if the first needs a query of the orders.

        Their reports are held from now on, so the caller has to execute what it gets.
        """
        found: list[FixRequest] = []
        # As parts of one message, the commands share its memory.  Each on its own would allocate several blocks.
        make = pb.SubmitRequest().commands.add
        for message in waiting:
            if message.is_known or message.type not in FIRST_REPORTS or _is_repeated(message):
                break
            request = self._read(message, make)
            if not request.reason:
                if not self._fits_known_order(request):
                    break
                self._feed.pending.add(request)
            found.append(request)
        return found

    def _read(self, message: Message, make: Callable[..., pb.Command] = pb.Command) -> FixRequest:
        """The request with its command, or with the reason for which the exchange cannot execute it."""
        try:
            command = command_of(plain_request(message), self._settings, make)
        except ValueError as error:
            return FixRequest(message, reason=str(error))
        name = message.values[Tag.ClOrdID]
        # The report of the cancellation would have the ClOrdID of an order that stays open.
        is_named_anew = message.type == CANCEL and name != message.values[Tag.OrigClOrdID]
        if is_named_anew and self._namesakes(name) and not message.is_known:
            return FixRequest(message, reason=f"{reports.DUPLICATE}: ClOrdID(11) {name} belongs to an open order")
        return FixRequest(message, command)

    def _namesakes(self, name: str) -> list[FixTerms]:
        """The terms of the open order with a ClOrdID, and of those that are about to get it."""
        found = [request.terms for request in self._feed.pending.naming(name)]
        order = self._feed.orders.find(name)
        return found if order is None else [reported_terms(order), *found]

    def _fits_known_order(self, request: FixRequest) -> bool:
        """Whether a request is a new order, or repeats the terms of one that the session knows; it gets them all."""
        if request.message.type == NEW_ORDER:
            return True
        known = self._namesakes(request.message.values[Tag.OrigClOrdID])
        # Of two, only the exchange knows which one has the name.
        return len(known) == 1 and not request.fit_to(request.terms, known[0])

    async def execute(self, requests: Sequence[FixRequest]) -> None:
        """Execute and answer what :meth:`take_together` has found."""
        feed = self._feed
        sent, answer = await self._submit_in_time([request for request in requests if not request.reason])
        for report in answer:
            if report.exec_type in REJECTIONS:
                sent[report.command].reason = _reason(sent[report.command], report)
                feed.pending.remove(sent[report.command])
        end, is_caught_up = None, True
        for request in requests:
            if request.reason:
                end = await feed.end(answer) if end is None else end
                is_caught_up = is_caught_up and await feed.reach(end)
                feed.send(await self._rejection(request, is_caught_up=is_caught_up))
            else:
                feed.pending.release(request)

    async def _submit_in_time(self, requests: list[FixRequest]) -> tuple[list[FixRequest], list[ReportRow]]:
        """The requests that the exchange has executed, and their reports; the others get the reason LATE."""
        if not requests:
            return [], []
        while requests:
            commands = [each.command for each in requests if each.command]
            try:
                return requests, await self._submit(commands, self._window_of(requests))
            except DeadlineError:
                # The messages are counted together, so they had the earliest of their windows.
                requests = self._without_late(requests)
        await self._pass_over()
        return [], []

    def _window_of(self, requests: Sequence[FixRequest]) -> Window | None:
        """The window that requests have in common, if the session has windows."""
        if not self._settings.recv_window_s:
            return None
        monotonic_ns = min([request.message.first_sent_monotonic for request in requests])
        wall_ns = min([request.message.first_sent for request in requests])
        return Window(monotonic_ns, wall_ns).extended(round(self._settings.recv_window_s * SECOND))

    def _without_late(self, requests: list[FixRequest]) -> list[FixRequest]:
        """Give the requests whose window has ended their reason; returns the others."""
        window_s = self._settings.recv_window_s
        for request in requests:
            window = self._window_of([request])
            if window is not None and window.has_ended():
                request.reason = f"{reports.LATE}: not executed within {window_s:g} s of being sent, and never will be"
                self._feed.pending.remove(request)
        return [request for request in requests if not request.reason]

    async def _rejection(self, request: FixRequest, *, is_caught_up: bool) -> OutgoingMessage:
        """If the client ``is_caught_up`` to the request, the tracker has the orders as the request met them."""
        message, reason, feed = request.message, request.reason, self._feed
        if message.type == MASS_CANCEL:
            return reports.mass_canceled(message, 0, reason)
        name = message.get(Tag.ClOrdID if message.type == NEW_ORDER else Tag.OrigClOrdID)
        symbol = message.get(Tag.Symbol)
        order = (feed.orders.find(name) or feed.just_ended(name, symbol)) if is_caught_up else None
        cause = reports.name_in(reason)
        must_read = message.type != NEW_ORDER or cause == reports.DUPLICATE
        # The feed knows no earlier names and few ended orders.  A node would also report what later requests have done.
        if order is None and (not is_caught_up or (must_read and not feed.pending.naming(name))):
            try:
                order = await self._as_heard(await self._namesake(name, symbol), is_caught_up=is_caught_up)
            except GapError as error:
                # The client waits for an OrderCancelReject, which then does not give "unknown order" as its reason.
                if message.type != NEW_ORDER:
                    reason = f"{'the order is not open' if cause == reports.UNKNOWN_ORDER else reason}; {error}"
        if message.type != NEW_ORDER:
            return reports.rejected_change(message, order, reason, feed.account)
        is_namesake = order is not None and client_id(order) == name and (is_open(order) or cause == reports.DUPLICATE)
        return reports.rejected_order(message, order if is_namesake else None, reason, feed.account)

    async def _namesake(self, name: str, symbol: str) -> pb.OrderResponse:
        """The order that a rejection shows: the open one with a ClOrdID in any market, or the newest in ``symbol``."""
        order = await read_order(self._reader, name)
        is_unused = not order.order_id and order.known_since > 0
        if is_unused or is_open_as(order, name) or order.symbol == symbol:
            return order
        return await read_order(self._reader, name, symbol)

    # --- messages that depend on how an order is now -------------------------------------------

    async def query_and_execute(self, message: Message) -> None:
        """Execute and answer a message that :meth:`take_together` has not taken."""
        try:
            if message.type == STATUS_REQUEST:
                await self._answer_status_request(message)
            # Before any rejection: the gateway that got the message first may have had other settings.
            elif message.is_known:
                await self._answer_again(message)
            elif _is_repeated(message) and (order := await self._order_changed_by(message)).order_id:
                await self._report_status(message, order)
            elif (request := self._read(message)).reason:
                await self.execute([request])
            elif message.type == MASS_CANCEL:
                await self._cancel_all(request)
            else:
                await self._execute_alone(request)
        except GapError as error:
            await self._refuse(message, str(error))

    async def _refuse(self, message: Message, text: str) -> None:
        await self._feed.catch_up()
        self._feed.send(reports.refusal(message, text))

    async def _answer_status_request(self, message: Message) -> None:
        name, order_id = message.get(Tag.ClOrdID), 0
        try:
            order_id = id_in(message, Tag.OrderID, "OrderID")
        except ValueError as error:
            # Clients that have not heard of the order yet fill the field with words of their own.
            if not name:
                await self._refuse(message, str(error))
                return
        if name or order_id:
            await self._report_status(message, await self._order_asked_for(order_id, name, message.get(Tag.Symbol)))
        else:
            await self._refuse(message, "ClOrdID(11) is missing, and so is OrderID(37)")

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

    async def _cancel_all(self, request: FixRequest) -> None:
        sent, answer = await self._submit_in_time([request])
        if sent:
            if not answer or answer[-1].exec_type not in (ReportType.ALL_CANCELED, *REJECTIONS):
                raise OutcomeLostError("the response to a mass cancellation has no report of its outcome")
            last = answer[-1]
            await self._feed.catch_up([last])
            reason = last.reason and _reason(request, last)
            self._feed.send(reports.mass_canceled(request.message, last.canceled_orders, reason))
        elif request.message.get(Tag.PossResend) == "Y":
            # Nothing tells whether it was executed under another number.
            await self._refuse(request.message, f"{request.reason}; an earlier attempt may have been executed")
        else:
            await self.execute([request])

    async def _execute_alone(self, request: FixRequest) -> None:
        """Execute a request, unless the order that it is about has ended or has other terms."""
        feed, name = self._feed, request.message.get(Tag.OrigClOrdID)
        symbol = request.message.get(Tag.Symbol)
        # Another session may have given the name to a new order, of which the feed has yet to tell.
        is_late = request.message.type != NEW_ORDER and feed.just_ended(name, symbol) and await feed.catch_up()
        if is_late and (order := feed.just_ended(name, symbol)):
            feed.send(reports.rejected_change(request.message, order, _reason(request, _NOT_OPEN), feed.account))
            return
        if not self._fits_known_order(request):
            request.reason = await self._fault_of_target(request)
        if not request.reason:
            feed.pending.add(request)
        await self.execute([request])

    async def _fault_of_target(self, request: FixRequest) -> str:
        """Why a request cannot cancel or replace the order that it names, or ``""``."""
        name = request.message.get(Tag.OrigClOrdID)
        order = await read_order(self._reader, name, since=MAX_INT64)
        if not is_open_as(order, name):
            return _reason(request, _NOT_OPEN)
        named, terms = request.terms, reported_terms(state_of(order))
        # A triggered stop and a fixed peg stand in the book as limit orders, and may be called that.
        if named.get(Tag.OrdType) == LIMIT and not (order.stop_price or order.trail or order.peg):
            del named[Tag.OrdType]
        return request.fit_to(named, terms)

    async def _answer_again(self, message: Message) -> None:
        """Answer a message that may have been executed before, unless the client gets its report again."""
        if message.type == MASS_CANCEL:
            await self._report_unknown(message, "no report names a mass cancellation")
        elif report := await self._first_reports.take_unread(message):
            # The report of a cancellation does not name the request if another gateway has executed that.
            if message.type == CANCEL:
                await self._report_status(message, await read_order(self._reader, report.order_id))
        elif not (order := await self._order_changed_by(message)).order_id:
            await self._report_not_executed(message)
        elif message.type == CANCEL or await self._first_reports.is_in_order(message, order.order_id):
            await self._report_status(message, order)
        else:
            await self._report_unknown(message, f"another request has given its ClOrdID(11) to order {order.order_id}")

    async def _order_changed_by(self, message: Message) -> pb.OrderResponse:
        """The order that has the ClOrdID of a repeated request, or is cancelled as it asks; empty if there is none."""
        _, tag = FIRST_REPORTS[message.type]
        name = message.get(tag)
        order = await read_order(self._reader, name, message.get(Tag.Symbol), _first_sent(message))
        is_canceled = order.ord_status == ReportStatus.CANCELED and order.cl_ord_id == number_of(name)
        return order if message.type != CANCEL or is_canceled else pb.OrderResponse()

    async def _report_not_executed(self, message: Message) -> None:
        reason = self._read(message).reason
        if message.type == NEW_ORDER and not reason:
            await self._report_status(message, pb.OrderResponse())
        else:
            # A status with the ClOrdID of a request to change an order would pass for its success.
            await self.execute([FixRequest(message, reason=reason or "the request was not executed")])

    async def _report_unknown(self, message: Message, why: str) -> None:
        fields = {"client": message.get(Tag.SenderCompID), "number": message.number, "why": why}
        logger.warning("%(client)s: the outcome of resent message %(number)d is unknown: %(why)s", fields)
        await self._refuse(message, f"this is not executed now, and whether it was executed before is unknown: {why}")

    async def _report_status(self, request: Message, read: pb.OrderResponse) -> None:
        """Answer with the state of an order that was read just now."""
        feed = self._feed
        order = await self._as_heard(read, is_caught_up=await feed.catch_up())
        if order is None:
            feed.send(reports.unknown_order(request, feed.account))
        else:
            feed.send(reports.order_status(order, feed.account, request, read.stop_price))

    async def statuses(self, orders: Iterable[pb.OrderResponse]) -> list[OutgoingMessage]:
        """How open orders are that were read just now, without those that have ended since."""
        feed = self._feed
        is_caught_up = await feed.catch_up()
        heard = ((feed.orders.find(each.order_id) if is_caught_up else state_of(each), each) for each in orders)
        return [reports.order_status(order, feed.account, None, read.stop_price) for order, read in heard if order]

    async def _as_heard(self, read: pb.OrderResponse, *, is_caught_up: bool) -> ReportRow | None:
        """An order that was read, if there is one; as the client has heard of it last, if it ``is_caught_up``."""
        if not read.order_id:
            return None
        feed, order = self._feed, state_of(read)
        if not (is_caught_up and await feed.reach(order.sequence)):
            return order
        if (heard := feed.orders.find(read.order_id)) is not None or not read.found:
            return heard or order
        # It has ended since it was read.
        return state_of(await read_order(self._reader, read.order_id))


def _reason(request: FixRequest, rejection: ReportRow) -> str:
    """Text (58) for a rejection by the exchange: its name, which programs match, and after a colon value and rule.

    The figures of the instrument's rules are left out, because the client's next orders would wait for their reads.
    """
    assert request.command is not None
    text = known_text(rejection) or explain_rejection(request.command, rejection.reason, RejectionFacts())
    return f"{rejection.reason}: {text}" if text else rejection.reason


def _is_repeated(message: Message) -> bool:
    """Whether an order, or a change of one, may have been executed with another number."""
    return message.values.get(Tag.PossResend) == "Y" and message.type in FIRST_REPORTS


def _first_sent(message: Message) -> int:
    """When a repeated message was sent first, or a little earlier: by this clock, because the client's may be wrong."""
    first = parse_time(message.get(Tag.OrigSendingTime) or message.get(Tag.TransactTime))
    return time.time_ns() - (parse_time(message.get(Tag.SendingTime)) - first) - _DELAY
