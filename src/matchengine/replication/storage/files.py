"""The interface between storage and the operating system, with a reserve of file descriptors.

The log, the stable store, the snapshots and the data directory access the disk only through a :class:`FileSystem`, so
that a simulator can record calls, lose data or inject errors.  The exception is ``data_dir.is_used``, which checks the
real disk.  The methods of a file system raise ``OSError``.  A :class:`Fuse` makes the first error fatal for the node.
"""

import errno
import os
import re
import stat
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from itertools import takewhile
from pathlib import Path
from types import TracebackType
from typing import Final, Protocol

from matchengine.errors import StorageError
from matchengine.replication.contracts.storage import REJOIN
from matchengine.util import system
from matchengine.util.durable_files import rename_file
from matchengine.util.locks import Lock

TEMPORARY_SUFFIX = ".tmp"
#: By data directory of a stopping node.  A state machine writes files there too, and knows only the path.
_deletion_checks: Final[dict[Path, Callable[[], bool]]] = {}


class FileSystem(Protocol):
    """System calls on files (named by handles) and directories (named by paths)."""

    def create(self, path: Path) -> int:
        """Create ``path``, or truncate it, for reading and writing by its owner only."""
        ...

    def open(self, path: Path, *, writable: bool = False) -> int:
        """Open an existing file."""
        ...

    def close(self, handle: int) -> None:
        """Release a handle."""
        ...

    def size(self, handle: int) -> int:
        """Length of the file in bytes."""
        ...

    def pread(self, handle: int, size: int, offset: int) -> bytes:
        """Up to ``size`` bytes; fewer only at the end of the file."""
        ...

    def pwrite(self, handle: int, data: bytes, offset: int) -> int:
        """Write ``data`` and return the number of bytes written."""
        ...

    def fallocate(self, handle: int, size: int) -> None:
        """Reserve disk blocks for the first ``size`` bytes; new ones read as zero."""
        ...

    def fdatasync(self, handle: int) -> None:
        """Make the file's bytes durable."""
        ...

    def fsync(self, handle: int) -> None:
        """Make the file's bytes and its inode durable."""
        ...

    def lock(self, handle: int) -> bool:
        """Take the exclusive lock of the file without waiting; returns False if another handle holds it."""
        ...

    def rename(self, source: Path, target: Path) -> None:
        """Replace ``target`` atomically; durable after :meth:`fsync_dir`."""
        ...

    def unlink(self, path: Path) -> None:
        """Remove a file; durable after :meth:`fsync_dir`."""
        ...

    def mkdir(self, path: Path) -> None:
        """Create an owner-only directory, whose parent must exist; durable after :meth:`fsync_dir` of the parent."""
        ...

    def listdir(self, path: Path) -> list[str]:
        """Names in a directory, in any order."""
        ...

    def exists(self, path: Path) -> bool:
        """Whether ``path`` exists."""
        ...

    def is_same_file(self, handle: int, path: Path) -> bool:
        """Whether ``path``, which must exist, still names the file of ``handle``."""
        ...

    def fsync_dir(self, path: Path) -> None:
        """Make the directory's entries durable."""
        ...


class NotRegularError(OSError):
    """The path is not a regular file.  Opening a named pipe, for example, would wait for a writer."""


class OsFileSystem:
    """The real file system."""

    def create(self, path: Path) -> int:
        """See :meth:`FileSystem.create`."""
        return _open(path, os.O_RDWR | os.O_CREAT | os.O_TRUNC)

    def open(self, path: Path, *, writable: bool = False) -> int:
        """See :meth:`FileSystem.open`."""
        return _open(path, os.O_RDWR if writable else os.O_RDONLY)

    def close(self, handle: int) -> None:
        """See :meth:`FileSystem.close`."""
        SPARE_FILES.close(handle)

    def size(self, handle: int) -> int:
        """See :meth:`FileSystem.size`."""
        return os.fstat(handle).st_size

    def pread(self, handle: int, size: int, offset: int) -> bytes:
        """See :meth:`FileSystem.pread`."""
        data = system.read_at(handle, size, offset)
        if len(data) == size or not data:
            return data
        return data + self.pread(handle, size - len(data), offset + len(data))

    def pwrite(self, handle: int, data: bytes, offset: int) -> int:
        """See :meth:`FileSystem.pwrite`."""
        return system.write_at(handle, data, offset)

    def fallocate(self, handle: int, size: int) -> None:
        """See :meth:`FileSystem.fallocate`."""
        system.allocate(handle, size)

    def fdatasync(self, handle: int) -> None:
        """See :meth:`FileSystem.fdatasync`."""
        system.sync_data(handle)

    def fsync(self, handle: int) -> None:
        """See :meth:`FileSystem.fsync`."""
        system.sync_file(handle)

    def lock(self, handle: int) -> bool:
        """See :meth:`FileSystem.lock`."""
        return system.try_lock(handle)

    def rename(self, source: Path, target: Path) -> None:
        """See :meth:`FileSystem.rename`."""
        rename_file(source, target)

    def unlink(self, path: Path) -> None:
        """See :meth:`FileSystem.unlink`."""
        system.remove(path)

    def mkdir(self, path: Path) -> None:
        """See :meth:`FileSystem.mkdir`."""
        os.mkdir(path, 0o700)

    def listdir(self, path: Path) -> list[str]:
        """See :meth:`FileSystem.listdir`."""
        return os.listdir(path)

    def exists(self, path: Path) -> bool:
        """See :meth:`FileSystem.exists`."""
        return os.path.lexists(path)

    def is_same_file(self, handle: int, path: Path) -> bool:
        """See :meth:`FileSystem.is_same_file`."""
        return os.path.samestat(os.fstat(handle), os.stat(path))

    def fsync_dir(self, path: Path) -> None:
        """See :meth:`FileSystem.fsync_dir`."""
        handle = SPARE_FILES.open(path, os.O_RDONLY)
        try:
            system.sync_names(handle)
        finally:
            SPARE_FILES.close(handle)


