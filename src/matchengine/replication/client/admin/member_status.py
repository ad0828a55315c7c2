"""What the nodes of a cluster report, and what follows from it: who leads, who may fail, and whether they agree."""

from collections.abc import Mapping, Sequence
from enum import StrEnum
from typing import Final

import msgspec

from matchengine.replication.client.nodes.server_role import MemberRole
from matchengine.replication.contracts.backend import STALL_S
from matchengine.v1.cluster_pb2 import SlowTransfer, StatusResponse
from matchengine.wire.raft_admin_pb2 import GetConfigurationResponse

#: A node that has not heard from a leader for this long does not follow one.
LONG_SILENCE_MS: Final = 2_000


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
    #: The node's ``feature_level``, if that keeps the cluster from rising by itself; otherwise empty.
    held_level: str = ""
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
    #: On the leader: the names of the machine's timers that fail.
    failing_timers: tuple[str, ...] = ()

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
        ids = ids_by_address(configuration)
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


def membership_in(configuration: GetConfigurationResponse) -> Membership:
    """The voters and non-voters of a configuration."""
    ids = frozenset(server.id for server in configuration.servers)
    voters = frozenset(server.id for server in configuration.servers if _suffrage(server) is MemberSuffrage.VOTER)
    return Membership(voters, ids - voters)


def ids_by_address(configuration: GetConfigurationResponse) -> dict[str, str]:
    """The id of each member, by its address."""
    return {server.address: server.id for server in configuration.servers}
