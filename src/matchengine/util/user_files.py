"""Open the files that users write or download, in whichever encoding and compression they were saved.

Rules of this file.  The content decides the form of a file, never its name.  Every failure is a ValueError; the
functions that take a path begin its text with that path.
"""

import bz2
import contextlib
import gzip
import io
import json
import lzma
import os
import tomllib
import zipfile
import zlib
from collections.abc import Iterator
from compression import zstd
from types import ModuleType
from typing import IO, Any, Final

import lz4.frame

#: Limit on a file in memory; a trading day of a busy stock has about 100 MiB.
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
}
#: The readers of bzip2 and xz take a damaged later stream for junk, and silently drop it with all that follows.  So
#: every file gets this last stream, which must arrive.
_END: Final = b"\0the end\0"
_ZIP: Final = b"PK\x03\x04"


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
    with _named(path), open(expand_home(path), "rb") as file:
        return _unpacked(_bounded(file, limit), limit)


def decode_text(data: bytes) -> str:
    """The text in UTF-8, UTF-16 or UTF-32, without a byte order mark.  An error names the line, but no file."""
    try:
        return data.decode(json.detect_encoding(data))
    except UnicodeDecodeError as error:
        line = error.object[: error.start].decode(error.encoding).count("\n") + 1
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


def _bounded(file: IO[bytes], limit: int, spare: int = 0) -> bytes:
    """The content, read in pieces: one large read would allocate its full size first."""
    content = bytearray()
    while piece := file.read(_PIECE_BYTES):
        content += piece
        if len(content) > limit + spare:
            raise ValueError(f"has more than {limit} bytes, the limit for such a file")
    return bytes(content)


def _unpacked(data: bytes, limit: int) -> bytes:
    if data.startswith(_ZIP):
        return _from_zip(data, limit)
    for magic, library in _FORMATS.items():
        if data.startswith(magic):
            with library.open(io.BytesIO(data + library.compress(_END))) as file:
                content = _bounded(file, limit, spare=len(_END))
            if not content.endswith(_END):
                raise EOFError("a part of the compressed data is damaged")
            return content.removesuffix(_END)
    return data


def _from_zip(packed: bytes, limit: int) -> bytes:
    with zipfile.ZipFile(io.BytesIO(packed)) as archive:
        # The Finder of macOS adds a directory of its own.
        names = [name for name in archive.namelist() if not name.endswith("/") and not name.startswith("__MACOSX/")]
        if len(names) != 1:
            raise ValueError(f"is a zip archive of {len(names)} files; unpack it, or save a workbook as CSV")
        # Of archives that were joined, zipfile sees only the last.
        if min(each.header_offset for each in archive.infolist()):
            raise ValueError("consists of several zip archives; unpack them before you join them")
        with archive.open(names[0]) as file:
            return _bounded(file, limit)
