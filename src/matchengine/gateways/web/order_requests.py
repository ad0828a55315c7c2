"""Requests for orders, translated to commands of the exchange."""

from __future__ import annotations

from typing import Final, NamedTuple

from matchengine.gateways.web.api_errors import ApiError, missing, not_allowed, wrong
from matchengine.gateways.web.parameters import Parameters
from matchengine.v1 import exchange_pb2 as pb

_SIDES: Final = {"BUY": pb.SIDE_BUY, "SELL": pb.SIDE_SELL}
TIMES_IN_FORCE: Final = {
    "GTC": pb.TIME_IN_FORCE_GTC,
    "IOC": pb.TIME_IN_FORCE_IOC,
    "FOK": pb.TIME_IN_FORCE_FOK,
    # As at Binance's futures, with goodTillDate.
    "GTD": pb.TIME_IN_FORCE_GTD,
    # Binance has none of these.  The names are those of stock brokers.
    "DAY": pb.TIME_IN_FORCE_DAY,
    "OPG": pb.TIME_IN_FORCE_AT_THE_OPENING,
    "CLS": pb.TIME_IN_FORCE_AT_THE_CLOSE,
}
SELF_TRADES: Final = {
    "NONE": pb.SELF_TRADE_ALLOWED,
    "EXPIRE_TAKER": pb.SELF_TRADE_CANCEL_NEWEST,
    "EXPIRE_MAKER": pb.SELF_TRADE_CANCEL_OLDEST,
    "EXPIRE_BOTH": pb.SELF_TRADE_CANCEL_BOTH,
    "DECREMENT": pb.SELF_TRADE_DECREMENT,
}
_PEGS: Final = {"PRIMARY_PEG": pb.PEG_PRIMARY, "MARKET_PEG": pb.PEG_MARKET, "MIDPOINT_PEG": pb.PEG_MIDPOINT}
_BOOLEANS: Final = {"true": True, "false": False}
#: Parameters that both orders of a pair share, and those that each has behind ``above`` or ``below``.
_OF_BOTH: Final = ("symbol", "side", "quantity", "selfTradePreventionMode")
_OF_EACH: Final = {
    "Type": "type",
    "ClientOrderId": "newClientOrderId",
    "Price": "price",
    "StopPrice": "stopPrice",
    "TrailingDelta": "trailingDelta",
    "TrailingAmount": "trailingAmount",
    "IcebergQty": "icebergQty",
    "TimeInForce": "timeInForce",
    "GoodTillDate": "goodTillDate",
}


class Kind(NamedTuple):
    """How the exchange represents an order type of Binance."""

    ord_type: pb.OrdType
    has_price: bool
    needs_time_in_force: bool
    has_stop: bool
    takes_profit: bool = False


_KINDS: Final = {
    "LIMIT": Kind(pb.ORD_TYPE_LIMIT, has_price=True, needs_time_in_force=True, has_stop=False),
    "LIMIT_MAKER": Kind(pb.ORD_TYPE_LIMIT, has_price=True, needs_time_in_force=False, has_stop=False),
    "MARKET": Kind(pb.ORD_TYPE_MARKET, has_price=False, needs_time_in_force=False, has_stop=False),
    "STOP_LOSS": Kind(pb.ORD_TYPE_STOP, has_price=False, needs_time_in_force=False, has_stop=True),
    "STOP_LOSS_LIMIT": Kind(pb.ORD_TYPE_STOP_LIMIT, has_price=True, needs_time_in_force=True, has_stop=True),
}
_KINDS["TAKE_PROFIT"] = _KINDS["STOP_LOSS"]._replace(takes_profit=True)
_KINDS["TAKE_PROFIT_LIMIT"] = _KINDS["STOP_LOSS_LIMIT"]._replace(takes_profit=True)
ORDER_TYPES: Final = tuple(_KINDS)


def new_order(parameters: Parameters, drawn_id: str) -> pb.NewOrder:
    """The order that is asked for; ``drawn_id`` is its client id if the caller has not chosen one."""
    kind = parameters.choice("type", _KINDS, ApiError(-1116, "Invalid orderType."))
    order = pb.NewOrder(
        symbol=parameters.text("symbol"),
        side=parameters.choice("side", _SIDES, ApiError(-1117, "Invalid side.")),
        ord_type=kind.ord_type,
        text_id=parameters.optional("newClientOrderId") or drawn_id,
        post_only=parameters.text("type") == "LIMIT_MAKER",
        display_quantity=parameters.optional("icebergQty"),
        min_quantity=parameters.optional("minQty"),
    )
    _set_size(order, parameters)
    _set_time_in_force(order, kind, parameters)
    _set_price(order, kind, parameters)
    _set_stop(order, kind, parameters)
    if parameters.has("selfTradePreventionMode"):
        error = ApiError(-1130, "Data sent for parameter 'selfTradePreventionMode' is not valid.")
        order.self_trade = parameters.choice("selfTradePreventionMode", SELF_TRADES, error)
    return order


def _set_size(order: pb.NewOrder, parameters: Parameters) -> None:
    if not parameters.has("quoteOrderQty"):
        order.quantity = parameters.text("quantity")
    elif order.ord_type != pb.ORD_TYPE_MARKET:
        raise _not_for_type("quoteOrderQty", parameters)
    elif parameters.has("quantity"):
        raise not_allowed(
            "quoteOrderQty", wrong("quoteOrderQty", parameters.text("quoteOrderQty"), "is given beside quantity")
        )
    else:
        order.amount = parameters.text("quoteOrderQty")


