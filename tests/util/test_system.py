"""What ``util/system`` does in place of a call that macOS or a file system lacks, and how much memory it finds."""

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


GIB = 2**30
#: What version 1 of the control groups shows for a group without a limit.
UNLIMITED = 9_223_372_036_854_771_712
SERVICE_V1 = "5:cpu:/other\n4:memory:/slice/node\n0::/\n"


@pytest.mark.parametrize(
    ("memberships", "files", "expected_gib"),
    [
        pytest.param(None, {}, 8, id="macOS"),
        pytest.param("0::/\n", {"memory.max": GIB}, 1, id="container of version 2"),
        pytest.param("0::/\n", {"memory.max": "max"}, 8, id="container without a limit"),
        pytest.param("0::/\n", {"memory.max": 16 * GIB}, 8, id="limit above the computer's memory"),
        pytest.param("0::/a:b/c\n", {"a:b/memory.max": 3 * GIB, "a:b/c/memory.max": 2 * GIB}, 2, id="own group"),
        pytest.param("0::/a/b\n", {"a/memory.max": 3 * GIB, "a/b/memory.max": "max"}, 3, id="group above"),
        pytest.param("0::/a\n", {"b/memory.max": GIB, "a/b/memory.max": GIB}, 8, id="other groups"),
        pytest.param("4:memory:/docker/1f\n", {"memory/memory.limit_in_bytes": GIB}, 1, id="container of version 1"),
        pytest.param(SERVICE_V1, {"memory/slice/node/memory.limit_in_bytes": 2 * GIB}, 2, id="service of version 1"),
        pytest.param(SERVICE_V1, {"memory/slice/node/memory.limit_in_bytes": UNLIMITED}, 8, id="unlimited service"),
        pytest.param(SERVICE_V1, {"memory/other/memory.limit_in_bytes": GIB}, 8, id="group of another controller"),
    ],
)
def test_a_process_has_the_memory_of_its_computer_or_its_lowest_limit(
    memberships, files, expected_gib, tmp_path, monkeypatch
):
    monkeypatch.setattr(os, "sysconf", {"SC_PAGE_SIZE": 4096, "SC_PHYS_PAGES": 8 * GIB // 4096}.__getitem__)
    monkeypatch.setattr(system.posix, "_OWN_CGROUPS", tmp_path / "memberships")
    monkeypatch.setattr(system.posix, "_CGROUP_MOUNTS", tmp_path)
    if memberships is not None:
        (tmp_path / "memberships").write_text(memberships)
    for name, limit in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(f"{limit}\n")
    assert system.max_memory_bytes() == expected_gib * GIB
