"""Methods for an account: its orders, its fills and its positions."""

from __future__ import annotations

import secrets
from collections.abc import Awaitable
from decimal import Decimal
from typing import Any, Final

from matchengine.client.partners import partner_number
from matchengine.errors import ForbiddenError, MatchEngineError, RefusedError
from matchengine.v1 import exchange_pb2 as pb
from matchengine.web import order_answers as answers
from matchengine.web import order_requests as requests
from matchengine.web.account_feed import AccountFeed
from matchengine.web.api_errors import NO_SUCH_ORDER, UNKNOWN_ORDER, ApiError, missing, rejection
from matchengine.web.call import Call
from matchengine.web.gateway import WebGateway
from matchengine.web.market_feeds import now_ms
from matchengine.web.markets import balances
from matchengine.web.order_records import Fill, Order, answered, canceled_unseen
from matchengine.web.outcome import api_error_of
from matchengine.web.parameters import Parameters

_MOST_ROWS: Final = 1000
_MOST_COUNTDOWN_MS: Final = 86_400_000
_REJECTED: Final = frozenset("89")
_ACCEPTED: Final = "0"
_RESPONSE_TYPES: Final = {name: name for name in ("ACK", "RESULT", "FULL")}


def _draw_id() -> str:
    return f"web-{secrets.token_hex(11)}"


def _raise_rejection(reports: list[pb.Report]) -> None:
    if reports and reports[0].exec_type in _REJECTED:
        raise rejection(reports[0].reason)


# --- new orders ----------------------------------------------------------------------------


async def place(gateway: WebGateway, call: Call) -> dict[str, Any]:
    """A new order."""
    request = requests.new_order(call.parameters, _draw_id())
    response_type = _response_type(call.parameters)
    call.parameters.require_all_read()
    return await _place(gateway, call, request, response_type)


async def try_out(gateway: WebGateway, call: Call) -> dict[str, Any]:
    """Check an order without sending it."""
    request = requests.new_order(call.parameters, _draw_id())
    _response_type(call.parameters)
    call.parameters.require_all_read()
    await gateway.market(request.symbol)
    await gateway.feed_of(call).reader.last_report()  # refused if the account is not granted
    return {}


def _response_type(parameters: Parameters, default: str = "") -> str:
    if not parameters.has("newOrderRespType"):
        return default or ("FULL" if parameters.text("type") in ("LIMIT", "MARKET") else "ACK")
    error = ApiError(-1130, "Data sent for parameter 'newOrderRespType' is not valid.")
    return parameters.choice("newOrderRespType", _RESPONSE_TYPES, error)


async def _place(gateway: WebGateway, call: Call, request: pb.NewOrder, response_type: str) -> dict[str, Any]:
    market = await gateway.market(request.symbol)
    answer = await gateway.orders.send(call.command(new_order=request), call.deadline_s)
    reports = list(answer.reports)
    _raise_rejection(reports)
    return answers.placed(*_as_sent(call.parameters, reports, answer.exchange_time), market, response_type)


def _as_sent(parameters: Parameters, reports: list[pb.Report], exchange_time: int) -> tuple[Order, list[Fill]]:
    """The order of the first report with its fills, and with the terms that reports do not tell."""
    order, fills = answered(reports, exchange_time)
    order.kind = parameters.text("type")
    order.time_in_force = parameters.optional("timeInForce") or "GTC"
    order.stop_price = parameters.optional("stopPrice")
    order.iceberg_quantity = parameters.optional("icebergQty")
    order.self_trade = parameters.optional("selfTradePreventionMode") or "NONE"
    return order, fills


