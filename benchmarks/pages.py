"""Samples as Markdown tables, and their places in the documents."""

from __future__ import annotations

import math
import os
import re
from pathlib import Path
from statistics import median

#: The figures of one measurement by column.
Figures = dict[str, float]
#: Or why it was not run.
Result = Figures | str
Samples = dict[str, list[Result]]
#: The column with our rate as a percentage of an earlier release's, in the same round.
RATIO = "% of that"

#: What the README states: its words, the part and the column of the figures, and their rows for the two backends.
HEADLINES = {
    "30 REST bots that quote, replace, trade and poll, with their streams": (
        "bots",
        "requests/s",
        ("30 bots", "30 bots, HashiCorp backend"),
    ),
    "a venue's orders in batches: 1,000 accounts, balances, limits, fees": (
        "batches",
        "messages/s",
        ("a venue", "a venue, HashiCorp backend"),
    ),
    "a single order": ("single", "ms, median", ("1 caller", "1 caller, HashiCorp backend")),
    "100 FIX sessions through one gateway": (
        "fix",
        "orders/s",
        ("100 sessions, 32 orders in flight each", "the same, HashiCorp backend"),
    ),
    "from the kill of the leader to the next acknowledged order": (
        "failover",
        "ms",
        ("native backend", "HashiCorp backend"),
    ),
}


def rounded(figure: float) -> str:
    """With three digits, or two below 10: runs differ by more than that."""
    decimals = (2 if figure >= 10 else 1) - math.floor(math.log10(figure)) if figure else 0
    return f"{round(figure, decimals):,.{max(decimals, 0)}f}"


def table(samples: Samples) -> str:
    """The median of each figure.  The first column and the ratio also have the lowest and the highest sample."""
    measured = [row[0] for row in samples.values() if not isinstance(row[0], str)]
    columns = list(dict.fromkeys(column for figures in measured for column in figures)) or ["result"]
    lines = [["", *columns], ["---"] * (1 + len(columns))]
    for name, row in samples.items():
        if not isinstance(row[0], str):
            cells = [_cell(row, each, has_range=each in (columns[0], RATIO)) for each in columns]
        else:
            cells = [f"not run: {row[0]}", *[""] * (len(columns) - 1)]
        lines.append([name, *cells])
    return _markdown(lines)


def _cell(row: list[Figures], column: str, *, has_range: bool) -> str:
    samples = [figures[column] for figures in row if column in figures]
    if has_range and len(samples) > 1:
        return f"{rounded(median(samples))} ({rounded(min(samples))} to {rounded(max(samples))})"
    return rounded(median(samples)) if samples else ""


def _markdown(lines: list[list[str]]) -> str:
    return "\n".join(f"| {' | '.join(line)} |" for line in lines)


def headlines(page: str) -> str:
    """The table of the README, from the tables of docs/performance.md."""
    cores = len(os.sched_getaffinity(0))
    lines = [[f"three nodes and their clients on {cores} cores, medians", "native Raft", "HashiCorp Raft"], ["---"] * 3]
    for words, (part, column, rows) in HEADLINES.items():
        lines.append([words, *(_headline(_place(page, part)[1], row, column) for row in rows)])
    return _markdown(lines)


def _headline(block: str, row: str, column: str) -> str:
    lines = [[cell.strip() for cell in line.split("|")[1:]] for line in block.splitlines() if line.startswith("|")]
    cells = next(line for line in lines if line[0] == row)
    if cells[1].startswith("not run"):
        return cells[1]
    return f"{cells[lines[0].index(column)].split()[0]} {column.removesuffix(', median')}"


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
