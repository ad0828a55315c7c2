"""Methods for order lists, which :mod:`.order_lists` describes.  The rules of :mod:`.order_commands` hold here."""

import asyncio
from collections import deque
from collections.abc import Mapping, Sequence
from contextlib import aclosing, suppress
from decimal import Decimal
from functools import partial
from operator import attrgetter
from typing import Any, Final

from matchengine.errors import MatchEngineError
from matchengine.gateways.web.server.api_errors import UNKNOWN_ORDER, ApiError, rejection, wrong
from matchengine.gateways.web.server.call import Call
from matchengine.gateways.web.server.lacking import lacking
from matchengine.gateways.web.server.order_terms import Target, target_of
from matchengine.gateways.web.server.paging import (
    DEFAULT_ROWS,
    MAX_ROWS,
    first_id,
    in_time,
    not_known,
    past_orders_of_kind,
    period,
    skips_expired,
)
from matchengine.gateways.web.spot import binance_checks, last_updates
from matchengine.gateways.web.spot import binance_forms as forms
from matchengine.gateways.web.spot import order_answers as answers
from matchengine.gateways.web.spot import order_refusals as refusals
from matchengine.gateways.web.spot import order_requests as requests
from matchengine.gateways.web.spot.binance_forms import binance_form
from matchengine.gateways.web.spot.order_answers import OrderList
from matchengine.gateways.web.spot.order_commands import (
    execute,
    first_response,
    refuse,
    rejection_error,
    send,
)
from matchengine.gateways.web.spot.order_lists import read_lists, read_open_lists, read_order
from matchengine.gateways.web.spot.order_methods import cancel_command, cancel_order, canceled, order_of, placed
from matchengine.gateways.web.spot.spot import Spot
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.journal_pb2 import ORDER_KIND_SECOND_LEG
from matchengine.venue.client.complete_reports import state_of
from matchengine.venue.client.feeds import oco_leg_number
from matchengine.venue.client.lost_outcomes import unreadable
from matchengine.venue.client.order_checks import find_order, has_valid_id, is_reached, read_status
from matchengine.venue.client.order_tracker import is_open
from matchengine.venue.client.packed_pages import open_rows, page_rows
from matchengine.venue.client.reader import ExchangeReader
from matchengine.venue.typed_records import REJECTIONS, ReportRow, ReportType

#: A request with one of these can be told from an equal one.
_CLIENT_IDS: Final = tuple(f"{owner}ClientOrderId" for owner in ("list", "above", "below", "limit", "stop"))
_LINKED: Final = pb.Conditions(linked=True)


# --- new lists -----------------------------------------------------------------------------


@binance_form(forms.list_with_reports)
async def place(spot: Spot, call: Call, *, is_old_form: bool = False) -> dict[str, Any]:
    """A stop loss and a profit leg, of which one cancels the other.  The old form is that of ``order/oco``."""
    read_legs = requests.legs_in_old_form if is_old_form else requests.legs
    legs = read_legs(call.parameters)
    if not any(map(call.parameters.has, _CLIENT_IDS)):
        call = call.as_new()
    sent = [order_of(spot, leg, call.client_id(leg.text("type"))) for leg in legs]
    stop, profit = sent
    for leg in legs:
        leg.require_all_read()
    if is_old_form:
        binance_checks.check_old_list(spot, stop)
    if spot.as_binance:
        default_name = call.client_id("list")
        default_type = "RESULT"
    else:
        default_name = stop.text_id
        default_type = "FULL"
    name = call.parameters.optional("listClientOrderId") or default_name
    response_type = requests.response_type(call.parameters, default_type)
    if name == profit.text_id and name != stop.text_id:
        raise lacking(f"a listClientOrderId {name[:40]!r} that is also the id of the profit leg", "choose another one")
    reports = await _send_legs(spot, call, name, stop, profit)
    starts = [at for at, report in enumerate(reports) if report.exec_type == ReportType.NEW]
    if len(starts) != len(sent):
        raise unreadable(f"it has the reports of {len(starts)} of the list's {len(sent)} orders")
    bodies = [placed(spot, reports[at:], request, response_type) for request, at in zip(sent, starts, strict=True)]
    latest = {report.order_id: report for report in reports}
    states = [latest[reports[at].order_id] for at in starts]
    return answers.with_reports(OrderList(name, *states), bodies)


