"""The beginning and the end of the bot's threads."""

from __future__ import annotations

import sys
import threading
from collections.abc import Callable
from typing import Any

from .clock import MarketClock
from .link import Death, Link
from .places import trace_of
from .private_names import before_joining_threads, wrap_thread_starts
from .turns import ThreadTurns
from .wrapping import Original, wrap


class Threads:
    """Lets each new thread take turns, and tells the backtest of each thread that an exception ends."""

    def __init__(self, clock: MarketClock, link: Link, turns: ThreadTurns) -> None:
        self._clock = clock
        self._link = link
        self._turns = turns
        #: The identifiers of threads that have done their work.  Such a thread still lives while it passes its turn on.
        self._ended: set[int | None] = set()

    def install(self) -> None:
        """Follow all threads from now on."""
        wrap_thread_starts(self._start_in_turn)
        wrap(threading.Thread, "start", self._start_watched)
        wrap(threading.Thread, "is_alive", self._is_alive)
        wrap(threading.Thread, "join", self._join)
        before_joining_threads(self._end_main_thread)

    def _start_in_turn(self, start: Original, function: Callable[..., object], *arguments: Any, **options: Any) -> Any:
        thread = self._turns.add()

        def run(*own_arguments: Any, **own_options: Any) -> None:
            self._ended.discard(threading.get_ident())
            self._turns.begin(thread)
            try:
                function(*own_arguments, **own_options)
            finally:
                self._ended.add(threading.get_ident())
                self._turns.end(thread)

        try:
            return start(run, *arguments, **options)
        except Exception:
            self._turns.remove(thread)
            raise

    def _start_watched(self, start: Original, thread: threading.Thread) -> None:
        """Around ``run``, because a bot may replace ``threading.excepthook``."""
        own_run = thread.run

        def run() -> None:
            try:
                own_run()
            except Exception as error:
                self._tell_death(thread, error)
                raise
            finally:
                vars(thread).pop("run", None)

        vars(thread)["run"] = run
        start(thread)

    def _tell_death(self, thread: threading.Thread, error: BaseException) -> None:
        if not self._clock.has_ended:
            self._link.tell(Death(thread.name, self._clock.now_ms, type(error).__name__, *trace_of(error)))

    def _is_alive(self, is_alive: Original, thread: threading.Thread) -> bool:
        return bool(is_alive(thread)) and thread.ident not in self._ended

    def _join(self, join: Original, thread: threading.Thread, timeout: float | None = None) -> None:
        join(thread, 0)  # raises for a thread that cannot be joined
        self._turns.wait(lambda: not threading.Thread.is_alive(thread), timeout)

    def _end_main_thread(self) -> None:
        self._ended.add(threading.get_ident())

        def have_all_ended() -> bool:
            return not any(not each.daemon and threading.Thread.is_alive(each) for each in threading.enumerate())

        # A worker without other threads ends now, and its exit code tells the bot of the error.
        error = getattr(sys, "last_value", None)
        is_left_to_bot = self._link.is_worker() and have_all_ended()
        if error is not None and not is_left_to_bot:
            self._tell_death(threading.main_thread(), error)
        # If this thread is away, an ended one may still be looking for a thread to give the turn to.
        self._turns.yield_turn()
        self._turns.wait(have_all_ended)
