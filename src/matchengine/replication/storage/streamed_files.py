"""A file system without a disk, for files that are written only to be sent somewhere else."""

# ruff: noqa: ARG002 - the names of the arguments are those of FileSystem

import errno
from collections.abc import Callable
from pathlib import Path

from matchengine.replication.storage.files import FileSystem


def streamed_files(send: Callable[[str, bytes], object]) -> FileSystem:
    """A file system that calls ``send(name, content)`` when a file is renamed, and then forgets the file.

    It holds one unfinished file at a time, in memory.  Its directories look empty, and nothing can be read back.
    """
    return _StreamedFiles(send)


class _StreamedFiles:
    def __init__(self, send: Callable[[str, bytes], object]) -> None:
        self._send = send
        self._pieces: list[bytes] = []

    def create(self, path: Path) -> int:
        self._pieces = []
        return 0

    def size(self, handle: int) -> int:
        return sum(map(len, self._pieces))

    def pwrite(self, handle: int, data: bytes, offset: int) -> int:
        assert offset == self.size(handle), "a streamed file is written from its beginning to its end"
        self._pieces.append(data)
        return len(data)

    def rename(self, source: Path, target: Path) -> None:
        content, self._pieces = b"".join(self._pieces), []
        self._send(target.name, content)

    def open(self, path: Path, *, writable: bool = False) -> int:
        raise OSError(errno.EOPNOTSUPP, "a streamed file cannot be read back", str(path))

    def pread(self, handle: int, size: int, offset: int) -> bytes:
        raise OSError(errno.EOPNOTSUPP, "a streamed file cannot be read back")

    def listdir(self, path: Path) -> list[str]:
        return []

    def exists(self, path: Path) -> bool:
        return False

    def is_same_file(self, handle: int, path: Path) -> bool:
        return False

    def lock(self, handle: int) -> bool:
        return True

    def _do_nothing(self, *_arguments: object, **_options: object) -> None:
        pass

    close = fallocate = fdatasync = fsync = unlink = mkdir = fsync_dir = _do_nothing
