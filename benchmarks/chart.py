"""The chart of latency against offered load."""

from itertools import groupby
from pathlib import Path
from statistics import median

import matplotlib as mpl
from matplotlib.axes import Axes
from matplotlib.figure import Figure
from matplotlib.ticker import LogLocator, NullFormatter

from benchmarks.pages import MEDIAN, OFFERED, P99, Figures, Samples

#: The background is transparent, so every colour has to be legible on white and on black.
_INK = "#767f89"
_LINES = (("#2f81f7", "o"), ("#d9730d", "s"), ("#1f9d6b", "^"))
_STYLE = {
    "font.size": 11,
    "svg.hashsalt": "latency",
    "axes.spines.top": False,
    "axes.spines.right": False,
    **dict.fromkeys(("text.color", "axes.labelcolor", "axes.edgecolor", "xtick.color", "ytick.color"), _INK),
}


def draw(samples: Samples, path: Path) -> None:
    """Write the samples of benchmarks/latency.py as a picture, in the format of the file's suffix."""
    with mpl.rc_context(_STYLE):
        figure = Figure(figsize=(8, 4.2), layout="constrained")
        panels = figure.subplots(1, 2, sharex=True, sharey=True)
        for axes, column, title in zip(panels, (MEDIAN, P99), ("Median", "99th percentile"), strict=True):
            protocols = groupby(samples, lambda row: row.partition(",")[0])
            for (protocol, rows), (color, marker) in zip(protocols, _LINES, strict=True):
                _curve(axes, [samples[row] for row in rows], column, label=protocol, color=color, marker=marker)
            axes.set(title=title, xlabel="offered load, orders/s", xscale="log", yscale="log")
            axes.grid(color=_INK, alpha=0.25)
        for axis in (panels[0].xaxis, panels[0].yaxis):
            axis.set_major_locator(LogLocator(subs=(1, 3)))
            axis.set_major_formatter("{x:,g}")
            axis.set_minor_formatter(NullFormatter())
        panels[0].set_ylabel("latency, ms")
        figure.legend(*panels[0].get_legend_handles_labels(), loc="outside upper center", ncols=3, frameon=False)
        figure.savefig(path, transparent=True, metadata={"Creator": None, "Date": None})


def _curve(axes: Axes, loads: list[list[Figures]], column: str, **style: str) -> None:
    """A point for the median of the rounds at each load, and bars for their ranges."""
    (x, x_range), (y, y_range) = (_medians(loads, name) for name in (OFFERED, column))
    axes.errorbar(x, y, xerr=x_range, yerr=y_range, markersize=5, linewidth=1.6, elinewidth=0.8, **style)


def _medians(loads: list[list[Figures]], column: str) -> tuple[list[float], list[list[float]]]:
    """The median at each load, and its distances to the lowest and the highest sample."""
    points = [[figures[column] for figures in rounds] for rounds in loads]
    below, above = [median(each) - min(each) for each in points], [max(each) - median(each) for each in points]
    return [*map(median, points)], [below, above]
