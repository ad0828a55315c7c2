"""The one format of the journal's files: numbered blocks, each with a checksum.

    file  = block* | entry* | u32 identity | u32 number of blocks | u32 version | "MEJOURNL"
    entry = u64 offset | u32 size | u32 CRC-32C

Rules of this file.  A file is written once, under a temporary name.  A checksum covers the block, its number, the
number of blocks, the file's name and the identity of the journal, so no block is taken for another one.
"""

import errno
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from struct import Struct
from typing import Final

from google_crc32c import extend

from matchengine.errors import CorruptionError
from matchengine.replication.storage.files import (
    FileSystem,
    NotRegularError,
    publish,
    reading,
    temporary_path,
    write_all,
)

VERSION: Final = 1
_MAGIC: Final = b"MEJOURNL"
_TRAILER: Final = Struct("<III8s")
_ENTRY: Final = Struct("<QII")
#: identity, number, number of blocks
_PLACE: Final = Struct("<III")
#: This many files are asked for the identity.
_WITNESSES: Final = 9
#: Blocks are written together up to this size.
_WRITE_BYTES: Final = 4 * 2**20
#: Errors that are about the file, unlike a lack of descriptors or of memory.
_LOST: Final = (errno.ENOENT, errno.EIO, errno.EBADMSG)


class DamageError(CorruptionError):
    """The file ``name`` of the journal is gone, or cannot be trusted."""

    def __init__(self, text: str = "", name: str = "") -> None:
        super().__init__(text)
        self.name = name


class BlockFile:
    """A file that is open for reading; ValueError for bytes that were not written so."""

    def __init__(self, fs: FileSystem, handle: int, name: str) -> None:
        self._fs, self._handle, self._name = fs, handle, name.encode()
        self.size = fs.size(handle)
        identity, count, version, magic = _TRAILER.unpack(self._read(self.size - _TRAILER.size, _TRAILER.size))
        if magic != _MAGIC:
            raise ValueError("it does not end as a file of the journal")
        if version != VERSION:
            raise ValueError(f"it has the format version {version}, and this program reads {VERSION}")
        self.identity: int = identity
        self.count: int = count

    def block(self, number: int) -> bytes:
        """One block."""
        return self.blocks(number, 1)[0]

    def blocks(self, first: int, count: int) -> list[bytes]:
        """Consecutive blocks."""
        if first + count > self.count:
            raise ValueError(f"it has no block {first + count - 1}")
        if not count:
            return []
        at = self.size - _TRAILER.size - (self.count - first) * _ENTRY.size
        entries = [*_ENTRY.iter_unpack(self._read(at, count * _ENTRY.size))]
        start = entries[0][0]
        data, found = self._read(start, entries[-1][0] + entries[-1][1] - start), []
        at = 0
        for number, (offset, size, checksum) in enumerate(entries, first):
            if offset != start + at or at + size > len(data):
                raise ValueError(f"block {number} is not between its neighbours")
            found.append(data[at : at + size])
            at += size
            if extend(extend(0, found[-1]), self._name + _PLACE.pack(self.identity, number, self.count)) != checksum:
                raise ValueError(f"block {number} does not match its checksum")
        return found

    def _read(self, offset: int, size: int) -> bytes:
        if (
            0 <= offset <= offset + size <= self.size
            and len(data := self._fs.pread(self._handle, size, offset)) == size
        ):
            return data
        raise ValueError(f"it has no {size} bytes at offset {offset}")


class JournalDirectory:
    """The files of a journal at ``path``.

    They have one identity, so that a file of another journal is noticed.  It is the checksum of the first block that
    was ever written, which has an exchange time.
    """

    def __init__(self, fs: FileSystem, path: Path) -> None:
        self.fs, self.path = fs, path
        self._identity: int | None = None

    def recognize(self, names: Sequence[str]) -> None:
        """Take the identity that most of these files have."""
        found = Counter[int]()
        for name in names[:: len(names) // _WITNESSES + 1]:
            with suppress(DamageError), self.open(name) as file:
                file.block(0)
                found[file.identity] += 1
        self._identity = max(found, key=found.__getitem__, default=None)

    def write(self, name: str, blocks: Iterable[bytes]) -> int:
        """Write a file, durably, and return its size; raises OSError."""
        fs, temporary = self.fs, temporary_path(self.path / name)
        handle, size = fs.create(temporary), 0
        try:
            for piece in self._pieces(blocks, name.encode()):
                write_all(fs, handle, piece, size)
                size += len(piece)
            fs.fsync(handle)
        except BaseException:
            # On a full disk, the log needs the room.
            with suppress(OSError):
                fs.unlink(temporary)
            raise
        finally:
            fs.close(handle)
        publish(fs, temporary, self.path / name)
        return size

    @contextmanager
    def open(self, name: str) -> Iterator[BlockFile]:
        """The file.  A ValueError of the body, which decodes its blocks, becomes a DamageError too."""
        path = self.path / name
        try:
            with reading(self.fs, path) as handle:
                file = BlockFile(self.fs, handle, name)
                if self._identity not in (None, file.identity):
                    raise ValueError("it is a file of another journal")
                yield file
        except ValueError as error:
            raise DamageError(f"{path}: {error}", name) from error
        except OSError as error:
            if error.errno not in _LOST and not isinstance(error, NotRegularError):
                raise
            raise DamageError(f"{path}: {error.strerror}", name) from error

    def remove(self, names: Iterable[str]) -> None:
        """Remove files, durably."""
        is_changed = False
        for name in names:
            with suppress(FileNotFoundError):
                self.fs.unlink(self.path / name)
            is_changed = True
        if is_changed:
            self.fs.fsync_dir(self.path)

    def _pieces(self, blocks: Iterable[bytes], name: bytes) -> Iterator[bytes]:
        entries, waiting, offset, written = [], [], 0, 0
        for block in blocks:
            entries.append((offset, len(block), extend(0, block)))
            waiting.append(block)
            offset += len(block)
            if offset - written >= _WRITE_BYTES:
                yield b"".join(waiting)
                waiting, written = [], offset
        if self._identity is None:
            self._identity = entries[0][2]
        for number, (offset, size, checksum) in enumerate(entries):
            place = _PLACE.pack(self._identity, number, len(entries))
            waiting.append(_ENTRY.pack(offset, size, extend(checksum, name + place)))
        yield b"".join((*waiting, _TRAILER.pack(self._identity, len(entries), VERSION, _MAGIC)))
