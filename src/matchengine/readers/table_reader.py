"""Read a table as people and spreadsheets save it: the one reader of CSV files.

Rules of this file.  Titles above the table, empty rows, and spaces around a cell are passed over; a row with a number
in it never is.  The titles, the header and the byte order mark may repeat, as in files that were joined.  A value
that has two readings is refused.  So is a value in a column that is not read but names an attribute of orders; other
such columns are left out with a warning.  Every error is an InputError with the file, the line and the cause.
"""

import contextlib
import csv
import re
from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Iterator, Mapping
from decimal import Decimal
from functools import cached_property
from operator import getitem, itemgetter
from typing import Any, Final, Self, override

from matchengine.errors import InputError
from matchengine.exchange.layout import MAX_DECIMALS
from matchengine.readers.table_cells import CellRows, NumberParser, ParsedCells
from matchengine.readers.table_text import NUMBER, SEPARATORS, FirstRow, TableText
from matchengine.util.column_names import column_key, leave_out

#: The value of a cell's text.  Raises ValueError with the rest of a sentence that begins with the column and the text.
type CellParser = Callable[[str], Any]

_GROUPED: Final = re.compile(r"[+-]?[1-9]\d{0,2}[.,]\d{3}")
#: Before the point, as in the largest number of 64 bits.
_MAX_DIGITS: Final = 20
_TOO_LONG: Final = f"has more than {_MAX_DIGITS} digits before the point or {MAX_DECIMALS} after it"


class TableReader(ABC):
    """The rows of ``text`` below its first ``skipped`` lines.  ``first`` has the cells of the table's first row."""

    #: What the user counts to find a row.
    UNIT = "line"

    def __init__(self, text: TableText, first: FirstRow, skipped: int) -> None:
        self.path = text.path
        self.first = first.cells
        self._text = text
        self._separator = first.separator
        self._skipped = skipped
        self._rows: CellRows | None = None

    @property
    def line(self) -> int:
        """The line of the latest row, from 1."""
        return self._rows.line() if self._rows else self._skipped

    def position(self, line: int) -> int:
        """The number that the user counts for a line, in ``UNIT``."""
        return line

    def place(self, line: int) -> str:
        """Where the user finds a line."""
        return f"{self.UNIT} {self.position(line)}"

    def error(self, cause: str, line: int = 0) -> InputError:
        """The error for a line, by default that of the latest row."""
        return InputError(f"{self.path}: {self.place(line or self.line)}: {cause}")

    def rows(
        self,
        columns: Mapping[str, CellParser],
        ignore: Collection[str] = (),
        judge: Callable[[str, object, object], None] | None = None,
    ) -> Iterator[tuple[Any, ...]]:
        """The values of each row, in the order of ``columns``; see :meth:`cells`."""
        parsed = [ParsedCells(*column) for column in columns.items()]
        with self.cells(columns, ignore, judge) as rows:
            pick = itemgetter(*rows.places.values())
            while cells := rows.next():
                yield tuple(map(getitem, parsed, pick(cells), strict=False))

    @contextlib.contextmanager
    def cells(
        self,
        columns: Collection[str],
        ignore: Collection[str] = (),
        judge: Callable[[str, object, object], None] | None = None,
    ) -> Iterator[CellRows]:
        """The cells of each row.  A ValueError in the block becomes the error for the latest row.

        The cells of a column that a header lacks are empty.  Its other columns go to ``judge``, by default
        :func:`leave_out`, unless they are in ``ignore``.
        """
        places, unknown = self._places(columns, ignore)
        with self._text.csv_reader(self._separator, self._skipped, shows_progress=True) as reader:
            self._rows = CellRows(
                reader,
                max(len(self.first), max(places) + 1),
                dict(zip(columns, places, strict=True)),
                unknown,
                lambda name, cell: (judge or leave_out)(name, cell, self.path),
            )
            try:
                yield self._rows
            except InputError:
                raise
            except (ValueError, csv.Error) as error:
                raise self.error(str(error)) from None

    @abstractmethod
    def _places(self, columns: Collection[str], ignore: Collection[str]) -> tuple[list[int], dict[int, str]]:
        """The place of each column, or -1; and the names of the other columns, by place."""

    @cached_property
    def _decimal_marks(self) -> set[str]:
        return self._text.decimal_marks(self._separator)

    def number(self, text: str) -> Decimal:
        """The parser for a number with any number of decimals, which may have an exponent."""
        # Spreadsheets write semicolons where the comma is the decimal mark, and the point may group thousands.
        if self._separator == ";" or (self._separator == "\t" and "," in self._decimal_marks):
            if _GROUPED.fullmatch(text) and self._decimal_marks != {text[-4]}:
                whole, rest, between = text[:-4], text[-3:], "semicolons" if self._separator == ";" else "tabs"
                raise ValueError(f"is ambiguous between {between}; write {whole}{rest} or {whole}.{rest}0")
            text = text.replace(",", ".")
        if not NUMBER.fullmatch(text):
            raise ValueError("is not a number such as 1234.5, without a unit or a separator of thousands")
        number = Decimal(text)
        if number and number.adjusted() >= _MAX_DIGITS:
            raise ValueError(_TOO_LONG)
        return number

    def decimal(self, text: str) -> str:
        """The parser for a number, which may have an exponent; gives a decimal string without one."""
        whole, point, fraction = f"{self.number(text):f}".partition(".")
        if fraction[MAX_DECIMALS:].strip("0"):
            raise ValueError(_TOO_LONG)
        return whole + point + fraction[:MAX_DECIMALS]

    def integer(self, low: int, high: int, *, is_id: bool = False) -> NumberParser:
        """The parser for a whole number from ``low`` to ``high``.  An id has to show all of its digits."""
        return integer(self.decimal, low, high, is_id=is_id)