async def place_pair(gateway: WebGateway, call: Call) -> dict[str, Any]:
    """A limit order and a stop order, of which one cancels the other."""
    parts, response_type = requests.pair(call.parameters), _response_type(call.parameters, "FULL")
    limit, stop = (requests.new_order(part, _draw_id()) for part in parts)
    name = call.parameters.optional("listClientOrderId") or _draw_id()
    call.parameters.require_all_read()
    market = await gateway.market(limit.symbol)
    answer = await _send_pair(gateway, call, limit, stop)
    reports = list(answer.reports)
    starts = [place for place, report in enumerate(reports) if report.exec_type == _ACCEPTED]
    found = [_as_sent(part, reports[start:], answer.exchange_time) for part, start in zip(parts, starts, strict=True)]
    orders = [answers.placed(order, fills, market, response_type) for order, fills in found]
    return answers.placed_pair(orders, name, is_open=any(order.is_open for order, _ in found))


async def _send_pair(gateway: WebGateway, call: Call, limit: pb.NewOrder, stop: pb.NewOrder) -> pb.SubmitResponse:
    """The answer if both orders are accepted; otherwise ApiError, after a single accepted one was cancelled."""
    stop.partner = partner_number(limit.text_id)
    # The stop order would become the partner of an older order with this id.
    if (await gateway.feed_of(call).reader.order(cl_ord_id=limit.text_id)).found:
        raise rejection("DUPLICATE_CL_ORD_ID")
    # The limit order is first: it cannot trade at once, and without it the stop order is rejected.
    commands = [call.command(new_order=order) for order in (limit, stop)]
    answer = await gateway.orders.send_together(commands, call.deadline_s)
    rejected = next((report for report in answer.reports if report.exec_type in _REJECTED), None)
    if rejected is None:
        return answer
    for report in answer.reports:
        if report.exec_type == _ACCEPTED:
            await _take_back(gateway, call, report, rejected.reason)
    raise rejection(rejected.reason)


async def _take_back(gateway: WebGateway, call: Call, accepted: pb.Report, reason: str) -> None:
    """Cancel an order whose partner was rejected for ``reason``; ApiError if it has traded, or may still be open."""
    outcome = await _outcome(_cancel(gateway, call, accepted.symbol, accepted.order_id, "", _draw_id()))
    if isinstance(outcome, ApiError) or Decimal(outcome["executedQty"]):
        text = f"Order list partially failed: {reason}. Order {accepted.order_id} has traded, or may still be open."
        raise ApiError(-2021, text, 409, {"orderId": accepted.order_id})


# --- changes -------------------------------------------------------------------------------


async def _find(feed: AccountFeed, symbol: str, order_id: int, client_id: str) -> pb.OrderResponse | None:
    """An order of the account's, open or not; None if there is none in this market."""
    if not order_id and not client_id:
        raise ApiError(-1102, "Param 'origClientOrderId' or 'orderId' must be sent, but both were empty/null!")
    try:
        found = await (feed.reader.order(order_id=order_id) if order_id else feed.reader.order(cl_ord_id=client_id))
    except ForbiddenError:
        await feed.reader.last_report()  # raises the same, unless only the order is that of another account
        return None
    except RefusedError:  # the text cannot be a client id
        return None
    is_own = found.account == feed.reader.account and found.symbol == symbol and found.order_id
    return found if is_own and client_id in ("", found.text_id or str(found.cl_ord_id)) else None


async def _cancel(
    gateway: WebGateway, call: Call, symbol: str, order_id: int, client_id: str, name: str
) -> dict[str, Any]:
    feed = gateway.feed_of(call)
    found = await _find(feed, symbol, order_id, client_id)
    if found is None or not found.found:
        raise ApiError(*UNKNOWN_ORDER)
    order = feed.known(found)
    await _change(gateway, call, order, call.command(cancel=requests.cancel(found)))
    return answers.canceled(order, name)


async def _change(gateway: WebGateway, call: Call, order: Order, command: pb.Command) -> pb.SubmitResponse:
    """Send a command about an order, and apply the answer to it."""
    answer = await gateway.orders.send(command, call.deadline_s)
    _raise_rejection(list(answer.reports))
    answer.reports[0].exchange_time = answer.exchange_time
    order.apply(answer.reports[0])
    await gateway.feed_of(call).complete([order])
    return answer


