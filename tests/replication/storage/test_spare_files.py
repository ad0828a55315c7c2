"""The storage can open files while something else has taken all descriptors of the process."""

import os
import resource

import pytest

from matchengine.replication.storage.files import SpareFiles


@pytest.fixture
def take_all():
    """Takes every descriptor that is free; returns how many those were."""
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    taken = []

    def take():
        before = len(taken)
        with pytest.raises(OSError, match="Too many open files"):
            while True:
                taken.append(os.open(os.devnull, os.O_RDONLY))
        return len(taken) - before

    highest = max(int(name) for name in os.listdir("/proc/self/fd"))
    resource.setrlimit(resource.RLIMIT_NOFILE, (highest + 30, limits[1]))
    yield take
    for handle in taken:
        os.close(handle)
    resource.setrlimit(resource.RLIMIT_NOFILE, limits)


def test_files_are_opened_while_all_descriptors_are_taken(take_all, tmp_path):
    files = SpareFiles(3)
    files.close(files.open(tmp_path / "first", os.O_CREAT | os.O_WRONLY))
    assert take_all()
    for _ in range(10):  # each gives its descriptor back
        handles = [files.open(tmp_path / name, os.O_CREAT | os.O_WRONLY) for name in ("a", "b", "c")]
        with pytest.raises(OSError, match="Too many open files"):
            files.open(tmp_path / "d", os.O_CREAT | os.O_WRONLY)
        for handle in handles:
            files.close(handle)
        assert take_all() == 0


def test_a_missing_file_costs_no_spare(take_all, tmp_path):
    files = SpareFiles(1)
    with pytest.raises(FileNotFoundError):
        files.open(tmp_path / "none", os.O_RDONLY)
    take_all()
    with pytest.raises(FileNotFoundError):
        files.open(tmp_path / "none", os.O_RDONLY)
    files.close(files.open(tmp_path, os.O_RDONLY))
