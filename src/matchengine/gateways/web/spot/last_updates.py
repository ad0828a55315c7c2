"""Selects orders and lists by the time of their last update, as Binance does.  The journal selects by entry time.

An order that was updated in a period was either entered in it, or is older and has a report in it.  So a period with a
start needs nothing from before that start.
"""

from collections.abc import Awaitable, Callable
from contextlib import aclosing
from functools import partial
from typing import Final

from matchengine.gateways.web.server.call import Call
from matchengine.gateways.web.server.paging import DEFAULT_ROWS, MAX_ROWS, period, skips_expired
from matchengine.gateways.web.server.server import Server
from matchengine.gateways.web.spot.order_answers import OrderList
from matchengine.gateways.web.spot.order_lists import read_lists
from matchengine.gateways.web.spot.spot import Spot
from matchengine.venue.client.journal_queries import MAX_PAGE_ROWS
from matchengine.venue.client.packed_pages import page_rows
from matchengine.venue.typed_records import ReportRow

#: Returns the rows of the response that some orders give, by their ids.
type _Selector[T] = Callable[[list[ReportRow]], Awaitable[dict[int, T]]]

#: Orders that are read beyond the limit, because some have been updated after the period.
_SPARE_ORDERS: Final = 200


def selects_by_update(spot: Spot, call: Call) -> bool:
    """Whether the request has a period, and that refers to last updates."""
    return spot.as_binance and call.parameters.has_any({"startTime", "endTime"})


class LastUpdates:
    """Reads the first rows of a request's period, or its last rows if it has no start; in one market or in all."""

    def __init__(self, server: Server, call: Call, symbol: str = "") -> None:
        self._server = server
        self._reader = reader = server.reader_of(call)
        self._since, self._until = period(call.parameters, server.clock)
        self._limit = call.parameters.limit(DEFAULT_ROWS, MAX_ROWS)
        self._page_rows = self._limit + _SPARE_ORDERS
        skips = skips_expired(server, call)
        self._orders = partial(reader.past_orders, symbol=symbol, until=self._until, packed=True, skip_expired=skips)
        self._reports = partial(reader.past_reports, symbol=symbol, until=self._until, packed=True, skip_expired=skips)

    async def orders(self) -> list[ReportRow]:
        """The orders, by their ids."""

        async def select(orders: list[ReportRow]) -> dict[int, ReportRow]:
            return {order.order_id: order for order in orders if self._is_in_period(order.exchange_time)}

        return await self._read(select)

    async def lists(self) -> list[OrderList]:
        """The order lists, by their ids."""

        async def select(orders: list[ReportRow]) -> dict[int, OrderList]:
            # The second leg tells that there is a list, but an older list may have changed only in its stop.
            legs = [order for order in orders if order.partner or not self._is_in_period(order.entry_time)]
            lists = await read_lists(self._reader, legs, orders)
            return {each.id: each for each in lists.values() if self._is_in_period(each.update_time)}

        return await self._read(select)

    def _is_in_period(self, time: int) -> bool:
        return time >= (self._since or 0) and (self._until is None or time < self._until)

    async def _read[T](self, select: _Selector[T]) -> list[T]:
        if self._since is None:
            return _by_id(await self._last(select))[-self._limit :]
        return _by_id(await self._first(select))[: self._limit]

    async def _first[T](self, select: _Selector[T]) -> dict[int, T]:
        rows = await select(await self._older_orders())
        async with aclosing(self._reader.pages(self._orders, since=self._since, limit=self._page_rows)) as pages:
            async for page in pages:
                rows |= await select(page_rows(page))
                if len(rows) >= self._limit:
                    break
        return rows

    async def _older_orders(self) -> list[ReportRow]:
        """The present state of the orders that were entered before the period, and have a report in it."""
        first_entered = page_rows(await self._orders(since=self._since, limit=1))
        before = first_entered[0].order_id if first_entered else 0
        order_ids = set[int]()
        async for page in self._reader.pages(self._reports, since=self._since, before_order_id=before):
            of_orders = (report for report in page_rows(page) if report.order_id)
            order_ids.update(report.order_id for report in of_orders if not self._is_in_period(report.entry_time))
        pages = await self._server.read_each([*order_ids], lambda order_id: self._orders(order_id=order_id))
        return [order for page in pages for order in page_rows(page)]

    async def _last[T](self, select: _Selector[T]) -> dict[int, T]:
        for size in (self._page_rows, MAX_PAGE_ROWS):
            orders = page_rows(await self._orders(newest=True, limit=size))
            rows = await select(orders)
            if len(orders) < size or len(rows) >= self._limit:
                return rows
        # The newest orders come in one page only, so earlier ones have to be read from the beginning.
        async for page in self._reader.pages(self._orders):
            rows |= await select(page_rows(page))
        return rows


def _by_id[T](rows: dict[int, T]) -> list[T]:
    return [rows[each] for each in sorted(rows)]
