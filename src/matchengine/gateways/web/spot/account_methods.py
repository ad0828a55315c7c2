"""Methods that read an account: its orders, its fills and its balances."""

import asyncio
from contextlib import suppress
from functools import partial
from itertools import pairwise
from typing import Any

from matchengine.errors import GapError
from matchengine.gateways.web.server.api_errors import NO_SUCH_ORDER, ApiError, rejection, wrong
from matchengine.gateways.web.server.call import Call
from matchengine.gateways.web.server.long_lists import list_in_parts
from matchengine.gateways.web.server.numbers import milliseconds
from matchengine.gateways.web.server.order_terms import Target, target_of
from matchengine.gateways.web.server.paging import (
    DEFAULT_ROWS,
    MAX_ROWS,
    first_id,
    in_time,
    not_known,
    read_rows,
    skips_expired,
)
from matchengine.gateways.web.spot import binance_forms as forms
from matchengine.gateways.web.spot import commissions, last_updates
from matchengine.gateways.web.spot import order_answers as answers
from matchengine.gateways.web.spot.balances import read_account
from matchengine.gateways.web.spot.binance_forms import binance_form
from matchengine.gateways.web.spot.cancel_ids import ChosenId
from matchengine.gateways.web.spot.order_lists import read_lists, read_open_lists
from matchengine.gateways.web.spot.spot import Spot
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.complete_reports import state_of
from matchengine.venue.client.order_checks import find_order
from matchengine.venue.client.order_tracker import client_id
from matchengine.venue.client.packed_pages import each_open_row, each_page_row, page_rows
from matchengine.venue.client.reader import ExchangeReader
from matchengine.venue.typed_records import ReportType


async def _known_order(spot: Spot, call: Call, target: Target) -> pb.OrderResponse:
    found = await find_order(spot.server.reader_of(call), *target)
    if found.order_id and target.client_id in ("", client_id(found)):
        return found
    if found.order_id and target.number:
        raise _ids_differ(target)
    raise await not_known(spot.server, call, target, found, "a known order")


def _ids_differ(target: Target) -> ApiError:
    detail = wrong("client order id", target.client_id, f"is not that of order {target.number}")
    return rejection("ORDER_IDS_DIFFER", detail)


@binance_form(forms.order)
async def status(spot: Spot, call: Call) -> dict[str, Any]:
    """An order, open or not."""
    target = target_of(call.parameters)
    if spot.as_binance and target.client_id:
        return await _by_either_client_id(spot, call, target)
    return await _queried(spot, call, target)


async def _by_either_client_id(spot: Spot, call: Call, target: Target) -> dict[str, Any]:
    """An order by its own client id, which Binance is seen to keep, or by its cancel's, as Binance documents."""
    lookup = target
    if target.number:
        lookup = target._replace(client_id="")
    elif canceled_id := spot.cancel_ids.find_order(ChosenId(call.account, target.symbol, target.client_id)):
        namesake = await find_order(spot.server.reader_of(call), *target)
        lookup = Target(target.symbol, max(canceled_id, namesake.order_id), "")
    order = await _queried(spot, call, lookup)
    client_ids = {order["clientOrderId"]}
    if order["status"] == "CANCELED":
        client_ids.add(spot.cancel_ids.of_order(order["orderId"]))
    if target.client_id in client_ids:
        return order
    if target.number:
        raise _ids_differ(target)
    raise target.not_there(NO_SUCH_ORDER, "a known order")


async def _queried(spot: Spot, call: Call, target: Target) -> dict[str, Any]:
    found = await _known_order(spot, call, target)
    order = state_of(found)
    is_lone_stop = found.found and order.waiting and not found.partner_order_id
    lists = {} if is_lone_stop else await read_lists(spot.server.reader_of(call), [order])
    return answers.queried(order, lists.get(order.order_id), found.stop_price)


@binance_form(forms.rows(forms.order))
async def open_orders(spot: Spot, call: Call) -> list[dict[str, Any]]:
    """The open orders of the account, in one market or in all."""
    symbol = call.parameters.optional("symbol")
    reader = spot.server.reader_of(call)
    if symbol:
        await spot.market_data.listed(symbol)
    pages = [page async for page in reader.order_pages(packed=True, symbol=symbol)]
    orders = await list_in_parts(order for page in pages for order in each_open_row(page) if order.futures is None)
    stop_prices = {order.order_id: order.stop_price for page in pages for order in page.orders}
    lists = await read_open_lists(reader, orders)
    return await list_in_parts(
        answers.queried(each, lists.get(each.order_id), stop_prices.get(each.order_id, "")) for each in orders
    )


