"""Timeouts that follow the measured delays of heartbeats, votes and writes.

A timeout must be several times what a heartbeat or a write really takes.  Otherwise a machine that is merely busy holds
elections without a fault.  Servers with slow disks would never elect a leader, because the next election begins before
the votes of the last one are durable.  So delays are measured, and the timeouts are widened if necessary.

Rules of this file.  A timeout is at least that of the profile and at most ``WIDEST`` times as long.  Everything is
measured in the server's own ticks, which do not count the time in which its process stood still.  A delay counts for
one to two ``MEMORY_MS``.  Safety does not depend on any of this: the choice of a timeout only changes how soon a fault
is noticed.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from matchengine.replication.raft.settings import Ticks, Timing
from matchengine.replication.raft.types import ServerId, Term

#: The longest timeout, in multiples of the profile's.
WIDEST: Final = 5
#: A timeout is this many times the slowest delay: an election on slow disks takes the candidate's write and a voter's.
_MARGIN: Final = 3
#: Timeouts change in steps of half the profile's, so that there are few changes to log.
_STEPS: Final = 2
#: Measured delays are forgotten after this time at the earliest, and twice this time at the latest.
MEMORY_MS: Final = 30_000


def latest_answer_s(timing: Timing) -> float:
    """How long a member waits for another's answer: as long as the widest timeout, and at least a second."""
    return max(1.0, WIDEST * timing.election_timeout_ms / 1000)


class Pace:
    """The measured delays of one server, and its timeouts in ticks.

    Callers need to report only gaps above ``in_time`` and durations above ``slowest``; others change nothing.
    ``heartbeat_timeout``, ``election_timeout`` and ``lease`` are those of the profile, all widened by the same factor.
    ``changed`` is called after every change with a line for the operator's log.
    """

    __slots__ = (
        "_changed",
        "_contact",
        "_failed_elections",
        "_last",
        "_level",
        "_memory",
        "_of",
        "_ticks",
        "_timing",
        "_until",
        "election_timeout",
        "heartbeat_timeout",
        "in_time",
        "lease",
        "slowest",
    )

    def __init__(self, timing: Timing, changed: Callable[[str], None]) -> None:
        self._timing = timing
        self._changed = changed
        self._ticks = Ticks.of(timing)
        self._memory = MEMORY_MS // timing.tick_ms
        self._until = self._memory
        #: The slowest delay of the current period of ``MEMORY_MS``, and of the one before.
        self.slowest = self._last = 0
        self.in_time = self._ticks.heartbeat_interval
        self._failed_elections = 0
        #: The leader that was heard last, with its term, and when.
        self._of: tuple[Term, ServerId] = (0, "")
        self._contact = 0
        self._level = 0
        self._set(_STEPS)

    # --- measuring -------------------------------------------------------------------------

    def heard(self, term: Term, leader: ServerId, now: int) -> None:
        """A request of ``leader`` came; the time since the last one shows how late its heartbeats are."""
        # The first request of a leader has none before it from which a delay could be measured.
        if self._of != (term, leader):
            self._of = (term, leader)
        elif now - self._contact > self.in_time:
            self._late(now - self._contact, "the leader's heartbeat")
        self._contact = now

    def heard_late(self, term: Term, leader: ServerId, now: int) -> None:
        """A request of a deposed leader came: it was alive, and its heartbeat was only late."""
        if self._of == (term, leader):
            self._late(now - self._contact, "the leader's heartbeat")
            # Otherwise its next request would be measured from the same contact, and look even later.
            self._of = (0, "")

    def answered(self, ticks: int) -> None:
        """A follower did not answer for ``ticks`` although no call was lost."""
        self._late(ticks, "a follower's answer")

    def _late(self, ticks: int, what: str) -> None:
        """Note a gap of ``ticks`` between two of ``what``, which should come once in every heartbeat interval."""
        # A longer gap is an outage.  It says nothing about how slow things are in operation.
        if ticks <= WIDEST * self._ticks.lease:
            self._note(ticks - self._ticks.heartbeat_interval, f"{what} was late by")

    def voted(self, ticks: int) -> None:
        """A vote came ``ticks`` after it was asked for."""
        self._note(ticks, "a vote took")

    def written(self, ticks: int) -> None:
        """The disk took ``ticks`` for a write, without the time that it waited for others."""
        # A longer write is an outage, which says nothing about the usual speed.
        if ticks <= WIDEST * self._ticks.election_timeout:
            self._note(ticks, "a write to the disk took")

    def election_failed(self) -> None:
        """This server stood for election, and neither won nor heard from a winner in time."""
        self._failed_elections += 1
        self._adapt(f"{self._failed_elections} elections in a row have failed")

    def election_over(self) -> None:
        """There is a leader."""
        if self._failed_elections:
            self._failed_elections = 0
            self._adapt("")

    def tick(self, now: int) -> None:
        """Forget what was measured long ago."""
        if now >= self._until:
            self._until = now + self._memory
            # The last period still counts, so a delay just before its end is not forgotten at once.
            self.slowest, self._last = 0, self.slowest
            self.in_time = self._ticks.heartbeat_interval
            self._adapt("")

    # --- adapting --------------------------------------------------------------------------

    def _note(self, ticks: int, what: str) -> None:
        if ticks > self.slowest:
            self.slowest = ticks
            self.in_time = self._ticks.heartbeat_interval + ticks
            self._adapt(f"{what} {ticks * self._timing.tick_ms} ms")

    def _adapt(self, why: str) -> None:
        """Choose the shortest timeout that is long enough."""
        base = self._ticks.election_timeout
        needed = _MARGIN * max(self.slowest, self._last)
        if self._failed_elections > 1:  # one may fail by chance, if two servers stand at the same time
            # Elections may fail for days, so the exponent is bounded as well as the result.
            needed = max(needed, base << min(self._failed_elections - 1, WIDEST))
        # Rounded up, because a timeout just below what is needed would still cause elections.
        level = min(max(-(-_STEPS * needed // base), _STEPS), _STEPS * WIDEST)
        if level != self._level:
            word = "widened" if level > self._level else "narrowed"
            self._set(level)
            text = f"election timeout {word} to {self.election_timeout * self._timing.tick_ms} ms"
            self._changed(f"{text}: {why}" if why else text)

    def _set(self, level: int) -> None:
        self._level = level
        self.heartbeat_timeout = self._ticks.heartbeat_timeout * level // _STEPS
        self.election_timeout = self._ticks.election_timeout * level // _STEPS
        self.lease = self._ticks.lease * level // _STEPS
