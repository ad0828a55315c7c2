"""The task that runs the timers of a node's machine."""

import asyncio
import logging
from typing import TYPE_CHECKING

from matchengine.errors import MatchEngineError, SessionRefusedError
from matchengine.replication.ingress.timers import INTERVAL_S, Timers
from matchengine.replication.machines.timers import REPEAT_NS, Alarms, timers_of
from matchengine.replication.server.sessions import draw_session_id, sessions_of

if TYPE_CHECKING:
    from matchengine.replication.host.raft_node import RaftNode

logger = logging.getLogger(__name__)


async def run_timers(node: RaftNode) -> None:
    """Poll the timers until cancelled, if the machine has any."""
    machine = sessions_of(node)
    if not (of_machine := timers_of(machine.inner)):
        return
    alarms = Alarms(of_machine, machine.context, _log_fault)
    node.group.failing_timers = alarms.failing
    timers = Timers(node, machine, alarms, node.group.now_ns, draw_session_id)
    while True:
        await asyncio.sleep(INTERVAL_S)
        try:
            await timers.poll()
        except SessionRefusedError as error:
            logger.warning("the commands of timers have to wait: %(error)s", {"error": error})
            await asyncio.sleep(REPEAT_NS / 1e9)
        except MatchEngineError:
            pass  # the commands are still due at a later poll, or for the next leader


def _log_fault(name: str, error: Exception) -> None:
    logger.error("timer %(timer)s failed, so its command is not applied", {"timer": name}, exc_info=error)
