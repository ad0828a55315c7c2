"""Majorities (sections 5.2 and 5.4.2)."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from matchengine.replication.raft.types import ServerId


def majority(voters: int) -> int:
    """The smallest number that is more than half of ``voters``."""
    return voters // 2 + 1


def is_quorum(agreeing: Collection[ServerId], voters: Sequence[ServerId]) -> bool:
    """Whether more than half of the voters agree.  An empty set is never a quorum, not even of zero voters."""
    # A list instead of a generator, which takes longer: a leader counts in every tick.
    return sum([voter in agreeing for voter in voters]) >= majority(len(voters))


def reached_by_majority(values: Sequence[int]) -> int:
    """The largest number that more than half of the values have reached; 0 for no values."""
    if not values:
        return 0
    return sorted(values)[(len(values) - 1) // 2]  # this value and all above it are more than half
