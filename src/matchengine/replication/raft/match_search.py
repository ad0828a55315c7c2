"""The search for the place where a follower's log agrees with the leader's (section 5.3).

A follower refuses an append if its log does not match just before the new entries.  The leader then has to go back
until it does.  The follower's last index, which it sends along, is only a hint; where it does not help, the leader
tries earlier places by itself.

    phase      the follower refuses the append after ``prev``              phase        next append begins
    any        its log ends before ``prev``                                the same     after its last entry
    DOUBLING   ``prev`` is not below ``floor``                             DOUBLING     1, 2, 4, ... places earlier
    DOUBLING   ``prev`` is below ``floor``, places were skipped            SINGLE       where the search began
    DOUBLING   ``prev`` is below ``floor``, no place was skipped           DOUBLING     earlier still
    DOUBLING   ``prev`` is before our log, and something matched before    EXHAUSTED
    SINGLE     ``prev`` is not below ``floor``                             SINGLE       1 place earlier
    SINGLE     ``prev`` is below ``floor``                                 EXHAUSTED
    any        the follower acknowledges an append or a snapshot           DOUBLING     (the search is over)

``floor`` is the first place worth trying: after what is known to match, and within the log that we still have.

Why doubling: an append that begins too early costs bytes, one step at a time costs a round trip each.
Why a second pass: a server of HashiCorp Raft that has installed a snapshot also refuses everything before its own log.
The only places at which it agrees may then lie between two steps of the first pass.
"""

from __future__ import annotations

from enum import IntEnum

from matchengine.replication.raft.types import Index


class SearchPhase(IntEnum):
    """How the leader goes back; see the table above."""

    DOUBLING = 0
    SINGLE = 1
    #: Every place of our log was refused.  Only a snapshot helps.
    EXHAUSTED = 2


class MatchSearch:
    """One follower's search.  Between two searches it is in DOUBLING with a step of 1."""

    __slots__ = ("_start", "_step", "phase")

    def __init__(self) -> None:
        self.phase = SearchPhase.DOUBLING
        self._step = 1
        #: The place that was refused first; the second pass begins there.
        self._start: Index = 0

    def finish(self) -> None:
        """The follower acknowledged something, so the place is found."""
        self.phase = SearchPhase.DOUBLING
        self._step = 1

    def refused(self, prev: Index, last_log: Index, match: Index, first_offered: Index) -> Index:
        """The follower refused the append after ``prev``; returns the index at which the next one begins.

        ``last_log`` is the follower's last index, ``match`` what it is known to hold (0: nothing), ``first_offered``
        the oldest entry that we can send.
        """
        # The follower's log is too short to have an entry there, so the search goes on at its end.
        if last_log + 1 < prev:
            return last_log + 1
        floor = max(match + 1, first_offered)
        if self.phase is SearchPhase.SINGLE:
            if prev < floor:
                self.phase = SearchPhase.EXHAUSTED
            # An append that begins at ``prev`` is checked against the entry before it, which is one place earlier.
            return max(prev, 1)
        return self._step_back(prev, floor, match, first_offered)

    def _step_back(self, prev: Index, floor: Index, match: Index, first_offered: Index) -> Index:
        # Only the first refusal is noted, because the second pass has to try every place that the first one skips.
        if self._step == 1:
            self._start = prev
        # The steps have reached the floor without a match, so a place at which the logs agree may have been skipped.
        if prev < floor < self._start:
            self.phase = SearchPhase.SINGLE
            following = self._start
        else:
            # Below the floor the follower has lost what it once acknowledged.  One place before the oldest entry that
            # we can send is where a snapshot becomes due.
            earliest = floor if prev >= floor else first_offered - 1
            following = max(prev + 1 - self._step, earliest, 1)
            self._step *= 2
        # Our log has no earlier entry to offer, so only a snapshot can repair this follower.
        if prev < first_offered and match:
            self.phase = SearchPhase.EXHAUSTED
        return following
