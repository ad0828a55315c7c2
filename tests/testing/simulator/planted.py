"""Bugs, each planted as a small patch of the product: the simulator has to catch each for its own reason."""

import re

import pytest
from planted_debts import DEBTS
from planted_endings import ENDINGS
from planted_entry import ORDER_ENTRY
from planted_fees import FEES
from planted_futures import FUTURES
from planted_grouped import GROUPED
from planted_journal import JOURNAL
from planted_known import KNOWN
from planted_links import LINKS
from planted_market import MARKET
from planted_money import MONEY
from planted_node import NODE
from planted_raft import RAFT
from planted_reads import READS
from planted_requests import REQUESTS
from planting import Planted, like, with_habits

from matchengine.testing.simulator.invariants import CLEAR_STOP, PROGRESS, UNEXPECTED
from matchengine.testing.simulator.simulation import Plan, Result, run
from matchengine.testing.simulator.workloads import Workload

PLANTED = (
    *KNOWN, *RAFT, *DEBTS, *NODE, *ORDER_ENTRY, *GROUPED, *MARKET, *JOURNAL, *MONEY, *FUTURES, *FEES, *READS,
    *REQUESTS, *LINKS, *ENDINGS,
)  # fmt: skip
#: Almost any mistake breaks one of these rules, so their names alone do not tell a bug from an accident.
BROAD_RULES = (CLEAR_STOP, PROGRESS, UNEXPECTED)
#: Most bugs are found sooner without binary order entry, delays that only save work, journals on disk, money,
#: futures, redemptions, shared reads, clients that go from node to node, gateways, overload, and nodes of other
#: clusters.
plain = like(
    lambda world: world.limits.update(max_lag_ticks=0),
    order_entry=0.0,
    retention=None,
    has_money=False,
    has_own_rates=False,
    has_futures=False,
    has_issuer=False,
    shares_reads=False,
    has_routed_clients=False,
    has_gateways=False,
    is_overloaded=False,
    has_strangers=False,
)


def check_caught(planted: Planted, workload: Workload | None = None, without: tuple[str, ...] = ()) -> None:
    """Fail the test unless the first failure with the bug planted is the one that the plant names."""
    if planted.caught_by in BROAD_RULES and not planted.saying:
        pytest.fail(f"a plant that is caught by {planted.caught_by!r} has to name the complaint")
    result = _search(planted, workload, without)
    failure = result.failure
    if failure is None:
        pytest.fail(f"{planted.caught_by!r} saw nothing within {planted.seeds} seeds")
    if failure.invariant != planted.caught_by:
        pytest.fail(f"seed {result.plan.seed} breaks another rule than {planted.caught_by!r}: {failure}")
    if not re.search(planted.saying, failure.text):
        pytest.fail(f"seed {result.plan.seed} has another complaint than {planted.saying!r}: {failure}")


def _search(planted: Planted, workload: Workload | None, without: tuple[str, ...]) -> Result:
    """The first run that fails with the bug planted, or the last one that does not."""
    with pytest.MonkeyPatch.context() as patch:
        planted.plant(patch)
        with_habits(like(plain, planted.habits))(patch)
        for seed in (*range(planted.seed, planted.seeds), *range(planted.seed)):
            result = run(Plan(seed, planted.steps, planted.nodes, planted.faults, without=without), workload)
            if result.failure is not None:
                break
    return result
