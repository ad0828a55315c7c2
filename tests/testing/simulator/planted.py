"""Bugs, each planted as a small patch of the product: the simulator has to find every one of them."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Iterator
from statistics import median

import pytest
from planted_entry import ORDER_ENTRY
from planted_gathered import GATHERED
from planted_known import KNOWN
from planted_market import MARKET
from planted_node import NODE
from planted_raft import RAFT
from planting import Planted, around, nothing

from matchengine.testing.simulator.invariants import AGREEMENT, STEPS_END
from matchengine.testing.simulator.rules import NAMES
from matchengine.testing.simulator.simulation import Plan, Result, run
from matchengine.testing.simulator.world import World

#: Of what these rules see, other ones see all as well; and without the last one, a run would not end.
NEVER_ALONE = ("leader append-only", AGREEMENT, STEPS_END)
NO_CROWD = 1000
PLANTED = (*KNOWN, *RAFT, *NODE, *ORDER_ENTRY, *GATHERED, *MARKET)


def seeds_of(planted: Planted) -> Iterator[int]:
    """All seeds with which the bug is looked for, the one that is known to find it first."""
    yield from range(planted.seed, planted.seeds)
    yield from range(planted.seed)


def find(planted: Planted, seeds: Iterable[int] | None = None, without: tuple[str, ...] = ()) -> Result:
    """The first run that fails with the bug planted, or the last one that does not."""

    def choose_habits(choose: Callable[[World, int], None], world: World, nodes: int) -> None:
        choose(world, nodes)
        world.order_entry = 0.0  # most bugs are not there, and are found sooner without it
        # The same holds for delays that only save work.
        world.limits["max_lag_ticks"] = 0
        world.crowd = NO_CROWD
        planted.habits(world)

    with pytest.MonkeyPatch.context() as patch:
        planted.plant(patch)
        around(World, "_choose_habits", choose_habits)(patch)
        for seed in seeds_of(planted) if seeds is None else seeds:
            result = run(Plan(seed, planted.steps, planted.nodes, planted.faults, without=without))
            if result.failure is not None:
                break
    return result


def without_bug(planted: Planted) -> Planted:
    """The same runs of the product as it is."""
    return planted._replace(plant=nothing)


def escape(rule: str) -> tuple[Planted, int] | None:
    """A bug and a seed whose run breaks ``rule``, and no other one when ``rule`` is left out."""
    candidates = [planted for planted in PLANTED if planted.caught_by == rule]
    for planted in candidates:
        seen = find(planted, (planted.seed,)).failure
        if seen is not None and seen.invariant == rule and find(planted, (planted.seed,), (rule,)).failure is None:
            return planted, planted.seed
    for seed in range(max((planted.seeds for planted in candidates), default=0)):
        for planted in candidates:
            seen = find(planted, (seed,)).failure
            if seen is not None and seen.invariant == rule and find(planted, (seed,), (rule,)).failure is None:
                return planted, seed
    return None


def escapes() -> Iterator[str]:
    """The rows of the table of escapes in docs/testing.md."""
    yield "| rule taken away | escapes | seed |"
    yield "| --- | --- | --- |"
    for rule in (name for name in NAMES if name not in NEVER_ALONE):
        found = escape(rule)
        yield f"| {rule} | {found[0].name} | {found[1]} |" if found else f"| {rule} | NOTHING | |"


def table() -> Iterator[str]:
    """The rows of the table in docs/testing.md, and what all of them cost."""
    yield "| bug | known from | seed | CPU time | found by |"
    yield "| --- | --- | --- | --- | --- |"
    times = []
    for planted in PLANTED:
        started = time.process_time()
        result = find(planted)
        times.append(time.process_time() - started)
        rule = result.failure.invariant if result.failure else "NOT FOUND"
        yield f"| {planted.name} | {planted.known} | {result.plan.seed} | {times[-1]:.1f} s | {rule} |"
    yield ""
    yield f"{len(times)} bugs in {sum(times):.0f} s of CPU time, half of them within {median(times):.2f} s each"


def print_tables() -> None:
    for line in (*table(), "", *escapes()):
        print(line, flush=True)