def _open(path: Path, flags: int) -> int:
    handle = SPARE_FILES.open(path, flags)
    if not stat.S_ISREG(os.fstat(handle).st_mode):
        SPARE_FILES.close(handle)
        raise NotRegularError(errno.EINVAL, "not a regular file", str(path))
    return handle


class Fuse:
    """Makes storage fail-stop: after the first failure, every guarded call raises StorageError.

    After a failed write or sync the state of the pages is unknown, so a retry could acknowledge data that is not on the
    disk.
    """

    def __init__(self) -> None:
        self._blown: StorageError | None = None
        self._on_failure: Callable[[StorageError], None] = lambda _error: None

    def watch(self, on_failure: Callable[[StorageError], None]) -> None:
        """Call ``on_failure`` with the first failure, on the thread that hits it, or now if it has already happened."""
        self._on_failure = on_failure
        if self._blown is not None:
            on_failure(self._blown)

    @property
    def is_blown(self) -> bool:
        """Whether a failure has happened and all guarded calls are refused."""
        return self._blown is not None

    def guard(self, doing: str) -> AbstractContextManager[None]:
        """Guard a ``with`` block, described by ``doing``.  Any error blows the fuse; OSError becomes StorageError."""
        if self._blown is not None:
            raise StorageError(f"storage is disabled after an earlier failure: {self._blown}") from self._blown
        return _Step(self, doing)

    def blow(self, failure: StorageError) -> None:
        """Record the first failure; later ones are ignored."""
        if self._blown is None:
            self._blown = failure
            self._on_failure(failure)


class _Step:
    """A guarded step.  A class, because a generator-based context manager costs more than a small step itself."""

    __slots__ = ("_doing", "_fuse")

    def __init__(self, fuse: Fuse, doing: str) -> None:
        self._fuse = fuse
        self._doing = doing

    def __enter__(self) -> None:
        pass

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if isinstance(error, StorageError):
            self._fuse.blow(error)
        elif isinstance(error, OSError):
            failure = StorageError(f"{self._doing}: {error}; {advice(error)}")
            self._fuse.blow(failure)
            raise failure from error
        elif isinstance(error, Exception):
            self._fuse.blow(StorageError(f"{self._doing}: {error!r}"))


def advice(error: OSError) -> str:
    """What the operator can do about the error."""
    if isinstance(error, NotRegularError | IsADirectoryError | NotADirectoryError):
        return f"move it away and restore the file from a copy, or {REJOIN}"
    if error.errno in (errno.ENOSPC, errno.EDQUOT):
        return "free disk space, then restart the node"
    return "check the disk, then restart the node; if the disk is failing, replace it and join as a new node"


def write_all(fs: FileSystem, handle: int, data: bytes, offset: int) -> None:
    """Write all of ``data``; raises OSError for a short write, which means that the disk is full or failing."""
    written = fs.pwrite(handle, data, offset)
    if written != len(data):
        # A short write carries no error code.  Write the remainder so that the system raises the real one, such as
        # ENOSPC.
        fs.pwrite(handle, data[written:], offset + written)
        raise OSError(errno.EIO, f"short write of {written} instead of {len(data)} bytes at offset {offset}")


def read_file(fs: FileSystem, path: Path, limit: int) -> bytes:
    """The first ``limit`` bytes of the file, or all of it if it is shorter."""
    with reading(fs, path) as handle:
        return fs.pread(handle, min(fs.size(handle), limit), 0)


@contextmanager
def reading(fs: FileSystem, path: Path) -> Iterator[int]:
    """Yield a handle for reading ``path``, and close it at the end of the ``with`` block."""
    handle = fs.open(path)
    try:
        yield handle
    finally:
        fs.close(handle)


