"""Gathered calls with request ids keep their promises through failovers, and bugs in them are found.

Two real ``Client``s, or two ``ExchangeClient``s, talk to the nodes' real handlers, and a follower forwards some of the
library's calls.  Callers repeat ids through either client, and use some for another command.  Each id must execute
once, and a call must get the first result, or a refusal if its command differs.  The orders of one ``ExchangeClient``
must execute in the order of their calls, with or without ids.
"""

from collections import Counter, deque
from types import SimpleNamespace

import pytest
from id_clients import LibraryClient, Trader
from id_rules import OrderIdRules, RequestIdRules
from planted import check_caught, plain
from planted_batching import FAILOVERS
from planted_ids import EXCHANGE, LIBRARY, failing_over_with_ids, with_ids
from planting import F, around, like, with_habits
from simulated_loop import SimulatedLoop
from store_workload import StoreWorkload

from matchengine.replication.client.batching import Batcher
from matchengine.replication.client.nodes import connecting
from matchengine.replication.server import own_session
from matchengine.replication.sessions import MAX_SESSION_ID
from matchengine.testing.simulator import Plan, run
from matchengine.testing.simulator.grant_rules import GrantedAccounts
from matchengine.testing.simulator.rules import ExactlyOnce
from matchengine.testing.simulator.session_rules import OwnAnswers
from matchengine.testing.simulator.workloads import ExchangeWorkload
from matchengine.testing.simulator.world import World
from matchengine.venue.client import request_ids
from matchengine.venue.server import order_entry

RECENT_REQUESTS = 12
#: After a jump of the clock, ids are forgotten early.
FAULTS = tuple(fault for fault in Plan(0).faults if fault is not F.CLOCK_JUMP)


class Library(StoreWorkload):
    watchers = 0
    checkers = (RequestIdRules,)
    client = LibraryClient
    #: These rules cannot follow commands with keys in the nodes' own sessions.
    without = (ExactlyOnce.name, OwnAnswers.name)
    coverage = ("further commands in Execute", "further commands in Forward")


class Exchange(ExchangeWorkload):
    checkers = (OrderIdRules,)
    client = Trader
    #: These rules know a batch by the bytes that a simulated client has issued.
    without = (*Library.without, GrantedAccounts.name)
    coverage = ("batches with several ids", "outdated batches")


both = pytest.mark.parametrize("workload", [Library(), Exchange()], ids=["library", "exchange"])


@pytest.fixture(autouse=True)
def clients_with_ids(monkeypatch):
    """Gives each simulated cluster two clients with many callers, and the product simulated time and chance."""
    running = []

    def end_loops():
        if running:
            world, loop = running.pop()
            for each in (loop, *(node.loop for node in world.id_nodes.values())):
                each.end()

    def start(original, world):
        end_loops()
        loop = SimulatedLoop(world.timeline)
        running.append((world, loop))
        chance = world.stream("ids")
        monkeypatch.setattr(connecting, "random", chance)
        monkeypatch.setattr(own_session, "draw_session_id", lambda: chance.randrange(1, MAX_SESSION_ID))
        monkeypatch.setattr(request_ids, "token_bytes", lambda size: chance.randrange(0, 2**60).to_bytes(size))
        monkeypatch.setattr(request_ids, "time", SimpleNamespace(monotonic_ns=lambda: 1000 * world.timeline.now))
        world.id_nodes = {}
        recent = deque(maxlen=RECENT_REQUESTS)
        world.clients += [world.workload.client(world, loop, recent, world.client_count + each) for each in (1, 2)]
        original(world)

    def send_after_wait(original, batcher):
        before = len(batcher._in_flight)
        original(batcher)
        for world, _ in running:
            world.count("batches sent by the timer", len(batcher._in_flight) - before)

    around(World, "start", start)(monkeypatch)
    around(Batcher, "_send_after_wait", send_after_wait)(monkeypatch)
    # In a simulated process, a witness stands between the sessions and the exchange.
    monkeypatch.setattr(order_entry, "recorded_exchange_of", lambda node: node.process.user)
    monkeypatch.setattr(order_entry, "engine_of", lambda node: node.process.user.engine)
    yield
    end_loops()


def counts_of(workload, seed, **plan):
    """What happened in a run in which every rule held."""
    result = run(Plan(seed, without=workload.without, **plan), workload)
    assert result.failure is None, result.plan
    return Counter(result.counts)


@pytest.mark.ci
@both
def test_every_rule_holds_through_failovers(monkeypatch, workload):
    with_habits(like(plain, failing_over_with_ids))(monkeypatch)
    wanted = ("results of calls with ids", "ids used for another command", "batches sent by the timer")
    wanted += workload.coverage
    counts = Counter()
    for seed in range(12):
        counts += counts_of(workload, seed, steps=5000, nodes=3, faults=FAILOVERS)
        if seed >= 2 and all(counts[what] for what in wanted):
            break
    assert counts["leaders"] > seed + 1
    assert not [what for what in wanted if not counts[what]]


@pytest.mark.ci
@both
def test_the_same_seed_is_the_same_run(monkeypatch, workload):
    with_habits(with_ids)(monkeypatch)
    assert counts_of(workload, 1, steps=3000, faults=FAULTS) == counts_of(workload, 1, steps=3000, faults=FAULTS)


@pytest.mark.ci
def test_every_rule_holds_when_a_batch_fails_after_the_end_of_its_stream(monkeypatch):
    with_habits(with_ids)(monkeypatch)
    counts_of(Exchange(), 581443539, faults=FAULTS)


@pytest.mark.ci
def test_every_rule_holds_when_a_late_repetition_needs_the_journals_files(monkeypatch):
    with_habits(with_ids)(monkeypatch)
    counts_of(Exchange(), 414040266, faults=FAULTS)


@pytest.mark.ci
def test_every_rule_holds_when_the_cluster_has_forgotten_a_session(monkeypatch):
    with_habits(with_ids)(monkeypatch)
    counts_of(Exchange(), 2360397337, faults=FAULTS)


@pytest.mark.nightly
@both
def test_every_rule_holds_on_fresh_seeds(monkeypatch, search, workload):
    with_habits(with_ids)(monkeypatch)
    for seed in search(seconds=30, at_least=5):
        counts_of(workload, seed, faults=FAULTS)


@pytest.mark.ci
@pytest.mark.parametrize("planted", LIBRARY, ids=lambda planted: planted.name)
def test_a_planted_bug_of_the_library_is_found(planted):
    check_caught(planted, Library(), Library.without)


@pytest.mark.ci
@pytest.mark.parametrize("planted", EXCHANGE, ids=lambda planted: planted.name)
def test_a_planted_bug_of_the_exchange_is_found(planted):
    check_caught(planted, Exchange(), Exchange.without)
