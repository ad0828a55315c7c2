"""Our nodes, on either backend, beside each version of HashiCorp Raft that raft-grpc-example has pinned, and v1.6.0."""

import itertools
import signal

import pytest
import scenes
from words_cluster import OURS

from tiers import nightly

pytestmark = pytest.mark.ci

#: The module proxy with which this project is built serves only v1.6.0 of these, so CI has that one, with a transport
#: that is nearly as old as that of v1.1.2.
OLD = ("go-1.1.2", "go-1.3.1", "go-1.3.11", "go-1.5.0", "go-1.6.0", "go-1.7.0")


def each_pair(*in_ci):
    """Each old version with each backend; the pairs that are not named run nightly."""
    others = [pair for pair in itertools.product(OLD, OURS) if pair not in in_ci]
    return pytest.mark.parametrize(("old", "ours"), [*in_ci, *nightly(others)])


@each_pair(("go-1.6.0", "py"), ("go-1.6.0", "py-hashicorp"))
def test_ours_is_elected_with_the_vote_of_an_old_version(cluster, old, ours):
    cluster.found([old, ours, old])
    scenes.only_one_can_be_elected(cluster, cluster.of_kind(ours)[0])
    cluster.check_logs()


@each_pair()
def test_an_old_version_is_elected_with_the_vote_of_ours(cluster, old, ours):
    cluster.found([ours, old, ours])
    scenes.only_one_can_be_elected(cluster, cluster.of_kind(old)[0])
    cluster.check_logs()


@each_pair()
def test_two_of_an_old_version_and_one_of_ours(cluster, old, ours):
    """Whichever kind leads may be killed, and the others find a leader, though old ones know no pre-vote."""
    cluster.found([old, ours, old])
    scenes.words_go_through_leaders_of_each_kind(cluster)
    scenes.leadership_goes_back_and_forth(cluster)
    for kind in (old, ours):
        scenes.kill_the_leader(cluster, kind)
    scenes.kill_the_leader(cluster, old, signal.SIGTERM)
    scenes.kill_a_follower(cluster, ours)
    scenes.kill_all(cluster)
    scenes.snapshots_travel_both_ways(cluster)
    cluster.check_logs()


@each_pair()
def test_one_of_an_old_version_and_two_of_ours(cluster, old, ours, raftadmins_of_the_day):
    cluster.found([ours, old, ours])
    scenes.kill_the_leader(cluster, ours)
    scenes.kill_the_leader(cluster, ours, signal.SIGTERM)
    scenes.kill_a_follower(cluster, old)
    scenes.members_come_and_go(cluster, raftadmins_of_the_day)
    cluster.check_logs()


@each_pair(("go-1.6.0", "py"))
def test_a_running_go_cluster_moves_to_ours_and_back(cluster, old, ours):
    """The Go cluster has compacted its log, so our nodes begin with its snapshot."""
    cluster.found([old] * 3)
    cluster.forget(cluster.members, cluster.leader().last(), "before-the-move-")
    scenes.all_members_are_replaced(cluster, ours)
    assert all(int(node.stats()["last_snapshot_index"]) for node in cluster.members)
    scenes.all_members_are_replaced(cluster, old)
    cluster.check_logs()
