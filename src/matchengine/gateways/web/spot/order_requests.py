"""Requests for orders, translated to commands of the exchange."""

from collections.abc import Mapping
from decimal import Decimal
from typing import Final

from matchengine.gateways.web.server.api_errors import ApiError, filter_failure, missing, wrong
from matchengine.gateways.web.server.lacking import ORDER_PARAMETERS, lacking
from matchengine.gateways.web.server.numbers import plain
from matchengine.gateways.web.server.order_terms import BAD_TIME_IN_FORCE, BAD_TYPE, SELF_TRADES, not_allowed, side_of
from matchengine.gateways.web.server.parameters import Parameters
from matchengine.v1 import exchange_pb2 as pb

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
PEGS: Final = {"PRIMARY_PEG": pb.PEG_PRIMARY, "MARKET_PEG": pb.PEG_MARKET, "MIDPOINT_PEG": pb.PEG_MIDPOINT}
_RESPONSE_TYPES: Final = {name: name for name in ("ACK", "RESULT", "FULL")}
_RESTRICTIONS: Final = {
    "ONLY_NEW": pb.REQUIRED_STATUS_NEW,
    "ONLY_PARTIALLY_FILLED": pb.REQUIRED_STATUS_PARTIALLY_FILLED,
}
#: Parameters that both legs of a list share, and those that each has behind ``above`` or ``below``.
_OF_BOTH: Final = {name: name for name in ("symbol", "side", "quantity", "selfTradePreventionMode", "extended")}
_OF_EACH: Final = {
    "ClientOrderId": "newClientOrderId",
    **{
        name[0].upper() + name[1:]: name
        for name in (
            *("price", "stopPrice", "trailingDelta", "trailingAmount", "icebergQty", "timeInForce", "goodTillDate"),
            *("pegPriceType", *ORDER_PARAMETERS),
        )
    },
}
#: In ``order/oco``, each leg has these behind ``stop`` or ``limit``, and the stop order has the others.
_OLD_OF_EACH: Final = ("ClientOrderId", "IcebergQty", "StrategyId", "StrategyType")
_OLD_OF_STOP: Final = {
    "stopPrice": "stopPrice",
    "trailingDelta": "trailingDelta",
    "stopLimitPrice": "price",
    "stopLimitTimeInForce": "timeInForce",
}
_OF_STOPS: Final = frozenset(("stopPrice", "trailingDelta", "trailingAmount"))
_STOP_LOSSES: Final = ("STOP_LOSS", "STOP_LOSS_LIMIT")
_TAKE_PROFITS: Final = ("TAKE_PROFIT", "TAKE_PROFIT_LIMIT")
_LEG_TYPES: Final = ("LIMIT_MAKER", *_STOP_LOSSES, *_TAKE_PROFITS)
_IMMEDIATE: Final = (pb.TIME_IN_FORCE_IOC, pb.TIME_IN_FORCE_FOK)
#: The exchange's type for each of Binance.  It tells ``LIMIT_MAKER`` and ``TAKE_PROFIT`` by attributes.
ORDER_TYPES: Final = {
    "LIMIT": pb.ORD_TYPE_LIMIT,
    "LIMIT_MAKER": pb.ORD_TYPE_LIMIT,
    "MARKET": pb.ORD_TYPE_MARKET,
    "STOP_LOSS": pb.ORD_TYPE_STOP,
    "STOP_LOSS_LIMIT": pb.ORD_TYPE_STOP_LIMIT,
    "TAKE_PROFIT": pb.ORD_TYPE_STOP,
    "TAKE_PROFIT_LIMIT": pb.ORD_TYPE_STOP_LIMIT,
}
WITH_PRICE: Final = (pb.ORD_TYPE_LIMIT, pb.ORD_TYPE_STOP_LIMIT)
WITH_STOP: Final = (pb.ORD_TYPE_STOP, pb.ORD_TYPE_STOP_LIMIT)
#: In basis points: a trail is below 100 %.
MAX_TRAILING_DELTA: Final = 9999
#: What a strict gateway takes only with ``extended=true``.
_EXTRA_PARAMETERS: Final = ("minQty", "trailingAmount", "pegOffsetAmount", "pegFloating")
_EXTRA_VALUES: Final = {
    "timeInForce": (("GTD", "DAY", "OPG", "CLS"), (-1115, "Invalid timeInForce.")),
    "pegPriceType": (("MIDPOINT_PEG",), (-1210, "Invalid pegPriceType.")),
}


