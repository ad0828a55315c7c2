"""The bot's threads take turns, and the market's time moves when all of them wait.

Rules of this file.  One thread has the turn, and keeps it until it waits or ends.  It then passes the turn to the
oldest thread whose wait is over, and moves the time until there is one.  Time stands while a child process can run, or
while a thread is away: blocked where this file cannot see it.  A thread that compiled code has started takes no turns,
and waits in real time.  After the end of the backtest, all threads do.
"""

from __future__ import annotations

from _thread import allocate_lock, get_ident, start_new_thread
from collections.abc import Callable
from contextlib import suppress
from time import perf_counter as real_time
from time import sleep as real_sleep
from typing import Final

from .alarms import Alarm
from .clock import MarketClock
from .link import TRADING, Link
from .traffic import Traffic

#: Has a true result when a wait is over.  Any thread may call it, so it changes nothing that the bot can see.
Condition = Callable[[], object]

#: The real time between two looks at waits that only something outside the bot can end.
_MIN_PAUSE_S: Final = 0.001
_MAX_PAUSE_S: Final = 0.05


def never() -> bool:
    """The condition of a sleep."""
    return False


def _at_once() -> bool:
    return True


class BotThread:
    """A thread that takes turns."""

    def __init__(self) -> None:
        #: None while it runs.
        self.is_over: Condition | None = None
        self.deadline_ms: int | None = None
        #: Whether it waits only for the threads that can run now.
        self.is_yielding = False
        self.is_away = False
        self.gate = allocate_lock()

    def can_run(self, now_ms: int) -> bool:
        """Whether it waits, and that wait is over."""
        is_over = self.is_over
        if is_over is None:
            return False
        if self.deadline_ms is not None and self.deadline_ms <= now_ms:
            return True
        try:
            return bool(is_over())
        except (OSError, ValueError):
            return True  # another thread has closed its file, and this one has to get the error

    def wake(self) -> None:
        """Make it look whether it has the turn."""
        with suppress(RuntimeError):  # the gate is open already
            self.gate.release()


