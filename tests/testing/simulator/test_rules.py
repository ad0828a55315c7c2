"""The simulator's rules on histories that are right, but look wrong at first sight."""

from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace

import pytest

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
from matchengine.testing.simulated_files import SimulatedFileSystem
from matchengine.testing.simulator.invariants import Claims, InvariantError, Seen
from matchengine.testing.simulator.journal_rules import KeptJournal
from matchengine.testing.simulator.node_rules import ConfirmedReads, DurableClaims
from matchengine.testing.simulator.rules import Durability
from matchengine.testing.simulator.simulation import Plan, run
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


@pytest.mark.ci
def test_a_client_that_knows_only_removed_servers_is_not_waited_for():
    """The only server that the clients were told of is removed after it has led for long; the other one goes on."""
    result = run(Plan(128647780114, 14062, keep=(11, 23)))
    assert result.failure is None


@pytest.mark.ci
def test_a_founder_does_not_return_with_an_empty_disk_under_its_old_id():
    """It would receive the log in which it is alone, and elect itself; docs/reference/limits.md says so."""
    keep = (3, 4, 5, 6, 7, 9, 11, 12, 13, 14, 18, 19, 23, 25, *range(28, 32), *range(34, 44))
    assert run(Plan(479911780162, 14805, keep=keep)).failure is None
