"""The two forms of a backtest's times: datetimes in UTC, and milliseconds since 1970."""

from datetime import UTC, datetime, timedelta
from typing import Final

_EPOCH: Final = datetime.fromtimestamp(0, UTC)
_MILLISECOND: Final = timedelta(milliseconds=1)


def as_datetime(time_ms: int) -> datetime:
    """In UTC."""
    return _EPOCH + time_ms * _MILLISECOND


def as_ms(time: datetime) -> int:
    """Rounded down."""
    return (time - _EPOCH) // _MILLISECOND


def minute(time: datetime) -> str:
    """A time as the reports show it."""
    return f"{time:%Y-%m-%d %H:%M}"
