"""Members lose their disks and keep their ids, and nothing that was acknowledged is lost."""

from collections import Counter
from contextlib import nullcontext
from types import SimpleNamespace

import pytest
from planted import plain
from planted_debts import WIPES, among_strangers, forgetful, grown, without_the_rule
from planting import like, with_habits

from matchengine.replication.raft.configuration import encode_configuration
from matchengine.replication.raft.types import (
    NO_DEBT,
    SPENT_VOTE,
    Configuration,
    Entry,
    EntryType,
    HardState,
    Position,
    Restored,
    Server,
)
from matchengine.testing.simulator import (
    ExchangeWorkload,
    Fault,
    InvariantError,
    Plan,
    amnesia,
    operators,
    run,
    strangers,
)
from matchengine.testing.simulator.amnesia import Situation
from matchengine.testing.simulator.faults import ALL
from matchengine.testing.simulator.host import End
from matchengine.testing.simulator.invariants import PROGRESS, Claims, Seen
from matchengine.testing.simulator.promise_rules import KeptPromises
from matchengine.testing.simulator.rules import RealMajorities
from matchengine.testing.simulator.timeline import SECOND
from matchengine.testing.simulator.unsafe_wipes import has_unseen_change, is_last_without_debt
from matchengine.testing.simulator.world import World

FAULTS = (Fault.AMNESIA, Fault.MEMBERSHIP, Fault.POWER)


def test_the_fault_is_on_by_default():
    assert Fault.AMNESIA in ALL


@pytest.mark.ci
def test_the_founder_keeps_its_disk_while_the_second_voter_is_in_debt(monkeypatch):
    with_habits(like(plain, grown))(monkeypatch)
    plan = Plan(seed=75, steps=1500, nodes=3, faults=WIPES)
    assert run(plan).failure is None
    other_guards = [guard for guard in amnesia._UNSAFE_WIPES if guard is not is_last_without_debt]
    monkeypatch.setattr(amnesia, "_UNSAFE_WIPES", other_guards)
    unguarded = run(plan)
    assert unguarded.counts[Situation.SOLE_FOUNDER]
    assert unguarded.failure.invariant == PROGRESS


@pytest.mark.parametrize(("terms", "is_unsafe"), [([1], True), ([1, 2, 2], False)], ids=["lacks it", "holds it"])
def test_the_last_old_voter_that_knows_of_a_new_one_keeps_its_disk(terms, is_unsafe):
    """Of the old voters, n2 has missed the addition of n4, and n3 is catching up with these ``terms``."""
    old = [Server(name, f"{name}:1") for name in ("n1", "n2", "n3")]
    new = [*old, Server("n4", "n4:1")]
    seen = Seen()
    seen.committed = [
        Entry(1, 1, EntryType.CONFIGURATION, encode_configuration(Configuration(tuple(old)))),
        Entry(2, 2, EntryType.NOOP, b""),
        Entry(3, 2, EntryType.CONFIGURATION, encode_configuration(Configuration(tuple(new)))),
    ]
    seen.claims["n2"] = disk([1, 2], HardState(2, "n1"))
    seen.claims["n3"] = disk(terms, HardState(2, SPENT_VOTE, Position(2, 4)))
    hosts = {server.id: SimpleNamespace(id=server.id, damaged=False) for server in new}
    cluster = SimpleNamespace(hosts=hosts, checkers=SimpleNamespace(seen=seen))
    assert has_unseen_change(cluster, hosts["n1"]) == is_unsafe


@pytest.mark.ci
def test_a_voter_from_before_the_last_change_keeps_its_disk_while_another_is_in_debt(monkeypatch):
    plan = Plan(seed=6161, steps=15_000, keep=frozenset((9, 10, 20, 21, 26, 33, 58)))
    assert run(plan).failure is None
    monkeypatch.setattr(operators.Operator, "_can_previous_voters_answer", lambda *_: True)
    assert run(plan).failure.invariant == PROGRESS


@pytest.mark.ci
def test_every_situation_occurs_and_every_rule_holds(monkeypatch):
    with_habits(like(plain, forgetful))(monkeypatch)
    counts = Counter()
    for seed in range(40):
        result = run(Plan(seed, 8000, nodes=(3, 5)[seed % 2], faults=FAULTS))
        assert result.failure is None, seed
        counts.update(result.counts)
        if all(counts[situation] >= 2 for situation in Situation):
            return
    pytest.fail(f"too rare: {[situation.value for situation in Situation if counts[situation] < 2]}")


