"""The leader's view of one follower: how far its log matches, and which requests are in flight to it.

Rules of this file.  ``match`` never decreases within a session.  In PROBE at most one append is outstanding.  In
REPLICATE appends are pipelined, up to the in-flight window.  In SNAPSHOT one snapshot is in flight, and only heartbeats
are sent besides.

    from       event                                          to
    PROBE      an append is sent (sent)                       PROBE, with an outstanding request
    PROBE      a snapshot is sent (sent_snapshot)             SNAPSHOT
    PROBE      an append is acknowledged (matched)            REPLICATE
    PROBE      refused, unanswered, or our snapshot too old   PROBE, only heartbeats before ``retry_at``
    REPLICATE  an append is sent (sent)                       REPLICATE, with less room in the window
    REPLICATE  refused, unanswered (rejected, fell_silent)    PROBE
    REPLICATE  the next entry is compacted away               SNAPSHOT (sent_snapshot) or PROBE (fell_behind)
    SNAPSHOT   installed (matched)                            REPLICATE
    SNAPSHOT   unanswered or refused (fell_silent)            PROBE, only heartbeats before ``retry_at``

The leader can neither spin nor hang: sending a request clears the condition that made it due, and every wait has a
deadline.
"""

from collections import deque
from enum import IntEnum
from typing import Final

from matchengine.replication.raft.match_search import MatchSearch
from matchengine.replication.raft.messages import AppendEntries, InstallSnapshot
from matchengine.replication.raft.types import Index, Server, Suffrage

#: A follower's distance is the shortest of this many round trips, because a busy process answers some heartbeats late.
_ROUND_TRIPS: Final = 16


class Mode(IntEnum):
    """How the follower is being replicated to."""

    #: The leader searches for where the logs match, or waits for a snapshot to send.  It sends one append at a time,
    #: and only that append's rejection moves ``next`` back: stale rejections would move it back again and again.
    PROBE = 0
    #: The logs match up to ``match``.  ``next`` advances optimistically as entries are sent; the first rejected or
    #: unanswered append returns the follower to PROBE, unless the rejection is stale.
    REPLICATE = 1
    #: A snapshot is in flight, because the entries that the follower needs are compacted away or the search found no
    #: match.
    SNAPSHOT = 2


