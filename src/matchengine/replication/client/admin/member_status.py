"""The status of all nodes of a cluster, including HashiCorp Raft's, and whether their states agree."""

import asyncio
import contextlib
import re
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from enum import StrEnum
from typing import Final

import grpc
import msgspec

from matchengine.replication.client.admin.operations import Admin
from matchengine.replication.client.contracts import ATTEMPT_S
from matchengine.replication.client.nodes.cluster_check import cluster_of
from matchengine.replication.client.nodes.server_role import MemberRole, role_in, role_of
from matchengine.replication.contracts.backend import STALL_S
from matchengine.replication.contracts.levels import Levels
from matchengine.util.link_timeout import LinkTimeout
from matchengine.v1.cluster_pb2 import SlowTransfer, StatusResponse
from matchengine.wire.raft_admin_pb2 import GetConfigurationResponse

#: Time limit for a status with the hash of the state, in seconds.
_HASH_S: Final = 10.0
_PAUSE_S: Final = 0.1
#: The longer pause while nodes contradict each other.  That may last, and each round pauses the nodes for hashing.
_DOUBT_PAUSE_S: Final = 0.5
#: A node that has not heard from a leader for this long does not follow one.
LONG_SILENCE_MS: Final = 2_000
_GO_UNITS_MS: Final = {"h": 3_600_000.0, "m": 60_000.0, "s": 1000.0, "ms": 1.0, "us": 1e-3, "\u00b5s": 1e-3, "ns": 1e-6}
_GO_PART: Final = re.compile(r"([0-9]{1,9}(?:\.[0-9]{1,9})?)(ns|us|\u00b5s|ms|h|m|s)")
_GO_DURATION: Final = re.compile(rf"(?:{_GO_PART.pattern})+")


class MemberSuffrage(StrEnum):
    """A server's part in the leader's configuration."""

    UNKNOWN = "unknown"
    VOTER = "voter"
    NONVOTER = "nonvoter"
    #: Not a member.
    NONE = "none"


class MemberStatus(msgspec.Struct, frozen=True):
    """What one node reports about itself, and its place in the leader's configuration."""

    address: str
    id: str = ""
    role: MemberRole = MemberRole.NO_ANSWER
    term: int = 0
    last_index: int = 0
    commit_index: int = 0
    applied_index: int = 0
    snapshot_index: int = 0
    #: The time since the last message from a leader; None if there was none.
    last_contact_ms: float | None = None
    #: The hash of the state at ``applied_index``, in hexadecimal; ``"-"`` if there is none.
    state_hash: str = "-"
    #: This field and the next are 0 if the node does not report them.
    fsync_us: float = 0.0
    resident_bytes: int = 0
    #: The node's feature level, and the highest that its version can execute; empty if the node has no levels.
    level: str = ""
    newest_level: str = ""
    #: From the leader's configuration, so it is unknown without a leader.
    suffrage: MemberSuffrage = MemberSuffrage.UNKNOWN
    #: The number of committed entries that the node has not applied; None without a leader.
    lag: int | None = None
    #: The address for binary order entry, or empty.
    order_entry: str = ""
    #: The identity of the node's cluster: empty if the cluster has none, and None if the node does not know.
    cluster_id: str | None = None
    #: How far the node's clock is ahead of the cluster's time; None if the node does not say.
    clock_offset_ms: float | None = None
    #: When the certificates of the node and of its authority expire, in seconds since the epoch, or 0.
    certificate_ends_at: int = 0
    authority_ends_at: int = 0
    #: Names the field that keeps the node from taking a snapshot, or is empty.
    snapshot_fault: str = ""
    #: On the leader: for how long entries have waited while none was committed.
    commit_stall_ms: int = 0
    #: The round trip from the leader to the node; None if the leader does not say, and for the leader itself.
    round_trip_ms: float | None = None
    #: For how long the node has applied nothing although it is behind; 0 if that is less than ``STALL_S``.
    apply_stall_ms: int = 0
    #: What the leader is sending during that stall, if the transfer could take that long on a slow link.
    gets_snapshot: bool = False
    gets_entry_bytes: int = 0
    #: The ids of the voters that a node which started without data waits for, before it helps to elect a leader.
    awaited_voters: tuple[str, ...] = ()
    #: Says which files of the node's log are lost, or is empty.
    log_fault: str = ""

    @property
    def answers(self) -> bool:
        """Whether the node answered at all; a node of another cluster does not count."""
        return self.role not in (MemberRole.NO_ANSWER, MemberRole.OTHER_CLUSTER)

    @property
    def has_hash(self) -> bool:
        """Whether the node has reported the hash of its state."""
        return self.state_hash != "-"

    @property
    def has_stopped_committing(self) -> bool:
        """Whether the node leads, and entries have waited there for ``STALL_S`` while none was committed."""
        return self.commit_stall_ms >= 1000 * STALL_S

    @property
    def hears_leader(self) -> bool:
        """Whether the node leads, or has recently heard from a leader."""
        is_recent = self.last_contact_ms is not None and self.last_contact_ms <= LONG_SILENCE_MS
        return self.role is MemberRole.LEADER or (self.role is MemberRole.FOLLOWER and is_recent)


