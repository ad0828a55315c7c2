"""Translates reports of the exchange to the fields of FIX messages."""

from __future__ import annotations

from decimal import Decimal, localcontext
from functools import lru_cache
from typing import Final, TypeAlias

import msgspec

from matchengine.fix.codec import Message
from matchengine.fix.order_terms import SentTerms, told_terms
from matchengine.fix.times import format_time
from matchengine.typed_records import AnyReport
from matchengine.v1 import exchange_pb2 as pb

Body: TypeAlias = list[tuple[int, str | int]]

EXECUTION_REPORT: Final = "8"
CANCEL_REJECT: Final = "9"
MASS_CANCEL_REPORT: Final = "r"

#: exec_type of a report that is not about one order.
MASS_CANCELED: Final = "r"
#: ExecType (150).
_CANCELED: Final = "4"
_RESTATED: Final = "D"
_TRADE: Final = "F"
_STATUS: Final = "I"
#: The exchange's code for a stop order that becomes active, which FIX 4.4 does not have.
_TRIGGERED: Final = "L"
#: ExecRestatementReason (378) of restated and of triggered orders: market option, other.
_RESTATEMENTS: Final = {_RESTATED: 8, _TRIGGERED: 99}

#: OrdRejReason (103) and CxlRejReason (102); 99 is any other.
_ORDER_REASONS: Final = {
    "UNKNOWN_INSTRUMENT": 1,
    "INSTRUMENT_DELISTED": 1,
    "NOT_IN_THIS_PHASE": 2,
    "DUPLICATE_CL_ORD_ID": 6,
}
_CANCEL_REASONS: Final = {"UNKNOWN_ORDER": 1, "DUPLICATE_CL_ORD_ID": 6}
_TOO_LATE: Final = 0
_OTHER: Final = 99
#: MassCancelRejectReason (532); any other is 0, "not supported".  Clients reject 99, as the field is one character.
_MASS_CANCEL_REASONS: Final = {"UNKNOWN_INSTRUMENT": 1, "INSTRUMENT_DELISTED": 1}

#: Of an average price, which seldom ends by itself.
_AVERAGE_DECIMALS: Final = 10
#: So many orders that have ended are remembered, and up to twice as many.
_MOST_ENDED: Final = 1_000


class Traded(msgspec.Struct, frozen=True, gc=False):
    """The quantity that an order has traded, and the average price of that."""

    quantity: str
    average: str


