"""A machine's own files are durable before its snapshot counts, and no entry waits for them."""

from test_interruptible import Room, Stepper

from matchengine.errors import StorageError
from matchengine.replication.contracts.keeper import Keeper, keeper_of
from matchengine.replication.raft.types import Configuration, Entry, EntryType, HardState, Restored, Server
from matchengine.replication.replica.recovery import recover
from matchengine.replication.sessions import SessionMachine


class Notebook(Keeper):
    """Notes its calls, and its jobs when they run."""

    is_overfull = False

    def __init__(self):
        self.told, self.written, self.error = [], [], None

    def _job(self, *call):
        def write():
            if self.error:
                raise self.error
            self.written.append(call)

        self.told.append(call)
        return write

    def resume(self, index):
        return self._job("resume", index)

    def passed(self, index):
        return self._job("passed", index)

    def seal(self, index, committed):
        return self._job("seal", index, committed)


def kept_room(monkeypatch):
    monkeypatch.setattr(Stepper, "keeper", Notebook(), raising=False)
    return Room(), Stepper.keeper


def test_entries_do_not_wait_for_the_files_but_a_snapshot_does(monkeypatch):
    room, keeper = kept_room(monkeypatch)
    room.put(1, b"")
    room.room.snapshotter.take(lambda _: None)
    work, done = room.work.pop()
    done(work())
    room.put(2, b"")
    assert room.room.applied == 2 and not keeper.written and room.snapshots.newest() is None
    seen, create = [], room.snapshots.create
    monkeypatch.setattr(room.snapshots, "create", lambda meta: seen.extend(keeper.written) or create(meta))
    room.works()
    assert seen == [("resume", 0), ("passed", 1), ("seal", 1, 1)]
    assert [meta.index for meta in room.taken] == [1]


def test_a_failed_write_stops_the_node_and_leaves_no_snapshot(monkeypatch):
    room, keeper = kept_room(monkeypatch)
    room.put(1, b"")
    room.works()
    keeper.error = StorageError("no space left")
    room.room.snapshotter.take(lambda _: None)
    room.works()
    assert room.errors == [keeper.error] and room.snapshots.newest() is None
    room.put(2, b"")
    room.works()
    assert room.errors == [keeper.error] * 2


def test_entries_and_snapshots_wait_for_a_keeper_that_is_overfull(monkeypatch):
    room, keeper = kept_room(monkeypatch)
    room.put(1, b"")
    keeper.is_overfull = True
    room.put(2, b"")
    room.room.snapshotter.take(lambda _: None)
    assert room.room.applied == 1 and not room.asked and not room.work
    keeper.is_overfull = False
    room.works()
    room.turns()
    assert room.room.applied == 2 and len(room.taken) == 1


def test_the_keeper_is_not_called_within_an_entry(monkeypatch):
    room, keeper = kept_room(monkeypatch)
    room.put(1, b"", b"3a")
    assert room.room.applied == 1 and keeper.told == [("resume", 0)]
    room.turns()
    assert keeper.told == [("resume", 0), ("passed", 2)]


def test_a_restore_names_its_index(monkeypatch):
    room, keeper = kept_room(monkeypatch)
    room.put(1, b"", b"")
    room.room.snapshotter.take(lambda _: None)
    room.works()
    room.room.restore(room.taken[0])
    room.works()
    assert keeper.written[-1] == ("resume", 2)


def test_a_recovery_says_which_entries_were_not_committed(monkeypatch):
    room, keeper = kept_room(monkeypatch)
    entries = (Entry(1, 1, EntryType.NOOP, b""), Entry(2, 1, EntryType.COMMAND, b""))
    members = Configuration((Server("a", "127.0.0.1:1"),))
    recover(Restored(HardState(1), None, entries), members, SessionMachine(room.machine), room.snapshots)
    assert keeper.written == [("resume", 0), ("passed", 2), ("seal", 2, 0)]


def test_a_field_of_that_name_is_no_keeper(monkeypatch):
    monkeypatch.setattr(Stepper, "keeper", "Yashin", raising=False)
    assert keeper_of(Stepper()).passed(1) is None
