"""The orders and fills of an account, added up from the reports of the exchange.

Reports do not tell an order's type or its time in force.  The query of an open order tells its terms, and the answer
to a new order has what the caller has sent.  Otherwise both follow from the reports, as far as possible.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from decimal import Decimal
from typing import Final

import msgspec

from matchengine.gateways.web.numbers import ZERO, amount, milliseconds, plain, total
from matchengine.gateways.web.order_requests import SELF_TRADES, TIMES_IN_FORCE
from matchengine.v1 import exchange_pb2 as pb

#: So many of an account's finished orders and fills are kept.
MOST_KEPT: Final = 10_000

_SIDES: Final = {pb.SIDE_BUY: "BUY", pb.SIDE_SELL: "SELL"}
_TIMES_IN_FORCE: Final = {value: name for name, value in TIMES_IN_FORCE.items()}
_SELF_TRADES: Final = {value: name for name, value in SELF_TRADES.items()}
_STATUSES: Final = {
    "0": "NEW",
    "1": "PARTIALLY_FILLED",
    "2": "FILLED",
    "4": "CANCELED",
    "8": "REJECTED",
    "C": "EXPIRED",
}
#: Orders that the exchange cancels by itself are expired for Binance.
_EXPIRED: Final = {
    "IOC_REMAINDER": "EXPIRED",
    "MARKET_REMAINDER": "EXPIRED",
    "FOK_UNFILLED": "EXPIRED",
    "MIN_QUANTITY_UNFILLED": "EXPIRED",
    "BEYOND_COLLAR": "EXPIRED",
    "BEYOND_BAND": "EXPIRED",
    "AMOUNT_OUT_OF_LIMITS": "EXPIRED",
    "AUCTION_REMAINDER": "EXPIRED",
    "SELF_TRADE_PREVENTED": "EXPIRED_IN_MATCH",
}
_OPEN: Final = frozenset(("NEW", "PARTIALLY_FILLED"))
#: With these an order comes to the book: trades of the same command are its own doing.
_ENTRIES: Final = frozenset("05L")
_TRADE: Final = "F"


def client_id(report: pb.Report | pb.OrderResponse) -> str:
    """The client order id as its owner wrote it; the number if the exchange has forgotten the text."""
    return report.text_id or str(report.cl_ord_id)


def _status(told: pb.Report | pb.OrderResponse) -> str:
    status = _STATUSES.get(told.ord_status, "NEW")
    # Some of these reasons also reject an order, or only make it smaller.
    return _EXPIRED.get(told.reason, status) if status == "CANCELED" else status


class Fill(msgspec.Struct, frozen=True):
    """A trade of one of the account's orders."""

    trade_id: int
    order_id: int
    symbol: str
    is_buyer: bool
    is_maker: bool
    price: str
    quantity: str
    time_ms: int


class Order(msgspec.Struct):
    """An order.  ``amount`` is what has been paid for ``executed``, None if some of its trades are not known."""

    order_id: int
    client_id: str
    symbol: str
    side: str
    price: str = ""
    stop_price: str = ""
    quantity: str = "0"
    executed: str = "0"
    amount: Decimal | None = ZERO
    status: str = "NEW"
    kind: str = ""
    time_in_force: str = "GTC"
    good_till_ms: int = 0
    iceberg_quantity: str = ""
    trail: str = ""
    self_trade: str = "NONE"
    created_ms: int = 0
    updated_ms: int = 0
    #: The command with which it came to the book: entry and place.
    entry: tuple[int, int] = (-1, -1)

    @property
    def is_open(self) -> bool:
        """Whether the order can still trade."""
        return self.status in _OPEN

    @property
    def type(self) -> str:
        """The order type that was sent or, if that is not known, the one that its prices suggest."""
        if self.kind:
            return self.kind
        if self.stop_price:
            return "STOP_LOSS_LIMIT" if self.price else "STOP_LOSS"
        return "LIMIT" if self.price else "MARKET"

    def apply(self, report: pb.Report) -> Fill | None:
        """Apply the next report about the order; returns the fill if it was a trade."""
        time_ms = milliseconds(report.exchange_time)
        traded = Decimal(report.last_qty) if report.exec_type == _TRADE else ZERO
        if total(Decimal(self.executed), traded) != Decimal(report.cum_qty or 0):
            # Trades between the last report and this one are missing, because all nodes have forgotten them.
            self.amount = None
        self.client_id, self.price, self.executed = client_id(report), report.price, report.cum_qty or "0"
        self.created_ms = self.created_ms or time_ms
        self.updated_ms = time_ms
        self.status = _status(report)
        if self.is_open:
            self.quantity = plain(total(Decimal(report.leaves_qty), Decimal(report.cum_qty)))
        if report.exec_type in _ENTRIES:
            self.entry = (report.index, report.command)
        return self._trade(report, time_ms) if report.exec_type == _TRADE else None

    def _trade(self, report: pb.Report, time_ms: int) -> Fill:
        if self.amount is not None:
            self.amount = amount(report.last_px, report.last_qty, self.amount)
        return Fill(
            trade_id=report.trade_id,
            order_id=report.order_id,
            symbol=report.symbol,
            is_buyer=report.side == pb.SIDE_BUY,
            is_maker=bool(report.reason) or self.entry != (report.index, report.command),
            price=report.last_px,
            quantity=report.last_qty,
            time_ms=time_ms,
        )


