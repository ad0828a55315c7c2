"""What reading a table does for each row and each cell.  ``table_cells.pxd`` lets Cython compile it.

Rules of this file.  Only a column's parser refuses a cell.  The classes here spare most calls of the parser, and give
what it would give.
"""

import re
from collections.abc import Callable, Iterator
from typing import Any, Final

_REMEMBERED: Final = 4096
_MAX_INT64: Final = 0x7FFF_FFFF_FFFF_FFFF
_MAX_INT64_DIGITS: Final = 19
_NANOSECOND_DIGITS: Final = 9
#: What stands before a fraction of a second, the fraction, and a time zone.
_FRACTION: Final = re.compile(r"(\d[^.]*\.)(\d{1,9})(Z|[+-][\d:]+|)", re.ASCII)


class NumberParser:
    """A parser that takes the bare digits of a number from ``low`` to ``high`` for that number."""

    def __init__(self, parse: Callable[[str], int], low: int, high: int) -> None:
        self.low = low
        self.high = high
        self._parse = parse

    def __call__(self, text: str) -> int:
        """The value of a cell."""
        return self._parse(text)


class ParsedCells(dict[str, Any]):
    """The values of a column's latest texts.  Most cells repeat an earlier one, so few of them are parsed."""

    def __init__(self, name: str, parse: Callable[[str], Any]) -> None:
        self._name = name
        self._parse = parse

    def __missing__(self, cell: str) -> Any:
        """The value of a new text; raises ValueError with the column and the text."""
        if len(self) > _REMEMBERED:
            self.clear()
        try:
            value = self[cell] = self._parse(cell.strip())
        except ValueError as error:
            raise ValueError(f"{self._name} {cell.strip()[:40]!r} {error}") from None
        return value


class CellRows:
    """The rows of a ``csv.reader`` that are not empty.  Each has ``width`` cells.

    ``places`` has the place of each column that is read, or -1.  ``judge`` gets the name and the first value of each
    ``unknown`` column.
    """

    def __init__(
        self,
        reader: Any,
        width: int,
        places: dict[str, int],
        unknown: dict[int, str],
        judge: Callable[[str, str], None],
    ) -> None:
        self.places = places
        self._reader = reader
        self._width = width
        self._lacks_column = -1 in places.values()
        self._unknown = unknown
        self._judge = judge

    def numbers(self, name: str, parse: Callable[[str], int]) -> NumberCells:
        """The reader of a column."""
        return NumberCells(name, self.places[name], parse)

    def line(self) -> int:
        """The line of the latest row, from 1."""
        line: int = self._reader.line_num
        return line

    def next(self) -> list[str] | None:
        """The cells of the next row that is not empty, or None at the end."""
        rows: Iterator[list[str]] = self._reader
        for cells in rows:
            if not _has_text(cells):
                continue
            # Also if the surplus cells are empty: a comma within a number moves the cells behind it.
            if len(cells) != self._width:
                raise ValueError(f"{len(cells)} cells instead of {self._width}")
            if self._unknown:
                for place in [place for place in self._unknown if cells[place].strip()]:
                    self._judge(self._unknown.pop(place), cells[place])
            if self._lacks_column:
                cells.append("")
            return cells
        return None


def _has_text(cells: list[str]) -> bool:
    for cell in cells:
        for character in cell:
            if not character.isspace():
                return True
    return False


class NumberCells:
    """Reads the column ``name`` at ``place``, whose parser gives signed numbers of 64 bits."""

    def __init__(self, name: str, place: int, parse: Callable[[str], int]) -> None:
        self._place = place
        self._parsed = ParsedCells(name, parse)
        self._low = 0
        self._high = -1
        if isinstance(parse, NumberParser):
            self._low = max(parse.low, 0)
            self._high = parse.high
        self._last_text: str | None = None
        self._last_value = 0

    def read(self, cells: list[str]) -> int:
        """The value in a row."""
        text = cells[self._place]
        if text is not self._last_text and text != self._last_text:
            self._last_value = self._value(text)
            self._last_text = text
        return self._last_value

    def _value(self, text: str) -> int:
        return self._digits_or_parsed(text)

    def _digits_or_parsed(self, text: str) -> int:
        number = _digits(text, 0, len(text))
        if not self._low <= number <= self._high:
            number = self._parsed[text]
        return number


class TimeCells(NumberCells):
    """Reads a column whose parser gives nanoseconds.  Within a second, only the fraction is read."""

    def __init__(self, name: str, place: int, parse: Callable[[str], int]) -> None:
        NumberCells.__init__(self, name, place, parse)
        #: What surrounds the fraction in the times of the latest second.
        self._before = ""
        self._after = ""
        self._second_ns = 0

    def _value(self, text: str) -> int:
        if self._before and text.startswith(self._before) and text.endswith(self._after):
            fraction_ns = _fraction_ns(text, len(self._before), len(text) - len(self._after))
            if 0 <= fraction_ns <= _MAX_INT64 - self._second_ns:
                return self._second_ns + fraction_ns
        time_ns = self._digits_or_parsed(text)
        if "." in text and (parts := _FRACTION.fullmatch(text)):
            second_ns = time_ns - _fraction_ns(text, parts.start(2), parts.end(2))
            if second_ns >= 0:
                self._before = parts[1]
                self._after = parts[3]
                self._second_ns = second_ns
        return time_ns


def _fraction_ns(text: str, start: int, end: int) -> int:
    """The nanoseconds that these decimal places stand for, or a negative number."""
    if end - start > _NANOSECOND_DIGITS:
        return -1
    fraction = _digits(text, start, end)
    for _ in range(max(end - start, 0), _NANOSECOND_DIGITS):
        fraction *= 10
    return fraction


def _digits(text: str, start: int, end: int) -> int:
    """The number that this part of the text is, or -1 if it is not just digits, or does not fit 64 bits."""
    if not 0 < end - start <= _MAX_INT64_DIGITS:
        return -1
    number = 0
    for place in range(start, end):
        digit = ord(text[place]) - ord("0")
        if not 0 <= digit <= 9:
            return -1
        number = number * 10 + digit
    # Compiled, a number above the limit has wrapped around, and is negative.
    return number if 0 <= number <= _MAX_INT64 else -1