def _set_time_in_force(order: pb.NewOrder, kind: Kind, parameters: Parameters) -> None:
    order.time_in_force = pb.TIME_IN_FORCE_IOC if order.ord_type == pb.ORD_TYPE_MARKET else pb.TIME_IN_FORCE_GTC
    # Clients send the usual one with every order.
    if not kind.needs_time_in_force and parameters.optional("timeInForce") in ("", "GTC"):
        return
    order.time_in_force = parameters.choice("timeInForce", TIMES_IN_FORCE, ApiError(-1115, "Invalid timeInForce."))
    if order.time_in_force == pb.TIME_IN_FORCE_GTD:
        order.expire_time = parameters.number("goodTillDate", high=2**63 // 1_000_000) * 1_000_000


def _set_price(order: pb.NewOrder, kind: Kind, parameters: Parameters) -> None:
    order.price = parameters.optional("price")
    if parameters.has("pegPriceType"):
        if not kind.has_price:
            raise _not_for_type("pegPriceType", parameters)
        _set_peg(order, parameters)
    elif kind.has_price and not order.price:
        raise missing("price", f"price is missing, and a {parameters.text('type')} order needs one")
    if order.price and not kind.has_price:
        raise _not_for_type("price", parameters)


def _not_for_type(name: str, parameters: Parameters) -> ApiError:
    rule = f"is given, but a {parameters.text('type')} order has none"
    return not_allowed(name, wrong(name, parameters.text(name), rule))


def _set_peg(order: pb.NewOrder, parameters: Parameters) -> None:
    order.peg = parameters.choice("pegPriceType", _PEGS, ApiError(-1130, "Invalid pegPriceType."))
    # Not Binance's pegOffsetValue, which counts the levels of the book.
    order.peg_offset = parameters.optional("pegOffsetAmount")
    if parameters.has("pegFloating"):
        order.floating = parameters.choice("pegFloating", _BOOLEANS, missing("pegFloating"))


def _set_stop(order: pb.NewOrder, kind: Kind, parameters: Parameters) -> None:
    sent = [name for name in ("stopPrice", "trailingDelta", "trailingAmount") if parameters.optional(name)]
    if sent and not kind.has_stop:
        raise _not_for_type(sent[0], parameters)
    # With STOP_LOSS, Binance begins to trail after a loss.  The exchange does so only after a profit.
    if kind.takes_profit and len(sent) == 2 and sent[0] == "stopPrice":
        order.activation_price = parameters.text("stopPrice")
    elif kind.has_stop and len(sent) != 1:
        text = "send one of 'stopPrice', 'trailingDelta' and 'trailingAmount'"
        detail = "only TAKE_PROFIT and TAKE_PROFIT_LIMIT can have a stopPrice at which they begin to trail"
        raise ApiError(-1128, f"Combination of optional parameters invalid: {text}.", detail=detail if sent else "")
    elif parameters.has("stopPrice"):
        order.stop_price, order.take_profit = parameters.text("stopPrice"), kind.takes_profit
    if parameters.has("trailingAmount"):
        order.trail = f"{parameters.decimal('trailingAmount'):f}"
    if points := parameters.number("trailingDelta", 0, low=1, high=10_000):
        order.trail = f"{points // 100}.{points % 100:02}%"


def pair(parameters: Parameters) -> tuple[Parameters, Parameters]:
    """The limit order and the stop order of ``orderList/oco``, each with the parameters of a single order."""
    is_sale = parameters.choice("side", _SIDES, ApiError(-1117, "Invalid side.")) == pb.SIDE_SELL
    limit_at, stop_at = ("above", "below") if is_sale else ("below", "above")
    limit = _part(parameters, limit_at, ("LIMIT_MAKER",))
    stop = _part(parameters, stop_at, ("STOP_LOSS", "STOP_LOSS_LIMIT"))
    price = parameters.decimal(f"{limit_at}Price")
    if stop.has("stopPrice"):
        stop_price = parameters.decimal(f"{stop_at}StopPrice")
        if stop_price >= price if is_sale else stop_price <= price:
            detail = f"{stop_at}StopPrice {stop_price:f} is not {stop_at} {limit_at}Price {price:f}"
            raise ApiError(-2010, "The relationship of the prices for the orders is not correct.", detail=detail)
    return limit, stop


def _part(parameters: Parameters, place: str, types: tuple[str, ...]) -> Parameters:
    kind = parameters.text(f"{place}Type")
    if kind not in types:
        raise ApiError(-1116, f"Invalid orderType: {place}Type {kind[:40]!r} is not {' or '.join(types)}.")
    names = {name: name for name in _OF_BOTH} | {place + ending: name for ending, name in _OF_EACH.items()}
    return Parameters({name: parameters.text(sent) for sent, name in names.items() if parameters.has(sent)})


def cancel(order: pb.OrderResponse) -> pb.CancelOrder:
    """Cancel an order that has been found."""
    return pb.CancelOrder(orig_cl_ord_id=0 if order.text_id else order.cl_ord_id, orig_text_id=order.text_id)


def new_quantity(order: pb.OrderResponse, quantity: str) -> pb.ReplaceOrder:
    """Change the total quantity of an order that has been found."""
    return pb.ReplaceOrder(
        orig_cl_ord_id=0 if order.text_id else order.cl_ord_id, orig_text_id=order.text_id, quantity=quantity
    )