def first_seen(report: pb.Report) -> Order:
    """An order whose first known report is this one, which is still to be applied."""
    quantity = plain(total(Decimal(report.leaves_qty or 0), Decimal(report.cum_qty or 0)))
    side = _SIDES.get(report.side, "")
    return Order(report.order_id, client_id(report), report.symbol, side, quantity=quantity)


def changed_unseen(report: pb.Report) -> Order:
    """An order of which nothing is known but the report that it was cancelled or changed."""
    order = first_seen(report)
    order.amount = None
    return order


def found_order(found: pb.OrderResponse, known: Order | None) -> Order:
    """An order as the exchange has it now, with what ``known`` adds."""
    cum, leaves = Decimal(found.cum_qty or 0), Decimal(found.leaves_qty or 0)
    order = Order(
        order_id=found.order_id,
        client_id=client_id(found),
        symbol=found.symbol,
        side=_SIDES.get(found.side, ""),
        price=found.price,
        stop_price=found.stop_price,
        quantity=plain(total(leaves, cum)),
        executed=found.cum_qty,
        amount=None if cum else ZERO,
        status=_status(found),
        # Neither an order that has ended nor a node of an older program tells its terms.
        time_in_force=_TIMES_IN_FORCE.get(found.time_in_force, "GTC"),
        good_till_ms=milliseconds(found.expire_time) if found.time_in_force == pb.TIME_IN_FORCE_GTD else 0,
        iceberg_quantity=found.display_quantity,
        trail=found.trail,
        self_trade=_SELF_TRADES[found.self_trade],
        # An order that follows the book may have no price.
        kind="LIMIT" if found.peg else "",
    )
    if known is not None:
        order.created_ms, order.updated_ms = known.created_ms, known.updated_ms
        if Decimal(known.executed) == cum:
            order.amount = known.amount
        if not order.is_open:
            order.quantity = known.quantity
    return order


def answered(reports: Sequence[pb.Report], exchange_time: int) -> tuple[Order, list[Fill]]:
    """The order of an accepted command whose answer has these reports, and its fills.

    An answer also has the reports of the orders with which it has traded.
    """
    order, fills = first_seen(reports[0]), []
    for report in reports:
        if report.order_id == order.order_id:
            report.exchange_time = exchange_time
            fill = order.apply(report)
            fills += [fill] if fill else []
    return order, fills


class Journal:
    """The orders and fills of one account, from its reports in their order."""

    def __init__(self) -> None:
        self.orders: dict[int, Order] = {}
        self.fills: deque[Fill] = deque(maxlen=MOST_KEPT)
        self._finished: deque[int] = deque()

    def add(self, report: pb.Report) -> Order:
        """Add the next report; returns its order as it is now, which the next one changes."""
        order = self.orders.get(report.order_id)
        if order is None:
            order = self.orders[report.order_id] = first_seen(report)
        fill = order.apply(report)
        if fill is not None:
            self.fills.append(fill)
        if not order.is_open:
            self._finish(order.order_id)
        return order

    def note_gap(self) -> None:
        """Keep only the latest open orders: any may have ended in the gap, and would then stay for ever."""
        for order_id in [number for number, order in self.orders.items() if order.is_open][:-MOST_KEPT]:
            del self.orders[order_id]

    def _finish(self, order_id: int) -> None:
        self._finished.append(order_id)
        if len(self._finished) > MOST_KEPT:
            self.orders.pop(self._finished.popleft(), None)
