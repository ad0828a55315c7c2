"""Simulated time, and the trace of a run with one column for each node.

Events are in one queue, sorted by microsecond, and within one by the order in which they were added.
"""

from collections.abc import Callable
from heapq import heappop, heappush
from typing import Any, Final

MS: Final = 1_000
SECOND: Final = 1_000_000
HOUR: Final = 3600 * SECOND
#: When wall clocks begin, in nanoseconds since the epoch: five seconds before midnight, UTC, so that a day ends.
EPOCH_NS: Final = 1_700_006_395 * 1000 * SECOND

type _Event = tuple[int, int, Callable[..., None], tuple[Any, ...]]


class Timeline:
    """``now`` in microseconds since the start; ``steps`` counts the events that have happened."""

    __slots__ = ("_made", "_queue", "now", "steps")

    def __init__(self) -> None:
        self.now = 0
        self.steps = 0
        self._made = 0
        self._queue: list[_Event] = []

    def after(self, delay: int, action: Callable[..., None], *args: Any) -> None:
        """Do ``action(*args)`` in ``delay`` microseconds."""
        self._made += 1
        heappush(self._queue, (self.now + delay, self._made, action, args))

    def at(self, time: int, action: Callable[..., None], *args: Any) -> None:
        """Do ``action(*args)`` at ``time``, or now if that is over."""
        self.after(max(0, time - self.now), action, *args)

    def run_to(self, steps: int) -> None:
        """Run events until ``steps`` of them have happened."""
        queue = self._queue
        while self.steps < steps:
            self.now, _, action, args = heappop(queue)
            self.steps += 1
            action(*args)

    def step(self) -> None:
        """Run the next event."""
        self.run_to(self.steps + 1)


# --- trace columns -------------------------------------------------------------------------

_WIDTH: Final = 36
#: The column for what happens to no single node: faults, clients, operators.
WORLD: Final = ""


class Trace:
    """Keeps every note if ``on``; callers ask first, because forming the text costs time."""

    def __init__(self, *, on: bool) -> None:
        self.on = on
        self._notes: list[tuple[int, str, str]] = []

    def note(self, now: int, column: str, text: str) -> None:
        """``text`` at simulated time ``now`` about the node ``column``."""
        self._notes.append((now, column, text))

    def lines(self) -> list[str]:
        """One line a note: the time in seconds, then the columns."""
        columns = sorted({column for _, column, _ in self._notes} - {WORLD})
        places = {column: number for number, column in enumerate(columns)}
        head = "        time  " + "".join(column.ljust(_WIDTH) for column in columns) + "faults, clients and operators"
        return [head, *(_line(now, places.get(column, len(columns)), text) for now, column, text in self._notes)]


def _line(now: int, place: int, text: str) -> str:
    return f"{now // 1_000_000:>5}.{now % 1_000_000:06d}  {' ' * (_WIDTH * place)}{text}"


class SimulatedTimer:
    """See :class:`matchengine.replication.contracts.scheduler.Timer`."""

    def __init__(self, action: Callable[[], None]) -> None:
        self._action: Callable[[], None] | None = action

    def cancel(self) -> None:
        """Drop the action."""
        self._action = None

    def fire(self) -> None:
        """Do the action, unless it was dropped."""
        if self._action is not None:
            self._action()
