"""Keeps a copy of a running node's directory from starting, on either backend.

A copy has the id of its original and the addresses of the other members.  So it would send its clients to the
original's cluster, and could become the leader there.

Rules of this file.  The check runs while the node holds the lock of its directory and does not listen yet.  So whoever
answers under its id is a process with another directory.  Silence is no evidence, because a node that has moved must
start.
"""

import asyncio
from typing import Final

import grpc

from matchengine.errors import DataDirError
from matchengine.replication.auth.directory import TlsDirectory
from matchengine.replication.backends.node_files import NodeFiles
from matchengine.replication.config import NodeConfig
from matchengine.replication.raft.types import Configuration
from matchengine.replication.transport.grpc_endpoints import service_channel
from matchengine.v1.cluster_pb2 import SERVER_ROLE_SHUTDOWN, StatusRequest, StatusResponse
from matchengine.v1.cluster_pb2_grpc import ClusterStub

#: The timeout at the address that the node announces.  Every restart behind a silent proxy waits so long.
_SAME_ADDRESS_S: Final = 0.5
#: The timeout at an address that the node has left.  That is rare, and the original may be far away.
_OTHER_ADDRESS_S: Final = 2.0


async def refuse_copy(files: NodeFiles, members: Configuration, config: NodeConfig, tls: TlsDirectory | None) -> None:
    """Raise DataDirError if this node already runs at its address in ``members``, the membership in its files."""
    own = members.get(config.id)
    if own is None:
        return
    # A node cannot bind the port of a running original.  But a recovery may change the files before it tries.
    if own.address == config.listen_address and not await asyncio.to_thread(files.peers.path.exists):
        return
    timeout_s = _SAME_ADDRESS_S if own.address == config.address else _OTHER_ADDRESS_S
    status = await _probe(own.address, tls, timeout_s)
    if status is None or status.server_role == SERVER_ROLE_SHUTDOWN:
        return
    if status.id == config.id and _is_same_cluster(status, files.data_dir.cluster_id, members):
        raise DataDirError(
            f"{files.data_dir.path}: node {config.id} of this cluster already runs at {own.address}, so this directory "
            "is a copy, whose clients would reach the original's cluster; make a second cluster with "
            "`matchengine backup` and `matchengine restore`, or stop the original first to move the node"
        )


async def _probe(address: str, tls: TlsDirectory | None, timeout_s: float) -> StatusResponse | None:
    async with service_channel(address, tls) as channel:
        try:
            status: StatusResponse = await ClusterStub(channel).Status(StatusRequest(), timeout=timeout_s)
        except grpc.aio.AioRpcError:
            return None
    return status


def _is_same_cluster(status: StatusResponse, cluster_id: str, members: Configuration) -> bool:
    if cluster_id:
        return status.cluster_id == cluster_id
    # Without an identity, only the members tell one cluster from another.
    return set(status.members) == {server.address for server in members.servers}
