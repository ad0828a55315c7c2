"""What a node tells Prometheus and an orchestrator at its metrics port."""

import asyncio
from functools import partial
from typing import TYPE_CHECKING, Final

from matchengine.errors import NotLeaderError
from matchengine.replication.server.metrics import MetricsPage
from matchengine.util.monitoring_port import MonitoringPort

if TYPE_CHECKING:
    from matchengine.replication.host.raft_node import RaftNode

_PAUSE_S: Final = 0.1


def metrics_port(node: RaftNode) -> MonitoringPort:
    """The port at the address in the node's settings."""
    return MonitoringPort("metrics", node.config.metrics, partial(_why_not_ready, node), MetricsPage(node).read)


async def _why_not_ready(node: RaftNode) -> str:
    if node.is_stopping:
        return "the node stops"
    if node.group.is_joining or (await node.status()).configuration.get(node.config.id) is None:
        return "the node has not joined a cluster"
    # Only the leader knows whether this node has caught up, and a rolling restart must not go on before.
    while True:
        try:
            await node.read_index()
        except NotLeaderError:
            await asyncio.sleep(_PAUSE_S)  # an election or one late answer is no reason to take a node out
        else:
            return ""
