"""Which time is the cluster's, given the clocks of its voters.

The time of a state machine goes back only by a repair, so one stamp from a clock that is ahead does lasting damage.

Rules of this file.  Every clock is known by its *base*: its time less that of this node's steady clock, which is never
set.  A base stays true while its clock runs normally, so a comparison also shows a later jump of this node's clock.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

import msgspec

from matchengine.replication.raft.quorum import is_quorum
from matchengine.replication.raft.types import ServerId

#: A clock that is further from the cluster's time is wrong.  ``ops/alerts.yml`` has the same limit.
MAX_OFFSET_NS: Final = 1_000_000_000


class ClockReading(msgspec.Struct, frozen=True):
    """A voter reported ``time_ns`` between ``asked_ns`` and ``answered_ns`` of the steady clock."""

    time_ns: int
    asked_ns: int
    answered_ns: int

    def base_near(self, own_base_ns: int) -> int:
        """Of all bases that fit, the nearest to this node's: a slow answer must not make a clock look wrong."""
        return min(max(own_base_ns, self.time_ns - self.answered_ns), self.time_ns - self.asked_ns)


class Comparison(msgspec.Struct, frozen=True):
    """The base of the cluster's time, and the other voters whose clocks are right."""

    base_ns: int
    right_voters: tuple[ServerId, ...]
    #: Whether a majority of the voters has this time, so that the answers of the others do not matter.
    has_majority: bool


def compare_clocks(
    own_id: ServerId,
    own_base_ns: int,
    voters: Sequence[ServerId],
    answers: Mapping[ServerId, ClockReading | None],
    log_base_ns: int,
) -> Comparison | None:
    """The cluster's time is the median of the voters' clocks; None unless a majority of the voters has answered.

    ``answers`` has None for a voter that cannot report its time.  ``log_base_ns`` is the greatest stamp in the log,
    less the steady clock.
    """
    # A leader reaches a majority, so this costs no availability; and a node that was alone has not been confirmed.
    if not is_quorum({own_id, *answers}, voters):
        return None
    known = {voter: reading.base_near(own_base_ns) for voter in voters if (reading := answers.get(voter)) is not None}
    if own_id in voters:
        known[own_id] = own_base_ns
    bases = sorted(known.values()) or [own_base_ns]
    # An even number of clocks has two medians, and the log decides.  It is in the past, so a clock that is ahead never
    # wins; and it is the same for all nodes, so they do not leave the lead to each other.
    medians = bases[(len(bases) - 1) // 2], bases[len(bases) // 2]
    base_ns = min(medians, key=lambda median: abs(median - log_base_ns))
    right = [voter for voter, base in known.items() if not is_wrong(base - base_ns)]
    return Comparison(base_ns, tuple(voter for voter in right if voter != own_id), is_quorum(right, voters))


def is_wrong(offset_ns: float) -> bool:
    """Whether a clock that is so far ahead of the cluster's time, or behind it, must not stamp entries."""
    return abs(offset_ns) > MAX_OFFSET_NS


def offset_text(offset_ns: float) -> str:
    """An offset as in ``90.0 s ahead of the cluster's time``."""
    return f"{abs(offset_ns) / 1e9:,.1f} s {'ahead of' if offset_ns > 0 else 'behind'} the cluster's time"
