"""Gives this process the market's clock, before the bot's first line."""

from __future__ import annotations

import io
import json
import os
import random
import signal
import sys
import time
import warnings
from collections.abc import Callable
from datetime import timedelta
from functools import partial
from importlib import import_module
from typing import Any

from .clock import MarketClock
from .console import SilentConsole
from .descriptor_waits import DescriptorWaits
from .file_times import FileTimes
from .library_clocks import set_numpy_clock, set_sqlite_clock
from .link import LINK_VARIABLE, ClockSettings, Link
from .polling import Polling
from .private_names import is_main_interpreter
from .processes import Processes
from .threads import Threads
from .traffic import Traffic
from .turns import ThreadTurns, never
from .waits import install_waits
from .watchdog import Watchdog
from .wrapping import Original, replace_everywhere, wrap


def install() -> None:
    """Replace the waits and the clocks, and start the watchdog."""
    settings = ClockSettings(*json.loads(os.environ[LINK_VARIABLE]))
    link = Link(settings)
    if not is_main_interpreter():
        link.refuse(
            "it starts a second interpreter in its process, which the market's clock cannot follow. "
            "Use a pool of threads or of processes in place of concurrent.interpreters or InterpreterPoolExecutor."
        )
    clock = MarketClock(settings, link)
    polling = Polling(clock)
    traffic = Traffic(settings, clock, link, polling)
    turns = ThreadTurns(clock, link, traffic)

    def on_read() -> None:
        # A worker that reads the clock for each row of its work must not move the market.
        if link.is_worker():
            clock.follow_bot()
            return
        if (until_ms := polling.after_read()) and turns.takes_turns():
            turns.wait_until(never, until_ms)
        elif polling.must_yield():
            turns.yield_turn()

    def watch() -> None:
        Watchdog(clock, link, traffic, turns, settings.timeout_s).run()

    # First, because each later import may make locks.
    install_waits(turns, on_read)
    turns.alarm.install()
    Threads(clock, link, turns).install()
    traffic.install(turns.takes_turns)
    DescriptorWaits(traffic, turns).install()
    _replace_clocks(clock, link, on_read)
    FileTimes(settings, clock, link).install()
    _seed_chance(settings.seed)
    _refuse_compiled_clients(link)
    _refuse_timers_of_system(link)
    if _has_no_input():
        sys.stdin = io.TextIOWrapper(SilentConsole(link, turns), encoding="utf-8")
    _prepare_ending(clock, turns)
    Processes(link, turns, settings.seed, watch).install()


def _seed_chance(seed: int) -> None:
    def new_generator(default_rng: Original, seed: object = None) -> Any:
        return default_rng(random.getrandbits(128) if seed is None else seed)

    def seed_numpy(module: Any) -> None:
        module.seed(random.Random(seed).getrandbits(32))
        wrap(module, "default_rng", new_generator)

    random.seed(seed)
    # That is what `bot_start.inside` is called in the bot's process.
    import_module("matchengine_inside.hooks").after_import("numpy.random", seed_numpy)


def _refuse_compiled_clients(link: Link) -> None:
    def refuse(client: Any) -> None:
        link.refuse(
            f"it imports {client.name}, which connects to Binance in compiled code. A backtest can give it neither the "
            "market nor the clock, and with real keys it would trade real money. "
            f"{client.guide} shows how to test it in real time."
        )

    import_module("matchengine_inside.compiled_clients").watch_imports(refuse)


def _refuse_timers_of_system(link: Link) -> None:
    def refuse(*_: object, **__: object) -> None:
        link.refuse("it calls os.timerfd_create, whose timers keep the computer's time. Use time.sleep or asyncio.")

    if hasattr(os, "timerfd_create"):  # on Linux, from Python 3.13 on
        wrap(os, "timerfd_create", refuse)


def _has_no_input() -> bool:
    """False in a process to which the bot sends input itself."""
    return os.path.samestat(os.fstat(0), os.stat(os.devnull))


def _replace_clocks(clock: MarketClock, link: Link, on_read: Callable[[], None]) -> None:
    def monotonic_ns() -> int:
        on_read()
        return clock.monotonic_ns()

    def wall_clock_ns(read: Original) -> Any:
        on_read()
        return read()

    try:
        import time_machine  # noqa: PLC0415 - the bot's environment may lack it
    except ImportError:
        link.refuse(f"its Python lacks the package that sets its clock: {sys.executable} -m pip install time-machine")
    # A worker may begin at any millisecond, which a float would not keep exactly.
    seconds, rest_ms = divmod(clock.now_ms, 1000)
    traveller = time_machine.travel(seconds, tick=False).start()
    clock.on_moved = lambda moved_ms: traveller.shift(timedelta(milliseconds=moved_ms))
    clock.on_moved(rest_ms)
    wrap(traveller, "time_ns", wall_clock_ns)
    # Not earlier: time-machine 2 writes into the C structure of whatever `time.monotonic` is.
    for name in ("monotonic", "perf_counter"):
        replace_everywhere(getattr(time, name), lambda: monotonic_ns() / 1e9)
        replace_everywhere(getattr(time, f"{name}_ns"), monotonic_ns)
    # urllib3 takes the market's date for a wrong clock.
    warnings.filterwarnings("ignore", "System time is way off")
    # time-machine leaves these two out.
    wrap(time, "ctime", lambda ctime, seconds=None: ctime(time.time() if seconds is None else seconds))
    wrap(time, "asctime", lambda asctime, moment=None: asctime(moment or time.localtime()))
    after_import = import_module("matchengine_inside.hooks").after_import
    after_import("sqlite3.dbapi2", partial(set_sqlite_clock, clock))
    after_import("numpy", set_numpy_clock)


def _prepare_ending(clock: MarketClock, turns: ThreadTurns) -> None:
    """At the end of the backtest, the bot gets Ctrl-C, which is no error."""

    def interrupt() -> None:
        turns.wake_all()
        signal.raise_signal(signal.SIGINT)

    def is_the_end(kind: type[BaseException]) -> bool:
        return clock.has_ended and issubclass(kind, KeyboardInterrupt)

    def show_error(show: Original, kind: type[BaseException], *details: Any) -> None:
        if not is_the_end(kind):
            show(kind, *details)

    def show_ignored_error(show: Original, ignored: Any) -> None:
        if not is_the_end(ignored.exc_type):
            show(ignored)

    clock.on_ended = interrupt
    # A shell lets its background jobs ignore Ctrl-C.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    wrap(sys, "excepthook", show_error)
    wrap(sys, "unraisablehook", show_ignored_error)
