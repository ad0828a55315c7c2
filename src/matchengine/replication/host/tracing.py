"""Follows one entry from its proposal until it is executed.

The node's status is read again and again meanwhile, so that no measurement is in the way of other entries.
"""

from __future__ import annotations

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

#: How long followers may take after the entry was executed.
_FOLLOWERS_S: Final = 1.0
#: Most entries are executed within this many looks, which follow each other without a pause.
_QUICK_LOOKS: Final = 200
_PAUSE_S: Final = 0.001


class EntryTrace(msgspec.Struct, frozen=True):
    """When the entry ``index`` got where, in seconds since it was proposed.

    ``durable_s`` is for the leader's disk, and ``acknowledged_s`` has the followers by id.  The backend ``hashicorp``
    knows neither.
    """

    index: Index
    logged_s: float
    committed_s: float
    executed_s: float
    durable_s: float | None
    acknowledged_s: Mapping[str, float]


async def trace_entry(node: RaftNode) -> EntryTrace:
    """Replicate an entry without effect and follow it; the errors are those of :meth:`RaftNode.barrier`."""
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
