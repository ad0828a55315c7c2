"""A command of matchengine that counts Python's instructions: counted_command.py SOCKET COMMAND [ARGUMENT...]

It connects to the Unix socket, and sends its process id and its arguments as a line of JSON.  It then runs as usual
until a request of one byte arrives.  Earlier releases run this file too, so it uses only names that they have.

Rules of this file.  From STOP to RELEASE, the event loop runs only between RUN and the next request, and its clock
moves only with STEP.  So no count depends on how long anything takes.  While the loop runs, all threads are counted.
"""

import asyncio
import json
import os
import runpy
import socket
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from contextvars import Context, copy_context
from dataclasses import dataclass
from heapq import heappop, heappush
from importlib import import_module
from types import CodeType, FrameType

import uvloop

#: STOP is answered with a line of JSON, which has the instructions of each function since the last STOP.
STOP, RUN, STEP, RELEASE = b"s", b"r", b"t", b"e"
#: About the time that a lone order takes.
_STEP_NS = 5_000_000
#: Longer timers are polls and timeouts, which no order causes.  They wait for RELEASE.
_MAX_COUNTED_TIMER_S = 0.04


@dataclass(eq=False)
class _Timer:
    due_ns: int
    callback: Callable[..., object]
    arguments: tuple[object, ...]
    context: Context
    is_cancelled: bool = False

    def __lt__(self, other: _Timer) -> bool:
        return self.due_ns < other.due_ns

    def cancel(self) -> None:
        self.is_cancelled = True

    def cancelled(self) -> bool:
        return self.is_cancelled

    def when(self) -> float:
        return self.due_ns / 1e9

    def run(self) -> None:
        if not self.is_cancelled:
            self.callback(*self.arguments)


class _Function:
    def __init__(self) -> None:
        self.instructions = 0
        self.trace = self._trace

    def _trace(self, _frame: FrameType, event: str, _argument: object) -> Callable:
        if event == "opcode":
            self.instructions += 1
        return self.trace


class _Tracer:
    """Counts in the threads that begin after it, and in the thread that switches it on."""

    def __init__(self) -> None:
        self.is_on = False
        self._functions: dict[CodeType, _Function] = {}
        threading.settrace(self._enter)

    def switch(self, *, is_on: bool) -> None:
        self.is_on = is_on
        sys.settrace(self._enter if is_on else None)

    def _enter(self, frame: FrameType, _event: str, _argument: object) -> Callable | None:
        code = frame.f_code
        if not self.is_on or code.co_filename == __file__:
            return None
        frame.f_trace_lines = False
        frame.f_trace_opcodes = True
        if (function := self._functions.get(code)) is None:
            function = self._functions[code] = _Function()
        return function.trace

    def take(self) -> Counter[str]:
        """The instructions since the last call, by the file and the name of their function."""
        counts = Counter[str]()
        for code, function in [*self._functions.items()]:
            if function.instructions:
                counts[f"{_short(code.co_filename)}:{code.co_qualname}"] += function.instructions
                function.instructions = 0
        return counts


def _short(path: str) -> str:
    """The path below the directory from which it was imported, so that it is the same in all releases."""
    return min((path.removeprefix(f"{directory}/") for directory in sys.path), key=len)


class _Clock:
    """The monotonic clock, without the time for which it was stopped."""

    def __init__(self) -> None:
        self._lost_ns = 0
        self._stopped_at_ns: int | None = None

    def now_ns(self) -> int:
        return self._stopped_at_ns or time.monotonic_ns() - self._lost_ns

    def now_s(self) -> float:
        return self.now_ns() / 1e9

    def stop(self, *, ahead_ns: int = 0) -> None:
        self._stopped_at_ns = self.now_ns() + ahead_ns

    def release(self) -> None:
        self._lost_ns = time.monotonic_ns() - self.now_ns()
        self._stopped_at_ns = None


class _SteppedLoop(uvloop.Loop):
    def __init__(self, control: socket.socket, tracer: _Tracer, clock: _Clock) -> None:
        super().__init__()
        self._control = control
        self._tracer = tracer
        self._clock = clock
        self._short_timers: list[_Timer] = []
        self._long_timers: list[_Timer] = []
        self.add_reader(control, self._obey)
        control.setblocking(True)  # uvloop has just changed that
        self._follow_real_time()

    def time(self) -> float:
        return self._clock.now_s()

    def call_at(self, when: float, callback: Callable, *arguments: object, context: Context | None = None) -> _Timer:
        timer = _Timer(round(when * 1e9), callback, arguments, context or copy_context())
        is_short = when - self.time() < _MAX_COUNTED_TIMER_S
        heappush(self._short_timers if is_short else self._long_timers, timer)
        return timer

    def call_later(
        self, delay: float, callback: Callable, *arguments: object, context: Context | None = None
    ) -> _Timer:
        return self.call_at(self.time() + delay, callback, *arguments, context=context)

    def _run_due(self, timers: list[_Timer]) -> None:
        # A timer for the next step may be due a rounding error after it.
        while timers and timers[0].due_ns < self._clock.now_ns() + _STEP_NS // 100:
            timer = heappop(timers)
            self.call_soon(timer.run, context=timer.context)

    def _follow_real_time(self) -> None:
        self._run_due(self._short_timers)
        self._run_due(self._long_timers)
        self._real_timer = super().call_later(_STEP_NS / 1e9, self._follow_real_time)

    def _obey(self) -> None:
        """Block the event loop until it may run again."""
        self._tracer.switch(is_on=False)
        self._real_timer.cancel()
        self._clock.stop()
        while (request := self._control.recv(1)) in (STOP, STEP):
            if request == STOP:
                _send(self._control, self._tracer.take())
            else:
                self._clock.stop(ahead_ns=_STEP_NS)
                self._run_due(self._short_timers)
        if not request:
            self.remove_reader(self._control)
        if request != RUN:
            self._clock.release()
            self._follow_real_time()
        self._tracer.switch(is_on=request == RUN)


def _send(control: socket.socket, message: object) -> None:
    control.sendall(json.dumps(message).encode() + b"\n")


def main() -> None:
    control = socket.socket(socket.AF_UNIX)
    control.connect(sys.argv.pop(1))
    _send(control, [os.getpid(), sys.argv[1:]])
    tracer = _Tracer()
    clock = _Clock()
    # Periodic work goes by this function.  Deadlines go by monotonic_ns, which has to keep pace with the wall clock.
    time.monotonic = clock.now_s
    with suppress(ModuleNotFoundError):  # 0.4.0 lacks it
        import_module("matchengine.util.real_time").monotonic = clock.now_s
    # A node pauses its readers by the CPU time of their work, which counting multiplies.  A pause would add steps.
    time.thread_time = lambda: 0.0
    # A node also pauses after a long step of its machine, so a slow computer would count more.
    time.perf_counter = clock.now_s

    def new_event_loop() -> asyncio.AbstractEventLoop:
        # A leader would ask the others for their clocks, because the long timer that does so stands.
        import_module("matchengine.replication.host.clock_watch")._VALID_NS *= 1000
        return _SteppedLoop(control, tracer, clock)

    uvloop.new_event_loop = new_event_loop
    runpy.run_module("matchengine.cli.main", run_name="__main__", alter_sys=True)


if __name__ == "__main__":
    main()