async def _send_legs(spot: Spot, call: Call, name: str, stop: pb.NewOrder, profit: pb.NewOrder) -> Sequence[ReportRow]:
    """The reports if both orders are accepted; otherwise ApiError, and neither stays open."""
    profit_price = profit.price or profit.stop_price or profit.activation_price
    between = pb.Conditions(other_leg_price=profit_price, reject_if_reached=not profit_price)
    linked = pb.Conditions(linked=True, reject_if_reached=profit.ord_type in requests.WITH_STOP)
    stop_command = call.command(new_order=stop, conditions=between)
    profit_command = call.command(new_order=profit, conditions=linked)
    # The stop comes under the name of the list, so that the journal keeps that, and gets its own in the same batch.
    stop_command.new_order.text_id = name
    profit_command.new_order.partner = oco_leg_number(name)
    commands = [stop_command, profit_command]
    if name != stop.text_id:
        renaming = pb.ReplaceOrder(orig_text_id=name, text_id=stop.text_id)
        commands.append(call.command(symbol=stop.symbol, replace=renaming, conditions=_LINKED))
    refusals.limit_open_orders(spot, stop_command, begins_list=True)
    if profit.ord_type in requests.WITH_STOP:
        refusals.limit_open_orders(spot, profit_command)
    refusal = (
        await refusals.of_orders(spot, call, stop, profit)
        or await _refusal_of_terms(spot, call, stop, profit)
        or await _refusal_of_name(spot, call, name, stop)
        or await binance_checks.of_peg(spot, call, profit)
        or await refusals.of_rate(spot, call, 2)
    )
    if refusal:
        await refuse(spot, call, "pair", refusal)
    reports = await send(spot, call, "pair", commands)
    rejected = next((report for report in reports if report.exec_type in REJECTIONS), None)
    if rejected is None:
        return reports
    first = reports[0]
    stop_state = next(report for report in reversed(reports) if report.order_id == first.order_id)
    has_outlasted = is_open(stop_state) or bool(stop_state.cum_notional)
    if first.exec_type == ReportType.NEW and has_outlasted:
        await _take_back(spot, call, stop_state, rejected.reason)
    raise await rejection_error(spot, call, commands[rejected.command], rejected)


async def _refusal_of_terms(spot: Spot, call: Call, stop: pb.NewOrder, profit: pb.NewOrder) -> ApiError | None:
    """What the exchange would find only after it has entered the stop, or not at all.  A usual list needs no read."""
    takes_profit = profit.ord_type in requests.WITH_STOP
    has_more_terms = takes_profit or profit.display_quantity or profit.peg
    is_usual = profit.time_in_force == pb.TIME_IN_FORCE_GTC and not has_more_terms
    needs_market = not (is_usual and has_valid_id(stop) and has_valid_id(profit))
    if needs_market and (market := await read_status(spot.server.reader_of(call), stop.symbol)):
        for order in (stop, profit):
            if failure := refusals.broken_term(spot, call, order, market):
                return failure
        # Without a limit price, the conditions of the first leg cover this.
        if profit.price and is_reached(profit, market.last_price):
            rule = f"has been reached: the last price is {market.last_price}"
            detail = wrong("stopPrice", profit.stop_price or profit.activation_price, rule)
            return rejection("STOP_PRICE_REACHED", detail)
    if takes_profit:
        return await refusals.of_two_stops(spot, call, stop.symbol)
    return None


async def _refusal_of_name(spot: Spot, call: Call, name: str, stop: pb.NewOrder) -> ApiError | None:
    """The error if the name of a new list is in use."""
    # The exchange finds a duplicate of the stop's own id, and a drawn id has none.
    if name == stop.text_id or not call.parameters.has("listClientOrderId"):
        return None
    holder, namesake = await _find_list(spot.server.reader_of(call), Target("", 0, name))
    if namesake and namesake.is_open:
        return rejection("DUPLICATE_CL_ORD_ID", f"client order id {name!r} already belongs to an open list")
    return binance_checks.of_list_name(spot, name, holder)


async def _take_back(spot: Spot, call: Call, accepted: ReportRow, reason: str) -> None:
    """Cancel an order that has outlasted the rejection of its list; ApiError if it has traded, or may still be open."""
    with suppress(ApiError, MatchEngineError):
        command = cancel_command(call, Target(accepted.symbol, accepted.order_id, ""))
        reports = await execute(spot, call, "cancel", command)
        if not Decimal(reports[0].cum_qty):
            return
    text = f"Order list partially failed: {reason}. Order {accepted.order_id} has traded, or may still be open."
    raise ApiError(-2021, text, 409, {"orderId": accepted.order_id})


# --- lists that exist ----------------------------------------------------------------------


