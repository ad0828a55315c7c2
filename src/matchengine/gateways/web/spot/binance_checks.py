"""What Binance refuses or sizes differently from the exchange, for a gateway with ``as_binance``.

Rules of this file.  Without that setting, no function here has an effect.  A check that reads waits for the account's
earlier requests first.  Another account can still change the book between the read and the command.
"""

import asyncio
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager
from decimal import Decimal
from typing import Final

from matchengine.gateways.web.server.api_errors import ApiError, rejection, wrong
from matchengine.gateways.web.server.call import Call
from matchengine.gateways.web.server.lacking import lacking
from matchengine.gateways.web.server.numbers import EXACT, ZERO, amount, fixed, plain, total
from matchengine.gateways.web.server.order_session import before_sending
from matchengine.gateways.web.server.order_terms import Target
from matchengine.gateways.web.server.parameters import Parameters
from matchengine.gateways.web.spot import commissions
from matchengine.gateways.web.spot import order_refusals as refusals
from matchengine.gateways.web.spot.order_requests import ORDER_TYPES, WITH_PRICE
from matchengine.gateways.web.spot.spot import Spot
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.order_checks import find_order, if_listed, read_status
from matchengine.venue.client.reader import ExchangeReader
from matchengine.venue.typed_records import client_id

#: A usual market order takes no more price levels.
_BEST_LEVELS: Final = 5
#: Binance's messages for -2010, by the exchange's reason.
_MESSAGES: Final = {
    "NO_LIQUIDITY": "Order book liquidity is less than symbol minimum quantity.",
    "NO_PRICE_FOR_PEG": "Order book liquidity is too low for this pegged order.",
}


# --- parameters ----------------------------------------------------------------------------


def check_old_list(spot: Spot, stop: pb.NewOrder) -> None:
    """Raise ApiError for a stop loss that Binance's ``order/oco`` refuses."""
    if spot.as_binance and not stop.stop_price:
        raise lacking("the old form of a list without a stopPrice only by WebSocket", "use orderList/oco")


def of_list_name(spot: Spot, name: str, holder: pb.OrderResponse) -> ApiError | None:
    """The error if the client id of a new list belongs to the open order ``holder``, which Binance would allow."""
    is_taken = holder.found and client_id(holder) == name
    if spot.as_binance and is_taken:
        return lacking(f"a listClientOrderId {name!r} that an open order has too", "choose another one")
    return None


def check_terms(spot: Spot, parameters: Parameters) -> None:
    """Raise ApiError for terms of a new order that Binance refuses, or executes differently."""
    if not spot.as_binance:
        return
    sent = dict(parameters.items())
    if sent.get("selfTradePreventionMode") == "DECREMENT":
        # The exchange would lower origQty, where Binance raises preventedQuantity.
        raise lacking("selfTradePreventionMode 'DECREMENT'", "choose a mode that expires an order")
    peg = sent.get("pegPriceType")
    kind = sent.get("type", "")
    if peg is None or kind not in ORDER_TYPES:
        return
    name = parameters.sent_as("pegPriceType")
    if ORDER_TYPES[kind] not in WITH_PRICE:
        detail = wrong(name, peg, f"is given, but a {kind} order has no price")
        raise ApiError(-2010, "This order type may not use pegged price.", detail=detail)
    must_rest = peg == "PRIMARY_PEG" and kind == "LIMIT" and sent.get("timeInForce") in ("IOC", "FOK")
    would_take = peg == "MARKET_PEG" and kind == "LIMIT_MAKER"
    if must_rest or would_take:
        detail = wrong(name, peg, "needs timeInForce GTC" if must_rest else "is not allowed for a LIMIT_MAKER order")
        raise ApiError(-2010, "This price peg cannot be used with this order type.", detail=detail)
    if "price" in sent:
        # The exchange would take it for a limit, which Binance does not.
        raise lacking(f"{parameters.sent_as('price')} beside {name}", "it does not limit a pegged price; leave it out")


