"""Methods that place, change and cancel orders.  The rules of :mod:`.order_commands` hold here."""

from __future__ import annotations

from decimal import Decimal
from typing import Any, Final

from matchengine.gateways.web import order_answers as answers
from matchengine.gateways.web import order_requests as requests
from matchengine.gateways.web.api_errors import UNKNOWN_ORDER, ApiError, unsupported, wrong
from matchengine.gateways.web.call import Call
from matchengine.gateways.web.commissions import for_order
from matchengine.gateways.web.gateway import WebGateway
from matchengine.gateways.web.numbers import total
from matchengine.gateways.web.order_commands import (
    execute,
    filter_failure,
    find_open,
    in_full,
    read_market,
    result_or_error,
    send,
    with_lists,
)
from matchengine.gateways.web.order_requests import Target
from matchengine.v1 import exchange_pb2 as pb

_MOST_COUNTDOWN_MS: Final = 86_400_000
#: Whether the new order is sent although the cancellation has failed.
_REPLACE_MODES: Final = {"STOP_ON_FAILURE": False, "ALLOW_FAILURE": True}
#: Whether the old order is cancelled although the account may place no new one at the moment.
_RATE_MODES: Final = {"DO_NOTHING": False, "CANCEL_ONLY": True}
_WOULD_TRIGGER: Final = (-2010, "Stop price would trigger immediately.")


# --- new orders ----------------------------------------------------------------------------


async def place(gateway: WebGateway, call: Call) -> dict[str, Any]:
    """A new order."""
    call = call if call.parameters.has("newClientOrderId") else call.as_new()
    request = requests.new_order(call.parameters, call.client_id("order"))
    return await _place(gateway, call, request, requests.response_type(call.parameters))


async def try_out(gateway: WebGateway, call: Call) -> dict[str, Any]:
    """Check an order without sending it."""
    request, reader = requests.new_order(call.parameters, call.client_id("order")), gateway.reader_of(call)
    requests.response_type(call.parameters)
    wants_rates = call.parameters.flag("computeCommissionRates")
    call.parameters.require_all_read()
    await reader.last_report()  # refused if the account is not granted
    market = await read_market(reader, request.symbol)
    if isinstance(market, ApiError):
        raise market
    if refusal := _refusal(request, market):
        raise refusal
    return for_order(market) if wants_rates else {}


def _refusal(request: pb.NewOrder, market: pb.InstrumentStatusResponse | ApiError) -> ApiError | None:
    if isinstance(market, ApiError):
        return market
    return filter_failure(request, market) or _would_trigger(request, market)


def _would_trigger(request: pb.NewOrder, market: pb.InstrumentStatusResponse) -> ApiError | None:
    if not requests.is_reached(request, market.last_price):
        return None
    rule = f"has been reached: the last price is {market.last_price}"
    return ApiError(*_WOULD_TRIGGER, detail=wrong("stopPrice", request.stop_price or request.activation_price, rule))


async def _place(gateway: WebGateway, call: Call, request: pb.NewOrder, response_type: str) -> dict[str, Any]:
    refusal = None
    # The exchange would trigger a stop whose price has been reached.
    if request.stop_price or request.activation_price:
        refusal = _refusal(request, await read_market(gateway.reader_of(call), request.symbol))
    answer = await execute(gateway, call, "order", refusal or call.command(new_order=request), _WOULD_TRIGGER)
    order = answers.as_sent(request, answer.reports, answer.exchange_time)
    body = await placed(gateway, call, answer, order, response_type)
    return body if response_type == "ACK" else body | {"origQuoteOrderQty": request.amount or "0"}


async def placed(
    gateway: WebGateway, call: Call, answer: pb.SubmitResponse, order: pb.Report, response_type: str
) -> dict[str, Any]:
    """A new order in the form that the caller has chosen.  Fills whose commission is not known are left out."""
    body = answers.placed(order, response_type)
    if response_type == "FULL":
        fills = [report for report in answer.reports if report.order_id == order.order_id and report.trade_id]
        # A repeated answer, or that of an older node, may lack the fees.
        if not all(fill.liquidity for fill in fills):
            fills = await in_full(gateway, call, answer, fills)
        if all(fill.liquidity for fill in fills):
            body["fills"] = answers.fills(fills, gateway.settings.quote)
    return body


# --- cancellations -------------------------------------------------------------------------


async def send_cancel(gateway: WebGateway, call: Call, target: Target, only: str = "") -> pb.SubmitResponse:
    """The exchange's answer to a cancellation; with ``only``, of an order that has this ``ord_status``."""
    found = await find_open(gateway.reader_of(call), target)
    command: pb.Command | ApiError
    if isinstance(found, ApiError):
        command = found
    elif only in ("", found.ord_status):
        command = call.command(cancel=requests.cancel(found))
    else:
        detail = f"order {found.order_id} has executed {found.cum_qty}"
        command = ApiError(-2011, "Order was not canceled due to cancel restrictions.", detail=detail)
    return await execute(gateway, call, "cancel", command)


async def canceled(gateway: WebGateway, call: Call, answer: pb.SubmitResponse, name: str) -> dict[str, Any]:
    """The answer to the cancellation of one order, which the caller may have given a ``name``."""
    ((order, listed),) = await with_lists(gateway, call, answer, answer.reports[:1])
    return answers.canceled(order, listed, name or call.client_id("cancel"))


async def cancel(gateway: WebGateway, call: Call) -> dict[str, Any]:
    """Cancel an order."""
    parameters = call.parameters
    target, name = requests.target(parameters), parameters.optional("newClientOrderId")
    answer = await send_cancel(gateway, call, target, requests.cancel_restriction(parameters))
    return await canceled(gateway, call, answer, name)


