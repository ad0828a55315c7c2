"""The format of a backup file: a JSON header line, the state machine's snapshot, and a SHA-256 of all that.

In format 2, the machine's own files follow the snapshot as a tar archive.  ``docs/specifications/files.md`` describes
the format.

Rules of this file.  A backup is written and read in one pass, so it can go through a pipe.  The checksum is written
last, and only if all went well.  Nothing from a backup may be kept before the checksum has been compared.
"""

import hashlib
import os
import re
import sys
import tarfile
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from tempfile import mkstemp
from typing import BinaryIO, Final, cast

import msgspec

from matchengine.errors import RefusedError, StorageError
from matchengine.replication.machines.shapes import Description
from matchengine.replication.storage.files import (
    TEMPORARY_SUFFIX,
    FileSystem,
    OsFileSystem,
    make_directory,
    publish,
    write_all,
)
from matchengine.replication.storage.scratch_files import file_system_for
from matchengine.util import system
from matchengine.util.decoded_types import prepared

FORMAT: Final = "matchengine backup 1"
FORMAT_WITH_FILES: Final = "matchengine backup 2"
#: The path that stands for standard input or output.
STANDARD_STREAM: Final = Path("-")
DIGEST_BYTES: Final = hashlib.sha256().digest_size
#: The header line's size limit: enough for any reasonable member list and a description of the state machine's classes.
_MAX_LINE_BYTES: Final = 64 * 1024
MAX_CLASSES_BYTES: Final = 48 * 1024
_READ_BYTES: Final = 1024 * 1024
_FILE_NAME: Final = re.compile(r"\w[\w.-]*", re.ASCII)


class BackupHeader(msgspec.Struct, frozen=True, kw_only=True):
    """The first line of a backup: which node's state the file holds, and as of which log entry.

    ``state_hash`` (hexadecimal) is empty if the state machine has none, ``time`` is ISO 8601 in UTC, ``level`` the
    cluster's feature level, and ``members`` the ids of its nodes.  Only format 2 has ``state_bytes``.  ``classes``
    describes the fields of a :class:`matchengine.Machine`; it is absent if it would exceed ``MAX_CLASSES_BYTES``, if
    the machine reads its snapshots itself, and in backups of 0.4.0 and earlier.
    """

    format: str = FORMAT
    index: int
    term: int
    state_hash: str
    time: str
    level: str
    node: str
    members: tuple[str, ...]
    state_bytes: int | msgspec.UnsetType = msgspec.UNSET
    classes: Description | msgspec.UnsetType = msgspec.UNSET


def backup_chunks(header: BackupHeader, state: Iterable[bytes]) -> Iterator[bytes]:
    """The bytes of a backup file; ``state`` is the machine's snapshot."""
    digest = hashlib.sha256()
    line = msgspec.json.encode(header) + b"\n"
    digest.update(line)
    yield line
    for chunk in state:
        digest.update(chunk)
        yield chunk
    yield digest.digest()


@contextmanager
def adding_files(plain: BinaryIO, file: BinaryIO) -> Iterator[Callable[[str, bytes], None]]:
    """Write a backup in format 2 to ``file``, with the state of ``plain``, a seekable backup in format 1.

    Yields ``add(name, content)``.  If a name is added twice, unpacking keeps the later file.  If the ``with`` block
    fails, the backup gets no checksum.
    """
    digest = hashlib.sha256()

    def write(data: bytes) -> None:
        digest.update(data)
        file.write(data)

    def add(name: str, content: bytes) -> None:
        member = tarfile.TarInfo(name)
        member.size, member.mode = len(content), 0o600
        for data in (member.tobuf(), content, bytes(-member.size % tarfile.BLOCKSIZE)):
            write(data)

    end = plain.seek(0, os.SEEK_END)
    plain.seek(0)
    size = end - len(plain.readline(_MAX_LINE_BYTES)) - DIGEST_BYTES
    plain.seek(0)
    backup = BackupReader(plain, "the state")
    header = msgspec.structs.replace(backup.header, format=FORMAT_WITH_FILES, state_bytes=size)
    write(msgspec.json.encode(header) + b"\n")
    for chunk in backup.state():
        write(chunk)
    yield add
    write(bytes(2 * tarfile.BLOCKSIZE))
    file.write(digest.digest())


def write_backup(path: Path, fill: Callable[[BinaryIO], object]) -> BackupHeader:
    """Call ``fill`` to write a backup to a temporary file, which is renamed to ``path`` once complete and durable.

    Raises RefusedError if ``path`` exists or cannot be created, and StorageError if what was written is not a backup.
    """
    if path.exists():
        raise _name_taken(path)
    try:
        # mkstemp makes the file private: a backup contains session ids, and anyone who knows them could trade in those
        # sessions.  mkstemp also makes the name unique, as another backup to the same path may be in progress.
        descriptor, name = mkstemp(TEMPORARY_SUFFIX, f"{path.name}.", path.parent)
    except OSError as error:
        raise RefusedError(f"{path}: cannot be written: {error.strerror}") from error
    unfinished = Path(name)
    try:
        with os.fdopen(descriptor, "wb") as file:
            fill(file)
            file.flush()
            system.sync_file(file.fileno())
        try:
            header = read_header(unfinished)
        except ValueError as error:
            raise StorageError(str(error)) from error
        _publish_as_new(unfinished, path)
    finally:
        unfinished.unlink(missing_ok=True)
    return header


