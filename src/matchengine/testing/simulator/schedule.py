"""The schedule of faults, made from the seed.

Every fault of the schedule has a number and draws from a stream of its own, so that the schedule can be run with any
of its faults left out, and the rest stays what it was.
"""

from collections.abc import Collection, Sequence
from typing import Final

from matchengine.testing.simulator.ambush import Ambushes
from matchengine.testing.simulator.amnesia import Amnesia
from matchengine.testing.simulator.faults import Fault, Faults
from matchengine.testing.simulator.timeline import MS, WORLD
from matchengine.testing.simulator.world import World

#: Some seeds have a fault every few milliseconds, others one in several seconds.
_GAPS_US: Final = (100 * MS, 400 * MS, 1500 * MS, 4000 * MS)
#: A wide area comes in this many of as many seeds as there are kinds of faults; with few kinds, in every seed.
_WIDE_AREA_SEEDS: Final = 5
_THEMES: Final = (
    (),
    (Fault.AMBUSH, Fault.KILL, Fault.PARTITION, Fault.PAUSE),
    (Fault.AMBUSH, Fault.AMBUSH, Fault.MEMBERSHIP, Fault.MEMBERSHIP, Fault.TRANSFER, Fault.PARTITION),
    (Fault.AMBUSH, Fault.AMBUSH, Fault.SNAPSHOT, Fault.PARTITION, Fault.BROKEN_STREAM),
    (Fault.AMBUSH, Fault.HELD, Fault.DELAY, Fault.SLOW_LINK, Fault.SLOW_DISK),
    (Fault.AMBUSH, Fault.POWER, Fault.KILL, Fault.SNAPSHOT),
    (Fault.AMNESIA, Fault.AMNESIA, Fault.AMBUSH, Fault.MEMBERSHIP, Fault.PARTITION, Fault.POWER),
)


class Schedule:
    """The faults of one run.  ``kinds`` limits them, ``keep`` names the numbers that happen (None: all)."""

    def __init__(self, world: World, kinds: Sequence[Fault], keep: Collection[int] | None = None) -> None:
        self._world = world
        self._keep = keep
        self._active = True
        has_wide_area = Fault.WIDE_AREA in kinds and world.stream("wide area").happens(_WIDE_AREA_SEEDS / len(kinds))
        # A wide area lasts, so it comes once, and first.
        kinds = [kind for kind in kinds if kind is not Fault.WIDE_AREA]
        chance = world.stream("schedule")
        gap = chance.choice(_GAPS_US)
        self._gap = world.fault_gap_us or gap
        # Not all kinds at once: some bugs need one kind of trouble again and again, and quiet otherwise.
        self._kinds = chance.sample(kinds, chance.randrange(1, len(kinds) + 1)) if kinds else []
        # Some seeds are about one part of the product, and most of their faults are of its kinds.
        theme = [kind for kind in chance.choice(_THEMES) if kind in kinds]
        self._kinds += theme * (1 + len(self._kinds) // 4)
        self._chance = chance
        self._faults = Faults(world)
        ambushes = Ambushes(world, self._faults)
        self._strikes = self._faults.strikes | {
            Fault.AMBUSH: ambushes.lie_in_wait,
            Fault.SUCCESSION: ambushes.succession,
            Fault.AMNESIA: Amnesia(world, self._faults).strike,
        }
        #: What has happened: number, moment, description.
        self.log: list[tuple[int, int, str]] = []
        self._number = 0
        if has_wide_area:
            self._number += 1
            world.timeline.after(0, self._strike, self._number, Fault.WIDE_AREA)
        else:
            self._next()

    def _next(self) -> None:
        if not self._kinds:
            return
        self._number += 1
        number, kind = self._number, self._chance.choice(self._kinds)
        gap = self._chance.skewed(self._gap // 8, 3 * self._gap)
        self._world.timeline.after(gap, self._strike, number, kind)

    def _strike(self, number: int, kind: Fault) -> None:
        if not self._active:
            return
        self._next()
        if self._keep is not None and number not in self._keep:
            return
        text = self._strikes[kind](self._world.stream("fault", number))
        if text:
            self._world.count(kind)
            self.log.append((number, self._world.timeline.now, f"{kind}: {text}"))
            self._world.note(WORLD, f"#{number} {kind}: {text}")

    def stop(self) -> None:
        """Cause no more faults, and end those that last, except a wide area."""
        self._active = False
        self._faults.are_on = False
        self._faults.end_all()
