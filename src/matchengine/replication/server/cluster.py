"""The Peer service, which nodes call beyond Raft, and the Cluster service with their status and feature levels."""

import time
from collections.abc import Awaitable, Callable, Sequence
from typing import TYPE_CHECKING, Final

import grpc
from msgspec.structs import asdict

from matchengine.replication.admission.handlers import CallContext
from matchengine.replication.admission.memory_limit import resident_bytes
from matchengine.replication.auth.directory import current
from matchengine.replication.contracts.failures import is_served_as_predecessor, read_cluster
from matchengine.replication.contracts.levels import MAX_LEVEL, Levels
from matchengine.replication.contracts.state_machine import Hashable, begin_state_hash
from matchengine.replication.host.member_classes import announced_classes
from matchengine.replication.host.peer_reports import history_of
from matchengine.replication.host.tracing import trace_entry
from matchengine.replication.ingress.request_errors import InvalidArgumentError, UnsupportedError
from matchengine.replication.raft.types import NO_DEBT, Role
from matchengine.replication.server.backups import Backups
from matchengine.replication.server.errors import streaming, unary
from matchengine.v1 import cluster_pb2
from matchengine.v1.cluster_pb2_grpc import (
    ClusterServicer,
    PeerServicer,
    add_ClusterServicer_to_server,
    add_PeerServicer_to_server,
)

if TYPE_CHECKING:
    from matchengine.replication.host.progress_watch import Stalls
    from matchengine.replication.host.raft_node import RaftNode

PEER_SERVICE: Final = "matchengine.v1.Peer"
CLUSTER_SERVICE: Final = "matchengine.v1.Cluster"
_ROLES: Final = {
    Role.FOLLOWER: cluster_pb2.SERVER_ROLE_FOLLOWER,
    Role.PRE_CANDIDATE: cluster_pb2.SERVER_ROLE_PRE_CANDIDATE,
    Role.CANDIDATE: cluster_pb2.SERVER_ROLE_CANDIDATE,
    Role.LEADER: cluster_pb2.SERVER_ROLE_LEADER,
}


class PeerService(PeerServicer):
    """See ``proto/matchengine/v1/cluster.proto``."""

    def __init__(self, node: RaftNode) -> None:
        self._node = node

    @unary
    async def ReadIndex(self, _request: cluster_pb2.ReadIndexRequest) -> cluster_pb2.ReadIndexResponse:
        """A follower asks for a point from which its reads are linearizable."""
        return cluster_pb2.ReadIndexResponse(index=await self._node.confirm_read_index())

    @unary
    async def ReadClock(self, _request: cluster_pb2.ReadClockRequest) -> cluster_pb2.ReadClockResponse:
        """Another member compares its clock and its checksums with these."""
        group = self._node.group
        return cluster_pb2.ReadClockResponse(
            time_ns=group.clock.read_ns(),
            id=group.config.id,
            cluster_id=group.cluster_id,
            checksums=group.replica_check.checksums,
        )

    @unary
    async def SnapshotTurn(self, request: cluster_pb2.SnapshotTurnRequest) -> cluster_pb2.SnapshotTurnResponse:
        """Another voter wants to take a long snapshot."""
        return await self._node.group.snapshot_turns.answer(request)


