"""What a cluster of nodes of ours and of one version of HashiCorp Raft goes through, one scene at a time.

Each scene leaves the cluster as it found it: every member runs and has the same log.
"""

import itertools
import signal

from words_cluster import until

#: Without processor time leadership moves when nobody wants it to; then a scene begins anew.
MAX_ATTEMPTS = 10
#: Over the transport of its day it takes the addresses in a snapshot for the members' ids, also from a leader of its
#: own version.  The next change of membership mends it.
FORGETS_IDS = "go-1.1.2"

_numbers = itertools.count()


def kinds_of(cluster):
    """The kinds of the members, each once."""
    return list(dict.fromkeys(node.kind for node in cluster.members))


def words_go_through_leaders_of_each_kind(cluster):
    for kind in kinds_of(cluster):
        leader = cluster.let_lead(cluster.of_kind(kind)[0])
        cluster.add_words(leader, f"{kind}-led-{next(_numbers)}-", 10)
        cluster.check()
        ours = [node for node in cluster.members if node.is_ours]
        until(lambda ours=ours: {n.status().leader_id for n in ours} == {cluster.leader().id}, "ours name the leader")


def leadership_goes_back_and_forth(cluster):
    with cluster.hammered(f"handed-over-{next(_numbers)}-") as hammer:
        for node in [*cluster.members, cluster.members[0]]:
            cluster.let_lead(node)
            hammer.goes_on()
    cluster.check()


def kill_the_leader(cluster, kind, number=signal.SIGKILL):
    victim = cluster.let_lead(cluster.of_kind(kind)[0])
    _killed(cluster, victim, number)


def kill_a_follower(cluster, kind):
    victim = cluster.of_kind(kind)[-1]
    cluster.let_lead(next(node for node in cluster.members if node is not victim))
    _killed(cluster, victim, signal.SIGKILL)


def only_one_can_be_elected(cluster, heir):
    """Of three members the leader dies, and ``heir`` has a longer log than the third, whose vote it needs."""
    leader, voter = (node for node in cluster.members if node is not heir)
    cluster.let_lead(leader)
    voter.end()
    cluster.add_words(leader, f"inherited-{next(_numbers)}-", 3)
    leader.end()
    voter.start()
    cluster.leader([heir])
    leader.start()
    cluster.check()


def kill_all(cluster):
    for node in cluster.members:
        node.end()
    for node in cluster.members:
        node.start()
    cluster.check()


def _killed(cluster, victim, number):
    rest = [node for node in cluster.members if node is not victim]
    with cluster.hammered(f"killed-{next(_numbers)}-") as hammer:
        victim.end(number)
        cluster.leader(rest)
        hammer.goes_on()
        victim.start()
        cluster.catches_up(victim)
    cluster.check()


def a_snapshot_travels(cluster, leader, behind):
    """From ``leader`` to ``behind``, which leads afterwards."""
    rest = [node for node in cluster.members if node is not behind]
    for attempt in range(MAX_ATTEMPTS):
        number = next(_numbers)
        cluster.let_lead(leader)
        cluster.add_words(leader, f"before-{number}-", 3)
        cluster.settle()
        behind.end()
        seen, written = max(behind.applied_commands()), leader.last()
        cluster.add_words(leader, f"missed-{number}-", 30)
        cluster.forget(rest, written + 1, f"forgotten-{number}-")
        cluster.add_words(leader, f"after-the-snapshot-{number}-", 3)
        term = leader.stats()["term"]
        behind.start()
        cluster.check()
        assert int(behind.stats()["last_snapshot_index"]) > seen
        assert seen + 1 not in behind.applied_commands()
        # After a long absence, a leader of HashiCorp's calls so late that the node causes an election first.
        is_one_kind = all(node.kind == leader.kind for node in rest)
        if is_one_kind or (leader.state() == "LEADER" and leader.stats()["term"] == term):
            break  # so no other kind can have sent the snapshot
        assert attempt < MAX_ATTEMPTS - 1
    if behind.kind == FORGETS_IDS:
        cluster.change("AddVoter", id=behind.id, address=behind.address)
        cluster.settle()
    cluster.let_lead(behind)
    cluster.add_words(behind, f"led-from-a-snapshot-{next(_numbers)}-", 3)
    cluster.check()


def snapshots_travel_both_ways(cluster):
    kinds = kinds_of(cluster)
    for leader, behind in itertools.permutations(kinds, 2):
        a_snapshot_travels(cluster, cluster.of_kind(leader)[0], cluster.of_kind(behind)[-1])


def members_come_and_go(cluster, raftadmins):
    """By ``raftadmin`` of the day at a leader of ours, and by ours at one of theirs."""
    for kind in kinds_of(cluster):
        leader = cluster.let_lead(cluster.of_kind(kind)[0])
        run = raftadmins["py" if leader.is_ours else "go"]

        def raftadmin(*words, run=run, leader=leader):
            cluster.led_by(leader, lambda node: run(node, *words), words[0])

        other = next(each for each in kinds_of(cluster) if each != kind)
        newcomer = cluster.new_node(other, f"newcomer{next(_numbers)}").start()
        until(lambda newcomer=newcomer: newcomer.state() == "FOLLOWER", "the newcomer answers")
        raftadmin("add_nonvoter", newcomer.id, newcomer.address, "0")
        raftadmin("add_voter", newcomer.id, newcomer.address, "0")
        cluster.members.append(newcomer)
        cluster.add_words(leader, f"four-{next(_numbers)}-", 3)
        cluster.check()
        raftadmin("demote_voter", newcomer.id, "0")
        assert leader.servers()[newcomer.id] == 1
        raftadmin("remove_server", newcomer.id, "0")
        cluster.members.remove(newcomer)
        newcomer.end()
        for command in ("verify_leader", "barrier"):
            raftadmin(command)


def all_members_are_replaced(cluster, kind):
    """By nodes of ``kind``: one after the other, each under a new id, under load."""
    moves = [(node, cluster.new_node(kind, f"moved{next(_numbers)}")) for node in cluster.members]
    with cluster.hammered(f"moved-{next(_numbers)}-") as hammer:
        for leaving, newcomer in moves:
            others = [node for node in cluster.members if node is not leaving]
            if cluster.leader() is leaving:
                cluster.let_lead(others[0])
            cluster.leave(leaving)
            cluster.join(newcomer.start(), "AddNonvoter")
            cluster.catches_up(newcomer)
            cluster.change("AddVoter", id=newcomer.id, address=newcomer.address)
            hammer.goes_on()
    cluster.check()
    assert kinds_of(cluster) == [kind]
