"""Ends idle sessions while a node leads, and logs on every node which sessions ended and why."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import time
from typing import TYPE_CHECKING, Final

from matchengine.errors import MatchEngineError
from matchengine.replication.ingress.session_expiry import SessionExpiry
from matchengine.replication.sessions import Ending, EndReason

if TYPE_CHECKING:
    from matchengine.replication.host.raft_node import RaftNode

logger = logging.getLogger(__name__)

_WHY: Final = {
    EndReason.EVICTED: "its unacknowledged answers took too much memory",
    EndReason.EXPIRED: "it was idle for too long",
    EndReason.ENDED_BY_OPERATOR: "an operator closed it",
}
_CLOSED: Final = (
    "session %(session)d of client %(client)r was closed at entry %(index)d: %(reason)s; "
    "it held %(bytes)d bytes of answers"
)


async def end_idle_sessions(node: RaftNode, expiry: SessionExpiry) -> None:
    """Look at the sessions again and again, until cancelled."""
    with contextlib.suppress(MatchEngineError):  # the node stops already
        expiry.begin_reports_after((await node.status()).last_index)
    while True:
        await asyncio.sleep(expiry.interval_ns / 1e9)
        if node.machine_is_readable:  # an entry that is executed in part may end more sessions
            log_endings(expiry)
        if node.is_leader and (envelope := expiry.expire(time.monotonic_ns(), time.time_ns())):
            with contextlib.suppress(MatchEngineError):  # the sessions are still idle at the next look
                await node.propose_envelope(envelope)


def log_endings(expiry: SessionExpiry) -> None:
    """Log each session that has ended since the last call."""
    for ending in expiry.new_endings():
        level = logging.WARNING if ending.reason is EndReason.EVICTED else logging.INFO
        logger.log(level, _CLOSED, _fields(ending))


def _fields(ending: Ending) -> dict[str, object]:
    return {
        "session": ending.number,
        "client": ending.name,
        "index": ending.index,
        "reason": _WHY[ending.reason],
        "bytes": ending.answer_bytes,
    }
