"""The one parser of times on a book's clock, for single calls and for the cells of a table.

It recognizes NumPy's scalars without importing NumPy, which is optional.
"""

import sys
from contextlib import suppress
from datetime import datetime, time, timedelta
from typing import Any, Final

from matchengine.book.arguments import as_whole, parse_whole
from matchengine.book.scales import shown
from matchengine.exchange.types import MAX_INT64
from matchengine.util.times import EPOCH

_MICROSECOND: Final = timedelta(microseconds=1)
#: The nanoseconds in the usual units of NumPy's times, by the end of the dtype's name.
_NUMPY_UNITS: Final = {"[ns]": 1, "[us]": 10**3, "[ms]": 10**6, "[s]": 10**9}


def parse_time(field: str, value: Any) -> int:
    """Validate a time.  A whole number stays as it is, and all other forms become nanoseconds.

    A datetime counts from the epoch, and needs a time zone unless it is NumPy's, which is in UTC.  A timedelta counts
    from the book's time 0.
    """
    return parse_whole(field, value if type(value) is int else as_number(field, value))


def as_number(field: str, value: Any) -> Any:
    """Convert any form of a time to a number, whose type and range the caller has to check."""
    if isinstance(value, datetime):
        if value.utcoffset() is None:
            raise ValueError(f"{field}: {value} has no time zone; give it one, such as tzinfo=datetime.UTC")
        return _pandas_nanoseconds(value) or (value - EPOCH) // _MICROSECOND * 1000
    if isinstance(value, timedelta):
        return _pandas_nanoseconds(value) or value // _MICROSECOND * 1000
    if isinstance(value, str):
        raise TypeError(f"{field}: {shown(value)} is a text; convert it to a datetime, a timedelta or a whole number")
    if isinstance(value, time):
        raise TypeError(f"{field}: {value} is a time of day; give a datetime, or a timedelta since the book's time 0")
    is_numpy_time = type(value).__name__ in ("datetime64", "timedelta64")
    return _numpy_nanoseconds(field, value) if is_numpy_time else as_whole(field, value)


def _pandas_nanoseconds(value: Any) -> int:
    """The nanoseconds of a Timestamp or Timedelta; 0 for Python's own types, and if they do not fit into 64 bits."""
    try:
        return value.value if hasattr(value, "to_numpy") else 0
    except OverflowError:
        return 0


def _numpy_nanoseconds(field: str, value: Any) -> int:
    # A conversion by NumPy takes as long as ten orders.
    if unit := _NUMPY_UNITS.get(value.dtype.str[3:]):
        number = int.from_bytes(value.tobytes(), sys.byteorder, signed=True) * unit
        if 0 <= number <= MAX_INT64:
            return number
    # Nanoseconds overflow after the year 2262.  A newer NumPy raises an error then, and an older one wraps around.
    with suppress(OverflowError):
        nanoseconds = value.astype(f"{value.dtype.kind}8[ns]")
        number = int(nanoseconds.astype("int64"))
        if number >= 0 and nanoseconds.astype(value.dtype) == value:
            return number
    raise ValueError(f"{field}: {value} is not from 0 to {MAX_INT64} nanoseconds")
