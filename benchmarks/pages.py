"""Samples as Markdown tables, and their places in the documents."""

import math
import os
import re
from pathlib import Path
from statistics import median

from benchmarks.peers import PEER_RATIOS, Cell
from matchengine.replication.client.commands.session import WINDOW

#: The figures of one measurement by column.
Figures = dict[str, float]
#: Or why it was not run.
Result = Figures | str
Samples = dict[str, list[Result]]
OFFERED, MEDIAN, P99 = "offered, orders/s", "median, ms", "p99, ms"
#: In a column of an earlier release, this stands between the unit and the release.
_AT = " @ "

PERFORMANCE = "docs/reference/performance.md"
BENCHMARKS = "benchmarks/README.md"
#: Each block has its place in one of these pages.
PAGES = (PERFORMANCE, "docs/guides/scaling.md", BENCHMARKS, "README.md")

#: The rows of the README: their words, the part with the figures, and its rows for the two backends.
HEADLINES = {
    "30 REST bots": ("bots", ("30 bots", "30 bots, HashiCorp backend")),
    "100 FIX sessions": (
        "fix",
        ("100 sessions, 1 order in flight each", "100 sessions, 1 order in flight each, HashiCorp backend"),
    ),
    f"{WINDOW} batches of 1,000 in flight": ("batches", ("a venue", "a venue, HashiCorp backend")),
    "failover, to the next acknowledged order": ("failover", ("native backend", "HashiCorp backend")),
}
#: The round trip between the nodes of the part "distance", and the row and columns of it that the README has.
ROUND_TRIP_S = 0.08
DISTANT_ROW = "an order, 1,000 a second"
DISTANT_COLUMNS = ("native backend", "HashiCorp backend")


def of_release(name: str, figures: Figures) -> Figures:
    """The figures of an earlier release that are compared with ours.  In a closed loop, latency follows the rate."""
    return {f"{unit}{_AT}{name}": figure for unit, figure in figures.items() if unit not in (MEDIAN, P99)}


def _significant(figure: float, digits: int) -> float:
    return float(f"{figure:.{digits}g}")


def rounded(figure: float, digits: int = 2) -> str:
    """The figure with this many significant digits.  Runs differ by more than the second."""
    figure = _significant(figure, digits)
    decimals = digits - 1 - math.floor(math.log10(figure)) if figure else 0
    return f"{figure:,.{max(decimals, 0)}f}"


def table(samples: Samples, digits: int = 2) -> str:
    """The median of each figure of this version, with the lowest and the highest sample unless they are equal."""
    measured = [row[0] for row in samples.values() if not isinstance(row[0], str)]
    ours = (column for figures in measured for column in figures if _AT not in column)
    columns = list(dict.fromkeys(ours)) or ["result"]
    lines = [["", *columns], ["---"] * (1 + len(columns))]
    for name, row in samples.items():
        if not isinstance(row[0], str):
            cells = [_cell([figures[each] for figures in row if each in figures], digits) for each in columns]
        else:
            cells = [f"not run: {row[0]}", *[""] * (len(columns) - 1)]
        lines.append([name, *cells])
    return _markdown(lines)


def missing_figures(samples: Samples) -> str:
    """Why the samples do not fill a table, or "" if every row was measured in every round."""
    if not samples:
        return "it has no rows"
    for name, row in samples.items():
        for result in row:
            if isinstance(result, str):
                return f'the row "{name}" {result}'
    return ""


def comparison(samples: Samples, version: str) -> str:
    """The medians of this version and of the earlier release with their ratio, or "" if no release was measured."""
    lines = []
    release = ""
    for name, row in samples.items():
        if isinstance(row[0], str):
            continue
        for column in (each for each in row[0] if _AT in each):
            unit, _, release = column.partition(_AT)
            ours = [figures[unit] for figures in row]
            theirs = [figures[column] for figures in row]
            lines.append([name, unit, *_compared_cells(ours, theirs)])
    head = [f"beside {release}", "figure", version, release, "ratio", "in single rounds"]
    return _markdown([head, ["---"] * len(head), *lines]) if lines else ""


def _compared_cells(ours: list[float], theirs: list[float]) -> list[str]:
    """The ratio is taken from the medians as they are printed, so a reader who divides them gets the same.

    A figure of the earlier release that is zero has no ratio.
    """
    our_median = _significant(median(ours), 3)
    their_median = _significant(median(theirs), 3)
    ratios = [our / their for our, their in zip(ours, theirs, strict=True) if their]
    return [
        rounded(our_median, 3),
        rounded(their_median, 3),
        _ratio(our_median / their_median) if their_median else "",
        f"{_ratio(min(ratios))}\N{EN DASH}{_ratio(max(ratios))}" if ratios else "",
    ]