class Membership(msgspec.Struct, frozen=True):
    """The ids in the configuration of one node.  Addresses are left out, because majorities do not depend on them."""

    voters: frozenset[str]
    nonvoters: frozenset[str] = frozenset()

    @property
    def quorum(self) -> int:
        """The number of voters that form a majority."""
        return len(self.voters) // 2 + 1


class ClusterStatus:
    """The last status of each node, and all state hashes that were reported so far."""

    def __init__(self) -> None:
        self.nodes: list[MemberStatus] = []
        #: By address: the members according to each node that belongs to a cluster.
        self.memberships: dict[str, Membership] = {}
        #: By address: the identities that the node's cluster had before its recoveries.
        self.predecessors: dict[str, Sequence[str]] = {}
        #: The leader's last index, read after all nodes had answered; None if it was not read.
        self.leader_end: int | None = None
        #: The leader's membership, and an index by which it had that membership.
        self._membership_mark: tuple[Membership | None, int] = (None, 0)
        self._hashes: dict[int, dict[str, str]] = {}

    def note(self, nodes: Sequence[MemberStatus]) -> None:
        """Add the results of another round."""
        self.nodes = list(nodes)
        self.leader_end = None
        for node in nodes:
            if node.has_hash:
                self._hashes.setdefault(node.applied_index, {})[node.address] = node.state_hash

    def note_leader_end(self, index: int) -> None:
        """Take note of the leader's last index, which was read after the statuses and memberships of this round."""
        self.leader_end = index
        # Keep the earliest index for a membership, because under load a follower never quite reaches the latest.
        if self._membership_mark[0] != self.membership:
            self._membership_mark = (self.membership, index)

    @property
    def cluster_id(self) -> str:
        """The identity of the cluster; empty if it has none."""
        return next((node.cluster_id for node in self.nodes if node.answers and node.cluster_id), "")

    @property
    def strangers(self) -> list[MemberStatus]:
        """The addresses that answer for other clusters."""
        return [node for node in self.nodes if node.role is MemberRole.OTHER_CLUSTER]

    @property
    def leader(self) -> MemberStatus | None:
        """The leader; if two nodes report to be it, the one with the higher term."""
        leaders = (node for node in self.nodes if node.role is MemberRole.LEADER)
        return max(leaders, key=lambda node: node.term, default=None)

    @property
    def hashing(self) -> set[str]:
        """Addresses of the nodes that reported a hash in the last round, except removed ones: they never catch up."""
        return {node.address for node in self.nodes if node.has_hash and node.suffrage is not MemberSuffrage.NONE}

    @property
    def differing_index(self) -> int:
        """An index at which two nodes' states differed, or 0."""
        differing = (index for index, seen in self._hashes.items() if len(set(seen.values())) > 1)
        return min(differing, default=0)

    @property
    def common_index(self) -> int:
        """The highest index for which all these nodes have reported a hash, or 0."""
        wanted = self.hashing
        return max((index for index, seen in self._hashes.items() if wanted <= seen.keys()), default=0)

    def hash_at(self, address: str, index: int) -> str:
        """The hash that a node has reported for an index, or ``""``."""
        return self._hashes.get(index, {}).get(address, "")

    @property
    def is_settled(self) -> bool:
        """Whether the hashes need no further round: they have been compared, or fewer than two nodes report one."""
        return len(self.hashing) < 2 or self.common_index > 0 or self.differing_index > 0

    @property
    def have_commits_stopped(self) -> bool:
        """Whether the leader has stopped committing."""
        return self.leader is not None and self.leader.has_stopped_committing

    def compare_with_leader(self, responses: Mapping[str, StatusResponse]) -> None:
        """Set the nodes' round trips and stalls; ``responses`` has the statuses of this project's nodes, by address."""
        leader = responses.get(self.leader.address) if self.leader else None
        if leader is not None:
            self.nodes = [_compared(node, responses.get(node.address), leader) for node in self.nodes]

    def place(self, configuration: GetConfigurationResponse) -> None:
        """Set the suffrage of all nodes by the leader's ``configuration``, and how far they are behind the leader."""
        leader = self.leader
        if leader is None:
            return
        suffrages = {server.id: _suffrage(server) for server in configuration.servers}
        # Where another node answers at the address of a member, the member itself does not answer.
        known = {node.id for node in self.nodes}
        absent = [MemberStatus(server.address, server.id) for server in configuration.servers if server.id not in known]
        clones = self._clones(configuration)
        self.nodes = [
            msgspec.structs.replace(
                node,
                suffrage=MemberSuffrage.NONE if node in clones else suffrages.get(node.id, MemberSuffrage.NONE),
                lag=max(0, leader.commit_index - node.applied_index) if node.answers else None,
            )
            for node in (*self.nodes, *absent)
        ]

    def _clones(self, configuration: GetConfigurationResponse) -> list[MemberStatus]:
        """The nodes that share an id, except the original: the one at the member's address, or else the first."""
        ids = _by_address(configuration)
        clones = []
        for twins in self.twins.values():
            original = next((node for node in twins if ids.get(node.address) == node.id), twins[0])
            clones += [node for node in twins if node is not original]
        return clones

    @property
    def voters(self) -> list[MemberStatus]:
        """The voters in the leader's configuration; none without a leader."""
        return [node for node in self.nodes if node.suffrage is MemberSuffrage.VOTER]

    @property
    def quorum(self) -> int:
        """The number of voters that must run; 0 without a leader."""
        return len(self.voters) // 2 + 1 if self.voters else 0

    @property
    def cut_off(self) -> list[MemberStatus]:
        """The voters that answer but do not follow the leader, so that they cannot help it to commit."""
        term = self.leader.term if self.leader else 0
        return [node for node in self.voters if node.answers and not (node.hears_leader and node.term == term)]

    @property
    def stalled(self) -> list[MemberStatus]:
        """The voters that follow the leader but make no progress, so that commits cannot rely on them."""
        return [node for node in self.voters if node.apply_stall_ms and node not in self.cut_off]

    @property
    def may_fail(self) -> int:
        """The number of voters that may still fail without stopping the cluster."""
        reliable = sum(node.answers for node in self.voters) - len(self.cut_off) - len(self.stalled)
        return max(0, reliable - self.quorum)

    @property
    def membership(self) -> Membership | None:
        """The leader's membership; without a leader, that of the node with the longest log."""
        knowing = (node for node in self.nodes if node.answers and node.last_index and node.address in self.memberships)
        source = self.leader or max(knowing, key=lambda node: node.last_index, default=None)
        return self.memberships.get(source.address) if source else None

    @property
    def absent_voters(self) -> list[str]:
        """The ids of the voters in ``membership`` that do not answer."""
        answering = {node.id for node in self.nodes if node.answers}
        return sorted(self.membership.voters - answering) if self.membership else []

    @property
    def voters_to_start(self) -> int:
        """How many more voters must answer before a leader can be elected; 0 if there is a leader."""
        if self.leader is not None or self.membership is None:
            return 0
        answering = len(self.membership.voters) - len(self.absent_voters)
        return max(0, self.membership.quorum - answering)

    # --- nodes that contradict each other --------------------------------------------------

    @property
    def twins(self) -> dict[str, list[MemberStatus]]:
        """The groups of nodes that report the same id, by that id."""
        by_id: dict[str, list[MemberStatus]] = {}
        for node in self.nodes:
            if node.answers and node.id:
                by_id.setdefault(node.id, []).append(node)
        return {name: nodes for name, nodes in by_id.items() if len(nodes) > 1}

    @property
    def rival_leaders(self) -> list[MemberStatus]:
        """All nodes that lead, if there are several."""
        leaders = [node for node in self.nodes if node.role is MemberRole.LEADER]
        # A Go node does not report its id, so one that is reached at two addresses is listed twice.
        ids = {node.id for node in leaders if node.id}
        reigns = {(node.term, self.memberships.get(node.address)) for node in leaders}
        return leaders if len(ids) > 1 or len(reigns) > 1 else []

    def committed_beyond(self, index: int) -> list[MemberStatus]:
        """The nodes that do not lead, and have committed an entry after ``index``."""
        others = (node for node in self.nodes if node.role is not MemberRole.LEADER)
        return [node for node in others if node.commit_index > index]

    @property
    def ahead(self) -> list[MemberStatus]:
        """The nodes that have committed entries which the leader does not have."""
        return [] if self.leader_end is None else self.committed_beyond(self.leader_end)

    @property
    def with_other_membership(self) -> list[MemberStatus]:
        """The members whose membership is not the leader's, perhaps only because they are behind."""
        own = self.membership
        if own is None:
            return []
        placed = (MemberSuffrage.VOTER, MemberSuffrage.NONVOTER)
        members = (node for node in self.nodes if node.answers and node.suffrage in placed)
        return [node for node in members if self.memberships.get(node.address, own) != own]

    @property
    def dissenters(self) -> list[MemberStatus]:
        """The members whose membership is not the leader's, although they have caught up with it."""
        membership, index = self._membership_mark
        if membership != self.membership:
            return []
        return [node for node in self.with_other_membership if node.commit_index >= index]

    @property
    def outside_majority(self) -> list[MemberStatus]:
        """The non-members that can elect a leader of their own.

        Removed nodes never can, because a majority of the old members stores each new configuration.
        """
        groups: dict[Membership, list[MemberStatus]] = {}
        for node in self.nodes:
            own = self.memberships.get(node.address)
            is_outside = node.answers and node.suffrage is MemberSuffrage.NONE and node.id not in self.twins
            if is_outside and own is not None and node.id in own.voters:
                groups.setdefault(own, []).append(node)
        return [node for own, nodes in groups.items() if len(nodes) >= own.quorum for node in nodes]

    @property
    def is_split(self) -> bool:
        """Whether the nodes contradict each other.  In a healthy cluster, that lasts only for a moment."""
        return any((self.twins, self.rival_leaders, self.ahead, self.dissenters, self.outside_majority))


