"""The file of keys."""

import contextlib
import errno
import json
import os
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from matchengine.errors import RefusedError
from matchengine.gateways.web.server.keys import KeyFile, issue_key, put_key, read_keys, remove_key
from matchengine.gateways.web.server.signatures import ApiKey


def test_a_new_key_is_valid_at_once_and_a_deleted_one_no_more(tmp_path):
    path = tmp_path / "new" / "keys"
    file = KeyFile(path)
    assert file.find("any") is None
    first, second = issue_key(path, 7), issue_key(path, 8)
    assert file.find(first.key) == first
    assert file.find(second.key).account == 8
    assert len({first.key, first.secret, second.key, second.secret}) == 4
    path.unlink()
    assert file.find(first.key) is None


def test_a_secret_or_public_key_is_shared_only_between_accounts(tmp_path):
    file = KeyFile(tmp_path / "keys")
    keys = [ApiKey("a", "own", 1), ApiKey("b", "own", 1, "bot"), ApiKey("c", "both", 1), ApiKey("d", "both", 2)]
    keys += [ApiKey("e", "", 1, public_key="X"), ApiKey("f", "", 2, public_key="X"), ApiKey("g", "", 3, public_key="Y")]
    for key in keys:
        put_key(file.path, key)
    assert [key.key for key in keys if file.is_shared(file.find(key.key))] == ["c", "d", "e", "f"]


def test_only_the_owner_can_read_the_secrets(tmp_path):
    path = tmp_path / "keys"
    issue_key(path, 7)
    assert path.stat().st_mode & 0o777 == 0o600
    os.chmod(path, 0o640)
    with pytest.raises(RefusedError, match="chmod 600"):
        read_keys(path)


def test_a_file_is_read_again_when_its_mode_is_right(tmp_path, caplog):
    path = tmp_path / "keys"
    key = issue_key(path, 7)
    os.chmod(path, 0o640)
    file = KeyFile(path)
    assert file.find(key.key) is None
    assert "chmod 600" in caplog.text
    os.chmod(path, 0o600)
    assert file.find(key.key) == key


def test_a_damaged_file_leaves_the_keys_as_they_were(tmp_path, caplog):
    path = tmp_path / "keys"
    key = issue_key(path, 7)
    file = KeyFile(path)
    assert file.find(key.key)
    path.write_text("[{}]")
    with pytest.raises(RefusedError, match="not a file of keys"):
        read_keys(path)
    assert file.find(key.key) == key
    assert "keys are not read again" in caplog.text


def test_keys_that_are_issued_at_the_same_time_are_all_kept(tmp_path, monkeypatch):
    both_have_read = threading.Barrier(2)

    def read(path):
        found = read_keys(path)
        # If they take turns, the first one waits here alone.
        with contextlib.suppress(threading.BrokenBarrierError):
            both_have_read.wait(0.1)
        return found

    monkeypatch.setattr("matchengine.gateways.web.server.keys.read_keys", read)
    with ThreadPoolExecutor(2) as threads:
        issued = [*threads.map(lambda account: issue_key(tmp_path / "keys", account), (7, 8))]
    assert {key.key for key in read_keys(tmp_path / "keys")} == {key.key for key in issued}


@pytest.mark.synced
def test_a_full_disk_leaves_the_keys_as_they_were_and_no_other_file(tmp_path, monkeypatch):
    path = tmp_path / "keys"
    key = issue_key(path, 7)

    def fail(_handle):
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr("os.fsync", fail)
    with pytest.raises(OSError, match="No space"):
        issue_key(path, 8)
    assert read_keys(path) == [key]
    assert [*tmp_path.iterdir()] == [path]


@pytest.mark.synced
def test_new_and_revoked_keys_survive_a_loss_of_power(tmp_path, monkeypatch):
    path, synced = tmp_path / "new" / "keys", []
    monkeypatch.setattr(os, "fsync", lambda handle: synced.append((os.fstat(handle).st_ino, len(read_keys(path)))))
    key = issue_key(path, 7)
    above, directory = tmp_path.stat().st_ino, path.parent.stat().st_ino
    assert synced == [(above, 0), (path.stat().st_ino, 0), (directory, 1)]
    remove_key(path, key.key)
    assert synced[3:5] == [(path.with_suffix(".revoked").stat().st_ino, 1), (directory, 1)]
    assert synced[5:] == [(path.stat().st_ino, 1), (directory, 0)], "the content before the rename, the name after it"


@pytest.mark.parametrize("call", ["os.stat", "os.fstat"])
def test_a_key_that_is_revoked_during_a_failure_is_refused_after_it(tmp_path, monkeypatch, caplog, call):
    def fail(*_file, **_options):
        raise OSError(errno.ESTALE, "Stale file handle")

    file = KeyFile(tmp_path / "keys")
    key = issue_key(file.path, 7)
    assert file.find(key.key)
    remove_key(file.path, key.key)
    with monkeypatch.context() as patch:
        patch.setattr(call, fail)
        assert file.find(key.key) == file.find(key.key) == key
    assert (file.find(key.key), caplog.text.count("Stale file handle")) == (None, 1)


