"""Linearizable reads: get a read index from the leader, wait until it is applied here, and read between commands."""

from __future__ import annotations

from matchengine.errors import NotLeaderError
from matchengine.replication.ingress.contracts import ReadSource
from matchengine.replication.raft.types import Index


async def read_index(node: ReadSource) -> Index:
    """Wait until the state machine of ``node`` may be read; returns the applied index that the read belongs to.

    The read must follow without an ``await`` between.  Raises NotLeaderError when no leader gives an index.
    """
    if node.is_leader:
        index = await node.confirm_read_index()
    elif node.leader_address:
        index = await node.ask_read_index(node.leader_address)
    else:
        raise NotLeaderError
    return await wait_readable(node, index)


async def wait_readable(node: ReadSource, index: Index) -> Index:
    """Wait until ``node`` has applied ``index`` and its state machine may be read; returns the applied index."""
    await node.reach(index)
    while not node.machine_is_readable:
        # A later command was begun, or a snapshot has come, between the event and this coroutine's turn.
        await node.reach(index)
    return node.applied
