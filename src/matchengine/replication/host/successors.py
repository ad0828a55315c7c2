"""Asks the other voters whether they can lead, and finds the successor for a handover that the host begins.

Only a voter itself knows whether its clock is right and whether it is about to pause for a long snapshot.  HashiCorp
Raft does not tell how far its followers are.  So the leader asks, on both backends, and serves its clients meanwhile.
"""

import asyncio
import math
from collections.abc import Collection
from typing import Final

from matchengine.replication.host.peer_calls import LocalMember, ask_snapshot_turn
from matchengine.replication.raft.nearness import Contender, choose_successor
from matchengine.replication.raft.types import Server, ServerId
from matchengine.util.work_in_flight import as_completed
from matchengine.v1.cluster_pb2 import SnapshotTurnRequest

#: A follower's read takes a round trip to the leader, one from there to a majority, and up to two for the entries.
_ROUND_TRIPS_PER_READ: Final = 4


def catch_up_timeout_s(node: LocalMember) -> float:
    """The time in which a voter that is up to date applies all committed entries."""
    travel_s = _ROUND_TRIPS_PER_READ * max(node.round_trips_s.values(), default=0.0)
    return node.config.timing.election_timeout_ms / 1000 + travel_s


async def find_successor(node: LocalMember, voters: Collection[ServerId]) -> ServerId | None:
    """The best of ``voters`` that says that it can lead; None if none of them says so in time."""
    servers = (await node.status()).configuration.servers
    known_s = node.round_trips_s
    # A voter counts as up to date until it answers or times out, so that the leader waits only for better voters.
    contenders = {
        server.id: Contender(server.id, True, known_s.get(server.id, math.inf))
        for server in servers
        if server.id in voters
    }
    asking = [asyncio.create_task(_ask(node, server)) for server in servers if server.id in voters]
    try:
        for answered in as_completed(asking):
            contender = await answered
            contenders[contender.id] = contender
            successor = choose_successor(contenders.values())
            if successor is not None and contenders[successor].merit:
                return successor
    finally:
        for task in asking:
            task.cancel()
    return None


async def _ask(node: LocalMember, server: Server) -> Contender:
    """What ``server`` says of itself.  Its merit is 1 if it can lead, and otherwise 0."""
    loop = asyncio.get_running_loop()
    asked_s = loop.time()
    request = SnapshotTurnRequest(needs_successor=True)
    response = await ask_snapshot_turn(node.links, server, request, catch_up_timeout_s(node))
    can_lead = response is not None and response.can_lead and not response.has_claimed
    # A voter that has just restarted, as in an upgrade, may not have been probed yet.
    round_trip_s = node.round_trips_s.get(server.id, loop.time() - asked_s)
    return Contender(server.id, can_lead, round_trip_s, merit=int(can_lead))
