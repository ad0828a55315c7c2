"""What the term of a message does, before anything else in the message counts (section 5.1).

    message                            its term is below ours            its term is above ours
    AppendEntries, InstallSnapshot     refused; the answer has our term  entered, as a follower of the sender
    RequestVote                        refused; the answer has our term  entered, if the candidate may disturb us
    RequestPreVote                     refused; the answer has our term  not entered: it only asks about that term
    TimeoutNow                         (has none)                        (has none)
    any response                       ignored                           entered, as a follower; the leader is unknown

Besides this only a candidate changes its term: it enters the next one (``Core.become_candidate``).  In all cases
``Core`` gathers term and vote for the disk, and holds back every message that claims them until they are durable.
"""

from __future__ import annotations

from matchengine.replication.raft.core import Core
from matchengine.replication.raft.messages import (
    AppendEntries,
    AppendEntriesResponse,
    InstallSnapshot,
    InstallSnapshotResponse,
    Received,
)
from matchengine.replication.raft.senders import contradicts_leader
from matchengine.replication.raft.types import Role, Term


def enter_if_newer(core: Core, term: Term) -> bool:
    """Become a follower in ``term`` if it is above ours; returns whether it was."""
    if term <= core.term:
        return False
    core.follow(term)
    return True


def follow_sender(core: Core, received: Received, request: AppendEntries | InstallSnapshot) -> bool:
    """Follow the leader that sent ``request``; False if it does not lead, and then the call is answered."""
    if request.term < core.term:
        _refuse_deposed(core, received, request)
        return False
    if request.term == core.term and core.role is Role.LEADER:
        # One term has one leader (section 5.2).  To follow the other one would hide that the rule is broken.
        core.contradict(received.token, f"{core.id} is the leader of term {core.term} itself")
        return False
    if request.term == core.term and contradicts_leader(core, received):
        # Another cluster may have the same terms and even the same first entries, as after a second founding.
        core.contradict(received.token, f"{core.leader_of_term} is the leader of term {core.term}")
        return False
    # A candidate gives up in its own term as well, because the sender has won it (section 5.2).
    if request.term > core.term or core.role is not Role.FOLLOWER or core.leader_id != received.sender:
        core.follow(request.term, received.sender, received.sender_address)
        core.leader_is_nameless = received.is_nameless
    core.pace.heard(request.term, received.sender, core.now)
    return True


def _refuse_deposed(core: Core, received: Received, request: AppendEntries | InstallSnapshot) -> None:
    """Tell a leader of an earlier term the current one, so that it steps down."""
    if isinstance(request, AppendEntries):
        core.pace.heard_late(request.term, received.sender, core.now)
        core.respond(received.token, AppendEntriesResponse(core.term, core.log.last_index, False))
    else:
        core.respond(received.token, InstallSnapshotResponse(core.term, False))
