"""Times as people write them."""

import re
from collections.abc import Callable, Sequence
from datetime import UTC, datetime, timedelta
from typing import Annotated, Final

from cyclopts import Parameter, Token

from matchengine.venue.client.arguments import duration_ns

_TIME: Final = re.compile(
    r"(?:(?P<date>\d{4}-\d\d-\d\d|today|yesterday)[t ]?)?"
    r"(?P<clock>\d\d?:\d\d(?::\d\d(?:[.,]\d+)?)?)? ?(?:z|utc|(?P<offset>[+-]\d\d(?::?\d\d)?))?",
    re.ASCII,
)
_EXAMPLES: Final = "2026-12-22, 2026-12-22T14:03, 14:03:05+01:00, today, yesterday, now or '2h ago'"
_SHOWN: Final = 40


def parse_time(text: str, now: datetime) -> datetime:
    """A time, in UTC unless it has an offset.  Without a date it is today's, and without a time of day midnight."""
    words = text.strip().lower()
    try:
        if words == "now":
            return now
        if words.endswith("ago"):
            # With its case, because M is not a minute.
            length = text.strip()[: -len("ago")].strip()
            return now - timedelta(microseconds=duration_ns("", length) // 1000)
        parts = _TIME.fullmatch(words)
        if parts and (parts["date"] or parts["clock"]):
            return _assemble(parts["date"] or "today", parts["clock"] or "00:00", parts["offset"] or "Z", now)
    except ValueError, OverflowError:
        pass
    raise ValueError(f"{text[:_SHOWN]!r} is not a time such as {_EXAMPLES}")


def _assemble(date: str, clock: str, offset: str, now: datetime) -> datetime:
    if date in ("today", "yesterday"):
        zone = datetime.fromisoformat(f"1970-01-01T00:00{offset}").tzinfo
        date = (now.astimezone(zone) - timedelta(days=date == "yesterday")).date().isoformat()
    hour, _, rest = clock.partition(":")
    return datetime.fromisoformat(f"{date}T{hour:0>2}:{rest}{offset}")


def _time(_: type, tokens: Sequence[Token]) -> datetime:
    return parse_time(tokens[0].value, datetime.now(UTC))


def _sequence_or_time(kind: type, tokens: Sequence[Token]) -> int | datetime:
    text = tokens[0].value
    if not re.fullmatch("-?[0-9]{1,30}", text):
        return _time(kind, tokens)
    if not 1 <= int(text) < 2**63:
        raise ValueError(f"{text} is not a whole number from 1 to {2**63 - 1}")
    return int(text)


def _converted(converter: Callable[..., object]) -> Parameter:
    return Parameter(converter=converter)


OptionalTime = Annotated[datetime | None, _converted(_time)]
SequenceOrTime = Annotated[int | datetime, _converted(_sequence_or_time)]