async def _find_list(reader: ExchangeReader, target: Target) -> tuple[pb.OrderResponse, OrderList | None]:
    """The order that ``target`` names, and the list of that name which begins with it, if there is one."""
    if target.number:  # then both legs can be read together
        stop, second = await asyncio.gather(find_order(reader, *target), read_order(reader, target.number + 1))
    else:
        stop = await find_order(reader, *target)
        second = None
    lists = await read_lists(reader, [state_of(stop)], [second] if second else [])
    listed = lists.get(stop.order_id)
    if listed is None or listed.id != stop.order_id:
        return stop, None
    if target.client_id and target.client_id != listed.name:
        return stop, None
    return stop, listed


async def _requested_list(spot: Spot, call: Call, target: Target) -> tuple[pb.OrderResponse, OrderList | None]:
    """See :func:`_find_list`; ``target`` has the id under which clients know the list."""
    list_id = spot.list_ids.to_exchange(target.number)
    if target.number and not list_id:
        return pb.OrderResponse(), None
    return await _find_list(spot.server.reader_of(call), target._replace(number=list_id))


async def cancel(spot: Spot, call: Call) -> dict[str, Any]:
    """Cancel what is open of a list."""
    target = target_of(call.parameters, "orderListId", "listClientOrderId")
    name = call.parameters.optional("newClientOrderId")
    _, listed = await _requested_list(spot, call, target)
    if listed and listed.is_open:
        leg = Target(target.symbol, next(filter(is_open, listed.legs)).order_id, "")
        return await cancel_order(spot, call, leg, name)
    # A repetition finds that its own first execution has ended the list.
    reports = await first_response(spot, call, "cancel", [])
    if not reports or reports[0].exec_type in REJECTIONS:
        raise target.not_there(UNKNOWN_ORDER, "an open order list")
    return await canceled(spot, call, reports, name)


@binance_form(forms.with_list_id)
async def status(spot: Spot, call: Call) -> dict[str, Any]:
    """A list, open or not."""
    target = target_of(call.parameters, "orderListId", has_symbol=False)
    if spot.as_binance and target.client_id:
        target = target._replace(number=0)
    found, listed = await _requested_list(spot, call, target)
    if not listed and found.ord_status and not target.number:
        listed = await _newest_list(spot, call, target)
    if listed:
        return answers.order_list(listed)
    raise await not_known(spot.server, call, target, found, "a known order list")


async def _newest_list(spot: Spot, call: Call, target: Target) -> OrderList | None:
    """The list of a name that a later order, perhaps in another market, has taken as its client id."""
    targets = [target._replace(symbol=symbol) for symbol in await spot.market_data.symbols()]
    async with in_time():
        found = await spot.server.read_each(targets, partial(_find_list, spot.server.reader_of(call)))
    return max((listed for _, listed in found if listed), key=attrgetter("id"), default=None)


@binance_form(forms.rows(forms.with_list_id))
async def open_lists(spot: Spot, call: Call) -> list[dict[str, Any]]:
    """The lists of the account that have an open order."""
    reader = spot.server.reader_of(call)
    orders = [order async for page in reader.order_pages(packed=True) for order in open_rows(page)]
    lists = await read_open_lists(reader, orders)
    return [*map(answers.order_list, _distinct(lists))]


@binance_form(forms.rows(forms.with_list_id))
async def all_lists(spot: Spot, call: Call) -> list[dict[str, Any]]:
    """The lists of the account from an id or a time on, or the latest."""
    if last_updates.selects_by_update(spot, call):
        async with in_time():
            return [*map(answers.order_list, await last_updates.LastUpdates(spot.server, call).lists())]
    reader = spot.server.reader_of(call)
    parameters = call.parameters
    first = first_id(parameters, "fromId")
    if first:
        first = max(spot.list_ids.to_exchange(first), 1)
    since, until = period(parameters, spot.server.clock)
    second_legs: deque[ReportRow] = deque(maxlen=parameters.limit(DEFAULT_ROWS, MAX_ROWS))
    has_beginning = bool(first) or since is not None
    # The second leg tells that there is a list.
    first_order_id = first + 1 if first else 0
    skips = skips_expired(spot.server, call)
    past_orders = partial(past_orders_of_kind, reader, ORDER_KIND_SECOND_LEG, skip_expired=skips)
    query = reader.pages(past_orders, first_order_id=first_order_id, since=since, until=until)
    async with in_time(), aclosing(query) as pages:
        orders = (order async for page in pages for order in page_rows(page))
        async for order in orders:
            if not order.partner:
                continue
            second_legs.append(order)
            if has_beginning and len(second_legs) == second_legs.maxlen:
                break
        lists = await read_lists(reader, second_legs)
    return [*map(answers.order_list, _distinct(lists))]


def _distinct(lists: Mapping[int, OrderList]) -> list[OrderList]:
    """Each list once; ``lists`` has it under the ids of both legs."""
    return [listed for order_id, listed in lists.items() if order_id == listed.id]
