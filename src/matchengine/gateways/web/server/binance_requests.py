"""Requests that other gateways answer, and that Binance refuses."""

from collections.abc import Mapping
from http import HTTPStatus
from typing import Final

from matchengine.gateways.web.server.api_errors import ApiError, illegal, unsupported, wrong

_OWN_PARAMETERS: Final = ("explain", "extended")
SIGNATURE_PARAMETERS: Final = ("apiKey", "signature", "timestamp", "recvWindow")
_TIMES: Final = ("startTime", "endTime")
#: By the names of the WebSocket API: the parameters that only this gateway reads there.
_UNKNOWN: Final = {"trades.recent": ("fromId", *_TIMES), "trades.historical": _TIMES}
#: How Binance's error spells a list of symbols.
_SYMBOLS_RANGE: Final = r'^\[("[A-Z0-9-_.]{1,20}"(,"[A-Z0-9-_.]{1,20}"){0,}){0,1}\]$'


def check_as_binance(method: str, values: Mapping[str, str], *, is_signed: bool) -> None:
    """Raise ApiError if Binance refuses the request.  ``method`` is its name in the WebSocket API, or empty."""
    if not method:
        return
    if method == "countdownCancelAll":
        raise unsupported("Binance's spot API has no countdownCancelAll", HTTPStatus.NOT_FOUND)
    if method in ("ping", "time") and values:
        raise ApiError(-1101, f"Too many parameters; expected '0' and received '{len(values)}'.")
    unknown = (*_OWN_PARAMETERS, *_UNKNOWN.get(method, ()), *(() if is_signed else SIGNATURE_PARAMETERS))
    if unread := [name for name in unknown if name in values]:
        counts = f"read '{len(values) - len(unread)}' parameter(s) but was sent '{len(values)}'"
        detail = f"Binance does not take {', '.join(unread)} here"
        raise ApiError(-1104, f"Not all sent parameters were read; {counts}.", detail=detail)
    has_time = any(name in values for name in _TIMES)
    if method == "trades.aggregate" and "fromId" in values and has_time:
        raise ApiError(-1128, "Combination of optional parameters invalid.", detail="fromId excludes both times")
    if " " in values.get("symbols", ""):
        raise illegal("symbols", _SYMBOLS_RANGE, wrong("symbols", values["symbols"], "has a space"))