def _ratio(ratio: float) -> str:
    """Two decimals, or more if they would show only one digit."""
    return rounded(ratio) if ratio < 0.1 else f"{ratio:.2f}"


def _cell(samples: list[float], digits: int) -> str:
    if not samples:
        return ""
    lowest, middle, highest = (rounded(pick(samples), digits) for pick in (min, median, max))
    return middle if lowest == highest else f"{middle} ({lowest}–{highest})"  # noqa: RUF001 - a range


def _markdown(lines: list[list[str]]) -> str:
    return "\n".join(f"| {' | '.join(line)} |" for line in lines)


def headlines(page: str) -> str:
    """The README's table of rates, from the tables of docs/reference/performance.md."""
    cores = len(os.sched_getaffinity(0))
    lines = [[f"three nodes and their clients on {cores} cores, medians", "native Raft", "HashiCorp Raft"], ["---"] * 3]
    for words, (part, rows) in HEADLINES.items():
        lines.append([words, *(_headline(_place(page, part)[1], row) for row in rows)])
    lines.append(_distant_headline(_place(page, "distance")[1]))
    return _markdown(lines)


def _distant_headline(block: str) -> list[str]:
    """The latency between regions in milliseconds; ``block`` has it in round trips."""
    round_trip_ms = ROUND_TRIP_S * 1000
    latencies_ms = [_figure(block, Cell(DISTANT_ROW, column)) * round_trip_ms for column in DISTANT_COLUMNS]
    words = f"an order between regions (round trip {round_trip_ms:g} ms)"
    return [words, *(f"{rounded(latency_ms)} ms" for latency_ms in latencies_ms)]


def _headline(block: str, row: str) -> str:
    """The first figure of a row with its unit, and the median latency if the row has one."""
    figures = _medians(block, row)
    unit = next(iter(figures))
    return f"{figures[unit]} {unit}" + (f", {figures[MEDIAN]} ms" if MEDIAN in figures else "")


def peer_ratios(text: str) -> str:
    """The README's table of ratios, from the medians as ``text`` prints them.  Above 1, we are faster."""
    lines = [["load", "peer", "our speed / the peer's"], ["---"] * 3]
    for ratio in PEER_RATIOS:
        block = _place(text, ratio.part)[1]
        ours = _figure(block, ratio.ours)
        speed = ours / _figure(block, ratio.theirs) if ratio.theirs else 1 / ours
        lines.append([ratio.load, ratio.peer, rounded(speed)])
    return _markdown(lines)


def _figure(block: str, cell: Cell) -> float:
    return float(_medians(block, cell.row)[cell.column].replace(",", ""))


def _medians(block: str, row: str) -> dict[str, str]:
    """The printed medians of a row in the block's table, by column."""
    lines = [[cell.strip() for cell in line.split("|")[1:-1]] for line in block.splitlines() if line.startswith("|")]
    rows = {name: cells for name, *cells in lines}
    _, *columns = lines[0]
    return {column: cell.partition(" ")[0] for column, cell in zip(columns, rows[row], strict=True)}


def _marker(name: str) -> str:
    return f"<!-- make bench: {name} -->"


def _place(page: str, name: str) -> re.Match[str]:
    place = re.search(f"{_marker(name)}(.*?)<!-- end -->", page, re.DOTALL)
    if place is None:
        raise LookupError(f"a page has no {_marker(name)} with its <!-- end -->")
    return place


def _fill(texts: dict[str, str], name: str, block: str) -> None:
    """Put the block between the markers of its name, in the one page that has them."""
    pages = [page for page, text in texts.items() if _marker(name) in text]
    if len(pages) != 1:
        raise LookupError(f"{_marker(name)} is in {len(pages)} pages, and must be in one of {', '.join(texts)}")
    text = texts[pages[0]]
    place = _place(text, name)
    texts[pages[0]] = f"{text[: place.start(1)]}\n\n{block}\n\n{text[place.end(1) :]}"


def rewrite(root: Path, blocks: dict[str, str]) -> None:
    """Write the blocks into their pages and renew the README's tables, or write nothing if a block has no place."""
    texts = {page: (root / page).read_text(encoding="utf-8") for page in PAGES}
    for name, block in blocks.items():
        _fill(texts, name, block)
    # The README names this computer's cores, which must not label the figures of another computer.
    if "distance" in blocks or any(part in blocks for part, _ in HEADLINES.values()):
        _fill(texts, "headlines", headlines(texts[PERFORMANCE]))
    _fill(texts, "peers", peer_ratios(texts[PERFORMANCE] + texts[BENCHMARKS]))
    for page, text in texts.items():
        (root / page).write_text(text, encoding="utf-8")
