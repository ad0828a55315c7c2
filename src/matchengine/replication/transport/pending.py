"""Requests that wait for an answer, and the errors of calls."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any, Final, TypeAlias

import grpc

from matchengine.replication.raft.messages import Request, Response
from matchengine.replication.replica.contracts import ReplyHandler
from matchengine.replication.transport.wire import WireError

#: Decodes the response to a request; raises WireError.
Decode: TypeAlias = Callable[[Request, Any], Response]

#: The errors of a call without a usable response.
BROKEN: Final = (grpc.aio.AioRpcError, asyncio.InvalidStateError, asyncio.CancelledError, WireError)


def raise_if_cancelled() -> None:
    """Raise CancelledError if this task was cancelled, not its call: gRPC raises the same error for both."""
    task = asyncio.current_task()
    if task is not None and task.cancelling():
        raise asyncio.CancelledError


def reason_of(error: BaseException) -> str:
    """The reason of a failed call, for the log."""
    return str(error.details()) if isinstance(error, grpc.aio.AioRpcError) else str(error)


class Pending:
    """Settles an :class:`~matchengine.replication.replica.contracts.ReplyHandler` once; later calls are ignored."""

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
