"""Bugs, each planted as a small patch of the product: the simulator has to find every one of them."""

from __future__ import annotations

from collections.abc import Callable, Iterator

import pytest
from planted_entry import ORDER_ENTRY
from planted_grouped import GROUPED
from planted_journal import JOURNAL
from planted_known import KNOWN
from planted_market import MARKET
from planted_money import MONEY
from planted_node import NODE
from planted_raft import RAFT
from planting import Planted, around

from matchengine.testing.simulator.simulation import Plan, Result, run
from matchengine.testing.simulator.world import World

PLANTED = (*KNOWN, *RAFT, *NODE, *ORDER_ENTRY, *GROUPED, *MARKET, *JOURNAL, *MONEY)


def seeds_of(planted: Planted) -> Iterator[int]:
    """All seeds with which the bug is looked for, the one that is known to find it first."""
    yield from range(planted.seed, planted.seeds)
    yield from range(planted.seed)


def find(planted: Planted) -> Result:
    """The first run that fails with the bug planted, or the last one that does not."""

    def choose_habits(choose: Callable[[World, int], None], world: World, nodes: int) -> None:
        choose(world, nodes)
        world.order_entry = 0.0  # most bugs are not there, and are found sooner without it
        # The same holds for delays that only save work.
        world.limits["max_lag_ticks"] = 0
        world.retention = None  # and for journals on disk
        world.has_money = False
        planted.habits(world)

    with pytest.MonkeyPatch.context() as patch:
        planted.plant(patch)
        around(World, "_choose_habits", choose_habits)(patch)
        for seed in seeds_of(planted):
            result = run(Plan(seed, planted.steps, planted.nodes, planted.faults))
            if result.failure is not None:
                break
    return result
