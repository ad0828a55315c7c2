"""The cells of a column as NumPy arrays, whether the column is a list, an array, or of pandas, Polars or Arrow.

Rules of this file.  None of those three packages is imported: whoever has one of their columns has imported it.
Nulls are taken out before NumPy sees a column, because with them it would round large integers to floats.
"""

import sys
from contextlib import suppress
from decimal import Decimal
from itertools import repeat
from operator import is_
from types import ModuleType, NoneType
from typing import Any, Final, NamedTuple

import numpy as np

type Array = np.ndarray[Any, Any]

_HAVE_NAN: Final = (float, np.floating, np.datetime64, np.timedelta64)


class Cells(NamedTuple):
    """A column of plain numbers or times has one of the ``values`` for each row, and no ``codes``.

    Any other is dictionary-encoded: ``codes`` has each row's index into ``values``.
    """

    values: Array
    codes: Array | None
    is_empty: Array


def repeated_cells(value: Any, length: int) -> Cells:
    """One value for all rows."""
    values = _objects([np.asarray(value)[()]])
    return Cells(values, np.broadcast_to(0, length), np.full(length, _is_empty(values[0])))


def cells_of(column: Any) -> Cells:
    """The cells of a column of any kind."""
    if isinstance(column, np.ma.MaskedArray):
        return _with_nulls(np.ma.getmaskarray(column), *_encoded(column.compressed()))
    if isinstance(column, (list, np.ndarray)):  # the usual ones, for which asking the packages would be slow
        return _of_sequence(column)
    pandas = sys.modules.get("pandas")
    if pandas and isinstance(column, pandas.Series | pandas.Index | pandas.api.extensions.ExtensionArray):
        return _of_pandas(pandas, column)
    polars = sys.modules.get("polars")
    if polars and isinstance(column, polars.Series):
        return _of_polars(polars, column)
    arrow = sys.modules.get("pyarrow")
    if arrow and isinstance(column, arrow.Array | arrow.ChunkedArray):
        return _of_arrow(arrow, column)
    return _of_sequence(column)


def _of_sequence(column: Any) -> Cells:
    values, codes = _encoded(column)
    return Cells(values, codes, _empty_rows(values, codes))


# --- the packages --------------------------------------------------------------------------


def _of_pandas(pandas: ModuleType, column: Any) -> Cells:
    others = column.dropna()
    if isinstance(column.dtype, pandas.DatetimeTZDtype):
        others = np.asarray(others, f"datetime64[{column.dtype.unit}]")
    return _with_nulls(column.isna(), *_encoded(others))


def _of_polars(polars: ModuleType, column: Any) -> Cells:
    # Polars would create a Python object for each string or decimal.  Arrow avoids that, if pyarrow is installed.
    if column.dtype in (polars.String, polars.Decimal):
        with suppress(ImportError):
            return cells_of(column.to_arrow())
    return _with_nulls(column.is_null(), *_encoded(column.drop_nulls()))


def _of_arrow(arrow: ModuleType, column: Any) -> Cells:
    # Polars exports its strings as string_view, from which Arrow cannot drop nulls.
    if arrow.types.is_string_view(column.type):
        column = column.cast("large_string")
    is_null = np.asarray(column.is_null(), bool)
    has_objects = not is_null.all() and np.asarray(column.slice(is_null.argmin(), 1)).dtype.kind == "O"
    if has_objects:
        # Arrow deduplicates strings and decimals without creating a Python object for each cell.
        with suppress(NotImplementedError):
            encoded = column.dictionary_encode()
            whole = encoded.combine_chunks() if isinstance(encoded, arrow.ChunkedArray) else encoded
            values = _arrow_values(arrow, whole.dictionary)
            codes = np.asarray(whole.indices.fill_null(0)).astype(np.min_scalar_type(len(values)))
            return Cells(values, codes, is_null | _empty_rows(values, codes))
    return _with_nulls(is_null, *_encoded(column.drop_null()))


