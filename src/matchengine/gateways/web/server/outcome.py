"""The status and the body with which a request ends, whatever happens to it."""

import logging
from http import HTTPStatus
from math import ceil
from typing import Any, Final

import msgspec
from aiohttp import web

from matchengine.errors import (
    BusyError,
    ForbiddenError,
    GapError,
    MatchEngineError,
    NodeTooOldError,
    RefusedError,
    UnknownOutcomeError,
    WrongClusterError,
)
from matchengine.gateways.measurements import DENIED, FAILED, LATE, LIMITED, OVERLOADED, REJECTED
from matchengine.gateways.web.server.api_errors import NOT_PERMITTED, TIMEOUT, ApiError
from matchengine.gateways.web.server.limits import too_many
from matchengine.gateways.web.server.numbers import milliseconds_up
from matchengine.replication.client.nodes.refusals import UnauthenticatedError

logger = logging.getLogger(__name__)

BUSY: Final = ApiError(
    -1008, "Server is currently overloaded with other requests. Please try again in a few minutes.", 503
)
STOPPED: Final = ApiError(*TIMEOUT, detail="the gateway has stopped before the cluster has answered")
#: By Binance's code, where the status does not tell the outcome.
_OUTCOMES: Final = {TIMEOUT[0]: FAILED, BUSY.code: OVERLOADED, -1021: LATE, -1022: DENIED}


def json_response(body: Any, status: int = 200, *, must_close: bool = False) -> web.Response:
    """A response of HTTP, after which the connection ends if it ``must_close``."""
    response = web.Response(body=msgspec.json.encode(body), status=status, content_type="application/json")
    if status in (HTTPStatus.TOO_MANY_REQUESTS, HTTPStatus.IM_A_TEAPOT):
        response.headers["Retry-After"] = str(ceil((body["data"]["retryAfter"] - body["data"]["serverTime"]) / 1000))
    if must_close:
        response.force_close()
    return response


def api_error_of(error: ApiError | MatchEngineError) -> ApiError:
    """An error in Binance's form."""
    if isinstance(error, ApiError):
        # The exchange's own limit is that of a second, and its rejection names no time.
        lacks_time = error.status == HTTPStatus.TOO_MANY_REQUESTS and error.data is None
        return too_many(error.code, error.text, detail=error.detail) if lacks_time else error
    if isinstance(error, ForbiddenError):
        return ApiError(*NOT_PERMITTED, detail=str(error))
    if isinstance(error, GapError):
        # Binance's code for a lookup that reaches too far.  Its -2026 would say that the order has never traded.
        return ApiError(-1127, str(error), data={"completeSince": milliseconds_up(error.complete_since)})
    if isinstance(error, UnknownOutcomeError):
        return ApiError(*TIMEOUT, detail=str(error))
    if isinstance(error, BusyError):
        return BUSY
    needs_operator = isinstance(error, WrongClusterError | NodeTooOldError | UnauthenticatedError)
    if isinstance(error, RefusedError) and not needs_operator:
        return ApiError(-1130, str(error))
    # Other failures pass by themselves.
    logger.log(logging.ERROR if needs_operator else logging.WARNING, "a request has failed: %(why)s", {"why": error})
    detail = str(error) if needs_operator else "the cluster does not answer"
    return ApiError(-1001, "Internal error; unable to process your request. Please try again.", 503, detail=detail)


def outcome_of(status: int, code: int) -> str:
    """How the metrics count a request that has ended with an error."""
    if code in _OUTCOMES:
        return _OUTCOMES[code]
    if status in (HTTPStatus.TOO_MANY_REQUESTS, HTTPStatus.IM_A_TEAPOT):
        return LIMITED
    if status in (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN):
        return DENIED
    return FAILED if status >= HTTPStatus.INTERNAL_SERVER_ERROR else REJECTED


def failure_of(error: Exception) -> tuple[int, Any]:
    """The status and the body for any error, in Binance's form."""
    if isinstance(error, ApiError | MatchEngineError):
        told = api_error_of(error)
        return told.status, told.body()
    logger.error("a request has failed", exc_info=error)
    return 500, {"code": -1000, "msg": "An unknown error occurred while processing the request."}
