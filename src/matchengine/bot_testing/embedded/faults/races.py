"""Fills the order that a cancel or an amendment names, while the proxy holds that request back."""

from decimal import Decimal

from matchengine.bot_testing.embedded.faults.products import FUTURES
from matchengine.bot_testing.embedded.faults.traffic import BotRequest
from matchengine.errors import RefusedError
from matchengine.gateways.web.market.markets import PERPETUAL
from matchengine.gateways.web.server.binance_ids import LIST_IDS, shown_order_id
from matchengine.gateways.web.spot.order_lists import read_open_lists
from matchengine.up.declared import DeclaredVenue
from matchengine.up.flows.market_access import MarketAccess
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.complete_reports import state_of
from matchengine.venue.client.exchange import ExchangeReader
from matchengine.venue.typed_records import client_id


async def fill_target(
    venue: DeclaredVenue, access: MarketAccess, request: BotRequest, api_key: str, *, is_partial: bool
) -> bool:
    """Fill the nearest order of a request that can be filled, and return whether there was one."""
    key = next((each for each in venue.keys.values() if each.key == api_key and not each.operator), None)
    if key is None:
        return False
    async with ExchangeReader(venue.nodes, account=key.account) as reader:
        orders = await _targets(reader, request)
    if not orders:
        return False
    last_price = Decimal((await access.status(orders[0].symbol)).last_price or 0)
    orders.sort(key=lambda each: abs(Decimal(each.stop_price or each.price or 0) - last_price))
    for order in orders:
        try:
            await venue.spike(access, order, is_partial=is_partial)
        except RefusedError:
            continue
        return True
    return False


async def _targets(reader: ExchangeReader, request: BotRequest) -> list[pb.OrderResponse]:
    """The open orders that a request would cancel or amend."""
    symbol = request.market.symbol.upper()

    def is_reached(order: pb.OrderResponse) -> bool:
        has_product = order.symbol.endswith(PERPETUAL) == (request.product is FUTURES)
        has_symbol = symbol in ("", order.symbol.removesuffix(PERPETUAL))
        return has_product and has_symbol and order.last_report.futures.conditional == request.is_conditional

    orders = [*filter(is_reached, await reader.open_orders())]
    if request.is_cancel_all:
        return orders
    if request.is_list:
        lists = await read_open_lists(reader, [*map(state_of, orders)])
        legs = {leg for leg, each in lists.items() if _names(request, each.name, each.id, LIST_IDS.to_client(each.id))}
        return [each for each in orders if each.order_id in legs]
    return [
        each
        for each in orders
        if _names(request, client_id(each), each.order_id, shown_order_id(each.symbol, each.order_id))
    ]


def _names(request: BotRequest, name: str, *ids: int) -> bool:
    """Whether a request names an order or a list, which has another id with ``as_binance``."""
    if numbers := request.named_ids | request.values_of("orderListId"):
        return not numbers.isdisjoint(map(str, ids))
    return name in request.named_client_ids
