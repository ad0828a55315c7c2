"""Where the leader takes binary order entry, as a follower tells its clients."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from matchengine.replication.host.peer_calls import ask_order_entry

if TYPE_CHECKING:
    from matchengine.replication.host.raft_node import RaftNode

_ASK_S: Final = 0.5
#: Time until a leader that gave no address is asked again, in seconds.
_REST_S: Final = 1.0


class LeaderPort:
    """The order-entry address of the leader that ``node`` knows.  The leader itself is asked, once in each term."""

    def __init__(self, node: RaftNode) -> None:
        self._node = node
        #: After an election all clients come at once; one of them asks for all.
        self._lock = asyncio.Lock()
        self._leader = ""
        self._term = 0
        self._address = ""
        self._ask_again_s = 0.0

    async def find(self) -> None:
        """Ask the leader, unless its address is known."""
        async with self._lock:
            status = await self._node.status()
            now_s = asyncio.get_running_loop().time()
            is_same = (status.leader_address, status.term) == (self._leader, self._term)
            if not status.leader_address or (is_same and (self._address or now_s < self._ask_again_s)):
                return
            self._address = await ask_order_entry(status.leader_address, _ASK_S, self._node.tls)
            self._leader, self._term, self._ask_again_s = status.leader_address, status.term, now_s + _REST_S

    def address_of(self, leader: str) -> str:
        """The order-entry address of the leader with this address for gRPC; "" if it is not known."""
        return self._address if leader == self._leader else ""
