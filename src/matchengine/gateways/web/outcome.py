"""The status and the body with which a request ends, whatever happens to it."""

from __future__ import annotations

import logging
from collections.abc import Awaitable
from typing import Any

from matchengine.errors import ForbiddenError, MatchEngineError, RefusedError, WrongClusterError
from matchengine.gateways.web.api_errors import NOT_PERMITTED, ApiError

logger = logging.getLogger(__name__)


def api_error_of(error: ApiError | MatchEngineError) -> ApiError:
    """An error in Binance's form."""
    if isinstance(error, ApiError):
        return error
    if isinstance(error, ForbiddenError):
        return ApiError(*NOT_PERMITTED, detail=str(error))
    if isinstance(error, RefusedError):
        return ApiError(-1130, str(error))
    # An operator has to act on that one; other failures pass by themselves.
    is_lasting = isinstance(error, WrongClusterError)
    logger.log(logging.ERROR if is_lasting else logging.WARNING, "a request has failed: %(why)s", {"why": error})
    detail = str(error) if is_lasting else "the cluster does not answer"
    return ApiError(-1001, "Internal error; unable to process your request. Please try again.", 503, detail=detail)


async def outcome_of(handling: Awaitable[Any]) -> tuple[int, Any]:
    """The result with status 200, or an error in Binance's form with its own."""
    try:
        return 200, await handling
    except (ApiError, MatchEngineError) as error:
        told = api_error_of(error)
        return told.status, told.body()
    except Exception:
        logger.exception("a request has failed")
        return 500, {"code": -1000, "msg": "An unknown error occurred while processing the request."}
