"""Methods for an account: its orders, its fills and its balances.

Rules of this file.  A request may be the repetition of one that has been executed, here or at another gateway.  So each
command has an idempotency key, and answers are made of what the exchange has answered to that key.  What is read before
a command may be the effect of its first execution, so a request that cannot go on still asks for the first answer.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Sequence
from contextlib import aclosing
from decimal import Decimal
from functools import partial
from typing import Any, Final, TypeVar

from matchengine.errors import ForbiddenError, MatchEngineError, RefusedError
from matchengine.gateways.web import order_answers as answers
from matchengine.gateways.web import order_requests as requests
from matchengine.gateways.web.api_errors import NO_SUCH_ORDER, UNKNOWN_ORDER, ApiError, missing, rejection, wrong
from matchengine.gateways.web.balances import read_balances
from matchengine.gateways.web.call import Call
from matchengine.gateways.web.gateway import WebGateway
from matchengine.gateways.web.market_feeds import now_ms
from matchengine.gateways.web.numbers import total
from matchengine.gateways.web.outcome import api_error_of
from matchengine.gateways.web.paging import first_id, read_rows
from matchengine.gateways.web.parameters import Parameters
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import KeyedBatch
from matchengine.venue.client.feeds import oco_leg_number
from matchengine.venue.client.journal_queries import no_longer_kept
from matchengine.venue.client.order_tracker import report_of
from matchengine.venue.client.reader import ExchangeReader
from matchengine.venue.client.rejections import RejectionFacts, explain_rejection, known_text, read_facts

logger = logging.getLogger(__name__)

#: How long after the deadline of a call its answer still waits for the journal.
_LATE_S: Final = 1.0
_MOST_COUNTDOWN_MS: Final = 86_400_000
_REJECTED: Final = frozenset("89")
_ACCEPTED: Final = "0"
_RESPONSE_TYPES: Final = {name: name for name in ("ACK", "RESULT", "FULL")}
_REPLACE_MODES: Final = {"STOP_ON_FAILURE": False, "ALLOW_FAILURE": True}
_IDS_OF_PAIRS: Final = ("listClientOrderId", "aboveClientOrderId", "belowClientOrderId")

T = TypeVar("T")


async def _send(gateway: WebGateway, call: Call, step: str, commands: Sequence[pb.Command]) -> pb.SubmitResponse:
    """The first answer to a step of the call; it has no reports if that was to no commands."""
    return await gateway.orders.send(KeyedBatch(commands, call.idempotency_key(step)), call.deadline_s)


async def _execute(gateway: WebGateway, call: Call, step: str, command: pb.Command | ApiError) -> pb.SubmitResponse:
    """The first answer to a step, or ApiError for its rejection.  ``command`` is an error if there is none to send."""
    answer = await _send(gateway, call, step, [] if isinstance(command, ApiError) else [command])
    if not answer.reports:
        raise command if isinstance(command, ApiError) else ApiError(*UNKNOWN_ORDER)
    if (first := answer.reports[0]).exec_type in _REJECTED:
        raise await _why(gateway, call, None if isinstance(command, ApiError) else command, first)
    return answer


async def _why(gateway: WebGateway, call: Call, command: pb.Command | None, rejected: pb.Report) -> ApiError:
    """The error for a rejected command.  The figures of rules take several reads, for which bots should not wait."""
    if (text := known_text(rejected)) or command is None:
        return rejection(rejected.reason, text)
    facts = await read_facts(gateway.reader_of(call), command) if call.wants_figures else RejectionFacts()
    return rejection(rejected.reason, explain_rejection(command, rejected.reason, facts))


async def _in_full(
    gateway: WebGateway, call: Call, answer: pb.SubmitResponse, reports: Sequence[pb.Report]
) -> list[pb.Report]:
    """Some of the ``reports`` of an answer, which are of one kind and market, as the journal has them.

    Those that it does not tell in time have no ``sequence`` and no state of their order: the command has taken effect,
    and its caller must hear of that.
    """
    reader, time, first = gateway.reader_of(call, gateway.orders.leader), answer.exchange_time, reports[0]
    order_id = first.order_id if first.order_id == reports[-1].order_id else 0
    query = partial(reader.past_reports, symbol=first.symbol, order_id=order_id, since=time, until=time + 1)
    found: dict[object, pb.Report] = {}
    try:
        async with asyncio.timeout_at(call.deadline_s + _LATE_S), aclosing(reader.pages(query)) as pages:
            async for page in pages:
                found |= {_event_of(report): report for report in page.reports if report.index == answer.index}
    except (MatchEngineError, TimeoutError) as error:
        logger.warning("an answer lacks what only the journal tells: %(why)s", {"why": str(error) or "no answer"})
    for report in reports:
        report.index, report.exchange_time = answer.index, time
    return [found.get(_event_of(report), report) for report in reports]


def _event_of(report: pb.Report) -> object:
    """What tells a report from the others of its log entry."""
    return report.order_id, report.exec_type, report.trade_id, report.leaves_qty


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
    await gateway.reader_of(call).last_report()  # refused if the account is not granted
    return {}


def _response_type(parameters: Parameters, default: str = "") -> str:
    if not parameters.has("newOrderRespType"):
        return default or ("FULL" if parameters.text("type") in ("LIMIT", "MARKET") else "ACK")
    error = ApiError(-1130, "Data sent for parameter 'newOrderRespType' is not valid.")
    return parameters.choice("newOrderRespType", _RESPONSE_TYPES, error)


async def _place(gateway: WebGateway, call: Call, request: pb.NewOrder, response_type: str) -> dict[str, Any]:
    answer = await _execute(gateway, call, "order", call.command(new_order=request))
    order = answers.as_sent(request, answer.reports, answer.exchange_time)
    body = await _placed(gateway, call, answer, order, response_type)
    return body if response_type == "ACK" else body | {"origQuoteOrderQty": request.amount or "0"}


async def _placed(
    gateway: WebGateway, call: Call, answer: pb.SubmitResponse, order: pb.Report, response_type: str
) -> dict[str, Any]:
    """A new order in the form that the caller has chosen.  Fills whose commission is not known are left out."""
    body = answers.placed(order, response_type)
    if response_type == "FULL":
        fills = [report for report in answer.reports if report.order_id == order.order_id and report.trade_id]
        # A repeated answer, or that of an older node, may lack the fees.
        if not all(fill.liquidity for fill in fills):
            fills = await _in_full(gateway, call, answer, fills)
        if all(fill.liquidity for fill in fills):
            body["fills"] = answers.fills(fills, gateway.settings.quote)
    return body


async def place_pair(gateway: WebGateway, call: Call) -> dict[str, Any]:
    """A limit order and a stop order, of which one cancels the other."""
    call = call if any(map(call.parameters.has, _IDS_OF_PAIRS)) else call.as_new()
    parts, response_type = requests.pair(call.parameters), _response_type(call.parameters, "FULL")
    sent = [requests.new_order(part, call.client_id(part.text("type"))) for part in parts]
    name = call.parameters.optional("listClientOrderId") or call.client_id("list")
    call.parameters.require_all_read()
    answer = await _send_pair(gateway, call, *sent)
    starts = [place for place, report in enumerate(answer.reports) if report.exec_type == _ACCEPTED]
    orders = [
        answers.as_sent(request, answer.reports[start:], answer.exchange_time)
        for request, start in zip(sent, starts, strict=True)
    ]
    bodies = [await _placed(gateway, call, answer, order, response_type) for order in orders]
    return answers.placed_pair(bodies, name, is_open=any(map(answers.is_open, orders)))


async def _send_pair(gateway: WebGateway, call: Call, limit: pb.NewOrder, stop: pb.NewOrder) -> pb.SubmitResponse:
    """The answer if both orders are accepted; otherwise ApiError, after a single accepted one was cancelled."""
    stop.partner = oco_leg_number(limit.text_id)
    # The limit order is first: it cannot trade at once, and without it the stop order is rejected.
    commands = [call.command(new_order=order) for order in (limit, stop)]
    # The stop order would become the partner of an older order with this id.
    older = await gateway.reader_of(call).order(cl_ord_id=limit.text_id)
    is_taken = older.found and older.cl_ord_id == stop.partner
    answer = await _send(gateway, call, "pair", [] if is_taken else commands)
    if not answer.reports:
        raise await _why(gateway, call, commands[0], pb.Report(reason="DUPLICATE_CL_ORD_ID"))
    rejected = next((report for report in answer.reports if report.exec_type in _REJECTED), None)
    if rejected is None:
        return answer
    for report in answer.reports:
        if report.exec_type == _ACCEPTED:
            await _take_back(gateway, call, report, rejected.reason)
    raise await _why(gateway, call, commands[rejected.command], rejected)


async def _take_back(gateway: WebGateway, call: Call, accepted: pb.Report, reason: str) -> None:
    """Cancel an order whose partner was rejected for ``reason``; ApiError if it has traded, or may still be open."""
    outcome = await _outcome(_cancel(gateway, call, accepted.symbol, accepted.order_id, ""))
    if isinstance(outcome, ApiError) or Decimal(outcome.reports[0].cum_qty):
        text = f"Order list partially failed: {reason}. Order {accepted.order_id} has traded, or may still be open."
        raise ApiError(-2021, text, 409, {"orderId": accepted.order_id})


# --- changes -------------------------------------------------------------------------------


async def _find(reader: ExchangeReader, symbol: str, order_id: int, client_id: str) -> pb.OrderResponse:
    """An order of the account's in a market, open or not.  If there is none, the response has no ``order_id``."""
    if not order_id and not client_id:
        raise ApiError(-1102, "Param 'origClientOrderId' or 'orderId' must be sent, but both were empty/null!")
    try:
        found = await (reader.order(order_id=order_id) if order_id else reader.order(cl_ord_id=client_id))
    except ForbiddenError:
        await reader.last_report()  # raises the same, unless only the order is that of another account
        return pb.OrderResponse()
    except RefusedError:  # the text cannot be a client id
        return pb.OrderResponse()
    if not (found.found or found.ord_status):
        return pb.OrderResponse(known_since=found.known_since)
    is_own = found.account == reader.account and found.symbol == symbol
    return found if is_own and client_id in ("", found.text_id or str(found.cl_ord_id)) else pb.OrderResponse()


