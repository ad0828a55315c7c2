"""What ``matchengine cluster status`` advises about each member that is in trouble."""

from typing import Final

from matchengine.replication.auth.expiry import CertificateExpiry
from matchengine.replication.auth.identity import AccessRole, Identity, node_name
from matchengine.replication.client.admin.member_status import ClusterStatus, MemberStatus, MemberSuffrage
from matchengine.replication.client.nodes.server_role import MemberRole
from matchengine.replication.contracts.backend import SLOW_SYNC_US
from matchengine.replication.replica.clock_comparison import is_wrong, offset_text

#: The same limit as in ``ops/alerts.yml``.
FAR_BEHIND: Final = 10_000
_STANDING: Final = (MemberRole.CANDIDATE, MemberRole.PRE_CANDIDATE)


def troubles_of(found: ClusterStatus) -> list[str]:
    """A line for each trouble of a member that answers."""
    members = [node for node in found.nodes if node.answers and node.suffrage is not MemberSuffrage.NONE]
    return [f"{node.id or node.address}: {text}" for node in members for text in _troubles(node, found)]


def is_new(node: MemberStatus) -> bool:
    """Whether the node answers with an empty log, and no leader is known to have it as a member."""
    is_empty = not (node.last_index or node.applied_index)
    return node.answers and node.suffrage is MemberSuffrage.UNKNOWN and is_empty and not node.awaited_voters


def _troubles(node: MemberStatus, found: ClusterStatus) -> list[str]:
    texts = []
    if node.fsync_us > SLOW_SYNC_US:
        texts.append(
            f"a sync of the log takes {node.fsync_us / 1000:.0f} ms; check its disk, and what else writes to it"
        )
    if node.has_stopped_committing:
        waiting_entries = node.last_index - node.commit_index
        texts.append(
            f"has committed nothing for {node.commit_stall_ms // 1000} s, and {waiting_entries:,} entries wait; "
            "check the disks of the voters, and the links to them"
        )
    if node.apply_stall_ms:
        texts.append(_stall_text(node))
    if node.lag is not None and node.lag > FAR_BEHIND:
        texts.append(f"{node.lag:,} entries behind; check its CPU time and its disk, and its log for a snapshot")
    if node.log_fault:
        texts.append(node.log_fault)
    if why := _why_without_leader(node, found):
        texts.append(why)
    if has_wrong_clock(node):
        offset = offset_text((node.clock_offset_ms or 0) * 1e6)
        texts.append(f"its clock is {offset}, so it does not lead; check the time service of all nodes")
    if node.snapshot_fault:
        texts.append(f"takes no snapshot, so its log grows until the program is corrected: {node.snapshot_fault}")
    texts += (
        f"the timer {name} fails, so its command is not applied; the node's log has the error"
        for name in node.failing_timers
    )
    if node.certificate_ends_at:
        own = CertificateExpiry(Identity(AccessRole.NODE, node_name(node.id)), node.certificate_ends_at)
        texts += (str(expiry) for expiry in (CertificateExpiry(None, node.authority_ends_at), own) if expiry.is_near)
    return texts


def _why_without_leader(node: MemberStatus, found: ClusterStatus) -> str:
    """Why the node follows no leader, with the remedy; ``""`` if it follows one, or another line says why."""
    if node.awaited_voters:
        return (
            "started without data, and cannot help to elect a leader until more of these voters answer it: "
            f"{', '.join(node.awaited_voters)}; start them, or if they are lost for good, recover from a survivor "
            "(docs/guides/recovery.md)"
        )
    if is_new(node):
        return (
            "belongs to no cluster, because its data directory is new; check --data-dir, "
            "or create a cluster with --bootstrap, or add the node to one with `matchengine member add`"
        )
    if found.voters_to_start or found.is_split or _lacks_voters_with_data(found):
        return ""
    if node.role in _STANDING:
        return "asks for votes and gets no majority; check the network between it and the others"
    return "" if node.hears_leader else "hears no leader; check the network between this node and the leader"


def _lacks_voters_with_data(found: ClusterStatus) -> bool:
    """Whether a majority answers only if the voters count that started without data, and still wait for others."""
    if found.leader is not None or found.membership is None:
        return False
    able = {node.id for node in found.nodes if node.answers and not node.awaited_voters}
    return len(able & found.membership.voters) < found.membership.quorum


def _stall_text(node: MemberStatus) -> str:
    """The leader cannot see how much of a message has arrived, so a node that may be receiving one is only slow."""
    stall = f"has applied nothing for {node.apply_stall_ms // 1000} s"
    if node.gets_snapshot:
        return f"is slow: it {stall}, while the leader sends it a snapshot"
    if node.gets_entry_bytes:
        return f"is slow: it {stall}, while {node.gets_entry_bytes:,} bytes of entries are on their way to it"
    return f"{stall}, although it is behind; check its disk, its CPU time, the link to it, and its log for a snapshot"


def has_wrong_clock(node: MemberStatus) -> bool:
    """Whether the node says that its clock is too far from the cluster's time."""
    return is_wrong((node.clock_offset_ms or 0) * 1e6)