# --- new orders ----------------------------------------------------------------------------


def self_trade_modes(*, is_strict: bool) -> tuple[str, list[str]]:
    """The default against self-trades, and the modes that are allowed."""
    allowed = [*SELF_TRADES]
    if not is_strict:
        return "NONE", allowed
    allowed.remove("NONE")
    return "EXPIRE_MAKER", allowed


def new_order(parameters: Parameters, drawn_id: str, *, is_strict: bool = False) -> pb.NewOrder:
    """The order that is asked for; ``drawn_id`` is its client id if the caller has not chosen one."""
    if parameters.has_any(ORDER_PARAMETERS.keys()):
        name = next(filter(parameters.has, ORDER_PARAMETERS))
        raise lacking(f"{parameters.sent_as(name)} {parameters.text(name)[:40]!r}", ORDER_PARAMETERS[name])
    order = pb.NewOrder(
        ord_type=parameters.choice("type", ORDER_TYPES, BAD_TYPE),
        symbol=parameters.text("symbol"),
        side=side_of(parameters),
        text_id=parameters.optional("newClientOrderId") or drawn_id,
        post_only=parameters.text("type") == "LIMIT_MAKER",
        min_quantity=parameters.decimal_text("minQty", ""),
    )
    _set_size(order, parameters)
    _set_time_in_force(order, parameters)
    _set_price(order, parameters)
    if order.ord_type in WITH_STOP or parameters.has_any(_OF_STOPS):
        _set_stop(order, parameters)
    if parameters.has("icebergQty"):
        _set_iceberg(order, parameters)
    _set_self_trade(order, parameters, is_strict=is_strict)
    is_extended = parameters.flag("extended")
    if is_strict and not is_extended:
        _require_terms_of_binance(order, parameters)
    if order.ord_type == pb.ORD_TYPE_STOP_LIMIT:
        _require_lasting_limit(order, parameters)
    return order


def _require_lasting_limit(order: pb.NewOrder, parameters: Parameters) -> None:
    """A stop-limit order of the exchange has its price from the start, and rests once it is triggered."""
    if order.time_in_force in _IMMEDIATE:
        name = "timeInForce"
    elif order.peg in (pb.PEG_PRIMARY, pb.PEG_MARKET):
        name = "pegPriceType"
    else:
        return
    raise lacking(f"{parameters.sent_as(name)} {parameters.text(name)!r} for a {parameters.text('type')} order")


def _require_terms_of_binance(order: pb.NewOrder, parameters: Parameters) -> None:
    rule = "is not known to Binance; send extended=true with it"
    if name := next(filter(parameters.has, _EXTRA_PARAMETERS), ""):
        raise ApiError(-1104, "Not all sent parameters were read.", detail=wrong(name, parameters.text(name), rule))
    if parameters.has("timeInForce") and (order.post_only or order.ord_type not in WITH_PRICE):
        raise not_allowed("timeInForce", parameters)
    for name, (values, error) in _EXTRA_VALUES.items():
        if parameters.optional(name) in values:
            raise ApiError(*error, detail=wrong(name, parameters.text(name), rule))
    if order.display_quantity and Decimal(order.display_quantity) > Decimal(order.quantity):
        detail = wrong("icebergQty", order.display_quantity, f"is above the quantity {order.quantity}")
        raise ApiError(-2010, "IcebergQty exceeds QTY.", detail=detail)


def _set_self_trade(order: pb.NewOrder, parameters: Parameters, *, is_strict: bool) -> None:
    name = "selfTradePreventionMode"
    default, allowed = self_trade_modes(is_strict=is_strict)
    if not parameters.has(name):
        order.self_trade = SELF_TRADES[default]
        return
    if parameters.text(name) == "TRANSFER":
        raise lacking(f"{name} 'TRANSFER'")
    order.self_trade = parameters.choice(name, SELF_TRADES)
    if (mode := parameters.text(name)) not in allowed:
        detail = wrong(name, mode, f"is not one of {', '.join(allowed)}")
        raise ApiError(-1013, "This symbol does not allow the specified self-trade prevention mode.", detail=detail)