def _name_of(order_id: int, client_id: str) -> str:
    return f"orderId {order_id}" if order_id else f"client order id {client_id[:40]!r}"


def _not_there(error: tuple[int, str], what: str, symbol: str, order_id: int, client_id: str) -> ApiError:
    name = _name_of(order_id, client_id)
    return ApiError(*error, detail=f"{name} is not that of {what} of this account in {symbol[:40]!r}")


async def _cancel(gateway: WebGateway, call: Call, symbol: str, order_id: int, client_id: str) -> pb.SubmitResponse:
    found = await _find(gateway.reader_of(call), symbol, order_id, client_id)
    command: pb.Command | ApiError = _not_there(UNKNOWN_ORDER, "an open order", symbol, order_id, client_id)
    if found.found:
        command = call.command(cancel=requests.cancel(found))
    return await _execute(gateway, call, "cancel", command)


async def _canceled(gateway: WebGateway, call: Call, answer: pb.SubmitResponse, name: str) -> dict[str, Any]:
    (order,) = await _in_full(gateway, call, answer, answer.reports[:1])
    return answers.canceled(order, name or call.client_id("cancel"))


async def cancel(gateway: WebGateway, call: Call) -> dict[str, Any]:
    """Cancel an order."""
    parameters = call.parameters
    symbol, order_id = parameters.text("symbol"), parameters.number("orderId", 0)
    name = parameters.optional("newClientOrderId")
    answer = await _cancel(gateway, call, symbol, order_id, parameters.optional("origClientOrderId"))
    return await _canceled(gateway, call, answer, name)


