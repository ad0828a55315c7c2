"""How failures reach a client: one place that turns errors into gRPC status codes.

The codes are about transport only and are described in ``proto/matchengine/v1/machine.proto``.  The trailing metadata
of :mod:`matchengine.replication.contracts.failures` tells programs what the code alone does not.
"""

from collections.abc import Awaitable, Callable, Coroutine
from functools import wraps
from typing import Any, Final, NoReturn

import grpc
import msgspec

from matchengine.errors import (
    BusyError,
    ForbiddenError,
    MatchEngineError,
    NoLeaderError,
    NotLeaderError,
    RefusedError,
    RejectedError,
    StoppedError,
    UnknownOutcomeError,
    UnstorableStateError,
    code_of,
)
from matchengine.replication.contracts.failures import FailureReason, failure_metadata
from matchengine.replication.ingress.request_errors import (
    InvalidArgumentError,
    NotFoundError,
    OtherClusterError,
    OverloadError,
    TooLargeError,
    UnsupportedError,
)


class FailureStatus(msgspec.Struct, frozen=True):
    """The gRPC status of a failure, as clients get it."""

    code: grpc.StatusCode
    reason: FailureReason
    text: str
    leader: str = ""

    def metadata(self) -> tuple[tuple[str, str], ...]:
        """The trailing metadata."""
        return failure_metadata(self.reason, self.leader)


#: More specific classes come first.
_CODES: Final[tuple[tuple[type[MatchEngineError], grpc.StatusCode, FailureReason], ...]] = (
    (InvalidArgumentError, grpc.StatusCode.INVALID_ARGUMENT, FailureReason.INVALID),
    (NotFoundError, grpc.StatusCode.NOT_FOUND, FailureReason.NOT_FOUND),
    (ForbiddenError, grpc.StatusCode.PERMISSION_DENIED, FailureReason.REFUSED),
    (UnsupportedError, grpc.StatusCode.UNIMPLEMENTED, FailureReason.UNSUPPORTED),
    (TooLargeError, grpc.StatusCode.OUT_OF_RANGE, FailureReason.TOO_LARGE),
    (OtherClusterError, grpc.StatusCode.UNAVAILABLE, FailureReason.WRONG_CLUSTER),
    (OverloadError, grpc.StatusCode.RESOURCE_EXHAUSTED, FailureReason.OVERLOAD),
    (UnknownOutcomeError, grpc.StatusCode.UNKNOWN, FailureReason.UNKNOWN_OUTCOME),
    (BusyError, grpc.StatusCode.RESOURCE_EXHAUSTED, FailureReason.BUSY),
    (RefusedError, grpc.StatusCode.FAILED_PRECONDITION, FailureReason.REFUSED),
    (RejectedError, grpc.StatusCode.FAILED_PRECONDITION, FailureReason.REJECTED),
    (NoLeaderError, grpc.StatusCode.UNAVAILABLE, FailureReason.NO_QUORUM),
    (UnstorableStateError, grpc.StatusCode.FAILED_PRECONDITION, FailureReason.REFUSED),
    (StoppedError, grpc.StatusCode.UNAVAILABLE, FailureReason.STOPPED),
)


def failure_of(error: MatchEngineError) -> FailureStatus:
    """What a client receives for ``error``; an error of an unknown class has an unknown outcome."""
    if isinstance(error, NotLeaderError):
        reason = FailureReason.NOT_LEADER if error.leader_address else FailureReason.NO_QUORUM
        return FailureStatus(grpc.StatusCode.UNAVAILABLE, reason, str(error), error.leader_address)
    for kind, code, reason in _CODES:
        if isinstance(error, kind):
            return FailureStatus(code, reason, str(error))
    return FailureStatus(grpc.StatusCode.UNKNOWN, FailureReason.UNKNOWN_OUTCOME, str(error))


async def abort(context: grpc.aio.ServicerContext[Any, Any], error: MatchEngineError) -> NoReturn:
    """End the call with the status of ``error``."""
    failure = failure_of(error)
    await context.abort(failure.code, failure.text, failure.metadata())


def streaming[S, Q, R](
    method: Callable[[S, Q, Callable[[R], Awaitable[None]]], Awaitable[None]],
) -> Callable[[S, Q, grpc.aio.ServicerContext[Q, R]], Coroutine[Any, Any, None]]:
    """Make a gRPC handler of a method that gets a request and a function that sends a response, or raises."""

    @wraps(method)
    async def handler(self: S, request: Q, context: grpc.aio.ServicerContext[Q, R]) -> None:
        try:
            await method(self, request, context.write)
        except MatchEngineError as error:
            await abort(context, error)

    return handler


def unary[S, Q, R](
    method: Callable[[S, Q], Awaitable[R]],
) -> Callable[[S, Q, grpc.aio.ServicerContext[Q, R]], Coroutine[Any, Any, R]]:
    """Make a gRPC handler of a method that maps a request to its response or raises."""

    @wraps(method)
    async def handler(self: S, request: Q, context: grpc.aio.ServicerContext[Q, R]) -> R:
        try:
            return await method(self, request)
        except MatchEngineError as error:
            await abort(context, error)

    return handler


# --- users' services -----------------------------------------------------------------------
# Their callers are stock gRPC clients, which retry UNAVAILABLE and nothing else.
#
# The codes are those of ``MarkRetriable`` in github.com/Jille/raft-grpc-leader-rpc, on which its users' retries rely.

#: A status may take three times as many bytes on the wire.  Above 8 KiB, clients report a temporary error in its place.
_MAX_TEXT_BYTES: Final = 2000
_ERROR_CODES: Final = {code.name: code for code in grpc.StatusCode if code is not grpc.StatusCode.OK}


async def abort_for_stock_client(context: grpc.aio.ServicerContext[Any, Any], error: MatchEngineError) -> NoReturn:
    """End the call with the status of ``error``, which is UNAVAILABLE if a retry may help."""
    failure = failure_of(error)
    is_temporary = isinstance(error, BusyError | UnknownOutcomeError)
    code = grpc.StatusCode.UNAVAILABLE if is_temporary else failure.code
    if isinstance(error, RejectedError):
        code = _ERROR_CODES.get(code_of(error) or "", code)
    text = failure.text.encode(errors="replace")[:_MAX_TEXT_BYTES].decode(errors="ignore")
    await context.abort(code, text, failure.metadata())


def retriable[S, Q, R](
    method: Callable[[S, Q], Awaitable[R]],
) -> Callable[[S, Q, grpc.aio.ServicerContext[Q, R]], Coroutine[Any, Any, R]]:
    """Turn ``async def Method(self, request)``, which gets no ``context``, into a unary handler for a ``RaftNode``.

    Library errors become gRPC statuses, and the temporary ones UNAVAILABLE, even if the outcome is unknown.  So use it
    only for requests that are safe to execute twice.  Handlers of :meth:`matchengine.Node.add_service` do not need it.
    """

    @wraps(method)
    async def handler(self: S, request: Q, context: grpc.aio.ServicerContext[Q, R]) -> R:
        try:
            return await method(self, request)
        except MatchEngineError as error:
            await abort_for_stock_client(context, error)

    return handler
