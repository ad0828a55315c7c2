"""From a recording's file to a table and to a book, beside NautilusTrader and hftbacktest."""

import asyncio
import atexit
import shutil
import sys
import tempfile
from functools import cache
from pathlib import Path
from typing import NamedTuple

from benchmarks.cluster import Plan, Rows
from benchmarks.engines import fed
from benchmarks.flow import ROOT
from benchmarks.pages import Figures
from benchmarks.recorded_day import Day, write_day

_READERS = ROOT / "benchmarks" / "recording_readers"
_ENVIRONMENTS = ROOT / "build" / "bots"
_OURS = "matchengine"
_WARM_UP_ROWS = 1000


class _Row(NamedTuple):
    """A program of recording_readers, and fields of ``Day``: the file that it reads, and the same rows as text."""

    program: str
    file: str
    texts: tuple[str, ...] = ("csv",)


_ROWS = {
    "Databento's CSV": _Row(_OURS, "csv"),
    "LOBSTER": _Row(_OURS, "messages", ("messages", "books")),
    "DBN": _Row(_OURS, "dbn"),
    "DBN, NautilusTrader": _Row("nautilus", "dbn"),
    "DBN, hftbacktest": _Row("hftbacktest", "dbn"),
}


async def to_tables_and_books(plan: Plan) -> Rows:
    """A row for each format and program.  The programs that read the same rows must end with the same best prices."""
    day = await asyncio.to_thread(_day, plan.recorded_rows)
    warm_up = await asyncio.to_thread(_day, _WARM_UP_ROWS)
    results = dict.fromkeys(_ROWS)
    best_prices = {}
    for name, row in plan.in_turn(_ROWS.items()):
        if not (python := _python_of(row.program)):
            results[name] = f"needs `tests/install.sh {row.program}`"
            continue
        loop = await _pass(sys.executable, "csv", [getattr(day, text) for text in row.texts])
        costs = await _pass(python, row.program, [getattr(warm_up, row.file), getattr(day, row.file)])
        expected = best_prices.setdefault(row.texts, costs["best_prices"])
        if costs["best_prices"] != expected:
            raise RuntimeError(f"{name}: ends with the prices {costs['best_prices']}, and another with {expected}")
        results[name] = _figures(costs, loop["cpu_s"], plan.recorded_rows)
    for name, result in results.items():
        yield name, result


@cache
def _day(rows: int) -> Day:
    """All rounds read the same files, because writing them takes longer than a round."""
    directory = Path(tempfile.mkdtemp(prefix="recordings-"))
    atexit.register(shutil.rmtree, directory)
    return write_day(directory / "day", rows)


def _python_of(program: str) -> str | None:
    if program == _OURS:
        return sys.executable
    environment = _ENVIRONMENTS / program
    return str(environment / "bin" / "python") if (environment / ".installed").exists() else None


async def _pass(python: str, program: str, paths: list[Path]) -> dict:
    return await fed([python, str(_READERS / f"with_{program}.py"), *map(str, paths)], [])


def _figures(costs: dict, loop_s: float, rows: int) -> Figures:
    return {
        "to a table / `csv.reader`": costs["table_s"] / loop_s,
        "to a book / `csv.reader`": costs["book_s"] / loop_s,
        "to a book, µs a row": costs["book_s"] / rows * 1e6,
        "peak bytes a row": costs["peak_bytes"] / rows,
    }