async def cancel_all(gateway: WebGateway, call: Call) -> list[dict[str, Any]]:
    """Cancel all orders of the account in a market."""
    symbol = call.parameters.text("symbol")
    answer = await _execute(gateway, call, "cancel all", call.command(cancel_all=pb.CancelAll(symbol=symbol)))
    reports = [report for report in answer.reports if report.order_id]
    if not reports:
        raise ApiError(*UNKNOWN_ORDER, detail=wrong("symbol", symbol, "has no open order of this account"))
    orders = await _in_full(gateway, call, answer, reports)
    return [answers.canceled(order, call.client_id(f"cancel {order.order_id}")) for order in orders]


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
    symbol = parameters.text("symbol")
    order_id, client_id = parameters.number("orderId", 0), parameters.optional("origClientOrderId")
    found = await _find(gateway.reader_of(call), symbol, order_id, client_id)
    command: pb.Command | ApiError
    if not found.found:
        command = _not_there(UNKNOWN_ORDER, "an open order", symbol, order_id, client_id)
    elif (quantity := total(Decimal(found.leaves_qty), Decimal(found.cum_qty))) > parameters.decimal("newQty") > 0:
        command = call.command(symbol=symbol, replace=requests.new_quantity(found, parameters.text("newQty")))
    else:
        detail = wrong("newQty", parameters.text("newQty"), f"is not above 0 and below the quantity {quantity:f}")
        command = ApiError(-2038, "Order amend (quantity increase) is not supported.", detail=detail)
    answer = await _execute(gateway, call, "amend", command)
    (order,) = await _in_full(gateway, call, answer, answer.reports[:1])
    return answers.amended(order)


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
    answer = await _outcome(_cancel(gateway, call, request.symbol, order_id, client_id))
    placed: dict[str, Any] | ApiError | None = None
    if may_fail or not isinstance(answer, ApiError):
        placed = await _outcome(_place(gateway, call, request, response_type))
    canceled = answer if isinstance(answer, ApiError) else await _canceled(gateway, call, answer, name)
    return answers.replaced(canceled, placed)


