"""Calls that travel together keep their promises through failovers, and bugs in their gathering are found.

Many callers share two clients of the store, which run the library's own batching and session in simulated time.
Some callers cancel or time out.  Commands must execute in the order of their calls, and never after their caller was
told that they were not sent.

Two planted bugs must also be found from the callers' history alone: a partly repeated batch, and a read that joins a
request too late.
"""

from collections import Counter
from functools import partial

import pytest
from batching_client import BatchingClient, LinearizableCalls, OwnCalls
from planted import check_caught
from planted_batching import BATCHING, FAILOVERS, LATE_READ, PARTLY_REPEATED, failing_over
from planting import around, nothing, with_habits
from simulated_loop import SimulatedLoop
from store_workload import KEYS, StoreWorkload

from matchengine.replication.server import applied_commands
from matchengine.testing.simulator import Plan, run
from matchengine.testing.simulator.rules import RULES
from matchengine.testing.simulator.timeline import SECOND, Timeline
from matchengine.testing.simulator.world import World

#: The store's answers are short, and some have to come in slices.
SLICE_BYTES = 24


class SharedStore(StoreWorkload):
    queries = len(KEYS)
    watchers = 0
    checkers = (LinearizableCalls, OwnCalls)


@pytest.fixture(autouse=True)
def batching_clients(monkeypatch):
    """Gives each simulated cluster two clients with many callers."""
    loops = []

    def end_loop():
        if loops:
            loops.pop().end()

    def start(original, world):
        end_loop()
        loops.append(SimulatedLoop(world.timeline))
        world.clients += [BatchingClient(world, loops[0], world.client_count + number) for number in (1, 2)]
        original(world)

    around(World, "start", start)(monkeypatch)
    monkeypatch.setattr(applied_commands, "SLICE_BYTES", SLICE_BYTES)
    monkeypatch.setattr(applied_commands, "slices", partial(applied_commands.slices, size=SLICE_BYTES))
    yield
    end_loop()


def counts_of(plan):
    """What happened in a run in which every rule held."""
    result = run(plan, SharedStore())
    assert result.failure is None, plan
    return Counter(result.counts)


def test_every_rule_holds_through_failovers(monkeypatch):
    with_habits(failing_over)(monkeypatch)
    counts = counts_of(Plan(0, steps=5000, nodes=3, faults=FAILOVERS))
    assert counts["leaders"] > 1
    assert not counts["histories: unknown"]
    for what in (
        "histories: yes",
        "further commands",
        "further answers",
        "gathered commands sent again",
        "gathered queries sent again",
        "queries left for a later request",
    ):
        assert counts[what], what


def test_a_timer_of_the_simulated_loop_is_never_early():
    timeline = Timeline()
    loop = SimulatedLoop(timeline)
    fired_s = []
    due_s = 0.1 + 0.2
    loop.call_at(due_s, lambda: fired_s.append(loop.time()))
    timeline.at(round(due_s * SECOND), loop.call_soon, nothing)
    while not fired_s:
        timeline.step()
    loop.end()
    assert fired_s[0] >= due_s


@pytest.mark.ci
def test_the_same_seed_is_the_same_run():
    plan = Plan(1, steps=3000)
    assert counts_of(plan) == counts_of(plan)


@pytest.mark.nightly
def test_every_rule_holds_on_fresh_seeds(search):
    for seed in search(seconds=60, at_least=10):
        counts_of(Plan(seed))


@pytest.mark.ci
@pytest.mark.parametrize("planted", BATCHING, ids=lambda planted: planted.name)
def test_a_planted_bug_is_found_by_its_rule(planted):
    check_caught(planted, SharedStore())


@pytest.mark.ci
@pytest.mark.parametrize(("planted", "seed"), [(PARTLY_REPEATED, 0), (LATE_READ, 0)], ids=["batch", "read"])
def test_the_history_of_the_callers_alone_shows_a_planted_bug(planted, seed):
    other_rules = tuple(rule.name for rule in (*RULES, OwnCalls))
    by_history = planted._replace(caught_by=LinearizableCalls.name, saying="no place is left", seed=seed)
    check_caught(by_history, SharedStore(), other_rules)
