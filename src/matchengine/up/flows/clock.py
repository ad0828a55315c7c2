"""The clock of a test venue or of a past, which can stand, run at a speed, and be advanced.

Rules of this file.  The clock never goes back.  It does not pass the time at which a timer is due, and it stands while
the timer acts, so what a timer does has the same time at every speed and on every machine.  The time in which the
machine sleeps passes as in an advance.
"""

import asyncio
from abc import abstractmethod
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Final, Protocol

from matchengine.cluster.local import node_directories
from matchengine.exchange.types import MAX_INT64
from matchengine.replication.host.raft_node import RaftNode
from matchengine.replication.storage.data_dir import is_used
from matchengine.util import real_time
from matchengine.util.durable_files import replace_file
from matchengine.venue.server.node_exchange import engine_of, pass_time

#: A running clock asks its timers at least so often, because orders and controls change when they are due.
_POLL_S: Final = 0.05
#: How far the stored time of a running clock is ahead, in the machine's time.
_RESERVE_NS: Final = 2 * 10**9
#: If a running clock could not ask its timers for so long, the machine has slept.
_SLEEP_NS: Final = 30 * 10**9
#: Turns that are written ahead at once.  Nothing else runs on the event loop meanwhile.
_MAX_AHEAD: Final = 256
_FILE: Final = "clock"


class Timer(Protocol):
    """Something that acts at times of a :class:`VenueClock`."""

    def due_ns(self) -> int:
        """The next time at which it acts; 0 for never."""
        ...

    async def run_due(self) -> None:
        """Do what is due, so that :meth:`due_ns` is later afterwards."""
        ...


class EagerTimer(Timer):
    """A timer that can take some of its turns in an advance without waiting for their effects.

    The clock awaits nothing from the end of :meth:`prepare_writing` until it has called :meth:`end_writing`.
    """

    @abstractmethod
    async def prepare_writing(self) -> None:
        """Wait for the end of whatever would make :meth:`write_ahead` decline by chance."""

    @abstractmethod
    def write_ahead(self) -> bool:
        """Do what is due, unless a user could notice that the clock does not wait; returns whether it is done."""

    @abstractmethod
    def end_writing(self) -> None:
        """Write what was put off until somebody can see it."""

    @abstractmethod
    async def wait_written(self) -> None:
        """Return when all that was written has taken effect."""


async def _nothing() -> None:
    """Nobody watches the clock."""


class _Stopwatch:
    """Measures real time, including the machine's sleep, and never goes back.

    The monotonic clock stands during a sleep, except on Windows.  The wall clock runs on, but it can be set back.
    """

    def __init__(self) -> None:
        #: The most by which the wall clock has been ahead of the monotonic clock.
        self._offset_ns = real_time.time_ns() - real_time.monotonic_ns()

    def read_ns(self) -> int:
        """A time of which only differences have a meaning."""
        wall_ns = real_time.time_ns()  # first, so that a delay between the two readings does not look like a sleep
        monotonic_ns = real_time.monotonic_ns()
        self._offset_ns = max(self._offset_ns, wall_ns - monotonic_ns)
        return monotonic_ns + self._offset_ns


