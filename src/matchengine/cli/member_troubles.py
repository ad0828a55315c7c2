"""What the status of a cluster says about nodes in trouble, in words, with what to check."""

from __future__ import annotations

from typing import Final

from matchengine.replication.auth.expiry import CertificateExpiry
from matchengine.replication.auth.identity import AccessRole, Identity
from matchengine.replication.client.member_status import ClusterStatus, MemberStatus, MemberSuffrage
from matchengine.replication.client.server_role import MemberRole
from matchengine.replication.replica.clock_comparison import is_wrong, offset_text

#: Where ``ops/alerts.yml`` has limits as well, they are the same.
SLOW_SYNC_US: Final = 100_000
FAR_BEHIND: Final = 10_000
LONG_SILENCE_MS: Final = 2_000
_STANDING: Final = (MemberRole.CANDIDATE, MemberRole.PRE_CANDIDATE)


def troubles_of(found: ClusterStatus) -> list[str]:
    """A line for each trouble of a member that answers."""
    members = [node for node in found.nodes if node.answers and node.suffrage is not MemberSuffrage.NONE]
    return [f"{node.id or node.address}: {text}" for node in members for text in _troubles(node)]


def is_new(node: MemberStatus) -> bool:
    """Whether the node answers with an empty log, and no leader is known to have it as a member."""
    return node.answers and node.suffrage is MemberSuffrage.UNKNOWN and not (node.last_index or node.applied_index)


def _troubles(node: MemberStatus) -> list[str]:
    texts = []
    if node.fsync_us > SLOW_SYNC_US:
        texts.append(
            f"a sync of the log takes {node.fsync_us / 1000:.0f} ms; check its disk, and what else writes to it"
        )
    if node.lag is not None and node.lag > FAR_BEHIND:
        texts.append(f"{node.lag:,} entries behind; check its CPU time and its disk, and its log for a snapshot")
    if is_new(node):
        texts.append(
            "belongs to no cluster, because its data directory is new; check --data-dir, "
            "or found a cluster with --bootstrap, or add the node to one with `matchengine member add`"
        )
    elif node.role in _STANDING:
        texts.append("asks for votes and gets no majority; check the network between it and the others")
    elif node.role is not MemberRole.LEADER and (
        node.last_contact_ms is None or node.last_contact_ms > LONG_SILENCE_MS
    ):
        texts.append("hears no leader; check the network between the two")
    if has_wrong_clock(node):
        offset = offset_text((node.clock_offset_ms or 0) * 1e6)
        texts.append(f"its clock is {offset}, so it does not lead; check the time service of all nodes")
    if node.certificate_ends_at:
        own = CertificateExpiry(Identity(AccessRole.NODE, node.id), node.certificate_ends_at)
        texts += (str(expiry) for expiry in (CertificateExpiry(None, node.authority_ends_at), own) if expiry.is_near)
    return texts


def has_wrong_clock(node: MemberStatus) -> bool:
    """Whether the node says that its clock is too far from the cluster's time."""
    return is_wrong((node.clock_offset_ms or 0) * 1e6)
