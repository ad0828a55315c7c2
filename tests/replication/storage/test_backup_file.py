"""Backup files: whole ones are read, and no others appear or are taken."""

from io import BytesIO
from unittest.mock import Mock

import pytest

from matchengine.errors import RefusedError, StorageError
from matchengine.replication.storage.backup_file import (
    BackupHeader,
    BackupReader,
    adding_files,
    backup_chunks,
    read_header,
    read_state,
    unpack_files,
    write_backup,
)
from matchengine.util import system

HEADER = BackupHeader(
    index=7, term=2, state_hash="ab", time="2026-12-24T02:00:00+00:00", level="2.2", node="nodeB", members=("nodeA",)
)
STATE = [b"orders", b"", b"x" * 3_000_000]


def written(path, state=STATE):
    return write_backup(path, lambda file: file.writelines(backup_chunks(HEADER, state)))


@pytest.mark.parametrize("state", [STATE, [], [b"short"]])
def test_what_was_written_is_read(tmp_path, state):
    assert written(tmp_path / "x", state) == read_header(tmp_path / "x") == HEADER
    assert b"".join(read_state(tmp_path / "x")) == b"".join(state)


def test_only_its_owner_can_read_it(tmp_path):
    written(tmp_path / "x")
    assert (tmp_path / "x").stat().st_mode & 0o777 == 0o600


def test_any_damage_is_noticed(tmp_path):
    path = tmp_path / "x"
    written(path, [b"some orders"])
    data = path.read_bytes()
    changed = [data[:at] + bytes([data[at] ^ 1]) + data[at + 1 :] for at in range(len(data))]
    for damaged in (*changed, *(data[:end] for end in range(len(data))), data + b"\0"):
        path.write_bytes(damaged)
        with pytest.raises(ValueError, match=str(path)):
            read_header(path)


def test_a_file_that_is_overwritten_meanwhile_ends(tmp_path):
    path = tmp_path / "x"
    written(path)
    state = read_state(path)
    next(state)
    path.write_bytes(b"")
    with pytest.raises(ValueError, match="damaged or incomplete"):
        [next(state) for _ in range(4)]


def test_a_file_of_another_format_is_named(tmp_path):
    path = tmp_path / "x"
    path.write_bytes(b"MESNAPSH")
    with pytest.raises(ValueError, match="not a backup"):
        read_header(path)
    with pytest.raises(ValueError, match="cannot be read: No such file"):
        read_header(tmp_path / "missing")


def test_a_file_is_never_replaced(tmp_path):
    (tmp_path / "x").write_bytes(b"older")
    with pytest.raises(RefusedError, match="exists already"):
        written(tmp_path / "x")
    assert (tmp_path / "x").read_bytes() == b"older"


def test_a_backup_that_fails_does_not_disturb_another_to_the_same_path(tmp_path):
    def fill(file):
        with pytest.raises(StorageError, match="damaged or incomplete"):
            write_backup(tmp_path / "x", lambda other: other.write(b"".join(backup_chunks(HEADER, STATE))[:-1]))
        file.writelines(backup_chunks(HEADER, STATE))

    assert write_backup(tmp_path / "x", fill) == HEADER


def test_the_sooner_of_two_backups_to_one_path_stays(tmp_path):
    def fill(file):
        written(tmp_path / "x", [b"sooner"])
        file.writelines(backup_chunks(HEADER, STATE))

    with pytest.raises(RefusedError, match="exists already"):
        write_backup(tmp_path / "x", fill)
    assert b"".join(read_state(tmp_path / "x")) == b"sooner"
    assert len(list(tmp_path.iterdir())) == 1


def test_a_backup_is_refused_while_another_is_being_renamed_to_its_path(tmp_path, monkeypatch):
    def rename_slowly(source, target):
        monkeypatch.undo()
        with pytest.raises(RefusedError, match="exists already"):
            written(target)
        system.rename(source, target)

    monkeypatch.setattr(system, "rename", rename_slowly)
    written(tmp_path / "x", [b"sooner"])
    assert [b"".join(read_state(path)) for path in tmp_path.iterdir()] == [b"sooner"]


def test_a_rename_that_fails_leaves_nothing(tmp_path, monkeypatch):
    monkeypatch.setattr(system, "rename", Mock(side_effect=OSError("the disk has failed")))
    with pytest.raises(OSError, match="the disk has failed"):
        written(tmp_path / "x")
    assert not list(tmp_path.iterdir())


def test_a_directory_that_is_missing_is_named(tmp_path):
    with pytest.raises(RefusedError, match="missing/x: cannot be written: No such file"):
        written(tmp_path / "missing" / "x")


def test_an_unfinished_backup_leaves_nothing(tmp_path):
    def fail(file):
        file.write(b"{")
        raise RefusedError("the node has stopped")

    with pytest.raises(RefusedError, match="stopped"):
        write_backup(tmp_path / "x", fail)
    with pytest.raises(StorageError, match="damaged or incomplete"):
        write_backup(tmp_path / "x", lambda file: file.write(next(backup_chunks(HEADER, STATE))))
    assert not list(tmp_path.iterdir())


def with_journal(tmp_path, files, state=STATE):
    def fill(file):
        with adding_files(BytesIO(b"".join(backup_chunks(HEADER, state))), file) as add:
            for name, data in files.items():
                add(name, data)

    return write_backup(tmp_path / "x", fill)


@pytest.mark.parametrize("files", [{}, {"empty": b"", "1-2.segment": b"y" * 2_000_001, "block": bytes(512)}])
def test_files_come_back_beside_the_state(tmp_path, files):
    assert with_journal(tmp_path, files).format == "matchengine backup 2"
    assert b"".join(read_state(tmp_path / "x")) == b"".join(STATE)
    steps = []
    unpack_files(tmp_path / "x", tmp_path / "out", lambda done, total: steps.append(done / total))
    assert {each.name: each.read_bytes() for each in (tmp_path / "out").iterdir()} == files
    assert all(each.stat().st_mode & 0o777 == 0o600 for each in (tmp_path / "out").iterdir())
    assert len(steps) == len(files) and steps == sorted(steps)


def test_a_backup_that_is_read_in_one_pass_is_refused_wherever_it_is_cut_or_changed(tmp_path):
    with_journal(tmp_path, {"1-2.segment": b"trades"}, [b"some orders"])
    data = (tmp_path / "x").read_bytes()
    places = [*range(0, len(data), 29), len(data) - 32, len(data) - 1]
    changed = [data[:at] + bytes([data[at] ^ 1]) + data[at + 1 :] for at in places]
    for damaged in (*changed, *(data[:end] for end in places)):
        with pytest.raises(ValueError, match=r"^the pipe: "):
            BackupReader(BytesIO(damaged), "the pipe").unpack_files(tmp_path / "out", int)


def test_a_backup_whose_files_did_not_all_come_has_no_checksum():
    output = BytesIO()
    with pytest.raises(RefusedError), adding_files(BytesIO(b"".join(backup_chunks(HEADER, []))), output):
        raise RefusedError("no node gives its journal")
    with pytest.raises(ValueError, match="damaged or incomplete"):
        BackupReader(BytesIO(output.getvalue()), "the pipe").finish()


def test_a_file_without_a_plain_name_is_refused(tmp_path):
    with_journal(tmp_path, {"..up": b"x"})
    with pytest.raises(ValueError, match=r"not a backup: '\.\.up' is not a plain file"):
        unpack_files(tmp_path / "x", tmp_path / "out", print)
    assert not list((tmp_path / "out").iterdir())
