"""The store, with its watches and timers, keeps its promises under faults, and each of its rules can fail."""

from collections import Counter

import pytest
from planted import check_caught
from planted_store import STALE_READS, STORE
from store_workload import StoreWorkload

from matchengine.testing.simulator import Plan, failure_report, run, shrink
from tiers import ci, nightly


def counts_of(plan):
    """What happened in a run in which every rule held."""
    workload = StoreWorkload()
    result = run(plan, workload)
    assert result.failure is None, failure_report(result, shrink(result, workload), workload)
    return Counter(result.counts)


@pytest.mark.parametrize("seed", [4, *ci([9]), *nightly([0, 2, 3, 7, 8])])
def test_every_rule_holds(seed):
    counts = counts_of(Plan(seed, steps=4000, nodes=3))
    for what in ("histories: yes", "fenced commands", "watched results", "commands of timers"):
        assert counts[what], what


@pytest.mark.nightly
def test_every_rule_holds_on_fresh_seeds(search):
    for seed in search(seconds=120, at_least=15):
        counts_of(Plan(seed))


@pytest.mark.ci
@pytest.mark.parametrize("planted", STORE, ids=lambda planted: planted.name)
def test_a_planted_bug_is_found_by_its_rule(planted):
    check_caught(planted, StoreWorkload(), ("linearizable reads",) if planted is STALE_READS else ())
