"""Methods for an account: its orders, its fills and its positions.

Rules of this file.  A request may be the repetition of one that has been executed, here or at another gateway.  So each
command has an idempotency key, and answers are made of what the exchange has answered to that key.  What is read before
a command may be the effect of its first execution, so a request that cannot go on still asks for the first answer.
"""

from __future__ import annotations

from collections.abc import Awaitable, Sequence
from decimal import Decimal
from typing import Any, Final

from matchengine.errors import ForbiddenError, MatchEngineError, RefusedError
from matchengine.gateways.web import order_answers as answers
from matchengine.gateways.web import order_requests as requests
from matchengine.gateways.web.account_feed import AccountFeed
from matchengine.gateways.web.api_errors import NO_SUCH_ORDER, UNKNOWN_ORDER, ApiError, missing, rejection, wrong
from matchengine.gateways.web.call import Call
from matchengine.gateways.web.gateway import WebGateway
from matchengine.gateways.web.market_feeds import now_ms
from matchengine.gateways.web.markets import assets_of, balances
from matchengine.gateways.web.order_records import Fill, Order, answered, changed_unseen
from matchengine.gateways.web.outcome import api_error_of
from matchengine.gateways.web.parameters import Parameters
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import KeyedBatch
from matchengine.venue.client.feeds import oco_leg_number
from matchengine.venue.client.rejections import RejectionFacts, explain_rejection, read_facts

_MOST_ROWS: Final = 1000
_MOST_COUNTDOWN_MS: Final = 86_400_000
_REJECTED: Final = frozenset("89")
_ACCEPTED: Final = "0"
_RESPONSE_TYPES: Final = {name: name for name in ("ACK", "RESULT", "FULL")}
_REPLACE_MODES: Final = {"STOP_ON_FAILURE": False, "ALLOW_FAILURE": True}
_IDS_OF_PAIRS: Final = ("listClientOrderId", "aboveClientOrderId", "belowClientOrderId")


async def _send(gateway: WebGateway, call: Call, step: str, commands: Sequence[pb.Command]) -> pb.SubmitResponse:
    """The first answer to a step of the call; it has no reports if that was to no commands."""
    return await gateway.orders.send(KeyedBatch(commands, call.idempotency_key(step)), call.deadline_s)


async def _execute(gateway: WebGateway, call: Call, step: str, command: pb.Command | ApiError) -> pb.SubmitResponse:
    """The first answer to a step, or ApiError for its rejection.  ``command`` is an error if there is none to send."""
    answer = await _send(gateway, call, step, [] if isinstance(command, ApiError) else [command])
    if not answer.reports:
        raise command if isinstance(command, ApiError) else ApiError(*UNKNOWN_ORDER)
    if (first := answer.reports[0]).exec_type in _REJECTED:
        raise (
            rejection(first.reason)
            if isinstance(command, ApiError)
            else await _why(gateway, call, command, first.reason)
        )
    return answer


async def _why(gateway: WebGateway, call: Call, command: pb.Command, reason: str) -> ApiError:
    """The error for a rejected command.  The figures of rules take several reads, for which bots should not wait."""
    facts = await read_facts(gateway.feed_of(call).reader, command) if call.wants_figures else RejectionFacts()
    return rejection(reason, explain_rejection(command, reason, facts))


# --- new orders ----------------------------------------------------------------------------


async def place(gateway: WebGateway, call: Call) -> dict[str, Any]:
    """A new order."""
    call = call if call.parameters.has("newClientOrderId") else call.as_new()
    request = requests.new_order(call.parameters, call.client_id("order"))
    response_type = _response_type(call.parameters)
    call.parameters.require_all_read()
    return await _place(gateway, call, request, response_type)


async def try_out(gateway: WebGateway, call: Call) -> dict[str, Any]:
    """Check an order without sending it."""
    request = requests.new_order(call.parameters, call.client_id("order"))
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
    answer = await _execute(gateway, call, "order", call.command(new_order=request))
    order, fills = _as_sent(call.parameters, request, answer.reports, answer.exchange_time)
    return answers.placed(order, fills, assets_of(request.symbol, gateway.settings.quote)[1], response_type)


