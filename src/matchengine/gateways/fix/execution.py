"""Executes the messages of a client, and sends the answers that are not in the feed of its account.

Rules of this file.  Answers say only what the feed of the account does not: rejections, the end of a mass cancellation,
and how an order is.  Each comes behind the reports of earlier requests, and before those of later ones.  A message that
was executed before is only answered.  An order that its sender calls a possible repetition is executed only if the
exchange does not know its ClOrdID.
"""

from __future__ import annotations

import time
from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import Final

import msgspec

from matchengine.exchange.client_ids import number_of
from matchengine.gateways.fix import reports
from matchengine.gateways.fix.codec import Message
from matchengine.gateways.fix.fix_session import BUSINESS_REJECT, SECOND, business_reject
from matchengine.gateways.fix.order_terms import FixTerms, check_terms, reported_terms, terms_of
from matchengine.gateways.fix.orders import command_of, plain_request
from matchengine.gateways.fix.pending_requests import FIRST_REPORTS, FixRequest
from matchengine.gateways.fix.report_feed import ReportFeed
from matchengine.gateways.fix.reports import OutgoingMessage
from matchengine.gateways.fix.settings import SessionSettings
from matchengine.gateways.fix.times import parse_time
from matchengine.gateways.fix.tracked_orders import TrackedOrder
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import ExchangeReader

#: Reads of an order that only some nodes remember, each from another node.
_QUERIES: Final = 5
#: How much later than it was sent a message may be processed, at most.
_DELAY: Final = 10 * SECOND
#: Reports that are not in the feed of the account.
_REJECTIONS: Final = ("8", "9")


