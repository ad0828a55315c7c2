"""Defines which nodes count as near, and chooses a leader's successor for every kind of handover."""

from collections.abc import Collection
from typing import Final

import msgspec

from matchengine.replication.raft.types import ServerId

#: A near node's round trip exceeds the shortest one by at most this time, which allows for the zones of one region.
_NEAR_S: Final = 0.01


class Contender(msgspec.Struct, frozen=True):
    """What a leader knows of another voter."""

    id: ServerId
    #: Whether the voter could take over without delay.  It may still lack the newest few entries.
    is_up_to_date: bool
    #: Infinite if it is unknown.
    round_trip_s: float
    #: Decides between voters that are equally near; the highest wins.
    merit: int = 0


def is_near(round_trip_s: float, shortest_s: float) -> bool:
    """Whether a node with this round trip answers about as fast as the nearest node."""
    return round_trip_s <= shortest_s + _NEAR_S


def choose_successor(contenders: Collection[Contender]) -> ServerId | None:
    """The voter with the highest merit among the nearest ones that are up to date; None without contenders.

    Distance matters because the lead stays where it has moved.  If no voter is up to date, merit alone decides.
    """
    up_to_date = [each for each in contenders if each.is_up_to_date]
    shortest_s = min((each.round_trip_s for each in up_to_date), default=0.0)
    near = [each for each in up_to_date if is_near(each.round_trip_s, shortest_s)]
    return max(near or contenders, key=lambda each: each.merit).id if contenders else None
