"""A running node finds each lost file and writes it again from memory, and never takes its own changes for a loss."""

import errno
import itertools
import random
import threading
from pathlib import Path

import pytest

from matchengine.errors import DataDirInUseError, RefusedError, StorageError
from matchengine.replication.backends.native.watched_storage import WatchedStorage
from matchengine.replication.raft.ready import Write
from matchengine.replication.raft.types import Configuration, Entry, HardState, SnapshotMeta
from matchengine.replication.storage.data_dir import DataDir
from matchengine.replication.storage.repair import RepairableStorage
from matchengine.replication.storage.storage import open_storage
from matchengine.testing.simulated_files import PowerLoss, SimulatedFileSystem, no_fault

ROOT = Path("/data/a")


class Node:
    """Writes as a replica does, and knows what it has acknowledged.  A segment holds six of its entries."""

    def __init__(self, fs, root=ROOT):
        self.fs = fs
        self.storage = open_storage(root, "a", segment_bytes=2048, fs=fs)
        self.wants_snapshot = False
        self.watched = WatchedStorage(
            "a", self.storage.data_dir, RepairableStorage(self.storage, self.storage.restore(), self.ask)
        )
        self.watch = self.watched.watch
        self.entries = []
        self.covered = 0
        self.vote(1)

    def ask(self):
        self.wants_snapshot = True

    def write(self, **parts):
        self.watched.perform([Write(0, **parts)])

    def vote(self, term):
        self.write(hard_state=HardState(term, "b"))
        self.state = HardState(term, "b")

    def append(self, count):
        for _ in range(count):
            index = len(self.entries) + 1
            entry = Entry(index, self.state.term, data=b"%d" % index + b"x" * 230)
            self.write(entries=(entry,))
            self.entries.append(entry)

    def truncate(self, index):
        self.write(truncate_from=index)
        del self.entries[index - 1 :]

    def snapshot(self, index, state=b"state"):
        sink = self.storage.snapshots.create(SnapshotMeta(index, self.entries[index - 1].term, Configuration()))
        sink.write(state)
        meta = sink.commit()
        self.covered = index
        return meta

    def compact(self, index):
        self.snapshot(index)
        self.write(compact_to=index)

    def install(self, index):
        self.entries += [Entry(each, self.state.term) for each in range(len(self.entries) + 1, index + 1)]
        self.write(reset=self.snapshot(index))

    def mend(self):
        """Two rounds of the watch, and the snapshot that it asks for in between."""
        self.watch.check()
        if self.wants_snapshot:
            self.wants_snapshot = False
            self.snapshot(self.covered)
        self.watch.check()

    def require_all_after_power_loss(self, seed=0):
        fs = self.fs.copy()
        fs.lose_power(random.Random(seed))
        restored = open_storage(ROOT, "a", fs=fs).restore()
        assert restored.hard_state == self.state
        assert restored.snapshot.index == self.covered
        assert [entry for entry in restored.entries if entry.index > self.covered] == self.entries[self.covered :]

    def paths(self, pattern):
        return [path for path, _ in self.fs.files() if path.match(pattern)]


@pytest.fixture
def node():
    """Entries 7 to 27 in four segments; the first begins before the snapshot's end, 9."""
    node = Node(SimulatedFileSystem())
    node.append(27)
    node.compact(9)
    assert len(node.paths("*.log")) == 4
    node.watch.check()
    return node


def delete(fs, path):
    fs.remove(path)


def empty(fs, path):
    fs.poke(path, b"")


