"""The state that all roles share: term and vote, log, membership, election timer, and pending output.

Rules of this file.  Only ``_adopt`` changes the term, and the term only increases.  There is one vote per term.  Term
and vote are persisted together as one record, so that no crash can separate them.
"""

from typing import Protocol

from matchengine.replication.raft.log import RaftLog
from matchengine.replication.raft.membership import Membership
from matchengine.replication.raft.messages import RequestVoteResponse, Response, TimeoutNowResponse
from matchengine.replication.raft.outbox import Outbox
from matchengine.replication.raft.pace import Pace
from matchengine.replication.raft.ready import SoftState
from matchengine.replication.raft.settings import RaftConfig, Ticks
from matchengine.replication.raft.types import HardState, Index, Position, Restored, Role, ServerId, SnapshotMeta, Term
from matchengine.replication.raft.writes import Writes


class Rng(Protocol):
    """Injected randomness; ``random.Random`` has this shape."""

    def randrange(self, start: int, stop: int) -> int:
        """A number in [start, stop), uniformly."""
        ...


class Core:
    """One server's state.  The handlers of all roles work on it; only :class:`Raft` calls them."""

    def __init__(self, config: RaftConfig, restored: Restored, rng: Rng) -> None:
        self.config = config
        self.id = config.id
        self.ticks = Ticks.of(config.timing)
        self.log = RaftLog(restored)
        self.membership = Membership(restored)
        #: Tracks which changes still have to be written to disk, and which are durable.
        self.writes = Writes(self.log)
        #: The contents of the next ``Ready``, and messages that wait for a write.
        self.outbox = Outbox()
        self.term = restored.hard_state.term
        self.voted_for = restored.hard_state.voted_for
        #: See ``debt.py``.
        self.debt = restored.hard_state.debt
        self.role = Role.FOLLOWER
        self.leader_id: ServerId = ""
        self.leader_address = ""
        #: The leader of the current term, even if this server has stopped following it; ``""`` until it is heard.
        self.leader_of_term: ServerId = ""
        #: Whether that leader announces an address but no id.
        self.leader_is_nameless = False
        #: In ticks: the current time, when this server last heard a leader or granted a vote, and when the election
        #: timer was last reset.
        self.now = 0
        self.contact = 0
        self.timer_from = 0
        #: Counts requests that violate the protocol, for example those from a second leader in the same term.
        self.contradictions = 0
        #: False after the driver has reported ``SnapshotFailed``, until it reports ``SnapshotTaken``.
        self.can_snapshot = True
        self._rng = rng
        self._sessions = 0
        self._reported = SoftState(Role.FOLLOWER, self.term, "", "")
        self._reason = ""
        self.pace = Pace(config.timing, self._pace_changed)
        self.restart_timer()
        if self.log.last_term > self.term:
            # The server crashed after it received a snapshot and before it persisted the snapshot's term.  It has not
            # voted in that term, so entering the term is safe.
            self._adopt(self.log.last_term, "")

    # --- term, vote, role ------------------------------------------------------------------

    def _adopt(self, term: Term, voted_for: ServerId) -> None:
        self.writes.save(HardState(term, voted_for, self.debt), new_term=term != self.term)
        if term != self.term:
            self.leader_of_term = ""  # the new term has no leader that we know of
        self.term = term
        self.voted_for = voted_for

    def follow(self, term: Term, leader_id: ServerId = "", leader_address: str = "") -> None:
        """Become a follower in ``term``, which is not below the current one; ``leader_id`` is ``""`` if unknown."""
        if term > self.term:
            # A new term clears the vote: a server has one vote per term (section 5.2).
            self._adopt(term, "")
        # A follower's election timer keeps running: a new term alone does not reset it (figure 2).
        if self.role is not Role.FOLLOWER:
            self.role = Role.FOLLOWER
            self.restart_timer()  # a leader has no timer, and a candidate's timeout comes from another range
        if leader_id:
            self.pace.election_over()
        self.set_leader(leader_id, leader_address)

    def step_down(self, reason: str) -> None:
        """Give up leadership in the same term, for ``reason``, which appears in the next ``SoftState``."""
        self.follow(self.term)
        self._reason = reason

    def set_leader(self, leader_id: ServerId, leader_address: str = "") -> None:
        """Record the current leader; an empty ``leader_id`` means that it is unknown."""
        self.leader_id = leader_id
        if leader_id:
            self.leader_of_term = leader_id
            self.leader_is_nameless = False
        if leader_id and not leader_address:
            # A peer may announce its id alone; clients still need an address.
            server = self.membership.latest.get(leader_id)
            leader_address = server.address if server else ""
        self.leader_address = leader_address

    def vote(self, candidate: ServerId) -> None:
        """Vote for ``candidate`` in the current term."""
        self._adopt(self.term, candidate)

    def owe(self, debt: Position, term: Term, voted_for: ServerId) -> None:
        """Record a debt, in one write with term and vote."""
        self.debt = debt
        self._adopt(term, voted_for)

    def become_pre_candidate(self) -> None:
        """Begin a pre-vote, which stays in the current term."""
        self.role = Role.PRE_CANDIDATE
        self.set_leader("")
        self.restart_timer()

    def become_candidate(self) -> None:
        """Enter the next term and vote for ourselves."""
        self.role = Role.CANDIDATE
        self.set_leader("")
        self._adopt(self.term + 1, self.id)
        self.restart_timer()

    def become_leader(self) -> None:
        """Lead the current term."""
        self.role = Role.LEADER
        self.pace.election_over()
        self.set_leader(self.id, self.config.address)

    # --- timer -----------------------------------------------------------------------------

    def restart_timer(self) -> None:
        """Reset the election timer, with a new random timeout to avoid split votes (section 5.2)."""
        self.timer_from = self.now
        self._draw_timeout()

    def _draw_timeout(self) -> None:
        # Followers and candidates have separate timeouts, as in HashiCorp Raft.  An election takes longer than a
        # heartbeat, because votes are persisted first.
        shortest = self.pace.heartbeat_timeout if self.role is Role.FOLLOWER else self.pace.election_timeout
        self.timeout = self._rng.randrange(shortest, 2 * shortest)

    def _pace_changed(self, text: str) -> None:
        """Log that the timeouts have changed, and pick a new random timeout for the running election timer."""
        self.tell(text)
        if self.role is not Role.LEADER:
            self._draw_timeout()

    def hear(self) -> None:
        """Reset the election timer, after hearing from the leader or granting a vote."""
        self.contact = self.timer_from = self.now

    @property
    def hears_leader(self) -> bool:
        """Whether this server leads, or has heard its leader within the heartbeat timeout (thesis section 4.2.3)."""
        if not self.leader_id:
            return False
        return self.role is Role.LEADER or self.now - self.contact < self.pace.heartbeat_timeout

    @property
    def write_hangs(self) -> bool:
        """Whether the disk has been stalled for longer than the election timeout."""
        return self.disk_stall > self.pace.election_timeout

    @property
    def disk_stall(self) -> int:
        """For how many ticks a write has been pending without any write completing."""
        return self.writes.stalled_for(self.now)

    # --- log -------------------------------------------------------------------------------

    def commit_to(self, index: Index) -> int:
        """Commit up to ``index``; returns the payload bytes of the newly committed entries."""
        size = self.log.commit_to(index)
        self.membership.commit(index)
        return size

    @property
    def is_flooded(self) -> bool:
        """Backpressure: whether the state machine is so far behind that the leader's new entries are refused."""
        log, config = self.log, self.config
        # Entries covered by a snapshot that is being restored count as applied.
        applied = log.snapshot.index if log.restoring and log.snapshot is not None else log.applied
        return log.commit - applied >= config.max_unapplied_entries or log.unapplied_bytes >= config.max_unapplied_bytes

    def truncate_from(self, index: Index) -> None:
        """Drop the entry at ``index``, which must not be committed, and all later entries."""
        self.log.truncate_from(index)
        self.membership.truncate_from(index)
        self.writes.truncate_from(index)
        self.outbox.revoke(index)

    def reset_log(self, snapshot: SnapshotMeta) -> None:
        """Replace log, membership and state machine by a snapshot that is durable on this server."""
        self.log.reset(snapshot)
        self.membership.reset(snapshot.configuration_index, snapshot.configuration)
        self.writes.reset(snapshot)
        self.outbox.revoke(1)  # the held acknowledgements are all about the discarded log
        self.outbox.restore = snapshot

    # --- output ----------------------------------------------------------------------------

    def respond(self, token: int, response: Response, upto: Index = 0) -> None:
        """Respond once the state that the response relies on is durable: term, vote, and the log up to ``upto``."""
        number = self.writes.number_of_entry(upto)
        if isinstance(response, RequestVoteResponse) and response.granted:
            # Term and vote are one record, so this covers the term as well.
            number = self.writes.number_of_vote()
        elif not isinstance(response, TimeoutNowResponse) and response.term == self.term:
            # Once this server has announced a term, a crash must not take it back to an earlier one.  A pre-vote
            # response that echoes a later term need not wait, because this server has not entered that term.
            number = max(number, self.writes.number_of_term())
        self.outbox.respond(token, response, number, upto)

    def tell(self, text: str) -> None:
        """Write a line to the operator's log."""
        self.outbox.notices.append(text)

    def ms(self, ticks: int) -> int:
        """Convert ticks to milliseconds."""
        return ticks * self.config.timing.tick_ms

    def contradict(self, token: int, error: str) -> None:
        """Fail a call that violates the protocol, and count the violation."""
        self.contradictions += 1
        self.outbox.fail(token, error)

    def refuse_history(self, token: int, index: Index, term: Term) -> None:
        """Fail the call of a leader whose entry contradicts a committed one, and have the driver stop this server."""
        # Leader completeness (section 5.4) rules this out.  It can still happen, for example if a server was started
        # from an old copy of its disk.  This server may then be the last one that has the committed entries.
        self.contradict(token, f"entry {index} is committed here with another term")
        self.outbox.contradiction = (
            f"leader {self.leader_id} has entry {index} with term {term}, "
            "but that entry or an earlier one is committed here with another term"
        )

    def next_session(self) -> int:
        """A new number for a replication session."""
        self._sessions += 1
        return self._sessions

    @property
    def soft_state_changed(self) -> bool:
        """Whether :meth:`take_soft_state` would return anything."""
        reported = self._reported
        return (
            reported.role is not self.role
            or reported.term != self.term
            or reported.leader_id != self.leader_id
            or reported.leader_address != self.leader_address
        )

    def take_soft_state(self) -> SoftState | None:
        """Role, term and leader if they have changed since the last call."""
        if not self.soft_state_changed:
            return None
        self._reported = SoftState(self.role, self.term, self.leader_id, self.leader_address, self._reason)
        self._reason = ""
        return self._reported
