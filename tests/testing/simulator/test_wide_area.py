"""Long links with a limited rate: what they do to calls, and that a cluster advances on them."""

import pytest
from planted import plain
from planting import around, with_habits

from matchengine.replication.raft.messages import AppendEntries
from matchengine.replication.replica.snapshot_policy import SnapshotPolicy
from matchengine.testing.simulator import ExchangeWorkload, Fault, Plan, run
from matchengine.testing.simulator.distant_connection import DistantConnection
from matchengine.testing.simulator.links import WideArea
from matchengine.testing.simulator.report import command
from matchengine.testing.simulator.simulated_network import SimulatedNetwork
from matchengine.testing.simulator.timeline import MS, SECOND
from matchengine.testing.simulator.world import World
from matchengine.util.link_timeout import SLOW_LINK_BYTES_PER_S
from tiers import ci

OUTAGES = (Fault.WIDE_AREA, Fault.LOSS, Fault.KILL, Fault.PARTITION, Fault.TRANSFER)


class Call:
    def __init__(self, connection, sent_us, size_bytes=0, transfer_us=0):
        self.sent_us = sent_us
        self.size_bytes = size_bytes
        self.settled = False
        self.leaves_at = connection.add(self, sent_us, transfer_us)

    def abort(self):
        self.settled = True


def fails_at(connection, call, clock_us):
    connection.expire(clock_us - 1)
    was_waiting = not call.settled
    connection.expire(clock_us)
    return was_waiting and call.settled


def test_calls_wait_for_each_other_and_fail_together():
    connection = DistantConnection(1)
    first = Call(connection, 0, SLOW_LINK_BYTES_PER_S, transfer_us=5 * SECOND)
    second = Call(connection, SECOND, transfer_us=SECOND)
    assert (first.leaves_at, second.leaves_at) == (5 * SECOND, 6 * SECOND)
    assert fails_at(connection, second, 2 * SECOND)
    third = Call(connection, 2 * SECOND)
    assert third.leaves_at == 2 * SECOND
    assert fails_at(connection, third, 4 * SECOND), "the timeout has doubled"


@pytest.mark.parametrize(("answered", "due_ms"), [(0, 1900), (1, 1000)])
def test_only_the_answer_to_the_oldest_call_restarts_the_timeout(answered, due_ms):
    connection = DistantConnection(1)
    calls = [Call(connection, 0) for _ in range(3)]
    connection.answered(calls[answered], 900 * MS)
    calls[answered].settled = True
    assert fails_at(connection, calls[2], due_ms * MS)


@pytest.mark.parametrize(
    ("source", "target", "is_distant"),
    [("n1", "n3", True), ("n3", "n2", True), ("n1", "n2", False), ("c1", "n3", False)],
)
def test_only_links_between_sites_are_slow(source, target, is_distant):
    network = World(0, 3, ExchangeWorkload()).network
    network.wide_area = WideArea(150 * MS, 1000, frozenset({"n1", "n2"}))
    assert (network.latency(source, target) > 150 * MS) is is_distant
    assert network.transfer_us(source, target, 2000) == (2 * SECOND if is_distant else 0)


@pytest.mark.parametrize("seed", [2, *ci([3, 4, 5])])
def test_every_rule_holds(seed, monkeypatch):
    with_habits(plain)(monkeypatch)
    plan = Plan(seed, steps=2000, nodes=3, faults=OUTAGES)
    result = run(plan)
    assert result.failure is None, command(plan)
    assert result.counts[Fault.WIDE_AREA] == 1


@pytest.mark.ci
def test_a_follower_that_catches_up_only_on_fast_links_fails_the_run(monkeypatch):
    """The others commit without it, so no client notices."""

    def send(original, network, sender, to, request, outcome):
        has_entries = isinstance(request, AppendEntries) and request.entries
        leader = network.context.leader()
        is_neglected = leader is not None and to.id == ("n2" if leader.id == "n3" else "n3")
        if has_entries and is_neglected and network.wide_area is not None:
            network.context.timeline.after(SECOND, sender.enter, outcome.unanswered)
        else:
            original(network, sender, to, request, outcome)

    def habits(world):
        plain(world)
        world.policy = SnapshotPolicy(entries=10_000)
        world.think_us = 2 * SECOND
        world.grows = False
        world.learners = 0

    around(SimulatedNetwork, "send", send)(monkeypatch)
    with_habits(habits)(monkeypatch)
    failure = run(Plan(0, steps=1000, nodes=3, faults=(Fault.WIDE_AREA,))).failure
    assert "applies nothing on slow links" in str(failure)


@pytest.mark.ci
def test_sessions_open_although_only_one_entry_is_committed_in_each_round_trip():
    assert run(Plan(414040566)).failure is None


@pytest.mark.nightly
def test_every_rule_holds_with_fresh_seeds(search):
    """The search with all kinds of faults has a wide area in only one of six seeds."""
    for seed in search(seconds=120, at_least=10):
        plan = Plan(seed, faults=OUTAGES)
        assert run(plan).failure is None, command(plan)
