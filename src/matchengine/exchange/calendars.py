"""Trading calendars: the instruments that follow each calendar, and its upcoming phase changes ("instants").

Replicas must agree on when a phase begins, but their time zone databases may differ.  So the leader expands a
calendar's definition into instants and replicates those through the log.

Rules of this file.  A definition is opaque text here.  Between two batches, every stored instant is later than the
exchange time.  A calendar never ends a halt.  It starts phases by rule changes, as an operator would.  From the level
SCHEDULED_UNCROSSINGS on, changing a calendar's definition or instruments never causes a trade, and the books end the
trading day and close the instrument themselves.  The calendar must pass them the day's end time (``end_day_at``) before
they process other due events.

::

    batch     = header, whose count is the instrument count | u8 action | u8 length | name | u32 instrument* | timetable
    timetable = i64 since | i64 until | u8 phase at since | u16 bytes | u16 instants | definition
                | (i64 time | u8 event)*
    table     = u32 calendars | (u8 length | name | u32 instruments | u32 instrument* | timetable)*, by name

Only ASSIGN has instruments, and only SET and EXTEND have a timetable.  ``table`` is the snapshot format, in which
``since`` is 0.
"""

from bisect import bisect_right
from collections.abc import Callable, Container, Iterable, Iterator, Sequence
from enum import IntEnum
from itertools import pairwise
from struct import Struct
from typing import Final, NamedTuple, Protocol

import msgspec
from msgspec.structs import replace

from matchengine.exchange.codec import BATCH_HEADER_BYTES, pack_batch_header
from matchengine.exchange.layout import KIND_CALENDAR
from matchengine.exchange.levels import SCHEDULED_UNCROSSINGS
from matchengine.exchange.types import MAX_INT64, Phase, Reason, Rule
from matchengine.util.chunk_reader import ChunkReader

MAX_CALENDARS: Final = 256
MAX_NAME_BYTES: Final = 32
#: The event that ends a trading day without starting a phase.  Every other event is a phase.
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

type _Take = Callable[[int], bytes]
#: Lazily produced rule changes; each must be executed before the next is taken.  None asks for an empty batch, in which
#: the books process due events.
type _Settings = Iterator["RuleChange | None"]


class RuleChange(NamedTuple):
    """A new value for one rule of an instrument."""

    instrument: int
    rule: Rule
    value: int


class _Books(Protocol):
    """The part of :class:`~.books.Books` that calendars use."""

    def end_day_at(self, instrument: int, time: int, *, is_close: bool) -> None: ...

    def may_trade_at_opening(self, instrument: int) -> bool: ...


class CalendarContext(NamedTuple):
    """The parts of the exchange that calendars use.  ``phase_of`` raises KeyError for an unknown instrument."""

    level: int
    time: int
    books: _Books
    phase_of: Callable[[int], int]
    contracts: Container[int] = ()

    @property
    def is_strict(self) -> bool:
        """Whether the rules of :data:`~.levels.SCHEDULED_UNCROSSINGS` are in force."""
        return self.level >= SCHEDULED_UNCROSSINGS


class CalendarAction(IntEnum):
    """What a calendar batch does; the numbers are part of the layout."""

    #: Add a calendar, or replace its definition.
    SET = 1
    #: Give a calendar later instants.  Refused if its definition has changed since they were computed.
    EXTEND = 2
    #: Make instruments follow the calendar; an empty name detaches them from their calendar.
    ASSIGN = 3
    #: Remove a calendar that no instrument follows.
    REMOVE = 4


class Instant(NamedTuple):
    """At ``time`` a phase begins, or the day ends."""

    time: int
    event: int


class Timetable(msgspec.Struct, frozen=True):
    """A calendar's scheduled events up to the time ``until``.  ``phase`` is the phase before the first event."""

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
        """The packed timetable; ``phase`` is the phase at the time ``since``."""
        text = self.definition.encode()
        head = _TIMETABLE.pack(since, self.until, self.phase, len(text), len(self.instants))
        return b"".join((head, text, *(_INSTANT.pack(*each) for each in self.instants)))