class MessageExecutor:
    """Executes messages for the reader's account, and answers them between the reports of ``feed``.

    ``submit(commands)`` lets the exchange execute commands and returns their reports.
    """

    def __init__(
        self,
        submit: Callable[[Sequence[pb.Command]], Awaitable[list[pb.Report]]],
        reader: ExchangeReader,
        feed: ReportFeed,
        settings: SessionSettings,
    ) -> None:
        self._submit = submit
        self._reader = reader
        self._feed = feed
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
            plain = plain_request(message)
            command = command_of(plain, self._settings, make)
        except ValueError as error:
            return FixRequest(message, reason=str(error))
        name = message.values[11]
        # The report of the cancellation would have the ClOrdID of an order that stays open.
        if message.type == "F" and name != message.values[41] and self._namesakes(name) and not message.is_known:
            return FixRequest(message, reason=reports.DUPLICATE)
        return FixRequest(message, terms_of(plain) if message.type in FIRST_REPORTS else {}, command)

    def _namesakes(self, name: str) -> list[FixTerms]:
        """The terms of the open order with a ClOrdID, and of those that are about to get it."""
        orders = (self._feed.orders.by_name.get(name), *self._feed.pending.naming(name))
        return [order.terms for order in orders if order is not None]

    def _fits_known_order(self, request: FixRequest) -> bool:
        """Whether a request is a new order, or repeats the terms of one that the session knows; it gets them all."""
        if request.message.type == "D":
            return True
        known = self._namesakes(request.message.values[41])
        # Of two, only the exchange knows which one has the name.
        if len(known) != 1 or not request.terms.items() <= known[0].items():
            return False
        request.terms = known[0]
        return True

    async def execute(self, requests: Sequence[FixRequest]) -> None:
        """Execute and answer what :meth:`take_together` has found."""
        feed = self._feed
        sent = [request for request in requests if not request.reason]
        for report in await self._submit([each.command for each in sent if each.command]) if sent else ():
            if report.exec_type in _REJECTIONS:
                sent[report.command].reason = report.reason
                feed.pending.remove(sent[report.command])
        end = await feed.end() if any(request.reason for request in requests) else 0
        is_caught_up = True
        for request in requests:
            if request.reason:
                is_caught_up = is_caught_up and await feed.reach(end)
                feed.send(await self._rejection(request, is_caught_up=is_caught_up))
            else:
                feed.pending.release(request)

    async def _rejection(self, request: FixRequest, *, is_caught_up: bool) -> OutgoingMessage:
        """If the client ``is_caught_up`` to the request, the tracker has the orders as the request met them."""
        message, reason, feed = request.message, request.reason, self._feed
        if message.type == "q":
            return reports.mass_canceled(message, 0, reason)
        name = message.get(11 if message.type == "D" else 41)
        order = feed.orders.find(name) if is_caught_up else None
        # The tracker has no earlier names and no old orders.  A node would also report what later requests have done.
        if order is None and (not is_caught_up or (message.type != "D" and not feed.pending.naming(name))):
            order = self._as_reported(await self._order(name), is_caught_up=is_caught_up)
        if message.type != "D":
            return reports.rejected_change(message, order, reason, feed.account)
        is_namesake = order is not None and order.name == name and (order.is_open or reason == reports.DUPLICATE)
        return reports.rejected_order(message, order if is_namesake else None, reason, feed.account)

    # --- messages that depend on how an order is now -------------------------------------------

    async def query_and_execute(self, message: Message) -> None:
        """Execute and answer a message that :meth:`take_together` has not taken."""
        if message.type == "H":
            await self._report_status(message, await self._order(message.get(11)))
        elif (request := self._read(message)).reason:
            await self.execute([request])
        elif message.is_known:
            await self._answer_again(message)
        elif message.type == "q":
            await self._cancel_all(request)
        elif _is_repeated(message):
            await self._execute_once(request)
        else:
            await self._execute_alone(request)

    async def _cancel_all(self, request: FixRequest) -> None:
        assert request.command is not None
        *_, last = await self._submit([request.command])
        await self._feed.catch_up()
        self._feed.send(reports.mass_canceled(request.message, last.canceled_orders, last.reason))

    async def _execute_alone(self, request: FixRequest) -> None:
        """Execute a request, unless the order that it is about has ended or has other terms."""
        if not self._fits_known_order(request):
            request.reason = await self._fault_of_target(request)
        if not request.reason:
            self._feed.pending.add(request)
        await self.execute([request])

    async def _fault_of_target(self, request: FixRequest) -> str:
        """Why a request cannot cancel or replace the order that it names, or ``""``."""
        name, orders = request.message.get(41), self._feed.orders
        # Most often the order has just been filled, for which a node would have to search its history.
        if await self._feed.catch_up() and (known := orders.find(name)) and not known.is_open:
            return reports.UNKNOWN_ORDER
        order = await self._order(name)
        if not _is_open_as(order, name):
            return reports.UNKNOWN_ORDER
        terms = known.terms if (known := orders.find(order.order_id)) else {}
        try:
            check_terms(request.terms, terms, order)
        except ValueError as error:
            return str(error)
        # The next request that writes them in this way needs no query.
        terms |= request.terms
        return ""

    async def _answer_again(self, message: Message) -> None:
        """Answer a message that was executed before, unless the client gets its report again."""
        await self._feed.catch_up()
        if message.type == "q":
            # The orders that it has cancelled are in the reports.
            self._feed.send(reports.mass_canceled(message, None))
            return
        exec_type, tag = FIRST_REPORTS[message.type]
        # The report of a cancellation does not name the request if another gateway has executed that.
        if message.type != "F" and (exec_type, message.get(tag)) in self._feed.heard:
            return
        order = await self._order(message.get(tag))
        if message.type == "G" and not order.order_id:
            order = await self._order(message.get(41))
        if message.type != "D" and _is_open_as(order, message.get(41)):
            # A status with the ClOrdID of the request would pass for its success.
            await self.execute([FixRequest(message, reason="the request was not executed")])
        else:
            await self._report_status(message, order)

    async def _execute_once(self, request: FixRequest) -> None:
        """Execute a request that the exchange does not know; report the status of the order that it knows."""
        message = request.message
        for _ in range(_QUERIES):
            order = await self._order(message.get(11))
            if order.order_id:
                await self._report_status(message, order)
                return
            # A node of an older version may say 0, which means nothing.
            if order.ord_status or 0 < order.known_since < _first_sent(message):
                await self._execute_alone(request)
                return
        text = "the exchange does not remember whether this order was executed; ask for the status of your orders"
        await self._feed.catch_up()
        self._feed.send(OutgoingMessage(BUSINESS_REJECT, business_reject(message, 0, text)))

    async def _order(self, name: str) -> pb.OrderResponse:
        """The order that has or had a client id, as far as it is known."""
        # An order with a name that is not valid has not existed since the first nanosecond.
        return await self._reader.order(cl_ord_id=name) if number_of(name) else pb.OrderResponse(known_since=1)

    async def _report_status(self, request: Message, read: pb.OrderResponse) -> None:
        """Answer with the state of an order that was read just now."""
        feed = self._feed
        order = self._as_reported(read, is_caught_up=await feed.catch_up())
        if order is None and not read.ord_status:
            # No node knows the ClOrdID of a request to cancel.
            order = feed.orders.find(request.get(11))
        if order is None:
            feed.send(reports.unknown_order(request, read.reason, feed.account))
        else:
            feed.send(reports.order_status(order, feed.account, request))

    async def statuses(self, orders: Iterable[pb.OrderResponse]) -> list[OutgoingMessage]:
        """How orders are that were read just now."""
        is_caught_up = await self._feed.catch_up()
        found = (self._as_reported(order, is_caught_up=is_caught_up) for order in orders)
        return [reports.order_status(order, self._feed.account) for order in found if order is not None]

    def _as_reported(self, read: pb.OrderResponse, *, is_caught_up: bool) -> TrackedOrder | None:
        """An order that was read, if there is one; as the client has heard of it last, if it ``is_caught_up``."""
        if not read.order_id:
            return None
        order, known = TrackedOrder.of(read), self._feed.orders.find(read.order_id)
        if known is None:
            return msgspec.structs.replace(order, terms=order.terms | reported_terms(read))
        if is_caught_up or (known.status, known.leaves, known.traded) == (order.status, order.leaves, order.traded):
            order = known
        return msgspec.structs.replace(order, terms=known.terms | reported_terms(read))


def _is_open_as(order: pb.OrderResponse, name: str) -> bool:
    """Whether an order is open, and was not found by a ClOrdID that it had before."""
    return order.found and order.cl_ord_id == number_of(name)


def _is_repeated(message: Message) -> bool:
    """Whether an order, or a change of one, may have been executed with another number."""
    return message.values.get(97) == "Y" and message.type in ("D", "G")


def _first_sent(message: Message) -> int:
    """When a repeated message was sent first, or a little earlier: by this clock, because the client's may be wrong."""
    age = parse_time(message.get(52)) - parse_time(message.get(122) or message.get(60))
    return time.time_ns() - age - _DELAY
