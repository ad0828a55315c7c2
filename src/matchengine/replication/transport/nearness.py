"""Defines which nodes count as near, for a leader that picks a successor and a reader that picks its nodes."""

from __future__ import annotations

from typing import Final

#: A near node's round trip exceeds the shortest one by at most this time, which allows for the zones of one region.
_NEAR_S: Final = 0.01


def is_near(round_trip_s: float, shortest_s: float) -> bool:
    """Whether a node with this round trip answers about as fast as the nearest node."""
    return round_trip_s <= shortest_s + _NEAR_S
