"""What stands still is measured and logged once; what only rests or moves slowly is not."""

import logging
from unittest.mock import AsyncMock

import pytest
from msgspec.structs import replace

from matchengine.replication.contracts.backend import EngineStatus
from matchengine.replication.host.progress_watch import ProgressWatch
from matchengine.replication.raft.progress import Mode
from matchengine.replication.raft.status import PeerStatus
from matchengine.replication.raft.types import Configuration, Role

IDLE = EngineStatus(
    id="a",
    role=Role.LEADER,
    term=2,
    leader_id="a",
    leader_address="a:1",
    first_index=1,
    last_index=100,
    last_term=2,
    commit_index=100,
    applied_index=100,
    snapshot_index=0,
    snapshot_term=0,
    configuration=Configuration(),
    configuration_index=1,
    address="a:1",
    fsync_us=2000.0,
    terms_seen=1,
    last_contact_ms=0,
    is_shut_down=False,
)


def follower(match, name="b", *, mode=Mode.REPLICATE, inflight_bytes=0, is_heard=True):
    return PeerStatus(name, match, match + 1, mode, 1, 1, inflight_bytes, 0, 0, is_heard)


class Watched:
    def __init__(self, caplog):
        caplog.set_level(logging.INFO)
        self._caplog = caplog
        self._now_s = 0.0
        self.watch = ProgressWatch(AsyncMock(), lambda: self._now_s)

    def run(self, seconds, **changes):
        """Poll the same status once a second; returns the new lines of the log."""
        self._caplog.clear()
        status = replace(IDLE, **changes)
        for _ in range(seconds):
            self._now_s += 1
            self.watch.poll(status)
        self.stalls = self.watch.stalls(status)
        return self._caplog.messages


@pytest.fixture
def node(caplog):
    return Watched(caplog)


def test_an_idle_time_does_not_count_towards_a_stall(node):
    assert node.run(60, peers=(follower(100),)) == []
    assert node.run(5, last_index=101, peers=(follower(100),)) == []
    assert node.stalls == (64, 4, {})


def test_slow_progress_is_no_stall(node):
    for index in range(10):
        assert node.run(4, commit_index=index, peers=(follower(index),)) == []


def test_commits_that_stop_are_logged_once_for_each_stop(node):
    for commit_index in (70, 80):
        (warning,) = node.run(30, commit_index=commit_index)
        assert warning.startswith(f"node a has committed nothing for 5 s, and {100 - commit_index} entries wait")
        assert node.stalls.commit_s == 29
        assert node.run(1) == ["node a commits again"]


def test_a_deposed_leader_reports_no_recovery(node):
    assert len(node.run(6, commit_index=70, peers=(follower(70),))) == 2
    assert node.run(30, commit_index=70, role=Role.FOLLOWER) == []
    assert node.stalls.commit_s == 0


def test_each_stalled_follower_is_logged_until_it_moves(node):
    assert node.run(30, peers=(follower(40), follower(50, "c"))) == [
        "follower b makes no progress: it has acknowledged nothing for 5 s, and lacks 60 entries",
        "follower c makes no progress: it has acknowledged nothing for 5 s, and lacks 50 entries",
    ]
    assert node.run(1, peers=(follower(41), follower(50, "c"))) == ["follower b makes progress again"]
    assert [*node.stalls.followers] == ["c"]


def test_a_new_leader_does_not_say_that_a_dead_follower_lacks_the_whole_log(node):
    dead = follower(0, mode=Mode.PROBE, is_heard=False)
    assert node.run(30, peers=(dead,)) == ["follower b makes no progress: it has acknowledged nothing for 5 s"]


def test_a_follower_is_only_slow_for_as_long_as_a_slow_link_needs_for_its_append(node):
    receiving = (follower(40, inflight_bytes=2**20),)
    (slow,) = node.run(17, peers=receiving)
    assert slow.startswith("follower b is slow") and "1048576 bytes" in slow
    (stuck,) = node.run(1, peers=receiving)
    assert stuck.startswith("follower b makes no progress")
    assert node.stalls.followers["b"].sending_bytes == 0


@pytest.mark.parametrize("transfer", [{"mode": Mode.SNAPSHOT}, {"inflight_bytes": 2**23}])
@pytest.mark.parametrize(("is_heard", "words"), [(True, "is slow"), (False, "makes no progress")])
def test_a_transfer_explains_the_wait_only_if_the_follower_answers(node, transfer, is_heard, words):
    (warning,) = node.run(60, peers=(follower(40, is_heard=is_heard, **transfer),))
    assert warning.startswith(f"follower b {words}")


def test_a_disk_is_logged_if_it_stays_slow(node):
    assert node.run(3, fsync_us=300_000.0) + node.run(1) == []
    (warning,) = node.run(30, fsync_us=300_000.0)
    assert warning.startswith("node a: a sync of the log takes 300 ms; check its disk")
    assert node.run(30) == ["node a: a sync of the log takes 2 ms again"]


def test_the_earlier_commit_index_is_five_seconds_old(node):
    node.run(5)
    assert node.watch.earlier_commit_index == 0
    node.run(5, last_index=200, commit_index=200)
    assert node.watch.earlier_commit_index == 100
    node.run(1, last_index=200, commit_index=200)
    assert node.watch.earlier_commit_index == 200