@pytest.mark.ci
@pytest.mark.parametrize("grows", [False, True])
def test_empty_nodes_join_their_own_cluster_although_another_one_calls_them(monkeypatch, grows):
    with_habits(like(plain, among_strangers, grows=grows))(monkeypatch)
    result = run(Plan(1, 4000, nodes=3, faults=FAULTS))
    assert result.failure is None
    assert result.counts[strangers.CALLED]
    assert result.counts[strangers.REFUSED]


@pytest.mark.nightly
@pytest.mark.parametrize(
    "habits", [forgetful, grown, among_strangers], ids=["any cluster", "slow catch-ups", "strangers"]
)
def test_every_rule_holds_with_fresh_seeds_and_many_lost_disks(monkeypatch, search, habits):
    with_habits(like(plain, habits))(monkeypatch)
    for seed in search(seconds=60, at_least=20):
        assert run(Plan(seed, 8000, nodes=(3, 5)[seed % 2], faults=FAULTS)).failure is None, seed


@pytest.mark.ci
@pytest.mark.parametrize("nodes", [3, 5])
def test_without_the_rule_a_leader_lacks_a_committed_entry(monkeypatch, nodes):
    """The stricter rules would end the run before any harm is done."""
    without_the_rule(monkeypatch)
    with_habits(like(plain, forgetful))(monkeypatch)
    plans = (Plan(seed, 8000, nodes, WIPES, without=(KeptPromises.name, RealMajorities.name)) for seed in range(40))
    failures = (run(plan).failure for plan in plans)
    assert any(failure is not None and failure.invariant == "leader completeness" for failure in failures)


def test_a_process_starts_with_the_hint_of_what_it_has_applied(monkeypatch):
    with_habits(like(plain, forgetful))(monkeypatch)
    world = World(1, 1, ExchangeWorkload())
    world.start()
    host = world.hosts["n1"]
    while host.process.replica.applied < 3:
        world.timeline.step()
    written_by = world.timeline.now + 2 * SECOND
    while world.timeline.now < written_by:
        world.timeline.step()
    host.end_soon(End.POWER, 0)
    host.start()
    assert host.process.hint.terms.last.index >= 3


def disk(terms, state):
    entries = tuple(Entry(index, term, EntryType.NOOP, b"") for index, term in enumerate(terms, 1))
    return Claims(Restored(state, None, entries))


def commit_with_a_lost_disk(held_before, state_now):
    """Leader n1 commits entry 3 of term 2, which n3 lacks; returns what was seen."""
    seen = Seen()
    seen.claims["n1"] = disk([1, 2, 2], HardState(2, "n1"))
    seen.claims["n2"] = disk(held_before, HardState(2, "n1"))
    seen.wipe("n2")
    seen.claims["n2"] = disk([], state_now)
    members = Configuration(tuple(Server(name, f"{name}:1") for name in ("n1", "n2", "n3")))
    log = SimpleNamespace(commit=3, term=lambda _index: 2)
    core = SimpleNamespace(term=2, log=log, membership=SimpleNamespace(latest=members))
    leader = type("Leader", (), {"id": "n1", "core": core})()
    RealMajorities(SimpleNamespace(count=lambda _what: None), seen, None)._committed(leader)
    return seen


@pytest.mark.parametrize(
    ("held_before", "state_now", "counts"),
    [
        ([1, 2, 2], HardState(), True),
        ([1, 2, 2], HardState(2, SPENT_VOTE, Position(2, 3)), True),
        ([1, 2, 2], HardState(2, SPENT_VOTE, Position(2, 2)), False),
        ([1, 2, 2], HardState(2, SPENT_VOTE, NO_DEBT), False),
        ([1, 2], HardState(2, SPENT_VOTE, Position(2, 3)), False),
    ],
    ids=["takes no part", "owes it", "owes less", "owes nothing", "never had it"],
)
def test_a_lost_disk_counts_for_a_majority_only_while_its_server_answers_for_it(held_before, state_now, counts):
    with nullcontext() if counts else pytest.raises(InvariantError, match=r"durable at \['n1'\]"):
        commit_with_a_lost_disk(held_before, state_now)


def test_a_server_whose_lost_disk_was_counted_must_owe_that_entry_later():
    seen = commit_with_a_lost_disk([1, 2, 2], HardState())
    seen.claims["n2"].hard_state = HardState(2, SPENT_VOTE, Position(2, 2))
    with pytest.raises(InvariantError, match="neither holds nor owes the committed entry 3"):
        KeptPromises(None, seen, None).saved(SimpleNamespace(id="n2"))
