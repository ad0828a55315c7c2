"""Real files: what the simulated ones cannot show is that the system is asked to make names durable."""

import os
import stat

from matchengine.replication.storage.files import OsFileSystem


def test_the_names_in_a_directory_are_synced(tmp_path, monkeypatch):
    synced = []
    monkeypatch.setattr(os, "fsync", lambda handle: synced.append(os.fstat(handle)))
    OsFileSystem().fsync_dir(tmp_path)
    assert [stat.S_ISDIR(found.st_mode) for found in synced] == [True]
    assert synced[0].st_ino == tmp_path.stat().st_ino
