"""One cluster of nodes on HashiCorp Raft and of ours: every role is played by both kinds."""

import itertools

import pytest
import scenes

from tiers import nightly

pytestmark = pytest.mark.ci

KINDS = ("go", "py")
#: Without processor time leadership moves when nobody wants it to; then a scene begins anew.
MAX_ATTEMPTS = 5

#: Each kind plays each role in the first cluster; the others have other majorities.
each_cluster = pytest.mark.parametrize("kinds", ["go go py", *nightly(["go py py", "go go go py py"])])
#: Where no majority has to do without a node, two more nodes would show nothing more.
each_small_cluster = pytest.mark.parametrize("kinds", ["go go py", *nightly(["go py py"])])


@each_small_cluster
@pytest.mark.parametrize("founder", KINDS)
def test_either_kind_founds_and_words_go_through_leaders_of_both(cluster, kinds, founder):
    cluster.found(sorted(kinds.split(), key=lambda kind: kind != founder))
    scenes.words_go_through_leaders_of_each_kind(cluster)
    cluster.check_logs()


@each_cluster
def test_leadership_goes_back_and_forth_under_load(cluster, kinds):
    cluster.found(kinds.split())
    scenes.leadership_goes_back_and_forth(cluster)
    cluster.check_logs()


@each_cluster
@pytest.mark.parametrize("kind", KINDS)
def test_each_kind_is_killed_and_restarted_under_load(cluster, kinds, kind):
    cluster.found(kinds.split())
    scenes.kill_a_follower(cluster, kind)
    scenes.kill_the_leader(cluster, kind)
    cluster.check_logs()


@each_small_cluster
@pytest.mark.parametrize(("leader_kind", "behind_kind"), [("go", "py"), ("py", "go")])
def test_a_node_left_behind_gets_the_other_kinds_snapshot(cluster, kinds, leader_kind, behind_kind):
    cluster.found(kinds.split())
    scenes.a_snapshot_travels(cluster, cluster.of_kind(leader_kind)[0], cluster.of_kind(behind_kind)[-1])
    cluster.check_logs()


@pytest.mark.parametrize("snapshot", [False, True], ids=["entries", "snapshot"])
@pytest.mark.parametrize("kind", KINDS)
def test_what_a_deposed_leader_wrote_alone_is_dropped(cluster, kind, snapshot):
    """A stale suffix under a leader of the other kind, which may have only a snapshot left for what replaced it."""
    cluster.found([kind, *(other for other in KINDS * 2 if other != kind)])
    deposed, *others = cluster.members
    for attempt in itertools.count():
        stale = f"stale-{attempt}-"
        # Large words: small ones would wait in a leader of ours until the first ones are committed.
        written = cluster.writes_alone(deposed, [f"{stale}{number}".ljust(4096, "x") for number in range(5)])
        if written:
            break
        assert attempt < MAX_ATTEMPTS
    deposed.end()
    for node in others:
        node.start()
    leader = cluster.leader(others)
    cluster.add_words(leader, "instead-", 20)
    if snapshot:
        cluster.forget(others, written, "forgotten-")
    deposed.start()
    applied = cluster.check_logs()
    assert not any(data.startswith(stale.encode()) for _, data in applied.values())
    assert snapshot == (b"instead-0" not in {data for _, data in deposed.applied_commands().values()})


@each_small_cluster
def test_members_come_and_go_by_raftadmin_of_both_kinds(cluster, kinds, raftadmins):
    cluster.found(kinds.split())
    for kind, run in raftadmins.items():
        leader = cluster.let_lead(cluster.of_kind(kind)[0])

        def raftadmin(leader, *words, run=run):
            cluster.led_by(leader, lambda node: run(node, *words), words[0])

        newcomer = cluster.new_node(KINDS[kind == "go"], f"newcomer-{kind}").start()
        raftadmin(leader, "add_nonvoter", newcomer.id, newcomer.address, "0")
        cluster.members.append(newcomer)
        assert leader.servers()[newcomer.id] == 1
        cluster.add_words(leader, f"nonvoter-{kind}-", 5)
        cluster.check()
        raftadmin(leader, "add_voter", newcomer.id, newcomer.address, "0")
        assert leader.servers()[newcomer.id] == 0
        raftadmin(leader, "demote_voter", newcomer.id, "0")
        assert leader.servers()[newcomer.id] == 1
        raftadmin(leader, "remove_server", newcomer.id, "0")
        assert newcomer.id not in leader.servers()
        cluster.members.remove(newcomer)
        cluster.add_words(leader, f"without-{kind}-", 5)
        raftadmin(leader, "AddVoter", newcomer.id, newcomer.address, "0")
        # A node of HashiCorp's that has seen its own removal has shut its Raft down.
        newcomer.end()
        newcomer.start()
        cluster.members.append(newcomer)
        cluster.check()
        cluster.let_lead(newcomer)
        cluster.add_words(newcomer, f"again-{kind}-", 5)
    cluster.check_logs()


@each_small_cluster
@pytest.mark.parametrize("kind", KINDS)
def test_a_leader_removes_itself_and_comes_back_under_a_new_id(cluster, kinds, kind):
    cluster.found(kinds.split())
    leader = cluster.let_lead(cluster.of_kind(kind)[0])
    with cluster.hammered("removed-") as hammer:
        cluster.removes_itself(leader)
        successor = cluster.leader()
        assert leader.id not in successor.servers()
        hammer.goes_on()
    leader.end()
    newcomer = cluster.new_node(kind, f"{leader.id}-again").start()
    cluster.join(newcomer)
    cluster.let_lead(newcomer)
    cluster.add_words(newcomer, "came-back-", 5)
    cluster.check_logs()


@each_small_cluster
def test_leaders_of_both_kinds_verify_bar_and_snapshot(cluster, kinds):
    cluster.found(kinds.split())
    for kind in KINDS:
        leader = cluster.let_lead(cluster.of_kind(kind)[0])
        cluster.add_words(leader, f"{kind}-snapshot-", 5)
        cluster.led_by(leader, lambda node: node.operate("VerifyLeader"), "VerifyLeader")
        index = cluster.led_by(leader, lambda node: node.operate("Barrier"), "Barrier")
        assert leader.applied() >= index > 0
        cluster.settle()
        for node in cluster.members:
            node.operate("Snapshot")
        cluster.settle()
        for node in cluster.members:
            assert int(node.stats()["last_snapshot_index"]) >= index - 1
    for node in cluster.members:
        node.end()
        node.start()
    cluster.check_logs()