def _publish_as_new(unfinished: Path, path: Path) -> None:
    # A rename replaces its target, so claim the name first: only one of two backups can create the empty file.
    try:
        path.touch(0o600, exist_ok=False)
    except FileExistsError:
        raise _name_taken(path) from None
    try:
        publish(OsFileSystem(), unfinished, path)
    except BaseException:
        if unfinished.exists():
            path.unlink()
        raise


def _name_taken(path: Path) -> RefusedError:
    return RefusedError(f"{path}: the file exists already; give another name")


# --- reading -------------------------------------------------------------------------------


class BackupReader:
    """Reads the backup in ``file`` once: ``header``, :meth:`state`, :meth:`unpack_files`, and then :meth:`finish`.

    Raises ValueError, with a message that begins with ``name``, unless the file is a complete backup.
    """

    def __init__(self, file: BinaryIO, name: str) -> None:
        self._file, self._name = file, name
        line = file.readline(_MAX_LINE_BYTES)
        self.header = _header_in(name, line)
        self._digest = hashlib.sha256(line)
        #: The newest bytes are held back, because the last ones are the checksum.
        self._tail = file.read(DIGEST_BYTES)
        self._bytes_read = len(line) + len(self._tail)
        self._state_left = self.header.state_bytes

    def read(self, size: int) -> bytes:
        """Read up to ``size`` bytes; ``size`` must be positive.

        At the end of the file, returns ``b""`` if the checksum matches, and otherwise raises ValueError.
        """
        data = self._tail + self._file.read(size)
        data, self._tail = data[:-DIGEST_BYTES], data[-DIGEST_BYTES:]
        self._digest.update(data)
        self._bytes_read += len(data)
        if not data and self._tail != self._digest.digest():
            raise ValueError(
                f"{self._name}: the backup is damaged or incomplete: its SHA-256 does not match; use another backup"
            )
        return data

    def state(self) -> Iterator[bytes]:
        """The unread remainder of the machine's snapshot."""
        if self._state_left is msgspec.UNSET:
            yield from iter(partial(self.read, _READ_BYTES), b"")
            return
        while self._state_left > 0:
            if not (chunk := self.read(min(self._state_left, _READ_BYTES))):
                raise ValueError(f"{self._name}: not a backup: it ends inside the state")
            self._state_left -= len(chunk)
            yield chunk

    def unpack_files(self, directory: Path, on_progress: Callable[[int], object]) -> None:
        """Durably write the files of a backup in format 2 into ``directory``; only their owner can access them.

        ``on_progress`` gets the number of bytes read.  Only plain files with plain names are accepted.
        """
        for _ in self.state():
            pass
        fs = file_system_for(directory)
        make_directory(fs, directory)
        try:
            # In stream mode, tarfile calls only ``read``, so this reader can stand in for a file.
            with tarfile.open(fileobj=cast("BinaryIO", self), mode="r|", bufsize=_READ_BYTES) as archive:
                for member in archive:
                    content = archive.extractfile(member) if member.isreg() else None
                    if content is None or not _FILE_NAME.fullmatch(member.name):
                        raise tarfile.TarError(f"{member.name!r} is not a plain file")
                    _write_file(fs, directory / member.name, iter(partial(content.read, _READ_BYTES), b""))
                    on_progress(self._bytes_read)
        except tarfile.TarError as error:
            raise ValueError(f"{self._name}: not a backup: {error}") from error
        self.finish()
        fs.fsync_dir(directory)

    def finish(self) -> None:
        """Read the rest, and compare the checksum."""
        while self.read(_READ_BYTES):
            pass


@contextmanager
def open_backup(path: Path) -> Iterator[BackupReader]:
    """A reader of the file, or of standard input for ``-``; raises ValueError unless it can read a valid header."""
    with ExitStack() as opened:
        try:
            if path == STANDARD_STREAM:
                backup = BackupReader(sys.stdin.buffer, "standard input")
            else:
                backup = BackupReader(opened.enter_context(path.open("rb")), str(path))
        except OSError as error:
            raise ValueError(f"{path}: cannot be read: {error.strerror}") from error
        yield backup


def read_header(path: Path) -> BackupHeader:
    """Verify a backup's checksum and return its header; raises ValueError, which names the file, if it is invalid."""
    with open_backup(path) as backup:
        try:
            backup.finish()
        except OSError as error:
            raise ValueError(f"{path}: cannot be read: {error.strerror}") from error
        return backup.header


def read_state(path: Path) -> Iterator[bytes]:
    """The machine's snapshot in a backup that :func:`read_header` has verified."""
    with open_backup(path) as backup:
        yield from backup.state()


def unpack_files(path: Path, directory: Path, on_progress: Callable[[int, int], object]) -> None:
    """See :meth:`BackupReader.unpack_files`; ``on_progress`` also gets the size of the backup."""
    with open_backup(path) as backup:
        backup.unpack_files(directory, lambda done: on_progress(done, path.stat().st_size))


def _header_in(name: str, line: bytes) -> BackupHeader:
    try:
        header = msgspec.json.decode(line, type=prepared(BackupHeader))
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
        raise ValueError(f"{name}: not a backup: {error}") from error
    expected = FORMAT if header.state_bytes is msgspec.UNSET else FORMAT_WITH_FILES
    if header.format != expected or min(header.index, header.term) < 1:
        raise ValueError(f"{name}: not a backup that this version reads: its format is {header.format!r}")
    return header


def _write_file(fs: FileSystem, path: Path, chunks: Iterable[bytes]) -> None:
    handle = fs.create(path)
    try:
        for chunk in chunks:
            write_all(fs, handle, chunk, fs.size(handle))
        fs.fsync(handle)
    finally:
        fs.close(handle)
