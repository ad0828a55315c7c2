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
    "the same orders from one account without rules": (
        "batches",
        "messages/s",
        ("one account", "one account, HashiCorp backend"),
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
    """The median of each figure.  The first column also has the lowest and the highest sample."""
    measured = [row[0] for row in samples.values() if not isinstance(row[0], str)]
    columns = list(dict.fromkeys(column for figures in measured for column in figures)) or ["result"]
    lines = [["", *columns], ["---"] * (1 + len(columns))]
    for name, row in samples.items():
        if not isinstance(row[0], str):
            cells = [rounded(median(figures[each] for figures in row)) if each in row[0] else "" for each in columns]
            first = [figures[columns[0]] for figures in row]
            cells[0] += f" ({rounded(min(first))} to {rounded(max(first))})" if len(row) > 1 else ""
        else:
            cells = [f"not run: {row[0]}", *[""] * (len(columns) - 1)]
        lines.append([name, *cells])
    return _markdown(lines)


def _markdown(lines: list[list[str]]) -> str:
    return "\n".join(f"| {' | '.join(line)} |" for line in lines)


def headlines(samples: dict[str, Samples]) -> str:
    """The table of the README."""
    cores = len(os.sched_getaffinity(0))
    lines = [[f"three nodes and their clients on {cores} cores, medians", "native Raft", "HashiCorp Raft"], ["---"] * 3]
    for words, (part, column, rows) in HEADLINES.items():
        lines.append([words, *(_headline(samples[part][row], column) for row in rows)])
    return _markdown(lines)


def _headline(row: list[Result], column: str) -> str:
    if isinstance(row[0], str):
        return f"not run: {row[0]}"
    return f"{rounded(median(figures[column] for figures in row))} {column.removesuffix(', median')}"


def filled(text: str, blocks: dict[str, str]) -> str:
    """A page with each block between the markers of its name."""
    for name, block in blocks.items():
        marker = f"<!-- make bench: {name} -->"
        place = re.search(f"{marker}(.*?)<!-- end -->", text, re.DOTALL)
        if place is None:
            raise LookupError(f"a page has no {marker} with its <!-- end -->")
        text = f"{text[: place.start(1)]}\n\n{block}\n\n{text[place.end(1) :]}"
    return text


def rewrite(pages: dict[Path, dict[str, str]]) -> None:
    """Write the blocks into their pages, or nothing if one has no place."""
    texts = {page: filled(page.read_text(), blocks) for page, blocks in pages.items()}
    for page, text in texts.items():
        page.write_text(text)
