"""The simulator's rules on histories that are right, but look wrong at first sight."""

from contextlib import nullcontext
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import pytest
from planted import plain
from planting import calm, like, nothing, with_habits

from matchengine.replication.raft.messages import AppendEntries, AppendEntriesResponse, RequestVote
from matchengine.replication.raft.types import (
    Configuration,
    Entry,
    EntryType,
    HardState,
    Restored,
    Server,
    SnapshotMeta,
    Suffrage,
)
from matchengine.replication.sessions import SessionMachine
from matchengine.testing.simulated_files import SimulatedFileSystem
from matchengine.testing.simulator import simulation
from matchengine.testing.simulator.clients import SimulatedClient
from matchengine.testing.simulator.invariants import Claims, InvariantError, Seen
from matchengine.testing.simulator.journal_rules import KeptJournal
from matchengine.testing.simulator.node_rules import ConfirmedReads, DurableClaims
from matchengine.testing.simulator.oracle import digest
from matchengine.testing.simulator.rules import Durability, StateMachineSafety
from matchengine.testing.simulator.simulation import Plan, run
from matchengine.testing.simulator.timeline import SECOND
from matchengine.testing.simulator.workloads import ExchangeWorkload
from matchengine.testing.simulator.world import World
from matchengine.venue.journal.journal import Journal

MEMBERS = Configuration(tuple(Server(name, f"{name}:1", Suffrage.VOTER) for name in ("n1", "n2", "n3")))


def restored(terms, snapshot=None):
    entries = tuple(Entry(index, term, EntryType.COMMAND, b"") for index, term in enumerate(terms, 1))
    return Restored(hard_state=HardState(4, ""), entries=entries, snapshot=snapshot)


def compare(claimed, found):
    seen = Seen()
    seen.claims["n1"] = Claims(claimed)
    Durability(None, seen, None).started(SimpleNamespace(id="n1"), found)


def test_entries_behind_a_conflicting_snapshot_are_void():
    snapshot = SnapshotMeta(2, 4, MEMBERS, 1)
    compare(restored([3, 3, 3]), restored([], snapshot))


def test_entries_behind_a_matching_snapshot_are_not():
    snapshot = SnapshotMeta(2, 3, MEMBERS, 1)
    with pytest.raises(InvariantError, match="wrote entry 3 of term 3 and finds None"):
        compare(restored([3, 3, 3]), restored([], snapshot))


@pytest.mark.parametrize(("heard", "is_proof"), [((4, 8), True), ((4, 7), False), ((3, 9), False)])
def test_a_read_is_confirmed_in_the_term_in_which_it_began(heard, is_proof):
    """The node may know of a newer term when the answer leaves."""
    membership = SimpleNamespace(latest=MEMBERS, committed=MEMBERS)
    process = SimpleNamespace(id="n1", heard={"n2": heard}, core=SimpleNamespace(term=5, membership=membership))
    rule = ConfirmedReads(None, Seen(), None)
    if is_proof:
        rule.confirmed(process, (4, 7))
    else:
        with pytest.raises(InvariantError, match="read of term 4"):
            rule.confirmed(process, (4, 7))


@pytest.mark.parametrize(
    ("on_disk", "is_durable"),
    [((3, "n1"), False), ((4, ""), False), ((4, "n2"), False), ((4, "n1"), True), ((5, "n1"), True)],
)
def test_a_vote_is_on_disk_before_it_is_asked_for(on_disk, is_durable):
    """A request of an older term than the disk's is late and does no harm."""
    seen = Seen()
    seen.claims["n1"] = Claims(Restored(hard_state=HardState(*on_disk)))
    rule, process = DurableClaims(None, seen, None), SimpleNamespace(id="n1")
    request = RequestVote(term=4, last_log_index=1, last_log_term=1)
    if is_durable:
        rule.sent(process, request)
    else:
        with pytest.raises(InvariantError, match="asks for votes in term 4"):
            rule.sent(process, request)


@pytest.mark.parametrize("snapshot", [None, SnapshotMeta(2, 3, MEMBERS, 1), SnapshotMeta(3, 3, MEMBERS, 1)])
def test_a_received_snapshot_holds_the_entries_that_it_covers(snapshot):
    """Its file is durable before the log is reset to it, so the log's claims may still be the old ones."""
    seen = Seen()
    seen.claims["n1"] = Claims(restored([3]))
    rule = DurableClaims(None, seen, None)
    process = SimpleNamespace(id="n1", core=SimpleNamespace(log=SimpleNamespace(snapshot=snapshot)))
    request = AppendEntries(4, 2, 3, (Entry(3, 3, EntryType.COMMAND, b""),), 2)
    response = AppendEntriesResponse(4, 3, success=True)
    if snapshot is not None and snapshot.index == 3:
        rule.answered(process, "n2", request, response)
    else:
        with pytest.raises(InvariantError, match="acknowledges entry 3"):
            rule.answered(process, "n2", request, response)