def _set_iceberg(order: pb.NewOrder, parameters: Parameters) -> None:
    # With 0, an order is no iceberg.
    if not Decimal(text := parameters.decimal_text("icebergQty", "0")):
        return
    if order.ord_type not in WITH_PRICE:
        raise not_allowed("icebergQty", parameters)
    if order.time_in_force in _IMMEDIATE:
        detail = wrong(
            "icebergQty", text, f"is given, but an order that is {parameters.text('timeInForce')} never rests"
        )
        raise ApiError(-1014, "Unsupported order combination.", detail=detail)
    order.display_quantity = text


def _set_size(order: pb.NewOrder, parameters: Parameters) -> None:
    if not parameters.has("quoteOrderQty"):
        order.quantity = parameters.decimal_text("quantity")
    elif order.ord_type != pb.ORD_TYPE_MARKET:
        raise not_allowed("quoteOrderQty", parameters)
    elif parameters.has("quantity"):
        raise not_allowed("quoteOrderQty", parameters, "is given beside quantity")
    else:
        order.amount = parameters.decimal_text("quoteOrderQty")


def _set_time_in_force(order: pb.NewOrder, parameters: Parameters) -> None:
    order.time_in_force = pb.TIME_IN_FORCE_IOC if order.ord_type == pb.ORD_TYPE_MARKET else pb.TIME_IN_FORCE_GTC
    # Clients send the usual one with every order.
    if (order.post_only or order.ord_type not in WITH_PRICE) and parameters.optional("timeInForce") in ("", "GTC"):
        return
    order.time_in_force = parameters.choice("timeInForce", TIMES_IN_FORCE, BAD_TIME_IN_FORCE)
    if order.time_in_force == pb.TIME_IN_FORCE_GTD:
        order.expire_time = parameters.number("goodTillDate", high=2**63 // 1_000_000) * 1_000_000


def _set_price(order: pb.NewOrder, parameters: Parameters) -> None:
    order.price = parameters.decimal_text("price", "")
    has_price = order.ord_type in WITH_PRICE
    if parameters.has("pegPriceType"):
        if not has_price:
            raise not_allowed("pegPriceType", parameters)
        order.peg = parameters.choice("pegPriceType", PEGS, ApiError(-1210, "Invalid pegPriceType."))
        order.peg_offset = parameters.optional("pegOffsetAmount")
        order.floating = parameters.flag("pegFloating")
    elif has_price and not order.price:
        raise missing(parameters.sent_as("price"), f"price is missing, and a {parameters.text('type')} order needs one")
    if order.price and not has_price:
        raise not_allowed("price", parameters)


def _set_stop(order: pb.NewOrder, parameters: Parameters) -> None:
    has_stop = order.ord_type in WITH_STOP
    takes_profit = parameters.text("type").startswith("TAKE_PROFIT")
    sent = [name for name in ("stopPrice", "trailingDelta", "trailingAmount") if parameters.optional(name)]
    if sent and not has_stop:
        raise not_allowed(sent[0], parameters)
    has_two_distances = "trailingDelta" in sent and "trailingAmount" in sent
    if has_stop and (has_two_distances or not sent):
        text = "send 'stopPrice', or one of 'trailingDelta' and 'trailingAmount', or both"
        raise ApiError(-1128, f"Combination of optional parameters invalid: {text}.")
    if takes_profit and len(sent) == 2:
        order.activation_price = parameters.decimal_text("stopPrice")
    elif parameters.has("stopPrice"):
        order.stop_price = parameters.decimal_text("stopPrice")
        order.take_profit = takes_profit
    if parameters.has("trailingAmount"):
        order.trail = f"{parameters.decimal('trailingAmount'):f}"
    if parameters.has("trailingDelta"):
        if not 0 < (points := parameters.number("trailingDelta", 0)) <= MAX_TRAILING_DELTA:
            raise filter_failure("TRAILING_DELTA", f"trailingDelta {points} is not from 1 to {MAX_TRAILING_DELTA}")
        order.trail = f"{points // 100}.{points % 100:02}%"


def response_type(parameters: Parameters, default: str = "") -> str:
    """``ACK``, ``RESULT`` or ``FULL``; without a ``default``, that depends on the type of the order."""
    if parameters.has("newOrderRespType"):
        return parameters.choice("newOrderRespType", _RESPONSE_TYPES)
    return default or ("FULL" if parameters.text("type") in ("LIMIT", "MARKET") else "ACK")


# --- order lists ---------------------------------------------------------------------------


def legs(parameters: Parameters) -> tuple[Parameters, Parameters]:
    """The stop loss and the profit leg of ``orderList/oco``, each with the parameters of a single order."""
    is_sale = side_of(parameters) == pb.SIDE_SELL
    side = "sell" if is_sale else "buy"
    stop_at, profit_at = ("below", "above") if is_sale else ("above", "below")
    stop_type = parameters.text(f"{stop_at}Type")
    profit_type = parameters.text(f"{profit_at}Type")
    if stop_type == profit_type == "LIMIT_MAKER":
        raise ApiError(-1168, "At least one OCO order must be contingent.")
    if stop_type == "LIMIT_MAKER":
        raise ApiError(-1166 if is_sale else -1165, f"A limit order in a {side} OCO must be {profit_at}.")
    for name, kind in (f"{stop_at}Type", stop_type), (f"{profit_at}Type", profit_type):
        if kind not in _LEG_TYPES:
            detail = wrong(name, kind, f"is not one of {', '.join(_LEG_TYPES)}")
            raise ApiError(-1158, "Order type not supported in OCO.", detail=detail)
    if stop_type in _TAKE_PROFITS:
        raise ApiError(-1199 if is_sale else -1198, f"A take profit order in a {side} OCO must be {profit_at}.")
    if profit_type in _STOP_LOSSES:
        raise ApiError(-1197 if is_sale else -1196, f"A stop loss order in a {side} OCO must be {stop_at}.")
    stop, profit = ({place + ending: name for ending, name in _OF_EACH.items()} for place in (stop_at, profit_at))
    return _leg(parameters, stop_type, stop), _leg(parameters, profit_type, profit)


def legs_in_old_form(parameters: Parameters) -> tuple[Parameters, Parameters]:
    """The stop loss and the profit leg of ``order/oco``, each with the parameters of a single order."""
    stop, limit = ({leg + ending: _OF_EACH[ending] for ending in _OLD_OF_EACH} for leg in ("stop", "limit"))
    return (
        _leg(parameters, "STOP_LOSS_LIMIT" if parameters.has("stopLimitPrice") else "STOP_LOSS", stop | _OLD_OF_STOP),
        _leg(parameters, "LIMIT_MAKER", limit | {"price": "price"}),
    )


def _leg(parameters: Parameters, kind: str, names: Mapping[str, str]) -> Parameters:
    """``names`` has the name that each parameter of the leg has in a single order."""
    values = {name: parameters.text(sent) for sent, name in {**_OF_BOTH, **names}.items() if parameters.has(sent)}
    return Parameters({"type": kind, **values}, {name: sent for sent, name in names.items()})


# --- orders that exist ---------------------------------------------------------------------


def required_status(parameters: Parameters) -> pb.RequiredStatus | None:
    """The status that an order needs to be cancelled, or None for any."""
    if not parameters.has("cancelRestrictions"):
        return None
    return parameters.choice("cancelRestrictions", _RESTRICTIONS, ApiError(-1145, "Invalid cancelRestrictions"))


def new_terms(parameters: Parameters) -> dict[str, str]:
    """What is to change of an order, as fields of ``ReplaceOrder``."""
    fields = {"price": "price", "quantity": "quantity", "stopPrice": "stop_price"}
    if terms := {field: plain(parameters.decimal(name)) for name, field in fields.items() if parameters.has(name)}:
        return terms
    raise ApiError(-1102, "Param 'price', 'quantity' or 'stopPrice' must be sent, but all were empty/null!")