def halve(fs, path):
    fs.poke(path, fs.peek(path)[: len(fs.peek(path)) // 2])


def replace(fs, path):
    fs.remove(path)
    fs.close(fs.create(path))
    fs.poke(path, b"something else")


def delete_directory(node):
    for directory in (ROOT / "log", ROOT / "snapshots", ROOT):
        node.fs.remove_directory(directory)


def errors(caplog):
    return [record.getMessage() for record in caplog.records if record.levelname == "ERROR"]


FILES = ["*07.log", "*13.log", "*25.log", "*.log", "log-end", "stable", "node.json", "*.snap"]


@pytest.mark.parametrize("harm", [delete, empty, halve, replace])
@pytest.mark.parametrize("pattern", FILES)
def test_a_lost_file_is_named_and_written_again_each_time(node, pattern, harm, caplog):
    for _ in range(2):
        caplog.clear()
        # The repair begins the oldest segment after the snapshot.
        paths = node.paths(pattern) or node.paths("*10.log")
        for path in paths:
            harm(node.fs, path)
        node.append(1)
        node.mend()
        (error,) = errors(caplog)
        assert any(str(path) in error for path in paths)
        assert not node.watch.fault
        node.append(1)
        node.require_all_after_power_loss()


def test_a_deleted_directory_is_written_again_and_locked(node):
    delete_directory(node)
    node.append(7)  # into a new segment, before the watch has noticed
    node.mend()
    assert not node.watch.fault
    node.require_all_after_power_loss()
    with pytest.raises(DataDirInUseError):
        DataDir.open(ROOT, "a", fs=node.fs)


def test_an_older_copy_put_over_the_files_is_undone():
    node = Node(SimulatedFileSystem())
    node.append(14)
    old = {path: node.fs.peek(path) for path, _ in node.fs.files()}
    node.vote(2)
    node.append(13)
    node.compact(20)
    for path, data in old.items():
        node.fs.close(node.fs.create(path))
        node.fs.poke(path, data)
    node.mend()
    node.require_all_after_power_loss()


def test_a_hole_is_found_although_appends_have_made_the_file_long_again(node):
    (path,) = node.paths("*25.log")
    node.fs.poke(path, node.fs.peek(path)[:100].ljust(2048, b"\0"))
    node.append(1)
    node.mend()
    node.require_all_after_power_loss()


def test_a_copy_in_place_of_the_open_segment_is_found_before_the_next_write(node):
    (path,) = node.paths("*25.log")
    data = node.fs.peek(path)
    replace(node.fs, path)
    node.fs.poke(path, data)
    node.mend()
    node.append(1)
    node.require_all_after_power_loss()


@pytest.mark.parametrize(
    "change",
    [
        lambda node: node.truncate(15),
        lambda node: node.compact(26),
        lambda node: node.vote(2),
        lambda node: node.install(40),
        lambda node: [node.snapshot(index) for index in (10, 11, 12)],
    ],
    ids=["truncation", "compaction", "vote", "installation", "snapshots"],
)
def test_a_write_that_comes_before_the_check_does_not_stop_the_node(node, change):
    delete_directory(node)
    change(node)
    node.mend()
    node.append(1)
    node.require_all_after_power_loss()


def test_a_lost_snapshot_fails_the_status_until_it_is_replaced_and_does_not_stop_a_sender(node):
    snapshots = node.storage.snapshots
    meta = snapshots.newest()
    delete(node.fs, *node.paths("*.snap"))
    with pytest.raises(StorageError, match="is gone"):
        snapshots.open(meta)
    node.watch.check()
    assert "matchengine backup" in node.watch.fault
    node.snapshot(9, b"the same state in other bytes")
    node.watch.check()
    assert not node.watch.fault
    assert snapshots.size_of(meta) == len(b"".join(snapshots.open(meta))) != meta.size


def test_a_snapshot_that_is_deleted_before_it_is_finished_fails_alone(node):
    sink = node.storage.snapshots.create(SnapshotMeta(12, 1, Configuration()))
    delete(node.fs, *node.paths("*.tmp"))
    with pytest.raises(RefusedError, match="was deleted"):
        sink.commit()
    node.append(1)
    node.require_all_after_power_loss()


def strike_at(fs, number, strike):
    """Call ``strike`` before the change or sync with this number; returns a list that is empty until then."""
    calls, struck = itertools.count(), []

    def fault(_operation, _path):
        if next(calls) == number:
            struck.append(number)
            strike()

    fs.fault = fault
    return struck


def interrupted_repairs(strike):
    """A node for each call of a repair, at which ``strike(node)`` has happened."""
    for number in itertools.count():
        node = Node(SimulatedFileSystem())
        node.append(20)
        node.compact(9)
        delete_directory(node)
        struck = strike_at(node.fs, number, lambda node=node: strike(node))
        try:
            node.watch.check()
        except PowerLoss:
            assert struck
        node.fs.fault = no_fault
        if not struck:
            assert number > 30
            return
        yield node


def fail(_node):
    raise OSError(errno.EIO, "the disk fails")


@pytest.mark.parametrize("strike", [fail, delete_directory])
def test_a_repair_that_fails_or_meets_a_second_loss_is_repeated(strike):
    for node in interrupted_repairs(strike):
        assert "matchengine backup" in node.watch.fault
        node.append(1)
        node.mend()
        assert not node.watch.fault
        node.require_all_after_power_loss()


@pytest.mark.parametrize("pattern", ["*07.log", "*25.log", "*.log", "[ls]*[de]"])
def test_after_a_crash_in_a_repair_the_node_has_everything_or_refuses_to_start(pattern):
    def crash():
        raise PowerLoss

    starts = 0
    for number in itertools.count():
        node = Node(SimulatedFileSystem())
        node.append(27)
        node.compact(9)
        for path in node.paths(pattern):
            delete(node.fs, path)
        strike_at(node.fs, number, crash)
        try:
            node.watch.check()
            break
        except PowerLoss:
            pass
        for seed in range(4):
            try:
                node.require_all_after_power_loss(seed)
                starts += 1
            except StorageError as error:
                assert "under a new id" in str(error)  # noqa: PT017 - either outcome is right
    assert starts


def test_a_full_disk_is_reported_once_with_the_remedy_and_the_node_goes_on(node, caplog):
    def full(operation, _path):
        if operation == "fallocate":
            raise OSError(errno.ENOSPC, "No space left on device")

    for path in node.paths("*.log"):
        delete(node.fs, path)
    node.fs.fault = full
    node.mend()
    assert "No space left" in node.watch.fault
    assert "matchengine backup" in node.watch.fault
    assert sum(node.watch.fault in error for error in errors(caplog)) == 1
    assert not node.paths("*.tmp")
    node.append(1)
    node.compact(20)
    node.fs.fault = no_fault
    node.mend()
    assert not node.watch.fault
    node.require_all_after_power_loss()


@pytest.mark.parametrize(("other", "is_running"), [("a", True), ("b", False)])
def test_a_directory_that_another_node_has_taken_is_left_alone(node, other, is_running):
    delete_directory(node)
    storage = open_storage(ROOT, other, segment_bytes=2048, fs=node.fs)
    if not is_running:
        storage.close()
    before = {path: node.fs.peek(path) for path, _ in node.fs.files()}
    node.mend()
    assert "another" in node.watch.fault
    assert {path: node.fs.peek(path) for path, _ in node.fs.files()} == before


def work(node, chance):
    last = len(node.entries)
    step = chance.randrange(6)
    if step == 0 and last > node.covered:
        node.vote(node.state.term + 1)
        node.truncate(chance.randint(node.covered + 1, last))
    elif step == 1 and last > node.covered:
        node.compact(chance.randint(node.covered + 1, last))
    elif step == 2:
        node.install(last + 3)
    else:
        node.append(chance.randint(1, 9))


@pytest.mark.parametrize("seed", range(5))
def test_the_copy_in_memory_follows_every_kind_of_write(node, seed):
    chance = random.Random(seed)
    for _ in range(30):
        work(node, chance)
        for path in node.paths("*.log"):
            if chance.random() < 0.5:
                chance.choice((delete, halve))(node.fs, path)
        node.mend()
        node.require_all_after_power_loss()


def test_checks_beside_the_nodes_own_changes_raise_no_alarm(tmp_path, caplog):
    node, chance, is_done = Node(None, tmp_path / "a"), random.Random(1), threading.Event()

    def check():
        while not is_done.is_set():
            node.watch.check()

    checker = threading.Thread(target=check)
    checker.start()
    try:
        for _ in range(60):
            work(node, chance)
    finally:
        is_done.set()
        checker.join()
        node.storage.close()
    assert not errors(caplog)
    assert not node.watch.fault
    assert not node.wants_snapshot
