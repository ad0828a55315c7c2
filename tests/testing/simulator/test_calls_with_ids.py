"""Gathered calls with request ids keep their promises through failovers, and bugs in them are found.

Two real ``Client``s, or two ``ExchangeClient``s, talk to the nodes' real handlers, and a follower forwards some of the
library's calls.  Callers repeat ids through either client, and use some for another command.  Each id must execute
once, and a call must get the first result, or a refusal if its command differs.  The orders of one ``ExchangeClient``
must execute in the order of their calls, with or without ids.
"""

from collections import Counter, deque
from types import SimpleNamespace

import pytest
from id_clients import IdClient, LibraryClient, Trader
from id_rules import OrderIdRules, RequestIdRules
from planted import check_caught, plain
from planted_batching import FAILOVERS
from planted_ids import EXCHANGE, LIBRARY, failing_over_with_ids, with_ids
from planting import F, around, like, with_habits
from simulated_loop import SimulatedLoop
from store_workload import StoreWorkload

from matchengine.errors import SessionExpiredError
from matchengine.exchange.types import MAX_INT64
from matchengine.replication.client.batching import Batcher
from matchengine.replication.client.nodes import connecting
from matchengine.replication.server import own_session
from matchengine.replication.sessions import MAX_SESSION_ID, SessionLimits
from matchengine.testing.simulator import Plan, run
from matchengine.testing.simulator.context import SmallSteps
from matchengine.testing.simulator.grant_rules import GrantedAccounts
from matchengine.testing.simulator.rules import ExactlyOnce
from matchengine.testing.simulator.session_rules import OwnAnswers
from matchengine.testing.simulator.timeline import SECOND
from matchengine.testing.simulator.workloads import ExchangeWorkload
from matchengine.testing.simulator.world import World
from matchengine.venue.client import order_wire, request_ids
from matchengine.venue.server import id_admission, order_entry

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
        # A simulated stream also writes outside the loop.
        monkeypatch.setattr(order_wire, "asyncio", SimpleNamespace(get_running_loop=lambda: loop))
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


def run_until_seen(seen, faults=FAILOVERS, first_seed=0, **settings):
    """Check every rule in one run after the other, until the test has noted its situation in ``seen``."""
    with pytest.MonkeyPatch.context() as patch:
        with_habits(like(plain, failing_over_with_ids, **settings))(patch)
        for seed in range(first_seed, first_seed + 30):
            counts_of(Exchange(), seed, steps=5000, nodes=3, faults=faults)
            if any(seen):
                return
    pytest.fail("no run reaches the situation")


@pytest.mark.ci
def test_every_rule_holds_when_a_batch_fails_after_the_end_of_its_stream(monkeypatch):
    seen = []

    def shielded(original, outcome):
        waiter = original(outcome)
        # Asking for the error would hide that nobody else has retrieved it.
        outcome.add_done_callback(lambda _: seen.append(waiter.cancelled() and outcome._exception is not None))
        return waiter

    around(id_admission, "shielded", shielded)(monkeypatch)
    run_until_seen(seen)


@pytest.mark.ci
def test_every_rule_holds_when_a_late_repetition_needs_the_journals_files(monkeypatch):
    seen = []

    def run_in_executor(original, *arguments):
        seen.append(True)
        return original(*arguments)

    around(SimulatedLoop, "run_in_executor", run_in_executor)(monkeypatch)
    retention = SmallSteps(max_bytes=MAX_INT64, max_age_ns=MAX_INT64, table_bytes=8000)
    run_until_seen(seen, first_seed=6, retention=retention, journal_memory=0)


@pytest.mark.ci
def test_every_rule_holds_when_the_cluster_has_forgotten_a_session(monkeypatch):
    seen = []

    def session_over(original, client, tell_callers, error, tickets):
        is_unknown = isinstance(error, SessionExpiredError) and error.is_unexplained
        seen.append(is_unknown and client.queue.acknowledged > 0)
        original(client, tell_callers, error, tickets)

    around(IdClient, "_session_over", session_over)(monkeypatch)
    run_until_seen(seen, (F.PARTITION,), session_limits=SessionLimits(endings=0), session_idle_us=SECOND)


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
