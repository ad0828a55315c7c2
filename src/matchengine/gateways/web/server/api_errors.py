"""Errors as Binance's clients know them: a code, a text that some of them compare, and the status of HTTP."""

from typing import Final


class ApiError(Exception):
    """An error that the caller gets instead of a result.

    Programs compare ``text``, so it is Binance's.  ``detail`` has the field, the value and the rule, for people.
    """

    def __init__(self, code: int, text: str, status: int = 400, data: object = None, *, detail: str = "") -> None:
        super().__init__(text)
        self.code = code
        self.text = text
        self.status = status
        self.data = data
        self.detail = detail

    def body(self) -> dict[str, object]:
        """The error as JSON has it."""
        more = {"data": self.data, "detail": self.detail}
        return {"code": self.code, "msg": self.text, **{name: value for name, value in more.items() if value}}


def wrong(name: str, value: str, rule: str) -> str:
    """The detail of an error about a parameter."""
    return f"{name} {value[:40]!r} {rule}"


def missing(name: str, detail: str = "") -> ApiError:
    """The error for a parameter that is missing or cannot be read."""
    return ApiError(-1102, f"Mandatory parameter '{name}' was not sent, was empty/null, or malformed.", detail=detail)


def illegal(name: str, pattern: str, detail: str) -> ApiError:
    """The error for a parameter that does not have its form."""
    return ApiError(
        -1100, f"Illegal characters found in parameter '{name[:40]}'; legal range is '{pattern}'.", detail=detail
    )


def invalid(name: str, detail: str = "") -> ApiError:
    """The error for a parameter that has its form, but no allowed value."""
    return ApiError(-1130, f"Data sent for parameter '{name}' is not valid.", detail=detail)


def filter_failure(name: str, detail: str) -> ApiError:
    """The error for an order that fails a filter."""
    return ApiError(-1013, f"Filter failure: {name}", detail=detail)


def not_listed(symbol: str) -> ApiError:
    """The error for a symbol that no market has."""
    return ApiError(*BAD_SYMBOL, detail=wrong("symbol", symbol, "is not listed"))


def only_a_contract(symbol: str) -> ApiError:
    """The error for trading in a pair whose public data is that of its contract."""
    rule = "is only a contract here, so spot has its prices but no orders; trade it under /fapi, or list the pair"
    return ApiError(*BAD_SYMBOL, detail=wrong("symbol", symbol, rule))


def unsupported(detail: str, status: int = 400) -> ApiError:
    """The error for what this gateway does not have.  If Binance has it, see :mod:`.lacking`."""
    return ApiError(-1020, "This operation is not supported.", status, detail=detail)


BAD_SYMBOL: Final = (-1121, "Invalid symbol.")
TIMEOUT: Final = (
    -1007,
    "Timeout waiting for response from backend server. Send status unknown; execution status unknown.",
    503,
)
NO_CONTROLS: Final = "only a test venue has controls; add test = true to [venue] in its file, and start it again"
NOT_PERMITTED: Final = (-2015, "Invalid API-key, IP, or permissions for action.", 401)
UNKNOWN_ORDER: Final = (-2011, "Unknown order sent.")
NO_SUCH_ORDER: Final = (-2013, "Order does not exist.")

_PRICE_FILTER: Final = (-1013, "Filter failure: PRICE_FILTER")
_LOT_SIZE: Final = (-1013, "Filter failure: LOT_SIZE")

