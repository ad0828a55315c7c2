"""A table as lines of plain text, for a report that is not only printed."""

from typing import Final

from rich.console import Console
from rich.table import Table

#: No cell is wrapped or cut, whatever the terminal's width.
_WIDTH: Final = 10_000


def table_lines(table: Table) -> list[str]:
    """The lines of ``table``, whose cells are not markup."""
    console = Console(width=_WIDTH, force_terminal=False, markup=False, emoji=False, highlight=False)
    return ["".join(segment.text for segment in line) for line in console.render_lines(table, pad=False)]
