"""The bytes of a backup file: a line of JSON about it, the state machine's snapshot, and a SHA-256 of all this.

In format 2, files of the machine's own follow the snapshot, as a tar archive.
``docs/files.md`` describes the format.  Nothing in a file is to be used before :func:`read_header` has returned: it
reads the whole file and compares the checksum.
"""

from __future__ import annotations

import hashlib
import os
import re
import tarfile
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import chain
from pathlib import Path
from tempfile import mkstemp
from typing import BinaryIO, Final

import msgspec

from matchengine.errors import RefusedError, StorageError
from matchengine.replication.storage.files import TEMPORARY_SUFFIX, OsFileSystem, make_directory, publish, write_all

FORMAT: Final = "matchengine backup 1"
FORMAT_WITH_FILES: Final = "matchengine backup 2"
DIGEST_BYTES: Final = hashlib.sha256().digest_size
#: The most members that a cluster may reasonably have fit in a line of this length.
_MAX_LINE_BYTES: Final = 64 * 1024
_READ_BYTES: Final = 1024 * 1024
_FILE_NAME: Final = re.compile(r"\w[\w.-]*", re.ASCII)


class BackupHeader(msgspec.Struct, frozen=True, kw_only=True):
    """What the first line says: whose state the file has, and as of which entry of the log.

    ``state_hash`` (hexadecimal) is empty if the state machine has none, ``time`` is ISO 8601 in UTC, ``level`` the
    cluster's feature level, and ``members`` the ids of its nodes.  Only format 2 has ``state_bytes``.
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


def write_backup(path: Path, fill: Callable[[BinaryIO], object]) -> BackupHeader:
    """Have ``fill`` write a backup to a new file, which appears as ``path`` when it is complete and on the disk.

    Raises RefusedError if ``path`` exists or cannot be written, and StorageError if what was written is not a backup.
    """
    _require_new(path)
    try:
        # Only this user may read it: it has the ids of open sessions, with which anyone could trade in them.  The name
        # is its own, because another backup to the same path may be in progress.
        descriptor, name = mkstemp(TEMPORARY_SUFFIX, f"{path.name}.", path.parent)
    except OSError as error:
        raise RefusedError(f"{path}: cannot be written: {error.strerror}") from error
    unfinished = Path(name)
    try:
        with os.fdopen(descriptor, "wb") as file:
            fill(file)
            file.flush()
            os.fsync(file.fileno())
        try:
            header = read_header(unfinished)
        except ValueError as error:
            raise StorageError(str(error)) from error
        _require_new(path)
        publish(OsFileSystem(), unfinished, path)
    finally:
        unfinished.unlink(missing_ok=True)
    return header


def _require_new(path: Path) -> None:
    if path.exists():
        raise RefusedError(f"{path}: the file exists already; give another name")


def read_header(path: Path) -> BackupHeader:
    """The first line of a backup file, whose checksum holds; raises ValueError, which names the file, for any other."""
    try:
        with path.open("rb") as file:
            line = file.readline(_MAX_LINE_BYTES)
            header = _header_in(path, line)
            digest, tail = hashlib.sha256(line), b""
            while chunk := file.read(_READ_BYTES):
                tail += chunk
                digest.update(tail[:-DIGEST_BYTES])
                tail = tail[-DIGEST_BYTES:]
    except OSError as error:
        raise ValueError(f"{path}: cannot be read: {error.strerror}") from error
    if tail != digest.digest():
        raise ValueError(f"{path}: the file is damaged or incomplete: its SHA-256 does not match; use another backup")
    return header


def read_state(path: Path) -> Iterator[bytes]:
    """The machine's snapshot in a file for which :func:`read_header` has returned.

    Raises ValueError if the file has become shorter since.
    """
    with path.open("rb") as file:
        yield from _chunks(path, file, _seek_state(path, file))


def _seek_state(path: Path, file: BinaryIO) -> int:
    """Read the first line; returns the size of the snapshot behind it."""
    size = _header_in(path, file.readline(_MAX_LINE_BYTES)).state_bytes
    return path.stat().st_size - DIGEST_BYTES - file.tell() if size is msgspec.UNSET else size


def _chunks(path: Path, file: BinaryIO, left: int) -> Iterator[bytes]:
    while left > 0:
        chunk = file.read(min(left, _READ_BYTES))
        if not chunk:
            raise ValueError(f"{path}: the file became shorter while it was read; use another backup")
        left -= len(chunk)
        yield chunk


def _header_in(path: Path, line: bytes) -> BackupHeader:
    try:
        header = msgspec.json.decode(line, type=BackupHeader)
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
        raise ValueError(f"{path}: not a backup: {error}") from error
    expected = FORMAT if header.state_bytes is msgspec.UNSET else FORMAT_WITH_FILES
    if header.format != expected or min(header.index, header.term) < 1:
        raise ValueError(f"{path}: not a backup that this version reads: its format is {header.format!r}")
    return header


# --- files of the machine ------------------------------------------------------------------


def with_files(path: Path, files: Sequence[Path]) -> Iterator[bytes]:
    """The bytes of a backup in format 2, with the state in the backup ``path`` and with ``files``."""
    header = read_header(path)
    with path.open("rb") as file:
        size = _seek_state(path, file)
    header = msgspec.structs.replace(header, format=FORMAT_WITH_FILES, state_bytes=size)
    return backup_chunks(header, chain(read_state(path), *map(_archived, files), [bytes(2 * tarfile.BLOCKSIZE)]))


def _archived(path: Path) -> Iterator[bytes]:
    member = tarfile.TarInfo(path.name)
    member.size, member.mode = path.stat().st_size, 0o600
    yield member.tobuf()
    with path.open("rb") as file:
        yield from _chunks(path, file, member.size)
    yield bytes(-member.size % tarfile.BLOCKSIZE)


def unpack_files(path: Path, directory: Path, on_progress: Callable[[int, int], object]) -> None:
    """Write the files of a checked backup in format 2 into ``directory``, durably and for this user only.

    ``on_progress`` gets the bytes that are done, and those of the backup.  Raises ValueError for anything but plain
    files with plain names.
    """
    fs, size = OsFileSystem(), path.stat().st_size
    make_directory(fs, directory)
    try:
        with path.open("rb") as file:
            file.seek(_seek_state(path, file), os.SEEK_CUR)
            with tarfile.open(fileobj=file, mode="r:") as archive:
                for member in archive:
                    if not (member.isreg() and _FILE_NAME.fullmatch(member.name)):
                        raise tarfile.TarError(f"{member.name!r} is not a plain file")
                    file.seek(member.offset_data)
                    _write_file(fs, directory / member.name, _chunks(path, file, member.size))
                    on_progress(file.tell(), size)
    except tarfile.TarError as error:
        raise ValueError(f"{path}: not a backup: {error}") from error
    fs.fsync_dir(directory)


def _write_file(fs: OsFileSystem, path: Path, chunks: Iterable[bytes]) -> None:
    handle = fs.create(path)
    try:
        for chunk in chunks:
            write_all(fs, handle, chunk, fs.size(handle))
        fs.fsync(handle)
    finally:
        fs.close(handle)
