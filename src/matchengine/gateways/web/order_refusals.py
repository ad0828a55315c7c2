"""Why the gateway refuses an order, or an amendment, before it sends it.

Rules of this file.  A strict gateway handles the changes of an account one at a time, so the counts that are read here
still hold when the command arrives, unless the account also trades through another gateway.  The reads for a usual
order travel together, in one round trip.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from decimal import Decimal
from typing import Final

from matchengine.errors import GapError
from matchengine.gateways.web import filters
from matchengine.gateways.web.api_errors import ApiError, rejection, wrong
from matchengine.gateways.web.call import Call
from matchengine.gateways.web.candles import interval_start
from matchengine.gateways.web.gateway import WebGateway
from matchengine.gateways.web.market_tickers import average_price, start_of_average
from matchengine.gateways.web.markets import Market, decimals, market_of
from matchengine.gateways.web.numbers import ZERO, milliseconds
from matchengine.gateways.web.order_answers import is_stop
from matchengine.gateways.web.order_requests import WITH_STOP, Target
from matchengine.gateways.web.order_session import before_sending
from matchengine.gateways.web.parameters import Parameters
from matchengine.gateways.web.signatures import require_recent
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.complete_reports import report_of
from matchengine.venue.client.order_checks import broken_rule, find_order, read_status
from matchengine.venue.client.packed_pages import open_rows
from matchengine.venue.client.reader import ExchangeReader
from matchengine.venue.client.rejections import RejectionFacts, explain_rejection
from matchengine.venue.typed_records import ReportType

#: The exchange has these reasons for more decimals than the tick or the lot has, whatever the asset has.
IMPRECISE: Final = ("PRICE_TOO_PRECISE", "QUANTITY_TOO_PRECISE")
#: How the names of parameters end, in lower case, if they count in the quote asset, and if in the base asset.
_IN_QUOTE: Final = ("price", "amount", "quoteorderqty")
_IN_BASE: Final = ("quantity", "qty")


def _too_precise(parameters: Parameters, market: Market, detail: str = "") -> ApiError | None:
    """The error for a number with more decimals than its asset.  With fewer, one off its step fails a filter."""
    price_decimals = max(market.quote_decimals, decimals(market.status.instrument.tick_size))
    for name, text in parameters.items():
        most = price_decimals if name.lower().endswith(_IN_QUOTE) else market.base_decimals
        if name.lower().endswith(_IN_QUOTE + _IN_BASE) and decimals(text.rstrip("0")) > most:
            detail = detail or wrong(name, text, f"has more than {most} decimals")
            return ApiError(-1111, f"Parameter '{name}' has too much precision.", detail=detail)
    return None


def broken_term(
    gateway: WebGateway, call: Call, order: pb.NewOrder, status: pb.InstrumentStatusResponse
) -> ApiError | None:
    """The error with which the exchange would reject an order, whatever the book and the account have."""
    if not (reason := broken_rule(order, status)):
        return None
    detail = explain_rejection(pb.Command(new_order=order), reason, RejectionFacts(status=status))
    return error_of(gateway, call, reason, detail, status)


def error_of(
    gateway: WebGateway, call: Call, reason: str, detail: str, status: pb.InstrumentStatusResponse | None
) -> ApiError:
    """The error for a reason of the exchange.  The market's ``status`` is needed for the ``IMPRECISE`` ones."""
    error = _too_precise(call.parameters, _market(gateway, status), detail) if status and reason in IMPRECISE else None
    return error or rejection(reason, detail)


async def of_orders(gateway: WebGateway, call: Call, *orders: pb.NewOrder) -> ApiError | None:
    """The error of a strict gateway for one new order, or the two of a list.  Their rate is checked apart."""
    if gateway.settings.strict is None:
        return None
    reader, symbol = gateway.reader_of(call), orders[0].symbol
    async with before_sending(call.deadline_s):
        status, pages = await asyncio.gather(read_status(reader, symbol), _order_pages(reader))
        await gateway.unfilled.read_fills(reader, pages[-1].sequence)
    if status is None:
        return None  # the exchange rejects it
    present = [row for page in pages for row in open_rows(page) if row.symbol == symbol]
    counts = {"MAX_NUM_ORDERS": len(present) + len(orders)}
    if any(order.ord_type in WITH_STOP for order in orders):
        counts["MAX_NUM_ALGO_ORDERS"] = sum(map(is_stop, present)) + 1
    if len(orders) > 1:
        counts["MAX_NUM_ORDER_LISTS"] = sum(bool(order.partner) for order in present) + 1
    return await _failure(gateway, call, status, orders, counts)