class TableWithoutHeader(TableReader):
    """A table whose columns are known by their order: those that are read are the first cells of a row."""

    @classmethod
    def find(cls, text: TableText) -> Self:
        """The table that begins at the first row with a number."""
        first = text.find_numbers()
        return cls(text, first, skipped=first.line - 1)

    @override
    def _places(self, columns: Collection[str], ignore: Collection[str]) -> tuple[list[int], dict[int, str]]:
        return [*range(len(columns))], {}


class TableWithHeader(TableReader):
    """A table whose columns are known by their names in ``header``."""

    def __init__(self, text: TableText, header: FirstRow) -> None:
        super().__init__(text, header, skipped=header.line)
        self._required: set[str] = set()

    @classmethod
    def find(cls, text: TableText, required: Collection[str], separators: str = SEPARATORS) -> Self:
        """The table whose header has the ``required`` columns, with one of the ``separators``; raises InputError."""
        table = cls(text, text.find_header(required, separators))
        table.require(required)
        return table

    def skip_subheaders(self) -> None:
        """Pass over the rows that pandas writes below the header for its further levels, such as Ticker,SPY,SPY."""
        # Reading the rows reports the error.
        with contextlib.suppress(csv.Error), self._text.csv_reader(self._separator, self._skipped) as rows:
            for cells in rows:
                if not _is_subheader([cell.strip() for cell in cells]):
                    break
                self._skipped = rows.line_num

    def other_columns(self, read: Collection[str], pattern: re.Pattern[str]) -> list[str]:
        """The columns besides those that are ``read`` in whose :func:`column_key` the pattern is found."""
        keys = {*map(column_key, read)}
        return [name for name in self.first if column_key(name) not in keys and pattern.search(column_key(name))]

    def has_column(self, name: str) -> bool:
        """Whether the header has this name, in any spelling."""
        return column_key(name) in map(column_key, self.first)

    def require(self, names: Collection[str]) -> None:
        """Raise InputError unless the header has these columns, which cannot be ignored."""
        keys = {*map(column_key, self.first)}
        self._required.update(map(column_key, names))
        for name in names:
            if column_key(name) not in keys:
                raise self.error(
                    f"there is no column {name} in {self._separator.join(self.first)[:100]!r}; the header needs "
                    f"{', '.join(names)[:100]}, with commas, semicolons or tabs between them"
                )

    @override
    def _places(self, columns: Collection[str], ignore: Collection[str]) -> tuple[list[int], dict[int, str]]:
        ignored = {*map(column_key, ignore)} - self._required
        wanted = {column_key(name): -1 for name in columns}
        unknown = {}
        for place, name in enumerate(self.first):
            key = column_key(name)
            # pandas numbers the rows in a first column without a name.
            if key in ignored or not (key or place):
                continue
            if key in wanted:
                if wanted[key] >= 0:
                    raise self.error(f"the header has the column {name} twice")
                wanted[key] = place
            else:
                unknown[place] = name or f"number {place + 1}"
        return [*wanted.values()], unknown


def _is_subheader(cells: list[str]) -> bool:
    """Whether a row has at most a label without digits, and one name for all other columns."""
    label = "".join(cells[:1])
    names = {*filter(None, cells[1:])}
    return len(names) <= 1 and not any(map(str.isdigit, label)) and not any(map(NUMBER.fullmatch, names))


def integer(decimal: Callable[[str], str], low: int, high: int, *, is_id: bool = False) -> NumberParser:
    """As :meth:`TableReader.integer`.  ``decimal`` reads the numbers that are not just digits."""

    def parse(text: str) -> int:
        if text.isdigit() and text.isascii() and len(text) <= _MAX_DIGITS and low <= (number := int(text)) <= high:
            return number
        whole, _, fraction = decimal(text).partition(".")
        if not low <= int(whole) <= high or fraction.strip("0"):
            raise ValueError(f"is not an integer from {low} to {high}")
        if is_id and int(Decimal(text.replace(",", ".")).as_tuple().exponent) > 0:
            raise ValueError("may have been rounded; write all digits of an id")
        return int(whole)

    return NumberParser(parse, low, high)


def one_of(*words: str) -> CellParser:
    """The parser for these words, in any letter case."""

    def parse(text: str) -> str:
        for word in words:
            if word.lower() == text.lower():
                return word
        raise ValueError(f"is not one of {', '.join(words)}")

    return parse


def optional(parse: CellParser) -> CellParser:
    """The parser that also takes an empty cell, as None."""
    return lambda text: parse(text) if text else None