def test_a_link_leads_to_the_file_that_is_changed(tmp_path):
    path, link = tmp_path / "keys", tmp_path / "link"
    old = issue_key(path, 7)
    link.symlink_to(path)
    remove_key(link, old.key)
    assert [issue_key(link, 8)] == read_keys(path)


def test_the_file_keeps_its_owner(tmp_path, monkeypatch):
    path, owners = tmp_path / "keys", []
    key = issue_key(path, 7)
    monkeypatch.setattr("os.fchown", lambda _handle, user, _group: owners.append(user))
    remove_key(path, key.key)
    assert owners == [path.stat().st_uid]


FIRST_FORMAT = '[{"key": "k", "secret": "s", "account": 7}]'


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_file_without_a_version_opens_and_gets_one_with_the_next_change(tmp_path, encoding):
    path = tmp_path / "keys"
    path.touch(0o600)
    path.write_text(FIRST_FORMAT, encoding)
    (old,) = read_keys(path)
    assert (old.key, old.secret, old.account, old.trader) == ("k", "s", 7, "")
    assert path.read_text(encoding) == FIRST_FORMAT
    new = issue_key(path, 8, "alice")
    assert json.loads(path.read_bytes())[0] == {"version": 3, **json.loads(FIRST_FORMAT)[0]}
    assert (read_keys(path), new.trader) == ([old, new], "alice")


def test_a_given_key_is_put_once_with_only_the_fields_of_its_kind(tmp_path):
    path = tmp_path / "keys"
    keys = [ApiKey("a", account=7, trader="alice", public_key="PEM"), ApiKey("b", "secret", operator="teacher")]
    assert [put_key(path, key) for key in (ApiKey("a", "replaced", 8), *keys, *keys)] == [True] * 3 + [False] * 2
    assert read_keys(path) == keys
    assert [(each.pop("version"), *each) for each in json.loads(path.read_bytes())] == [
        (3, "key", "public_key", "grant"),
        (3, "key", "secret", "operator"),
    ]


@pytest.mark.parametrize(
    ("key", "rule"),
    [
        (ApiKey("a b", "secret"), "visible ASCII"),
        (ApiKey("a"), "either a secret or a public key"),
        (ApiKey("a", "secret", 7, operator="teacher"), "neither an account nor a trader"),
        (ApiKey("a", "secret", operator="a teacher"), "letters, digits"),
    ],
)
def test_a_key_that_could_not_work_is_not_put(tmp_path, key, rule):
    with pytest.raises(ValueError, match=rule):
        put_key(tmp_path / "keys", key)


def test_a_file_of_a_newer_version_is_refused_and_not_replaced(tmp_path):
    path, newer = tmp_path / "keys", '[{"version": 4, "key": {"k": "in another form"}}]'
    path.touch(0o600)
    path.write_text(newer)
    with pytest.raises(RefusedError, match="keys: format version 4 is newer than 3"):
        issue_key(path, 7)
    assert path.read_text() == newer


def test_root_may_lend_a_read_only_file_to_a_group(tmp_path):
    if os.geteuid():
        pytest.skip("only root can make such a file")
    path = tmp_path / "keys.json"
    path.write_text("[]")
    path.chmod(0o440)
    assert read_keys(path) == []
    os.chown(path, 1, 0)
    with pytest.raises(RefusedError, match="others may read"):
        read_keys(path)


@pytest.mark.parametrize(
    ("field", "cause"),
    [
        ('"secret": ""', "has no secret, or a blank one"),
        ('"secret": " \\n"', "has no secret, or a blank one"),
        ('"secret": "", "public_key": ""', "has no secret, or a blank one"),
        ('"secret": "s", "note": ' + "[" * 5_000_000 + "]" * 5_000_000, "nested too deeply"),
    ],
    ids=["empty", "blank", "both empty", "deep"],
)
def test_a_bad_record_is_refused_and_opens_no_door(tmp_path, field, cause):
    path = tmp_path / "keys"
    path.touch(0o600)
    path.write_text(f'[{{"key": "k", "account": 1, {field}}}]')
    with pytest.raises(RefusedError, match=cause):
        read_keys(path)
    assert KeyFile(path).find("k") is None


def test_a_huge_file_is_refused_unread(tmp_path):
    path = tmp_path / "keys"
    path.touch(0o600)
    os.truncate(path, 6 * 2**30)
    with pytest.raises(RefusedError, match="more than 512 MiB"):
        read_keys(path)