@pytest.mark.parametrize("applied", [0, 9])
def test_a_journal_may_lose_what_is_behind_the_snapshot_of_its_start(monkeypatch, applied):
    """It starts with entry 2 and is sent entry 9.  Once that is restored, what the journal has must stay."""
    journal = Journal.open(files := SimulatedFileSystem(), Path("/journal"))
    journal.reach(5), journal.stand_at(5, 0)
    log = SimpleNamespace(snapshot=SnapshotMeta(2, 3, MEMBERS, 1))
    process = SimpleNamespace(
        id="n1",
        host=SimpleNamespace(disk=SimpleNamespace(files=files, has_rot=False)),
        keeper=SimpleNamespace(directory="/journal", journal=journal),
        core=SimpleNamespace(log=log),
        replica=SimpleNamespace(applied=applied),
    )
    monkeypatch.setattr(KeptJournal, "_executed", lambda _self: [])
    rule = KeptJournal(SimpleNamespace(count=lambda *_: None), Seen(), None)
    rule.installing(process, 9)
    log.snapshot = SnapshotMeta(9, 3, MEMBERS, 1)
    rule.ticked(process)
    journal.stand_at(2, 0), journal.stand_at(9, 0)
    with pytest.raises(InvariantError, match="behind 2 up to 9 without a cause") if applied else nullcontext():
        rule.ticked(process)


@pytest.mark.parametrize("may_repair_time", [False, True])
def test_a_journal_may_lack_a_batch_with_a_later_time_once_time_is_repaired(monkeypatch, may_repair_time):
    """It is complete from the time 51 on, and lacks a batch of the time 70."""
    journal = Journal.open(SimulatedFileSystem(), Path("/journal"))
    journal.stand_at(5, 50)
    monkeypatch.setattr(KeptJournal, "_count", lambda _self, _index: 1)
    monkeypatch.setattr(KeptJournal, "_executed", lambda _self: [SimpleNamespace(time=70)])
    rule = KeptJournal(SimpleNamespace(may_repair_time=may_repair_time), Seen(), None)
    with nullcontext() if may_repair_time else pytest.raises(InvariantError, match="batch of the time 70"):
        rule._check_ranges(SimpleNamespace(id="n1"), journal)


@pytest.mark.parametrize("is_readable", [False, True])
def test_a_restored_state_is_not_compared_half_way_through_the_next_command(is_readable):
    """A node may begin a long command before the rule looks at what it has restored."""
    user = ExchangeWorkload().machine()
    process = SimpleNamespace(
        id="n1",
        user=user,
        sessions=SessionMachine(user),
        replica=SimpleNamespace(applied=9, machine_is_readable=is_readable),
    )
    oracle = SimpleNamespace(digest=lambda _index: digest(process.sessions, user) + 1)
    with pytest.raises(InvariantError, match="another state at 9") if is_readable else nullcontext():
        StateMachineSafety(None, Seen(), oracle)._compare_restored(process)


@pytest.mark.parametrize(("address", "is_waited_for"), [("n1:1", True), ("removed:1", False)])
def test_a_client_that_knows_only_removed_servers_is_not_waited_for(monkeypatch, address, is_waited_for):
    with_habits(like(plain, calm, learners=0))(monkeypatch)
    monkeypatch.setattr(SimulatedClient, "take", nothing)
    monkeypatch.setattr(SimulatedClient, "known_addresses", (address,))
    monkeypatch.setattr(simulation, "RECOVERY_US", 5 * SECOND)
    failure = run(Plan(0, steps=200, nodes=1, faults=())).failure
    if is_waited_for:
        assert "a client gets no answers" in failure.text
    else:
        assert failure is None


def test_a_sole_founder_returns_with_an_empty_disk_only_without_bootstrap(monkeypatch):
    """With bootstrap it would found a second cluster, and the watch that stops it then is not simulated."""
    with_habits(like(plain, calm, grows=True, learners=0))(monkeypatch)
    world = World(1, 3, ExchangeWorkload())
    world.start()
    while world.leader() is None or len(world.leader().process.core.membership.committed.voters()) < 3:
        world.timeline.step()
    replace = partial(world.operator._replace, world.leader(), chance=world.stream("test"))
    assert not replace(world.hosts["n1"], founds_again=True)
    assert "n1 is removed, wiped and added again" in replace(world.hosts["n1"])
