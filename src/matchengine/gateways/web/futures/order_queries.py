"""Methods that read an account's orders in contracts, and its conditional orders."""

from functools import partial
from itertools import pairwise
from typing import Any, Final

from matchengine.gateways.web.futures import order_answers as answers
from matchengine.gateways.web.futures.futures import Futures
from matchengine.gateways.web.futures.history import chosen_symbol, read_history
from matchengine.gateways.web.futures.order_answers import is_conditional, terms_of
from matchengine.gateways.web.futures.order_requests import conditional_target, order_target
from matchengine.gateways.web.market.markets import PERPETUAL
from matchengine.gateways.web.server.api_errors import NO_SUCH_ORDER
from matchengine.gateways.web.server.binance_ids import exchange_order_id
from matchengine.gateways.web.server.call import Call
from matchengine.gateways.web.server.long_lists import list_in_parts
from matchengine.gateways.web.server.paging import (
    first_id,
    in_time,
    not_known,
    past_orders_of_kind,
    period,
    skips_expired,
)
from matchengine.v1.journal_pb2 import ORDER_KIND_CONDITIONAL, ORDER_KIND_LIQUIDATION
from matchengine.venue.client.complete_reports import state_of
from matchengine.venue.client.order_checks import find_order
from matchengine.venue.client.packed_pages import each_open_row, page_rows
from matchengine.venue.client.reader import ExchangeReader
from matchengine.venue.typed_records import ReportRow, ReportType, is_open

_IS_LIQUIDATION: Final = {"LIQUIDATION": True, "ADL": False}


def _is_of_book(order: ReportRow) -> bool:
    """Whether a report is that of an order which Binance lists among the ordinary ones."""
    return bool(order.order_id) and not is_conditional(order) and answers.is_recorded(order)


async def _read(reader: ExchangeReader, order_id: int) -> ReportRow | None:
    found = await find_order(reader, "", order_id, "")
    return state_of(found) if found.order_id else None


async def _book_order(futures: Futures, call: Call) -> ReportRow:
    target = order_target(call.parameters)
    await futures.market_data.listed(call.parameters.text("symbol"))
    found = await find_order(futures.server.reader_of(call), *target)
    order = state_of(found)
    if not _is_of_book(order):
        raise await not_known(futures.server, call, target, found, "an order in the book")
    return order


async def _open_orders(futures: Futures, call: Call) -> list[ReportRow]:
    symbol = await chosen_symbol(futures, call)
    pages = [page async for page in futures.server.reader_of(call).order_pages(packed=True, symbol=symbol)]
    of_futures = (order for page in pages for order in each_open_row(page) if order.futures is not None)
    return await list_in_parts(order for order in of_futures if order.symbol.endswith(PERPETUAL))


# --- orders in the book --------------------------------------------------------------------


async def status(futures: Futures, call: Call) -> dict[str, Any]:
    """An order, open or not."""
    return answers.queried(await _book_order(futures, call))


async def open_order(futures: Futures, call: Call) -> dict[str, Any]:
    """An order that is open."""
    order = await _book_order(futures, call)
    if not is_open(order):
        raise order_target(call.parameters).not_there(NO_SUCH_ORDER, "an open order")
    return answers.queried(order)


async def open_orders(futures: Futures, call: Call) -> list[dict[str, Any]]:
    """The account's orders in one book or in all."""
    orders = await _open_orders(futures, call)
    return await list_in_parts(answers.queried(order) for order in orders if not is_conditional(order))


async def all_orders(futures: Futures, call: Call) -> list[dict[str, Any]]:
    """The orders and liquidations in one contract or in all, from an id or a time on, or the latest."""
    first = first_id(call.parameters, "orderId")
    symbol = await chosen_symbol(futures, call)
    if not symbol:
        # The id may be that of an order in the contract with large ids.
        first = exchange_order_id(first)
    query = partial(futures.server.reader_of(call).past_orders, symbol=symbol, first_order_id=first)

    def rows_of(order: ReportRow) -> list[ReportRow]:
        return [order] if _is_of_book(order) and order.symbol.endswith(PERPETUAL) else []

    orders = await read_history(futures, call, query, rows_of, first=first, is_bounded=True)
    return await list_in_parts(map(answers.past, orders))


