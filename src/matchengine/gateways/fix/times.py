"""UTCTimestamp (``20261219-21:55:48.123``), LocalMktDate (``20261219``) and nanoseconds since the epoch."""

from datetime import UTC, datetime, timedelta
from functools import lru_cache
from typing import Final

from matchengine.util.times import EPOCH, SECOND_NS

_SECOND: Final = timedelta(seconds=1)
_MS_NS: Final = 1_000_000


def format_time(time_ns: int) -> str:
    """The timestamp in milliseconds, rounded down."""
    seconds, milliseconds = divmod(time_ns // _MS_NS, 1_000)
    return f"{_format_second(seconds)}.{milliseconds:03}"


# Nearly all messages are made in the same few seconds.
@lru_cache(maxsize=16)
def _format_second(seconds: int) -> str:
    return f"{EPOCH + timedelta(seconds=seconds):%Y%m%d-%H:%M:%S}"


# Clients that send much have the same time in many messages.
@lru_cache(maxsize=256)
def parse_time(text: str) -> int:
    """Nanoseconds; ValueError for a text that is not a time.  A leap second is the first second of the next minute."""
    return _parse_second(text[:17]) * SECOND_NS + int(text[18:27].ljust(9, "0"))


def resolution_of(text: str) -> int:
    """By how many nanoseconds a timestamp may have been rounded down."""
    return _MS_NS if "." in text else SECOND_NS


@lru_cache(maxsize=256)
def _parse_second(text: str) -> int:
    second = int(text[15:17])
    leap = second == 60
    time = datetime(
        int(text[:4]), int(text[4:6]), int(text[6:8]), int(text[9:11]), int(text[12:14]), second - leap, tzinfo=UTC
    )
    return (time - EPOCH) // _SECOND + leap


def parse_date(text: str) -> int:
    """The end of a day (UTC) in nanoseconds; ValueError for a text that is not a date."""
    day = datetime(int(text[:4]), int(text[4:6]), int(text[6:8]), tzinfo=UTC)
    return ((day - EPOCH) // _SECOND + 86_400) * SECOND_NS
