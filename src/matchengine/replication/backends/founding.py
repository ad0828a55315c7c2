"""How a cluster begins, on either backend: ``NodeConfig.members`` and ``bootstrap``.

Every founder writes the same first entry.  A founder whose directory is empty may be late, may have lost its disk, or
may name members of a cluster that runs already.  If it founded a cluster then, it could found a second cluster with a
part of the first.  So it asks the other founders before.
"""

import asyncio
import logging
from collections.abc import Iterable, Mapping

import grpc

from matchengine.errors import StorageError
from matchengine.replication.auth.directory import TlsDirectory
from matchengine.replication.auth.handshakes import HANDSHAKE_S
from matchengine.replication.backends.node_files import NodeFiles
from matchengine.replication.config import NodeConfig
from matchengine.replication.raft.raft import bootstrap
from matchengine.replication.raft.types import Configuration, HardState, Restored, Server
from matchengine.replication.storage.files import advice
from matchengine.replication.transport.grpc_endpoints import service_channel
from matchengine.util.shielding import shield
from matchengine.v1.cluster_pb2 import StatusRequest
from matchengine.v1.cluster_pb2_grpc import ClusterStub

logger = logging.getLogger(__name__)


def founding_state(founders: Mapping[str, str]) -> Restored:
    """The state in which every founder begins: one entry with all of them as voters, in the order of their ids."""
    return bootstrap(Configuration(tuple(Server(member, address) for member, address in sorted(founders.items()))))


async def must_found(files: NodeFiles, config: NodeConfig, tls: TlsDirectory | None) -> bool:
    """Whether the node has to write the :func:`founding_state` at this start."""
    if not config.founders:
        return False
    state = await shield(asyncio.to_thread(files.state_if_empty))
    if state is None:
        if config.bootstrap:
            text = "node %(node)s goes on with the state in its directory; nothing is bootstrapped"
            logger.info(text, {"node": config.id})
        return False
    if reason := await _why_not_to_found(state, config, tls):
        text = "node %(node)s founds no cluster, because %(reason)s; it waits for that cluster's leader"
        logger.warning(text, {"node": config.id, "reason": reason})
        return False
    await shield(asyncio.to_thread(_record_if_alone, files, config))
    return True


def _record_if_alone(files: NodeFiles, config: NodeConfig) -> None:
    """A sole founder has had nobody to ask, so it has to watch for an older cluster (``host/lone_founder.py``)."""
    try:
        files.data_dir.keep_lone_founder(is_lone=len(config.founders) == 1)
    except OSError as error:
        raise StorageError(f"founding a cluster in {files.data_dir.path}: {error}; {advice(error)}") from error


async def _why_not_to_found(state: HardState, config: NodeConfig, tls: TlsDirectory | None) -> str:
    """What tells that the founders' cluster runs already, although this node has no log; ``""`` if nothing does."""
    if state not in (HardState(), founding_state(config.founders).hard_state):
        return f"it has heard of one already, in term {state.term}"
    running = await find_running((address for address in config.members.values() if address != config.address), tls)
    return f"{running} belongs to one already" if running else ""


async def find_running(addresses: Iterable[str], tls: TlsDirectory | None = None) -> str:
    """The address of a node whose log goes on after its first entry, or ``""``; a node that is silent counts as new."""
    asked = tuple(addresses)
    runs = await asyncio.gather(*(_runs(address, tls) for address in asked))
    return next((address for address, is_running in zip(asked, runs, strict=True) if is_running), "")


async def _runs(address: str, tls: TlsDirectory | None) -> bool:
    async with service_channel(address, tls) as channel:
        try:
            # A silent founder counts as new, so a distant one must have the time for its handshakes.
            status = await ClusterStub(channel).Status(StatusRequest(), timeout=HANDSHAKE_S)
        except grpc.aio.AioRpcError:
            return False
    return bool(status.last_index > 1)
