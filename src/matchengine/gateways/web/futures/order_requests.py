"""Requests for orders in contracts, translated to commands of the exchange."""

import re
from decimal import Decimal
from typing import Final

from matchengine.gateways.web.market.markets import PERPETUAL
from matchengine.gateways.web.server.api_errors import ApiError, illegal, wrong
from matchengine.gateways.web.server.lacking import lacking
from matchengine.gateways.web.server.numbers import NS_IN_MS
from matchengine.gateways.web.server.order_terms import (
    BAD_TIME_IN_FORCE,
    BAD_TYPE,
    SELF_TRADES,
    Target,
    not_allowed,
    side_of,
    target_of,
)
from matchengine.gateways.web.server.parameters import Parameters
from matchengine.v1 import exchange_pb2 as pb

POSITION_SIDES: Final = {"BOTH": pb.POSITION_SIDE_BOTH, "LONG": pb.POSITION_SIDE_LONG, "SHORT": pb.POSITION_SIDE_SHORT}
TIMES_IN_FORCE: Final = {
    "GTC": pb.TIME_IN_FORCE_GTC,
    "IOC": pb.TIME_IN_FORCE_IOC,
    "FOK": pb.TIME_IN_FORCE_FOK,
    "GTX": pb.TIME_IN_FORCE_GTC,
    "GTD": pb.TIME_IN_FORCE_GTD,
}
ORDER_TYPES: Final = {"LIMIT": pb.ORD_TYPE_LIMIT, "MARKET": pb.ORD_TYPE_MARKET}
CONDITIONAL_TYPES: Final = {
    "STOP": pb.ORD_TYPE_STOP_LIMIT,
    "STOP_MARKET": pb.ORD_TYPE_STOP,
    "TAKE_PROFIT": pb.ORD_TYPE_STOP_LIMIT,
    "TAKE_PROFIT_MARKET": pb.ORD_TYPE_STOP,
    "TRAILING_STOP_MARKET": pb.ORD_TYPE_STOP,
}
_TRAILING: Final = "TRAILING_STOP_MARKET"
#: The time in force of a conditional order that expires with its position.
WITH_POSITION: Final = "GTE_GTC"
_SELF_TRADES: Final = {name: mode for name, mode in SELF_TRADES.items() if name != "DECREMENT"}
_IS_BY_MARK: Final = {"CONTRACT_PRICE": False, "MARK_PRICE": True}
_WANTS_RESULT: Final = {"ACK": False, "RESULT": True}
_CLIENT_ID: Final = re.compile(r"^[\.A-Z\:/a-z0-9_-]{1,36}$")
_MAX_CLIENT_ID: Final = 36
#: In percent.
_MIN_CALLBACK: Final = Decimal("0.1")
_MAX_CALLBACK: Final = 10
_MIN_LIFETIME_MS: Final = 600_000
#: The last date that the exchange's nanoseconds can hold; Binance takes later ones.
_MAX_DATE_MS: Final = 2**63 // NS_IN_MS - 1000
_BINANCE_MAX_DATE_MS: Final = 253_402_300_799_000


def symbol_of(parameters: Parameters) -> str:
    """The exchange's symbol of the contract that a request names, whether or not it is listed."""
    return parameters.text("symbol") + PERPETUAL


def position_side_of(parameters: Parameters) -> pb.PositionSide:
    """The position that a request names, by default that of one-way mode."""
    if not parameters.has("positionSide"):
        return pb.POSITION_SIDE_BOTH
    return parameters.choice("positionSide", POSITION_SIDES, ApiError(-4060, "Invalid position side."))


def wants_result(parameters: Parameters) -> bool:
    """Whether the response shows the order after the command, and not as it was accepted."""
    name = "newOrderRespType"
    return parameters.has(name) and parameters.choice(name, _WANTS_RESULT, ApiError(-1136, f"Invalid {name}."))


def order_target(parameters: Parameters) -> Target:
    """The order that a request names.  Its id wins over its client id."""
    named = target_of(parameters)
    return Target(named.symbol + PERPETUAL, named.number, "" if named.number else named.client_id)


def conditional_target(parameters: Parameters) -> Target:
    """The same for a conditional order, which needs no symbol."""
    named = target_of(parameters, "algoId", "clientAlgoId", has_symbol=False)
    return Target("", named.number, "" if named.number else named.client_id)


def refuse_price_match(parameters: Parameters) -> None:
    """Raise ApiError if an order asks for a price from the book."""
    if (mode := parameters.peek("priceMatch")) not in ("", "NONE"):
        raise lacking(f"priceMatch {mode[:40]!r}", "send a price")


# --- new orders ----------------------------------------------------------------------------


def fill_in_order(command: pb.Command, parameters: Parameters, drawn_id: str, now_ms: int) -> None:
    """Give a command the order for the book that is asked for; ``drawn_id`` is its client id unless it has one."""
    kind = parameters.text("type")
    if kind in CONDITIONAL_TYPES:
        text = "Order type not supported for this endpoint. Please use the Algo Order API endpoints instead."
        raise ApiError(-4120, text, detail=wrong("type", kind, "needs POST /fapi/v1/algoOrder"))
    order = command.new_order
    order.ord_type = parameters.choice("type", ORDER_TYPES, BAD_TYPE)
    order.text_id = _client_id(parameters, "newClientOrderId") or drawn_id
    _set_common_terms(command, parameters)
    if parameters.flag("closePosition"):
        raise _cannot_close(kind)
    if parameters.has("stopPrice"):
        raise not_allowed("stopPrice", parameters)
    order.quantity = parameters.decimal_text("quantity")
    if order.ord_type == pb.ORD_TYPE_LIMIT:
        _set_time_in_force(order, parameters, now_ms)
    elif parameters.has("timeInForce"):
        raise not_allowed("timeInForce", parameters)
    else:
        order.time_in_force = pb.TIME_IN_FORCE_IOC


