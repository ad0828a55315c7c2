"""The first node of a new cluster, out of a backup: what it has, and which files, ids and directories are refused."""

import pytest

from matchengine.errors import DataDirError, NewerVersionError
from matchengine.replication.config import NodeConfig
from matchengine.replication.contracts.levels import CLUSTER_IDENTITY, Levels
from matchengine.replication.raft.types import Configuration, Entry, Server
from matchengine.replication.sessions import (
    SessionMachine,
    SessionStatus,
    command_envelope,
    open_envelope,
    raise_levels_envelope,
)
from matchengine.replication.storage.backup_file import BackupHeader, backup_chunks, write_backup
from matchengine.replication.storage.storage import open_storage
from restored_backups import restore_backup

OLD_IDENTITY = 7


class Total:
    """Adds numbers up."""

    def __init__(self):
        self.total = 0

    def apply(self, entries):
        self.total += sum(int(entry.data) for entry in entries)
        return [b"%d" % self.total] * len(entries)

    def snapshot(self):
        return iter([b"%d" % self.total])

    def restore(self, chunks):
        self.total = int(b"".join(chunks))

    def state_hash(self):
        return b"%d" % self.total


@pytest.fixture
def backed_up(tmp_path):
    """Writes a backup of a total of 5 in two sessions, at entry 4; arguments change the header."""

    def write(level=2, **changes):
        machine = SessionMachine(Total())
        entries = [
            raise_levels_envelope(Levels(level, 0), OLD_IDENTITY),
            open_envelope("a", 11),
            open_envelope("b", 12),
        ]
        first = 11 if level else 2  # below level 1, the id of a session is the index of its entry
        entries.append(command_envelope(first, 1, 0, b"5"))
        machine.apply([Entry(index, 1, data=data) for index, data in enumerate(entries, 1)])
        fields = {
            "index": 4,
            "term": 3,
            "state_hash": machine.state_hash().hex(),
            "time": "",
            "level": "",
            "node": "a",
            "members": ("a", "b"),
            **changes,
        }
        path = tmp_path / "backup"
        write_backup(path, lambda file: file.writelines(backup_chunks(BackupHeader(**fields), machine.snapshot())))
        return path

    return write


def config(tmp_path, node_id="c"):
    return NodeConfig(node_id, "127.0.0.1:7", tmp_path / "directory")


def restored(tmp_path):
    """What the next start of the node finds."""
    storage = open_storage(tmp_path / "directory", "c")
    found = storage.restore()
    machine = SessionMachine(Total())
    machine.restore(storage.snapshots.open(found.snapshot))
    storage.close()
    return found, machine


@pytest.mark.parametrize("level", [0, 2])
def test_the_new_node_is_alone_with_the_state_and_without_sessions(tmp_path, backed_up, level):
    assert restore_backup(backed_up(level), config(tmp_path), SessionMachine(Total())).sessions == 2
    found, machine = restored(tmp_path)
    assert (machine.inner.total, len(machine), machine.levels) == (5, 0, Levels(CLUSTER_IDENTITY, 0))
    assert found.snapshot.configuration == Configuration((Server("c", "127.0.0.1:7"),))
    assert (found.snapshot.index, found.hard_state.term, found.entries) == (4, 3, ())


@pytest.mark.parametrize("level", [0, 3, CLUSTER_IDENTITY])
def test_each_restore_makes_a_cluster_with_an_identity_of_its_own(tmp_path, backed_up, level):
    path = backed_up(level)
    done = [restore_backup(path, config(home), SessionMachine(Total())) for home in (tmp_path, tmp_path / "again")]
    assert restored(tmp_path)[1].cluster_id == done[0].cluster_id
    assert len({done[0].cluster_id, done[1].cluster_id, f"{OLD_IDENTITY:016x}", ""}) == 4


def test_a_client_of_the_old_cluster_is_told_that_its_session_was_closed(tmp_path, backed_up):
    restore_backup(backed_up(), config(tmp_path), SessionMachine(Total()))
    assert restored(tmp_path)[1].standing(11) is SessionStatus.ENDED_BY_OPERATOR


def test_an_id_of_the_old_cluster_is_refused(tmp_path, backed_up):
    with pytest.raises(ValueError, match="id: 'b' was a member"):
        restore_backup(backed_up(), config(tmp_path, "b"), SessionMachine(Total()))
    assert not (tmp_path / "directory").exists()


def test_a_state_with_another_hash_is_refused(tmp_path, backed_up):
    with pytest.raises(ValueError, match="the state has the hash 35, not 36"):
        restore_backup(backed_up(state_hash="36"), config(tmp_path), SessionMachine(Total()))
    assert not (tmp_path / "directory").exists()


def test_the_state_of_a_newer_program_is_refused(tmp_path, backed_up, monkeypatch):
    path, machine = backed_up(), SessionMachine(Total())
    monkeypatch.setattr(machine, "newest_levels", Levels(1, 0))
    with pytest.raises(NewerVersionError, match="start this node with the newer version"):
        restore_backup(path, config(tmp_path), machine)


def test_a_directory_in_use_is_refused(tmp_path, backed_up):
    path = backed_up()
    restore_backup(path, config(tmp_path), SessionMachine(Total()))
    with pytest.raises(DataDirError, match="already holds a node's state"):
        restore_backup(path, config(tmp_path), SessionMachine(Total()))
