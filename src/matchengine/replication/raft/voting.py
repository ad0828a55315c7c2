"""How a server answers candidates (sections 5.2 and 5.4.1; pre-vote: thesis section 9.6)."""

from __future__ import annotations

from typing import TypeAlias

from matchengine.replication.raft.core import Core
from matchengine.replication.raft.messages import (
    Received,
    RequestPreVote,
    RequestPreVoteResponse,
    RequestVote,
    RequestVoteResponse,
)
from matchengine.replication.raft.terms import ballot_name, enter_if_newer
from matchengine.replication.raft.types import ServerId

Ballot: TypeAlias = RequestVote | RequestPreVote


def answer_vote(core: Core, received: Received, request: RequestVote) -> None:
    """Grant or refuse a vote; a newer term is entered only for a candidate that may disturb us."""
    candidate = received.sender
    granted = False
    if _may_disturb(core, candidate, request, override=request.leadership_transfer):
        # First of all, because the vote is free again in a newer term.
        enter_if_newer(core, request.term)
        # The same candidate may ask twice, because the first answer may be lost.
        is_free = core.voted_for in ("", ballot_name(received))
        granted = request.term == core.term and is_free and _deserves_vote(core, candidate, request)
    if granted:
        core.vote(ballot_name(received))
        core.hear()  # give the candidate time to win before this server stands itself (section 5.2)
    core.respond(received.token, RequestVoteResponse(core.term, granted))


def answer_pre_vote(core: Core, received: Received, request: RequestPreVote) -> None:
    """Answer whether a vote would be granted; nothing changes here, neither term nor vote nor timer."""
    candidate = received.sender
    granted = (
        _may_disturb(core, candidate, request, override=False)
        and request.term >= core.term
        and _deserves_vote(core, candidate, request)
    )
    # With the proposed term, as HashiCorp Raft answers, although this server has not entered it.
    core.respond(received.token, RequestPreVoteResponse(max(request.term, core.term), granted))


def _may_disturb(core: Core, candidate: ServerId, request: Ballot, *, override: bool) -> bool:
    """Whether a candidate may cost the cluster its leader (thesis section 4.2.3).

    Members may not while a leader is heard, unless that leader itself asks (``override``: it hands its leadership
    over).
    """
    # A server that is not a member could have been removed, and would ask for ever.
    if not candidate or not (core.membership.knows(candidate) or _may_know_better(core, request)):
        return False
    # The leader that we follow asks for votes only after it has stepped down.
    return override or not core.hears_leader or core.leader_id == candidate


def _deserves_vote(core: Core, candidate: ServerId, request: Ballot) -> bool:
    """Whether the candidate is a voter as far as we can know, and its log as up to date as ours (section 5.4.1)."""
    # A server without a configuration has just joined and cannot judge; its vote is needed all the same.
    is_voter = not core.membership.latest.servers or candidate in core.membership.voters
    return (is_voter or _may_know_better(core, request)) and core.log.is_up_to_date(
        request.last_log_index, request.last_log_term
    )


def _may_know_better(core: Core, request: Ballot) -> bool:
    """Whether the candidate's log is newer than ours, and so may hold a configuration that lets it stand.

    HashiCorp Raft refuses these candidates as well.  That can leave a cluster without any server that is able to win.
    In the paper (thesis section 4.1) a voter does not consult its own configuration at all.
    """
    return (request.last_log_term, request.last_log_index) > (core.log.last_term, core.log.last_index)
