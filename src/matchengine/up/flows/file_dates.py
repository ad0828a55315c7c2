"""Shifts the dates in a venue's files of candles to those of the venue.

Rules of this file.  Files whose times overlap share one calendar: the venue's time is theirs plus one shift, which
changes only at a start.  A restart continues where the furthest of them has stopped.  Files without a common date are
refused, unless the venue file accepts them.
"""

import math
from collections.abc import Callable, Collection, Sequence
from datetime import timedelta
from operator import attrgetter
from typing import NamedTuple

from matchengine.errors import InputError
from matchengine.gateways.web.market.candles import INTERVALS, interval_start
from matchengine.gateways.web.server.numbers import NS_IN_MS
from matchengine.up.flows.candle_file import CandleFile
from matchengine.up.flows.events import OnEvent, VenueEvent
from matchengine.up.venue_file.model import CandleFlow
from matchengine.util.times import MINUTE_MS, from_ms, minute


def date_text(time_ms: int) -> str:
    """A time of a file, for a message."""
    return minute(from_ms(time_ms))


class StoppedAt(NamedTuple):
    """Where an earlier run has left a file: the time of its first unfinished candle, and the shift that it had."""

    file_ms: int
    shift_ms: int


class FileDates:
    """The dates of one flow's files.  ``stopped_at()`` reads the flow's bookmark."""

    def __init__(
        self, symbol: str, flow: CandleFlow, file: CandleFile, stopped_at: Callable[[], StoppedAt | None]
    ) -> None:
        self.name = flow.name
        self.stopped_at = stopped_at
        self.interval = file.interval
        length_ms = self.length_ms = INTERVALS[file.interval]
        self.step_ms = math.lcm(length_ms, flow.align_s * 1000 or 1)
        self.first_ms = file.candles[0].time_ms
        self.end_ms = file.candles[-1].time_ms + length_ms
        #: How much later than the venue's candles those of the file begin, as the days of another time zone do.
        self.phase_ms = self.first_ms - interval_start(file.interval, self.first_ms)
        self.past_ms = flow.past_s * 1000 // length_ms * length_ms
        #: The file's time at which the past ends.
        self.live_ms = self.first_ms + self.past_ms
        if self.live_ms > self.end_ms:
            covered = f"{(self.end_ms - self.first_ms) / MINUTE_MS:.15g}m"
            raise InputError(f"{flow.name}: covers only {covered}, which is less than the past of {symbol}")
        self._calendar = _Calendar([self], lambda _text: None)

    def join(self, calendar: _Calendar) -> None:
        """Follow a calendar that other files share."""
        self._calendar = calendar
        self.live_ms = min(interval_start(self.interval, calendar.live_ms) + self.phase_ms, self.end_ms)

    @property
    def shift_ms(self) -> int | None:
        """The venue's time less the file's; None until :meth:`plan_past` or :meth:`resume` has settled it."""
        shared_ms = self._calendar.shift_ms
        return None if shared_ms is None else shared_ms - self.phase_ms

    def plan_past(self, end_ns: int) -> int:
        """Get ready for a new venue that opens at ``end_ns``; returns when the file's past begins, or ``end_ns``."""
        calendar = self._calendar
        shared_ms = calendar.shift_for(calendar.live_ms, end_ns // NS_IN_MS)
        begin_ms = self.live_ms - self.past_ms - self.phase_ms + shared_ms
        if (begin_ms + self.length_ms) * NS_IN_MS > end_ns:
            return end_ns
        calendar.shift_ms = shared_ms
        return begin_ms * NS_IN_MS - 1

    def resume(self, now_ms: int) -> int:
        """The shift, which the first file to ask settles for its whole calendar."""
        calendar = self._calendar
        if calendar.shift_ms is None:
            calendar.shift_ms = calendar.resumed_shift(now_ms)
        return calendar.shift_ms - self.phase_ms


class _Calendar:
    """The shift of ``files``.  Its times are those of the files less their phases."""

    def __init__(self, files: Sequence[FileDates], warn: Callable[[str], None]) -> None:
        self._files = files
        self._warn = warn
        self._step_ms = math.lcm(*(each.step_ms for each in files))
        #: The first time at which every file has its past.
        self.live_ms = max(each.live_ms - each.phase_ms for each in files)
        self.shift_ms: int | None = None

    def shift_for(self, time_ms: int, now_ms: int) -> int:
        """The shift with which a time is as recent as the intervals and ``align`` allow."""
        return (now_ms - time_ms) // self._step_ms * self._step_ms

    def resumed_shift(self, now_ms: int) -> int:
        """The shift with which the files continue at their bookmarks, or begin if they have none."""
        stops = {
            each: StoppedAt(stop.file_ms - each.phase_ms, stop.shift_ms + each.phase_ms)
            for each in self._files
            if (stop := each.stopped_at())
        }
        if not stops:
            return self.shift_for(self.live_ms, now_ms)
        leader = max(stops, key=stops.__getitem__)
        furthest = stops[leader]
        for each, stop in stops.items():
            if stop.shift_ms > furthest.shift_ms:
                self._warn(f"{each.name}: skips to {date_text(furthest.file_ms)}, the date of {leader.name}")
        # The earlier run may have had other files, or another align.
        earlier_ms = furthest.shift_ms // self._step_ms * self._step_ms
        return max(earlier_ms, self.shift_for(furthest.file_ms, now_ms))


def require_common_date(files: Collection[FileDates], remedy: str) -> None:
    """Raise InputError, which ends in ``remedy``, if one of the files ends before another begins."""
    if not files:
        return
    early = min(files, key=attrgetter("end_ms"))
    late = max(files, key=attrgetter("first_ms"))
    if early.end_ms <= late.first_ms:
        raise InputError(
            f"{late.name}: begins at {date_text(late.first_ms)}, but {early.name} ends at {date_text(early.end_ms)}, "
            f"so they have no date in common; {remedy}"
        )


def share_calendars(files: Collection[FileDates], on_event: OnEvent, *, may_mix_dates: bool) -> None:
    """Give one calendar to the files that overlap, and warn of what that changes or cannot achieve."""

    def warn(text: str) -> None:
        on_event(VenueEvent("warning", text))

    if not may_mix_dates:
        require_common_date(files, "use files of the same dates, or accept these with mixed_dates = true in [venue]")
    groups: list[list[FileDates]] = []
    for file in sorted(files, key=attrgetter("first_ms")):
        if groups and file.first_ms < max(each.end_ms for each in groups[-1]):
            groups[-1].append(file)
            continue
        if groups:
            warn(f"{file.name}: has no date in common with {groups[-1][0].name}, so they play different days")
        groups.append([file])
    for group in groups:
        calendar = _Calendar(group, warn)
        latest = max(group, key=attrgetter("live_ms"))
        for file in group:
            if note := _note_on(file, latest):
                warn(f"{file.name}: {note}")
            file.join(calendar)


def _note_on(file: FileDates, latest: FileDates) -> str:
    """What the user should know about a file that plays beside the one whose past ends last."""
    opening = f"{date_text(latest.live_ms)}, where the past of {latest.name} ends"
    if file.phase_ms != latest.phase_ms:
        apart = timedelta(milliseconds=abs(file.phase_ms - latest.phase_ms))
        return f"plays {apart} apart from {latest.name}, because candles move to whole intervals in UTC"
    if file.live_ms == latest.live_ms:
        return ""
    if file.end_ms <= latest.live_ms:
        return f"has ended when the venue opens at {opening}"
    return f"all files share one calendar, so the venue opens at {opening}"