class OrderReports:
    """Makes ExecutionReports of the reports about an account's orders, in their order."""

    def __init__(self) -> None:
        #: What the open orders have traded, by the exchange's id: the quantity, and the sum of price times quantity.
        self._amounts: dict[int, tuple[str, Decimal]] = {}
        #: What the last orders had traded when they ended, and those before them.
        self._ended: dict[int, Traded] = {}
        self._ended_before: dict[int, Traded] = {}
        #: The ClOrdIDs of cancel requests that are under way, oldest first, by the number of the order's client id.
        self.cancels: dict[int, list[str]] = {}
        #: Reports tell when these are outdated.
        self.sent = SentTerms()

    def packed(self, report: AnyReport, position: int) -> str:
        """The packed fields of an ExecutionReport for the report at a position of the account's feed.

        There is none for the end of a mass cancellation, which is told by its answer.
        """
        # Written as one text, because the gateway makes more of these than of everything else together.  Each field of
        # a typed report is read once, because that makes a new object each time.
        kind, order_id, leaves, traded = report.exec_type, report.order_id, report.leaves_qty, report.cum_qty
        if kind == MASS_CANCELED:
            return ""
        status, price, name = report.ord_status, report.price, report.text_id or str(report.cl_ord_id)
        id_ending, time = _times(report.exchange_time)
        is_over = not leaves.strip("0.")
        has_traded = traded.strip("0.")
        if is_over:
            self.sent.forget(name)
        names = self._names(report, name) if report.orig_cl_ord_id else name
        more = ""
        if not is_over or status == "2":
            quantity = leaves if not has_traded else traded if is_over else _sum(leaves, traded)
            more = f"38={quantity}\x01"
        if price:
            more += f"44={price}\x01"
        if kind == _TRADE:
            last_qty, last_px = report.last_qty, report.last_px
            more += f"32={last_qty}\x0131={last_px}\x01527={report.trade_id}\x01"
            # Most orders trade once.
            if is_over and last_qty == traded:
                average = last_px
                self._keep(order_id, Traded(traded, average))
            else:
                average = self._next_average(report, is_over=is_over)
        else:
            average = self._next_average(report, is_over=is_over) if has_traded else "0"
            if kind in _RESTATEMENTS:
                more += f"378={_RESTATEMENTS[kind]}\x01"
                kind = _RESTATED
        if report.reason:
            more += f"58={report.reason}\x01"
        return (
            f"37={order_id}\x0117={position}{id_ending}\x01150={kind}\x0139={status}\x0111={names}\x01"
            f"1={report.account}\x0155={report.symbol}\x0154={report.side}\x01{more}"
            f"151={leaves}\x0114={traded}\x016={average}\x0160={time}\x01"
        )

    def _next_average(self, report: AnyReport, *, is_over: bool) -> str:
        """The average price after a report."""
        if report.exec_type == _TRADE:
            self.count(report)
        traded = self.traded(report.order_id)
        if traded is None:
            return "0"
        if is_over:
            self._amounts.pop(report.order_id, None)
            self._keep(report.order_id, traded)
        return traded.average

    def _keep(self, order_id: int, traded: Traded) -> None:
        """Remember for a while what an order has traded that has ended: its client may ask for its status."""
        if len(self._ended) >= _MOST_ENDED:
            self._ended_before, self._ended = self._ended, {}
        self._ended[order_id] = traded

    def _names(self, report: AnyReport, name: str) -> str:
        """ClOrdID and the field of OrigClOrdID, if there is one, for a report about a request that has a target.

        A cancellation has the id of its request, if this session has sent it.  One without a target is due to something
        else: a mass cancellation, or the order itself.
        """
        if report.exec_type == _CANCELED and report.cl_ord_id in self.cancels:
            request = self.cancels[report.cl_ord_id][0]
            self.end_cancel(report.cl_ord_id, request)
            return f"{request}\x0141={name}"
        original = report.orig_cl_ord_id
        if original != report.cl_ord_id:
            old_name = report.orig_text_id or str(original)
            self.sent.forget(old_name)
            return f"{name}\x0141={old_name}"
        return name

    def end_cancel(self, order: int, request: str) -> None:
        """Forget a cancel request, if it is under way; ``order`` is the number of the order's client id."""
        requests = self.cancels.get(order, [])
        if request in requests:
            requests.remove(request)
            if not requests:
                del self.cancels[order]

    def count(self, report: AnyReport) -> None:
        """Add a trade to what its order has traded, unless the first ones are not known."""
        _, before = self._amounts.get(report.order_id, ("", None))
        if before is not None or report.cum_qty == report.last_qty:
            with localcontext(prec=60):
                amount = (before or 0) + Decimal(report.last_px) * Decimal(report.last_qty)
            self._amounts[report.order_id] = report.cum_qty, amount

    def traded(self, order_id: int) -> Traded | None:
        """What an order has traded in the reports so far; None if it has not, or if not all of its trades are known."""
        if order_id not in self._amounts:
            return self._ended.get(order_id) or self._ended_before.get(order_id)
        quantity, amount = self._amounts[order_id]
        return Traded(quantity, average_price(amount, quantity))

    def forget(self) -> None:
        """Forget what is known of the orders, because some reports were missed."""
        for known in (self._amounts, self._ended, self._ended_before, self.sent):
            known.clear()


def average_price(amount: Decimal, quantity: str) -> str:
    """The price at which a quantity above 0 is worth ``amount``."""
    # The highest price has 19 digits, to which the decimals come: more than Decimal takes by default.
    with localcontext(prec=60):
        return f"{round(amount / Decimal(quantity), _AVERAGE_DECIMALS).normalize():f}"


def exec_id(report: AnyReport, position: int) -> str:
    """ExecID (17): the same from every gateway, and never given twice.

    A cluster that was restored from a backup gives positions a second time, but at another time.
    """
    return f"{position}{_times(report.exchange_time)[0]}"


