"""The best price levels of a book as arrays of a fixed shape."""

from __future__ import annotations

from typing import Any, Final

from matchengine.book.arguments import parse_whole
from matchengine.book.commands import INSTRUMENT
from matchengine.book.scales import Scale
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.util.extras import needs_extra

with needs_extra("data"):
    import numpy as np

#: The most cells of one array.  All six arrays then take 6 GiB.
_MAX_CELLS: Final = 2**27
_MAX_LEVELS: Final = 2**20
_SIDES: Final = ("bid", "ask")


def empty_depth(rows: int, levels: object) -> dict[str, Any]:
    """Arrays of the shape (rows, levels) that have only padding; raises ValueError if they would be too large."""
    shape = (rows, parse_whole("levels", levels, 1, _MAX_LEVELS))
    if rows * shape[1] > _MAX_CELLS:
        raise ValueError(f"levels: {levels} for {rows:,} rows are over {_MAX_CELLS:,} in all; replay fewer rows")
    depth: dict[str, Any] = {}
    for side in _SIDES:
        depth[f"{side}_price"] = np.full(shape, np.nan)
        depth[f"{side}_quantity"] = np.zeros(shape)
        depth[f"{side}_orders"] = np.zeros(shape, np.int64)
    return depth


def write_depth(depth: dict[str, Any], row: int, engine: MatchingEngine, prices: Scale, quantities: Scale) -> None:
    """Write the present price levels into a row of :func:`empty_depth`."""
    both_sides = engine.depth(INSTRUMENT, depth["bid_price"].shape[1])
    for side, levels in zip(_SIDES, both_sides, strict=True):
        if levels:
            ticks, lots, orders = zip(*levels, strict=True)
            depth[f"{side}_price"][row, : len(levels)] = [prices.floats[each] for each in ticks]
            depth[f"{side}_quantity"][row, : len(levels)] = [quantities.floats[each] for each in lots]
            depth[f"{side}_orders"][row, : len(levels)] = orders
