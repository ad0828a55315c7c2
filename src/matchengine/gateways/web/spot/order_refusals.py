"""Why the gateway refuses an order, or an amendment, before it sends it.

Rules of this file.  A usual order passes by what the gateway follows of its market, without a read, and its limits of
open orders are conditions of its command.  Nothing is refused by what is followed: an order that may fail waits for
the account's earlier requests, and is judged by reads.
"""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from decimal import Decimal
from typing import Final

from matchengine.errors import GapError
from matchengine.gateways.web.market.market_tickers import average_price
from matchengine.gateways.web.market.markets import ListedMarket, decimals
from matchengine.gateways.web.server.api_errors import ApiError, filter_failure, rejection, wrong
from matchengine.gateways.web.server.call import Call
from matchengine.gateways.web.server.numbers import ZERO
from matchengine.gateways.web.server.order_session import before_sending
from matchengine.gateways.web.server.order_terms import Target
from matchengine.gateways.web.server.parameters import Parameters
from matchengine.gateways.web.spot import filters
from matchengine.gateways.web.spot.order_requests import WITH_STOP
from matchengine.gateways.web.spot.spot import Spot
from matchengine.gateways.web.spot.terms_feed import day_includes_average
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.complete_reports import report_of
from matchengine.venue.client.order_checks import broken_rule, exceeded_limit, find_order, if_listed, read_status
from matchengine.venue.client.packed_pages import open_rows, page_rows
from matchengine.venue.client.reader import ExchangeReader
from matchengine.venue.client.rejections import RejectionFacts, explain_rejection
from matchengine.venue.typed_records import ReportRow, ReportType

#: The exchange has these reasons for more decimals than the tick or the lot has, whatever the asset has.
IMPRECISE: Final = ("PRICE_TOO_PRECISE", "QUANTITY_TOO_PRECISE")
#: How the names of parameters end, in lower case, if they count in the quote asset, and if in the base asset.
_IN_QUOTE: Final = ("price", "amount", "quoteorderqty")
_IN_BASE: Final = ("quantity", "qty")
#: The highest limit that a condition can have.
_NO_LIMIT: Final = 2**32 - 1


def _too_precise(parameters: Parameters, market: ListedMarket, detail: str = "") -> ApiError | None:
    """The error for a number with more decimals than its asset.  With fewer, one off its step fails a filter."""
    price_decimals = max(market.quote_decimals, decimals(market.status.instrument.tick_size))
    for name, text in parameters.items():
        if "." not in text:
            continue
        most = price_decimals if name.lower().endswith(_IN_QUOTE) else market.base_decimals
        if name.lower().endswith(_IN_QUOTE + _IN_BASE) and decimals(text.rstrip("0")) > most:
            detail = detail or wrong(name, text, f"has more than {most} decimals")
            return ApiError(-1111, f"Parameter '{name}' has too much precision.", detail=detail)
    return None


def broken_term(spot: Spot, call: Call, order: pb.NewOrder, status: pb.InstrumentStatusResponse) -> ApiError | None:
    """The error with which the exchange would reject an order, whatever the book and the account have."""
    if not (reason := broken_rule(order, status)):
        return None
    detail = explain_rejection(pb.Command(new_order=order), reason, RejectionFacts(status=status))
    return error_of(spot, call, reason, detail, status)


def error_of(spot: Spot, call: Call, reason: str, detail: str, status: pb.InstrumentStatusResponse | None) -> ApiError:
    """The error for a reason of the exchange.  The market's ``status`` is needed for the ``IMPRECISE`` ones."""
    error = _too_precise(call.parameters, spot.market_of(status), detail) if status and reason in IMPRECISE else None
    return error or rejection(reason, detail)


async def of_orders(spot: Spot, call: Call, *orders: pb.NewOrder) -> ApiError | None:
    """The error of a strict gateway for the terms of one new order, or of the two of a list."""
    if (strict := spot.strict) is None:
        return None
    symbol = orders[0].symbol
    if (status := await _status_if_passing(spot, call, orders)) is not None:
        return _last_checks(spot, call, status)
    async with before_sending(call.deadline_s):
        await spot.server.turns[call.account].wait_for_earlier()
        if (status := await read_status(spot.server.reader_of(call), symbol)) is None:
            return None  # the exchange rejects it
        spot.follow_terms(symbol)
        failure = await _failure(spot, status, filters.of_terms(status, strict), orders)
    return _last_checks(spot, call, status) or failure


async def _status_if_passing(
    spot: Spot, call: Call, orders: Sequence[pb.NewOrder]
) -> pb.InstrumentStatusResponse | None:
    """The followed status of the market, if that shows that the orders pass."""
    if (terms := await spot.current_terms(orders[0].symbol)) is None:
        return None
    if terms.high:
        return terms.status if filters.passes_between(terms.filters, orders, terms.low, terms.high) else None
    async with before_sending(call.deadline_s):
        book = await if_listed(spot.market_data.depth(terms.symbol, min_index=terms.status.index), None)
    if book is None or book.last_price != "0":
        return None
    proposal = filters.Proposal(orders, _middle(book, orders[0]))
    return None if filters.first_failure(terms.filters, proposal) else terms.status


