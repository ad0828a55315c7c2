"""The file that ``--reports`` names."""

import contextlib
from collections.abc import Iterator
from pathlib import Path

from matchengine.errors import InputError


class ReportsFile:
    """An ASCII file; raises InputError with the path if it cannot be written."""

    def __init__(self, path: Path) -> None:
        self._path = path
        with self._named():
            self._file = path.open("w", encoding="ascii", newline="")

    def write(self, text: str) -> None:
        """Append ``text``."""
        with self._named():
            self._file.write(text)

    def close(self) -> None:
        """Write buffered text and close the file."""
        with self._named():
            self._file.close()

    @contextlib.contextmanager
    def _named(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            text = f"--reports {self._path}: cannot be written: {error}"
            if isinstance(error, PermissionError):
                text += "; if another program has the file open, close it there"
            raise InputError(text) from error


@contextlib.contextmanager
def open_reports(path: Path | None) -> Iterator[ReportsFile | None]:
    """Open the file, before the replay runs, so that an invalid path is reported at once.  None without a path."""
    if path is None:
        yield None
        return
    with contextlib.closing(ReportsFile(path)) as file:
        yield file
