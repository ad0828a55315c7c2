"""The one parser of times on a book's clock, for single calls and for the cells of a table.

It recognizes NumPy's scalars without importing NumPy, which is optional.
"""

from __future__ import annotations

from contextlib import suppress
from datetime import datetime, time, timedelta
from typing import Any

from matchengine.book.arguments import as_whole, parse_whole
from matchengine.book.scales import shown
from matchengine.exchange.types import MAX_INT64


def parse_time(field: str, value: Any) -> int:
    """Validate a time.  A whole number stays as it is, and all other forms become nanoseconds.

    A datetime counts from the epoch, and needs a time zone unless it is NumPy's, which is in UTC.  A timedelta counts
    from the book's time 0.
    """
    if type(value) is not int:
        value = _as_number(field, value)
    return parse_whole(field, value)


def _as_number(field: str, value: Any) -> Any:
    if isinstance(value, str):
        raise TypeError(f"{field}: {shown(value)} is a text; convert it to a datetime, a timedelta or a whole number")
    if isinstance(value, time):
        raise TypeError(f"{field}: {value} is a time of day; give a datetime, or a timedelta since the book's time 0")
    if isinstance(value, datetime):
        from matchengine.venue.client.arguments import time_ns  # noqa: PLC0415 - it loads the protocol's messages

        return time_ns(field, value)
    if isinstance(value, timedelta):
        # A pandas Timedelta also has nanoseconds, which the division drops.
        return value // timedelta(microseconds=1) * 1000 + getattr(value, "nanoseconds", 0)
    is_numpy_time = type(value).__name__ in ("datetime64", "timedelta64")
    return _numpy_nanoseconds(field, value) if is_numpy_time else as_whole(field, value)


def _numpy_nanoseconds(field: str, value: Any) -> int:
    # Nanoseconds overflow after the year 2262.  A newer NumPy raises an error then, and an older one wraps around.
    with suppress(OverflowError):
        nanoseconds = value.astype(f"{value.dtype.kind}8[ns]")
        number = int(nanoseconds.astype("int64"))
        if number >= 0 and nanoseconds.astype(value.dtype) == value:
            return number
    raise ValueError(f"{field}: {value} is not from 0 to {MAX_INT64} nanoseconds")
