"""Finds the columns of a replay in a table and in keyword arguments.

If a misspelt or unsupported column were silently dropped, the replay would not execute the orders that were meant.

Rules of this file.  A column that might change the meaning of a row is either read or refused, unless the caller lists
it in ``ignore``.  As with the headers of a CSV file, case, spaces and punctuation in column names do not matter.
"""

import re
from collections.abc import Collection, Mapping
from typing import Any, Final

from matchengine.book.arguments import BookTerms
from matchengine.book.columns import Column, length_of
from matchengine.book.scales import shown
from matchengine.util.column_names import column_key, leave_out, unsupported_column

_NAMES: Final = (
    *("action", "time", "account", "cl_ord_id", "side", "quantity", "price"),
    *BookTerms.__annotations__,
    *("new_cl_ord_id", "quantity_is_leaves", "lose_place"),
    *("symbol", "message", "unexplained"),
)
_NAMES_BY_KEY: Final = {column_key(name): name for name in _NAMES}
#: Patterns for likely wrong names of three columns.  If the table lacks one of these columns, an unknown column that
#: matches its pattern is an error, unless it is empty or ignored.
_NEAR_MISSES: Final = {
    "time": re.compile(r"time|date|stamp|^ts(event|recv)?$"),
    "cl_ord_id": re.compile(r"orderid|^o?id$"),
    "action": re.compile(r"action|event|operation|command"),
}


class Table:
    """The input columns, taken from ``table`` (which may be None) and ``keywords``.  A missing column is empty."""

    def __init__(self, table: Any, keywords: Mapping[str, Any], ignore: Collection[str]) -> None:
        ignored = {*map(column_key, [ignore] if isinstance(ignore, str) else ignore)}
        # A keyword beside a table may stand in for an ignored column, so ``ignore`` must not drop that keyword too.
        columns = [*keywords.items()] if table is None else _columns_of(table)
        additions = [] if table is None else [*keywords.items()]
        self.length = _common_length([*columns, *additions])
        kept = [(label, cells) for label, cells in columns if column_key(label) not in ignored]
        self._columns: dict[str, Column] = {}
        self._missing: dict[str, Column] = {}
        others = []
        for label, cells in [*kept, *additions]:
            name = _NAMES_BY_KEY.get(column_key(label))
            if name in self._columns:
                raise ValueError(f"{label}: the column {name} is given twice; give it once")
            if name:
                self._columns[name] = Column(label, cells, self.length)
            elif label in keywords and length_of(label, cells) is None:
                raise TypeError(f"{label}: there is no such keyword; the columns are {', '.join(_NAMES)}")
            else:
                others.append(Column(label, cells, self.length))
        for column in others:
            self._leave_out(column)
        if "symbol" in self:
            _check_one_symbol(self["symbol"])

    def __contains__(self, name: str) -> bool:
        return name in self._columns

    def __getitem__(self, name: str) -> Column:
        if name in self._columns:
            return self._columns[name]
        # Callers ask once for each row, and an empty column takes as long to make as the table is long.
        if name not in self._missing:
            self._missing[name] = Column(name, None, self.length)
        return self._missing[name]

    def _leave_out(self, column: Column) -> None:
        # pandas writes its row index to a CSV file as a column without a name.
        if column.is_empty.all() or not column.name:
            return
        row = int(column.is_empty.argmin())
        for name, pattern in _NEAR_MISSES.items():
            if name not in self and pattern.search(column_key(column.name)):
                problem = unsupported_column(column.name, column.cell(row))
                raise ValueError(f"{column.field(row)}: {problem}, or rename it to {name}")
        try:
            leave_out(column.name, column.cell(row), "replay")
        except ValueError as error:
            raise ValueError(f"{column.field(row)}: {error}; a replay reads {', '.join(_NAMES)}") from None


def is_table(given: Any) -> bool:
    """Whether the argument is a table with named columns, rather than a single column."""
    return isinstance(given, Mapping) or _labels_of(given) is not None


def _labels_of(table: Any) -> Any:
    # Look at the type, because a pandas Series exposes its row labels as attributes of the instance.
    for attribute in ("column_names", "columns"):
        if hasattr(type(table), attribute):
            return getattr(table, attribute)
    return getattr(getattr(table, "dtype", None), "names", None)


def _columns_of(table: Any) -> list[tuple[str, Any]]:
    if table is None:
        return []
    if isinstance(table, Mapping):
        return [(str(label), cells) for label, cells in table.items() if cells is not None]
    labels = list(_labels_of(table))
    if repeated := [label for label in labels if labels.count(label) > 1]:
        raise ValueError(f"{repeated[0]}: the table has this column twice; give it once")
    columns = [(str(label), table[label]) for label in labels]
    # A pandas DataFrame may keep its times or ids in the index.
    index: Any = getattr(table, "index", None)
    for level, label in enumerate(getattr(index, "names", ())):
        cells = index.get_level_values(level)
        if label is not None and label not in labels:
            columns.append((str(label), cells))
        elif label is None and cells.dtype.kind in "mM":
            columns.append(("datetime", cells))
    return columns


def _common_length(given: list[tuple[str, Any]]) -> int:
    lengths = {label: length for label, cells in given if (length := length_of(label, cells)) is not None}
    if len(set(lengths.values())) != 1:
        raise ValueError(f"columns: their lengths are {lengths}; give a table or columns, all equally long")
    return max(lengths.values())


def _check_one_symbol(column: Column) -> None:
    if column.is_empty.all():
        return
    first = column.cell(int(column.is_empty.argmin()))
    if (is_other := ~column.is_empty & (column.cells() != first)).any():
        row = int(is_other.argmax())
        raise ValueError(
            f"{column.field(row)}: {shown(column.cell(row))} follows {shown(first)}, but a book has one instrument; "
            "filter the table"
        )