def limit_open_orders(spot: Spot, command: pb.Command, *, begins_list: bool = False) -> None:
    """Give the command of a new order the conditions for a strict gateway's limits of open orders."""
    if spot.strict is None:
        return
    given = spot.strict.filters_of(command.new_order.symbol)
    conditions = command.conditions
    conditions.max_orders = min(given.max_num_orders, _NO_LIMIT)
    if command.new_order.ord_type in WITH_STOP:
        conditions.max_stop_orders = min(given.max_num_algo_orders, _NO_LIMIT)
    if begins_list:
        # Even without a limit of lists, the condition is needed to make room for both orders.
        conditions.max_oco_pairs = min(given.max_num_order_lists or _NO_LIMIT, _NO_LIMIT)


async def of_open_orders(spot: Spot, call: Call, command: pb.Command) -> ApiError | None:
    """The error for the limits in the conditions of a command that is not going to be sent."""
    async with before_sending(call.deadline_s):
        reason = await exceeded_limit(spot.server.reader_of(call), command)
    return rejection(reason, explain_rejection(command, reason, RejectionFacts())) if reason else None


async def of_two_stops(spot: Spot, call: Call, symbol: str) -> ApiError | None:
    """The error of a strict gateway if the account has no room for a list of two stop orders."""
    strict = spot.strict
    if strict is None or not (most := strict.filters_of(symbol).max_num_algo_orders):
        return None
    async with before_sending(call.deadline_s):
        pages = spot.server.reader_of(call).order_pages(packed=True, symbol=symbol)
        orders = [row async for page in pages for row in open_rows(page)]
    present = sum(order.ord_type in WITH_STOP for order in orders)
    if present + 2 <= most:
        return None
    return rejection("MAX_STOP_ORDERS_REACHED", f"the list adds 2 stop orders to {present}, and the maximum is {most}")


async def of_rate(spot: Spot, call: Call, new_orders: int) -> ApiError | None:
    """The error of a strict gateway if the account may not place this many orders now."""
    if spot.strict is None:
        return None
    unfilled = spot.unfilled
    turns = spot.server.turns[call.account]
    if unfilled.has_room(call.account, turns.orders_in_flight + new_orders):
        return None
    reader = spot.server.reader_of(call)
    async with before_sending(call.deadline_s):
        await turns.wait_for_earlier()
        await unfilled.read_fills(reader, await reader.last_report())
    return unfilled.excess(call.account, new_orders)


async def of_amendment(spot: Spot, call: Call, target: Target, changes: pb.ReplaceOrder) -> ApiError | None:
    """The error of a strict gateway for the new terms of an order."""
    if (strict := spot.strict) is None:
        return None
    reader = spot.server.reader_of(call)
    async with before_sending(call.deadline_s):
        status, found = await asyncio.gather(read_status(reader, target.symbol), find_order(reader, *target))
        if status is None or not found.found:
            return None  # the exchange rejects it
        number = await _amendments(reader, found.order_id) + 1
        terms = pb.NewOrder(side=found.side, ord_type=report_of(found).ord_type, price=changes.price)
        # With its present price an order stays valid, wherever the market has moved.  The exchange checks its notional.
        terms.quantity = changes.quantity if changes.price or not found.price else ""
        terms.stop_price = changes.stop_price or ("" if found.price else found.stop_price)
        rows = filters.of_terms(status, strict)
        if not (changes.price or changes.stop_price):
            rows = [row for row in rows if row["filterType"] != "PERCENT_PRICE_BY_SIDE"]
        failure = await _failure(spot, status, rows, [terms])
    most = strict.filters_of(target.symbol).max_num_order_amends
    if not failure and 0 < most < number:
        failure = filter_failure("MAX_NUM_ORDER_AMENDS", f"this would be number {number}, and the maximum is {most}")
    return _last_checks(spot, call, status) or failure


async def _failure(
    spot: Spot, status: pb.InstrumentStatusResponse, rows: Sequence[filters.Row], orders: Sequence[pb.NewOrder]
) -> ApiError | None:
    """The first filter that orders fail, by a status that has just been read."""
    has_range = day_includes_average(status, spot.server.clock.now_ms())
    if has_range and filters.passes_between(rows, orders, Decimal(status.low), Decimal(status.high)):
        return None
    price = await _price(spot, status.instrument.symbol, orders[0])
    return filters.first_failure(rows, filters.Proposal(orders, price))


def _last_checks(spot: Spot, call: Call, status: pb.InstrumentStatusResponse) -> ApiError | None:
    # Binance checks the window again before it forwards a request.
    if call.window is not None and call.window.has_ended():
        spot.server.clock.require_recent(call.parameters, call.signed_ns)
    return _too_precise(call.parameters, spot.market_of(status))


async def _price(spot: Spot, symbol: str, order: pb.NewOrder) -> Decimal:
    """The average price, or before the first trade the :func:`_middle` of the book."""
    history = spot.market_data.history
    average, _ = await average_price(history, await history.last_trade(symbol), spot.server.clock.now_ms())
    return Decimal(average) or _middle(await spot.server.reader.depth(symbol, 1), order)


def _middle(book: pb.DepthResponse, order: pb.NewOrder) -> Decimal:
    """The middle of the book, or what a market order would get, or 0."""
    best = [Decimal(side[0].price) for side in (book.bids, book.asks) if side]
    return sum(best, ZERO) / len(best) if len(best) == 2 or (best and not order.price) else ZERO


async def _amendments(reader: ExchangeReader, order_id: int) -> int:
    reports: list[ReportRow] = []
    with suppress(GapError):  # an order that is older than the journal can still be amended
        pages = reader.pages(reader.past_reports, order_id=order_id)
        reports = [report async for page in pages for report in page_rows(page)]
    # The stop of a list is renamed in the entry in which it arrives.
    return sum(each.exec_type == ReportType.REPLACED and each.index != reports[0].index for each in reports)