def _arrow_values(arrow: ModuleType, array: Any) -> Array:
    # Going through strings is three times as fast as Arrow's own conversion to Decimal.
    if arrow.types.is_decimal(array.type):
        return _objects([*map(Decimal, array.cast("string").to_pylist())])
    return _objects(array.to_pylist())


# --- empty cells ---------------------------------------------------------------------------


def _with_nulls(null_mask: Any, values: Array, codes: Array | None) -> Cells:
    """All cells, from the encoding of those that are not null."""
    is_null = np.asarray(null_mask, bool)
    is_empty = _spread(_empty_rows(values, codes), is_null, True)
    if codes is None:
        return Cells(_spread(values, is_null, 0), None, is_empty)
    return Cells(values, _spread(codes, is_null, 0), is_empty)


def _empty_rows(values: Array, codes: Array | None) -> Array:
    if codes is None:
        is_empty: Array = values != values  # noqa: PLR0124 - NaN and NaT
        return is_empty
    are_empty = _are_empty(values)
    return are_empty.take(codes) if are_empty.any() else np.zeros(len(codes), bool)


def _spread(cells: Array, is_null: Array, filler: Any) -> Array:
    if not is_null.any():
        return cells
    spread = np.full(len(is_null), filler, cells.dtype)
    spread[~is_null] = cells
    return spread


def _are_empty(values: Array) -> Array:
    types = set(map(type, values.tolist())) - {NoneType}
    if types <= {str}:
        return ~values.astype(bool)
    if types == {float}:
        result: Array = np.isnan(values.astype(np.float64))
        return result
    if types <= {int, Decimal}:
        return np.fromiter(map(is_, values, repeat(None)), bool, len(values))
    return np.fromiter(map(_is_empty, values), bool, len(values))


def _is_empty(value: Any) -> bool:
    if isinstance(value, str):
        return not value
    if isinstance(value, _HAVE_NAN):
        return bool(value != value)  # noqa: PLR0124 - NaN and NaT
    if value is None:
        return True
    pandas = sys.modules.get("pandas")
    return pandas is not None and (value is pandas.NA or value is pandas.NaT)


# --- encoding ------------------------------------------------------------------------------


def _encoded(column: Any) -> tuple[Array, Array | None]:
    """The ``values`` and the ``codes`` of a list, or of anything that NumPy takes as an array."""
    if isinstance(column, list | tuple):
        types = set(map(type, column))
        # NumPy would coerce a mixed list to one dtype, which could turn True into 1 or round a large integer.
        if len(types) > 1 or types & {str, Decimal}:
            return _different_values(list(column))
    array = np.asarray(column)
    if array.ndim > 1:
        return _different_values(list(column))
    if array.dtype.kind == "b":
        return _objects([np.False_, np.True_]), array.astype(np.uint8)
    return (array, None) if array.dtype.kind in "iufmM" else _different_values(array.tolist())


def _different_values(cells: list[Any]) -> tuple[Array, Array]:
    types = set(map(type, cells)) - {NoneType}
    # Values of different types can be equal, like True and 1, while only one is valid, so they must not be merged.
    are_comparable = len(types - {str}) <= 1
    # Deduplicating these numbers would take longer than converting each of them.
    are_numbers = types in ({Decimal}, {float}, {int})
    if are_comparable and not are_numbers:
        with suppress(TypeError):
            rows_by_value: dict[Any, int] = {}
            first_rows = np.fromiter(
                map(rows_by_value.setdefault, cells, range(len(cells)), strict=True), np.intp, len(cells)
            )
            places = np.cumsum(first_rows == np.arange(len(cells))) - 1
            return _objects([*rows_by_value]), places[first_rows]
    return _objects(cells), np.arange(len(cells))


def _objects(values: list[Any]) -> Array:
    return np.fromiter(values, object, len(values))