async def liquidations(futures: Futures, call: Call) -> list[dict[str, Any]]:
    """The orders with which positions of the account were liquidated.  No position is ever deleveraged."""
    parameters = call.parameters
    wants_any = not parameters.has("autoCloseType") or parameters.choice("autoCloseType", _IS_LIQUIDATION)
    symbol = await chosen_symbol(futures, call)
    query = partial(past_orders_of_kind, futures.server.reader_of(call), ORDER_KIND_LIQUIDATION, symbol=symbol)

    def rows_of(order: ReportRow) -> list[dict[str, Any]]:
        return [answers.past(order)] if wants_any and terms_of(order).liquidation else []

    return await read_history(futures, call, query, rows_of, limit=parameters.limit(50, 100))


async def amendments(futures: Futures, call: Call) -> list[dict[str, Any]]:
    """The changes of an order that the account has asked for, the oldest first."""
    order = await _book_order(futures, call)
    reader = futures.server.reader_of(call)
    async with in_time():
        pages = reader.pages(
            reader.past_reports, order_id=order.order_id, skip_expired=skips_expired(futures.server, call)
        )
        reports = [report async for page in pages for report in page_rows(page)]
    since, until = period(call.parameters, futures.server.clock)
    rows = []
    count = 0
    for before, after in pairwise(reports):
        # The exchange gives a reason when it cuts an order by itself.
        if after.exec_type != ReportType.REPLACED or after.reason:
            continue
        count += 1
        is_in_period = after.exchange_time >= (since or 0) and (until is None or after.exchange_time < until)
        if is_in_period:
            rows.append(answers.amendment(before, after, count))
    limit = call.parameters.limit(50, 100)
    return rows[-limit:] if since is None else rows[:limit]


# --- conditional orders --------------------------------------------------------------------


async def _with_actual_order(reader: ExchangeReader, order: ReportRow) -> dict[str, Any]:
    actual_id = terms_of(order).linked_order_id
    return answers.conditional(order, await _read(reader, actual_id) if actual_id else None)


def _shows_conditional(order: ReportRow) -> bool:
    """Whether this is an accepted conditional order, or the order that one has entered."""
    return bool(order.order_id) and (is_conditional(order) or bool(terms_of(order).linked_order_id))


async def _newest_conditional(futures: Futures, reader: ExchangeReader, client_id: str) -> ReportRow | None:
    """The order of a client id that a later order, perhaps in another market, has taken too."""
    symbols = await futures.market_data.symbols()
    async with in_time():
        found = await futures.server.read_each(symbols, lambda symbol: find_order(reader, symbol, 0, client_id))
    return max(filter(_shows_conditional, map(state_of, found)), key=lambda order: order.order_id, default=None)


async def conditional_status(futures: Futures, call: Call) -> dict[str, Any]:
    """A conditional order, whether it waits or has ended."""
    reader = futures.server.reader_of(call)
    target = conditional_target(call.parameters)
    found = await find_order(reader, *target)
    order = state_of(found)
    is_namesake = bool(target.client_id and found.ord_status) and not _shows_conditional(order)
    if is_namesake:
        order = await _newest_conditional(futures, reader, target.client_id) or order
    if is_conditional(order):
        return await _with_actual_order(reader, order)
    # After the trigger, the client id finds the order that it has entered.
    conditional_id = terms_of(order).linked_order_id
    if target.client_id and conditional_id and (ended := await _read(reader, conditional_id)):
        return answers.conditional(ended, order)
    raise await not_known(futures.server, call, target, found, "a conditional order")


async def open_conditional_orders(futures: Futures, call: Call) -> list[dict[str, Any]]:
    """The conditional orders of the account that wait, in one contract or in all."""
    order_id = call.parameters.number("algoId", 0)
    waiting = filter(is_conditional, await _open_orders(futures, call))
    return [answers.conditional(order) for order in waiting if order_id in (0, order.order_id)]


async def all_conditional_orders(futures: Futures, call: Call) -> list[dict[str, Any]]:
    """The conditional orders of the account, from an id or a time on, or the latest."""
    reader = futures.server.reader_of(call)
    first = first_id(call.parameters, "algoId")
    symbol = await chosen_symbol(futures, call, is_required=True)
    query = partial(past_orders_of_kind, reader, ORDER_KIND_CONDITIONAL, symbol=symbol, first_order_id=first)
    orders = await read_history(
        futures, call, query, lambda it: [it] if is_conditional(it) else [], first=first, is_bounded=True
    )
    async with in_time():
        return await futures.server.read_each(orders, partial(_with_actual_order, reader))
