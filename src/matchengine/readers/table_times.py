"""The times in a column of a table, as exchanges, programs and spreadsheets write them."""

import contextlib
import re
from collections.abc import Sequence
from datetime import datetime
from decimal import Decimal
from typing import Final, NamedTuple

from matchengine.util.times import as_ms

_MONTHS: Final = ("jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec")
_CLOCK: Final = r"(?P<hour>\d\d?)(?P<rest>:\d\d(?::\d\d(?:[.,]\d+)?)?) ?(?P<half>[ap]m)?"
_ZONE: Final = r" ?(?:z|utc|gmt)?(?P<offset>[+-]\d\d(?::?\d\d)?)?"
_YEAR: Final = r"(?P<year>\d\d(?:\d\d)?)"
#: In the last form, the day or the month may come first.
_FORMS: Final = [
    re.compile(rf"{date}(?:,?[t ] ?{_CLOCK})?{_ZONE}", re.ASCII)
    for date in (
        r"(?P<year>\d{4})[-/.](?P<month>\d\d?)[-/.](?P<day>\d\d?)",
        r"(?P<year>\d{4})(?P<month>\d\d)(?P<day>\d\d)",
        rf"(?P<day>\d\d?)\.(?P<month>\d\d?)\.{_YEAR}",
        rf"(?P<day>\d\d?)[- ](?P<month>[a-z]{{3,9}})[- ]{_YEAR}",
        rf"(?P<month>[a-z]{{3,9}}) (?P<day>\d\d?),? {_YEAR}",
        rf"(?P<day>\d\d?)[-/](?P<month>\d\d?)[-/]{_YEAR}",
    )
]
_COUNT: Final = re.compile(r"\d{1,19}([.,]\d{1,20})?", re.ASCII)
_DATE_DIGITS: Final = 8
_ROUNDED: Final = re.compile(r"\d[.,]?\d*e\+?\d+", re.ASCII)
#: Spreadsheets count days, of which this one is the epoch.
_EPOCH_DAY: Final = 25_569
_DAY_S: Final = 86_400


class WrittenTime(NamedTuple):
    """Milliseconds since the epoch, in both readings of a date such as 01/02/2024; None for one that is impossible."""

    day_first: int | None
    month_first: int | None


def parse_time(text: str) -> WrittenTime:
    """The parser for a time, which is in UTC unless it has an offset."""
    text = " ".join(text.lower().split())
    # First, because it is the form of the longest files.  Eight digits are a date.
    if _COUNT.fullmatch(text) and not (len(text) == _DATE_DIGITS and text.isdigit()):
        time_ms = _counted_ms(Decimal(text.replace(",", ".")))
        return WrittenTime(time_ms, time_ms)
    for form in _FORMS:
        if parts := form.fullmatch(text):
            day, month = parts["day"], parts["month"]
            first = _time_ms(parts, day, month)
            time = WrittenTime(first, _time_ms(parts, month, day) if form is _FORMS[-1] else first)
            if time != (None, None):
                return time
            raise ValueError("is not a date and time that exists")
    if _ROUNDED.fullmatch(text):
        raise ValueError("may have been rounded by a spreadsheet; use the original file, or write all digits")
    raise ValueError("is not a time such as 2024-01-31 14:05 or 1706709900000")


def resolve_times(times: Sequence[WrittenTime]) -> list[int]:
    """The one reading that fits a whole column; ValueError if there is none, or if there are two."""
    day_first = [time.day_first for time in times if time.day_first is not None]
    month_first = [time.month_first for time in times if time.month_first is not None]
    readings = [reading for reading in (day_first, month_first) if len(reading) == len(times)]
    if not readings:
        raise ValueError("some dates have the day first, and others the month; write them as 2024-01-31")
    if readings[0] != readings[-1]:
        raise ValueError("the dates may have the day or the month first; write them as 2024-01-31")
    return readings[0]


def _time_ms(parts: re.Match[str], day: str, month: str) -> int | None:
    with contextlib.suppress(ValueError):
        number = int(month) if month.isdigit() else _MONTHS.index(month[:3]) + 1
        hour = int(parts["hour"] or 0)
        if parts["half"]:
            hour = hour % 12 + 12 * (parts["half"] == "pm")
        year = parts["year"] if len(parts["year"]) == 4 else datetime.strptime(parts["year"], "%y").year  # noqa: DTZ007
        text = f"{year}-{number:02}-{day:0>2}T{hour:02}{parts['rest'] or ':00'}{parts['offset'] or 'Z'}"
        return as_ms(datetime.fromisoformat(text))
    return None


def _counted_ms(count: Decimal) -> int:
    """From 1973 to 2173, the size of a number tells whether it counts days, seconds, or a fraction of them."""
    if count < 10**5:
        return round((count - _EPOCH_DAY) * _DAY_S) * 1000
    while count >= 10**11:
        count /= 1000
    return round(count * 1000)
