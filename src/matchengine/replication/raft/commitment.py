"""The rule that commits an entry (sections 5.3 and 5.4.2).

An entry is committed when a majority of the voters has it on disk and it is of the leader's own term.  Everything
before a committed entry is committed as well.
"""

from __future__ import annotations

from collections.abc import Sequence

from matchengine.replication.raft.quorum import reached_by_majority
from matchengine.replication.raft.types import Index


def committable(durable: Sequence[Index], first_of_term: Index) -> Index:
    """The newest index that the leader may commit, or 0.

    ``durable`` has, for each voter, the newest index up to which it has the leader's log on disk.  ``first_of_term`` is
    the index of the first entry of the leader's term.
    """
    index = reached_by_majority(durable)
    # No earlier index needs to be tried: if this entry is of an earlier term, so are all before it.
    return index if is_of_own_term(index, first_of_term) else 0


def is_of_own_term(index: Index, first_of_term: Index) -> bool:
    """Whether the entry may be committed by counting.

    An entry of an earlier term can still be replaced although a majority has it (figure 8).  It is committed together
    with the first entry of the leader's term after it.
    """
    return index >= first_of_term
