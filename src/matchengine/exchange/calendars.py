"""Trading calendars: which instruments follow each of them, and its next instants.

Rules of this file.  A definition is a text that nothing here interprets.  The leader turns it into instants and sends
them through the log, so no replica consults a time zone database.  Between two batches, all instants that are kept lie
behind the exchange's time.  A calendar never ends a halt.  It begins phases by settings, as an operator would.  From
SCHEDULED_UNCROSSINGS on, it leaves the end of a day to the books, which have to know of it before they let time pass,
and a change of a calendar makes no trade.

::

    batch     = header, whose count is that of the numbers | u8 action | u8 length | name | u32 instrument* | timetable
    timetable = i64 since | i64 until | u8 phase at since | u16 bytes | u16 instants | definition
                | (i64 time | u8 event)*
    table     = u32 calendars | (u8 length | name | u32 instruments | u32 instrument* | timetable)*, by name

Only ASSIGN has instruments, and only SET and EXTEND have a timetable.  In the table, ``since`` is 0.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Container, Iterable, Iterator, Sequence
from enum import IntEnum
from itertools import pairwise
from struct import Struct
from typing import Final, NamedTuple, Protocol, TypeAlias

import msgspec
from msgspec.structs import replace

from matchengine.exchange.codec import BATCH_HEADER_BYTES, pack_batch_header
from matchengine.exchange.layout import KIND_CALENDAR
from matchengine.exchange.levels import SCHEDULED_UNCROSSINGS
from matchengine.exchange.types import MAX_INT64, Phase, Reason, Rule
from matchengine.util.chunk_reader import ChunkReader

MAX_CALENDARS: Final = 256
MAX_NAME_BYTES: Final = 32
#: The event that ends a trading day, and begins no phase.  All other events are phases.
DAY_END: Final = 255
#: The phases that a calendar can begin.
SCHEDULED_PHASES: Final = (Phase.PRE_OPEN, Phase.OPENING_AUCTION, Phase.CONTINUOUS, Phase.CLOSING_AUCTION, Phase.CLOSED)
#: Later than any exchange time.
NEVER: Final = MAX_INT64 + 1

_BYTE: Final = Struct("<B")
_NUMBER: Final = Struct("<I")
_TIMETABLE: Final = Struct("<qqBHH")
_INSTANT: Final = Struct("<qB")
_DAILY: Final = tuple(rule for rule in Rule if Rule.CONTINUOUS_AT <= rule <= Rule.CLOSED_AT)

_Take: TypeAlias = Callable[[int], bytes]
#: They are made on demand, and each has to be executed before the next.  None stands for a batch without commands.
_Settings: TypeAlias = Iterator["RuleChange | None"]


class RuleChange(NamedTuple):
    """A setting of a rule of an instrument."""

    instrument: int
    rule: Rule
    value: int


class _Books(Protocol):
    """The part of :class:`~.books.Books` that calendars use."""

    def end_day_at(self, instrument: int, time: int, *, is_close: bool) -> None: ...

    def may_trade_at_opening(self, instrument: int) -> bool: ...


class CalendarContext(NamedTuple):
    """What calendars act on.  ``phase_of`` raises KeyError for an unknown instrument."""

    level: int
    time: int
    books: _Books
    phase_of: Callable[[int], int]
    contracts: Container[int] = ()

    @property
    def is_strict(self) -> bool:
        """Whether only an uncrossing that is scheduled or commanded may trade."""
        return self.level >= SCHEDULED_UNCROSSINGS


class CalendarAction(IntEnum):
    """What a batch does; the numbers are part of the layout."""

    #: Add a calendar, or give it another definition.
    SET = 1
    #: Give it later instants, unless its definition has changed since they were computed.
    EXTEND = 2
    #: Let instruments follow it; with an empty name, none.
    ASSIGN = 3
    #: Forget one that no instrument follows.
    REMOVE = 4


class Instant(NamedTuple):
    """At ``time`` a phase begins, or the day ends."""

    time: int
    event: int


class Timetable(msgspec.Struct, frozen=True):
    """All ``instants`` of a ``definition`` up to the time ``until``; before the first one, ``phase`` holds."""

    definition: str
    phase: int
    instants: tuple[Instant, ...]
    until: int

    def split(self, time: int) -> tuple[tuple[Instant, ...], Timetable]:
        """The instants up to a time, and the timetable from then on."""
        at = bisect_right(self.instants, (time, DAY_END))
        phase = next((event for _, event in reversed(self.instants[:at]) if event != DAY_END), self.phase)
        return self.instants[:at], replace(self, phase=phase, instants=self.instants[at:])

    def pack(self, since: int = 0) -> bytes:
        """Its bytes; ``phase`` has held at ``since``."""
        text = self.definition.encode()
        head = _TIMETABLE.pack(since, self.until, self.phase, len(text), len(self.instants))
        return b"".join((head, text, *(_INSTANT.pack(*each) for each in self.instants)))


def pack_change(action: CalendarAction, name: str, instruments: Sequence[int] = (), timetable: bytes = b"") -> bytes:
    """A batch; ``timetable`` is the result of :meth:`Timetable.pack`."""
    header = pack_batch_header(KIND_CALENDAR, len(instruments))
    return b"".join((header, _BYTE.pack(action), _pack_name(name), *map(_NUMBER.pack, instruments), timetable))


def is_name(name: str) -> bool:
    """Whether a calendar can have this name."""
    return 0 < len(name) <= MAX_NAME_BYTES and name.isascii() and name.isprintable() and " " not in name


class Calendars:
    """``timetables`` has the calendars by name.  ``due`` is the first of all their instants, or NEVER."""

    def __init__(self) -> None:
        self.timetables: dict[str, Timetable] = {}
        self.due = NEVER
        #: The name of its calendar, by the number of an instrument.
        self._followed: dict[int, str] = {}

    def instruments(self, name: str) -> list[int]:
        """Those that follow a calendar, the oldest first."""
        return sorted(number for number, followed in self._followed.items() if followed == name)

    def next_phase(self, instrument: int) -> int:
        """When its calendar next begins a phase in an instrument, or 0."""
        instants = self.timetables[self._followed[instrument]].instants if instrument in self._followed else ()
        return next((time for time, event in instants if event != DAY_END), 0)

    # --- time ------------------------------------------------------------------------------

    def pass_time(self, market: CalendarContext) -> _Settings:
        """What the instants up to now bring about.  Of several, only one end of a day and the last phase count."""
        wanted = {name: self._advance(name, market) for name in sorted(self.timetables)}
        self._note_due()
        if market.is_strict:
            yield None
        for name, events in wanted.items():
            yield from _settings(self.instruments(name) if events else (), events, market)

    def _advance(self, name: str, market: CalendarContext) -> list[int]:
        """Drop the instants of a calendar that have passed; returns the events that settings have to bring about."""
        old = self.timetables[name]
        passed, new = old.split(market.time)
        self.timetables[name], events = new, [event for _, event in passed]
        ending = [event for event in events if event in (Phase.CLOSED, DAY_END)][:1]
        phase = [new.phase] if any(event != DAY_END for event in events) else []
        if not market.is_strict:
            return phase if ending == phase else ending + phase
        has_closed = Phase.CLOSED in events
        for number in self.instruments(name) if ending else ():
            market.books.end_day_at(number, passed[0].time, is_close=has_closed)
        # Beyond the instants in the log, the phase of now is unknown until the leader has sent more.
        if market.time > old.until:
            self.timetables[name] = replace(new, phase=Phase.CLOSED if has_closed else old.phase)
            return []
        return [] if new.phase == Phase.CLOSED else phase

    def turn_back(self) -> None:
        """Forget all instants, which are those of a wrong time; the leader sends the right ones."""
        self.timetables = {name: replace(each, instants=(), until=0) for name, each in self.timetables.items()}
        self._note_due()

    def _note_due(self) -> None:
        self.due = min((each.instants[0].time for each in self.timetables.values() if each.instants), default=NEVER)

    # --- changes ---------------------------------------------------------------------------

    def execute(self, batch: bytes, count: int, market: CalendarContext) -> Reason | Iterable[RuleChange | None]:
        """The settings that a batch brings about, or the reason of a refusal, which changes nothing."""
        reader = ChunkReader((batch[BATCH_HEADER_BYTES:],), "batch")
        try:
            action, name = CalendarAction(reader.take(1)[0]), _read_name(reader.take)
            numbers = _read_numbers(reader.take, count if action == CalendarAction.ASSIGN else 0)
            dated = _read_timetable(reader.take) if action in (CalendarAction.SET, CalendarAction.EXTEND) else None
            reader.require_end()
        except ValueError:
            return Reason.MALFORMED_BATCH
        if dated is not None:
            return self._set(action, name, *dated, market)
        if action == CalendarAction.ASSIGN:
            return self._assign(name, numbers, market)
        if self.instruments(name):
            return Reason.INVALID_RULE
        self.timetables.pop(name, None)
        self._note_due()
        return ()

    def _set(
        self, action: CalendarAction, name: str, since: int, timetable: Timetable, market: CalendarContext
    ) -> Reason | Iterable[RuleChange | None]:
        old = self.timetables.get(name)
        is_same = old is not None and old.definition == timetable.definition
        if not name:
            return Reason.MALFORMED_BATCH
        # The exchange's time may have been set back since the instants were computed.
        if since > market.time or (action == CalendarAction.EXTEND and not is_same):
            return Reason.INVALID_RULE
        if old is None and len(self.timetables) >= MAX_CALENDARS:
            return Reason.INVALID_RULE
        new = self.timetables[name] = timetable.split(market.time)[1]
        self._note_due()
        # A phase that an operator has begun stays until the calendar says something new.
        if old is not None and (is_same or market.is_strict) and old.phase == new.phase:
            return ()
        # After a long outage or a repair of time, the opening of today is a scheduled one.
        if action == CalendarAction.EXTEND and new.phase != Phase.CLOSED:
            return _settings(self.instruments(name), [new.phase], market)
        return _adopt(self.instruments(name), new.phase, market)

    def _assign(self, name: str, numbers: list[int], market: CalendarContext) -> Reason | _Settings:
        if name and name not in self.timetables:
            return Reason.INVALID_RULE
        try:
            if Phase.DELISTED in [market.phase_of(number) for number in numbers]:
                return Reason.INSTRUMENT_DELISTED
        except KeyError:
            return Reason.UNKNOWN_INSTRUMENT
        if name and any(number in market.contracts for number in numbers):
            return Reason.NOT_FOR_CONTRACTS
        return self._follow(name, numbers, market)

    def _follow(self, name: str, numbers: list[int], market: CalendarContext) -> _Settings:
        for number in numbers:
            if (before := self._followed.get(number, "")) == name:
                continue
            if not name:
                del self._followed[number]
                yield RuleChange(number, Rule.CALENDAR, 0)
                continue
            self._followed[number] = name
            yield RuleChange(number, Rule.CALENDAR, 1)
            yield from (RuleChange(number, rule, 0) for rule in _DAILY)
            phase = self.timetables[name].phase
            if not (market.is_strict and before and self.timetables[before].phase == phase):
                yield from _adopt([number], phase, market)

    def relist(self, instrument: int, successor: int) -> None:
        """An instrument is delisted; ``successor`` follows its calendar, unless that is 0."""
        if (name := self._followed.pop(instrument, "")) and successor:
            self._followed[successor] = name

    # --- snapshots -------------------------------------------------------------------------

    def pack(self) -> Iterator[bytes]:
        """The table as it is at the call, in chunks of less than 1 MiB."""
        chunks = [_NUMBER.pack(len(self.timetables))]
        for name, timetable in sorted(self.timetables.items()):
            numbers = self.instruments(name)
            chunks.append(b"".join((_pack_name(name), *map(_NUMBER.pack, (len(numbers), *numbers)), timetable.pack())))
        return iter(chunks)

    def read(self, take: _Take, is_listed: Callable[[int], bool]) -> None:
        """Fill a new table from the result of :meth:`pack`; ValueError for what cannot be."""
        last = ""
        for _ in range(*_NUMBER.unpack(take(_NUMBER.size))):
            name = _read_name(take)
            if name <= last or len(self.timetables) == MAX_CALENDARS:
                raise ValueError(f"snapshot: the calendar {name!r} is out of order, or one too many")
            for number in _read_numbers(take, *_NUMBER.unpack(take(_NUMBER.size))):
                if number in self._followed or not is_listed(number):
                    raise ValueError(f"snapshot: instrument {number} cannot follow the calendar {name!r}")
                self._followed[number] = name
            self.timetables[name], last = _read_timetable(take)[1], name
        self._note_due()


def _adopt(instruments: Iterable[int], phase: int, market: CalendarContext) -> _Settings:
    """Those that bring instruments into the phase of now, after their calendar has changed."""
    if not market.is_strict:
        yield from _settings(instruments, [phase], market, is_passing=False)
    elif phase == Phase.CLOSED:
        for number in instruments:
            # As a close that is long overdue, which has no uncrossing.
            market.books.end_day_at(number, min(market.time, 1), is_close=True)
        yield None
    else:
        for number in instruments:
            if phase != Phase.CONTINUOUS or not market.books.may_trade_at_opening(number):
                yield from _settings([number], [phase], market)
            # It collects orders until the next scheduled phase, or until an operator opens it.
            elif market.phase_of(number) == Phase.CLOSED:
                yield RuleChange(number, Rule.PHASE, Phase.PRE_OPEN)


def _settings(
    instruments: Iterable[int], events: Sequence[int], market: CalendarContext, *, is_passing: bool = True
) -> _Settings:
    """Those that bring events about.  The day of a halted instrument ends as well, when its end ``is_passing``."""
    for number in instruments:
        for event in events:
            phase = market.phase_of(number)
            if event == DAY_END or (event == Phase.CLOSED and phase == Phase.HALTED and is_passing):
                yield RuleChange(number, Rule.END_DAY, 1)
            # A volatility auction is a part of continuous trading, and ends by itself.
            elif phase not in (event, Phase.HALTED) and (phase, event) != (Phase.VOLATILITY_AUCTION, Phase.CONTINUOUS):
                yield RuleChange(number, Rule.PHASE, event)


def _pack_name(name: str) -> bytes:
    return _BYTE.pack(len(name)) + name.encode()


def _read_name(take: _Take) -> str:
    name = take(take(1)[0]).decode("latin-1")
    if name and not is_name(name):
        raise ValueError(f"snapshot: {name!r} is no name of a calendar")
    return name


def _read_numbers(take: _Take, count: int) -> list[int]:
    return [_NUMBER.unpack(take(_NUMBER.size))[0] for _ in range(count)]


def _read_timetable(take: _Take) -> tuple[int, Timetable]:
    """``since``, and the timetable."""
    since, until, phase, size, count = _TIMETABLE.unpack(take(_TIMETABLE.size))
    definition = take(size).decode()
    instants = tuple(map(Instant._make, _INSTANT.iter_unpack(take(count * _INSTANT.size))))
    times = (0, since, *(time for time, _ in instants), until)
    is_known = phase in SCHEDULED_PHASES and all(event in (*SCHEDULED_PHASES, DAY_END) for _, event in instants)
    if not is_known or any(earlier > later for earlier, later in pairwise(times)):
        raise ValueError("snapshot: a calendar has an unknown phase, or its instants are out of order")
    return since, Timetable(definition, phase, instants, until)
