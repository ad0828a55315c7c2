"""Follows one entry from its proposal until it is executed.

It polls the node's status instead of instrumenting the write path, so that other entries pay nothing for tracing.
"""

import asyncio
from collections.abc import Callable, Mapping
from functools import partial
from time import perf_counter
from typing import TYPE_CHECKING, Final

import msgspec

from matchengine.replication.contracts.backend import EngineStatus
from matchengine.replication.raft.types import Index

if TYPE_CHECKING:
    from matchengine.replication.host.raft_node import RaftNode

#: How long to wait for the followers' acknowledgements after the entry was executed.
_FOLLOWERS_S: Final = 1.0
#: The first this many polls have no delay between them.  Most entries are executed by then.
_QUICK_LOOKS: Final = 200
_PAUSE_S: Final = 0.001


class EntryTrace(msgspec.Struct, frozen=True):
    """When the entry ``index`` reached each stage, in seconds since it was proposed.

    ``durable_s`` is when it was on the leader's disk, and ``acknowledged_s`` is when each follower acknowledged it, by
    id.  The ``hashicorp`` backend reports neither.
    """

    index: Index
    logged_s: float
    committed_s: float
    executed_s: float
    durable_s: float | None
    acknowledged_s: Mapping[str, float]


async def trace_entry(node: RaftNode) -> EntryTrace:
    """Replicate a no-op entry and trace it; raises the same errors as :meth:`RaftNode.barrier`."""
    looks: list[tuple[float, EngineStatus]] = []
    begun = perf_counter()
    entry = asyncio.ensure_future(node.barrier())

    async def look() -> EngineStatus:
        status = await node.status()
        looks.append((perf_counter() - begun, status))
        await asyncio.sleep(0 if len(looks) < _QUICK_LOOKS else _PAUSE_S)
        return status

    try:
        while not entry.done():
            await look()
    finally:
        entry.cancel()  # does nothing unless this call is cancelled
    index, executed_s = entry.result(), perf_counter() - begun
    while any(peer.match < index for peer in (await look()).peers):
        if perf_counter() - begun > executed_s + _FOLLOWERS_S:
            break

    def first(reached: Callable[[EngineStatus], Index]) -> float | None:
        return next((at for at, status in looks if reached(status) >= index), None)

    peers = {peer.id for _, status in looks for peer in status.peers}
    acknowledged = {peer: first(partial(_match, peer)) for peer in sorted(peers)}
    return EntryTrace(
        index,
        logged_s=first(lambda status: status.last_index) or executed_s,
        committed_s=min(first(lambda status: status.commit_index) or executed_s, executed_s),
        executed_s=executed_s,
        durable_s=first(lambda status: status.durable_index),
        acknowledged_s={peer: at for peer, at in acknowledged.items() if at is not None},
    )


def _match(peer_id: str, status: EngineStatus) -> Index:
    """The last entry that the follower has acknowledged."""
    return next((peer.match for peer in status.peers if peer.id == peer_id), 0)