@binance_form(forms.rows(forms.order))
async def all_orders(spot: Spot, call: Call) -> list[dict[str, Any]]:
    """The orders of the account in a market, from an id or a time on, or the latest."""
    parameters = call.parameters
    reader = spot.server.reader_of(call)
    symbol = await spot.market_data.ever_listed(parameters.text("symbol"))
    first = first_id(parameters, "orderId")
    if last_updates.selects_by_update(spot, call):
        async with in_time():
            orders = await last_updates.LastUpdates(spot.server, call, symbol).orders()
            lists = await read_lists(reader, orders)
    else:
        query = partial(reader.past_orders, symbol=symbol, first_order_id=first, packed=True)
        orders = await read_rows(spot.server, call, query, each_page_row, first)
        # Only the last one can be a stop whose list ends behind these rows.
        lists = await read_lists(reader, [order for order in orders if order.partner] + orders[-1:], orders)
    return await list_in_parts(answers.queried(order, lists.get(order.order_id)) for order in orders)


async def amendments(spot: Spot, call: Call) -> list[dict[str, Any]]:
    """The changes of an order's quantity that the account has asked for, the oldest first."""
    parameters = call.parameters
    reader = spot.server.reader_of(call)
    target = Target(parameters.text("symbol"), parameters.number("orderId", low=1), "")
    first = parameters.number("fromExecutionId", 0)
    limit = parameters.limit(DEFAULT_ROWS, MAX_ROWS)
    await _known_order(spot, call, target)
    async with in_time():
        pages = reader.pages(reader.past_reports, order_id=target.number, skip_expired=skips_expired(spot.server, call))
        reports = [report async for page in pages for report in page_rows(page)]
    return [
        answers.amendment(before, after)
        for before, after in pairwise(reports)
        if after.exec_type == ReportType.REPLACED and after.order_qty != before.order_qty and after.sequence >= first
    ][:limit]


@binance_form(forms.rows(forms.with_list_id))
async def own_trades(spot: Spot, call: Call) -> list[dict[str, Any]]:
    """The fills of the account in a market, from an id or a time on, or the latest."""
    parameters = call.parameters
    symbol = await spot.market_data.ever_listed(parameters.text("symbol"))
    first = first_id(parameters, "fromId")
    reader = spot.server.reader_of(call)
    order_id = parameters.number("orderId", 0, low=1)
    query = partial(reader.past_reports, symbol=symbol, order_id=order_id, first_trade_id=first, executions=True)
    fills = await read_rows(spot.server, call, partial(query, packed=True), each_page_row, first)
    async with in_time():
        lists = await read_lists(reader, fills)
    quote = spot.server.settings.quote
    return await list_in_parts(answers.own_trade(fill, lists.get(fill.order_id), quote) for fill in fills)


async def commission(spot: Spot, call: Call) -> dict[str, Any]:
    """The account's fee rates in a market."""
    reader = spot.server.reader_of(call)
    symbol = await spot.market_data.listed(call.parameters.text("symbol"))
    reads = reader.account_status(omit_settled=True, symbol=symbol), reader.instrument_status(symbol)
    own, market = await asyncio.gather(*reads)
    return commissions.of_market(market, own)


@binance_form(forms.account)
async def account(spot: Spot, call: Call) -> dict[str, Any]:
    """The account with its balances."""
    reader = spot.server.reader_of(call)
    omit_zeros = call.parameters.flag("omitZeroBalances")
    found, rows = await read_account(reader, spot.server.settings.quote, omit_zeros=omit_zeros)
    return {
        **commissions.of_account(found.overview),
        "canTrade": not (found.limits.blocked or found.frozen),
        # At Binance, these describe the account and not the key.
        "canWithdraw": spot.as_binance,
        "canDeposit": spot.as_binance,
        "brokered": False,
        "requireSelfTradePrevention": False,
        "preventSor": False,
        "accountType": "SPOT",
        "updateTime": await _last_update_ms(reader, found.overview) if spot.as_binance else spot.server.clock.now_ms(),
        "balances": rows,
        "permissions": ["SPOT"],
        "uid": call.account,
    }


async def _last_update_ms(reader: ExchangeReader, overview: pb.AccountOverview) -> int:
    """The time of the account's last report, or 0 if the journal has none."""
    if overview.HasField("last_report_time"):
        return milliseconds(overview.last_report_time)
    with suppress(GapError):
        reports = page_rows(await reader.past_reports(newest=True, limit=1))
        return milliseconds(max((report.exchange_time for report in reports), default=0))
    return 0
