"""Asking all nodes of a cluster for their status, including HashiCorp Raft's."""

import asyncio
import contextlib
import re
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from typing import Final

import grpc

from matchengine.replication.client.admin.member_status import (
    ClusterStatus,
    MemberStatus,
    ids_by_address,
    membership_in,
)
from matchengine.replication.client.admin.operations import Admin
from matchengine.replication.client.contracts import ATTEMPT_S
from matchengine.replication.client.nodes.cluster_check import cluster_of
from matchengine.replication.client.nodes.server_role import MemberRole, role_in, role_of
from matchengine.replication.contracts.levels import Levels
from matchengine.util.link_timeout import LinkTimeout
from matchengine.v1.cluster_pb2 import StatusResponse
from matchengine.wire.raft_admin_pb2 import GetConfigurationResponse

#: Time limit for a status with the hash of the state, in seconds.
_HASH_S: Final = 10.0
_PAUSE_S: Final = 0.1
#: The longer pause while nodes contradict each other.  That may last, and each round pauses the nodes for hashing.
_DOUBT_PAUSE_S: Final = 0.5
_GO_UNITS_MS: Final = {"h": 3_600_000.0, "m": 60_000.0, "s": 1000.0, "ms": 1.0, "us": 1e-3, "\u00b5s": 1e-3, "ns": 1e-6}
_GO_PART: Final = re.compile(r"([0-9]{1,9}(?:\.[0-9]{1,9})?)(ns|us|\u00b5s|ms|h|m|s)")
_GO_DURATION: Final = re.compile(rf"(?:{_GO_PART.pattern})+")


async def probe_cluster(
    admin: Admin, addresses: Sequence[str], timeout_s: float, *, with_hashes: bool = True
) -> ClusterStatus:
    """Ask the named nodes and all other members for their status.

    Repeats this for about ``timeout_s``, until all hashes are known for a common index, and no node that has answered
    is silent.  Nodes that contradict each other get ``timeout_s`` to agree, within twice that time in all.
    Without ``with_hashes`` it does not ask for hashes, which take the nodes some time.  With a ``timeout_s`` of 0, a
    distant node may be missing until its connection is made, so the caller has to probe again.
    """
    ids = await known_members(admin, addresses)
    everyone = [*dict.fromkeys((*addresses, *ids))]
    found = ClusterStatus()
    have_answered: set[str] = set()
    have_been_asked: set[str] = set()
    clock = asyncio.get_running_loop().time
    deadline = clock() + timeout_s
    last_deadline = deadline + timeout_s
    was_in_doubt = False
    while True:
        # Only the first call to a node has to wait for the handshakes.
        connecting = set(everyone) - have_been_asked if timeout_s else set()
        have_been_asked.update(everyone)
        asked = (
            _standing(admin, each, ids.get(each, ""), with_hash=with_hashes, is_connecting=each in connecting)
            for each in everyone
        )
        answers = await asyncio.gather(*asked)
        responses = {node.address: response for node, response in answers if response is not None}
        found.note(_of_one_cluster(_each_once(answers), ids))
        found.predecessors = {address: tuple(response.predecessors) for address, response in responses.items()}
        # A node that has applied a forgotten peers.json follows a leader that it does not list as a member.
        members = await _place(admin, found) | _named_leaders(found, responses)
        found.compare_with_leader(responses)
        await _read_leader_end(admin, found)
        is_in_doubt = found.is_split or bool(found.with_other_membership)
        if is_in_doubt and not was_in_doubt:
            deadline = min(clock() + timeout_s, last_deadline)
        was_in_doubt = is_in_doubt
        answering = {node.id or node.address for node in found.nodes if node.answers}
        have_answered |= answering
        # Fewer nodes reach a common index sooner, so the hashes tend to settle just when a node has missed a round.
        is_complete = found.is_settled and answering == have_answered
        if (is_complete and not is_in_doubt) or clock() >= deadline:
            if members.keys() <= set(everyone):
                return found
            # The first list of members was outdated, for example because it came from a removed node.
            ids |= members
            everyone = [*dict.fromkeys((*everyone, *members))]
        else:
            await asyncio.sleep(_DOUBT_PAUSE_S if is_complete else _PAUSE_S)


