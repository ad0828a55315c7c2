"""How a server reacts to a message's term, before it acts on the rest of the message (section 5.1).

    message                            its term is below ours            its term is above ours
    AppendEntries, InstallSnapshot     refused; the answer has our term  entered, as a follower of the sender
    RequestVote                        refused; the answer has our term  entered, unless ``voting`` ignores the sender
    RequestPreVote                     refused; the answer has our term  not entered: it only asks about that term
    TimeoutNow                         (has none)                        (has none)
    any response                       ignored                           entered, as a follower; the leader is unknown

A pre-vote response is an exception: it echoes the proposed term, so its term is entered only if it is higher still.
A request whose sender claims our own id or address fails before its term is looked at (``raft.py``).

The term changes in only two other places: a candidate increments it (``Core.become_candidate``), and a server that
starts with a snapshot of a later term enters that term.  In all cases ``Core`` queues term and vote for the disk, and
holds back every message that relies on them until they are durable.
"""

from typing import Final

import msgspec

from matchengine.replication.raft.core import Core
from matchengine.replication.raft.messages import (
    AppendEntries,
    AppendEntriesResponse,
    InstallSnapshot,
    InstallSnapshotResponse,
    Received,
)
from matchengine.replication.raft.types import Role, ServerId, Term


def enter_if_newer(core: Core, term: Term) -> bool:
    """Become a follower in ``term`` if it is above ours; returns whether it was."""
    if term <= core.term:
        return False
    core.follow(term)
    return True


def follow_sender(core: Core, received: Received, request: AppendEntries | InstallSnapshot) -> bool:
    """Follow the sender of ``request``; if it cannot be the current leader, answer the call and return False."""
    if request.term < core.term:
        _refuse_deposed(core, received, request)
        return False
    if request.term == core.term and core.role is Role.LEADER:
        # A term has at most one leader (section 5.2).  Following the sender would hide that this rule was violated.
        core.contradict(received.token, f"{core.id} is the leader of term {core.term} itself")
        return False
    if request.term == core.term and contradicts_leader(core, received):
        # The sender may belong to another cluster: a second bootstrap can produce the same terms and first entries.
        core.contradict(received.token, f"{core.leader_of_term} is the leader of term {core.term}")
        return False
    # A candidate steps down even in its own term, because the sender has won the election (section 5.2).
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


# --- senders -------------------------------------------------------------------------------
# Identifying the sender of a request.
#
# HashiCorp Raft announces its id in every header since 1.3.7.  Older servers announce only their address, in the field
# ``leader`` or ``candidate`` of the request, and nothing at all in TimeoutNow.

#: The prefix that marks an address used in place of an id.  Announced ids never contain this character.
_NO_ID: Final = "\0"


def identified(core: Core, received: Received) -> Received:
    """Return ``received`` with the sender's id filled in, if the sender announced only its address.

    The id is looked up by address, among the members and then the current leader.  For an unknown server, the address
    stands in for the id.
    """
    address = received.sender_address
    if received.sender or not address:
        return received
    # A leader that has removed itself is no longer a member.
    leader = core.leader_id if core.leader_address == address else ""
    # A follower that has just joined has no configuration to look anyone up in.
    sender = core.membership.at(address) or leader or address
    return msgspec.structs.replace(received, sender=sender, is_nameless=True)


def ballot_name(received: Received) -> ServerId:
    """The name under which a vote for the sender is recorded: its id, or else its address with a prefix."""
    # Without the prefix, a server whose id equals that address could get a second vote from us in the same term.
    if received.is_nameless and received.sender == received.sender_address:
        return _NO_ID + received.sender
    return received.sender


def may_hand_over(core: Core, received: Received) -> bool:
    """Whether a TimeoutNow comes from the leader of the current term, even if this server no longer follows it.

    A TimeoutNow without a sender is attributed to the leader if that leader does not announce an id either.
    """
    if not core.leader_of_term:
        return False
    return received.sender == core.leader_of_term or (not received.sender and core.leader_is_nameless)


def contradicts_leader(core: Core, received: Received) -> bool:
    """Whether the sender claims to lead the current term although another server is known to lead it."""
    # Without ids there is no telling: the name that we derive from an address may change with the configuration.
    if received.is_nameless or core.leader_is_nameless:
        return False
    return core.leader_of_term not in ("", received.sender)
