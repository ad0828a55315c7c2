"""Finds the order lists of orders.  The exchange has no lists, so they follow from the two legs of an OCO pair.

Rules of this file.  A list is a stop order and the order with the next id, if both were entered together and the second
names the first as its partner.  The list has the order id of the stop, and the client id with which that was entered.
So only a stop order needs a read to tell whether it is in a list.
"""

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from matchengine.errors import ForbiddenError, GapError
from matchengine.gateways.web.spot.order_answers import OrderList, is_stop
from matchengine.venue.client.complete_reports import state_of
from matchengine.venue.client.order_tracker import client_id
from matchengine.venue.client.packed_pages import page_rows
from matchengine.venue.client.reader import ExchangeReader
from matchengine.venue.typed_records import ReportRow


class _Legs(NamedTuple):
    """The ids of two orders that may form a list."""

    stop_id: int
    limit_id: int


def _possible_legs(order: ReportRow) -> _Legs | None:
    """The legs of the only list to which the order can belong; None if it can belong to none."""
    # A rejected leg names its partner too, but has no id and is in no list.
    if not order.order_id:
        return None
    if order.partner:
        return _Legs(stop_id=order.order_id - 1, limit_id=order.order_id)
    if is_stop(order):
        return _Legs(stop_id=order.order_id, limit_id=order.order_id + 1)
    return None


async def read_lists(
    reader: ExchangeReader, orders: Sequence[ReportRow], beside: Iterable[ReportRow] = ()
) -> dict[int, OrderList]:
    """The lists of some orders, by the ids of their legs.  A leg is read unless it is among them or ``beside``."""
    candidates = {legs for order in orders if (legs := _possible_legs(order))}
    if not candidates:
        return {}
    known = {order.order_id: order for order in (*beside, *orders)}
    lists = {}
    for legs in sorted(candidates):
        stop = known.get(legs.stop_id) or await read_order(reader, legs.stop_id)
        limit = known.get(legs.limit_id) or await read_order(reader, legs.limit_id)
        if stop and limit and (name := await _name_of_list(reader, stop, limit)):
            lists[legs.stop_id] = lists[legs.limit_id] = OrderList(name, stop, limit)
    return lists


async def read_open_lists(reader: ExchangeReader, orders: Sequence[ReportRow]) -> dict[int, OrderList]:
    """The lists of all open orders of a market, by the ids of their legs."""
    return await read_lists(reader, [*filter(may_show_list, orders)], orders)


def may_show_list(order: ReportRow) -> bool:
    """Whether an order has to be looked at among all that are open, or cancelled together.

    A waiting stop without a partner needs no read: the second leg of its list would be among the others.
    """
    return bool(order.partner) or not order.waiting


async def read_order(reader: ExchangeReader, order_id: int) -> ReportRow | None:
    """An order of the reader's account, or None."""
    try:
        found = await reader.order(order_id=order_id)
    except ForbiddenError:  # the order belongs to another account
        return None
    return state_of(found) if found.order_id and found.account == reader.account else None


async def _name_of_list(reader: ExchangeReader, stop: ReportRow, limit: ReportRow) -> str:
    """The client id of the list that two orders are, or ``""``."""
    if not (is_stop(stop) and limit.partner and stop.entry_time == limit.entry_time):
        return ""
    if stop.cl_ord_id != limit.partner:
        try:
            (stop,) = page_rows(await reader.past_reports(order_id=stop.order_id, limit=1))
        except GapError:  # the list is older than the journal, and goes by the present name of its stop
            return client_id(stop)
    return client_id(stop) if stop.cl_ord_id == limit.partner else ""
