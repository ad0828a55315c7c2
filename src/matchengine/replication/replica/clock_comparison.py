"""Determines the cluster's time from the clocks of its voters.

A state machine's time never goes back, except by an explicit repair.  So a single timestamp from a clock that runs
ahead does lasting damage.

Rules of this file.  Each wall clock is represented by its *base*: its time minus this node's monotonic clock.  A base
stays constant while its clock runs normally, so an old comparison still reveals a later jump of this node's clock.
"""

from collections.abc import Mapping, Sequence
from typing import Final

import msgspec

from matchengine.replication.raft.quorum import is_quorum
from matchengine.replication.raft.types import ServerId

#: A clock that differs from the cluster's time by more than this is wrong.  ``ops/alerts.yml`` has the same limit.
MAX_OFFSET_NS: Final = 1_000_000_000


class ClockReading(msgspec.Struct, frozen=True):
    """A voter's wall-clock time ``time_ns``, read between ``asked_ns`` and ``answered_ns`` on our monotonic clock."""

    time_ns: int
    asked_ns: int
    answered_ns: int

    def base_near(self, own_base_ns: int) -> int:
        """The base of the voter's clock, which the reading determines only to within the round trip.

        Returns the possible value nearest to ``own_base_ns``, so that a slow response cannot make a clock look wrong.
        """
        return min(max(own_base_ns, self.time_ns - self.answered_ns), self.time_ns - self.asked_ns)


class Comparison(msgspec.Struct, frozen=True):
    """The base of the cluster's time, and the other voters whose clocks are right."""

    base_ns: int
    right_voters: tuple[ServerId, ...]
    #: Whether a quorum of the voters agrees with this time, so that the remaining responses do not matter.
    has_majority: bool


def compare_clocks(
    own_id: ServerId,
    own_base_ns: int,
    voters: Sequence[ServerId],
    answers: Mapping[ServerId, ClockReading | None],
    log_base_ns: int,
) -> Comparison | None:
    """The cluster's time is the median of the voters' clocks; None unless a majority of the voters has answered.

    ``answers`` has None for a voter that cannot report its time.  ``log_base_ns`` is the state machine's time (0 for
    a machine without sessions), minus the monotonic clock.
    """
    # Requiring a quorum costs no availability, because a leader needs one anyway.  Without it, an isolated node would
    # confirm its own clock.
    if not is_quorum({own_id, *answers}, voters):
        return None
    known = {voter: reading.base_near(own_base_ns) for voter in voters if (reading := answers.get(voter)) is not None}
    if own_id in voters:
        known[own_id] = own_base_ns
    bases = sorted(known.values()) or [own_base_ns]
    # An even number of clocks has two medians; take the one nearer to the state machine's time.  That time is normally
    # in the past, so a clock that is ahead loses to a correct one.  All nodes get it from the same log, so they choose
    # the same clock and do not hand leadership back and forth.
    medians = bases[(len(bases) - 1) // 2], bases[len(bases) // 2]
    base_ns = min(medians, key=lambda median: abs(median - log_base_ns))
    right = [voter for voter, base in known.items() if not is_wrong(base - base_ns)]
    return Comparison(base_ns, tuple(voter for voter in right if voter != own_id), is_quorum(right, voters))


def is_wrong(offset_ns: float) -> bool:
    """Whether a clock with this offset from the cluster's time is too far off to timestamp entries."""
    return abs(offset_ns) > MAX_OFFSET_NS


def offset_text(offset_ns: float) -> str:
    """An offset as in ``90.0 s ahead of the cluster's time``."""
    return f"{abs(offset_ns) / 1e9:,.1f} s {'ahead of' if offset_ns > 0 else 'behind'} the cluster's time"