def _each_once(answers: Iterable[tuple[MemberStatus, StatusResponse | None]]) -> list[MemberStatus]:
    """One status per node.  Nodes are told apart by the address that they announce.

    A node may also, or only, be reachable at another address, for example from outside its container.
    """
    found: dict[str, MemberStatus] = {}
    for node, response in answers:
        own_address = (response.address if response else "") or node.address
        if own_address not in found or not found[own_address].answers:
            found[own_address] = node
    return list(found.values())


def _of_one_cluster(nodes: Sequence[MemberStatus], ids: Mapping[str, str]) -> list[MemberStatus]:
    """Mark the nodes that are not in the first node's cluster; ``ids`` has that cluster's member ids, by address."""
    own = next((node.cluster_id for node in nodes if node.cluster_id is not None), None)
    answering = {node.id for node in nodes if node.answers and node.cluster_id in (own, None)}
    seen = []
    for node in nodes:
        # A member that has moved answers at another address, and counts only there.
        member = ids.get(node.address, "")
        has_moved = bool(member) and member in answering
        if node.cluster_id not in (own, None):
            absent = "" if has_moved else member
            seen.append(MemberStatus(node.address, absent, MemberRole.OTHER_CLUSTER, cluster_id=node.cluster_id))
        elif node.answers or not has_moved:
            seen.append(node)
    return seen


async def _place(admin: Admin, found: ClusterStatus) -> dict[str, str]:
    """Set the nodes' memberships and suffrages; returns address and id of all members that the leader knows.

    Without a leader, it returns those that any node knows.
    """
    configurations: dict[str, GetConfigurationResponse] = {}

    async def ask(address: str) -> None:
        with contextlib.suppress(grpc.aio.AioRpcError):
            configurations[address] = await admin.configuration(address)

    await asyncio.gather(*(ask(node.address) for node in found.nodes if node.answers))
    found.memberships = {address: membership_in(each) for address, each in configurations.items() if each.servers}
    if found.leader is not None and found.leader.address in configurations:
        configuration = configurations[found.leader.address]
        found.place(configuration)
        return ids_by_address(configuration)
    return {server.address: server.id for each in configurations.values() for server in each.servers}


def _named_leaders(found: ClusterStatus, responses: Mapping[str, StatusResponse]) -> dict[str, str]:
    """Address and id of the leaders that the nodes follow, if no leader has answered."""
    if found.leader is not None:
        return {}
    own = (responses[node.address] for node in found.nodes if node.answers and node.address in responses)
    return {response.leader_address: response.leader_id for response in own if response.leader_address}


async def _read_leader_end(admin: Admin, found: ClusterStatus) -> None:
    """Ask the leader again if a node seems to contradict it.

    Under load, a follower that answers later than the leader seems ahead in every round.  But it cannot have committed
    more than the leader has afterwards.
    """
    leader = found.leader
    if leader is None or not (found.committed_beyond(leader.last_index) or found.with_other_membership):
        return
    again, _ = await _standing(admin, leader.address, leader.id, with_hash=False, is_connecting=False)
    if again.role is MemberRole.LEADER and again.term == leader.term:
        found.note_leader_end(again.last_index)


async def known_members(admin: Admin, addresses: Sequence[str]) -> dict[str, str]:
    """Address and id of all members, from the first node that answers."""
    for address in addresses:
        with contextlib.suppress(grpc.aio.AioRpcError):
            configuration = await admin.configuration(address)
            if configuration.servers:
                return ids_by_address(configuration)
    return {}