def pack_change(action: CalendarAction, name: str, instruments: Sequence[int] = (), timetable: bytes = b"") -> bytes:
    """The batch that changes a calendar; ``timetable`` is the result of :meth:`Timetable.pack`."""
    header = pack_batch_header(KIND_CALENDAR, len(instruments))
    return b"".join((header, _BYTE.pack(action), _pack_name(name), *map(_NUMBER.pack, instruments), timetable))


def is_name(name: str) -> bool:
    """Whether a calendar can have this name."""
    return 0 < len(name) <= MAX_NAME_BYTES and name.isascii() and name.isprintable() and " " not in name


class Calendars:
    """All calendars.  ``timetables`` has them by name, and ``due`` is the time of the earliest instant, or NEVER."""

    def __init__(self) -> None:
        self.timetables: dict[str, Timetable] = {}
        self.due = NEVER
        #: The name of the calendar that each instrument follows, by instrument number.
        self._followed: dict[int, str] = {}
        #: The reverse, for the calendars that have followers.
        self._followers: dict[str, set[int]] = {}

    def instruments(self, name: str) -> list[int]:
        """The numbers of the instruments that follow a calendar, in ascending order."""
        return sorted(self._followers.get(name, ()))

    def _attach(self, instrument: int, name: str) -> None:
        self._followed[instrument] = name
        self._followers.setdefault(name, set()).add(instrument)

    def _detach(self, instrument: int) -> str:
        """Returns the name of the calendar that the instrument has followed, or ""."""
        if name := self._followed.pop(instrument, ""):
            self._followers[name].remove(instrument)
            if not self._followers[name]:
                del self._followers[name]
        return name

    def next_phase(self, instrument: int) -> int:
        """When an instrument's calendar next starts a phase, or 0."""
        instants = self.timetables[self._followed[instrument]].instants if instrument in self._followed else ()
        return next((time for time, event in instants if event != DAY_END), 0)

    # --- time ------------------------------------------------------------------------------

    def pass_time(self, market: CalendarContext) -> _Settings:
        """The rule changes for the instants that have passed.

        If several instants of a calendar have passed, they collapse into at most one end of day and the latest phase.
        """
        wanted = {name: self._advance(name, market) for name in sorted(self.timetables)}
        self._note_due()
        if market.is_strict:
            yield None
        for name, events in wanted.items():
            yield from _settings(self.instruments(name) if events else (), events, market)

    def _advance(self, name: str, market: CalendarContext) -> list[int]:
        """Drop a calendar's passed instants; returns the events that still need a rule change."""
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
        # The timetable has run out, so the current phase is unknown until the leader extends it.
        if market.time > old.until:
            self.timetables[name] = replace(new, phase=Phase.CLOSED if has_closed else old.phase)
            return []
        return [] if new.phase == Phase.CLOSED else phase

    def turn_back(self) -> None:
        """Drop all instants after a clock repair: they were computed for the wrong time.  The leader sends new ones."""
        self.timetables = {name: replace(each, instants=(), until=0) for name, each in self.timetables.items()}
        self._note_due()

    def _note_due(self) -> None:
        self.due = min((each.instants[0].time for each in self.timetables.values() if each.instants), default=NEVER)

    # --- changes ---------------------------------------------------------------------------

    def execute(self, batch: bytes, count: int, market: CalendarContext) -> Reason | Iterable[RuleChange | None]:
        """Execute a calendar batch; returns its rule changes, or the reason for a refusal, which changes nothing."""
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
        # Keep a phase that an operator has set until the calendar's own phase changes.
        if old is not None and (is_same or market.is_strict) and old.phase == new.phase:
            return ()
        # After a long outage or a clock repair, an extension brings the overdue phase, which begins as if on schedule.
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
            self._detach(number)
            if not name:
                yield RuleChange(number, Rule.CALENDAR, 0)
                continue
            self._attach(number, name)
            yield RuleChange(number, Rule.CALENDAR, 1)
            yield from (RuleChange(number, rule, 0) for rule in _DAILY)
            phase = self.timetables[name].phase
            if not (market.is_strict and before and self.timetables[before].phase == phase):
                yield from _adopt([number], phase, market)

    def relist(self, instrument: int, successor: int) -> None:
        """Detach a delisted instrument from its calendar, and attach ``successor`` instead, unless that is 0."""
        if (name := self._detach(instrument)) and successor:
            self._attach(successor, name)

    # --- snapshots -------------------------------------------------------------------------

    def pack(self) -> Iterator[bytes]:
        """The calendars in snapshot format, copied at the time of the call: their count, then one chunk for each."""
        chunks = [_NUMBER.pack(len(self.timetables))]
        for name, timetable in sorted(self.timetables.items()):
            numbers = self.instruments(name)
            chunks.append(b"".join((_pack_name(name), *map(_NUMBER.pack, (len(numbers), *numbers)), timetable.pack())))
        return iter(chunks)

    def read(self, take: _Take, is_listed: Callable[[int], bool]) -> None:
        """Load the output of :meth:`pack` into an empty table; raises ValueError for invalid data."""
        last = ""
        for _ in range(*_NUMBER.unpack(take(_NUMBER.size))):
            name = _read_name(take)
            if name <= last or len(self.timetables) == MAX_CALENDARS:
                raise ValueError(f"snapshot: the calendar {name!r} is out of order, or one too many")
            for number in _read_numbers(take, *_NUMBER.unpack(take(_NUMBER.size))):
                if number in self._followed or not is_listed(number):
                    raise ValueError(f"snapshot: instrument {number} cannot follow the calendar {name!r}")
                self._attach(number, name)
            self.timetables[name], last = _read_timetable(take)[1], name
        self._note_due()


