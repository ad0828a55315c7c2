"""The decoded text of a CSV file, and the search for the table in it.

Rules of this file.  Nothing is concluded from bytes that have not been decoded.  Titles may stand above the table; a
row with a number in it is never a title.
"""

import contextlib
import csv
import re
from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Generator, Iterable, Iterator
from functools import cached_property
from itertools import islice
from pathlib import Path
from typing import Any, Final, NamedTuple, override

from matchengine.errors import InputError
from matchengine.readers.binary_formats import check_not_binary
from matchengine.readers.files import PIECE_BYTES, StreamedFile, pieces_of, read_recording
from matchengine.readers.splitting import lines_of, split
from matchengine.util.column_names import column_key
from matchengine.util.user_files import decode_pieces

SEPARATORS: Final = ",;\t| "
NUMBER: Final = re.compile(r"[+-]?(\d+(\.\d*)?|\.\d+)(e[+-]?\d{1,3})?", re.ASCII | re.IGNORECASE)
_MAX_TITLE_ROWS: Final = 100
#: Room for the titles and the header of a file.
_HEAD_CHARACTERS: Final = 65_536
_MAX_LINE_CHARACTERS: Final = 16 * 1024 * 1024


class FirstRow(NamedTuple):
    """The row with which a table begins."""

    separator: str
    line: int
    cells: list[str]


def decode_table(path: Path, content: bytes) -> str:
    """The text in the unpacked ``content`` of ``path``; raises InputError with the cause if it is no text."""
    check_not_binary(path, content)
    return "".join(_decoded(path, [content]))


def _decoded(path: Path, pieces: Iterable[bytes]) -> Iterator[str]:
    try:
        for text in decode_pieces(pieces):
            # Files that were joined have a byte order mark each.
            yield text.replace("\ufeff", "")
    except InputError:
        raise
    except ValueError as error:
        raise InputError(f"{path}: {error}") from error


class TableText(ABC):
    """The text of the file ``path``."""

    def __init__(self, path: Path) -> None:
        self.path = path

    @staticmethod
    def read(path: Path, max_bytes: int | None = None) -> TableText:
        """The text of a file, which may be of any size without ``max_bytes``; raises InputError, also later."""
        if max_bytes is None:
            return StreamedText(StreamedFile(path))
        return WholeText(path, decode_table(path, read_recording(path, max_bytes)))

    @abstractmethod
    def _pieces(self, *, shows_progress: bool) -> Generator[str]:
        """The text from its beginning."""

    @contextlib.contextmanager
    def _blocks(self, *, shows_progress: bool = False) -> Iterator[Iterator[str]]:
        """The text in blocks of whole lines."""
        with contextlib.closing(self._pieces(shows_progress=shows_progress)) as pieces:
            yield self._whole_lines(pieces)

    def _whole_lines(self, pieces: Iterable[str]) -> Iterator[str]:
        rest = ""
        for piece in pieces:
            text = rest + piece
            # A line feed may follow a carriage return that ends the piece.
            end = max(text.rfind("\n"), text.rfind("\r", 0, -1)) + 1
            rest = text[end:]
            if len(rest) > _MAX_LINE_CHARACTERS:
                raise InputError(f"{self.path}: is no table: a line has more than {_MAX_LINE_CHARACTERS:,} characters")
            yield text[:end]
        yield rest

    @cached_property
    def _head_key(self) -> str:
        head = ""
        with self._blocks() as blocks:
            for block in blocks:
                head += block
                if len(head) >= _HEAD_CHARACTERS:
                    break
        return column_key(head[:_HEAD_CHARACTERS])

    def mentions(self, column: str) -> bool:
        """Whether the beginning of the text has a column's name, in any spelling."""
        return column_key(column) in self._head_key

    @contextlib.contextmanager
    def csv_reader(self, separator: str, skipped: int = 0, *, shows_progress: bool = False) -> Iterator[Any]:
        """The rows, in which the first ``skipped`` lines and their repetitions are empty."""
        with self._blocks() as blocks:
            heading = {line.strip() for line in islice(lines_of(blocks), skipped)} - {""}
        with self._blocks(shows_progress=shows_progress) as blocks:
            yield split((_without(heading, block) for block in blocks), separator)

    def decimal_marks(self, separator: str) -> set[str]:
        """The marks of those numbers that have only one reading, such as 12,5."""
        edge = re.escape(separator) + r'\r\n"'
        number = r"-?(\d+[{0}](\d\d?|\d{{4,}})|(0|\d{{4,}})[{0}]\d{{3}})"
        patterns = {mark: re.compile(f"[{edge}] *{number.format(mark)} *([{edge}]|$)", re.ASCII) for mark in ".,"}
        found: set[str] = set()
        with self._blocks() as blocks:
            for block in blocks:
                for mark in patterns.keys() - found:
                    if mark in block and patterns[mark].search(f"\n{block}"):
                        found.add(mark)
        return found

    def find_header(self, names: Collection[str], separators: str) -> FirstRow:
        """The row, and the separator, with the most of these columns' names."""
        keys = {*map(column_key, names)}
        return self._best_row(separators, lambda cells: len(keys.intersection(map(column_key, cells))))

    def find_numbers(self) -> FirstRow:
        """The first row with a number, and the separator with which it has the most."""
        return self._best_row(SEPARATORS, _count_numbers)

    def _best_row(self, separators: str, score: Callable[[list[str]], int]) -> FirstRow:
        rows = [row for separator in separators for row in self._top_rows(separator)]
        return max(rows, key=lambda row: score(row.cells), default=FirstRow(",", 1, []))

    def _top_rows(self, separator: str) -> Iterator[FirstRow]:
        """The rows that are not empty, down to the first one with a number."""
        with self.csv_reader(separator) as rows:
            for _ in range(_MAX_TITLE_ROWS):
                with contextlib.suppress(csv.Error):  # quotes do not fit a wrong separator
                    cells = [cell.strip() for cell in next(rows, ())]
                    if any(cells):
                        yield FirstRow(separator, rows.line_num, cells)
                    if _count_numbers(cells):
                        return


class WholeText(TableText):
    """A ``text`` in memory."""

    def __init__(self, path: Path, text: str) -> None:
        super().__init__(path)
        self._text = text

    @override
    def _pieces(self, *, shows_progress: bool) -> Generator[str]:
        for start in range(0, len(self._text), PIECE_BYTES):
            # Text that was JSON may have lone surrogates.
            yield self._text[start : start + PIECE_BYTES].encode(errors="replace").decode()


class StreamedText(TableText):
    """The text of a file, which is read anew for each use."""

    def __init__(self, file: StreamedFile) -> None:
        check_not_binary(file.path, file.head)
        super().__init__(file.path)
        self._file = file

    @override
    def _pieces(self, *, shows_progress: bool) -> Generator[str]:
        with self._file.reading(shows_progress=shows_progress) as read:
            yield from _decoded(self.path, pieces_of(read))


def _without(heading: Collection[str], block: str) -> str:
    """The block with a blank line in the place of each line of the heading, which keeps the count of lines."""
    if not any(line in block for line in heading):
        return block
    # Without the space, a carriage return before it and the line feed would be one line end.
    return "".join(" \n" if line.strip() in heading else line for line in lines_of([block]))


def _count_numbers(cells: list[str]) -> int:
    return sum(bool(NUMBER.fullmatch(cell.replace(",", "."))) for cell in cells)