class VenueClock:
    """Shows ``start_ns`` until it is advanced, or :meth:`run` lets it run ``speed`` times as fast as real time."""

    def __init__(self, start_ns: int, speed: float = 0) -> None:
        self.speed = speed
        #: Where the advance ends that is in progress; 0 without one.
        self.goal_ns = 0
        #: Awaited when the clock has moved, before a timer acts.
        self.on_moved: Callable[[], Awaitable[None]] = _nothing
        #: Awaited when a timer has acted during an advance, before the clock moves on.
        self.on_acted: Callable[[], Awaitable[None]] = _nothing
        self._timers: list[Timer] = []
        self._lock = asyncio.Lock()
        #: The clock shows at least the first, and runs up to the second.
        self._reached_ns, self._limit_ns = start_ns, 0
        #: A time of this clock and one of the stopwatch, from which it runs; None while it does not.
        self._origin: tuple[int, int] | None = None
        self._stopwatch = _Stopwatch()
        #: When, by the stopwatch, the machine was last seen to be awake.
        self._awake_ns = 0

    def now_ns(self) -> int:
        """The market's time."""
        return max(self._reached_ns, min(self._unhindered_ns(), self._limit_ns))

    def _unhindered_ns(self) -> int:
        """The time without timers and holds.  A running clock makes up for those, so that real time stays real."""
        if self._origin is None:
            return self._reached_ns
        own_ns, real_ns = self._origin
        return own_ns + int((self._stopwatch.read_ns() - real_ns) * self.speed)

    def add(self, timer: Timer) -> None:
        """Timers that are due at the same time act in the order in which they were added."""
        self._timers.append(timer)

    @asynccontextmanager
    async def held(self) -> AsyncIterator[None]:
        """The clock stands during the block, and no timer acts.  Neither a timer nor such a block may use this."""
        async with self._lock:
            self._reached_ns, self._limit_ns = self.now_ns(), 0
            try:
                yield
            finally:
                if self._origin is not None:
                    self._limit_ns = self._next()[0]

    async def advance_to(self, time_ns: int, is_given_up: Callable[[], bool] = lambda: False) -> None:
        """Let the timers act in the order of their times up to ``time_ns``; a time in the past moves nothing.

        An advance that is given up ends at the next whole second.
        """
        async with self.held():
            try:
                await self._advance(time_ns, is_given_up)
            finally:
                if self._origin is not None:
                    self._run_from_here()

    async def run(self) -> None:
        """Run at a ``speed`` above 0, or as fast as the timers can follow, until cancelled."""
        self._run_from_here()
        try:
            while True:
                # One step at a time, so that a clock which has fallen behind can still be held.
                async with self.held():
                    await self._pass_sleep()
                    await self._step(self._unhindered_ns())
                await asyncio.sleep(min(_POLL_S, (self._limit_ns - self._unhindered_ns()) / self.speed / 1e9))
        finally:
            self._reached_ns, self._origin = self.now_ns(), None

    def _run_from_here(self) -> None:
        self._awake_ns = self._stopwatch.read_ns()
        self._origin = self._reached_ns, self._awake_ns

    async def _pass_sleep(self) -> None:
        """If the machine has slept, advance by that time: at their usual pace, the flows would need long for it."""
        before_ns = self._awake_ns
        self._awake_ns = self._stopwatch.read_ns()
        slept_ns = self._awake_ns - before_ns
        if slept_ns < _SLEEP_NS:
            return
        assert self._origin is not None
        own_ns, real_ns = self._origin
        # A fast clock counts a sleep as real time, because a night at its speed could be centuries.
        excess_ns = int(slept_ns * max(self.speed - 1, 0))
        self._origin = own_ns - excess_ns, real_ns
        # What the clock was behind before the sleep is no part of the advance, during which no control can act.
        await self._advance(min(self._unhindered_ns(), self._reached_ns + slept_ns))

    async def _advance(self, time_ns: int, is_given_up: Callable[[], bool] = lambda: False) -> None:
        self.goal_ns = max(time_ns, self._reached_ns)
        try:
            while await self._write_ahead() or await self._step(self.goal_ns):
                await self.on_acted()
                await asyncio.sleep(0)  # a turn in a closed market waits for nothing
                if is_given_up():
                    # Not the present time: a flow needs a turn in which it knows that the advance ends.
                    self.goal_ns = min(self.goal_ns, (self._reached_ns // 10**9 + 1) * 10**9)
        finally:
            self.goal_ns = 0

    async def _write_ahead(self) -> bool:
        """Let eager timers act in the order of their times, until one has to be waited for; False if none has acted."""
        due_ns, timer = self._next()
        if due_ns > self.goal_ns or not isinstance(timer, EagerTimer):
            return False
        await timer.prepare_writing()
        began_ns = self._reached_ns
        writers: dict[EagerTimer, None] = {}
        turns = 0
        while turns < _MAX_AHEAD:
            due_ns, timer = self._next()
            if due_ns > self.goal_ns or not isinstance(timer, EagerTimer):
                break
            self._reached_ns = max(self._reached_ns, due_ns)
            writers[timer] = None
            if not timer.write_ahead():
                break
            turns += 1
        for writer in writers:
            writer.end_writing()
        for writer in writers:
            await writer.wait_written()
        if self._reached_ns > began_ns:
            await self.on_moved()
        return turns > 0

    async def _step(self, goal_ns: int) -> bool:
        """Move to the next timer and let it act; False if none is due up to ``goal_ns``, which is reached then."""
        due_ns, timer = self._next()
        if (next_ns := min(due_ns, goal_ns)) > self._reached_ns:
            self._reached_ns = next_ns
            await self.on_moved()
        if timer is None or due_ns > self._reached_ns:
            return False
        await timer.run_due()
        return True

    def _next(self) -> tuple[int, Timer | None]:
        due = ((timer.due_ns() or MAX_INT64, timer) for timer in self._timers)
        return min(due, key=lambda each: each[0], default=(MAX_INT64, None))


class ExchangeTimer:
    """The timer of what the engine of ``node`` does by time: expiries, countdowns, auctions and calendars."""

    def __init__(self, node: RaftNode) -> None:
        self._node = node
        self._due_ns = 0

    def due_ns(self) -> int:
        """See :class:`Timer`."""
        if self._node.machine_is_readable:
            self._due_ns = engine_of(self._node).next_end()
        return self._due_ns

    async def run_due(self) -> None:
        """See :class:`Timer`."""
        await pass_time(self._node)


def stored_time_ns(directory: Path) -> int:
    """What :class:`StoredTime` has left in the directory of a venue; 0 if no test venue has its data there."""
    if any(map(is_used, node_directories(directory))):
        with suppress(FileNotFoundError):
            return int((directory / _FILE).read_text(encoding="utf-8"))
    return 0


class StoredTime:
    """A file that, together with the log, keeps the next start of ``clock`` from going back, even after a crash.

    It is a timer, because a running clock has to wait until a later time is stored.
    """

    def __init__(self, directory: Path, clock: VenueClock) -> None:
        self._path, self._clock = directory / _FILE, clock
        self._stored_ns = clock.now_ns()

    def store(self, ahead_ns: int = 0) -> None:
        """Store the present time, or one that is so far ahead."""
        self._stored_ns = self._clock.now_ns() + ahead_ns
        replace_file(self._path, b"%d\n" % self._stored_ns)

    def store_after_advance(self) -> None:
        """Store the end of an advance, unless it is enough that the log has it.

        A running clock passes that time without an entry, and an ordinary venue has to refuse a time in the future.
        """
        if self._clock.speed or self._clock.now_ns() > real_time.time_ns():
            self.store(int(_RESERVE_NS * self._clock.speed))

    def due_ns(self) -> int:
        """See :class:`Timer`.  The log has the times of an advance's steps."""
        return self._stored_ns if self._clock.speed and not self._clock.goal_ns else 0

    async def run_due(self) -> None:
        """See :class:`Timer`."""
        self.store(int(_RESERVE_NS * self._clock.speed))
