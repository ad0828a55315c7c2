"""Candles of any interval from a table of trades."""

import re
from typing import Final

import pyarrow as pa
import pyarrow.compute as pc

_INTERVAL: Final = re.compile(r"([1-9]\d{0,3})([smhdwM])")
_UNITS: Final = {"s": "second", "m": "minute", "h": "hour", "d": "day", "w": "week", "M": "month"}


def candles(trades: pa.Table, interval: str) -> pa.Table:
    """Return a candle with prices and volume for each interval that has trades; ``time`` is the interval's start.

    ``trades`` needs the columns ``time``, ``price`` and ``quantity``, oldest first.  ``interval`` is a number followed
    by ``s``, ``m``, ``h``, ``d``, ``w`` (weeks from Monday) or ``M`` (months); anything else raises ValueError.
    """
    parts = _INTERVAL.fullmatch(interval)
    if parts is None:
        raise ValueError(f"interval {interval[:40]!r} is not a number from 1 to 9999 with one of s, m, h, d, w, M")
    rows = pa.table(
        {
            "time": pc.floor_temporal(trades["time"], int(parts[1]), _UNITS[parts[2]]),
            "price": trades["price"],
            "quantity": trades["quantity"],
            "row": pa.array(range(len(trades)), pa.int64()),
        }
    )
    found = rows.group_by("time").aggregate(
        [("row", "min"), ("row", "max"), ("price", "min"), ("price", "max"), ("quantity", "sum"), ("row", "count")]
    )
    found = found.sort_by("row_min")
    # Arrow has no first and last for decimals, so their rows are looked up.
    return pa.table(
        {
            "time": found["time"],
            "open": trades["price"].take(found["row_min"]),
            "high": found["price_max"],
            "low": found["price_min"],
            "close": trades["price"].take(found["row_max"]),
            "volume": found["quantity_sum"],
            "trades": found["row_count"],
        }
    )
