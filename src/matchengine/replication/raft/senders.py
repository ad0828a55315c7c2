"""Who sent a request.

HashiCorp Raft announces its id in every header since 1.3.7.  Older servers announce only their address, in the field
``leader`` or ``candidate`` of the request, and nothing at all in TimeoutNow.
"""

from __future__ import annotations

from typing import Final

import msgspec

from matchengine.replication.raft.core import Core
from matchengine.replication.raft.messages import Received
from matchengine.replication.raft.types import ServerId

#: Marks an address that stands for an id.  No id that a peer announces contains it.
_NO_ID: Final = "\0"


def identified(core: Core, received: Received) -> Received:
    """The same call with its sender's id, if only the address was announced.

    The id is that of the member with this address, or of the current leader.  For any other server the address takes
    the place of the id.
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
    """The name under which a vote for the sender is recorded; an address in place of an id is marked."""
    # Otherwise a server whose id equals that address could be given the vote of the same term a second time.
    if received.is_nameless and received.sender == received.sender_address:
        return _NO_ID + received.sender
    return received.sender


def may_hand_over(core: Core, received: Received) -> bool:
    """Whether a TimeoutNow comes from the leader of the current term, even if this server no longer follows it.

    One without a sender is taken to be the leader's if that leader does not announce an id either.
    """
    if not core.leader_of_term:
        return False
    return received.sender == core.leader_of_term or (not received.sender and core.leader_is_nameless)


def contradicts_leader(core: Core, received: Received) -> bool:
    """Whether the sender claims to lead the current term, of which another server is known to be the leader."""
    # This cannot be told without an id: the name that such a server is given here may change with the configuration.
    if received.is_nameless or core.leader_is_nameless:
        return False
    return core.leader_of_term not in ("", received.sender)
