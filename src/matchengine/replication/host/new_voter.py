"""Adds a voter in such a way that a node without data gets its vote only once it knows its debt.

Until then it holds all Raft calls, so it would raise the size of a majority without helping to form one.  It begins to
ask when a leader calls it.  So it is first added as a non-voter, and removed again if it cannot ask the voters.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from typing import Final

import grpc
from msgspec.structs import replace

from matchengine.errors import MatchEngineError, NotLeaderError, RefusedError
from matchengine.replication.contracts.backend import Outcome
from matchengine.replication.host import majority_check
from matchengine.replication.host.peer_calls import LocalMember
from matchengine.replication.host.peer_reports import ask_report, explain_wait, is_still_asking
from matchengine.replication.raft.proposals import ChangeKind, ChangeMembership
from matchengine.replication.raft.types import Server, Term
from matchengine.replication.transport.grpc_endpoints import peer_channel

_POLL_S: Final = 0.01

#: Proposes a change to the backend, and returns when it is applied.
type Commit = Callable[[ChangeMembership], Awaitable[Outcome]]


async def add_voter(node: LocalMember, change: ChangeMembership, commit: Commit) -> Outcome:
    """Make the ``change``, which adds another node as a voter; RefusedError if that node cannot learn its debt."""
    if not node.is_leader:
        return await commit(change)  # the backend refuses it
    server = Server(change.server_id, change.address)
    # A channel of its own, because one that has failed before would take a running node for an absent one.
    async with peer_channel(server.address, node.tls, server.id) as channel:
        report = await ask_report(channel, server)
        status = await node.status()
        if report is None or not is_still_asking(report, status.term):
            return await commit(change)
        listed = status.configuration.get(server.id)
        if listed is None or listed.address != server.address:
            added = await commit(replace(change, kind=ChangeKind.ADD_NONVOTER))
            if change.prev_index:
                change = replace(change, prev_index=added.index)
        try:
            await _require_known_debt(node, server, channel, status.term)
        except RefusedError:
            if listed is None:
                with contextlib.suppress(MatchEngineError):  # a non-voter that stays does no harm
                    await commit(ChangeMembership(ChangeKind.REMOVE_SERVER, server.id))
            raise
    return await commit(change)


async def _require_known_debt(node: LocalMember, server: Server, channel: grpc.aio.Channel, term: Term) -> None:
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(majority_check.WAIT_S):
            while node.is_leader:
                report = await ask_report(channel, server)
                if report is not None and not is_still_asking(report, term):
                    return
                await asyncio.sleep(_POLL_S)
    status = await node.status()
    if not node.is_leader:
        raise NotLeaderError(status.leader_id, status.leader_address)
    why = await explain_wait(channel, status.configuration)
    raise RefusedError(f"{server.id} at {server.address} cannot vote: it {why}")