def _compared(node: MemberStatus, own: StatusResponse | None, leader: StatusResponse) -> MemberStatus:
    node = msgspec.structs.replace(node, round_trip_ms=leader.round_trips_ms.get(node.id))
    if own is None or not node.answers:
        return node
    # Use an earlier commit index: after a quiet time, even a healthy node is idle and briefly lacks the newest entry.
    is_behind = own.applied_index < leader.earlier_commit_index
    if not is_behind or own.apply_idle_ms < 1000 * STALL_S:
        return node
    transfer = leader.slow_transfers.get(node.id) or SlowTransfer()
    return msgspec.structs.replace(
        node,
        apply_stall_ms=own.apply_idle_ms,
        gets_snapshot=transfer.is_snapshot,
        gets_entry_bytes=transfer.entry_bytes,
    )


def _suffrage(server: GetConfigurationResponse.Server) -> MemberSuffrage:
    return MemberSuffrage.VOTER if server.suffrage == GetConfigurationResponse.Server.VOTER else MemberSuffrage.NONVOTER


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
    found.memberships = {address: _membership(each) for address, each in configurations.items() if each.servers}
    if found.leader is not None and found.leader.address in configurations:
        configuration = configurations[found.leader.address]
        found.place(configuration)
        return _by_address(configuration)
    return {server.address: server.id for each in configurations.values() for server in each.servers}


def _membership(configuration: GetConfigurationResponse) -> Membership:
    ids = frozenset(server.id for server in configuration.servers)
    voters = frozenset(server.id for server in configuration.servers if _suffrage(server) is MemberSuffrage.VOTER)
    return Membership(voters, ids - voters)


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


def _by_address(configuration: GetConfigurationResponse) -> dict[str, str]:
    return {server.address: server.id for server in configuration.servers}


async def known_members(admin: Admin, addresses: Sequence[str]) -> dict[str, str]:
    """Address and id of all members, from the first node that answers."""
    for address in addresses:
        with contextlib.suppress(grpc.aio.AioRpcError):
            configuration = await admin.configuration(address)
            if configuration.servers:
                return _by_address(configuration)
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
        order_entry=status.order_entry,
        cluster_id=cluster_of(status),
        clock_offset_ms=status.clock_offset_ms if status.HasField("clock_offset_ms") else None,
        certificate_ends_at=status.certificate_ends_at,
        authority_ends_at=status.authority_ends_at,
        snapshot_fault=status.snapshot_fault,
        commit_stall_ms=status.commit_stall_ms,
        awaited_voters=tuple(status.awaited_voters),
        log_fault=status.log_fault,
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
