"""The decoded text of a CSV file, and the search for the table in it.

Rules of this file.  A file is decoded once, before anything is concluded from its text.  Titles may stand above the
table; a row with a number in it is never a title.
"""

import contextlib
import csv
import io
import re
from collections.abc import Callable, Collection, Iterator
from itertools import islice
from pathlib import Path
from typing import Any, Final, NamedTuple, Self

from matchengine.errors import InputError
from matchengine.readers.binary_formats import check_not_binary
from matchengine.readers.files import read_recording
from matchengine.util.column_names import column_key
from matchengine.util.user_files import decode_text

SEPARATORS: Final = ",;\t| "
NUMBER: Final = re.compile(r"[+-]?(\d+(\.\d*)?|\.\d+)(e[+-]?\d{1,3})?", re.ASCII | re.IGNORECASE)
_MAX_TITLE_ROWS: Final = 100
#: Room for the titles and the header of a file.
_HEAD_CHARACTERS: Final = 65_536


class FirstRow(NamedTuple):
    """The row with which a table begins."""

    separator: str
    line: int
    cells: list[str]


def decode_table(path: Path, content: bytes) -> str:
    """The text in the unpacked ``content`` of ``path``; raises InputError with the cause if it is no text."""
    check_not_binary(path, content)
    try:
        # Files that were joined have a byte order mark each.
        return decode_text(content).replace("\ufeff", "")
    except ValueError as error:
        raise InputError(f"{path}: {error}") from error


class TableText:
    """The ``text`` of the file ``path``."""

    def __init__(self, path: Path, text: str) -> None:
        self.path = path
        self._head = text[:_HEAD_CHARACTERS]
        # A StringIO would take four bytes for each character.  Text that was JSON may have lone surrogates.
        self._utf8 = text.encode(errors="replace")

    @classmethod
    def read(cls, path: Path, max_bytes: int | None = None) -> Self:
        """Read, unpack and decode a file; raises InputError."""
        return cls(path, decode_table(path, read_recording(path, max_bytes)))

    def mentions(self, column: str) -> bool:
        """Whether the beginning of the text has a column's name, in any spelling."""
        return column_key(column) in column_key(self._head)

    def csv_reader(self, separator: str, skipped: int = 0) -> Any:
        """The rows below the first ``skipped`` lines, without repetitions of those lines."""
        text = io.TextIOWrapper(io.BytesIO(self._utf8), encoding="utf-8", newline="")
        heading = {line.strip() for line in islice(text, skipped)} - {""}
        # An empty line in the place of a repeated one keeps the count of lines.
        lines = ("\n" if line.strip() in heading else line for line in text)
        # Without ``strict``, a quote that is never closed would swallow the rows behind it.
        return csv.reader(lines, delimiter=separator, skipinitialspace=True, strict=True)

    def decimal_marks(self, separator: str) -> set[str]:
        """The marks of those numbers that have only one reading, such as 12,5."""
        edge = re.escape(separator) + r'\r\n"'
        number = r"-?(\d+[{0}](\d\d?|\d{{4,}})|(0|\d{{4,}})[{0}]\d{{3}})"
        return {
            mark for mark in ".," if re.search(f"[{edge}] *{number.format(mark)} *([{edge}]|$)".encode(), self._utf8)
        }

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
        rows = self.csv_reader(separator)
        for _ in range(_MAX_TITLE_ROWS):
            with contextlib.suppress(csv.Error):  # quotes do not fit a wrong separator
                cells = [cell.strip() for cell in next(rows, ())]
                if any(cells):
                    yield FirstRow(separator, rows.line_num, cells)
                if _count_numbers(cells):
                    return


def _count_numbers(cells: list[str]) -> int:
    return sum(bool(NUMBER.fullmatch(cell.replace(",", "."))) for cell in cells)