class ThreadTurns:
    """The thread that creates it has the first turn."""

    def __init__(self, clock: MarketClock, link: Link, traffic: Traffic) -> None:
        self._clock = clock
        self._link = link
        self._traffic = traffic
        self.alarm = Alarm(clock)
        self.reset()

    def reset(self) -> None:
        """Know only this thread, as the child of a fork must."""
        first = BotThread()
        self._main_thread = first
        self.alarm.set(0)
        #: The oldest first.
        self._threads = [first]
        self._by_ident = {get_ident(): first}
        self._holder: BotThread | None = first
        #: Held while a thread finds out whether it has the turn, which the watchdog may take away.
        self._handover = allocate_lock()
        #: How many turns there have been.
        self.count = 0

    # --- the life of a thread --------------------------------------------------------------

    def add(self) -> BotThread:
        """A thread is about to start.  It counts at once, so that time cannot move before its first turn."""
        thread = BotThread()
        thread.is_over = _at_once
        self._threads = [*self._threads, thread]
        return thread

    def remove(self, thread: BotThread) -> None:
        """A thread has ended, or could not be started."""
        self._threads = [each for each in self._threads if each is not thread]

    def begin(self, thread: BotThread) -> None:
        """This is that new thread; wait for its first turn."""
        self._by_ident[get_ident()] = thread
        self._park(thread)
        thread.is_over = None

    def end(self, thread: BotThread) -> None:
        """This thread has done its work."""
        self._by_ident.pop(get_ident(), None)
        has_turn = self._begin_wait(thread, never, None)
        self.remove(thread)
        if has_turn:
            self._pass_on()

    # --- waits -----------------------------------------------------------------------------

    def wait(self, is_over: Condition, timeout_s: float | None = None) -> bool:
        """Wait for a condition, for at most ``timeout_s`` of the market's time; returns whether it holds."""
        if is_over():
            return True
        if timeout_s is not None and timeout_s <= 0:
            return False
        return self.wait_until(is_over, None if timeout_s is None else self._clock.after(timeout_s))

    def wait_until(self, is_over: Condition, deadline_ms: int | None) -> bool:
        """The same up to a time."""
        thread = self._own_thread()
        if thread is self._main_thread:
            self._wait_with_alarms(is_over, deadline_ms)
        elif thread is not None:
            self._wait_in_turn(thread, is_over, deadline_ms)
        if thread is None or self._clock.has_ended:
            self._wait_in_real_time(is_over, deadline_ms)
        return bool(is_over())

    def yield_turn(self) -> None:
        """Let the other threads run until they wait."""
        thread = self._own_thread()
        if thread is not None:
            thread.is_yielding = True
            try:
                self._wait_in_turn(thread, _at_once, None)
            finally:
                thread.is_yielding = False

    def takes_turns(self) -> bool:
        """Whether a wait of this thread would be in the market's time."""
        return self._own_thread() is not None

    def has_nothing_ahead(self) -> bool:
        """Whether this is a worker in which nothing can happen until another process acts."""
        has_timers = self.alarm.due_ms is not None or bool(self._traffic.due_times())
        return self._link.is_worker() and len(self._threads) == 1 and not has_timers

    def _own_thread(self) -> BotThread | None:
        thread = self._by_ident.get(get_ident())
        # A signal's handler or a finalizer may run in the middle of its thread's wait.
        if thread is None or thread.is_over is not None or self._clock.has_ended:
            return None
        return thread

    def _wait_with_alarms(self, is_over: Condition, deadline_ms: int | None) -> None:
        """An alarm rings between two waits, so that its handler has the turn, and can trade and sleep."""
        while True:
            self._wait_in_turn(self._main_thread, lambda: self.alarm.is_due() or is_over(), deadline_ms)
            if self._clock.has_ended or not self.alarm.is_due():
                return
            self.alarm.ring()

    def _wait_in_turn(self, thread: BotThread, is_over: Condition, deadline_ms: int | None) -> None:
        try:
            if self._begin_wait(thread, is_over, deadline_ms):
                self._pass_on()
            self._park(thread)
        except BaseException:
            # A signal's handler has raised.  The bot handles that in its turn.
            thread.is_over = _at_once
            self._park(thread)
            raise
        finally:
            thread.is_over = None

    def _begin_wait(self, thread: BotThread, is_over: Condition, deadline_ms: int | None) -> bool:
        """Returns whether the thread has the turn, and so has to pass it on."""
        thread.deadline_ms = deadline_ms
        with self._handover:
            thread.is_over = is_over
            thread.is_away = False
            return self._holder is thread

    def _park(self, thread: BotThread) -> None:
        while self._holder is not thread and not self._clock.has_ended:
            thread.gate.acquire()

    def _wait_in_real_time(self, is_over: Condition, deadline_ms: int | None) -> None:
        clock = self._clock
        began_s = real_time()
        began_ms = clock.now_ms
        while not is_over():
            if deadline_ms is not None and real_time() - began_s >= (deadline_ms - began_ms) / 1000:
                if clock.has_ended:
                    clock.move_to(max(clock.now_ms, deadline_ms))
                return
            real_sleep(5 * _MIN_PAUSE_S)

    # --- passing the turn on ---------------------------------------------------------------

    def _pass_on(self) -> None:
        pause_s = _MIN_PAUSE_S
        while not self._clock.has_ended:
            # First, so that the speed of a child never decides whose turn it is.
            if self._link.can_child_run():
                continue
            if (thread := self._next_thread()) is not None:
                self.count += 1
                self._holder = thread
                thread.wake()
                return
            if not self._move_time():
                real_sleep(pause_s)
                pause_s = min(2 * pause_s, _MAX_PAUSE_S)

    def _next_thread(self) -> BotThread | None:
        now_ms = self._clock.now_ms
        threads = self._threads
        ready = next((each for each in threads if not each.is_yielding and each.can_run(now_ms)), None)
        if ready is not None:
            return ready
        # In a circle, so that two threads that only yield both run.
        after_holder = threads.index(self._holder) + 1 if self._holder in threads else 0
        return next((each for each in threads[after_holder:] + threads if each.is_yielding), None)

    def _move_time(self) -> bool:
        """Move to the next time at which something happens; False if the time must stand, or if there is none."""
        times = [each.deadline_ms for each in self._threads if each.deadline_ms is not None]
        times += self._traffic.due_times()
        if self.alarm.due_ms is not None:
            times.append(self.alarm.due_ms)
        if self._link.children == TRADING:
            # A launcher's timers must ring, since it may start more of the bot.  They trail the market's time.
            if not times or min(times) >= self._link.others_ms:
                # After the market's end its threads still get their turns, since another process may wait for one.
                may_have_news = self._link.may_have_news()
                if may_have_news:
                    self._link.look_at_children()
                return may_have_news
        elif not times or any(each.is_away for each in self._threads):
            return False
        self._clock.move_to(max(self._clock.now_ms, min(times)))
        self._traffic.deliver_events()
        return True

    # --- for the watchdog, and for the end -------------------------------------------------

    def take_turn_away(self) -> None:
        """Let the other threads run, because the one with the turn is blocked, perhaps until they do."""
        with self._handover:
            holder = self._holder
            if holder is None or holder.is_over is not None or len(self._threads) == 1:
                return
            holder.is_away = True
            self._holder = None
        start_new_thread(self._pass_on, ())

    def running_threads(self) -> list[int]:
        """The identifiers of the threads that do not wait."""
        return [ident for ident, thread in self._by_ident.copy().items() if thread.is_over is None]

    def wake_all(self) -> None:
        """The backtest has ended."""
        for thread in self._threads:
            thread.wake()
