"""An account's orders as the client of a session has heard of them.

A report of the exchange has only a part of what an ExecutionReport must have.  It lacks the terms of the order, its
average price and, when the order ends, its quantity.
"""

from __future__ import annotations

from decimal import Decimal, localcontext
from typing import Final

import msgspec

from matchengine.gateways.fix.order_terms import NO_ORDER, FixTerms, reported_terms
from matchengine.gateways.fix.orders import is_zero
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.typed_records import AnyReport

#: ExecType (150).
NEW: Final = "0"
#: The exchange's code for a stop order that becomes active, which FIX 4.4 does not have.
TRIGGERED: Final = "L"
#: When it is new, replaced or triggered, an order comes to the book and takes what it meets there.
_ENTRIES: Final = frozenset({NEW, "5", TRIGGERED})
#: OrdStatus (39).  An order that is not known counts as rejected.
_FILLED: Final = "2"
REJECTED: Final = "8"
#: An average price seldom ends by itself.  It has so many decimals, or two more than the prices.
_AVERAGE_DECIMALS: Final = 10
#: Digits of a price times a quantity; Decimal would round to 28.
_DIGITS: Final = 100
#: So many names of orders that have traded and ended are remembered, and up to twice as many; and as many of others.
_MOST_ENDED: Final = 1_000


class TrackedOrder(msgspec.Struct, gc=False):
    """An order in the values of FIX.  ``terms`` has at least OrderID, Symbol and Side."""

    order_id: int
    name: str
    terms: FixTerms
    status: str = REJECTED
    price: str = ""
    #: Empty if only the end of the order is known.
    quantity: str = ""
    leaves: str = "0"
    traded: str = "0"
    #: 0 if not all trades are known.
    average: str = "0"
    #: The sum of price times quantity, if all trades are known.
    notional: Decimal | None = None
    #: The log entry and the command by which the order has come to the book last.
    entry: tuple[int, int] | None = None

    @classmethod
    def of(cls, order: pb.OrderResponse) -> TrackedOrder:
        """An order as a node reports it."""
        terms = {37: str(order.order_id or NO_ORDER), 55: order.symbol, 54: str(order.side)}
        tracked = cls(order.order_id, name_of(order), terms | lasting_terms(order))
        tracked.move_to(order.ord_status or REJECTED, order.price, order.leaves_qty or "0", order.cum_qty or "0")
        return tracked

    @property
    def is_open(self) -> bool:
        """Whether the order can still trade."""
        return not is_zero(self.leaves)

    def move_to(self, status: str, price: str, leaves: str, traded: str) -> None:
        """Take the next state.  An order that is cancelled or expires keeps its quantity."""
        self.status, self.price, self.leaves, self.traded = status, price, leaves, traded
        if status == _FILLED:
            self.quantity = traded
        elif not is_zero(leaves):
            self.quantity = leaves if is_zero(traded) else _sum(leaves, traded)

    def count(self, price: str, quantity: str) -> None:
        """Add the trade that has led to the present state."""
        is_first = quantity == self.traded
        # Most orders trade once.
        if is_first and self.status == _FILLED:
            self.average = price
        elif is_first or self.notional is not None:
            with localcontext(prec=_DIGITS):
                self.notional = Decimal(price) * Decimal(quantity) + (0 if is_first else self.notional or 0)
            self.average = average_price(self.notional, self.traded)


class _Ended:
    """The last orders that have ended, by their ids and names."""

    def __init__(self) -> None:
        self._newer: dict[int | str, TrackedOrder] = {}
        self._older: dict[int | str, TrackedOrder] = {}

    def add(self, name: str, order: TrackedOrder) -> None:
        if len(self._newer) >= 2 * _MOST_ENDED:
            self._older, self._newer = self._newer, {}
        self._newer[name] = self._newer[order.order_id] = order

    def discard(self, name: str) -> None:
        self._newer.pop(name, None)
        self._older.pop(name, None)

    def get(self, key: int | str) -> TrackedOrder | None:
        return self._newer.get(key) or self._older.get(key)


class OrderTracker:
    """Has all open orders, and the last ones that have ended."""

    def __init__(self) -> None:
        self.forget()

    def forget(self) -> None:
        """Begin anew, because some reports were missed or come again."""
        self.open: dict[int, TrackedOrder] = {}
        self.by_name: dict[str, TrackedOrder] = {}
        # Many cancellations must not push out the few average prices, which no node can report.
        self._traded, self._untraded = _Ended(), _Ended()

    def find(self, key: int | str) -> TrackedOrder | None:
        """The order with an id, or the newest one with a ClOrdID, which may be that of the request to cancel it."""
        found = self.open.get(key) if isinstance(key, int) else self.by_name.get(key)
        ended = filter(None, (self._traded.get(key), self._untraded.get(key)))
        return found or max(ended, key=lambda order: order.order_id, default=None)

    def learn(self, order: pb.OrderResponse) -> None:
        """Note an open order that was read, or only its terms if there were reports about it."""
        if order.order_id in self.open:
            self.open[order.order_id].terms |= lasting_terms(order)
        else:
            self.open[order.order_id] = self.by_name[name_of(order)] = TrackedOrder.of(order)

    def update(self, report: AnyReport, name: str, terms: FixTerms | None = None, canceler: str = "") -> TrackedOrder:
        """The order after the next report, in which it has ``name``.

        A new order gets ``terms``.  ``canceler`` is the ClOrdID of the request that has cancelled it.
        """
        order_id = report.order_id
        order = self.open.get(order_id)
        if order is None:
            identity = {37: str(order_id), 55: report.symbol, 54: str(report.side)}
            order = self.open[order_id] = TrackedOrder(order_id, name, identity)
        if report.exec_type == NEW and terms:
            order.terms |= terms
        if report.exec_type in _ENTRIES:
            order.entry = report.index, report.command
        order.move_to(report.ord_status, report.price, report.leaves_qty, report.cum_qty)
        if report.last_qty:
            order.count(report.last_px, report.last_qty)
        if self.by_name.get(order.name) is order:
            del self.by_name[order.name]
        if order.name != name:
            # An older order with the name must not be taken for this one, which lives on.
            self._traded.discard(order.name)
            self._untraded.discard(order.name)
            order.name = name
        if order.is_open:
            self.by_name[name] = order
        else:
            del self.open[order_id]
            ended = self._untraded if is_zero(order.traded) else self._traded
            ended.add(name, order)
            if canceler:
                ended.add(canceler, order)
        return order


def name_of(order: AnyReport | pb.OrderResponse) -> str:
    """ClOrdID (11)."""
    return order.text_id or str(order.cl_ord_id)


def lasting_terms(order: pb.OrderResponse) -> FixTerms:
    """The terms that a node reports, but for the stop price of a trailing stop, which moves without a report."""
    return {tag: value for tag, value in reported_terms(order).items() if not (tag == 99 and order.trail)}


def average_price(notional: Decimal, quantity: str) -> str:
    """The price at which a quantity above 0 is worth ``notional``, which has the decimals of both."""
    price_decimals = len(f"{notional:f}".partition(".")[2]) - len(quantity.partition(".")[2])
    with localcontext(prec=_DIGITS):
        return f"{round(notional / Decimal(quantity), max(_AVERAGE_DECIMALS, price_decimals + 2)).normalize():f}"


def _sum(first: str, second: str) -> str:
    with localcontext(prec=_DIGITS):
        return f"{Decimal(first) + Decimal(second):f}"