async def cancel(gateway: WebGateway, call: Call) -> dict[str, Any]:
    """Cancel an order."""
    parameters = call.parameters
    symbol, order_id = parameters.text("symbol"), parameters.number("orderId", 0)
    name = parameters.optional("newClientOrderId") or _draw_id()
    return await _cancel(gateway, call, symbol, order_id, parameters.optional("origClientOrderId"), name)


async def cancel_all(gateway: WebGateway, call: Call) -> list[dict[str, Any]]:
    """Cancel all orders of the account in a market."""
    market = await gateway.market(call.parameters.text("symbol"))
    feed = gateway.feed_of(call)
    orders = {order.order_id: order for order in await feed.open_orders(market.symbol, patience_s=0)}
    request = pb.CancelAll(symbol=market.symbol)
    answer = await gateway.orders.send(call.command(cancel_all=request), call.deadline_s)
    _raise_rejection(list(answer.reports))
    canceled = []
    for report in answer.reports:
        if report.order_id:
            report.exchange_time = answer.exchange_time
            order = orders.get(report.order_id) or canceled_unseen(report)
            order.apply(report)
            canceled.append(order)
    if not canceled:
        raise ApiError(*UNKNOWN_ORDER)
    await feed.complete(canceled)
    return [answers.canceled(order, _draw_id()) for order in canceled]


async def cancel_all_later(gateway: WebGateway, call: Call) -> dict[str, Any]:
    """Cancel all orders of the account after a time, unless another such request puts that off; 0 revokes it."""
    after_ms = call.parameters.number("countdownTime", high=_MOST_COUNTDOWN_MS)
    # Binance's futures have a timer for each symbol.  A client that names one would lose the orders of all others.
    call.parameters.require_all_read()
    request = pb.CancelAll(after=after_ms * 1_000_000)
    answer = await gateway.orders.send(call.command(cancel_all=request), call.deadline_s)
    _raise_rejection(list(answer.reports))
    return {"countdownTime": str(after_ms)}


async def amend(gateway: WebGateway, call: Call) -> dict[str, Any]:
    """Lower the quantity of an order, which keeps its place."""
    parameters = call.parameters
    feed, symbol = gateway.feed_of(call), parameters.text("symbol")
    found = await _find(feed, symbol, parameters.number("orderId", 0), parameters.optional("origClientOrderId"))
    if found is None or not found.found:
        raise ApiError(*UNKNOWN_ORDER)
    order = feed.known(found)
    if not 0 < parameters.decimal("newQty") < Decimal(order.quantity):
        raise ApiError(-2038, "Order amend (quantity increase) is not supported.")
    change = requests.new_quantity(found, parameters.text("newQty"))
    answer = await _change(gateway, call, order, call.command(symbol=symbol, replace=change))
    return {"transactTime": order.updated_ms, "executionId": answer.index, "amendedOrder": answers.amended(order)}


async def cancel_and_place(gateway: WebGateway, call: Call) -> dict[str, Any]:
    """Cancel an order, and place another one afterwards.

    These are two commands.  Others may come between them, as at Binance.
    """
    parameters = call.parameters
    mode = parameters.text("cancelReplaceMode")
    if mode not in ("STOP_ON_FAILURE", "ALLOW_FAILURE"):
        raise missing("cancelReplaceMode")
    request, response_type = requests.new_order(parameters, _draw_id()), _response_type(parameters)
    order_id, client_id = parameters.number("cancelOrderId", 0), parameters.optional("cancelOrigClientOrderId")
    name = parameters.optional("cancelNewClientOrderId") or _draw_id()
    parameters.require_all_read()
    canceled = await _outcome(_cancel(gateway, call, request.symbol, order_id, client_id, name))
    placed: dict[str, Any] | ApiError | None = None
    if not isinstance(canceled, ApiError) or mode == "ALLOW_FAILURE":
        placed = await _outcome(_place(gateway, call, request, response_type))
    return answers.replaced(canceled, placed)