def _as_sent(
    parameters: Parameters, request: pb.NewOrder, reports: Sequence[pb.Report], exchange_time: int
) -> tuple[Order, list[Fill]]:
    """The order of the first report with its fills, and with the terms that reports do not tell."""
    order, fills = answered(reports, exchange_time)
    order.client_id = request.text_id  # by the time of a repetition, the exchange may have forgotten the text
    order.kind = parameters.text("type")
    order.time_in_force = parameters.optional("timeInForce") or "GTC"
    order.stop_price = parameters.optional("stopPrice")
    order.iceberg_quantity = parameters.optional("icebergQty")
    order.self_trade = parameters.optional("selfTradePreventionMode") or "NONE"
    return order, fills


async def place_pair(gateway: WebGateway, call: Call) -> dict[str, Any]:
    """A limit order and a stop order, of which one cancels the other."""
    call = call if any(map(call.parameters.has, _IDS_OF_PAIRS)) else call.as_new()
    parts, response_type = requests.pair(call.parameters), _response_type(call.parameters, "FULL")
    sent = [requests.new_order(part, call.client_id(part.text("type"))) for part in parts]
    name = call.parameters.optional("listClientOrderId") or call.client_id("list")
    call.parameters.require_all_read()
    answer = await _send_pair(gateway, call, *sent)
    starts = [place for place, report in enumerate(answer.reports) if report.exec_type == _ACCEPTED]
    found = [
        _as_sent(part, request, answer.reports[start:], answer.exchange_time)
        for part, request, start in zip(parts, sent, starts, strict=True)
    ]
    _, quote = assets_of(sent[0].symbol, gateway.settings.quote)
    orders = [answers.placed(order, fills, quote, response_type) for order, fills in found]
    return answers.placed_pair(orders, name, is_open=any(order.is_open for order, _ in found))


async def _send_pair(gateway: WebGateway, call: Call, limit: pb.NewOrder, stop: pb.NewOrder) -> pb.SubmitResponse:
    """The answer if both orders are accepted; otherwise ApiError, after a single accepted one was cancelled."""
    stop.partner = oco_leg_number(limit.text_id)
    # The limit order is first: it cannot trade at once, and without it the stop order is rejected.
    commands = [call.command(new_order=order) for order in (limit, stop)]
    # The stop order would become the partner of an older order with this id.
    older = await gateway.feed_of(call).reader.order(cl_ord_id=limit.text_id)
    is_taken = older.found and older.cl_ord_id == stop.partner
    answer = await _send(gateway, call, "pair", [] if is_taken else commands)
    if not answer.reports:
        raise await _why(gateway, call, commands[0], "DUPLICATE_CL_ORD_ID")
    rejected = next((report for report in answer.reports if report.exec_type in _REJECTED), None)
    if rejected is None:
        return answer
    for report in answer.reports:
        if report.exec_type == _ACCEPTED:
            await _take_back(gateway, call, report, rejected.reason)
    raise await _why(gateway, call, commands[rejected.command], rejected.reason)


async def _take_back(gateway: WebGateway, call: Call, accepted: pb.Report, reason: str) -> None:
    """Cancel an order whose partner was rejected for ``reason``; ApiError if it has traded, or may still be open."""
    outcome = await _outcome(_cancel(gateway, call, accepted.symbol, accepted.order_id, "", ""))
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


def _not_there(error: tuple[int, str], what: str, symbol: str, order_id: int, client_id: str) -> ApiError:
    name = f"orderId {order_id}" if order_id else f"client order id {client_id[:40]!r}"
    return ApiError(*error, detail=f"{name} is not that of {what} of this account in {symbol[:40]!r}")


async def _cancel(
    gateway: WebGateway, call: Call, symbol: str, order_id: int, client_id: str, name: str
) -> dict[str, Any]:
    found = await _find(gateway.feed_of(call), symbol, order_id, client_id)
    command: pb.Command | ApiError = _not_there(UNKNOWN_ORDER, "an open order", symbol, order_id, client_id)
    if found is not None and found.found:
        command = call.command(cancel=requests.cancel(found))
    order = await _changed(gateway.feed_of(call), found, await _execute(gateway, call, "cancel", command))
    return answers.canceled(order, name or call.client_id("cancel"))


async def _changed(feed: AccountFeed, found: pb.OrderResponse | None, answer: pb.SubmitResponse) -> Order:
    """The order that a command has changed, as it was then; ``found`` was read before the command was sent."""
    report = answer.reports[0]
    report.exchange_time = answer.exchange_time
    if found is not None and found.found and found.order_id == report.order_id:
        order = feed.known(found)
    else:
        order = changed_unseen(report)
    order.apply(report)
    await feed.complete([order])
    return order


