"""How far a client is from each node.

Rules of this file.  A handshake or a busy process can lengthen a call, but nothing can shorten it.  So a node's round
trip is that of its fastest recent call: one fast answer makes a node near, and only many slow ones make it distant.
"""

from __future__ import annotations

import asyncio
import math
from collections import deque
from collections.abc import Awaitable, Callable, Collection, Iterable
from typing import Final, TypeAlias

import grpc

from matchengine.replication.client.contracts import ATTEMPT_S
from matchengine.replication.client.shared_reads import stub_on
from matchengine.replication.transport.nearness import is_near
from matchengine.util import real_time
from matchengine.wire.raft_admin_pb2 import GetConfigurationRequest
from matchengine.wire.raft_admin_pb2_grpc import RaftAdminStub

#: The maximum number of calls to a node in one measurement.
MAX_CALLS: Final = 6
#: So many measurements of a node count.  They span at least a minute, which outlasts a burst of load.
MEASUREMENTS: Final = 12

#: The seconds that one call takes on a channel; infinite if the node does not answer.
CallTimer: TypeAlias = Callable[[grpc.aio.Channel], Awaitable[float]]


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
        self._measurements: dict[str, deque[float]] = {}
        self._round_trips_s: dict[str, float] = {}

    async def measure(self, addresses: Collection[str], time_call_to: Callable[[str], Awaitable[float]]) -> None:
        """Measure these nodes once more, and forget all others."""
        results_s = await asyncio.gather(*(_fastest_call_s(each, time_call_to) for each in addresses))
        earlier = self._measurements
        self._measurements = {}
        for address, result_s in zip(addresses, results_s, strict=True):
            self._measurements[address] = deque([*earlier.get(address, ()), result_s], MEASUREMENTS)
        self._round_trips_s = {address: min(recent_s) for address, recent_s in self._measurements.items()}

    def distant(self, usable: Iterable[str]) -> set[str]:
        """The measured nodes that are not about as near as the nearest ``usable`` one that still answers."""
        round_trips_s = self._round_trips_s
        answering = [each for each in usable if each in round_trips_s and self._measurements[each][-1] < math.inf]
        shortest_s = min((round_trips_s[each] for each in answering), default=math.inf)
        return {address for address, round_trip_s in round_trips_s.items() if not is_near(round_trip_s, shortest_s)}


async def _fastest_call_s(address: str, time_call_to: Callable[[str], Awaitable[float]]) -> float:
    fastest_s = math.inf
    for _ in range(MAX_CALLS):
        took_s = await time_call_to(address)
        fastest_s = min(fastest_s, took_s)
        is_near_whatever_the_others_take = is_near(took_s, 0.0)
        if is_near_whatever_the_others_take or took_s == math.inf:
            break
    return fastest_s
