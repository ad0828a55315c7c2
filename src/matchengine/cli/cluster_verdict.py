"""The verdict of ``matchengine cluster status``: its exit code, and the causes.

Rules of this file.  Everything is a pure function of what a probe has found.  The probe has already waited for
elections and changes of members to pass.
"""

from collections.abc import Iterable
from typing import Final, NamedTuple

from matchengine.cli.cluster_advice import has_wrong_clock, is_new
from matchengine.cli.exits import Exit
from matchengine.errors import cluster_name
from matchengine.replication.client.admin.member_status import ClusterStatus, Membership, MemberStatus

_GUIDE: Final = "docs/guides/recovery.md"
_SPLIT_REMEDY: Final = (
    "if lost nodes have returned after a recovery, stop them and empty their directories; "
    f"if a node has applied a forgotten peers.json, stop that one and empty its directory ({_GUIDE})"
)


class Verdict(NamedTuple):
    """An exit code, and the lines that explain it."""

    code: Exit
    lines: list[str]


def verdict_of(found: ClusterStatus) -> Verdict:
    """Whether the cluster is healthy.  Of several failures it names the one that may have caused the others."""
    if not any(node.answers for node in found.nodes):
        return Verdict(Exit.ENVIRONMENT, ["no node answers"])
    if found.strangers:
        return Verdict(Exit.FAILED, [_strangers_line(found), *_successor_lines(found)])
    if found.twins:
        return Verdict(Exit.FAILED, _twin_lines(found))
    if found.is_split:
        return Verdict(Exit.FAILED, [*_split_lines(found), _SPLIT_REMEDY])
    if found.leader is None:
        return Verdict(Exit.FAILED, [_leaderless_line(found)])
    if found.differing_index:
        return Verdict(Exit.FAILED, [f"state hashes differ at index {found.differing_index}"])
    lines = _degraded_lines(found)
    code = Exit.DEGRADED if lines else Exit.OK
    if not found.is_settled:
        lines.insert(0, "state hashes were not compared: the nodes did not reach a common index in time")
    return Verdict(code, lines)


def _strangers_line(found: ClusterStatus) -> str:
    others = "; ".join(f"{node.address} to {cluster_name(node.cluster_id or '')}" for node in found.strangers)
    first = next(node.address for node in found.nodes if node.answers)
    return f"the addresses belong to different clusters: {first} to {cluster_name(found.cluster_id)}; {others}"


def _successor_lines(found: ClusterStatus) -> list[str]:
    """Which addresses answer for a cluster and which for its successor, with the remedy; empty if none do."""
    identities = {node.cluster_id for node in found.nodes}
    later = [node for node in found.nodes if identities.intersection(found.predecessors.get(node.address, ()))]
    if not later:
        return []
    replaced = {identity for node in later for identity in found.predecessors[node.address]}
    earlier = [node for node in found.nodes if node.cluster_id in replaced]
    line = (
        f"a recovery with peers.json has made the cluster at {_addresses(later)} "
        f"the successor of the one at {_addresses(earlier)}"
    )
    return [line, _SPLIT_REMEDY]


def _twin_lines(found: ClusterStatus) -> list[str]:
    lines = [f"{len(nodes)} nodes have the id {name}: {_addresses(nodes)}" for name, nodes in found.twins.items()]
    return [*lines, "stop each copy; to make a second cluster, use `matchengine backup` and `matchengine restore`"]


def _split_lines(found: ClusterStatus) -> list[str]:
    if leaders := found.rival_leaders:
        terms = ", ".join(f"{_name(node)} in term {node.term}" for node in leaders)
        # With two leaders, there is none to compare the other nodes with.
        return [f"{len(leaders)} nodes lead: {terms}", *(_membership_line(found, node) for node in leaders)]
    lines = [
        f"{_name(node)} is ahead of the leader: it has committed entry {node.commit_index}, "
        f"and the leader's log ends at {found.leader_end}"
        for node in found.ahead
    ]
    disagreeing = [*found.dissenters, *found.outside_majority]
    if disagreeing and found.leader is not None:
        lines.append("the nodes disagree about the membership")
        lines += [_membership_line(found, node) for node in (found.leader, *disagreeing)]
    return lines


def _membership_line(found: ClusterStatus, node: MemberStatus) -> str:
    membership = found.memberships.get(node.address)
    if membership is None:
        return f"{_name(node)} has not told its members"
    line = f"{_name(node)} has the voters {', '.join(sorted(membership.voters))}"
    if membership.nonvoters:
        line += f" and the non-voters {', '.join(sorted(membership.nonvoters))}"
    return line


def _leaderless_line(found: ClusterStatus) -> str:
    if all(is_new(node) for node in found.nodes if node.answers):
        return "no node that answers belongs to a cluster"
    if not found.voters_to_start:
        return "the cluster has no leader"
    addresses = {node.id: node.address for node in found.nodes}
    absent = ", ".join(f"{name} at {addresses[name]}" if name in addresses else name for name in found.absent_voters)
    return (
        f"the cluster has no leader, because no majority of its voters answers; start {found.voters_to_start} of "
        f"these: {absent}. If they run, check the network to them; if they are lost for good, see {_GUIDE}"
    )


def _degraded_lines(found: ClusterStatus) -> list[str]:
    troubled = {
        "that do not answer": [node for node in found.voters if not node.answers],
        "that do not follow the leader": found.cut_off,
        "with a wrong clock": [node for node in found.voters if has_wrong_clock(node)],
        "that cannot take a snapshot": [node for node in found.voters if node.snapshot_fault],
        "that have lost files of their log": [node for node in found.voters if node.log_fault],
        "with a timer that fails": [node for node in found.voters if node.failing_timers],
    }
    lines = [f"voters {trouble}: {', '.join(map(_name, voters))}" for trouble, voters in troubled.items() if voters]
    if found.have_commits_stopped:
        lines.append("commits have stopped")
    return lines


def quorum_line(found: ClusterStatus) -> str:
    """The number of voters, the quorum, and how many more voters may fail or must start."""
    if found.leader is None and found.membership is not None:
        return _leaderless_quorum_line(found, found.membership)
    if not found.voters:
        return "members unknown: the cluster has no leader"
    line = _count(len(found.voters), found.quorum, sum(node.answers for node in found.voters))
    if found.cut_off:
        line += f", {len(found.cut_off)} of them cut off from the leader"
    if found.stalled:
        line += f", {len(found.stalled)} of them stalled"
    if found.is_split:
        return f"{line}, but the nodes contradict each other"
    if found.have_commits_stopped:
        return f"{line}, but commits have stopped"
    return f"{line}, so {found.may_fail} more may fail"


def _leaderless_quorum_line(found: ClusterStatus, membership: Membership) -> str:
    voters = len(membership.voters)
    line = _count(voters, membership.quorum, voters - len(found.absent_voters))
    return f"{line}, so {found.voters_to_start} more must start" if found.voters_to_start else f"{line}, but none leads"


def _count(voters: int, quorum: int, answering: int) -> str:
    noun = "voter" if voters == 1 else "voters"
    verb = "answers" if answering == 1 else "answer"
    return f"{voters} {noun}, quorum {quorum}; {answering} {verb}"


def _name(node: MemberStatus) -> str:
    return node.id or node.address


def _addresses(nodes: Iterable[MemberStatus]) -> str:
    return ", ".join(node.address for node in nodes)
