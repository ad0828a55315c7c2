"""The errors of Binance's futures for the exchange's reasons."""

from collections.abc import Mapping
from typing import Final

from matchengine.gateways.web.server import api_errors
from matchengine.gateways.web.server.api_errors import ApiError

#: The code and the text for each reason.
type Errors = Mapping[str, tuple[int, str]]

BELOW_MIN_PRICE: Final = (-4013, "Price less than min price.")
ABOVE_MAX_QUANTITY: Final = (-4005, "Quantity greater than max quantity.")
POST_ONLY_CODE: Final = -5022
_ABOVE_MAX_PRICE: Final = (-4002, "Price greater than max price.")
_TOO_PRECISE: Final = (-1111, "Precision is over the maximum defined for this asset.")
_BEYOND_BRACKET: Final = (-2027, "Exceeded the maximum allowable position at current leverage.")
_NOT_POSITIVE: Final = (-4055, "Amount must be positive.")
_TOO_MANY_ORDERS: Final = (-2025, "Reach max open order limit.")
_NO_PRICE_IN_REACH: Final = (-4131, "The counterparty's best price does not meet the PERCENT_PRICE filter limit.")
_FOK: Final = (
    "Due to the order could not be filled immediately, the FOK order has been rejected. "
    "The order will not be recorded in the order history"
)
_POST_ONLY: Final = (
    "Due to the order could not be executed as maker, the Post Only order will be rejected. "
    "The order will not be recorded in the order history"
)
_NO_POSITION: Final = (
    "Time in Force (TIF) GTE can only be used with open positions. Please ensure that positions are available."
)
_SECOND_CLOSE: Final = "An open stop or take profit order with GTE and closePosition in the direction is existing."

#: The texts are Binance's own, because clients compare them.
_REJECTIONS: Final[Errors] = {
    "NOT_A_CONTRACT": (-1121, "Invalid symbol."),
    "INSUFFICIENT_MARGIN": (-2019, "Margin is insufficient."),
    "STOP_PRICE_REACHED": (-2021, "Order would immediately trigger."),
    "NOTHING_TO_REDUCE": (-2022, "ReduceOnly Order is rejected."),
    "MAX_ORDERS_REACHED": _TOO_MANY_ORDERS,
    "TOO_MANY_ORDERS": _TOO_MANY_ORDERS,
    "BEYOND_BRACKET": _BEYOND_BRACKET,
    "POSITION_OUT_OF_LIMITS": _BEYOND_BRACKET,
    "PRICE_TOO_PRECISE": _TOO_PRECISE,
    "QUANTITY_TOO_PRECISE": _TOO_PRECISE,
    "PRICE_ZERO": (-4001, "Price less than 0."),
    "PRICE_OUT_OF_LIMITS": _ABOVE_MAX_PRICE,
    "PRICE_OVERFLOW": _ABOVE_MAX_PRICE,
    "PRICE_OFF_TICK": (-4014, "Price not increased by tick size."),
    "QUANTITY_ZERO": (-4003, "Quantity less than or equal to zero."),
    "QUANTITY_OUT_OF_LIMITS": ABOVE_MAX_QUANTITY,
    "QUANTITY_OVERFLOW": ABOVE_MAX_QUANTITY,
    "QUANTITY_OFF_LOT": (-4023, "Quantity not increased by step size."),
    "INVALID_STOP_PRICE": (-4006, "Stop price less than zero."),
    "INVALID_CL_ORD_ID": (-4015, "Client order id is not valid."),
    "MAX_STOP_ORDERS_REACHED": (-4045, "Reach max stop order limit."),
    "WRONG_POSITION_SIDE": (-4061, "Order's position side does not match user's setting."),
    "DUPLICATE_CL_ORD_ID": (-4116, "ClientOrderId is duplicated."),
    "DUPLICATE_CLOSE": (-4130, _SECOND_CLOSE),
    "NO_LIQUIDITY": _NO_PRICE_IN_REACH,
    "BEYOND_COLLAR": _NO_PRICE_IN_REACH,
    "NO_MARK": (-4140, "Invalid symbol status for opening position. The contract has no mark price."),
    "NOT_IN_THIS_PHASE": (-4141, "Symbol is closed."),
    "AMOUNT_OUT_OF_LIMITS": (-4164, "Order's notional must be no smaller than %s (unless you choose reduce only)."),
    "FOK_UNFILLED": (-5021, _FOK),
    "POST_ONLY_WOULD_TRADE": (POST_ONLY_CODE, _POST_ONLY),
}

# The same reason has another error in each of these requests.
OF_CONDITIONAL_ORDERS: Final[Errors] = {"NOTHING_TO_REDUCE": (-4509, _NO_POSITION)}
OF_AMENDMENTS: Final[Errors] = {
    "UNKNOWN_ORDER": api_errors.NO_SUCH_ORDER,
    "NOT_IN_THIS_PHASE": (-5024, "Symbol is not in trading status. Order amendment is not permitted."),
}
OF_LEVERAGE: Final[Errors] = {
    "INVALID_LEVERAGE": (-4028, "Leverage %s is not valid"),
    "INSUFFICIENT_MARGIN": (-2028, "Leverage is smaller than permitted: insufficient margin balance."),
    "LEVERAGE_OF_ISOLATED": (-4161, "Leverage reduction is not supported in Isolated Margin Mode with open positions."),
}
OF_MARGIN_TYPE: Final[Errors] = {
    "SETTING_UNCHANGED": (-4046, "No need to change margin type."),
    "ORDERS_ARE_OPEN": (-4047, "Margin type cannot be changed if there exists open orders."),
    "POSITION_IS_OPEN": (-4048, "Margin type cannot be changed if there exists position."),
}
OF_POSITION_MODE: Final[Errors] = {
    "SETTING_UNCHANGED": (-4059, "No need to change position side."),
    "ORDERS_ARE_OPEN": (-4067, "Position side cannot be changed if there exists open orders."),
    "POSITION_IS_OPEN": (-4068, "Position side cannot be changed if there exists position."),
}
OF_ADDED_MARGIN: Final[Errors] = {
    "NOT_ISOLATED": (-4049, "Add margin only support for isolated position."),
    "NOT_TRANSFERABLE": (-4050, "Cross balance insufficient."),
    "INVALID_AMOUNT": _NOT_POSITIVE,
}
OF_REMOVED_MARGIN: Final[Errors] = {**OF_ADDED_MARGIN, "NOT_TRANSFERABLE": (-4051, "Isolated balance insufficient.")}
OF_TRANSFERS: Final[Errors] = {
    **dict.fromkeys(("NOT_TRANSFERABLE", "INSUFFICIENT_FUNDS"), (-5013, "Asset transfer failed: insufficient balance")),
    "INVALID_AMOUNT": (-1102, "Mandatory parameter 'amount' was not sent, was empty/null, or malformed."),
}


def rejection(reason: str, detail: str = "", own: Errors | None = None) -> ApiError:
    """The error for a rejected command; a request's ``own`` errors come first.  A ``%s`` stands for a figure."""
    found = (own or {}).get(reason) or _REJECTIONS.get(reason)
    return ApiError(*found, detail=detail) if found else api_errors.rejection(reason, detail)
