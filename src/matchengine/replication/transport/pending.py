"""Tracks pending requests, classifies the errors of calls, and logs when peers become unreachable or recover."""

import asyncio
import logging
from collections.abc import Callable
from typing import Any, Final

import grpc

from matchengine.replication.contracts.failures import FailureReason, read_reason
from matchengine.replication.raft.messages import Request, Response
from matchengine.replication.raft.types import ServerId
from matchengine.replication.replica.contracts import ReplyHandler
from matchengine.replication.transport.wire import WireError

#: Decodes the response to a request; raises WireError.
type Decode = Callable[[Request, Any], Response]

#: The exceptions that mean that a call got no usable response.
BROKEN: Final = (grpc.aio.AioRpcError, asyncio.InvalidStateError, asyncio.CancelledError, WireError)
#: The status codes that gRPC reports when no server has responded.  A node may send them too, as when it belongs to
#: another cluster or its certificate has expired.
_SILENCE: Final = (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED, grpc.StatusCode.CANCELLED)


def raise_if_cancelled() -> None:
    """Raise CancelledError if this task itself was cancelled; gRPC also raises it if only the call was."""
    task = asyncio.current_task()
    if task is not None and task.cancelling():
        raise asyncio.CancelledError


def reason_of(error: BaseException) -> str:
    """The reason of a failed call, for the log."""
    return str(error.details()) if isinstance(error, grpc.aio.AioRpcError) else str(error)


def is_refusal(error: BaseException) -> bool:
    """Whether the error is a status outside ``_SILENCE``, a refusal by another cluster, or an invalid response."""
    if isinstance(error, grpc.aio.AioRpcError):
        return error.code() not in _SILENCE or read_reason(error.trailing_metadata()) is FailureReason.WRONG_CLUSTER
    return isinstance(error, WireError)


def is_timeout(error: BaseException) -> bool:
    """Whether a call has ended because its time limit has passed."""
    return isinstance(error, grpc.aio.AioRpcError) and error.code() is grpc.StatusCode.DEADLINE_EXCEEDED


class Pending:
    """A request in flight, whose outcome is reported to its ``ReplyHandler`` once; later outcomes are ignored."""

    __slots__ = ("_outcome", "_settled", "request", "sent_at")

    def __init__(self, request: Request, outcome: ReplyHandler, sent_at: float) -> None:
        self.request = request
        #: The loop's time when the request was queued.
        self.sent_at = sent_at
        self._outcome = outcome
        self._settled = False

    def answered(self, response: Response) -> None:
        """The peer answered."""
        if not self._settled:
            self._settled = True
            self._outcome.answered(response)

    def unanswered(self, *, too_old: bool = False) -> None:
        """The call failed."""
        if not self._settled:
            self._settled = True
            self._outcome.unanswered(too_old=too_old)


# --- reachability --------------------------------------------------------------------------

_logger = logging.getLogger(__name__)

#: The minimum time between two warnings about the same silent peer, in seconds.
_REMIND_S: Final = 60.0
#: If calls have been refused for this many seconds, and none answered, a different server may be at the peer's address.
_REFUSING_S: Final = 1.0


class Reachability:
    """Tracks the calls to one peer, and logs a warning once they have failed for ``timeout_s`` without an answer."""

    def __init__(self, server_id: ServerId, address: str, timeout_s: float, clock: Callable[[], float]) -> None:
        self._peer = {"peer": server_id, "address": address}
        self._timeout_s = timeout_s
        self._clock = clock
        self._silent_since: float | None = None
        self._logged_at: float | None = None
        self._refused_since: float | None = None
        self._complaint = ""

    @property
    def may_be_another(self) -> bool:
        """Whether another server may be at the other end: calls have been refused for a while, and none answered."""
        return self._refused_since is not None and self._clock() - self._refused_since >= _REFUSING_S

    def reconnected(self) -> None:
        """Forget earlier refusals, because the connections to the peer have been replaced."""
        self._refused_since = None

    def answered(self) -> None:
        """The peer has answered a call."""
        if self._logged_at is not None and self._silent_since is not None:
            text = "peer %(peer)s at %(address)s answers again after %(seconds).1f s"
            _logger.info(text, {**self._peer, "seconds": self._clock() - self._silent_since})
        self._silent_since = self._logged_at = self._refused_since = None

    def complain(self, text: str) -> None:
        """Log a failure once, although Raft's retries repeat it; ``""`` clears the remembered failure."""
        if text and text != self._complaint:
            _logger.warning("%(complaint)s", {"complaint": text})
        self._complaint = text

    def failed(self, reason: str, *, is_refusal: bool = False) -> None:
        """A call ended without an answer, for ``reason``."""
        now = self._clock()
        if is_refusal and self._refused_since is None:
            self._refused_since = now
        if self._silent_since is None:
            self._silent_since = now
        silent_s = now - self._silent_since
        if silent_s >= self._timeout_s and (self._logged_at is None or now - self._logged_at >= _REMIND_S):
            self._logged_at = now
            text = "peer %(peer)s at %(address)s has not answered for %(seconds).1f s: %(reason)s"
            _logger.warning(text, {**self._peer, "seconds": silent_s, "reason": reason})
