"""Executes the messages of a client, and makes the answers that are not in the feed of its account.

Rules of this file.  Answers say only what the feed of the account does not: rejections, the end of a mass cancellation,
and how an order is.  A message that was executed before is only answered.  An order that its sender calls a possible
repetition is executed only if the exchange does not know its ClOrdID.
"""

from __future__ import annotations

import time
from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import Final, NamedTuple

from matchengine.client.exchange import ExchangeReader
from matchengine.exchange.client_ids import number_of
from matchengine.fix import reports
from matchengine.fix.codec import Message
from matchengine.fix.fix_session import BUSINESS_REJECT, SECOND, business_reject
from matchengine.fix.orders import command_of
from matchengine.fix.reports import Body, OrderReports
from matchengine.fix.times import parse_time
from matchengine.v1 import exchange_pb2 as pb

#: Reads of an order that only some nodes remember, each from another node, or that trades all the time.
_LOOKS: Final = 5
#: How much later than it was sent a message may be processed, at most.
_DELAY: Final = 10 * SECOND
#: The types of messages that become commands.
_COMMANDS: Final = frozenset("DFGq")
#: Reports that are not in the feed of the account.
_REJECTIONS: Final = ("8", "9")
#: By which report an order and a replacement are answered, and the tag of the client id in it.  The report of a
#: cancellation does not name the request if another gateway has executed that.
_ANSWERED_BY: Final = {"D": ("0", 11), "F": ("", 41), "G": ("5", 11)}


class OutgoingMessage(NamedTuple):
    """A message to the client."""

    kind: str
    body: Body


