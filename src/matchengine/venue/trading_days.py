"""A calendar as people write it, and the instants that follow from it by the time zone database.

Rules of this file.  A trading day has the date on which it ends.  A local time that exists twice is the first of the
two, and one that does not exist is the moment at which the clocks jump over it.
"""

import contextlib
import logging
import re
from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from datetime import date, datetime, time, timedelta
from functools import lru_cache
from typing import Any, Final, NamedTuple
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

import msgspec

from matchengine.exchange.calendars import (
    DAY_END,
    SCHEDULED_PHASES,
    CalendarAction,
    Calendars,
    Instant,
    Timetable,
    pack_change,
)
from matchengine.exchange.types import A_DAY, MAX_INT64, Phase
from matchengine.util.times import SECOND_NS

logger = logging.getLogger(__name__)


#: The names of all phases, and of the end of a day.
EVENT_NAMES: Final[dict[int, str]] = {
    **{phase: phase.name.lower().replace("_", "-") for phase in Phase},
    DAY_END: "day-end",
}
#: The leader sends the instants of five weeks, whenever fewer than four are left.
_PLANNED_NS, _LEFT_NS = 35 * A_DAY, 28 * A_DAY
#: So a definition and its instants fit a log entry.
_MAX_PHASES, _MAX_DATES, _MAX_SPECIAL_ENTRIES, _MAX_BYTES = 32, 1000, 100, 2**16 - 1

_EVENTS: Final = {EVENT_NAMES[event]: event for event in (*SCHEDULED_PHASES, DAY_END)}
_ENDINGS: Final = (Phase.CLOSED, DAY_END)
_WEEKDAYS: Final = ("monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday")
_SHORT_WEEKDAYS: Final = tuple(name[:3] for name in _WEEKDAYS)
_PHASE: Final = re.compile(r"(\d\d?):([0-5]\d)(?::([0-5]\d))? +(\S+)", re.ASCII)
#: The beginning of an entry of ``phases`` that names its own days: a colon that is not that of a time.
_SPECIAL: Final = re.compile(r"(?!\s*\d{1,3}:)[^:]*:", re.ASCII)
_DAY_S: Final = A_DAY // SECOND_NS
_ONE_DAY: Final = timedelta(days=1)
_SHOWN: Final = 40


class _Change(NamedTuple):
    """An event, in seconds by the local clock from the beginning of the trading day's date; below 0 on the eve."""

    second: int
    event: int

    def __str__(self) -> str:
        second = self.second if self.second >= 0 else self.second + _DAY_S
        clock = f"{second // 3600:02}:{second // 60 % 60:02}" + (f":{second % 60:02}" if second % 60 else "")
        return f"{clock} {EVENT_NAMES[self.event]}"


#: A date, or the number of a weekday.
type _Day = date | int


