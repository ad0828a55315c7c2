"""The task that runs the timers of a node's machine."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from typing import TYPE_CHECKING

from matchengine.errors import MatchEngineError
from matchengine.replication.contracts.timers import timers_of
from matchengine.replication.ingress.timers import INTERVAL_S, Timers
from matchengine.replication.server.sessions import draw_session_id, sessions_of

if TYPE_CHECKING:
    from matchengine.replication.host.raft_node import RaftNode

logger = logging.getLogger(__name__)


async def run_timers(node: RaftNode) -> None:
    """Poll the timers until cancelled, if the machine has any."""
    machine = sessions_of(node)
    if not timers_of(machine.inner):
        return
    timers = Timers(node, machine, node.group.now_ns, draw_session_id, _log_fault)
    while True:
        await asyncio.sleep(INTERVAL_S)
        with contextlib.suppress(MatchEngineError):  # the commands are still due at the next poll, or the next leader
            await timers.poll()


def _log_fault(name: str, error: Exception) -> None:
    logger.error("timer %(timer)s failed, so its command is not applied", {"timer": name}, exc_info=error)
