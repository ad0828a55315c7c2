"""Keeps the exchange's callers within their shares of the memory for request ids."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable
from typing import TYPE_CHECKING

from matchengine.replication.admission.caller import CLIENT, caller_identity
from matchengine.replication.server.id_shares import IdShares, Reservation
from matchengine.replication.server.request_ids import leader_time_ns
from matchengine.replication.server.sessions import sessions_of

if TYPE_CHECKING:
    from matchengine.replication.host.raft_node import RaftNode
    from matchengine.replication.ingress.contracts import PendingOutcome


class IdAdmission:
    """Counts the ids of orders and fundings at ``node``."""

    def __init__(self, node: RaftNode) -> None:
        self._node = node
        self._shares = IdShares(sessions_of(node))

    async def propose(self, names: Iterable[bytes], propose: Callable[[], Awaitable[PendingOutcome]]) -> PendingOutcome:
        """Call ``propose`` once there is room for keys with these ``names``; BusyError above the caller's share."""
        reservation = Reservation(caller_identity() or CLIENT.get(), frozenset(names))
        while not self._shares.try_reserve(reservation, leader_time_ns(self._node)):
            await self._shares.wait_for_release()
        try:
            outcome = asyncio.ensure_future(await propose())
        except BaseException:
            self._shares.release(reservation)
            raise
        outcome.add_done_callback(lambda _: self._shares.release(reservation))
        # The keys count against their caller even if it hangs up.
        return asyncio.shield(outcome)