class ClusterService(ClusterServicer):
    """See ``proto/matchengine/v1/cluster.proto``."""

    def __init__(self, node: RaftNode) -> None:
        self._node = node
        self._backups = Backups(node)

    async def Status(self, request: cluster_pb2.StatusRequest, context: CallContext) -> cluster_pb2.StatusResponse:
        """This node's status; the state hash is that at ``applied_index``."""
        status = await self._status(request, context)
        metadata = context.invocation_metadata()
        meant = read_cluster(metadata)
        if is_served_as_predecessor(meant, metadata, status.predecessors):
            status.cluster_id = meant
        # Status is served to other clusters too, but their nodes must not take this one for a witness.
        if meant and status.cluster_id not in ("", meant):
            status.ClearField("history")
        return status

    @unary
    async def _status(self, request: cluster_pb2.StatusRequest) -> cluster_pb2.StatusResponse:
        applied, state_hash = await self._state_hash() if request.state_hash else (None, b"")
        # Read before the log's end, so that a debt that ends in between cannot vouch for the shorter log.
        has_debt = self._node.group.backend.debt != NO_DEBT
        status = await self._node.status()
        levels, offset_ns = self._node.feature_levels, self._node.group.clock.offset_ns
        own = current(self._node.tls)
        is_serving = self._node.group.first_contact.is_confirmed
        role = cluster_pb2.SERVER_ROLE_SHUTDOWN if status.is_shut_down else _ROLES[status.role]
        watch = self._node.progress_watch
        stalls = watch.stalls(status)
        outline = self._node.group.backend.applied_terms.outline if request.applied_outline else ()
        return cluster_pb2.StatusResponse(
            id=status.id,
            address=status.address,
            role=cluster_pb2.ServerRole.Name(role).removeprefix("SERVER_ROLE_").lower(),
            server_role=role,
            term=status.term,
            leader_id=status.leader_id,
            leader_address=status.leader_address,
            first_index=status.first_index,
            last_index=status.last_index,
            commit_index=status.commit_index,
            applied_index=status.applied_index if applied is None else applied,
            snapshot_index=status.snapshot_index,
            state_hash=state_hash,
            fsync_us=status.fsync_us,
            terms_seen=status.terms_seen,
            resident_bytes=resident_bytes(),
            last_contact_ms=status.last_contact_ms,
            active_levels=_wire_levels(levels.active),
            newest_levels=_wire_levels(levels.newest),
            held_levels=_wire_levels(levels.hold),
            order_entry=self._node.config.order_entry_address,
            cluster_id=self._node.cluster_id,
            members=[server.address for server in status.configuration.servers],
            time=time.time_ns(),
            classes=announced_classes(self._node.machine, is_serving=is_serving) if request.classes else b"",
            clock_offset_ms=None if offset_ns is None else round(offset_ns / 1e6),
            certificate_ends_at=0 if own is None else int(own.ends_at),
            authority_ends_at=0 if own is None else int(own.authority_ends_at),
            snapshot_fault=status.snapshot_fault,
            snapshotting_voter=self._node.group.snapshot_turns.snapshotting_voter,
            round_trips_ms={peer: 1000 * seconds for peer, seconds in self._node.group.round_trips_s.items()},
            commit_stall_ms=int(1000 * stalls.commit_s),
            apply_idle_ms=int(1000 * stalls.apply_idle_s),
            earlier_commit_index=watch.earlier_commit_index,
            slow_transfers=_slow_transfers(stalls),
            awaited_voters=self._node.group.recalling.awaited,
            applied_outline=[cluster_pb2.AppliedEntry(**asdict(each)) for each in outline],
            log_fault=status.log_fault,
            failing_timers=status.failing_timers,
            predecessors=self._node.group.predecessors,
            history=history_of(status, has_debt=has_debt) if request.history else None,
        )

    @unary
    async def Upgrade(self, request: cluster_pb2.UpgradeRequest) -> cluster_pb2.UpgradeResponse:
        """Raise the cluster's feature levels, once every member can execute them."""
        asked = _levels_of(request.levels) if request.HasField("levels") else None
        done = await self._node.feature_levels.upgrade(asked, dry_run=request.dry_run)
        members = [
            cluster_pb2.MemberLevels(id=member.id, address=member.address, newest=_wire_levels(member.newest))
            for member in done.members
        ]
        return cluster_pb2.UpgradeResponse(
            before=_wire_levels(done.before), after=_wire_levels(done.after), index=done.index, members=members
        )

    @streaming
    async def Backup(
        self, _request: cluster_pb2.BackupRequest, send: Callable[[cluster_pb2.BackupResponse], Awaitable[None]]
    ) -> None:
        """This node's state as a file."""
        await self._backups.send(lambda data: send(cluster_pb2.BackupResponse(data=data)))

    @unary
    async def Trace(self, _request: cluster_pb2.TraceRequest) -> cluster_pb2.TraceResponse:
        """When an entry without effect gets where."""
        found = await trace_entry(self._node)
        return cluster_pb2.TraceResponse(
            index=found.index,
            node=self._node.config.id,
            logged_us=found.logged_s * 1e6,
            durable_us=None if found.durable_s is None else found.durable_s * 1e6,
            acknowledged_us={peer: at * 1e6 for peer, at in found.acknowledged_s.items()},
            committed_us=found.committed_s * 1e6,
            executed_us=found.executed_s * 1e6,
        )

    async def _state_hash(self) -> tuple[int, bytes]:
        """The applied index with its state hash."""
        machine = self._node.machine
        if not isinstance(machine, Hashable):
            raise UnsupportedError(f"state_hash: {type(machine).__name__} has no state hash")
        index, digest = await self._node.examine_copy(lambda: begin_state_hash(machine))
        self._node.group.replica_check.note_state_hash(index, digest)
        return index, digest


def _slow_transfers(stalls: Stalls) -> dict[str, cluster_pb2.SlowTransfer]:
    return {
        peer: cluster_pb2.SlowTransfer(is_snapshot=follower.gets_snapshot, entry_bytes=follower.sending_bytes)
        for peer, follower in stalls.followers.items()
        if follower.gets_snapshot or follower.sending_bytes
    }


def _levels_of(message: cluster_pb2.FeatureLevels) -> Levels:
    for field, value in (("levels.library", message.library), ("levels.machine", message.machine)):
        if value > MAX_LEVEL:
            raise InvalidArgumentError(f"{field}: {value} is above {MAX_LEVEL}")
    return Levels(message.library, message.machine)


def _wire_levels(levels: Levels | None) -> cluster_pb2.FeatureLevels | None:
    return None if levels is None else cluster_pb2.FeatureLevels(library=levels.library, machine=levels.machine)


def add_cluster(node: RaftNode, server: grpc.aio.Server) -> Sequence[str]:
    """Serve Peer and Cluster."""
    add_PeerServicer_to_server(PeerService(node), server)
    add_ClusterServicer_to_server(ClusterService(node), server)
    return (PEER_SERVICE, CLUSTER_SERVICE)
