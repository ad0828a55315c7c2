"""The identity of a cluster: a random number that no other cluster has, not even one restored from its backup."""

import asyncio
import logging
import secrets

from matchengine.replication.contracts.backend import Backend
from matchengine.replication.sessions import SessionMachine

logger = logging.getLogger(__name__)


def new_identity() -> int:
    """64 random bits, but not 0, which stands for none."""
    return 1 + secrets.randbelow(2**64 - 1)


async def keep_identity(machine: SessionMachine, backend: Backend) -> None:
    """Write the identity into the data directory as soon as ``machine`` has it.

    A node that starts again executes nothing until it has a leader, and must not take a foreign one for that.
    """
    loop, is_given = asyncio.get_running_loop(), asyncio.Event()
    before, machine.on_identity = machine.on_identity, lambda: loop.call_soon_threadsafe(is_given.set)
    try:
        if not machine.cluster_id:
            await is_given.wait()
    finally:
        machine.on_identity = before
    try:
        await asyncio.to_thread(backend.keep_cluster_id, machine.cluster_id, machine.predecessors)
    except OSError as error:
        logger.warning("the identity of the cluster is written at the next start: %(error)s", {"error": error})
