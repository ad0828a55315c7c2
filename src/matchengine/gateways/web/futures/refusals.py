"""What a strict gateway refuses before it sends an order or an amendment, because Binance does.

Rules of this file.  A usual order passes by the marks that the gateway follows, without a read.  Nothing is refused
by them: an order that may fail is judged by a read.
"""

from decimal import Decimal
from typing import Final

from matchengine.gateways.web.futures import errors
from matchengine.gateways.web.futures.futures import Futures
from matchengine.gateways.web.futures.order_answers import terms_of
from matchengine.gateways.web.market.markets import futures_name
from matchengine.gateways.web.server.api_errors import ApiError
from matchengine.gateways.web.server.call import Call
from matchengine.gateways.web.server.limits import excess_orders
from matchengine.gateways.web.server.numbers import EXACT, NS_IN_MS, short
from matchengine.gateways.web.server.order_session import before_sending
from matchengine.gateways.web.server.order_terms import Target
from matchengine.gateways.web.server.parameters import Parameters
from matchengine.gateways.web.server.strict import MarketFilters
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.complete_reports import state_of
from matchengine.venue.client.order_checks import find_order
from matchengine.venue.typed_records import ReportRow

MAX_PERIOD_NS: Final = 7 * 86_400_000 * NS_IN_MS
#: The lists that cover at most that period.
_LISTS: Final = ("/fapi/v1/allOrders", "/fapi/v1/allAlgoOrders", "/fapi/v1/userTrades")


def check_period(path: str, parameters: Parameters) -> None:
    """Raise ApiError for the period of a list that Binance refuses."""
    times = [name for name in ("startTime", "endTime") if parameters.has(name)]
    if not times:
        return
    if path == "/fapi/v1/userTrades" and parameters.has("fromId"):
        raise ApiError(-1128, "Combination of optional parameters invalid.", detail=f"fromId excludes {times[0]}")
    length_ns = parameters.time_ns(times[-1]) - parameters.time_ns(times[0])
    if length_ns < 0:
        raise ApiError(-1023, "Start time is greater than end time.")
    if path in _LISTS and length_ns > MAX_PERIOD_NS:
        raise ApiError(-4165, "Maximum time interval is 7 days")


def of_rate(futures: Futures, call: Call) -> ApiError | None:
    """Count an order or an amendment, and return the error if it is one too many."""
    refusal = excess_orders(futures.order_rates, call.account, 1)
    if refusal is None:
        for each in futures.order_rates:
            each.counts.present()[call.account] += 1
    return refusal


async def of_order(futures: Futures, call: Call, order: pb.NewOrder) -> ApiError | None:
    """The error for an order that fails a filter which the exchange lacks."""
    if futures.strict is None:
        return None
    filters = futures.strict.filters_of(order.symbol)
    if not order.price:
        return _of_market_quantity(filters, order)
    if order.ord_type != pb.ORD_TYPE_LIMIT:
        return _of_price(filters, order, order.stop_price)
    marks = futures.marks.get(None)
    recent = marks.recent_mark(order.symbol)
    if recent is not None and _of_price(filters, order, recent) is None:
        return None
    async with before_sending(call.deadline_s):
        await futures.server.turns[call.account].wait_for_earlier()
        return _of_price(filters, order, await marks.read_mark(order.symbol))


def _of_market_quantity(filters: MarketFilters, order: pb.NewOrder) -> ApiError | None:
    most = filters.market_max_quantity
    if not most or Decimal(order.quantity or 0) <= Decimal(most):
        return None
    detail = f"quantity {order.quantity} is above {most}, the maximum of a market order"
    return ApiError(*errors.ABOVE_MAX_QUANTITY, detail=detail)


def _of_price(filters: MarketFilters, order: pb.NewOrder, reference: str) -> ApiError | None:
    """``PERCENT_PRICE`` limits only how far an order reaches beyond the mark, or beyond its trigger price."""
    if not reference:
        return None
    is_buy = order.side == pb.SIDE_BUY
    multiplier = filters.bid_multiplier_up if is_buy else filters.ask_multiplier_down
    limit = EXACT.multiply(Decimal(reference), Decimal(multiplier))
    price = Decimal(order.price)
    is_within_limit = price <= limit if is_buy else price >= limit
    if is_within_limit:
        return None
    detail = f"price {order.price} is beyond {multiplier} times {reference}"
    shown = short(limit)
    if is_buy:
        return ApiError(
            -4183 if order.stop_price else -4016, f"Limit price can't be higher than {shown}.", detail=detail
        )
    return ApiError(-4184 if order.stop_price else -4024, f"Limit price can't be lower than {shown}.", detail=detail)


async def read_amended(futures: Futures, call: Call, target: Target) -> ReportRow | None:
    """The open order that an amendment names; None if there is none, or if the gateway is not strict."""
    if futures.strict is None:
        return None
    async with before_sending(call.deadline_s):
        found = await find_order(futures.server.reader_of(call), *target)
    return state_of(found) if found.found else None


async def of_amendment(futures: Futures, call: Call, order: ReportRow, terms: pb.NewOrder) -> ApiError | None:
    """The error for the new ``terms`` of an order."""
    if order.side != terms.side:
        return ApiError(-1117, "Invalid side.", detail=f"order {order.order_id} is on the other side")
    has_same_price = Decimal(order.price or 0) == Decimal(terms.price)
    if has_same_price and Decimal(order.order_qty) == Decimal(terms.quantity):
        return ApiError(-5027, "No need to modify the order.")
    return await _of_reduce_only(futures, call, order, terms) or await of_order(futures, call, terms)


async def _of_reduce_only(futures: Futures, call: Call, order: ReportRow, terms: pb.NewOrder) -> ApiError | None:
    """The exchange exempts every reduce-only order from the minimum notional; Binance only if the amendment asks."""
    is_reduce_only = terms_of(order).reduce_only
    if call.parameters.flag("reduceOnly"):
        return None if is_reduce_only else ApiError(-5047, "The original order is not a reduce-only order.")
    quantity = Decimal(terms.quantity)
    leaves_something = quantity > Decimal(order.cum_qty)
    # The page's form has no such field, and a person is not testing a bot.
    if not is_reduce_only or not leaves_something or call.is_click:
        return None
    async with before_sending(call.deadline_s):
        (contract,) = await futures.contracts(futures_name(order.symbol))
    minimum = contract.terms.min_notional
    # The exchange has another error for a price of 0.
    if not 0 < EXACT.multiply(Decimal(terms.price), quantity) < Decimal(minimum):
        return None
    error = errors.rejection("AMOUNT_OUT_OF_LIMITS")
    detail = f"order {order.order_id} is reduce-only, but its amendment has to repeat reduceOnly=true"
    return ApiError(error.code, error.text % short(minimum), detail=detail)
