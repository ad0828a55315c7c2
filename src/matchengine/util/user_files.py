"""Open the files that users write or download, in whichever encoding and compression they were saved.

Rules of this file.  The content decides the form of a file, never its name.  Every failure is a ValueError; the
functions that take a path begin its text with that path.
"""

import bz2
import codecs
import contextlib
import gzip
import io
import json
import lzma
import os
import tomllib
import zipfile
import zlib
from collections.abc import Callable, Iterable, Iterator
from compression import zstd
from types import ModuleType
from typing import IO, Any, Final, override

import lz4.frame

#: Limit on a file that is read into memory as a whole.
MAX_BYTES = 2 * 1024 * 1024 * 1024
#: Limit on a file of settings or a key; a million characters fit in every encoding.
MAX_TEXT_BYTES: Final = 8 * 1024 * 1024
_PIECE_BYTES: Final = 1024 * 1024
#: By the first bytes of a file.
_FORMATS: Final[dict[bytes, ModuleType]] = {
    b"\x1f\x8b": gzip,
    b"\xfd7zXZ\0": lzma,
    b"BZh": bz2,
    b"\x04\x22\x4d\x18": lz4.frame,
    b"\x28\xb5\x2f\xfd": zstd,
    # A frame that readers skip, with which pzstd begins its files.
    b"\x50\x2a\x4d\x18": zstd,
}
#: The readers of bzip2 and xz take a damaged later stream for junk, and silently drop it with all that follows.  So
#: every file gets this last stream, which must arrive.
_END: Final = b"\0the end\0"
_ZIP: Final = b"PK\x03\x04"
_MAX_MAGIC_BYTES: Final = max(map(len, _FORMATS))


def expand_home(path: str | os.PathLike[str]) -> str:
    """The path with the home directory in the place of a leading ``~``, unless it exists as it is written.

    A node whose data is in a directory with the name ``~`` must not start without it.
    """
    return os.fspath(path) if os.path.lexists(path) else os.path.expanduser(path)


def read_toml(path: str | os.PathLike[str]) -> dict[str, Any]:
    """The settings in a TOML file."""
    text = read_text(path)
    try:
        return tomllib.loads(text)
    except (ValueError, RecursionError) as error:
        raise ValueError(f"{path}: not TOML: {error}") from error


def read_text(path: str | os.PathLike[str], max_bytes: int = MAX_TEXT_BYTES) -> str:
    r"""The text of a file, whose lines end with ``\n``; see :func:`read_bytes` and :func:`decode_text`."""
    data = read_bytes(path, max_bytes)
    with _named(path):
        return decode_text(data).replace("\r\n", "\n").replace("\r", "\n")


def read_bytes(path: str | os.PathLike[str], max_bytes: int | None = None) -> bytes:
    """The content of a file, unpacked from gzip, bzip2, xz, LZ4, Zstandard or zip.  ``~`` is the home directory.

    Reading and unpacking stop soon after ``max_bytes``, by default ``MAX_BYTES``.
    """
    limit = max_bytes or MAX_BYTES
    with _named(path), open(expand_home(path), "rb") as file, contextlib.ExitStack() as stack:
        # A pipe cannot go back to its first bytes.
        packed = io.BytesIO(_bounded(file.read, limit))
        return _bounded(_unpacking(packed, stack), limit)


def is_packed(data: bytes) -> bool:
    """Whether the bytes begin as a file that :func:`read_bytes` unpacks."""
    return data.startswith((_ZIP, *_FORMATS))


class UnpackedFile(contextlib.ExitStack):
    """A regular file of any size, which is unpacked like :func:`read_bytes` while it is read.  Use it in ``with``."""

    def __init__(self, path: str | os.PathLike[str]) -> None:
        super().__init__()
        self._path = path
        with _named(path), contextlib.ExitStack() as stack:
            self._packed = stack.enter_context(open(expand_home(path), "rb"))
            self.packed_bytes = os.fstat(self._packed.fileno()).st_size
            self._read = _unpacking(self._packed, stack)
            self.push(stack.pop_all())

    @property
    def position(self) -> int:
        """How many of the ``packed_bytes`` have been read."""
        return self._packed.tell()

    def read(self, size: int) -> bytes:
        """The next ``size`` bytes of the content, or fewer at its end."""
        with _named(self._path):
            return self._read(size)


