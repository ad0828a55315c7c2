"""How far a client is from each node.

Rules of this file.  A handshake or a busy process can lengthen a call, but nothing can shorten it.  So a node is
distant only if even its fastest recent call is clearly slower than the usual call to the nearest node.  Noise thus
widens the choice of nodes, and does not narrow it.
"""

import asyncio
import math
from collections import deque
from collections.abc import Awaitable, Callable, Collection, Iterable
from statistics import median
from typing import Final

import grpc

from matchengine.replication.client.contracts import ATTEMPT_S
from matchengine.replication.client.nodes.batching_channel import stub_on
from matchengine.replication.raft.nearness import is_near
from matchengine.util import real_time
from matchengine.wire.raft_admin_pb2 import GetConfigurationRequest
from matchengine.wire.raft_admin_pb2_grpc import RaftAdminStub

#: A measurement makes this many calls to each node if one of the nodes is new, and otherwise one.
FIRST_CALLS: Final = 10
#: How many recent calls to each node are kept.  They span more than a minute, which outlasts a burst of load.
KEPT_CALLS: Final = 24

#: Returns how many seconds one call on a channel takes; infinite if the node does not answer.
type CallTimer = Callable[[grpc.aio.Channel], Awaitable[float]]


async def time_call(channel: grpc.aio.Channel) -> float:
    """A :data:`CallTimer`, whose call every node answers without asking another."""
    stub = stub_on(channel, RaftAdminStub)
    began_s = real_time.monotonic()
    try:
        await stub.GetConfiguration(GetConfigurationRequest(), timeout=ATTEMPT_S)
    except grpc.aio.AioRpcError:
        return math.inf
    return real_time.monotonic() - began_s


class Distances:
    """The round trips to nodes, by their addresses."""

    def __init__(self) -> None:
        self._calls_s: dict[str, deque[float]] = {}
        self._fastest_s: dict[str, float] = {}
        #: The median round trip of each node that answered its last call.
        self._usual_s: dict[str, float] = {}

    async def measure(self, addresses: Collection[str], time_call_to: Callable[[str], Awaitable[float]]) -> None:
        """Time more calls to these nodes, and forget all other nodes."""
        has_new_node = any(address not in self._calls_s for address in addresses)
        calls_s = {address: deque(self._calls_s.get(address, ()), KEPT_CALLS) for address in addresses}
        answering = [*addresses]
        # All nodes are called at the same moments, so that a busy client delays them alike.
        for _ in range(FIRST_CALLS if has_new_node else 1):
            results_s = await asyncio.gather(*map(time_call_to, answering))
            for address, took_s in zip(answering, results_s, strict=True):
                calls_s[address].append(took_s)
            answering = [address for address in answering if math.isfinite(calls_s[address][-1])]
        self._calls_s = calls_s
        self._fastest_s = {address: min(calls_s[address]) for address in addresses}
        self._usual_s = {address: median(filter(math.isfinite, calls_s[address])) for address in answering}

    def distant(self, usable: Iterable[str]) -> set[str]:
        """The measured nodes that are clearly further away than the nearest ``usable`` one that still answers."""
        shortest_s = min((self._usual_s.get(address, math.inf) for address in usable), default=math.inf)
        return {address for address, fastest_s in self._fastest_s.items() if not is_near(fastest_s, shortest_s)}