async def cancel_all(gateway: WebGateway, call: Call) -> list[dict[str, Any]]:
    """Cancel all orders of the account in a market.  The row of a stop order stands for its whole list."""
    symbol = call.parameters.text("symbol")
    answer = await execute(gateway, call, "cancel all", call.command(cancel_all=pb.CancelAll(symbol=symbol)))
    reports = [report for report in answer.reports if report.order_id]
    if not reports:
        raise ApiError(*UNKNOWN_ORDER, detail=wrong("symbol", symbol, "has no open order of this account"))
    orders = await with_lists(gateway, call, answer, reports)
    ended = {order.order_id for order, _ in orders}
    return [
        answers.canceled(order, listed, call.client_id(f"cancel {order.order_id}"))
        for order, listed in orders
        if not (listed and order.partner and listed.id in ended)
    ]


async def cancel_all_later(gateway: WebGateway, call: Call) -> dict[str, Any]:
    """Cancel all orders of the account after a time, unless another such request puts that off; 0 revokes it."""
    # Binance's futures have a timer for each symbol.  A client that names one is refused: it would lose all its orders.
    after_ms = call.parameters.number("countdownTime", high=_MOST_COUNTDOWN_MS)
    await execute(gateway, call, "countdown", call.command(cancel_all=pb.CancelAll(after=after_ms * 1_000_000)))
    return {"countdownTime": str(after_ms)}


# --- changes -------------------------------------------------------------------------------


async def amend(gateway: WebGateway, call: Call) -> dict[str, Any]:
    """Lower the quantity of an order, which keeps its place."""
    parameters = call.parameters
    target, name = requests.target(parameters), parameters.optional("newClientOrderId")
    wanted, found = parameters.decimal("newQty"), await find_open(gateway.reader_of(call), target)
    command: pb.Command | ApiError
    if isinstance(found, ApiError):
        command = found
    elif (quantity := total(Decimal(found.leaves_qty), Decimal(found.cum_qty))) > wanted:
        amendment = requests.amendment(found, quantity=f"{wanted:f}", text_id=name)
        command = call.command(symbol=target.symbol, replace=amendment)
    else:
        text = "Order amend (quantity increase) is not supported."
        text = "The requested action would change no state; rejecting" if wanted == quantity else text
        command = ApiError(-2038, text, detail=f"newQty {wanted:f} is not below the quantity {quantity:f}")
    try:
        answer = await execute(gateway, call, "amend", command)
    except ApiError as error:
        # The exchange has the same reasons against an amendment as against a new order.
        raise ApiError(-2038, error.text, detail=error.detail) if error.code == -2010 else error from None
    ((order, listed),) = await with_lists(gateway, call, answer, answer.reports[:1])
    return answers.amended(order, listed)


async def change(gateway: WebGateway, call: Call) -> dict[str, Any]:
    """Give an order another price, total quantity or stop price in one command, which Binance cannot."""
    target, reader = requests.target(call.parameters), gateway.reader_of(call)
    terms, found = requests.new_terms(call.parameters), await find_open(reader, target)
    command: pb.Command | ApiError
    if isinstance(found, ApiError):
        command = found
    else:
        command = call.command(symbol=target.symbol, replace=requests.amendment(found, **terms))
        if "stop_price" in terms and found.stop_price:
            moved = pb.NewOrder(side=found.side, take_profit=found.take_profit, stop_price=terms["stop_price"])
            command = _would_trigger(moved, await reader.instrument_status(target.symbol)) or command
    answer = await execute(gateway, call, "amend", command)
    ((order, listed),) = await with_lists(gateway, call, answer, answer.reports[:1])
    return answers.queried(order, listed)


async def cancel_and_place(gateway: WebGateway, call: Call) -> dict[str, Any]:
    """Cancel an order, and place another one afterwards, unless that fails a filter.

    These are two commands.  Others may come between them, as at Binance.
    """
    parameters = call.parameters
    may_fail = parameters.choice("cancelReplaceMode", _REPLACE_MODES)
    request, response_type = requests.new_order(parameters, call.client_id("order")), requests.response_type(parameters)
    target = requests.target(parameters, "cancelOrderId", "cancelOrigClientOrderId")
    name, only = parameters.optional("cancelNewClientOrderId"), requests.cancel_restriction(parameters)
    await _check_rate_mode(gateway, call)
    # Here, because an error further down counts as the failure of one half.
    parameters.require_all_read()
    market = await read_market(gateway.reader_of(call), request.symbol)
    failure = market if isinstance(market, ApiError) else filter_failure(request, market)
    if failure and not (await send(gateway, call, "cancel", [])).reports:
        raise failure
    answer = await result_or_error(send_cancel(gateway, call, target, only))
    new: dict[str, Any] | ApiError | None = None
    if may_fail or not isinstance(answer, ApiError):
        new = await result_or_error(_place(gateway, call, request, response_type))
    old = answer if isinstance(answer, ApiError) else await canceled(gateway, call, answer, name)
    return answers.replaced(old, new)


async def _check_rate_mode(gateway: WebGateway, call: Call) -> None:
    """The exchange holds an account to its rate when the new order comes, which is after the cancellation."""
    name = "orderRateLimitExceededMode"
    is_cautious = call.parameters.has(name) and not call.parameters.choice(name, _RATE_MODES)
    if is_cautious and (await gateway.reader_of(call).account_status()).limits.max_rate:
        raise unsupported(wrong(name, "DO_NOTHING", "is not for an account whose rate of orders has a limit"))
