"""Makes a node a member: it joins as a non-voter, and a future voter is promoted once it has caught up.

A voter with an empty log raises the size of a majority, but cannot help to form one.  With one of three nodes down,
nothing would be committed until a fourth one has caught up.
"""

import asyncio
from collections.abc import Callable, Mapping
from math import inf
from typing import Final

import grpc

from matchengine.errors import MatchEngineError, RefusedError
from matchengine.replication.client.admin.operations import Admin
from matchengine.replication.client.admin.probing import go_duration_ms
from matchengine.replication.raft.recall import awaiting_text
from matchengine.wire.raft_admin_pb2 import GetConfigurationResponse

#: Joining fails if no leader has reached the node for this long.  A snapshot may take longer, as heartbeats continue.
TIMEOUT_S: Final = 15.0
#: In each round, the node must apply all that was committed when the round began.  After a round shorter than this, it
#: counts as caught up, because it lacks only what was committed meanwhile.
SHORT_ROUND_S: Final = 1.0
#: The maximum number of rounds in a row without a new shortest one.  More would not help (thesis, section 4.2.1).
MAX_ROUNDS: Final = 10
#: The best of the last few rounds counts, because a lost packet lengthens a single one.
_LAST_ROUNDS: Final = 3
_PAUSE_S: Final = 0.05
_PROGRESS_EVERY_S: Final = 1.0
_VOTER: Final = GetConfigurationResponse.Server.VOTER


class Joining:
    """Adds the node ``server_id`` at ``address``; ``on_progress`` gets lines about its progress."""

    def __init__(
        self,
        admin: Admin,
        leader: str,
        server_id: str,
        address: str,
        on_progress: Callable[[str], object] = lambda _: None,
    ) -> None:
        self._admin = admin
        self._leader = leader
        self._id = server_id
        self._address = address
        self._on_progress = on_progress
        self._clock = asyncio.get_running_loop().time
        self._reported = ("", self._clock())
        self._members: dict[str, GetConfigurationResponse.Server] = {}

    async def join(self, *, is_voter: bool = True) -> int:
        """Add the node and wait until it has caught up; returns the index of the configuration with its suffrage.

        If the node does not catch up, or this call is cancelled, a node that was not a member is removed again.
        Raises RefusedError with the reason.
        """
        self._members = {server.id: server for server in (await self._admin.configuration(self._leader)).servers}
        known = self._members.get(self._id)
        if not is_voter and known is not None and known.suffrage == _VOTER:
            raise RefusedError(f"{self._id} is a voter; `raftadmin ADDRESS demote_voter {self._id} 0` takes its vote")
        # Whether this call may have made the node a member, and so must remove it after a failure.
        is_added = known is None
        try:
            if known is None or known.suffrage != _VOTER:
                try:
                    index = await self._admin.add_nonvoter(self._leader, self._id, self._address)
                except RefusedError:
                    is_added = False
                    raise
                await self._catch_up()
            return await self._admin.add_voter(self._leader, self._id, self._address) if is_voter else index
        except BaseException:
            if is_added:
                await self._withdraw()
            raise

    async def _catch_up(self) -> None:
        """Wait until the node is as close to the leader as its link allows; RefusedError if it falls behind."""
        shortest_s = inf
        rounds_since: list[float] = []
        while len(rounds_since) < MAX_ROUNDS:
            target, began = await self._committed(), self._clock()
            await self._reach(target)
            round_s = self._clock() - began
            if round_s < SHORT_ROUND_S:
                return
            rounds_since.append(round_s)
            if round_s < shortest_s:
                shortest_s = round_s
                rounds_since.clear()
        # Over a long or lossy link, no round is short.  But the rounds do not grow, as they do for a slow node.
        keeps_pace = min(rounds_since[-_LAST_ROUNDS:]) < shortest_s + SHORT_ROUND_S
        if not keeps_pace:
            raise RefusedError(f"{self._id} does not catch up: it executes entries more slowly than clients add them")

    async def _reach(self, target: int) -> None:
        """Wait until the node has executed the entry ``target``."""
        heard = self._clock()
        while True:
            stats = await self._stats(self._address)
            applied = int(stats.get("applied_index", "0"))
            if applied >= target:
                return
            silence_ms = go_duration_ms(stats.get("last_contact", ""))
            if silence_ms is not None and silence_ms < TIMEOUT_S * 1000:
                heard = self._clock()
            elif self._clock() - heard >= TIMEOUT_S:
                raise RefusedError(await self._trouble(does_answer=bool(stats)))
            self._report(f"{self._id} has executed {applied:,} of {target:,} entries")
            await asyncio.sleep(_PAUSE_S)

    async def _trouble(self, *, does_answer: bool) -> str:
        if not does_answer:
            return f"{self._id} does not answer at {self._address} any more"
        status = await self._admin.try_status(self._address)
        awaited_ids = () if status is None else status.awaited_voters
        awaited = {member.id: member.address for member in self._members.values() if member.id in awaited_ids}
        if awaited:
            return f"{self._id} {awaiting_text(awaited)}"
        return f"{self._id} hears nothing from the leader at {self._leader}, which has to reach it at {self._address}"

    async def _committed(self) -> int:
        """The leader's commit index; finds the new leader if there was an election."""
        deadline = self._clock() + TIMEOUT_S
        while self._clock() < deadline:
            # We may reach the leader at an address that is not in the configuration.
            addresses = list({self._leader, *(server.address for server in self._members.values())})
            found = await asyncio.gather(*map(self._stats, addresses))
            leading = [
                (int(stats["term"]), address, int(stats["commit_index"]))
                for address, stats in zip(addresses, found, strict=True)
                if stats.get("state") == "Leader" and await self._has_node(address)
            ]
            if leading:
                _, self._leader, committed = max(leading)
                return committed
            await asyncio.sleep(_PAUSE_S)
        raise MatchEngineError(f"the cluster has had no leader for {TIMEOUT_S:.0f} s")

    async def _has_node(self, leader: str) -> bool:
        """Whether this leader lists the new node as a member.  The leader of another cluster would not."""
        try:
            servers = (await self._admin.configuration(leader)).servers
        except grpc.aio.AioRpcError:
            return False
        return any((server.id, server.address) == (self._id, self._address) for server in servers)

    async def _stats(self, address: str) -> Mapping[str, str]:
        """What the node says about itself, on both backends and on HashiCorp Raft; empty if it does not answer."""
        try:
            return await self._admin.stats(address)
        except grpc.aio.AioRpcError:
            return {}

    async def _withdraw(self) -> None:
        try:
            await self._admin.remove_server(self._leader, self._id)
        except grpc.aio.AioRpcError, MatchEngineError:
            self._on_progress(f"{self._id} may still be a member; `matchengine member remove {self._id}` removes it")
        else:
            self._on_progress(f"{self._id} was removed again")

    def _report(self, line: str) -> None:
        """Report a new line, but at most one per second."""
        before, at = self._reported
        if line != before and self._clock() - at >= _PROGRESS_EVERY_S:
            self._reported = (line, self._clock())
            self._on_progress(line)
