"""The candidate's side of an election (section 5.2): first a pre-vote (thesis section 9.6), then the vote.

A partitioned server that kept incrementing its term would depose a healthy leader when it rejoins.  So a server first
asks whether it could win, in a pre-vote that changes no term.  The target of a leadership transfer skips the pre-vote.
"""

from matchengine.replication.raft.core import Core
from matchengine.replication.raft.messages import (
    RequestPreVote,
    RequestPreVoteResponse,
    RequestVote,
    RequestVoteResponse,
)
from matchengine.replication.raft.quorum import is_quorum
from matchengine.replication.raft.terms import enter_if_newer
from matchengine.replication.raft.types import Role, ServerId


class Candidacy:
    """The current pre-vote or vote, if any; the role says which of the two it is."""

    __slots__ = ("_asked_at", "_core", "_granted", "_request", "_vote_write")

    def __init__(self, core: Core) -> None:
        self._core = core
        #: The latest request to the voters.  Responses to other requests belong to an earlier attempt and do not count.
        self._request: RequestPreVote | RequestVote | None = None
        self._granted: set[ServerId] = set()
        #: The number of the write that makes our own vote durable.
        self._vote_write = 0
        #: The tick at which our vote became durable and the requests went out; ``Pace`` times the votes from here.
        self._asked_at = 0

    def timer_fired(self) -> None:
        """Handle an election timeout: no leader was heard, or the last election was not won in time."""
        core = self._core
        if core.role is Role.CANDIDATE:
            core.tell(f"the election of term {core.term} was not won within {core.ms(core.timeout)} ms")
            # Repeated failed elections widen the timeouts.  A failed pre-vote is no sign of slow disks, so it does not
            # count: it needs no write, and may fail just because the other servers still hear a leader.
            core.pace.election_failed()
        elif core.role is Role.FOLLOWER and (core.leader_id or self.is_electable):
            core.tell(self._alarm())  # logged only once: the code below changes the role or clears the leader
        core.set_leader("")  # clients must not be sent to a leader that does not answer
        if self.is_electable:
            self._begin_pre_vote()
        else:
            # By the next timeout this server may have become a voter, or its disk may have recovered.
            core.restart_timer()

    def _alarm(self) -> str:
        """The log message that says why a follower's election timer fired, and what the follower does next."""
        core = self._core
        leader = core.leader_id
        why = (
            f"nothing was heard of leader {leader} for {core.ms(core.now - core.contact)} ms" if leader else "no leader"
        )
        if self.is_electable:
            return f"{why}: asks the voters whether to stand for election"
        if core.write_hangs:
            return f"{why}: does not stand, its disk has finished no write for {core.ms(core.disk_stall)} ms"
        if core.log.last < core.debt:
            return f"{why}: does not stand, it started without data and has not caught up"
        return f"{why}: does not stand, it is not a voter"

    @property
    def is_electable(self) -> bool:
        """Whether the configuration lets this server stand for election, and nothing else keeps it from leading."""
        core = self._core
        # A log that is catching up may list this server as the only voter, so nobody else would refuse it.
        has_paid_debt = core.log.last >= core.debt
        # With a stalled disk the server could neither persist its vote nor, as leader, count itself towards a commit.
        return core.membership.may_stand(core.id) and has_paid_debt and not core.write_hangs

    # --- pre-vote --------------------------------------------------------------------------

    def _begin_pre_vote(self) -> None:
        core = self._core
        core.become_pre_candidate()
        request = RequestPreVote(core.term + 1, core.log.last_index, core.log.last_term)
        self._request = request
        # Our own pre-vote counts at once: unlike a vote, it promises nothing and need not be persisted.
        self._granted = {core.id}
        self._send_to_voters(request, 0)
        self._stand_if_encouraged()

    def pre_vote_answered(self, peer: ServerId, request: RequestPreVote, response: RequestPreVoteResponse) -> None:
        """Count a pre-vote.  The response echoes the proposed term, so only a term above that makes us step down."""
        if response.term > request.term and enter_if_newer(self._core, response.term):
            return
        if response.granted:
            self.pre_vote_granted(peer, request)

    def pre_vote_granted(self, peer: ServerId, request: RequestPreVote) -> None:
        """Count ``peer`` as granting the pre-vote: it would vote for us, or its version does not support pre-votes."""
        if self._core.role is Role.PRE_CANDIDATE and request is self._request:
            self._granted.add(peer)
            self._stand_if_encouraged()

    def _stand_if_encouraged(self) -> None:
        if is_quorum(self._granted, self._core.membership.voters):
            self.stand(leadership_transfer=False)

    # --- vote ------------------------------------------------------------------------------

    def stand(self, *, leadership_transfer: bool) -> None:
        """Enter the next term and ask for votes, once our own vote is durable."""
        core = self._core
        core.become_candidate()
        core.tell(
            f"stands for election in term {core.term}" + (": the leader hands over" if leadership_transfer else "")
        )
        request = RequestVote(core.term, core.log.last_index, core.log.last_term, leadership_transfer)
        self._request = request
        self._granted = set()
        # The requests wait until our vote is durable.  Otherwise, after a crash, this server could vote for another
        # candidate in the same term.
        self._vote_write = core.writes.number_of_vote()
        self._send_to_voters(request, self._vote_write)

    def written(self, number: int) -> None:
        """Count our own vote once the write that holds it is durable."""
        if self._core.role is Role.CANDIDATE and number >= self._vote_write:
            if self._core.id not in self._granted:
                # The requests were held back for this write, so the votes are timed from now.
                self._asked_at = self._core.now
            self._granted.add(self._core.id)

    def vote_answered(self, peer: ServerId, request: RequestVote, response: RequestVoteResponse) -> None:
        """Count a vote."""
        if enter_if_newer(self._core, response.term):
            return
        # A vote counts only in the election for which it was given (section 5.2).
        if response.granted and response.term == request.term and request is self._request:
            self._core.pace.voted(self._core.now - self._asked_at)
            self._granted.add(peer)

    @property
    def is_won(self) -> bool:
        """Whether a majority of the voters has voted for us in the current term."""
        # The quorum is counted in the latest configuration, committed or not (section 6).  If we are not a voter in
        # that configuration, our own vote does not count.
        return self._core.role is Role.CANDIDATE and is_quorum(self._granted, self._core.membership.voters)

    def _send_to_voters(self, request: RequestPreVote | RequestVote, after_write: int) -> None:
        core = self._core
        for server in core.membership.latest.servers:
            if server.id != core.id and server.id in core.membership.voters:
                core.outbox.send(server, request, after_write)
