"""Adaptive timeouts, which follow the measured latency of heartbeats, votes and disk writes.

A timeout must be several times what a heartbeat or a write really takes.  Otherwise a machine that is merely busy holds
needless elections.  Servers with slow disks would never elect a leader, because the next election begins before the
votes of the last one are durable.  So delays are measured, and the timeouts are widened if necessary.

Rules of this file.  A timeout is between one and ``WIDEST`` times the timing profile's value.  Everything is measured
in the server's own ticks, which exclude any time in which its process was suspended.  A delay is remembered for one to
two times ``MEMORY_MS``.  Safety depends on none of this: a timeout only decides how soon a failure is detected.
"""

from collections.abc import Callable
from typing import Final

from matchengine.replication.raft.settings import Ticks, Timing
from matchengine.replication.raft.types import ServerId, Term

#: A timeout is widened to at most this multiple of its value in the timing profile.
WIDEST: Final = 5
#: The election timeout is widened to cover this multiple of the slowest delay, because an election needs two writes in
#: a row: the candidate's, then a voter's.
_MARGIN: Final = 3
#: Timeouts change in steps of the profile's value divided by this number, so that there are few changes to log.
_STEPS: Final = 2
#: Measured delays are forgotten after this time at the earliest, and twice this time at the latest.
MEMORY_MS: Final = 30_000


def latest_answer_s(timing: Timing) -> float:
    """The timeout for a peer's response, in seconds: the widest election timeout, and at least one second.

    The transport extends it for large messages and after a call has timed out.  Heartbeats and snapshots have their own
    timeouts there.
    """
    return max(1.0, WIDEST * timing.election_timeout_ms / 1000)


class Pace:
    """The measured delays of one server, and its timeouts in ticks.

    Callers need to report only gaps above ``in_time`` and durations above ``slowest``, since shorter ones change
    nothing.  ``heartbeat_timeout``, ``election_timeout`` and ``lease`` are the profile's values, all widened by the
    same factor.  ``changed`` is called after every change with a line for the operator's log.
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
        #: The term and id of the last leader heard, and the tick of that contact.
        self._of: tuple[Term, ServerId] = (0, "")
        self._contact = 0
        self._level = 0
        self._set(_STEPS)

    # --- measuring -------------------------------------------------------------------------

    def heard(self, term: Term, leader: ServerId, now: int) -> None:
        """Record a request from ``leader``; the gap since its previous request shows how late its heartbeats are."""
        # A leader's first request has no predecessor to measure a gap from.
        if self._of != (term, leader):
            self._of = (term, leader)
        elif now - self._contact > self.in_time:
            self._late(now - self._contact, "the leader's heartbeat")
        self._contact = now

    def heard_late(self, term: Term, leader: ServerId, now: int) -> None:
        """Record a request from a deposed leader, which shows that it was alive and its heartbeat merely late."""
        if self._of == (term, leader):
            self._late(now - self._contact, "the leader's heartbeat")
            # Otherwise its next request would be measured from the same contact, and look even later.
            self._of = (0, "")

    def answered(self, ticks: int) -> None:
        """Record that a follower was silent for ``ticks``, although no call to it failed."""
        self._late(ticks, "a follower's answer")

    def _late(self, ticks: int, what: str) -> None:
        """Record a gap of ``ticks`` between two messages that should be one heartbeat interval apart."""
        # A gap longer than the widest lease is an outage, which says nothing about normal latency.
        if ticks <= WIDEST * self._ticks.lease:
            self._note(ticks - self._ticks.heartbeat_interval, f"{what} was late by")

    def voted(self, ticks: int) -> None:
        """Record that a vote arrived ``ticks`` after it was requested."""
        self._note(ticks, "a vote took")

    def written(self, ticks: int) -> None:
        """Record that a disk write took ``ticks``, excluding the time that it was queued behind other writes."""
        # A write longer than the widest election timeout is an outage, which says nothing about the usual speed.
        if ticks <= WIDEST * self._ticks.election_timeout:
            self._note(ticks, "a write to the disk took")

    def election_failed(self) -> None:
        """Record an election that timed out: this server neither won nor heard from a winner."""
        self._failed_elections += 1
        self._adapt(f"{self._failed_elections} elections in a row have failed")

    def election_over(self) -> None:
        """Reset the count of failed elections, because a leader is known."""
        if self._failed_elections:
            self._failed_elections = 0
            self._adapt("")

    def tick(self, now: int) -> None:
        """Expire old measurements."""
        if now >= self._until:
            self._until = now + self._memory
            # The previous period still counts, so that a delay measured just before the rollover is not lost at once.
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
        """Set the timeouts to the smallest step that covers the delays and failed elections, or else to the widest."""
        base = self._ticks.election_timeout
        needed = _MARGIN * max(self.slowest, self._last)
        if self._failed_elections > 1:  # a single failure may just be a split vote
            # Exponential backoff.  Elections may fail for days, so the exponent is capped as well as the result.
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
