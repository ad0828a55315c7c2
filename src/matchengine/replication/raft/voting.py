"""How a server answers candidates (sections 5.2 and 5.4.1; pre-vote: thesis section 9.6)."""

from matchengine.replication.raft.core import Core
from matchengine.replication.raft.messages import (
    Received,
    RequestPreVote,
    RequestPreVoteResponse,
    RequestVote,
    RequestVoteResponse,
)
from matchengine.replication.raft.terms import ballot_name, enter_if_newer
from matchengine.replication.raft.types import Position, ServerId

type Ballot = RequestVote | RequestPreVote


def answer_vote(core: Core, received: Received, request: RequestVote) -> None:
    """Grant or refuse a vote.  The candidate's newer term is adopted only if ``_may_disturb`` allows it."""
    candidate = received.sender
    granted = False
    if _may_disturb(core, candidate, request, override=request.leadership_transfer):
        # Adopt the term first, because a new term clears our vote.
        enter_if_newer(core, request.term)
        # The same candidate may ask twice, because the first answer may be lost.
        is_free = core.voted_for in ("", ballot_name(received))
        granted = request.term == core.term and is_free and _deserves_vote(core, candidate, request)
    if granted:
        core.vote(ballot_name(received))
        core.hear()  # reset the election timer, to give the candidate time to win (section 5.2)
    core.respond(received.token, RequestVoteResponse(core.term, granted))


def answer_pre_vote(core: Core, received: Received, request: RequestPreVote) -> None:
    """Grant or refuse a pre-vote; our term, vote and election timer stay unchanged."""
    candidate = received.sender
    granted = (
        _may_disturb(core, candidate, request, override=False)
        and request.term >= core.term
        and _deserves_vote(core, candidate, request)
    )
    # As in HashiCorp Raft, a proposed term above ours is echoed, although this server has not entered it.
    core.respond(received.token, RequestPreVoteResponse(max(request.term, core.term), granted))


def _may_disturb(core: Core, candidate: ServerId, request: Ballot, *, override: bool) -> bool:
    """Whether to consider a candidate at all, given that it could disrupt a working leader (thesis section 4.2.3).

    Leader stickiness: candidates are refused while we hear from a leader, unless that leader is transferring its
    leadership (``override``) or is itself the candidate.
    """
    # A non-member may be a removed server, which would keep requesting votes forever.
    if not candidate or not (core.membership.knows(candidate) or _may_know_better(core, request)):
        return False
    # The leader that we follow asks for votes only after it has stepped down.
    return override or not core.hears_leader or core.leader_id == candidate


def _deserves_vote(core: Core, candidate: ServerId, request: Ballot) -> bool:
    """Whether the candidate is a voter as far as we can know, and its log as up to date as ours (section 5.4.1)."""
    if Position(request.last_log_term, request.last_log_index) < core.debt:
        return False  # the candidate may lack an entry that this server had acknowledged before it lost its disk
    # A server without a configuration has just joined and cannot tell who is a voter, but its vote is still needed.
    is_voter = not core.membership.latest.servers or candidate in core.membership.voters
    return (is_voter or _may_know_better(core, request)) and core.log.is_up_to_date(
        request.last_log_index, request.last_log_term
    )


def _may_know_better(core: Core, request: Ballot) -> bool:
    """Whether the candidate's log is newer than ours, and so may hold a configuration in which it is a voter.

    A HashiCorp Raft server refuses such a candidate if the server's own configuration does not list it as a voter.
    That can leave a cluster without any server that is able to win.  In the thesis (section 4.1), a voter does not
    consult its own configuration at all.
    """
    return (request.last_log_term, request.last_log_index) > (core.log.last_term, core.log.last_index)