async def of_amendment(gateway: WebGateway, call: Call, target: Target, changes: pb.ReplaceOrder) -> ApiError | None:
    """The error of a strict gateway for the new terms of an order."""
    if gateway.settings.strict is None:
        return None
    reader = gateway.reader_of(call)
    async with before_sending(call.deadline_s):
        status, found = await asyncio.gather(read_status(reader, target.symbol), find_order(reader, *target))
        if status is None or not found.found:
            return None  # the exchange rejects it
        amendments = await _amendments(reader, found.order_id)
    order = report_of(found)
    terms = pb.NewOrder(side=found.side, ord_type=order.ord_type, price=changes.price)
    # With its present price an order stays valid, wherever the market has moved.  The exchange checks its notional.
    terms.quantity = changes.quantity if changes.price or not found.price else ""
    terms.stop_price = changes.stop_price or ("" if found.price else found.stop_price)
    return await _failure(gateway, call, status, [terms], {"MAX_NUM_ORDER_AMENDS": amendments + 1})


async def _failure(
    gateway: WebGateway,
    call: Call,
    status: pb.InstrumentStatusResponse,
    orders: Sequence[pb.NewOrder],
    counts: dict[str, int],
) -> ApiError | None:
    rows, failure = filters.of_market(status, gateway.settings.strict), None

    def failure_at(price: str | Decimal) -> ApiError | None:
        return filters.first_failure(rows, filters.Proposal(orders, Decimal(price), counts))

    # What passes at two prices passes at each one between them, so few orders need the reads of the average price.
    if not _day_includes_average(status, gateway.clock.now_ms()) or failure_at(status.low) or failure_at(status.high):
        async with before_sending(call.deadline_s):
            failure = failure_at(await _price(gateway, status.instrument.symbol, orders[0]))
    # Binance checks the window again before it forwards a request.
    require_recent(call.parameters, gateway.clock.signer_ms(call.parameters))
    return _too_precise(call.parameters, _market(gateway, status)) or failure


def _day_includes_average(status: pb.InstrumentStatusResponse, now_ms: int) -> bool:
    """Whether the day's ``low`` and ``high`` include all trades of the average price.  Sessions have their own days."""
    midnight_ms = interval_start("1d", milliseconds(status.exchange_time))
    return bool(status.low) and not status.phase_ends and midnight_ms <= start_of_average(now_ms)


async def _price(gateway: WebGateway, symbol: str, order: pb.NewOrder) -> Decimal:
    """The average price.  Before the first trade it is the middle of the book, or what a market order would get."""
    average, _ = await average_price(gateway.history, await gateway.history.last_trade(symbol), gateway.clock.now_ms())
    if Decimal(average):
        return Decimal(average)
    book = await gateway.reader.depth(symbol, 1)
    best = [Decimal(side[0].price) for side in (book.bids, book.asks) if side]
    return sum(best, ZERO) / len(best) if len(best) == 2 or (best and not order.price) else ZERO


async def _amendments(reader: ExchangeReader, order_id: int) -> int:
    reports: list[pb.Report] = []
    with suppress(GapError):  # an order that is older than the journal can still be amended
        pages = reader.pages(reader.past_reports, order_id=order_id)
        reports = [report async for page in pages for report in page.reports]
    # The stop of a list is renamed in the entry in which it arrives.
    return sum(each.exec_type == ReportType.REPLACED and each.index != reports[0].index for each in reports)


async def _order_pages(reader: ExchangeReader) -> list[pb.OpenOrdersResponse]:
    return [page async for page in reader.order_pages(packed=True)]


def _market(gateway: WebGateway, status: pb.InstrumentStatusResponse) -> Market:
    return market_of(status, gateway.settings.quote)
