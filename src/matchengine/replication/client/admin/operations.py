"""Administration of a cluster: its members, sessions and feature levels, and the status of each node."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable

import grpc

from matchengine.errors import MatchEngineError, RefusedError, UnknownOutcomeError
from matchengine.replication.client.commands.session import TIMEOUT_S
from matchengine.replication.client.contracts import ATTEMPT_S
from matchengine.replication.client.nodes.channel_pool import Channels
from matchengine.replication.client.nodes.connecting import LeaderFinder, cancellation_check, parse_addresses, pause
from matchengine.replication.client.nodes.grpc_calls import failure_text
from matchengine.replication.client.nodes.waiting import waiting
from matchengine.replication.contracts.levels import Levels
from matchengine.v1 import machine_pb2
from matchengine.v1.cluster_pb2 import (
    BackupRequest,
    FeatureLevels,
    StatusResponse,
    TraceRequest,
    TraceResponse,
    UpgradeRequest,
    UpgradeResponse,
)
from matchengine.v1.cluster_pb2_grpc import ClusterStub
from matchengine.v1.machine_pb2_grpc import SessionsStub
from matchengine.wire import raft_admin_pb2 as pb
from matchengine.wire.raft_admin_pb2_grpc import RaftAdminStub

_CHANGE_S = 30.0
_REFUSALS = (
    grpc.StatusCode.FAILED_PRECONDITION,
    grpc.StatusCode.INVALID_ARGUMENT,
    grpc.StatusCode.RESOURCE_EXHAUSTED,
)


class Admin:
    """Calls single nodes by address; all methods raise grpc.aio.AioRpcError if the node does not answer."""

    def __init__(self, channels: Channels) -> None:
        self._channels = channels
        #: Whether any node has reported its status.
        self.has_answered = False

    async def status(self, address: str, *, state_hash: bool = False, timeout_s: float = ATTEMPT_S) -> StatusResponse:
        """The status of the node; with ``state_hash``, also the hash of its state."""
        response = await self._channels.status(address, timeout_s, state_hash=state_hash)
        self.has_answered = True
        return response

    async def try_status(self, address: str) -> StatusResponse | None:
        """The status of the node, or None if it does not answer."""
        try:
            return await self.status(address)
        except grpc.aio.AioRpcError:
            return None

    async def upgrade(self, leader: str, levels: Levels | None = None, *, dry_run: bool = False) -> UpgradeResponse:
        """Raise the cluster's feature levels to ``levels``, or to the highest that all members can execute.

        RefusedError lists the members that cannot, or that did not answer.
        """
        request = UpgradeRequest(dry_run=dry_run)
        if levels is not None:
            request.levels.CopyFrom(FeatureLevels(library=levels.library, machine=levels.machine))
        try:
            response: UpgradeResponse = await ClusterStub(self._channels.get(leader)).Upgrade(
                request, timeout=_CHANGE_S
            )
        except grpc.aio.AioRpcError as error:
            raise _upgrade_error(leader, error) from error
        return response

    async def trace(self, leader: str) -> TraceResponse:
        """Time each stage of replicating an entry that has no effect."""
        response: TraceResponse = await ClusterStub(self._channels.get(leader)).Trace(TraceRequest(), timeout=_CHANGE_S)
        return response

    async def backup(self, address: str) -> AsyncIterator[bytes]:
        """The bytes of a backup file with the node's state; RefusedError if the node cannot make one now."""
        try:
            async for part in ClusterStub(self._channels.get(address)).Backup(BackupRequest()):
                yield part.data
        except grpc.aio.AioRpcError as error:
            if error.code() in _REFUSALS:
                raise RefusedError(str(error.details())) from error
            raise MatchEngineError(f"no backup from {address}: {failure_text('it', error)}") from error

    async def until_joinable(self, leader: str, server_id: str, address: str, timeout_s: float) -> None:
        """Wait until ``address`` answers.

        RefusedError if nothing answers in time, or if it is another node or belongs to another cluster.
        """
        try:
            async with asyncio.timeout(timeout_s):
                found = await self._first_answer(address)
        except TimeoutError:
            tls_fault = await self._channels.explain_silence(address)
            raise RefusedError(tls_fault or f"{address} does not answer; start the node before you add it") from None
        if found is None:
            return
        if found.id != server_id:
            raise RefusedError(f"{address} is node {found.id!r}, not {server_id!r}")
        # If both the node and the cluster have an identity, the leader compares them.
        if not (found.cluster_id and self._channels.cluster.id):
            await self._check_cluster(leader, address)

    async def _first_answer(self, address: str) -> StatusResponse | None:
        """The status of the node; None if it is not a node of this project."""
        check_cancelled = cancellation_check()
        while True:
            try:
                return await self.status(address)
            except grpc.aio.AioRpcError as error:
                if error.code() is grpc.StatusCode.UNIMPLEMENTED:
                    return None
            check_cancelled()
            await pause()

    async def _check_cluster(self, leader: str, address: str) -> None:
        """Refuse a node of another cluster: its log may have the same indexes and terms, so Raft would not notice."""
        ours, theirs = await asyncio.gather(self.configuration(leader), self.configuration(address))
        members = {(server.id, server.address) for server in ours.servers}
        if theirs.servers and members.isdisjoint((server.id, server.address) for server in theirs.servers):
            raise RefusedError(f"{address} belongs to another cluster; stop it and empty its data directory first")

    async def sessions(self, leader: str, *, client_name: str | None = None) -> list[machine_pb2.SessionInfo]:
        """The open sessions, oldest first; with ``client_name``, only those of that name."""
        stub, found = SessionsStub(self._channels.get(leader)), list[machine_pb2.SessionInfo]()
        while True:
            after = found[-1].number if found else 0
            request = machine_pb2.ListSessionsRequest(after=after, client_name=client_name)
            page = await stub.List(request, timeout=TIMEOUT_S)
            found += page.sessions
            if not page.more:
                return found

    async def close_session(self, leader: str, number: int) -> None:
        """Close the session with this number (see :meth:`sessions`); RefusedError if it is not open."""
        await self._close_sessions(leader, machine_pb2.CloseSessionRequest(number=number))

    async def close_sessions_of(self, leader: str, client_name: str) -> int:
        """Close all sessions with this client name; returns how many were closed."""
        return await self._close_sessions(leader, machine_pb2.CloseSessionRequest(client_name=client_name))

    async def _close_sessions(self, leader: str, request: machine_pb2.CloseSessionRequest) -> int:
        stub = SessionsStub(self._channels.get(leader))
        try:
            response: machine_pb2.CloseSessionResponse = await stub.Close(request, timeout=TIMEOUT_S)
        except grpc.aio.AioRpcError as error:
            if error.code() in (*_REFUSALS, grpc.StatusCode.NOT_FOUND):
                raise RefusedError(str(error.details())) from error
            raise
        return response.closed

    async def add_voter(self, leader: str, server_id: str, address: str) -> int:
        """Make a running node a voter; returns the index of the new configuration."""
        stub = RaftAdminStub(self._channels.get(leader))
        operation = await stub.AddVoter(pb.AddVoterRequest(id=server_id, address=address), timeout=TIMEOUT_S)
        return await self._await(stub, operation)

    async def add_nonvoter(self, leader: str, server_id: str, address: str) -> int:
        """Make a running node a member without a vote; returns as :meth:`add_voter`."""
        stub = RaftAdminStub(self._channels.get(leader))
        request = pb.AddNonvoterRequest(id=server_id, address=address)
        return await self._await(stub, await stub.AddNonvoter(request, timeout=TIMEOUT_S))

    async def demote_voter(self, leader: str, server_id: str) -> int:
        """Make a voter a member without a vote; returns as :meth:`add_voter`."""
        stub = RaftAdminStub(self._channels.get(leader))
        return await self._await(stub, await stub.DemoteVoter(pb.DemoteVoterRequest(id=server_id), timeout=TIMEOUT_S))

    async def remove_server(self, leader: str, server_id: str) -> int:
        """Remove a node from the cluster; returns as :meth:`add_voter`."""
        stub = RaftAdminStub(self._channels.get(leader))
        return await self._await(stub, await stub.RemoveServer(pb.RemoveServerRequest(id=server_id), timeout=TIMEOUT_S))

    async def transfer_leadership(self, leader: str) -> None:
        """Hand leadership to the nearest voter that is up to date."""
        stub = RaftAdminStub(self._channels.get(leader))
        await self._await(stub, await stub.LeadershipTransfer(pb.LeadershipTransferRequest(), timeout=TIMEOUT_S))

    async def transfer_leadership_to(self, leader: str, server_id: str, address: str) -> None:
        """Hand leadership to this voter."""
        stub = RaftAdminStub(self._channels.get(leader))
        request = pb.LeadershipTransferToServerRequest(id=server_id, address=address)
        await self._await(stub, await stub.LeadershipTransferToServer(request, timeout=TIMEOUT_S))

    async def barrier(self, leader: str) -> None:
        """Wait until every entry in the leader's log is committed."""
        stub = RaftAdminStub(self._channels.get(leader))
        await self._await(stub, await stub.Barrier(pb.BarrierRequest(), timeout=TIMEOUT_S))

    async def snapshot(self, address: str) -> None:
        """Have one node take a snapshot now."""
        stub = RaftAdminStub(self._channels.get(address))
        await self._await(stub, await stub.Snapshot(pb.SnapshotRequest(), timeout=TIMEOUT_S))

    async def configuration(self, address: str) -> pb.GetConfigurationResponse:
        """The members that the node knows."""
        stub = RaftAdminStub(self._channels.get(address))
        response: pb.GetConfigurationResponse = await stub.GetConfiguration(
            pb.GetConfigurationRequest(), timeout=ATTEMPT_S
        )
        return response

    async def stats(self, address: str) -> dict[str, str]:
        """The status of the node under HashiCorp Raft's keys; nodes of that library answer, too."""
        response: pb.StatsResponse = await RaftAdminStub(self._channels.get(address)).Stats(
            pb.StatsRequest(), timeout=ATTEMPT_S
        )
        return dict(response.stats)

    async def _await(self, stub: RaftAdminStub, operation: pb.Future) -> int:
        try:
            outcome: pb.AwaitResponse = await stub.Await(operation, timeout=_CHANGE_S)
        except grpc.aio.AioRpcError as error:
            raise MatchEngineError(
                f"the outcome of the operation is unknown: {failure_text('the node', error)}"
            ) from error
        with contextlib.suppress(grpc.aio.AioRpcError):  # the outcome is known, even if the node fails now
            await stub.Forget(operation, timeout=ATTEMPT_S)
        if outcome.error:
            raise RefusedError(outcome.error)
        return outcome.index


def _upgrade_error(leader: str, error: grpc.aio.AioRpcError) -> MatchEngineError:
    text = failure_text(leader, error)
    if error.code() in _REFUSALS:
        return RefusedError(text)
    if error.code() in (grpc.StatusCode.UNKNOWN, grpc.StatusCode.DEADLINE_EXCEEDED):
        return UnknownOutcomeError(f"the feature level may still be raised: {text}")
    return MatchEngineError(text)


async def at_leader[T](addresses: str, tls: str, call: Callable[[Admin, str], Awaitable[T]]) -> T:
    """The result of ``call(admin, leader_address)``; MatchEngineError if no leader is found or it does not answer."""
    known, channels = parse_addresses(addresses), Channels(tls)
    try:
        with waiting(known, channels.cluster):
            leader = await LeaderFinder(known, channels).find(TIMEOUT_S)
        try:
            return await call(Admin(channels), leader)
        except grpc.aio.AioRpcError as error:
            raise MatchEngineError(failure_text(leader, error)) from error
    finally:
        await channels.close()