def _adopt(instruments: Iterable[int], phase: int, market: CalendarContext) -> _Settings:
    """The rule changes that bring instruments into the current phase after their calendar has changed."""
    if not market.is_strict:
        yield from _settings(instruments, [phase], market, is_passing=False)
    elif phase == Phase.CLOSED:
        for number in instruments:
            # Date the close far in the past: a close that is long overdue does not uncross the book.
            market.books.end_day_at(number, min(market.time, 1), is_close=True)
        yield None
    else:
        for number in instruments:
            if phase != Phase.CONTINUOUS or not market.books.may_trade_at_opening(number):
                yield from _settings([number], [phase], market)
            # Opening could cause trades, so collect orders until the next scheduled phase or an operator's opening.
            elif market.phase_of(number) == Phase.CLOSED:
                yield RuleChange(number, Rule.PHASE, Phase.PRE_OPEN)


def _settings(
    instruments: Iterable[int], events: Sequence[int], market: CalendarContext, *, is_passing: bool = True
) -> _Settings:
    """The rule changes that apply events to instruments.

    A halted instrument stays halted, but a scheduled close (``is_passing``) still ends its trading day.
    """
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
    """Read a packed timetable; returns (``since``, the timetable)."""
    since, until, phase, size, count = _TIMETABLE.unpack(take(_TIMETABLE.size))
    definition = take(size).decode()
    instants = tuple(map(Instant._make, _INSTANT.iter_unpack(take(count * _INSTANT.size))))
    times = (0, since, *(time for time, _ in instants), until)
    is_known = phase in SCHEDULED_PHASES and all(event in (*SCHEDULED_PHASES, DAY_END) for _, event in instants)
    if not is_known or any(earlier > later for earlier, later in pairwise(times)):
        raise ValueError("snapshot: a calendar has an unknown phase, or its instants are out of order")
    return since, Timetable(definition, phase, instants, until)
