"""Tells the operator when the cluster's feature level keeps a node on the reference book."""

import asyncio
import contextlib
import logging
from typing import TYPE_CHECKING, Final

from matchengine.errors import MatchEngineError
from matchengine.exchange.levels import KERNEL_LEVEL
from matchengine.exchange.matching_engine import IS_COMPILED
from matchengine.venue.server.node_exchange import level_of

if TYPE_CHECKING:
    from matchengine.replication.host.raft_node import RaftNode

logger = logging.getLogger(__name__)

_POLL_S: Final = 0.5


async def warn_of_reference_book(node: RaftNode) -> None:
    """Say once, as soon as this node knows the cluster's level, if that is too low for the compiled kernel."""
    is_current = False
    while IS_COMPILED and not is_current:
        await asyncio.sleep(_POLL_S)
        if level_of(node) >= KERNEL_LEVEL:
            return
        if node.applied:
            # A node that replays its log, or catches up, passes through the levels of the past.
            with contextlib.suppress(MatchEngineError):
                await node.read_index()
                is_current = True
    # The first leader of a new cluster may be about to set the level.
    await asyncio.sleep(_POLL_S)
    if is_current and level_of(node) < KERNEL_LEVEL:
        text = (
            "orders are matched by the reference book, which is slow: the compiled kernel needs machine level "
            "%(needed)d, and the cluster is at %(level)d; run matchengine cluster upgrade"
        )
        logger.warning(text, {"needed": KERNEL_LEVEL, "level": level_of(node)})
