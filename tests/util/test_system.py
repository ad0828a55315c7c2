"""What ``util/system`` does in place of a call that macOS, or one of its file systems, lacks."""

import errno
import fcntl
import os
import resource

import pytest

from matchengine.util import system


@pytest.fixture
def handle(tmp_path):
    opened = system.open_file(tmp_path / "file", os.O_RDWR | os.O_CREAT)
    yield opened
    os.close(opened)


def as_macos(monkeypatch, error_number):
    """Returns the list of syncs.  A full sync fails with this error, unless it is 0."""
    syncs = []

    def full_sync(_handle, _request):
        syncs.append("full")
        if error_number:
            raise OSError(error_number, os.strerror(error_number))

    monkeypatch.setattr(fcntl, "F_FULLFSYNC", 51, raising=False)
    monkeypatch.setattr(fcntl, "fcntl", full_sync)
    monkeypatch.setattr(os, "fsync", lambda _handle: syncs.append("plain"))
    return syncs


@pytest.mark.parametrize("sync", [system.sync_file, system.sync_data, system.sync_names])
@pytest.mark.parametrize(("error_number", "expected"), [(0, ["full"]), (errno.ENOTSUP, ["full", "plain"])])
def test_macos_empties_the_cache_of_the_drive_where_it_can(sync, error_number, expected, handle, monkeypatch):
    syncs = as_macos(monkeypatch, error_number)
    sync(handle)
    assert syncs == expected


def test_a_full_sync_that_fails_is_not_hidden_by_a_plain_one(handle, monkeypatch):
    syncs = as_macos(monkeypatch, errno.EIO)
    with pytest.raises(OSError) as caught:
        system.sync_file(handle)
    assert caught.value.errno == errno.EIO
    assert syncs == ["full"]


@pytest.mark.parametrize(("before", "after"), [(256, 10_240), (20_000, 20_000)])
def test_macos_gets_more_files_although_it_refuses_its_own_hard_limit(before, after, monkeypatch):
    limits = [(before, resource.RLIM_INFINITY)]

    def set_limit(_resource, wanted):
        if wanted[0] == resource.RLIM_INFINITY:
            raise ValueError("current limit exceeds maximum limit")
        limits.append(wanted)

    monkeypatch.setattr(resource, "getrlimit", lambda _resource: limits[-1])
    monkeypatch.setattr(resource, "setrlimit", set_limit)
    system.allow_files()
    assert system.max_open_files() == after


def test_without_fallocate_a_file_gets_its_blocks_and_keeps_its_bytes(handle, monkeypatch):
    monkeypatch.delattr(os, "posix_fallocate", raising=False)
    system.write_at(handle, b"kept", 0)
    system.allocate(handle, 3_000_000)
    assert system.read_at(handle, 4_000_000, 0) == b"kept".ljust(3_000_000, b"\0")
