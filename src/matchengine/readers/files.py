"""Finds and reads the files that a user has named."""

import io
import re
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import cached_property
from pathlib import Path
from typing import Final

from matchengine.errors import InputError
from matchengine.readers.slow_progress import progress_if_slow
from matchengine.util.user_files import UnpackedFile, expand_home, read_bytes

#: What is read at once.  It fits a processor's cache, also as text.
PIECE_BYTES = 128 * 1024
_HEAD_BYTES: Final = 64

#: Gives so many bytes, or fewer at the end of the file; raises InputError.
type Read = Callable[[int], bytes]


class StreamedFile:
    """A user's file of any size, which may be read several times.  Raises InputError."""

    def __init__(self, path: Path) -> None:
        self.path = path
        # A pipe gives its content only once.
        self._content = None if Path(expand_home(path)).is_file() else read_recording(path)

    @cached_property
    def head(self) -> bytes:
        """The first bytes of the unpacked content, which tell its format."""
        with self.reading(shows_progress=False) as read:
            return read(_HEAD_BYTES)

    @contextmanager
    def reading(self, *, shows_progress: bool = True) -> Iterator[Read]:
        """The function that reads the unpacked content from its beginning."""
        if self._content is not None:
            yield io.BytesIO(self._content).read
            return
        with ExitStack() as stack:
            with _as_input_error():
                file = stack.enter_context(UnpackedFile(self.path))
            show = stack.enter_context(progress_if_slow(f"Reading {self.path.name}"))

            def read(size: int) -> bytes:
                if shows_progress:
                    show(file.position, file.packed_bytes)
                with _as_input_error():
                    return file.read(size)

            yield read


def pieces_of(read: Read) -> Iterator[bytes]:
    """The rest of a file."""
    return iter(lambda: read(PIECE_BYTES), b"")


@contextmanager
def _as_input_error() -> Iterator[None]:
    try:
        yield
    except ValueError as error:
        raise InputError(str(error)) from error


def read_recording(path: Path, max_bytes: int | None = None) -> bytes:
    """The content of ``path``, unpacked; raises InputError."""
    with _as_input_error():
        return read_bytes(path, max_bytes)


def find_file(directory: Path, *patterns: str) -> Path | None:
    """The file whose name matches, in any letter case, the first of the patterns that some file matches.

    Raises InputError if several do.
    """
    # macOS and office programs keep files of their own beside a user's.
    files = sorted(path for path in directory.iterdir() if path.is_file() and not path.name.startswith((".", "~$")))
    for pattern in patterns:
        found = [path for path in files if re.fullmatch(pattern, path.name, re.IGNORECASE)]
        if len(found) > 1:
            raise InputError(
                f"{directory}: contains both {found[0].name} and {found[1].name}; keep one day in a directory"
            )
        if found:
            return found[0]
    return None
