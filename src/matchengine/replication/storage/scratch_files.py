"""File systems that skip syncs: one for throwaway data, and one for read-only inspection."""

import errno
from pathlib import Path

from matchengine.replication.storage.files import FileSystem, OsFileSystem
from matchengine.util.scratch import is_scratch


class _UnsyncedFiles(OsFileSystem):
    def fdatasync(self, handle: int) -> None:
        """Do nothing."""

    def fsync(self, handle: int) -> None:
        """Do nothing."""

    def fsync_dir(self, path: Path) -> None:
        """Do nothing."""


class UntouchedFiles(_UnsyncedFiles):
    """The real file system for read-only inspection: it refuses to create files.

    Renames and removals are ignored, so that code which cleans up a directory on opening it changes nothing.
    Creating a directory and writing to an existing file are not prevented.
    """

    def create(self, path: Path) -> int:
        """Raise OSError."""
        raise OSError(errno.EROFS, "the directory is open for reading only", str(path))

    def rename(self, source: Path, target: Path) -> None:
        """Do nothing."""

    def unlink(self, path: Path) -> None:
        """Do nothing."""


def file_system_for(directory: Path) -> FileSystem:
    """The real file system, whose syncs do nothing if ``directory`` holds throwaway data (:mod:`util.scratch`)."""
    return _UnsyncedFiles() if is_scratch(directory) else OsFileSystem()


def keep_scratch(scratch: Path, directory: Path) -> None:
    """Sync everything in the directory ``scratch``, and only then rename it durably to ``directory``."""
    fs = OsFileSystem()
    _sync_tree(fs, scratch)
    fs.rename(scratch, directory)
    fs.fsync_dir(directory.parent)


def _sync_tree(fs: FileSystem, directory: Path) -> None:
    for path in directory.iterdir():
        if path.is_dir():
            _sync_tree(fs, path)
        elif path.is_file():  # HashiCorp Raft's directory also has sockets
            handle = fs.open(path, writable=True)  # Windows cannot sync a file that is open only for reading
            try:
                fs.fsync(handle)
            finally:
                fs.close(handle)
    fs.fsync_dir(directory)
