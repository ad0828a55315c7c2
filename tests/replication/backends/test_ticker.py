"""The ticks of a node."""

import heapq
from collections.abc import Callable
from functools import partial
from itertools import count
from types import SimpleNamespace

import pytest

from matchengine.replication.backends.native.native_backend import Ticker

TICK_S = 0.01


class VirtualLoop:
    """A loop whose time jumps to the next callback."""

    def __init__(self) -> None:
        self.now = 0.0
        self._due: list[tuple[float, int, Callable[[], None]]] = []
        self._numbers = count()
        self._cancelled: set[int] = set()

    def time(self) -> float:
        return self.now

    def call_at(self, when: float, callback: Callable[..., None], *arguments) -> SimpleNamespace:
        number = next(self._numbers)
        heapq.heappush(self._due, (when, number, partial(callback, *arguments)))
        return SimpleNamespace(cancel=lambda: self._cancelled.add(number))

    def run_until(self, end: float) -> None:
        while self._due and self._due[0][0] <= end:
            when, number, callback = heapq.heappop(self._due)
            if number not in self._cancelled:
                self.now = max(self.now, when)
                callback()
        self.now = max(self.now, end)

    def stand_still(self, until: float) -> None:
        """Nothing runs before ``until``."""
        self.now = until


@pytest.fixture
def loop() -> VirtualLoop:
    return VirtualLoop()


def ticking(loop: VirtualLoop) -> tuple[Ticker, list[float]]:
    ticks: list[float] = []
    return Ticker(loop, TICK_S, lambda: ticks.append(round(loop.now, 6))), ticks


def test_ticks_come_at_their_interval(loop):
    _, ticks = ticking(loop)
    loop.run_until(1.001)
    assert len(ticks) == 100


def test_ticks_missed_in_a_stall_are_dropped(loop):
    _, ticks = ticking(loop)
    loop.run_until(0.011)
    loop.stand_still(5.0)
    loop.run_until(5.0)
    assert 1 <= len(ticks[1:]) <= 2


def test_a_stall_is_told_in_the_log_and_the_next_one_only_after_a_while(loop, caplog):
    caplog.set_level("INFO")
    ticking(loop)
    for now in (0.31, 1.0, 9.0, 11.0):
        loop.stand_still(now)
        loop.run_until(now)
    assert caplog.messages == [f"the event loop stood still for {ms} ms" for ms in (300, 1990)]


def test_a_stopped_ticker_is_silent(loop):
    ticker, ticks = ticking(loop)
    ticker.stop()
    loop.run_until(1.0)
    assert ticks == []


def test_a_tick_can_stop_the_ticker(loop):
    stops = []
    ticker = Ticker(loop, TICK_S, lambda: stops.append(ticker.stop()))
    loop.run_until(1.0)
    assert len(stops) == 1
