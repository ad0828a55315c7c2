"""Nodes and gateways that take turns, so that their work for an order is the same on a fast and on a busy machine.

Rules of this file.  Only one event loop runs at a time, until all threads of its process sleep.  A wave of requests has
arrived whole before the first turn, which decides the size of each batch.  The clocks move after each wave.
"""

import asyncio
import fcntl
import json
import re
import socket
import termios
import time
from collections import Counter, defaultdict
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory

from benchmarks.counted_command import RELEASE, RUN, STEP, STOP
from benchmarks.flow import ROOT
from benchmarks.releases import Release
from matchengine.cluster.processes import PROGRAM

#: The instructions of each function.
Profile = Counter[str]
_COUNTED_COMMAND = str(ROOT / "benchmarks" / "counted_command.py")
#: How long the clients get to write a wave, and to read its responses.
_CLIENTS_S = 0.01
_MAX_STEPS = 100
_POLL_S = 0.001
_TIMEOUT_S = 60
_ACTIVITY = re.compile(rb"(?:State|ctxt_switches):\s+(\w+)")


@dataclass(frozen=True)
class _CountedRelease(Release):
    """Its commands count their instructions, and obey the socket ``control``."""

    control: Path

    def python(self, *arguments: str) -> list[str]:
        _, *program = PROGRAM
        return super().python(_COUNTED_COMMAND, str(self.control), *arguments[len(program) :])


class _Process:
    def __init__(self, control: socket.socket) -> None:
        control.settimeout(_TIMEOUT_S)
        self._control = control
        self._lines = control.makefile("rb")
        self._pid, self.arguments = json.loads(self._lines.readline())

    def send(self, request: bytes) -> None:
        self._control.sendall(request)

    def stop(self) -> Profile:
        """What it has done since it was last stopped."""
        self.send(STOP)
        return Counter(json.loads(self._lines.readline()))

    def take_turn(self) -> Profile:
        # gRPC's threads may still be reading what the last process has sent.
        self._wait_until_idle()
        self.send(RUN)
        self._wait_until_idle()
        return self.stop()

    def close(self) -> None:
        self._lines.close()
        self._control.close()

    def _wait_until_idle(self) -> None:
        """One look at the threads is not enough, because a thread may wake one that has been looked at."""
        deadline = time.monotonic() + _TIMEOUT_S
        while not (asleep := self._sleeping_threads()) or asleep != self._sleeping_threads():
            if time.monotonic() > deadline:
                raise TimeoutError(f"{self.arguments[0]} has been busy for {_TIMEOUT_S} s")
            time.sleep(_POLL_S)

    def _sleeping_threads(self) -> list[list[bytes]]:
        """How often each thread has run; empty if one runs, waits for a processor or the disk, or has just ended."""
        threads = []
        for directory in Path(f"/proc/{self._pid}/task").iterdir():
            state = None
            with suppress(FileNotFoundError, ProcessLookupError):
                state, *switches = _ACTIVITY.findall((directory / "status").read_bytes())
            if state != b"S":
                return []
            threads.append(switches)
        return threads


def _has_bytes_under_way() -> bool:
    """Whether a socket of this process has written bytes that the other end has not acknowledged."""
    for descriptor in Path("/proc/self/fd").iterdir():
        # It may have been closed, or be a listener.
        with suppress(OSError):
            if descriptor.is_socket() and any(fcntl.ioctl(int(descriptor.name), termios.TIOCOUTQ, bytes(4))):
                return True
    return False


async def _until_delivered() -> None:
    """TCP may hold back a part of what a client has written, also on loopback.  That part would be a further batch."""
    async with asyncio.timeout(_TIMEOUT_S):
        while _has_bytes_under_way():  # noqa: ASYNC110 - the system has no event for this
            await asyncio.sleep(_POLL_S)


class Lockstep:
    """Controls the nodes and gateways that are started with its ``release``."""

    def __init__(self, release: Release, listener: socket.socket) -> None:
        self.release = release
        self._listener = listener
        self._processes: list[_Process] = []

    @contextmanager
    def stopped(self) -> Iterator[None]:
        """Within the block, the processes run only for :meth:`wave`."""
        with suppress(BlockingIOError):
            while True:
                self._processes.append(_Process(self._listener.accept()[0]))
        self._processes.sort(key=lambda process: process.arguments)
        try:
            for process in self._processes:
                process.stop()
            yield
        finally:
            for process in self._processes:
                process.send(RELEASE)

    async def wave(self, send: Callable[[], Awaitable[object]]) -> dict[str, Profile]:
        """The work until ``send()`` has its responses, by the command of the processes, such as "node"."""
        profiles = defaultdict[str, Profile](Counter)
        responses = asyncio.ensure_future(send())
        await asyncio.sleep(_CLIENTS_S)
        await _until_delivered()
        for _ in range(_MAX_STEPS):
            await asyncio.to_thread(self._run_one_step, profiles)
            await asyncio.wait([responses], timeout=_CLIENTS_S)
            if responses.done():
                responses.result()
                return profiles
        responses.cancel()
        raise TimeoutError(f"a wave of requests lacks responses after {_MAX_STEPS} steps")

    def _run_one_step(self, profiles: dict[str, Profile]) -> None:
        self._run_until_idle(profiles)
        for process in self._processes:
            process.send(STEP)
        self._run_until_idle(profiles)

    def _run_until_idle(self, profiles: dict[str, Profile]) -> None:
        has_worked = True
        while has_worked:
            has_worked = False
            for process in self._processes:
                work = process.take_turn()
                profiles[process.arguments[0]].update(work)
                has_worked |= bool(work)

    def close(self) -> None:
        for process in self._processes:
            process.close()


@contextmanager
def lockstep(release: Release) -> Iterator[Lockstep]:
    with TemporaryDirectory() as directory, socket.socket(socket.AF_UNIX) as listener:
        control = Path(directory, "control")
        listener.bind(str(control))
        listener.listen()
        listener.setblocking(False)
        made = Lockstep(_CountedRelease(release.name, release.directory, release.interpreter, control), listener)
        try:
            yield made
        finally:
            made.close()
