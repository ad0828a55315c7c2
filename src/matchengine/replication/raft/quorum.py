"""Majorities, and the rule that commits an entry (sections 5.2, 5.3 and 5.4.2).

An entry is committed when a majority of the voters has it on disk and it is of the leader's own term.  Everything
before a committed entry is committed as well.
"""

from collections.abc import Collection, Sequence

from matchengine.replication.raft.types import Index, ServerId


def majority(voters: int) -> int:
    """The smallest number that is more than half of ``voters``."""
    return voters // 2 + 1


def is_quorum(agreeing: Collection[ServerId], voters: Sequence[ServerId]) -> bool:
    """Whether more than half of the voters agree.  An empty set is never a quorum, not even of zero voters."""
    # A list is faster than a generator, and a leader calls this on every tick.
    return sum([voter in agreeing for voter in voters]) >= majority(len(voters))


def reached_by_majority(values: Sequence[int]) -> int:
    """The largest number that more than half of the values have reached; 0 for no values."""
    if not values:
        return 0
    return sorted(values)[(len(values) - 1) // 2]  # this value and all above it are more than half


def committable(durable: Sequence[Index], first_of_term: Index) -> Index:
    """The newest index that the leader may commit, or 0.

    ``durable`` has, for each voter, the newest index up to which it has the leader's log on disk.  ``first_of_term`` is
    the index of the first entry of the leader's term.
    """
    index = reached_by_majority(durable)
    # No earlier index needs to be tried: if this entry is of an earlier term, so are all before it.
    return index if is_of_own_term(index, first_of_term) else 0


def is_of_own_term(index: Index, first_of_term: Index) -> bool:
    """Whether the entry is of the leader's term, so that it may be committed by counting replicas.

    An entry of an earlier term can still be replaced although a majority has it (figure 8).  It is committed together
    with the first entry of the leader's term after it.
    """
    return index >= first_of_term
