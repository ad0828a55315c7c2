"""Bugs, each planted as a small patch of the product: the simulator has to find every one of them."""

from __future__ import annotations

import pytest
from planted_entry import ORDER_ENTRY
from planted_grouped import GROUPED
from planted_journal import JOURNAL
from planted_known import KNOWN
from planted_market import MARKET
from planted_money import MONEY
from planted_node import NODE
from planted_raft import RAFT
from planted_reads import READS
from planted_requests import REQUESTS
from planting import Planted, like, with_habits

from matchengine.testing.simulator.simulation import Plan, Result, run
from matchengine.testing.simulator.workloads import Workload

PLANTED = (*KNOWN, *RAFT, *NODE, *ORDER_ENTRY, *GROUPED, *MARKET, *JOURNAL, *MONEY, *READS, *REQUESTS)
#: Most bugs are found sooner without binary order entry, delays that only save work, journals on disk, money,
#: shared reads, clients that go from node to node, and gateways.
plain = like(
    lambda world: world.limits.update(max_lag_ticks=0),
    order_entry=0.0,
    retention=None,
    has_money=False,
    shares_reads=False,
    has_routed_clients=False,
    has_gateways=False,
)


def find(planted: Planted, workload: Workload | None = None, without: tuple[str, ...] = ()) -> Result:
    """The first run that fails with the bug planted, or the last one that does not."""
    with pytest.MonkeyPatch.context() as patch:
        planted.plant(patch)
        with_habits(like(plain, planted.habits))(patch)
        for seed in (*range(planted.seed, planted.seeds), *range(planted.seed)):
            result = run(Plan(seed, planted.steps, planted.nodes, planted.faults, without=without), workload)
            if result.failure is not None:
                break
    return result
