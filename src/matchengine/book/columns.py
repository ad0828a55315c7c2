"""Validates one column of a replay, and converts it to the engine's integers.

Checking a large table cell by cell in Python would be slow, but a cell must be checked by the same rules as the
argument of a single call.

Rules of this file.  Numbers that are clearly valid take a vectorized fast path.  Every other value goes through the
parser of a single argument, once per dictionary entry if the column is dictionary-encoded, so the accepted values and
the errors are the same.  As an exception, a column also accepts a whole float or Decimal for an integer.
"""

from collections.abc import Callable, Mapping, Sized
from contextlib import suppress
from functools import partial
from itertools import repeat
from typing import Any

import numpy as np

from matchengine.book import row_loops
from matchengine.book.arguments import as_whole, parse_choice, parse_client_id, parse_flag, parse_whole
from matchengine.book.cells import Array, cells_of, repeated_cells
from matchengine.book.scales import Scale, is_near
from matchengine.book.times import parse_time
from matchengine.exchange.types import MAX_INT64

#: Parses one value.  The first argument is the field name for error messages.
type _Parser = Callable[[str, Any], int]
#: A vectorized fast path.  It returns the engine's numbers for an array of cells, and a mask of the valid results.
type _Shortcut = Callable[[Array], tuple[Array, Array]]


class MissingValueError(TypeError, ValueError):
    """A required cell is empty.  A single call raises TypeError for None and ValueError for NaN, so this is both."""


class Column:
    """A column of ``length`` rows; ``given`` is either its cells, or one value for all rows.

    Each conversion returns one number per row, which is 0 if the cell is empty or ``is_used`` is False.
    """

    def __init__(self, name: str, given: Any, length: int) -> None:
        self.name = name
        self._is_one_value = length_of(name, given) is None
        cells = repeated_cells(given, length) if self._is_one_value else cells_of(given)
        self._values, self._codes, self.is_empty = cells

    @property
    def has_texts(self) -> bool:
        """Whether any cell holds a non-empty string."""
        return self._codes is not None and any(isinstance(each, str) and each for each in self._values)

    def field(self, row: int) -> str:
        """The name of a cell in error messages."""
        return self.name if self._is_one_value else f"{self.name}[{row}]"

    def cell(self, row: int) -> Any:
        """A row's value, or None if the cell is empty."""
        if self.is_empty[row]:
            return None
        return self._values[row if self._codes is None else self._codes[row]]

    def cells(self) -> Array:
        """The values of all rows, with None for the empty cells."""
        if self.is_empty.all():
            return np.full(len(self.is_empty), None)
        cells = self._values.copy() if self._codes is None else self._values[self._codes]
        return np.where(self.is_empty, np.array(None), cells) if self.is_empty.any() else cells

    def require(self, is_needed: Array, rule: str) -> None:
        """Raise MissingValueError if a cell is empty in a row where ``is_needed`` is True."""
        if (is_missing := is_needed & self.is_empty).any():
            row = int(is_missing.argmax())
            raise MissingValueError(f"{self.name}[{row}]: there is no value, but {rule}")

    def choices(self, choices: Mapping[Any, int], is_used: Array) -> Array:
        """Convert words or constants to the engine's numbers."""

        def shortcut(cells: Array) -> tuple[Array, Array]:
            numbers = np.full(cells.shape, -1, np.int8)
            for key, number in choices.items():
                if not isinstance(key, str):
                    numbers = np.where(cells == key, number, numbers)
            return numbers, numbers >= 0

        return self._numbers(is_used, lambda field, cell: parse_choice(field, as_whole(field, cell), choices), shortcut)

    def counts(self, scale: Scale, is_used: Array) -> Array:
        """Convert prices to ticks, or quantities to lots."""

        def shortcut(cells: Array) -> tuple[Array, Array]:
            if cells.dtype.kind == "O":
                counts = np.array(row_loops.fastest.counts_of(scale, cells.tolist()), np.int64)
                return counts, counts > 0
            is_float = cells.dtype.kind == "f"
            steps = cells.astype(np.float64, copy=False) / scale.float_step
            whole = np.rint(steps)
            is_plain = is_near(steps, whole, float(np.finfo(cells.dtype if is_float else np.float64).eps))
            if not is_float:
                is_plain &= steps == whole
            return whole, is_plain & (whole > 0)

        return self._numbers(is_used, scale.count, shortcut, kinds="iufO")

    def flags(self, is_used: Array) -> Array:
        """Convert the cells to booleans."""
        return self._numbers(is_used, parse_flag, partial(_plain_wholes, lowest=0, highest=1)).astype(bool)

    def wholes(self, highest: int, is_used: Array) -> Array:
        """Convert the cells to integers from 0 to ``highest``, such as accounts or counts."""
        shortcut = partial(_plain_wholes, lowest=0, highest=highest)
        return self._numbers(
            is_used, lambda field, cell: parse_whole(field, as_whole(field, cell), 0, highest), shortcut
        )

    def client_ids(self, is_used: Array) -> Array:
        """Convert client order ids, numbers or strings, to the engine's numbers."""
        shortcut = partial(_plain_wholes, lowest=1, highest=MAX_INT64)
        return self._numbers(is_used, lambda field, cell: parse_client_id(field, as_whole(field, cell)), shortcut)

    def times(self, is_used: Array) -> Array:
        """Convert times, in any form that :func:`parse_time` accepts, to integers."""
        shortcut = partial(_plain_wholes, lowest=0, highest=MAX_INT64)
        return self._numbers(is_used, parse_time, shortcut, kinds="iufmM").view(np.int64)

    def _numbers(self, is_used: Array, parse: _Parser, shortcut: _Shortcut, kinds: str = "iuf") -> Array:
        is_used = is_used & ~self.is_empty
        if not is_used.any():
            return np.zeros(len(is_used), np.uint64)
        if self._is_one_value:
            repeated: Array = is_used * np.uint64(parse(self.name, self._values[0]))
            return repeated
        if self._codes is not None:
            return self._convert_each_value(self._codes, is_used, parse, partial(_plain_numbers, shortcut, kinds))
        numbers, is_plain = _plain_numbers(shortcut, kinds, self._values)
        numbers *= is_used
        rows = np.flatnonzero(is_used & ~is_plain).tolist()
        numbers[rows] = [parse(self.field(row), self._values[row]) for row in rows]
        return numbers

    def _convert_each_value(self, codes: Array, is_used: Array, parse: _Parser, shortcut: _Shortcut) -> Array:
        used = np.flatnonzero(np.bincount(codes[is_used]))
        numbers = np.zeros(len(self._values), np.uint64)
        numbers[used], is_plain = shortcut(_typed(self._values[used]))
        others = used[~is_plain]
        with suppress(TypeError, ValueError):
            numbers[others] = [*map(parse, repeat(self.name), self._values[others])]
            result: Array = numbers[codes] * is_used
            return result
        # Some value is invalid.  Parse again row by row, so that the error names the first invalid cell.
        rows = np.flatnonzero(is_used).tolist()
        result = np.zeros(len(codes), np.uint64)
        result[rows] = [parse(self.field(row), self.cell(row)) for row in rows]
        return result