async def _outcome(doing: Awaitable[dict[str, Any]]) -> dict[str, Any] | ApiError:
    try:
        return await doing
    except (ApiError, MatchEngineError) as error:
        return api_error_of(error)


# --- lists ---------------------------------------------------------------------------------


async def status(gateway: WebGateway, call: Call) -> dict[str, Any]:
    """An order, open or not."""
    parameters, feed = call.parameters, gateway.feed_of(call)
    order_id, client_id = parameters.number("orderId", 0), parameters.optional("origClientOrderId")
    found = await _find(feed, parameters.text("symbol"), order_id, client_id)
    if found is None:
        raise ApiError(*NO_SUCH_ORDER)
    return answers.queried(await feed.order(found))


async def open_orders(gateway: WebGateway, call: Call) -> list[dict[str, Any]]:
    """The open orders of the account, in one market or in all."""
    symbol = call.parameters.optional("symbol")
    if symbol:
        await gateway.market(symbol)
    return [answers.queried(order) for order in await gateway.feed_of(call).open_orders(symbol)]


async def all_orders(gateway: WebGateway, call: Call) -> list[dict[str, Any]]:
    """The orders of the account in a market, from an id or a time on, or the latest."""
    parameters, feed = call.parameters, gateway.feed_of(call)
    symbol, limit = (await gateway.market(parameters.text("symbol"))).symbol, parameters.limit(500, _MOST_ROWS)
    first, since = parameters.number("orderId", 0), parameters.number("startTime", 0)
    until = parameters.number("endTime", 2**62)
    known = {order.order_id: order for order in await feed.open_orders(symbol)}
    await feed.catch_up()  # those that have ended are only in the reports
    known |= {number: order for number, order in feed.journal.orders.items() if not order.is_open}
    chosen = [
        known[number]
        for number in sorted(known)
        if known[number].symbol == symbol and number >= first and since <= known[number].created_ms <= until
    ]
    return [answers.queried(order) for order in (chosen[:limit] if first or since else chosen[-limit:])]


async def own_trades(gateway: WebGateway, call: Call) -> list[dict[str, Any]]:
    """The fills of the account in a market, from an id or a time on, or the latest."""
    parameters, feed = call.parameters, gateway.feed_of(call)
    market, limit = await gateway.market(parameters.text("symbol")), parameters.limit(500, _MOST_ROWS)
    order_id, first = parameters.number("orderId", 0), parameters.number("fromId", 0)
    since, until = parameters.number("startTime", 0), parameters.number("endTime", 2**62)
    await feed.catch_up()
    chosen = [
        fill
        for fill in feed.journal.fills
        if fill.symbol == market.symbol
        and order_id in (0, fill.order_id)
        and fill.trade_id >= first
        and since <= fill.time_ms <= until
    ]
    return [answers.own_trade(fill, market) for fill in (chosen[:limit] if first or since else chosen[-limit:])]


async def account(gateway: WebGateway, call: Call) -> dict[str, Any]:
    """Positions in the place of balances."""
    found = await gateway.feed_of(call).reader.account_status()
    rows = balances(found, gateway.settings.quote)
    if call.parameters.optional("omitZeroBalances") == "true":
        rows = [row for row in rows if Decimal(row["free"])]
    return {
        "makerCommission": 0,
        "takerCommission": 0,
        "buyerCommission": 0,
        "sellerCommission": 0,
        "canTrade": not found.limits.blocked,
        "canWithdraw": False,
        "canDeposit": False,
        "accountType": "SPOT",
        "updateTime": now_ms(),
        "balances": rows,
        "permissions": ["SPOT"],
        "uid": call.account,
    }
