"""The open orders of an account.  A full report is complete in itself, so the last one is all there is to keep."""

from typing import Final

from matchengine.exchange.full_reports import ReportType
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.complete_reports import ATTRIBUTES, inherit, state_of
from matchengine.venue.typed_records import ORDER_STATE, ReportRow, row_of
from matchengine.venue.typed_records import client_id as client_id  # noqa: PLC0414
from matchengine.venue.typed_records import is_open as is_open  # noqa: PLC0414

#: A rejected request, the end of a mass cancellation, a bust and a movement of money change no order.
NO_CHANGE: Final = frozenset(
    {ReportType.CANCEL_REJECTED, ReportType.ALL_CANCELED, ReportType.TRADE_CANCEL, ReportType.MOVEMENT}
)


def changes_order(report: ReportRow) -> bool:
    """Whether a report tells how an order stands."""
    return report.exec_type not in NO_CHANGE


class OrderTracker:
    """The last report about each open order of one account: ``open`` has them by order id, the oldest order first."""

    def __init__(self) -> None:
        self.open: dict[int, ReportRow] = {}
        self._by_client_id: dict[str, int] = {}

    def find(self, key: int | str) -> ReportRow | None:
        """The open order with an order id (a number) or a client id (a text)."""
        return self.open.get(key if isinstance(key, int) else self._by_client_id.get(key, 0))

    def add(self, order: pb.OrderResponse) -> None:
        """Take an open order that was read, unless a report has told of it."""
        if order.found and order.order_id not in self.open:
            self.update(state_of(order))

    def update(self, report: ReportRow) -> ReportRow | None:
        """Take the account's next report; returns the one before it, if the order was open."""
        order_id = report.order_id
        before = self.open.get(order_id)
        if report.exec_type in NO_CHANGE:
            return before
        if before is not None and self._by_client_id.get(name := client_id(before)) == order_id:
            del self._by_client_id[name]
        if is_open(report):
            self.open[order_id] = report
            self._by_client_id[client_id(report)] = order_id
        else:
            self.open.pop(order_id, None)
        return before

    def order_after(self, report: pb.Report) -> pb.OrderResponse | None:
        """:meth:`update`, and the order as :meth:`matchengine.ExchangeReader.order` would return it then, if any."""
        if report.exec_type in NO_CHANGE:
            return None
        is_full = bool(report.order_qty)
        if not is_full and (before := self.open.get(report.order_id)) is not None:
            inherit(report, before)
        row = row_of(report)
        self.update(row)
        fields = {field: getattr(report, field) for field in (*ORDER_STATE, *ATTRIBUTES)}
        order = pb.OrderResponse(found=is_open(row), last_report=report if is_full else None, **fields)
        if not report.waiting:
            order.stop_price = order.trail = order.activation_price = ""
            order.take_profit = False
        return order
