"""The files that a backtest leaves in its directory."""

from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final

from matchengine.bot_testing.backtest.report import Report
from matchengine.bot_testing.backtest.report_data import closed_trades_csv, fills_csv
from matchengine.bot_testing.backtest.report_page import as_html
from matchengine.errors import InputError

_CONTENTS: Final[dict[str, Callable[[Report], str]]] = {
    "report.html": as_html,
    "fills.csv": lambda report: fills_csv(report.results),
    "closed_trades.csv": lambda report: closed_trades_csv(report.results),
}


def set_aside(directory: Path) -> None:
    """Rename the files of the run before, so that a run without a result does not seem to have one."""
    for name in _CONTENTS:
        try:
            with suppress(FileNotFoundError, NotADirectoryError):
                (directory / name).replace(directory / f"{name}.old")
        except OSError as error:
            raise InputError(
                f"--output {directory}: {name} cannot be replaced: {error.strerror}; "
                "if another program has the file open, close it there"
            ) from None


def write(directory: Path, report: Report) -> list[Path]:
    """Write all files, and return their paths."""
    for name, content in _CONTENTS.items():
        (directory / name).write_text(content(report), encoding="utf-8", newline="")
    return [directory / name for name in _CONTENTS]