class Progress:
    """One follower's replication session.  Times are in ticks."""

    __slots__ = (
        "_unanswered_since",
        "acked_round",
        "append_gap",
        "failures",
        "grace_until",
        "has_responded",
        "heartbeat_at",
        "heartbeats_sent_at",
        "inflight_bytes",
        "inflight_requests",
        "is_spare",
        "last_append",
        "last_contact",
        "late_at",
        "longest_wait",
        "lost_call",
        "match",
        "may_have_applied",
        "mode",
        "next",
        "outstanding",
        "retry_at",
        "round_trips",
        "search",
        "sent_commit",
        "server",
        "session",
    )

    def __init__(self, server: Server, session: int, next_index: Index, now: int) -> None:
        self.server = server
        #: Tags every append and snapshot, so that responses from before the server was added again or changed its
        #: address can be ignored.
        self.session = session
        #: The follower holds our log durably up to here.  ``next`` is greater, unless a search goes back because the
        #: follower has lost entries.
        self.match: Index = 0
        #: The next append begins here.
        self.next = next_index
        self.mode = Mode.PROBE
        #: The search for the match index, which is active in PROBE and SNAPSHOT only.
        self.search = MatchSearch()
        #: The probe or snapshot that is in flight; in PROBE only its answer moves ``next`` back.
        self.outstanding: AppendEntries | InstallSnapshot | None = None
        #: The in-flight window: the number and size of unanswered appends, not counting heartbeats.
        self.inflight_requests = 0
        self.inflight_bytes = 0
        self._unanswered_since = now
        #: The longest wait for the next answer to an append.  A voter's is reset when the leader finishes a disk write.
        self.longest_wait = 0
        #: For a voter, the last tick at which ``unanswered_for`` exceeded the election timeout, or None.
        self.late_at: int | None = None
        #: The highest commit index sent in this session; 0 when the follower may not have received it.
        self.sent_commit: Index = 0
        #: The tick at which the last append was sent, and the gap between the last two appends.
        self.last_append = now
        self.append_gap = 0
        #: Whether replication to this follower may be deferred (see ``replication.py``).  Set only if commits do not
        #: depend on the follower: it is a non-voter, or the leader and the voters ahead of it form a quorum.
        self.is_spare = False
        self.last_contact = now
        #: Until the first response, ``last_contact`` is only the start of the session.
        self.has_responded = False
        #: Whether a call has failed since the last response; if so, the gap between responses does not measure latency.
        self.lost_call = False
        #: Until this tick, a newly added server counts as reachable even though it has not responded.
        self.grace_until = now
        #: The newest read round that the follower has acknowledged (see ``reads.py``).
        self.acked_round = 0
        #: When each heartbeat in flight was sent, and when the next one is due.
        self.heartbeats_sent_at: deque[int] = deque()
        self.heartbeat_at = now
        #: How long the last answered heartbeats took.
        self.round_trips: deque[int] = deque(maxlen=_ROUND_TRIPS)
        #: The number of backoffs since the last success; each doubles the wait before ``retry_at``, up to a limit.
        self.failures = 0
        self.retry_at = now
        #: An estimate of how far the follower may have applied: our last index when the session began, raised by
        #: acknowledgements and lowered by rejections that show a shorter log.  Lost acknowledgements can leave it too
        #: low.
        self.may_have_applied = next_index - 1

    @property
    def is_voter(self) -> bool:
        """Whether the follower votes and counts for commitment."""
        return self.server.suffrage is Suffrage.VOTER

    @property
    def round_trip(self) -> int:
        """How long the last answered heartbeat took; 0 before the first."""
        return self.round_trips[-1] if self.round_trips else 0

    @property
    def has_entries_in_flight(self) -> bool:
        """In REPLICATE: whether entries were sent that the follower has not acknowledged."""
        return self.match < self.next - 1

    def is_in_grace(self, now: int) -> bool:
        """Whether the follower was added so recently that its silence means nothing yet."""
        return now < self.grace_until and not self.match

    @property
    def needed_from(self) -> Index:
        """The first entry that the follower needs: the one after the snapshot in flight, or else after ``match``."""
        if isinstance(self.outstanding, InstallSnapshot):
            return self.outstanding.snapshot.index + 1
        return self.match + 1

    # --- requests --------------------------------------------------------------------------

    def sent(self, request: AppendEntries, now: int) -> None:
        """``request`` was sent; in REPLICATE the next one continues after it."""
        if not self.inflight_requests:
            self._unanswered_since = now
        self.inflight_requests += 1
        self.inflight_bytes += request.size_bytes
        self.sent_commit = max(self.sent_commit, request.leader_commit)
        self.append_gap = now - self.last_append
        self.last_append = now
        if self.mode is Mode.REPLICATE:
            self.next += len(request.entries)
        else:
            self.outstanding = request

    def sent_snapshot(self, request: InstallSnapshot) -> None:
        """A snapshot was sent."""
        self.mode = Mode.SNAPSHOT
        self.outstanding = request

    def returned(self, request: AppendEntries, now: int) -> None:
        """``request`` is no longer in flight: it was answered, or the call failed."""
        self.longest_wait = max(self.longest_wait, now - self._unanswered_since)
        self._unanswered_since = now
        self.inflight_requests -= 1
        self.inflight_bytes -= request.size_bytes

    def unanswered_for(self, now: int) -> int:
        """For how many ticks appends have been in flight without an answer; 0 when none is."""
        return now - self._unanswered_since if self.inflight_requests else 0

    # --- outcomes --------------------------------------------------------------------------

    def responded(self, now: int) -> None:
        """The follower has responded to a request of any kind."""
        self.has_responded = True
        self.lost_call = False
        self.last_contact = now

    def matched(self, index: Index, request: AppendEntries | InstallSnapshot) -> bool:
        """The follower holds our log up to ``index``; returns whether the match index advanced."""
        if self.mode is not Mode.REPLICATE:
            self.search.finish()
            # In SNAPSHOT late answers to appends may still arrive; only the snapshot's response ends the mode.
            if request is self.outstanding or self.mode is Mode.PROBE:
                self.outstanding = None
                self.mode = Mode.REPLICATE
        is_news = index > self.match
        # A repeated snapshot is no progress: if the follower keeps rejecting the entries after it, the backoff must
        # grow.
        if is_news or isinstance(request, AppendEntries):
            self.failures = 0
        self.next = max(self.next, index + 1)
        self.may_have_applied = max(self.may_have_applied, index)
        if not is_news:
            return False
        self.match = index
        return True

    def rejected(self, request: AppendEntries, last_log: Index, first_offered: Index) -> bool:
        """Handle a failed consistency check for ``request``; returns False if the rejection is stale.

        ``last_log`` is the follower's last index and ``first_offered`` the oldest entry that we can send.
        """
        is_probe = request is self.outstanding
        # Only the probe's rejection counts in PROBE and SNAPSHOT.  In REPLICATE, a rejection is stale if the follower
        # has acknowledged a later index since.
        if not is_probe and (self.mode is not Mode.REPLICATE or request.prev_log_index < self.match):
            return False
        self.outstanding = None
        self.mode = Mode.PROBE
        # A server cannot have applied more than its log holds.
        self.may_have_applied = min(self.may_have_applied, last_log)
        self.next = self.search.refused(request.prev_log_index, last_log, self.match, first_offered)
        if not is_probe:
            # An acknowledgement may have overtaken this rejection, so stay above ``match``.  Only a new probe can show
            # whether the follower has really lost entries that it acknowledged.
            self.next = max(self.next, self.match + 1)
        self.sent_commit = 0
        return True

    def fell_silent(self, request: AppendEntries | InstallSnapshot) -> bool:
        """Handle a request that got no response, or a refused snapshot; returns False if the request is stale."""
        # In PROBE and SNAPSHOT, older appends have already been abandoned, so their loss changes nothing.
        if request is not self.outstanding and self.mode is not Mode.REPLICATE:
            return False
        self.outstanding = None
        if self.mode is Mode.REPLICATE:
            # If the request never arrived, the follower will reject all later appends, so resend from the match index.
            self.next = self.match + 1
        self.mode = Mode.PROBE
        self.sent_commit = 0
        return True

    def fell_behind(self) -> None:
        """Fall back to PROBE, because the follower needs a snapshot and none can be sent yet."""
        if self.mode is Mode.REPLICATE:
            self.mode = Mode.PROBE
            self.next = self.match + 1
            self.sent_commit = 0

    def back_off(self, now: int, longest: int) -> None:
        """Back off exponentially: wait one tick, then twice as long after each failure, up to ``longest`` ticks."""
        self.retry_at = now + min(1 << min(self.failures, 16), max(longest, 1))
        self.failures += 1
