"""The leaders during a replay, and the handover that lets both engines of a mixed cluster lead."""

from __future__ import annotations

from matchengine.cluster.local import LocalCluster
from matchengine.venue.client.exchange import ExchangeClient


class Leaders:
    """``engines`` lists the engine of each leader that has answered, in order."""

    def __init__(self, cluster: LocalCluster, client: ExchangeClient) -> None:
        self.engines: list[str] = []
        self._cluster = cluster
        self._session = client.session
        self._answered = self._session.acknowledged
        self._last = ""

    @property
    def differ(self) -> bool:
        """Whether nodes on different engines have led."""
        return len(set(self.engines)) > 1

    def look(self) -> None:
        """Note the current leader; called after every batch written and every answer."""
        session = self._session
        if session.acknowledged == self._answered:
            return
        self._answered = session.acknowledged
        if session.leader != self._last:
            self._last = session.leader
            self.engines.append(self._cluster.node_at(self._last).engine)

    async def hand_over(self) -> None:
        """Transfer leadership to a node on the other engine.  No batch may be in flight."""
        leader = self._cluster.node_at(self._session.leader)
        await self._cluster.let_lead(next(node for node in self._cluster.nodes if node.engine != leader.engine))