def replace_file(fs: FileSystem, path: Path, data: bytes) -> None:
    """Replace the content of ``path`` by ``data`` atomically; durable on return."""
    temporary = temporary_path(path)
    handle = fs.create(temporary)
    try:
        write_all(fs, handle, data, 0)
        fs.fsync(handle)
    finally:
        fs.close(handle)
    publish(fs, temporary, path)


def publish(fs: FileSystem, temporary: Path, path: Path) -> None:
    """Rename a finished, synced temporary file to ``path``, and make the rename durable."""
    fs.rename(temporary, path)
    fs.fsync_dir(path.parent)


def make_directory(fs: FileSystem, path: Path) -> None:
    """Create ``path`` and missing parents; durable on return, also if another process created them.

    A process that was killed between creating a directory and syncing it leaves one that a power loss can remove.
    """
    missing = [*takewhile(lambda level: not fs.exists(level), (path, *path.parents))]
    # Sync the parent of the deepest directory that already exists.  If we may not read that parent, none of our
    # processes has created anything in it that needs a sync.
    with suppress(PermissionError):
        fs.fsync_dir((missing[-1].parent if missing else path).parent)
    for level in reversed(missing):
        with suppress(FileExistsError):  # another node may create a common parent at the same time
            fs.mkdir(level)
        fs.fsync_dir(level.parent)


def remake_directory(fs: FileSystem, path: Path) -> None:
    """Create ``path`` again if somebody has deleted it while the node runs; see :func:`forbid_remaking`."""
    if fs.exists(path):
        return
    for level in (path, *path.parents):
        is_deleted = _deletion_checks.get(level)
        if is_deleted is not None and is_deleted():
            raise FileNotFoundError(errno.ENOENT, "the directory was deleted while the node is stopping", str(level))
    make_directory(fs, path)


def forbid_remaking(directory: Path, is_deleted: Callable[[], bool]) -> None:
    """Make :func:`remake_directory` raise OSError for ``directory`` and all below it, whenever ``is_deleted()``."""
    _deletion_checks[directory] = is_deleted


def allow_remaking(directory: Path) -> None:
    """End the effect of :func:`forbid_remaking`."""
    _deletion_checks.pop(directory, None)


def temporary_path(path: Path) -> Path:
    """The name under which the file ``path`` is written before it is renamed."""
    return path.with_name(path.name + TEMPORARY_SUFFIX)


def open_directory(fs: FileSystem, path: Path, own_name: re.Pattern[str]) -> None:
    """Create ``path`` if necessary, remove leftover temporary files, and sync the directory.

    A killed process may have renamed or removed files without syncing the directory.  New data must not depend on
    changes that a power loss could still revert.  ``own_name`` matches the names of our finished files, so that other
    programs' temporary files are left alone.
    """
    make_directory(fs, path)
    for name in fs.listdir(path):
        if name.endswith(TEMPORARY_SUFFIX) and own_name.fullmatch(name.removesuffix(TEMPORARY_SUFFIX)):
            fs.unlink(path / name)
    fs.fsync_dir(path)


# --- spare files ---------------------------------------------------------------------------
# Client connections can use up all of a process's file descriptors.  A node that cannot open its next file stops, so
# without a reserve, anyone who can connect could stop a cluster.

_COUNT: Final = 16


class SpareFiles:
    """A thread-safe reserve of file descriptors, so that storage can open files when the process has run out.

    Each spare is an open ``/dev/null``, which is closed when a descriptor is needed.  While the reserve is short,
    closing a file turns its descriptor into a spare atomically (``dup2``), so that no connection can take it in
    between.
    """

    def __init__(self, count: int = _COUNT) -> None:
        self._count = count
        self._null = -1
        self._spares: list[int] = []
        self._lock = Lock()

    def open(self, path: Path, flags: int) -> int:
        """See :func:`system.open_file`."""
        self._prepare()
        while True:
            try:
                return system.open_file(path, flags)
            except OSError as error:
                if error.errno not in (errno.EMFILE, errno.ENFILE) or not self._give_up_one():
                    raise

    def close(self, handle: int) -> None:
        """See :func:`os.close`."""
        with self._lock:
            if len(self._spares) < self._count:
                os.dup2(self._null, handle, inheritable=False)
                self._spares.append(handle)
            else:
                os.close(handle)

    def _prepare(self) -> None:
        if self._null < 0:
            with self._lock:
                if self._null < 0:
                    null = os.open(os.devnull, os.O_RDWR)
                    self._spares = [os.dup(null) for _ in range(self._count)]
                    self._null = null

    def _give_up_one(self) -> bool:
        with self._lock:
            if not self._spares:
                return False
            os.close(self._spares.pop())
            return True


#: The reserve for this process.
SPARE_FILES: Final = SpareFiles()
