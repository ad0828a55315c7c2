"""Finds an index at which a follower's log matches the leader's (section 5.3).

A follower rejects an append if its log does not match at ``prev``, the index just before the new entries.  The leader
then has to back up until the logs match.  The rejection carries the follower's last index, but that is only a hint; if
it does not help, the leader probes earlier indexes.

    phase      the follower refuses the append after ``prev``              phase        next append begins
    any        its log ends before ``prev - 1``                            the same     after its last entry
    DOUBLING   ``prev`` is not below ``floor``                             DOUBLING     1, 2, 4, ... entries earlier
    DOUBLING   ``prev`` is below ``floor``, indexes were skipped           SINGLE       where the search began
    DOUBLING   ``prev`` is below ``floor``, no index was skipped           DOUBLING     earlier still
    DOUBLING   ``prev`` is before our log, and the match index is not 0    EXHAUSTED
    SINGLE     ``prev`` is not below ``floor``                             SINGLE       1 entry earlier
    SINGLE     ``prev`` is below ``floor``                                 EXHAUSTED
    any        the follower acknowledges an append or a snapshot           DOUBLING     (the search is over)

``floor`` is the lowest index at which it is worth beginning an append: above the match index, and still in our log.
If several rows apply, the table's first row takes precedence, and then a row that leads to EXHAUSTED.

The step doubles because backing up too far only costs bytes, whereas each probe costs a round trip.  The second pass
(SINGLE) exists because a HashiCorp Raft server that has installed a snapshot also rejects every index before the start
of its own log.  The only indexes that it accepts may then lie between two probes of the first pass.
"""

from enum import IntEnum

from matchengine.replication.raft.types import Index


class SearchPhase(IntEnum):
    """How the leader backs up; see the table above."""

    DOUBLING = 0
    SINGLE = 1
    #: The search has found no match and has no index left to try, so the follower needs a snapshot.
    EXHAUSTED = 2


class MatchSearch:
    """One follower's search.  Between two searches it is in DOUBLING with a step of 1."""

    __slots__ = ("_start", "_step", "phase")

    def __init__(self) -> None:
        self.phase = SearchPhase.DOUBLING
        self._step = 1
        #: The rejected index at which the doubling began; the second pass starts there.
        self._start: Index = 0

    def finish(self) -> None:
        """End the search: the follower has acknowledged an append or a snapshot."""
        self.phase = SearchPhase.DOUBLING
        self._step = 1

    def refused(self, prev: Index, last_log: Index, match: Index, first_offered: Index) -> Index:
        """The follower refused the append after ``prev``; returns the index at which the next one begins.

        ``last_log`` is the follower's last index, ``match`` its match index (0 if unknown), and ``first_offered`` the
        oldest entry that we can send.
        """
        # The follower's log ends before ``prev - 1``, so skip back to its end.
        if last_log + 1 < prev:
            return last_log + 1
        floor = max(match + 1, first_offered)
        if self.phase is SearchPhase.SINGLE:
            if prev < floor:
                self.phase = SearchPhase.EXHAUSTED
            # An append that begins at ``prev`` is checked against the entry before it, so this backs up by one.
            return max(prev, 1)
        return self._step_back(prev, floor, match, first_offered)

    def _step_back(self, prev: Index, floor: Index, match: Index, first_offered: Index) -> Index:
        # Remember where the doubling begins: the second pass starts there, to try the indexes that this pass skips.
        if self._step == 1:
            self._start = prev
        # The probes have reached the floor without a match, so they may have skipped an index at which the logs match.
        if prev < floor < self._start:
            self.phase = SearchPhase.SINGLE
            following = self._start
        else:
            # A rejection below the floor suggests that the follower has lost entries that it acknowledged, or needs
            # entries that we have compacted.  Then back up at most to just before the oldest entry that we can send,
            # which triggers a snapshot.
            earliest = floor if prev >= floor else first_offered - 1
            following = max(prev + 1 - self._step, earliest, 1)
            self._step *= 2
        # Our log has no earlier entry to offer, so only a snapshot can repair this follower.
        if prev < first_offered and match:
            self.phase = SearchPhase.EXHAUSTED
        return following
