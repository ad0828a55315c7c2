"""What a node logs when no snapshot can hold its machine's state, and when one can again."""

import logging

from matchengine.replication.raft.types import ServerId

logger = logging.getLogger(__name__)


def log_snapshot_fault(node: ServerId, fault: str) -> None:
    """Log a new reason for failed snapshots; an empty one means that the node has recovered."""
    if fault:
        logger.error(
            "node %(node)s takes no snapshot: %(fault)s. It continues to serve, and its log grows on disk and in "
            "memory until the program is corrected (docs/guides/library-cluster.md, When a snapshot fails)",
            {"node": node, "fault": fault},
        )
    else:
        logger.warning("node %(node)s has a new snapshot again, so its log no longer grows", {"node": node})
