"""Samples as Markdown tables, and their places in the documents."""

from __future__ import annotations

import math
import os
import re
from pathlib import Path
from statistics import median

from matchengine.replication.client.session import WINDOW

#: The figures of one measurement by column.
Figures = dict[str, float]
#: Or why it was not run.
Result = Figures | str
Samples = dict[str, list[Result]]
OFFERED, MEDIAN, P99 = "offered, orders/s", "median, ms", "p99, ms"
#: In a column of an earlier release, this stands between the unit and the release.
_AT = " @ "

#: The rows of the README: their words, the part with the figures, and its rows for the two backends.
HEADLINES = {
    "30 REST bots that quote, replace, trade and poll at a strict gateway, 1 request in flight each": (
        "bots",
        ("30 bots", "30 bots, HashiCorp backend"),
    ),
    "100 FIX sessions, 1 order in flight each": (
        "fix",
        ("100 sessions, 1 order in flight each", "100 sessions, 1 order in flight each, HashiCorp backend"),
    ),
    "1 Python client, 1 order in flight": ("single", ("1 client, gRPC", "1 client, gRPC, HashiCorp backend")),
    f"{WINDOW} batches of 1,000 messages in flight, with balances, limits and fees": (
        "batches",
        ("a venue", "a venue, HashiCorp backend"),
    ),
    "failover: from killing the leader to the next acknowledged order": (
        "failover",
        ("native backend", "HashiCorp backend"),
    ),
}


def of_release(name: str, figures: Figures) -> Figures:
    """The figures of an earlier release that are compared with ours.  In a closed loop, latency follows the rate."""
    return {f"{unit}{_AT}{name}": figure for unit, figure in figures.items() if unit not in (MEDIAN, P99)}


def rounded(figure: float, digits: int = 2) -> str:
    """The figure with so many significant digits.  Runs differ by more than the second."""
    figure = float(f"{figure:.{digits}g}")
    decimals = digits - 1 - math.floor(math.log10(figure)) if figure else 0
    return f"{figure:,.{max(decimals, 0)}f}"


def table(samples: Samples) -> str:
    """The median of each figure, with the lowest and the highest sample unless they are equal.

    The figures of an earlier release follow in a second table.
    """
    measured = [row[0] for row in samples.values() if not isinstance(row[0], str)]
    ours = (column for figures in measured for column in figures if _AT not in column)
    columns = list(dict.fromkeys(ours)) or ["result"]
    lines = [["", *columns], ["---"] * (1 + len(columns))]
    for name, row in samples.items():
        if not isinstance(row[0], str):
            cells = [_cell([figures[each] for figures in row if each in figures]) for each in columns]
        else:
            cells = [f"not run: {row[0]}", *[""] * (len(columns) - 1)]
        lines.append([name, *cells])
    return f"{_markdown(lines)}\n\n{_comparison(samples)}".rstrip()


def _comparison(samples: Samples) -> str:
    """Both medians and their ratio, with enough digits that a reader who divides them gets the same."""
    lines = []
    release = ""
    for name, row in samples.items():
        if isinstance(row[0], str):
            continue
        for column in (each for each in row[0] if _AT in each):
            unit, _, release = column.partition(_AT)
            ours = median(figures[unit] for figures in row)
            theirs = median(figures[column] for figures in row)
            ratios = [figures[unit] / figures[column] for figures in row]
            spread = f"{min(ratios):.2f}\N{EN DASH}{max(ratios):.2f}"
            lines.append([name, unit, rounded(ours, 3), rounded(theirs, 3), f"{ours / theirs:.2f}", spread])
    head = [f"beside {release}", "figure", "this version", release, "ratio", "in single rounds"]
    return _markdown([head, ["---"] * len(head), *lines]) if lines else ""


def _cell(samples: list[float]) -> str:
    if not samples:
        return ""
    lowest, middle, highest = (rounded(pick(samples)) for pick in (min, median, max))
    return middle if lowest == highest else f"{middle} ({lowest}–{highest})"  # noqa: RUF001 - a range


def _markdown(lines: list[list[str]]) -> str:
    return "\n".join(f"| {' | '.join(line)} |" for line in lines)


def headlines(page: str) -> str:
    """The table of the README, from the tables of docs/reference/performance.md."""
    cores = len(os.sched_getaffinity(0))
    lines = [[f"three nodes and their clients on {cores} cores, medians", "native Raft", "HashiCorp Raft"], ["---"] * 3]
    for words, (part, rows) in HEADLINES.items():
        lines.append([words, *(_headline(_place(page, part)[1], row) for row in rows)])
    return _markdown(lines)


def _headline(block: str, row: str) -> str:
    """The first figure of a row with its unit, and the median latency if the row has one."""
    lines = [[cell.strip() for cell in line.split("|")[1:]] for line in block.splitlines() if line.startswith("|")]
    cells = next((line for line in lines if line[0] == row), [row, "not run"])
    if cells[1].startswith("not run"):
        return cells[1]
    figures = {column: cell.partition(" ")[0] for column, cell in zip(lines[0], cells, strict=True)}
    unit = lines[0][1]
    return f"{figures[unit]} {unit}" + (f", {figures[MEDIAN]} ms" if MEDIAN in figures else "")


def _place(page: str, name: str) -> re.Match[str]:
    marker = f"<!-- make bench: {name} -->"
    place = re.search(f"{marker}(.*?)<!-- end -->", page, re.DOTALL)
    if place is None:
        raise LookupError(f"a page has no {marker} with its <!-- end -->")
    return place


def filled(text: str, blocks: dict[str, str]) -> str:
    """A page with each block between the markers of its name."""
    for name, block in blocks.items():
        place = _place(text, name)
        text = f"{text[: place.start(1)]}\n\n{block}\n\n{text[place.end(1) :]}"
    return text


def rewrite(pages: dict[Path, dict[str, str]]) -> None:
    """Write the blocks into their pages, or nothing if one has no place."""
    texts = {page: filled(page.read_text(), blocks) for page, blocks in pages.items()}
    for page, text in texts.items():
        page.write_text(text)