# All reports of a batch have the same time.
@lru_cache(maxsize=64)
def _times(exchange_time: int) -> tuple[str, str]:
    """The end of an ExecID, and TransactTime (60)."""
    return f"-{exchange_time}", format_time(exchange_time)


def rejected_order(message: Message, account: int, reason: str, exec_id: str, now: int) -> Body:
    """The ExecutionReport for a new order that was rejected."""
    return [
        (37, "NONE"),
        (17, exec_id),
        (150, "8"),
        (39, "8"),
        (11, message.get(11)),
        (1, account),
        (55, message.get(55)),
        (54, message.get(54)),
        *([(38, message.get(38))] if message.get(38) else []),
        (103, _ORDER_REASONS.get(reason, _OTHER)),
        (58, reason),
        (151, 0),
        (14, 0),
        (6, 0),
        (60, format_time(now)),
    ]


def rejected_change(message: Message, order: pb.OrderResponse | None, reason: str, now: int) -> Body:
    """The OrderCancelReject for a cancel or replace request; ``order`` is the one that it meant, as it is now."""
    status = _status_of(order) if order is not None else "8"
    code = _CANCEL_REASONS.get(reason, _OTHER)
    # An open order is unknown to a request that names another instrument.
    if reason == "UNKNOWN_ORDER" and status != "8" and not (order and order.found):
        code = _TOO_LATE
    return [
        (37, order.order_id if order is not None and order.order_id else "NONE"),
        (11, message.get(11)),
        (41, message.get(41)),
        (39, status),
        (434, 1 if message.type == "F" else 2),
        (102, code),
        (58, reason),
        (60, format_time(now)),
    ]


def mass_canceled(message: Message, count: int | None, reason: str, exec_id: str, now: int) -> Body:
    """The OrderMassCancelReport, without a count if that is not known; with a ``reason``, the request was rejected."""
    rejection: Body = [(532, _MASS_CANCEL_REASONS.get(reason, 0)), (58, reason)]
    return [
        (37, exec_id),
        (11, message.get(11)),
        (530, message.get(530)),
        (531, "0" if reason else message.get(530)),
        *(rejection if reason else [] if count is None else [(533, count)]),
        *((tag, message.get(tag)) for tag in (55, 54) if message.get(tag)),
        (60, format_time(now)),
    ]


def order_status(order: pb.OrderResponse, request: Message | None, account: int, average: str, now: int) -> Body:
    """The ExecutionReport with the state of an order, without a new event; an answer if there is a ``request``."""
    status = _status_of(order)
    name = request.get(11) if request is not None else order.text_id or str(order.cl_ord_id)
    symbol = order.symbol or (request.get(55) if request is not None else "")
    side = order.side or (request.get(54) if request is not None else "")
    body: Body = [(37, order.order_id or "NONE"), (17, 0), (150, _STATUS), (39, status), (11, name)]
    body += [(1, account), (55, symbol), (54, side)]
    if request is not None:
        # A request to change an order has an id of its own.
        body += [(tag, request.get(tag)) for tag in (41, 790) if request.get(tag)]
    if order.found:
        body += [(38, _sum(order.leaves_qty, order.cum_qty)), *told_terms(order).items()]
    if order.price:
        body.append((44, order.price))
    if status == "8":
        body.append((58, order.reason or "the exchange does not know this order"))
    return [*body, (151, order.leaves_qty or 0), (14, order.cum_qty or 0), (6, average), (60, format_time(now))]


def no_order(request: Message, now: int) -> Body:
    """The ExecutionReport which says that no order is open.  Without a side in the request, it has "undisclosed"."""
    body: Body = [(37, "NONE"), (17, 0), (150, _STATUS), (39, "8"), (55, request.get(55) or "[N/A]")]
    return [*body, (54, request.get(54) or 7), (151, 0), (14, 0), (6, 0), (60, format_time(now))]


def _status_of(order: pb.OrderResponse) -> str:
    """OrdStatus (39); an order that is not known counts as rejected."""
    return order.ord_status or "8"


def _sum(first: str, second: str) -> str:
    with localcontext(prec=60):
        return str(Decimal(first) + Decimal(second))
