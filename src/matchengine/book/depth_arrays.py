"""The best price levels of a book as arrays of a fixed shape."""

from typing import Any, Final

from matchengine.book.arguments import parse_whole
from matchengine.book.row_loops import loops_for
from matchengine.book.scales import Scale
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.util.extras import needs_extra

with needs_extra("data"):
    import numpy as np

#: The maximum number of cells per array, at which the six arrays together take 6 GiB.
_MAX_CELLS: Final = 2**27
_MAX_LEVELS: Final = 2**20


def parse_levels(levels: object, rows: int) -> int:
    """Validate the number of price levels; raises ValueError if the arrays for ``rows`` rows would be too large."""
    width = parse_whole("levels", levels, 1, _MAX_LEVELS)
    if rows * width > _MAX_CELLS:
        raise ValueError(f"levels: {levels} for {rows:,} rows are over {_MAX_CELLS:,} in all; replay fewer rows")
    return width


def empty_depth(shape: int | tuple[int, int]) -> dict[str, Any]:
    """Allocate the six depth arrays.  They are uninitialized until a ``DepthWriter`` fills them."""
    return {
        "bid_price": np.empty(shape),
        "bid_quantity": np.empty(shape),
        "bid_orders": np.empty(shape, np.int64),
        "ask_price": np.empty(shape),
        "ask_quantity": np.empty(shape),
        "ask_orders": np.empty(shape, np.int64),
    }


def present_depth(engine: MatchingEngine, prices: Scale, quantities: Scale, levels: object) -> dict[str, Any]:
    """See :meth:`OrderBook.depth_arrays`.  The caller holds the book's lock."""
    width = parse_levels(levels, 1)
    depth = empty_depth(width)
    loops_for(engine).DepthWriter(engine, prices, quantities, depth, width).write(0)
    return depth