async def cancel(gateway: WebGateway, call: Call) -> dict[str, Any]:
    """Cancel an order."""
    parameters = call.parameters
    symbol, order_id = parameters.text("symbol"), parameters.number("orderId", 0)
    name = parameters.optional("newClientOrderId")
    return await _cancel(gateway, call, symbol, order_id, parameters.optional("origClientOrderId"), name)


async def cancel_all(gateway: WebGateway, call: Call) -> list[dict[str, Any]]:
    """Cancel all orders of the account in a market."""
    feed, symbol = gateway.feed_of(call), call.parameters.text("symbol")
    orders = {order.order_id: order for order in await feed.open_orders(symbol, timeout_s=0)}
    answer = await _execute(gateway, call, "cancel all", call.command(cancel_all=pb.CancelAll(symbol=symbol)))
    canceled = []
    for report in answer.reports:
        if report.order_id:
            report.exchange_time = answer.exchange_time
            order = orders.get(report.order_id) or changed_unseen(report)
            order.apply(report)
            canceled.append(order)
    if not canceled:
        raise ApiError(*UNKNOWN_ORDER, detail=wrong("symbol", symbol, "has no open order of this account"))
    await feed.complete(canceled)
    return [answers.canceled(order, call.client_id(f"cancel {order.order_id}")) for order in canceled]


async def cancel_all_later(gateway: WebGateway, call: Call) -> dict[str, Any]:
    """Cancel all orders of the account after a time, unless another such request puts that off; 0 revokes it."""
    after_ms = call.parameters.number("countdownTime", high=_MOST_COUNTDOWN_MS)
    # Binance's futures have a timer for each symbol.  A client that names one would lose the orders of all others.
    call.parameters.require_all_read()
    await _execute(gateway, call, "countdown", call.command(cancel_all=pb.CancelAll(after=after_ms * 1_000_000)))
    return {"countdownTime": str(after_ms)}


async def amend(gateway: WebGateway, call: Call) -> dict[str, Any]:
    """Lower the quantity of an order, which keeps its place."""
    parameters = call.parameters
    feed, symbol = gateway.feed_of(call), parameters.text("symbol")
    order_id, client_id = parameters.number("orderId", 0), parameters.optional("origClientOrderId")
    found = await _find(feed, symbol, order_id, client_id)
    command: pb.Command | ApiError
    if found is None or not found.found:
        command = _not_there(UNKNOWN_ORDER, "an open order", symbol, order_id, client_id)
    elif Decimal(quantity := feed.known(found).quantity) > parameters.decimal("newQty") > 0:
        command = call.command(symbol=symbol, replace=requests.new_quantity(found, parameters.text("newQty")))
    else:
        detail = wrong("newQty", parameters.text("newQty"), f"is not above 0 and below the quantity {quantity}")
        command = ApiError(-2038, "Order amend (quantity increase) is not supported.", detail=detail)
    answer = await _execute(gateway, call, "amend", command)
    order = await _changed(feed, found, answer)
    return {"transactTime": order.updated_ms, "executionId": answer.index, "amendedOrder": answers.amended(order)}


async def cancel_and_place(gateway: WebGateway, call: Call) -> dict[str, Any]:
    """Cancel an order, and place another one afterwards.

    These are two commands.  Others may come between them, as at Binance.
    """
    parameters = call.parameters
    may_fail = parameters.choice("cancelReplaceMode", _REPLACE_MODES, missing("cancelReplaceMode"))
    request, response_type = requests.new_order(parameters, call.client_id("order")), _response_type(parameters)
    order_id, client_id = parameters.number("cancelOrderId", 0), parameters.optional("cancelOrigClientOrderId")
    name = parameters.optional("cancelNewClientOrderId")
    parameters.require_all_read()
    canceled = await _outcome(_cancel(gateway, call, request.symbol, order_id, client_id, name))
    placed: dict[str, Any] | ApiError | None = None
    if may_fail or not isinstance(canceled, ApiError):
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
    found = await _find(feed, symbol := parameters.text("symbol"), order_id, client_id)
    if found is None:
        raise _not_there(NO_SUCH_ORDER, "a known order", symbol, order_id, client_id)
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