class MessageExecutor:
    """Executes messages for the reader's account.

    ``submit(commands)`` lets the exchange execute commands and returns their reports.  ``until_told()`` returns when
    the client has heard of everything that was executed before.
    """

    def __init__(
        self,
        submit: Callable[[Sequence[pb.Command]], Awaitable[list[pb.Report]]],
        reader: ExchangeReader,
        order_reports: OrderReports,
        until_told: Callable[[], Awaitable[None]],
    ) -> None:
        self._submit = submit
        self._reader = reader
        self._account = reader.account
        self._reports = order_reports
        self._until_told = until_told
        self._count = 0
        #: The types and client ids of reports that the client gets again.
        self.heard: set[tuple[str, str]] = set()

    def take_together(self, waiting: Iterable[Message]) -> list[Message]:
        """The first messages, as far as they can be executed together; none if the first needs a look at the orders.

        Of two requests to cancel an order, the first may be rejected.  Only its answer tells which one a report is
        about.  The terms of the orders are noted, so the caller has to execute what it gets.
        """
        found: list[Message] = []
        canceled: set[str] = set()
        for message in waiting:
            if message.is_known or message.type not in _COMMANDS or (97 in message.values and _is_repeated(message)):
                break
            if message.type == "F":
                if message.get(41) in canceled:
                    break
                canceled.add(message.get(41))
            elif message.type != "q" and not self._reports.sent.take(message):
                break
            found.append(message)
        return found

    async def execute(self, messages: Sequence[Message]) -> list[OutgoingMessage]:
        """Execute messages that :meth:`take_together` has found."""
        commands: list[pb.Command] = []
        senders: list[Message] = []
        refused: list[tuple[Message, str]] = []
        # As parts of one message, the commands share its memory.  Each on its own would allocate several blocks.
        make = pb.SubmitRequest().commands.add
        for message in messages:
            try:
                commands.append(command_of(message, self._account, make))
            except ValueError as error:
                refused.append((message, str(error)))
                continue
            senders.append(message)
            if message.type == "F":
                self._reports.cancels.setdefault(number_of(message.get(41)), []).append(message.get(11))
        answers: list[OutgoingMessage] = []
        for report in await self._submit(commands) if commands else ():
            if report.exec_type in _REJECTIONS:
                refused.append((senders[report.command], report.reason))
            elif report.exec_type == reports.MASS_CANCELED:
                answers.append(self._mass_canceled(senders[report.command], report.canceled_orders, ""))
        if refused or answers:
            await self._until_told()
        return answers + [await self._rejection(message, reason) for message, reason in refused]

    async def _rejection(self, message: Message, reason: str) -> OutgoingMessage:
        now = time.time_ns()
        if message.type in ("D", "G"):
            self._reports.sent.forget(message.get(11))
        if message.type == "D":
            body = reports.rejected_order(message, self._account, reason, self.new_id(), now)
            return OutgoingMessage(reports.EXECUTION_REPORT, body)
        if message.type == "q":
            return self._mass_canceled(message, 0, reason)
        order = await self._order(message.get(41))
        if message.type == "F":
            self._reports.end_cancel(number_of(message.get(41)), message.get(11))
        return OutgoingMessage(reports.CANCEL_REJECT, reports.rejected_change(message, order, reason, now))

    def _mass_canceled(self, message: Message, count: int | None, reason: str) -> OutgoingMessage:
        now = time.time_ns()
        return OutgoingMessage(
            reports.MASS_CANCEL_REPORT, reports.mass_canceled(message, count, reason, self.new_id(), now)
        )

    def new_id(self) -> str:
        """An id for what is not in the feed of the account."""
        self._count += 1
        return f"{time.time_ns()}-{self._count}"

    # --- messages that depend on how an order is now -------------------------------------------

    async def look_and_execute(self, message: Message) -> list[OutgoingMessage]:
        """Execute a message that :meth:`take_together` has not taken."""
        if message.is_known and message.type != "H":
            return await self._answer_again(message)
        if message.type == "H":
            return [self.status(await self._told_order(message.get(11)) or pb.OrderResponse(), message)]
        if _is_repeated(message):
            return await self._execute_once(message)
        return await self._execute_alone(message)

    async def _execute_alone(self, message: Message) -> list[OutgoingMessage]:
        """Execute an order or a replacement, unless that would change a term that cannot change."""
        if not self._reports.sent.take(message):
            order = await self._order(message.get(41))
            try:
                # Without an open order, the exchange rejects the replacement.
                if order is not None and order.found:
                    self._reports.sent.check(message, order)
            except ValueError as error:
                await self._until_told()
                return [await self._rejection(message, str(error))]
        return await self.execute([message])

    async def _answer_again(self, message: Message) -> list[OutgoingMessage]:
        """Answer a message that was executed before, unless the client gets its report again."""
        await self._until_told()
        if message.type not in _ANSWERED_BY:
            # The orders that it has cancelled are in the reports.
            return [self._mass_canceled(message, None, "")]
        exec_type, tag = _ANSWERED_BY[message.type]
        if (exec_type, message.get(tag)) in self.heard:
            return []
        order = await self._told_order(message.get(tag))
        if message.type == "G" and (order is None or order.ord_status in ("", "8")):
            order = await self._told_order(message.get(41))
        return [self.status(order or pb.OrderResponse(), message)]

    async def _execute_once(self, message: Message) -> list[OutgoingMessage]:
        """Execute a message that the exchange does not know; tell how the order is that it knows."""
        order, is_remembered = None, True
        for _ in range(_LOOKS):
            order = await self._order(message.get(11))
            # A node of an older program may say 0, which means nothing.
            is_remembered = order is None or bool(order.ord_status) or 0 < order.known_since < _first_sent(message)
            if is_remembered:
                break
        if order is not None and order.ord_status not in ("", "8"):
            return [self.status(await self._told_order(message.get(11)) or order, message)]
        if is_remembered:
            return await self._execute_alone(message)
        text = "the exchange does not remember whether this order was executed; ask for the status of your orders"
        return [OutgoingMessage(BUSINESS_REJECT, business_reject(message, 0, text))]

    async def _order(self, name: str) -> pb.OrderResponse | None:
        """The order with a client id, as far as it is known; None if no order can have it."""
        return await self._reader.order(cl_ord_id=name) if number_of(name) else None

    async def _told_order(self, name: str) -> pb.OrderResponse | None:
        """As :meth:`_order`, when the client has heard of the same trades, which have the prices."""
        order = None
        for _ in range(_LOOKS):
            order = await self._order(name)
            if order is None or not order.cum_qty.strip("0.") or self._has_told(order):
                break
            await self._until_told()
            if self._has_told(order) or self._reports.traded(order.order_id) is None:
                break
        return order

    def _has_told(self, order: pb.OrderResponse) -> bool:
        """Whether the client has heard of the trades of an order, and of no later ones."""
        traded = self._reports.traded(order.order_id)
        return traded is not None and traded.quantity == order.cum_qty

    async def statuses(self, orders: Iterable[pb.OrderResponse]) -> list[OutgoingMessage]:
        """How orders are that were read just now; those that have traded meanwhile are read again."""
        await self._until_told()
        found = []
        for order in orders:
            is_outdated = self._reports.traded(order.order_id) is not None and not self._has_told(order)
            newer = await self._told_order(order.text_id or str(order.cl_ord_id)) if is_outdated else None
            found.append(self.status(newer or order, None))
        return found

    def status(self, order: pb.OrderResponse, request: Message | None) -> OutgoingMessage:
        """How an order is now; its average price is 0 if the reports have not told exactly its trades."""
        traded = self._reports.traded(order.order_id)
        average = traded.average if traded is not None and traded.quantity == order.cum_qty else "0"
        body = reports.order_status(order, request, self._account, average, time.time_ns())
        return OutgoingMessage(reports.EXECUTION_REPORT, body)


def _is_repeated(message: Message) -> bool:
    """Whether an order, or a change of one, may have been executed with another number."""
    return message.type in ("D", "G") and message.get(97) == "Y"


def _first_sent(message: Message) -> int:
    """When a repeated message was sent first, or a little earlier: by this clock, because the client's may be wrong."""
    age = parse_time(message.get(52)) - parse_time(message.get(122) or message.get(60))
    return time.time_ns() - age - _DELAY
