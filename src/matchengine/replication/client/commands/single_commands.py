"""Commands that go to the leader outside a session: those with a request id, and those that a follower forwards.

Rules of this file.  A command that may have been executed is repeated only if it has a request id.  From then on, no
error says that it was not executed, unless the leader has looked the id up.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from math import inf
from typing import Final

import grpc

from matchengine.errors import (
    BusyError,
    MatchEngineError,
    NodeTooOldError,
    NotLeaderError,
    RejectedError,
    UnknownOutcomeError,
)
from matchengine.replication.client.nodes.connecting import cancellation_check, pause
from matchengine.replication.client.nodes.grpc_calls import failure, failure_text
from matchengine.replication.client.nodes.refusals import refusal
from matchengine.replication.contracts.failures import FailureReason, read_reason
from matchengine.replication.ingress.request_errors import InvalidArgumentError, TooLargeError

#: The pause between two attempts doubles up to about a third of a second.
_MAX_PAUSE_FACTOR: Final = 16
_ERRORS: Final[dict[FailureReason | None, type[MatchEngineError]]] = {
    FailureReason.BUSY: BusyError,
    FailureReason.INVALID: InvalidArgumentError,
    FailureReason.REJECTED: RejectedError,
    FailureReason.TOO_LARGE: TooLargeError,
}


async def until_answered(
    attempt: Callable[[], Awaitable[bytes]],
    timeout_s: float,
    *,
    has_id: bool,
    last_answer_s: Callable[[], float] = lambda: -inf,
) -> bytes:
    """The answer of ``attempt()``, which is repeated for ``timeout_s`` while that is safe and may help.

    ``last_answer_s`` returns when the command's queue has last moved.  An attempt may wait for ``timeout_s`` from then,
    but a command with an id waits for twice ``timeout_s`` at most.
    """
    deadline_s = asyncio.get_running_loop().time() + timeout_s
    # The command may repeat an earlier one.  If it waited until the id is forgotten, it would be executed again.
    latest_s = deadline_s + timeout_s if has_id else inf

    def postponed_deadline_s() -> float:
        return min(max(deadline_s, last_answer_s() + timeout_s), latest_s)

    check_cancelled = cancellation_check()
    may_be_executed = False
    pause_factor = 1
    while True:
        try:
            return await _by(postponed_deadline_s, attempt())
        except (InvalidArgumentError, TooLargeError):
            raise
        except MatchEngineError as error:
            check_cancelled()
            is_unknown = isinstance(error, UnknownOutcomeError)
            may_repeat = has_id if is_unknown else isinstance(error, NotLeaderError | BusyError)
            if may_repeat:
                await pause(pause_factor)
            if not may_repeat or asyncio.get_running_loop().time() >= deadline_s:
                if may_be_executed and not is_unknown:
                    raise UnknownOutcomeError("the command may have taken effect; repeat it with its id") from error
                raise
            may_be_executed |= is_unknown
        pause_factor = min(2 * pause_factor, _MAX_PAUSE_FACTOR)


async def _by(deadline_s: Callable[[], float], answer: Awaitable[bytes]) -> bytes:
    """The answer, unless it comes after a deadline that may be postponed meanwhile."""
    loop = asyncio.get_running_loop()
    limit = asyncio.timeout(None)
    timer: asyncio.TimerHandle

    def check() -> None:
        nonlocal timer
        if deadline_s() > loop.time():
            timer = loop.call_at(deadline_s(), check)
        else:
            limit.reschedule(0)

    timer = loop.call_at(deadline_s(), check)
    try:
        async with limit:
            return await answer
    except TimeoutError:
        raise UnknownOutcomeError("no leader has answered in time; the command may still take effect") from None
    finally:
        timer.cancel()


def error_of(error: grpc.aio.AioRpcError) -> MatchEngineError:
    """The error for a command whose call to the leader has failed."""
    text = failure_text("the leader", error)
    reason = read_reason(error.trailing_metadata())
    if reason in _ERRORS:
        return _ERRORS[reason](text)
    if error.code() is grpc.StatusCode.UNIMPLEMENTED and reason is None:
        return NodeTooOldError("request_id: the leader is too old to take one from a client; upgrade it")
    failed = failure(error)
    if failed.is_refusal:
        return NotLeaderError(why=f"the last known leader says: {text}")
    if failed.may_retry:
        return UnknownOutcomeError(f"{text}; the command may still take effect")
    return refusal(error)