def length_of(name: str, given: Any) -> int | None:
    """The number of cells in a column, or None for a single value."""
    shape = getattr(given, "shape", None)
    if shape is not None and len(shape) > 1:
        raise ValueError(f"{name}: the shape {shape} is not that of one column; pass a table as the first argument")
    is_one_value = shape == () or isinstance(given, str | bytes) or not isinstance(given, Sized)
    if isinstance(given, Mapping | set | frozenset):
        raise TypeError(f"{name}: a {type(given).__name__} is not a column; give a list or an array")
    return None if is_one_value else len(given)


def _plain_numbers(shortcut: _Shortcut, kinds: str, cells: Array) -> tuple[Array, Array]:
    """Run a fast path if it supports the array's dtype (one of ``kinds``); cells that it cannot convert get 0."""
    numbers = np.zeros(len(cells), np.uint64)
    if cells.dtype.kind not in kinds:
        return numbers, np.zeros(len(cells), bool)
    with np.errstate(invalid="ignore", over="ignore"):
        plain, is_plain = shortcut(cells)
    np.copyto(numbers, plain, casting="unsafe", where=is_plain)
    return numbers, is_plain


def _typed(values: Array) -> Array:
    """Convert an object array to a numeric dtype, if all values are floats or all are integers that fit."""
    types = set(map(type, values.tolist()))
    if types == {float}:
        return values.astype(np.float64)
    if types == {int}:
        with suppress(OverflowError):
            return values.astype(np.int64)
    return values


def _plain_wholes(cells: Array, lowest: int, highest: int) -> tuple[Array, Array]:
    if cells.dtype.kind in "mM":
        return _plain_nanoseconds(cells, lowest)
    if cells.dtype.kind == "f":
        highest = min(highest, _highest_exact(cells.dtype))
        return cells, (cells == np.rint(cells)) & (cells >= lowest) & (cells <= highest)
    return cells, (cells >= lowest) & (cells <= highest)


def _plain_nanoseconds(cells: Array, lowest: int) -> tuple[Array, Array]:
    """Nanoseconds overflow after the year 2262.  A newer NumPy raises an error then, and an older one wraps around."""
    try:
        nanoseconds = cells.astype(f"{cells.dtype.kind}8[ns]")
        is_exact = nanoseconds.astype(cells.dtype) == cells
    except OverflowError:
        return np.zeros(cells.shape, np.int64), np.zeros(cells.shape, bool)
    numbers = nanoseconds.view(np.int64)
    return numbers, is_exact & (numbers >= lowest)


def _highest_exact(dtype: Any) -> int:
    return int(2 ** (np.finfo(dtype).nmant + 1)) - 1