def fill_in_conditional_order(command: pb.Command, parameters: Parameters, drawn_id: str, now_ms: int) -> None:
    """The same for a conditional order."""
    parameters.choice("algoType", {"CONDITIONAL": None})
    order = command.new_order
    order.ord_type = parameters.choice("type", CONDITIONAL_TYPES, BAD_TYPE)
    order.text_id = _client_id(parameters, "clientAlgoId") or drawn_id
    _set_common_terms(command, parameters)
    _set_trigger(command, parameters)
    terms = command.futures
    terms.close_position = parameters.flag("closePosition")
    if terms.close_position:
        _check_closing(command, parameters)
    else:
        order.quantity = parameters.decimal_text("quantity")
    time_in_force = parameters.optional("timeInForce")
    terms.ends_with_position = time_in_force == WITH_POSITION or (terms.close_position and not time_in_force)
    if time_in_force in ("", WITH_POSITION):
        order.time_in_force = pb.TIME_IN_FORCE_GTC
    else:
        _set_time_in_force(order, parameters, now_ms)


def _client_id(parameters: Parameters, name: str) -> str:
    text = parameters.optional(name)
    if len(text) > _MAX_CLIENT_ID:
        rule = f"Client order id length should be less than {_MAX_CLIENT_ID} chars"
        raise ApiError(-4015, rule, detail=wrong(name, text, f"has {len(text)} characters"))
    if text and not _CLIENT_ID.fullmatch(text):
        raise illegal(name, _CLIENT_ID.pattern, wrong(name, text, "is not made of letters, digits and . : / _ -"))
    return text


def _set_common_terms(command: pb.Command, parameters: Parameters) -> None:
    order = command.new_order
    order.symbol = symbol_of(parameters)
    order.side = side_of(parameters)
    refuse_price_match(parameters)
    if order.ord_type in (pb.ORD_TYPE_LIMIT, pb.ORD_TYPE_STOP_LIMIT):
        order.price = parameters.decimal_text("price")
    elif parameters.has("price"):
        raise not_allowed("price", parameters)
    order.self_trade = pb.SELF_TRADE_CANCEL_OLDEST
    if parameters.has("selfTradePreventionMode"):
        error = ApiError(-5039, "Invalid self trade prevention mode")
        order.self_trade = parameters.choice("selfTradePreventionMode", _SELF_TRADES, error)
    terms = command.futures
    terms.position_side = position_side_of(parameters)
    terms.reduce_only = parameters.flag("reduceOnly")
    if terms.position_side != pb.POSITION_SIDE_BOTH and parameters.has("reduceOnly"):
        raise _needless_reduce_only("is given, but in hedge mode every order that closes only reduces")


def _needless_reduce_only(rule: str) -> ApiError:
    return ApiError(-1106, "Parameter 'reduceonly' sent when not required.", detail=f"reduceOnly {rule}")


def _cannot_close(kind: str) -> ApiError:
    detail = "closePosition needs the type STOP_MARKET or TAKE_PROFIT_MARKET"
    return ApiError(-4136, f"Target strategy invalid for orderType {kind},closePosition true", detail=detail)


def _check_closing(command: pb.Command, parameters: Parameters) -> None:
    if command.new_order.price or command.new_order.trail:
        raise _cannot_close(parameters.text("type"))
    if command.futures.reduce_only:
        raise _needless_reduce_only("is given beside closePosition")


def _set_trigger(command: pb.Command, parameters: Parameters) -> None:
    order = command.new_order
    if parameters.has("workingType"):
        error = ApiError(-4031, "Invalid parameter working type")
        command.futures.by_mark = parameters.choice("workingType", _IS_BY_MARK, error)
    kind = parameters.text("type")
    if kind != _TRAILING:
        order.stop_price = parameters.decimal_text("triggerPrice")
        order.take_profit = kind.startswith("TAKE_PROFIT")
        return
    rate = parameters.decimal("callbackRate")
    if not _MIN_CALLBACK <= rate <= _MAX_CALLBACK:
        detail = f"callbackRate {rate:f} is not from {_MIN_CALLBACK} to {_MAX_CALLBACK}"
        raise ApiError(-2007, "Invalid callBack rate.", detail=detail)
    order.trail = f"{rate:.2f}%"
    order.activation_price = parameters.decimal_text("activatePrice", "")


def _set_time_in_force(order: pb.NewOrder, parameters: Parameters, now_ms: int) -> None:
    name = parameters.text("timeInForce")
    if name == "RPI":
        raise lacking("timeInForce 'RPI'", "send GTX")
    order.time_in_force = parameters.choice("timeInForce", TIMES_IN_FORCE, BAD_TIME_IN_FORCE)
    order.post_only = name == "GTX"
    if order.time_in_force != pb.TIME_IN_FORCE_GTD:
        return
    date_ms = parameters.number("goodTillDate")
    if not now_ms + _MIN_LIFETIME_MS < date_ms < _BINANCE_MAX_DATE_MS:
        text = (
            "The goodTillDate timestamp must be greater than the current time plus 600 seconds "
            f"and smaller than {_BINANCE_MAX_DATE_MS}"
        )
        raise ApiError(-5040, text, detail=f"goodTillDate is {date_ms}, and the market's time is {now_ms}")
    # Binance keeps whole seconds.
    order.expire_time = min(date_ms, _MAX_DATE_MS) // 1000 * 1000 * NS_IN_MS
