"""Checks the columns of a replay, and converts them to the engine's numbers.

Rules of this file.  NumPy converts the cells that are plainly right.  Every other cell goes through the check of a
single argument, so a column accepts the same values, and has the same errors.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, Final, TypeAlias

import numpy as np

from matchengine.book.arguments import parse_choice, parse_time, parse_whole
from matchengine.book.scales import Scale, is_near
from matchengine.exchange.types import MAX_INT64

Array: TypeAlias = np.ndarray[Any, Any]

#: Floats hold every whole number below this.
MAX_EXACT_FLOAT: Final = 2**53


class Columns:
    """Each method returns a column's numbers, with 0 in the rows where ``is_used`` is False."""

    def __init__(self, given: Mapping[str, Any]) -> None:
        self._given = given
        self._arrays = {name: _as_array(name, column) for name, column in given.items()}
        lengths = {name: len(array) for name, array in self._arrays.items() if array.ndim}
        if len(set(lengths.values())) != 1:
            raise ValueError(f"columns: their lengths are {lengths}; give one column or more, all equally long")
        self.length = max(lengths.values())

    def has(self, name: str) -> bool:
        """Whether the caller has given it."""
        return self._given[name] is not None

    def choices(self, name: str, choices: Mapping[Any, int], is_used: Array) -> Array:
        """Of words or constants."""
        cells = self._arrays[name]
        numbers = np.full(cells.shape, -1, np.int8)
        for key, number in choices.items():
            if cells.dtype.kind in ("U" if isinstance(key, str) else "iuf"):
                numbers = np.where(cells == key, number, numbers)
        return self._completed(name, numbers, numbers >= 0, is_used, partial(parse_choice, choices=choices))

    def counts(self, name: str, scale: Scale, is_used: Array) -> Array:
        """Of prices or quantities."""
        cells = self._arrays[name]
        if cells.dtype.kind not in "iuf":
            return self._completed(name, 0, np.False_, is_used, scale.count)
        is_float = cells.dtype.kind == "f"
        with np.errstate(invalid="ignore", over="ignore"):
            steps = cells.astype(np.float64, copy=False) / scale.float_step
            whole = np.rint(steps)
            is_plain = is_near(steps, whole, float(np.finfo(cells.dtype if is_float else np.float64).eps))
        if not is_float:
            is_plain &= steps == whole
        return self._completed(name, whole, is_plain & (whole > 0), is_used, scale.count)

    def wholes(self, name: str, lowest: int, highest: int, is_used: Array) -> Array:
        """Of ids or accounts."""
        return self._wholes(name, lowest, highest, is_used, partial(parse_whole, lowest=lowest, highest=highest))

    def times(self, name: str, is_used: Array) -> Array:
        """Of whole numbers or datetimes.  Those of NumPy have no time zone, and count as UTC."""
        if self._arrays[name].dtype.kind == "M":
            self._arrays[name] = self._arrays[name].astype("datetime64[ns]").astype(np.int64)
        return self._wholes(name, 0, MAX_INT64, is_used, parse_time)

    def _wholes(self, name: str, lowest: int, highest: int, is_used: Array, parse: Callable[[str, Any], int]) -> Array:
        cells = self._arrays[name]
        if cells.dtype.kind not in "iu":
            return self._completed(name, 0, np.False_, is_used, parse)
        return self._completed(name, cells, (cells >= lowest) & (cells <= highest), is_used, parse)

    def _completed(
        self, name: str, numbers: Any, is_plain: Any, is_used: Array, parse: Callable[[str, Any], int]
    ) -> Array:
        cells = self._arrays[name]
        if not is_used.any():
            return np.broadcast_to(0, self.length)
        if not cells.ndim:
            number = parse(name, cells[()])
            return np.broadcast_to(number, self.length) if is_used.all() else np.where(is_used, number, 0)
        result: Array = np.where(is_plain & is_used, numbers, 0).astype(np.int64, copy=False)
        rows = np.flatnonzero(is_used & ~is_plain).tolist()
        result[rows] = [parse(f"{name}[{row}]", cells[row]) for row in rows]
        return result


def _as_array(name: str, column: Any) -> Array:
    # NumPy would give the cells of a mixed list one type, and so turn True into 1, or round a large integer.
    is_mixed = isinstance(column, list | tuple) and len(set(map(type, column))) > 1
    array = np.asarray(column, dtype=object if is_mixed else None)
    if array.ndim > 1:
        raise ValueError(f"{name}: the shape {array.shape} is not that of one column; pass a data frame as **frame")
    return array
