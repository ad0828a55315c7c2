"""A new leader's wait for the commands that were committed before its term."""

from typing import TYPE_CHECKING

from matchengine.errors import NotLeaderError

if TYPE_CHECKING:
    from matchengine.replication.host.raft_node import RaftNode


class CatchingUp:
    """A new leader may not have applied all that was committed before it.  One read per leadership is enough."""

    def __init__(self, node: RaftNode) -> None:
        self._node = node
        #: Counts the changes of leadership.
        self._leadership = 0
        #: That count at the last linearizable read.
        self._caught_up_in = -1
        node.on_leadership(self._leadership_changed)

    def _leadership_changed(self, _leading: bool) -> None:
        self._leadership += 1

    async def wait(self) -> None:
        """Return once this leader knows all instruments; raises NotLeaderError on a node that does not lead."""
        if not self._node.is_leader:
            raise NotLeaderError(self._node.leader_id, self._node.leader_address)
        while self._caught_up_in != (leadership := self._leadership):
            await self._node.read_index()
            self._caught_up_in = leadership