# --- the book and the balance --------------------------------------------------------------


@asynccontextmanager
async def _reading(spot: Spot, call: Call) -> AsyncIterator[ExchangeReader]:
    async with before_sending(call.deadline_s):
        await spot.server.turns[call.account].wait_for_earlier()
        yield spot.server.reader_of(call)


async def _read_market(
    reader: ExchangeReader, symbol: str
) -> tuple[pb.InstrumentStatusResponse, pb.DepthResponse] | None:
    """The status and the book of a market; None unless it trades now."""
    status, book = await asyncio.gather(read_status(reader, symbol), if_listed(reader.depth(symbol), None))
    if status is None or book is None or status.rules.phase != pb.PHASE_CONTINUOUS:
        return None
    return status, book


async def of_peg(spot: Spot, call: Call, order: pb.NewOrder) -> ApiError | None:
    """The error if the price that a pegged order would get fails a filter."""
    if not spot.as_binance or order.peg not in (pb.PEG_PRIMARY, pb.PEG_MARKET):
        return None
    async with _reading(spot, call) as reader:
        book = await if_listed(reader.depth(order.symbol, 1), pb.DepthResponse())
    follows_bids = (order.side == pb.SIDE_BUY) == (order.peg == pb.PEG_PRIMARY)
    levels = book.bids if follows_bids else book.asks
    if not levels:
        return None  # the exchange rejects it
    priced = pb.NewOrder.FromString(order.SerializeToString())
    priced.price = levels[0].price
    return await refusals.of_orders(spot, call, priced)


async def size_sale(spot: Spot, call: Call, order: pb.NewOrder) -> None:
    """Give a sale by ``quoteOrderQty`` the quantity that yields that notional.  The exchange uses only the best bid."""
    if not (spot.as_binance and order.amount and order.side == pb.SIDE_SELL):
        return
    async with _reading(spot, call) as reader:
        market = await _read_market(reader, order.symbol)
    if market is None:
        return
    status, book = market
    wanted = Decimal(order.amount)
    if not book.bids or wanted <= amount(book.bids[0].price, book.bids[0].quantity):
        return
    lot = status.instrument.lot_size
    quantity = ZERO
    for level in book.bids:
        lots = EXACT.divide_int(wanted, amount(level.price, lot))
        enough = EXACT.multiply(lots, Decimal(lot))
        # What the book cannot fill is asked for at its last price, so that the order expires.
        if enough <= Decimal(level.quantity) or level == book.bids[-1]:
            quantity = total(quantity, enough)
            break
        quantity = total(quantity, Decimal(level.quantity))
        wanted = EXACT.subtract(wanted, amount(level.price, level.quantity))
    order.amount = ""
    order.quantity = plain(quantity)


async def of_funds(spot: Spot, call: Call, order: pb.NewOrder, replaced: Target | None = None) -> ApiError | None:
    """The error for a market buy that the account cannot pay in full, with the hold of the ``replaced`` order."""
    is_market_buy = order.ord_type == pb.ORD_TYPE_MARKET and order.side == pb.SIDE_BUY
    if not (spot.as_binance and is_market_buy):
        return None
    async with _reading(spot, call) as reader:
        if await _is_easily_paid(spot, reader, order):
            return None
        own_rates = reader.account_status(omit_settled=True, symbol=order.symbol)
        reads = _read_market(reader, order.symbol), reader.balances(), own_rates
        market, held, account = await asyncio.gather(*reads)
        legs = await _open_legs(reader, replaced) if replaced else []
    if market is None:
        return None
    status, book = market
    return _lack_of_funds(order, status, book, held, legs, Decimal(commissions.rates(status, account)["taker"]))


