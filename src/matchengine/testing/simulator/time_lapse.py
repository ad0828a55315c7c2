"""Lets all wall clocks skip ahead, so that a run of a few seconds reaches the timers of its machine.

Simulating a minute of heartbeats would cost many times a whole run.  Elections and timeouts count ticks, so a skip
changes only the stamps of entries.  It is no event of the timeline, and takes none of the run's steps.
"""

from typing import Final

from matchengine.replication.machines.timers import timers_of
from matchengine.testing.simulator.timeline import HOUR, SECOND, WORLD
from matchengine.testing.simulator.world import World

SKIPS: Final = "skips of all clocks"
#: The steps between two skips, while there are faults.
_GAP_STEPS: Final = (50, 250)
#: In some runs most leases are renewed in time, and in others most expire.
_MAX_SKIPS_US: Final = (10 * SECOND, 20 * SECOND, 60 * SECOND)
#: A timer that is always due soon may watch over something that takes much longer.
_MIN_FINAL_SKIP_US: Final = 10 * SECOND


class TimeLapse:
    """The skips of one run; there are none unless the machine has timers."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._timers = timers_of(world.checkers.oracle.user).values()
        self.has_timers = bool(self._timers)
        self.is_on: bool = self.has_timers and getattr(world.workload, "skips_time", True)

    def run_to(self, steps: int) -> None:
        """Run events until ``steps`` of them have happened, with a skip now and then."""
        timeline = self._world.timeline
        if self.is_on:
            chance = self._world.stream("time lapse")
            max_skip_us = chance.choice(_MAX_SKIPS_US)
            while (next_skip := timeline.steps + chance.randrange(*_GAP_STEPS)) < steps:
                timeline.run_to(next_skip)
                self._skip(chance.randrange(1, max_skip_us))
        timeline.run_to(steps)

    def next_alarm_ns(self) -> int | None:
        """The earliest time that a timer returns for the newest state; None if none returns any."""
        alarms = filter(None, map(self._world.program.run, self._timers))
        return min((time_ns for time_ns, _ in alarms), default=None)

    def skip_towards(self, time_ns: int) -> None:
        """Skip to this time on the leader's clock, within bounds, and run the events up to the skip."""
        world, timeline = self._world, self._world.timeline
        moment = timeline.now
        leader = world.leader()
        now_ns = world.true_time_ns(moment) if leader is None else leader.now_ns()
        wait_us = (time_ns - now_ns) // 1000
        self._skip(min(max(wait_us, _MIN_FINAL_SKIP_US), HOUR))
        while timeline.now == moment:
            timeline.step()

    def _skip(self, duration_us: int) -> None:
        self._world.skip(duration_us)
        self._world.count(SKIPS)
        self._world.note(WORLD, f"all wall clocks skip {duration_us / SECOND:.3f} s")