async def ask_twice[T](call: Callable[[float], Awaitable[T]]) -> T:
    """Return ``await call(timeout_s)``; if it times out, repeat it once with a longer timeout.

    To a distant node, TLS handshakes or a lost packet can take up the whole first timeout.  A handshake continues after
    its call has timed out.
    """
    timeout = LinkTimeout(ATTEMPT_S)
    try:
        return await call(timeout.limit_s())
    except grpc.aio.AioRpcError as error:
        if error.code() is not grpc.StatusCode.DEADLINE_EXCEEDED:
            raise
    timeout.expired()
    return await call(timeout.limit_s())


async def _standing(
    admin: Admin, address: str, known_id: str, *, with_hash: bool, is_connecting: bool
) -> tuple[MemberStatus, StatusResponse | None]:
    """A node's status, and the response behind it; None instead for a silent node or one of another project."""
    try:
        if is_connecting:
            status = await ask_twice(lambda timeout_s: admin.status(address, timeout_s=timeout_s))
        else:
            status = await admin.status(address)
    except grpc.aio.AioRpcError as error:
        if error.code() is not grpc.StatusCode.UNIMPLEMENTED:
            return MemberStatus(address, known_id), None
        return await _foreign(admin, address, known_id), None
    if with_hash:
        with contextlib.suppress(grpc.aio.AioRpcError):  # no hash: the state is being replaced or has none
            status = await admin.status(address, state_hash=True, timeout_s=_HASH_S)
    return _of_status(address, status), status


def _of_status(address: str, status: StatusResponse) -> MemberStatus:
    return MemberStatus(
        address=address,
        id=status.id,
        role=role_of(status),
        term=status.term,
        last_index=status.last_index,
        commit_index=status.commit_index,
        applied_index=status.applied_index,
        snapshot_index=status.snapshot_index,
        last_contact_ms=status.last_contact_ms if status.HasField("last_contact_ms") else None,
        state_hash=status.state_hash.hex() or "-",
        fsync_us=status.fsync_us,
        resident_bytes=status.resident_bytes,
        level=_levels(status, "active_levels"),
        newest_level=_levels(status, "newest_levels"),
        held_level=_levels(status, "held_levels"),
        order_entry=status.order_entry,
        cluster_id=cluster_of(status),
        clock_offset_ms=status.clock_offset_ms if status.HasField("clock_offset_ms") else None,
        certificate_ends_at=status.certificate_ends_at,
        authority_ends_at=status.authority_ends_at,
        snapshot_fault=status.snapshot_fault,
        commit_stall_ms=status.commit_stall_ms,
        awaited_voters=tuple(status.awaited_voters),
        log_fault=status.log_fault,
        failing_timers=tuple(status.failing_timers),
    )


def _levels(status: StatusResponse, field: str) -> str:
    """The levels as text; empty if the node reports none."""
    if not status.HasField(field):
        return ""
    levels = getattr(status, field)
    return str(Levels(levels.library, levels.machine))


async def _foreign(admin: Admin, address: str, known_id: str) -> MemberStatus:
    try:
        stats = await admin.stats(address)
    except grpc.aio.AioRpcError:
        return MemberStatus(address, known_id)
    return MemberStatus(
        address=address,
        id=known_id,
        role=role_in(stats.get("state", "").lower()),
        term=_number(stats, "term"),
        last_index=_number(stats, "last_log_index"),
        commit_index=_number(stats, "commit_index"),
        applied_index=_number(stats, "applied_index"),
        snapshot_index=_number(stats, "last_snapshot_index"),
        last_contact_ms=go_duration_ms(stats.get("last_contact", "")),
    )


def go_duration_ms(text: str) -> float | None:
    """Milliseconds of a duration as Go prints it (``1m2.5s``, ``33.1ms``, ``0``); None for any other text."""
    if text in ("0", "0s"):
        return 0.0
    if not _GO_DURATION.fullmatch(text):
        return None
    return sum(float(number) * _GO_UNITS_MS[unit] for number, unit in _GO_PART.findall(text))


def _number(stats: Mapping[str, str], key: str) -> int:
    text = stats.get(key, "")
    return int(text) if text.isascii() and text.isdigit() and len(text) <= 20 else 0
