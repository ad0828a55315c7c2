"""Asks running nodes whether this node may start, on either backend, before it changes its files.

Rules of this file.  The checks run while the node holds the lock of its directory and does not listen yet.  So whoever
answers under its id is a process with another directory.  Silence is no evidence, because a node that has moved must
start, and so must the first node after a full stop.
"""

import asyncio
from collections.abc import Iterable
from typing import Final

import grpc

from matchengine.errors import DataDirError, NodeTooOldError
from matchengine.replication.auth.directory import TlsDirectory
from matchengine.replication.backends.node_files import NodeFiles
from matchengine.replication.backends.stored_classes import sessions_in
from matchengine.replication.config import NodeConfig
from matchengine.replication.contracts.levels import MIN_LIBRARY_LEVEL, PREVIOUS_RELEASE
from matchengine.replication.contracts.state_machine import StateMachine
from matchengine.replication.raft.types import Configuration, Server
from matchengine.replication.transport.grpc_endpoints import service_channel
from matchengine.util.work_in_flight import as_completed
from matchengine.v1.cluster_pb2 import SERVER_ROLE_SHUTDOWN, StatusRequest, StatusResponse
from matchengine.v1.cluster_pb2_grpc import ClusterStub

#: The timeout at the address that the node announces.  Every restart behind a silent proxy waits so long.
_SAME_ADDRESS_S: Final = 0.5
#: The timeout at an address that the node has left, and at other members.  They may be far away.
_OTHER_ADDRESS_S: Final = 2.0


async def vet_start(
    files: NodeFiles, members: Configuration, machine: StateMachine, config: NodeConfig, tls: TlsDirectory | None
) -> None:
    """Raise if the node must not start; ``members`` is the membership in its files."""
    await _refuse_copy(files, members, config, tls)
    if sessions_in(machine) is not None:
        await refuse_old_peers(members.servers, files.data_dir.cluster_id, config, tls)


async def _refuse_copy(files: NodeFiles, members: Configuration, config: NodeConfig, tls: TlsDirectory | None) -> None:
    """Raise DataDirError if this node already runs at its address in ``members``.

    A copy has the id of its original and the addresses of the other members.  So it would send its clients to the
    original's cluster, and could become the leader there.
    """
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


async def refuse_old_peers(
    members: Iterable[Server], cluster_id: str, config: NodeConfig, tls: TlsDirectory | None
) -> None:
    """Raise NodeTooOldError if one of the other ``members`` answers, and cannot execute the minimum level.

    That member would stop as soon as this node leads.
    """

    async def ask(member: Server) -> StatusResponse | None:
        status = await _probe(member.address, tls, _OTHER_ADDRESS_S)
        if status is None or status.id != member.id:
            return None
        both_have_identity = bool(status.cluster_id and cluster_id)
        is_of_other_cluster = both_have_identity and status.cluster_id != cluster_id
        return None if is_of_other_cluster else status

    asking = [asyncio.create_task(ask(member)) for member in members if member.id != config.id]
    try:
        for answer in as_completed(asking):
            status = await answer
            if status is None:
                continue
            if status.active_levels.library >= MIN_LIBRARY_LEVEL:
                return  # no old member can still run, so a silent one need not delay the start
            if status.newest_levels.library < MIN_LIBRARY_LEVEL:
                raise NodeTooOldError(
                    f"node {status.id} at {status.address} runs a release before {PREVIOUS_RELEASE}, from which there "
                    "is no rolling upgrade; stop all nodes, and then start them with this version "
                    "(docs/guides/upgrade.md)"
                )
    finally:
        for task in asking:
            task.cancel()


async def _probe(address: str, tls: TlsDirectory | None, timeout_s: float) -> StatusResponse | None:
    """The status of the node at ``address``, on a connection of its own; None if it gives none in time."""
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
