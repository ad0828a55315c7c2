"""The clients' way from node to node keeps its rules under faults, and each of those rules can fail."""

import pytest
from planted import check_caught, plain
from planted_routes import OUTAGES, ROUTES, forgetful
from planting import like, with_habits

from matchengine.testing.simulator import Plan, run
from matchengine.testing.simulator.routed_clients import RoutedSubscriber
from matchengine.testing.simulator.timeline import MS, SECOND
from matchengine.testing.simulator.workloads import ExchangeWorkload
from matchengine.testing.simulator.world import World
from tiers import nightly


@pytest.mark.parametrize("seed", [0, *nightly([4])])
def test_every_rule_holds(monkeypatch, seed):
    with_habits(like(plain, forgetful))(monkeypatch)
    result = run(Plan(seed, 4000, 3, OUTAGES))
    assert result.failure is None
    for what in ("routed reads", "routed responses", "quiet streams probed", "gaps believed", "routes given up"):
        assert result.counts.get(what), what


@pytest.mark.parametrize("timeout_s", [0.6, 3.0])
def test_a_probe_ends_with_the_timeout_of_its_stream_when_the_run_closes(monkeypatch, timeout_s):
    monkeypatch.setattr("matchengine.testing.simulator.routed_clients._TIMEOUTS_S", [timeout_s])
    world = World(1, 3, ExchangeWorkload())
    subscriber = RoutedSubscriber(world.clients[0])
    timeline = world.timeline
    probes = []

    def fail_to_read(_address, _answered, failed):
        probes.append(timeline.now)
        timeline.after(10 * MS, failed, "")

    def hang(_address, _serve, _failed):
        pass

    monkeypatch.setattr(subscriber, "call", hang)
    monkeypatch.setattr(subscriber, "_read_at", fail_to_read)
    world.start()
    while not probes:
        timeline.step()
    world.is_closing = True
    deadline = subscriber.route.deadline_s * SECOND
    while timeline.now < deadline + 2 * SECOND:
        timeline.step()
    assert max(probes) <= deadline


@pytest.mark.ci
@pytest.mark.parametrize("planted", ROUTES, ids=lambda planted: planted.name)
def test_a_planted_bug_is_found_by_its_rule(planted):
    check_caught(planted)