async def _is_easily_paid(spot: Spot, reader: ExchangeReader, order: pb.NewOrder) -> bool:
    """Whether the followed status and the best asks show that the account can pay for a market buy."""
    if (status := spot.followed_status(order.symbol)) is None:
        return False
    best_levels = if_listed(reader.depth(order.symbol, _BEST_LEVELS), pb.DepthResponse())
    book, held = await asyncio.gather(best_levels, reader.balances())
    offered = total(ZERO, *(Decimal(level.quantity) for level in book.asks))
    is_cost_known = bool(book.asks) and (bool(order.amount) or Decimal(order.quantity) <= offered)
    # No account pays more than the maximum rate, so its own rate need not be read.
    return is_cost_known and _lack_of_funds(order, status, book, held, [], commissions.max_rate(status)) is None


def _lack_of_funds(
    order: pb.NewOrder,
    status: pb.InstrumentStatusResponse,
    book: pb.DepthResponse,
    held: pb.BalancesResponse,
    legs: Iterable[pb.OrderResponse],
    fee_rate: Decimal,
) -> ApiError | None:
    if not (status.instrument.HasField("assets") and book.asks):
        return None
    assets = status.instrument.assets
    needed = Decimal(order.amount) if order.amount else _cost(book.asks, Decimal(order.quantity))
    if assets.fee_mode == pb.FEE_MODE_QUOTE and not order.amount:
        needed = EXACT.multiply(needed, 1 + fee_rate)
    free = next((Decimal(each.free) for each in held.balances if each.asset == assets.quote), ZERO)
    holds = [amount(leg.price or leg.stop_price or "0", leg.leaves_qty) for leg in legs if leg.side == pb.SIDE_BUY]
    available = total(free, max(holds, default=ZERO))
    if needed <= available:
        return None
    detail = f"needs {fixed(needed)} {assets.quote}, and {fixed(available)} {assets.quote} is available"
    return rejection("INSUFFICIENT_FUNDS", detail)


def _cost(asks: Iterable[pb.Level], quantity: Decimal) -> Decimal:
    """The notional of as much of a quantity as the book has."""
    cost = ZERO
    for level in asks:
        bought = min(quantity, Decimal(level.quantity))
        cost = total(cost, EXACT.multiply(bought, Decimal(level.price)))
        quantity = EXACT.subtract(quantity, bought)
    return cost


# --- orders that exist ---------------------------------------------------------------------


async def _open_legs(reader: ExchangeReader, target: Target) -> list[pb.OrderResponse]:
    """The open order that ``target`` names and its other OCO leg, as far as they exist."""
    order = await find_order(reader, *target)
    if not order.found or target.client_id not in ("", client_id(order)):
        return []
    return [order, await reader.order(order_id=order.partner_order_id)] if order.partner_order_id else [order]


async def ids_to_cancel(spot: Spot, call: Call, target: Target) -> list[int]:
    """The orders that a cancel would end now."""
    async with _reading(spot, call) as reader:
        return [leg.order_id for leg in await _open_legs(reader, target)]


async def of_new_quantity(spot: Spot, call: Call, target: Target, quantity: Decimal) -> ApiError | None:
    """The error for an amendment that leaves nothing open.  That order expires at Binance, and is filled here."""
    if not spot.as_binance:
        return None
    async with _reading(spot, call) as reader:
        order = await find_order(reader, *target)
    if not (order.found and 0 < quantity <= Decimal(order.cum_qty)):
        return None
    return lacking(f"a newQty {plain(quantity)} that is not above the executedQty {order.cum_qty}", "cancel the order")


async def of_rejection(spot: Spot, call: Call, command: pb.Command, reason: str) -> ApiError | None:
    """The error for a rejected command, if Binance has another one than the usual, or would have accepted it."""
    if not spot.as_binance:
        return None
    if reason in _MESSAGES:
        return ApiError(-2010, _MESSAGES[reason], detail="that side of the book is empty")
    if reason != "DUPLICATE_CL_ORD_ID":
        return None
    name = command.new_order.text_id or command.replace.text_id
    holder = await find_order(spot.server.reader_of(call), "", 0, name)
    if holder.symbol in ("", command.new_order.symbol or command.symbol):
        return None
    return lacking(f"a client id {name!r} that an order in {holder.symbol} has too", "make it unique across markets")
