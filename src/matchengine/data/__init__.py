"""Orders, executions, trades, movements, books and candles as Apache Arrow tables, for notebooks and research.

Convert a table with ``table.to_pandas()`` or ``polars.from_arrow(table)``.  Prices and quantities are exact decimals,
and times are the exchange's, in UTC.  Functions that read history raise GapError if a requested start or id is no
longer kept.  Without a start or id, they warn if older rows are missing, and raise only if no row is left.
"""

from matchengine.util.extras import needs_extra

with needs_extra("data"):
    import pyarrow as pa  # noqa: F401 - an optional package, which all of this needs

from matchengine.data.candles import candles
from matchengine.data.history import (
    daily_statistics,
    executions,
    futures,
    movements,
    orders,
    past_candles,
    statement,
    trades,
)
from matchengine.data.order_flow import order_flow
from matchengine.data.sent_orders import send_orders
from matchengine.data.tables import book

__all__ = [
    "book",
    "candles",
    "daily_statistics",
    "executions",
    "futures",
    "movements",
    "order_flow",
    "orders",
    "past_candles",
    "send_orders",
    "statement",
    "trades",
]
