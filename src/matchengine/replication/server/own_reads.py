"""A read of a program at its own node.  Like a client's read, it outlasts a change of the leader."""

import asyncio
import math
from typing import TYPE_CHECKING, Final

from matchengine.errors import BusyError, NotLeaderError, StoppedError, UnknownOutcomeError
from matchengine.replication.raft.types import Index

if TYPE_CHECKING:
    from matchengine.replication.host.raft_node import RaftNode

#: How a read fails while the leader changes.  On HashiCorp Raft a read is a barrier, which fails as a command does.
TEMPORARY_ERRORS: Final = (NotLeaderError, BusyError, UnknownOutcomeError)
#: The pause before a read without a leader begins again.
RETRY_S: Final = 0.1


async def read_index(node: RaftNode, timeout_s: float) -> Index:
    """See :meth:`matchengine.Node.read_index`.

    ``timeout_s`` begins with the first failure, because a node that pauses for a snapshot does not lack a leader.
    """
    deadline_s = math.inf
    while True:
        try:
            return await node.read_index()
        except TEMPORARY_ERRORS as error:
            if node.is_stopping:
                raise StoppedError(f"node {node.config.id} is stopping") from error
            now_s = asyncio.get_running_loop().time()
            deadline_s = min(deadline_s, now_s + timeout_s)
            if now_s >= deadline_s:
                raise
        await asyncio.sleep(RETRY_S)