class TradingDays:
    """A valid calendar.  ``fields`` are those of ``CalendarDefinition``; ValueError names a mistake in them."""

    FIELDS: Final = ("time_zone", "phases", "weekdays", "holidays", "half_days", "half_day_phases")

    def __init__(self, fields: Mapping[str, object]) -> None:
        for field in fields:
            if field not in self.FIELDS:
                raise ValueError(f"{field[:_SHOWN]}: a calendar has no such field, only {', '.join(self.FIELDS)}")
        self._zone = _zone(fields.get("time_zone", "UTC"))
        entries = _each(fields, "phases", str, _MAX_PHASES + _MAX_SPECIAL_ENTRIES)
        self._phases = _phases("phases", [each for each in entries if not is_special(each)])
        self._special = _special_days(filter(is_special, entries))
        usual = range(5 if self._phases[-1].event == Phase.CLOSED else 7)
        self._weekdays = set(_each(fields, "weekdays", _weekday, len(_WEEKDAYS)) or usual)
        self._holidays = set(_each(fields, "holidays", _date, _MAX_DATES))
        self._half_days = set(_each(fields, "half_days", _date, _MAX_DATES))
        half_day = _each(fields, "half_day_phases", str, _MAX_PHASES)
        self._half_day_phases = _phases("half_day_phases", half_day) if half_day or self._half_days else ()
        self._check_days()
        self._definition = msgspec.json.encode(self.fields()).decode()
        if (size := len(self._definition.encode())) > _MAX_BYTES:
            raise ValueError(f"phases: with them the calendar has {size} bytes, above the limit of {_MAX_BYTES}")

    def _check_days(self) -> None:
        if both := self._holidays & self._half_days:
            raise ValueError(f"half_days: {min(both)} is among the holidays as well")
        for field, dates in ("holidays", self._holidays), ("half_days", self._half_days):
            if both := dates.intersection(self._special):
                raise ValueError(f"{field}: {min(both)} has its own entry in phases as well")
        days = [("phases", each) for each in (self._phases, *self._special.values())]
        days += [("half_day_phases", self._half_day_phases)] if self._half_day_phases else []
        if any(phases[-1].event == Phase.CLOSED for _, phases in days):
            for field, phases in days:
                if len(phases) == 1:
                    raise ValueError(f"{field}: {str(phases[0])!r} alone does not open the market after a close")

    def fields(self) -> dict[str, object]:
        """The arguments in their canonical spelling."""
        lists = ([*self._phases, *_special_entries(self._special)], map(_day_name, sorted(self._weekdays)))
        others = (sorted(self._holidays), sorted(self._half_days), self._half_day_phases)
        texts = ([*map(str, each)] for each in (*lists, *others))
        return dict(zip(self.FIELDS, (self._zone.key, *texts), strict=True))

    def pack(self, action: CalendarAction, name: str, now: int) -> bytes:
        """The batch that gives a calendar this definition, and the instants of the next weeks."""
        # From yesterday on, so that it holds whichever clock stamps the batch.
        since, until = max(now - A_DAY, 0), min(now + _PLANNED_NS, MAX_INT64)
        timetable = Timetable(self._definition, Phase.CONTINUOUS, tuple(self._instants(since, until)), until)
        return pack_change(action, name, timetable=timetable.split(since)[1].pack(since))

    def _instants(self, since: int, until: int) -> Iterator[Instant]:
        """Those from a whole trading day before ``since`` on."""
        day, last = datetime.fromtimestamp(since // SECOND_NS, self._zone).date() - _ONE_DAY, -MAX_INT64
        while not self._changes(day):
            day -= _ONE_DAY
        while self._moment(day, -_DAY_S) <= until:
            for second, event in self._changes(day):
                # A day may begin on its eve, before the day of that date has ended.  Then it waits for that.
                last = max(last, self._moment(day, second))
                if last <= until:
                    yield Instant(last, event)
            day += _ONE_DAY

    def _changes(self, day: date) -> Sequence[_Change]:
        if day in self._holidays:
            return ()
        if day in self._half_days:
            return self._half_day_phases
        usual = self._phases if day.weekday() in self._weekdays else ()
        return self._special.get(day) or self._special.get(day.weekday()) or usual

    def _moment(self, day: date, second: int) -> int:
        """The first time at which the local clock shows a second of a day, or a later one."""
        local = datetime.combine(day, time()) + timedelta(seconds=second)
        first, other = (int(local.replace(tzinfo=self._zone, fold=fold).timestamp()) for fold in (0, 1))
        # It is empty unless the clocks jump over the local time, which they do within it.
        around = range(other, first)
        jump = bisect_left(around, local, key=lambda at: datetime.fromtimestamp(at, self._zone).replace(tzinfo=None))
        return (first - len(around) + jump) * SECOND_NS


def extensions(calendars: Calendars, now: int) -> list[bytes]:
    """The batches that give later instants to those calendars that need them."""
    return [
        days.pack(CalendarAction.EXTEND, name, now)
        for name, timetable in calendars.timetables.items()
        if timetable.until < min(now + _LEFT_NS, MAX_INT64) and (days := _stored(name, timetable.definition))
    ]


def is_special(entry: str) -> bool:
    """Whether an entry of ``phases`` names its own days, as in ``fri: 09:00 continuous, 13:00 closed``."""
    return bool(_SPECIAL.match(entry))


def stored_fields(definition: str) -> dict[str, Any]:
    """The fields in the definition of a timetable; ValueError if a raw command has stored another text."""
    try:
        return msgspec.json.decode(definition, type=dict[str, Any])
    except (msgspec.DecodeError, RecursionError) as error:
        raise ValueError(f"definition: {error}") from None


# So that each fault is logged once.
@lru_cache(maxsize=256)
def _stored(name: str, definition: str) -> TradingDays | None:
    try:
        return TradingDays(stored_fields(definition))
    except ValueError as error:
        text = "this node cannot compute the next instants of the calendar %(calendar)s: %(error)s"
        logger.error(text, {"calendar": name, "error": error})  # noqa: TRY400 - the text says all
        return None


# --- fields --------------------------------------------------------------------------------


def _zone(name: object) -> ZoneInfo:
    # "localtime" is a file of some systems, and another zone on each node.
    if isinstance(name, str) and name != "localtime":
        with contextlib.suppress(ZoneInfoNotFoundError, ValueError, OSError):
            return ZoneInfo(name)
    raise ValueError(f"time_zone: {_shown(name)} is not a time zone of the IANA database, such as 'America/New_York'")


def _each[T](fields: Mapping[str, object], field: str, parse: Callable[[str], T], most: int) -> list[T]:
    values = fields.get(field, ())
    if isinstance(values, str) or not isinstance(values, Sequence):
        raise ValueError(f"{field}: {_shown(values)} is not a list")  # noqa: TRY004 - a mistake in a user's file
    return _parsed(field, values, parse, most)


def _parsed[T](field: str, values: Sequence[object], parse: Callable[[str], T], most: int) -> list[T]:
    if len(values) > most:
        raise ValueError(f"{field}: {len(values)} entries are above the limit of {most}")
    found = []
    for value in values:
        try:
            found.append(parse(str(value).strip().lower()))
        except ValueError as error:
            raise ValueError(f"{field}: {_shown(value)} {error}") from None
    return found


def _shown(value: object) -> str:
    return repr(str(value)[:_SHOWN])


def _weekday(text: str) -> int:
    if text not in (*_WEEKDAYS, *_SHORT_WEEKDAYS):
        raise ValueError(f"is not one of {', '.join(_SHORT_WEEKDAYS)}")
    return _SHORT_WEEKDAYS.index(text[:3])


def _date(text: str) -> date:
    with contextlib.suppress(ValueError):
        return date.fromisoformat(text)
    raise ValueError("is not a date such as 2027-12-24")


def _day(text: str) -> _Day:
    for parse in (_weekday, _date):
        with contextlib.suppress(ValueError):
            return parse(text)
    raise ValueError("is not a date or a weekday, as in '2027-11-26 fri: 09:30 continuous, 13:00 closed'")


def _day_name(day: _Day) -> str:
    return _SHORT_WEEKDAYS[day] if isinstance(day, int) else str(day)


def _special_days(entries: Iterable[str]) -> dict[_Day, tuple[_Change, ...]]:
    """The phases of each day that the entries name."""
    special: dict[_Day, tuple[_Change, ...]] = {}
    for entry in entries:
        names, _, texts = entry.partition(":")
        days = _parsed("phases", names.replace(",", " ").split() or [""], _day, _MAX_DATES)
        phases = _phases(f"phases: on {_day_name(days[0])}", [each.strip() for each in texts.split(",")])
        for day in days:
            if special.setdefault(day, phases) != phases:
                raise ValueError(f"phases: {_day_name(day)} is in two entries with different phases")
        if len(special) > _MAX_DATES:
            raise ValueError(f"phases: its entries name more than {_MAX_DATES} days, which is the limit")
    return special


def _special_entries(special: Mapping[_Day, tuple[_Change, ...]]) -> list[str]:
    """One entry for all days that have the same phases; weekdays come before dates."""
    names: dict[tuple[_Change, ...], list[str]] = {}
    for day in sorted(special, key=lambda day: (isinstance(day, date), str(day))):
        names.setdefault(special[day], []).append(_day_name(day))
    return [f"{' '.join(days)}: {', '.join(map(str, phases))}" for phases, days in names.items()]


def _change(text: str) -> _Change:
    parts = _PHASE.fullmatch(text)
    if not parts or (second := int(parts[1]) * 3600 + int(parts[2]) * 60 + int(parts[3] or 0)) > _DAY_S:
        raise ValueError("is not a time from 00:00 to 24:00 and a phase, such as '09:30 continuous'")
    if (event := _EVENTS.get(parts[4].replace("_", "-"))) is None:
        raise ValueError(f"names none of {', '.join(_EVENTS)}")
    return _Change(second, event)


def _phases(field: str, texts: Sequence[str]) -> tuple[_Change, ...]:
    """The changes of a day, with those before midnight moved to the eve."""
    changes = _parsed(field, texts, _change, _MAX_PHASES)
    if not changes or changes[-1].event not in _ENDINGS:
        last = f"{str(changes[-1])!r} is the last one" if changes else "none is given"
        raise ValueError(f"{field}: {last}; a day ends with 'closed' or 'day-end', as in '16:00 closed'")
    *earlier, (end, ending) = changes
    if not earlier and ending == Phase.CLOSED:
        raise ValueError(f"{field}: {str(changes[0])!r} is the only one, so the market never opens")
    # A day that ends at midnight has the date before it.
    day = [_Change(end or _DAY_S, ending)]
    for change in reversed(earlier):
        if change.event in _ENDINGS:
            raise ValueError(f"{field}: {str(change)!r} ends the day, and is not the last one; a break is 'pre-open'")
        second = day[0].second - ((day[0].second - change.second) % _DAY_S or _DAY_S)
        if day[-1].second - second > _DAY_S:
            raise ValueError(f"{field}: {str(change)!r} is out of order, or more than 24 hours before the day's end")
        day.insert(0, _Change(second, change.event))
    return tuple(day)