#: By the exchange's reason.  The texts are Binance's own where it has one, because ccxt compares them.
_REJECTIONS: Final[dict[str, tuple[int, str] | tuple[int, str, int]]] = {
    "UNKNOWN_INSTRUMENT": BAD_SYMBOL,
    "INSTRUMENT_DELISTED": BAD_SYMBOL,
    "UNKNOWN_ORDER": UNKNOWN_ORDER,
    "ORDER_IDS_DIFFER": (-2039, "Client order ID is not correct for this order ID."),
    "WRONG_ORDER_STATUS": (-2011, "Order was not canceled due to cancel restrictions."),
    "QUANTITY_UNCHANGED": (-2038, "The requested action would change no state; rejecting"),
    "QUANTITY_INCREASED": (-2038, "Order amend (quantity increase) is not supported."),
    "STOP_PRICE_REACHED": (-2010, "Stop price would trigger immediately."),
    "INVALID_LEG_PRICES": (-2010, "The relationship of the prices for the orders is not correct."),
    "DUPLICATE_CL_ORD_ID": (-2010, "Duplicate order sent."),
    "POST_ONLY_WOULD_TRADE": (-2010, "Order would immediately match and take."),
    "INSUFFICIENT_FUNDS": (-2010, "Account has insufficient balance for requested action."),
    "NO_LIQUIDITY": (-2010, "Order book liquidity is less than LOT_SIZE filter minimum quantity."),
    "INVALID_CL_ORD_ID": (-1100, "Illegal characters found in parameter 'newClientOrderId'."),
    "INVALID_STOP_PRICE": (-1013, "Stop price is not valid for this order."),
    "INVALID_DISPLAY_QUANTITY": (-1013, "Filter failure: ICEBERG_PARTS"),
    "INVALID_TIME_IN_FORCE": (-1115, "Invalid timeInForce."),
    "INVALID_EXPIRE_TIME": (-1115, "Invalid goodTillDate."),
    "NOT_IN_THIS_PHASE": (-1013, "Market is closed."),
    "PAST_CLOSING_TIME": (-1013, "Market is closed."),
    "NO_PRICE_FOR_PEG": (-1112, "No orders on book for symbol."),
    "PRICE_MALFORMED": (-1100, "Illegal characters found in parameter 'pegOffsetAmount'."),
    "PRICE_TOO_PRECISE": _PRICE_FILTER,
    "PRICE_OFF_TICK": _PRICE_FILTER,
    "PRICE_ZERO": _PRICE_FILTER,
    "PRICE_NEGATIVE": _PRICE_FILTER,
    "PRICE_OVERFLOW": _PRICE_FILTER,
    "PRICE_OUT_OF_LIMITS": _PRICE_FILTER,
    "QUANTITY_TOO_PRECISE": _LOT_SIZE,
    "QUANTITY_OFF_LOT": _LOT_SIZE,
    "QUANTITY_ZERO": _LOT_SIZE,
    "QUANTITY_NEGATIVE": _LOT_SIZE,
    "QUANTITY_OVERFLOW": _LOT_SIZE,
    "QUANTITY_OUT_OF_LIMITS": _LOT_SIZE,
    "AMOUNT_OUT_OF_LIMITS": (-1013, "Filter failure: NOTIONAL"),
    "POSITION_OUT_OF_LIMITS": (-1013, "Filter failure: MAX_POSITION"),
    "TOO_MANY_ORDERS": (-1013, "Filter failure: EXCHANGE_MAX_NUM_ORDERS"),
    "MAX_ORDERS_REACHED": (-1013, "Filter failure: MAX_NUM_ORDERS"),
    "MAX_STOP_ORDERS_REACHED": (-1013, "Filter failure: MAX_NUM_ALGO_ORDERS"),
    "MAX_OCO_PAIRS_REACHED": (-1013, "Filter failure: MAX_NUM_ORDER_LISTS"),
    "ACCOUNT_BLOCKED": (-2010, "This action is disabled on this account."),
    "ACCOUNT_FROZEN": (-2010, "This action is disabled on this account."),
    "ACCOUNT_NOT_GRANTED": NOT_PERMITTED,
    "TOO_FAST": (-1015, "Too many new orders.", 429),
}


def rejection(reason: str, detail: str = "") -> ApiError:
    """The error for a command that the exchange has rejected for ``reason``."""
    return ApiError(*_REJECTIONS.get(reason, (-2010, f"Order rejected: {reason}.")), detail=detail)


def refused_before() -> ApiError:
    """The error for the repetition of a request that the gateway has refused, if it would pass now."""
    return rejection("REFUSED_BEFORE", "this request was refused when it first came; sign it with a new timestamp")
