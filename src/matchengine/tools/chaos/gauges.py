"""Memory, descriptors, threads and disk usage of each node over time."""

import asyncio
import statistics
from collections import defaultdict
from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

import msgspec
import psutil

from matchengine.tools.chaos.nodes import Place

EVERY_S: Final = 2.0
_MIB: Final = 1024 * 1024
#: A process with fewer samples may still be filling its buffers and caches.
_LONG_LIFE: Final = 60

#: One run of a node: its place and its process id.
type Life = tuple[str, int]


class Series(msgspec.Struct, frozen=True):
    """Summary of the samples: bytes, or a number of descriptors or threads."""

    least: int
    median: int
    most: int
    last: int


class _Allowance(msgspec.Struct, frozen=True):
    """How far a gauge may rise within one run: by this factor plus this amount."""

    factor: float
    extra: int


_MEMORY: Final = _Allowance(1.5, 64 * _MIB)
_DESCRIPTORS: Final = _Allowance(1.25, 16)
_THREAD_COUNT: Final = _Allowance(1.25, 4)


class Gauges:
    """Samples every :data:`EVERY_S` seconds."""

    def __init__(self, places: Sequence[Place]) -> None:
        self._places = places
        self._memory: dict[Life, list[int]] = defaultdict(list)
        self._descriptors: dict[Life, list[int]] = defaultdict(list)
        self._threads: dict[Life, list[int]] = defaultdict(list)
        self._disk: dict[str, list[int]] = defaultdict(list)

    async def run(self, also: Callable[[], None]) -> None:
        """Take samples until cancelled, and call ``also`` after each."""
        while True:
            self._sample()
            also()
            await asyncio.sleep(EVERY_S)

    def memory(self) -> dict[str, Series]:
        """Resident bytes of the node in each place, including child processes."""
        return _by_place(self._memory)

    def descriptors(self) -> dict[str, Series]:
        """Open descriptors of the node in each place, counted like its memory."""
        return _by_place(self._descriptors)

    def threads(self) -> dict[str, Series]:
        """Threads of the node in each place, counted like its memory."""
        return _by_place(self._threads)

    def disk(self) -> dict[str, Series]:
        """Bytes in use on each place's disk."""
        return {name: _series(samples) for name, samples in self._disk.items()}

    def growth(self) -> list[str]:
        """A description of each gauge that kept rising during one long run of a node."""
        gauges = (
            ("resident bytes", self._memory, _MEMORY),
            ("descriptors", self._descriptors, _DESCRIPTORS),
            ("threads", self._threads, _THREAD_COUNT),
        )
        return [
            f"{place}: {what} of process {pid} rose from {early:,} to {late:,}"
            for what, lives, allowance in gauges
            for (place, pid), samples in lives.items()
            for early, late in rises(samples, allowance)
        ]

    def _sample(self) -> None:
        for place in self._places:
            self._disk[place.name].append(place.disk.used_bytes())
            process = place.process
            if process is not None and process.running:
                family = [usage_of(pid) for pid in process.family()]
                life = (place.name, process.pid)
                self._memory[life].append(sum(usage.resident_bytes for usage in family))
                self._descriptors[life].append(sum(usage.descriptors for usage in family))
                self._threads[life].append(sum(usage.threads for usage in family))


class Usage(NamedTuple):
    """What one process has at one moment."""

    resident_bytes: int
    descriptors: int
    threads: int


def usage_of(pid: int) -> Usage:
    """The usage of a process; all zero if it has ended."""
    try:
        process = psutil.Process(pid)
        descriptors = process.num_fds()  # type: ignore[attr-defined, unused-ignore]
        return Usage(process.memory_info().rss, descriptors, process.num_threads())
    except psutil.Error:
        return Usage(0, 0, 0)


def rises(samples: Sequence[int], allowance: _Allowance) -> list[tuple[int, int]]:
    """The medians of the second and the last quarter of a long run, if the gauge rose by more than is allowed.

    The first quarter does not count, because a new process fills its buffers and caches.
    """
    if len(samples) < _LONG_LIFE:
        return []
    quarter = len(samples) // 4
    early = int(statistics.median(samples[quarter : 2 * quarter]))
    late = int(statistics.median(samples[-quarter:]))
    return [(early, late)] if late > allowance.factor * early + allowance.extra else []


def _by_place(lives: dict[Life, list[int]]) -> dict[str, Series]:
    samples: dict[str, list[int]] = defaultdict(list)
    for (place, _), values in lives.items():
        samples[place] += values
    return {place: _series(values) for place, values in samples.items()}


def _series(samples: Sequence[int]) -> Series:
    return Series(min(samples), int(statistics.median(samples)), max(samples), samples[-1])