def decode_text(data: bytes) -> str:
    """The text in UTF-8, UTF-16 or UTF-32, without a byte order mark.  An error names the line, but no file."""
    return "".join(decode_pieces([data]))


def decode_pieces(pieces: Iterable[bytes]) -> Iterator[str]:
    """As :func:`decode_text`, piece by piece.  The first four bytes, which tell the encoding, must be in one piece."""
    decoder = None
    line = 1
    try:
        for piece in pieces:
            decoder = decoder or codecs.getincrementaldecoder(json.detect_encoding(piece))()
            text = decoder.decode(piece)
            line += text.count("\n")
            yield text
        if decoder:
            yield decoder.decode(b"", final=True)
    except UnicodeDecodeError as error:
        line += error.object[: error.start].decode(error.encoding).count("\n")
        byte = error.object[error.start]
        raise ValueError(
            f"line {line}: the byte {byte:#04x} is not {error.encoding.upper()} text; save the file as UTF-8"
        ) from None


@contextlib.contextmanager
def _named(path: str | os.PathLike[str]) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise ValueError(f"{path}: cannot be read: {error.strerror or error}") from error
    # LZ4 raises RuntimeError for damaged data, and so does zip for a password.
    except (EOFError, RuntimeError, lzma.LZMAError, zipfile.BadZipFile, zlib.error, zstd.ZstdError) as error:
        raise ValueError(f"{path}: cannot be read: {error}") from error
    # The header of an xz file may ask for 4 GiB.  Most systems grant that, and provide only the part that is used.
    except MemoryError as error:
        raise ValueError(f"{path}: cannot be read: there is not enough memory to unpack it") from error
    except ValueError as error:
        raise ValueError(f"{path}: {error}") from error


def _bounded(read: Callable[[int], bytes], limit: int) -> bytes:
    """The content, read in pieces: one large read would allocate its full size first."""
    content = bytearray()
    while piece := read(_PIECE_BYTES):
        content += piece
        if len(content) > limit:
            raise ValueError(f"has more than {limit} bytes, the limit for such a file")
    return bytes(content)


def _unpacking(packed: IO[bytes], stack: contextlib.ExitStack) -> Callable[[int], bytes]:
    """The function that reads the content of a file, until ``stack`` is closed."""
    start = packed.read(_MAX_MAGIC_BYTES)
    packed.seek(0)
    if start.startswith(_ZIP):
        archive = stack.enter_context(zipfile.ZipFile(packed))
        return stack.enter_context(archive.open(_only_member(archive))).read
    for magic, library in _FORMATS.items():
        if start.startswith(magic):
            extended = io.BufferedReader(_Extended(packed, _last_stream(library)))
            return _UpToEnd(stack.enter_context(library.open(extended))).read
    return packed.read


def _last_stream(library: ModuleType) -> bytes:
    # By default, the encoder of xz takes 85 MiB however short its input is.
    stream: bytes = lzma.compress(_END, preset=0) if library is lzma else library.compress(_END)
    return stream


def _only_member(archive: zipfile.ZipFile) -> str:
    # The Finder of macOS adds a directory of its own.
    names = [name for name in archive.namelist() if not name.endswith("/") and not name.startswith("__MACOSX/")]
    if len(names) != 1:
        raise ValueError(f"is a zip archive of {len(names)} files; unpack it, or save a workbook as CSV")
    # Of archives that were joined, zipfile sees only the last.
    if min(each.header_offset for each in archive.infolist()):
        raise ValueError("consists of several zip archives; unpack them before you join them")
    return names[0]


class _Extended(io.RawIOBase):
    """The bytes of a file, and then ``extension``."""

    def __init__(self, file: IO[bytes], extension: bytes) -> None:
        self._file = file
        self._extension = io.BytesIO(extension)

    @override
    def readable(self) -> bool:
        return True

    @override
    def readinto(self, buffer: Any) -> int:
        data = self._file.read(len(buffer)) or self._extension.read(len(buffer))
        buffer[: len(data)] = data
        return len(data)


class _UpToEnd:
    """The content of a file without ``_END``, which has to follow it."""

    def __init__(self, file: IO[bytes]) -> None:
        self._file = file
        self._ahead = file.read(len(_END))

    def read(self, size: int) -> bytes:
        piece = self._file.read(size)
        data = self._ahead + piece
        self._ahead = data[len(piece) :]
        if len(piece) < size and self._ahead != _END:
            raise EOFError("a part of the compressed data is damaged")
        return data[: len(piece)]
