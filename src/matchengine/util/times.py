"""Units of time, and conversions between datetimes and the nanoseconds or milliseconds since 1970.

They add to the epoch, because ``datetime.fromtimestamp`` takes a float, which rounds.
"""

from datetime import UTC, datetime, timedelta
from typing import Final

EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
SECOND_NS: Final = 10**9
MINUTE_MS: Final = 60_000
_MILLISECOND: Final = timedelta(milliseconds=1)


def from_ns(time_ns: int) -> datetime:
    """In UTC, rounded down to a microsecond."""
    return EPOCH + timedelta(microseconds=time_ns // 1000)


def from_ms(time_ms: int) -> datetime:
    """In UTC."""
    return EPOCH + time_ms * _MILLISECOND


def as_ms(time: datetime) -> int:
    """Rounded down."""
    return (time - EPOCH) // _MILLISECOND


def minute(time: datetime) -> str:
    """A time as reports and messages show it."""
    return f"{time:%Y-%m-%d %H:%M}"