async def _outcome(doing: Awaitable[T]) -> T | ApiError:
    try:
        return await doing
    except (ApiError, MatchEngineError) as error:
        return api_error_of(error)


# --- lists ---------------------------------------------------------------------------------


async def status(gateway: WebGateway, call: Call) -> dict[str, Any]:
    """An order, open or not."""
    parameters = call.parameters
    order_id, client_id = parameters.number("orderId", 0), parameters.optional("origClientOrderId")
    found = await _find(gateway.reader_of(call), symbol := parameters.text("symbol"), order_id, client_id)
    if found.order_id:
        return _queried(found)
    # From the first nanosecond on, nothing is missing.
    if found.known_since > 1:
        raise no_longer_kept(_name_of(order_id, client_id), found.known_since)
    raise _not_there(NO_SUCH_ORDER, "a known order", symbol, order_id, client_id)


def _queried(found: pb.OrderResponse) -> dict[str, Any]:
    return answers.queried(report_of(found), found.stop_price)


async def open_orders(gateway: WebGateway, call: Call) -> list[dict[str, Any]]:
    """The open orders of the account, in one market or in all."""
    symbol = call.parameters.optional("symbol")
    if symbol:
        await gateway.market(symbol)
    return [_queried(found) for found in await gateway.reader_of(call).open_orders() if symbol in ("", found.symbol)]


async def all_orders(gateway: WebGateway, call: Call) -> list[dict[str, Any]]:
    """The orders of the account in a market, from an id or a time on, or the latest."""
    parameters = call.parameters
    symbol, first = (await gateway.market(parameters.text("symbol"))).symbol, first_id(parameters, "orderId")
    query = partial(gateway.reader_of(call).past_orders, symbol=symbol, first_order_id=first)
    return [answers.queried(order) for order in await read_rows(query, lambda page: page.reports, parameters, first)]


async def own_trades(gateway: WebGateway, call: Call) -> list[dict[str, Any]]:
    """The fills of the account in a market, from an id or a time on, or the latest."""
    parameters = call.parameters
    symbol, first = (await gateway.market(parameters.text("symbol"))).symbol, first_id(parameters, "fromId")
    reader, order_id = gateway.reader_of(call), parameters.number("orderId", 0)
    query = partial(reader.past_reports, symbol=symbol, order_id=order_id, first_trade_id=first, executions=True)
    fills = await read_rows(query, lambda page: page.reports, parameters, first)
    return [answers.own_trade(fill, gateway.settings.quote) for fill in fills]


async def account(gateway: WebGateway, call: Call) -> dict[str, Any]:
    """The account with its balances."""
    reader = gateway.reader_of(call)
    found = await reader.account_status()
    rows = await read_balances(reader, found.positions, gateway.settings.quote)
    if call.parameters.optional("omitZeroBalances") == "true":
        rows = [row for row in rows if Decimal(row["free"]) or Decimal(row["locked"])]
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
