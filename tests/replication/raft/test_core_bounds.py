"""Everything in the core is bounded, and the ways in and out keep their promises."""

import random

import pytest
from solo import MEMBERS, SHORTEST, Bench

from matchengine.replication.raft.log import RaftLog
from matchengine.replication.raft.messages import (
    AppendEntries,
    AppendEntriesResponse,
    Applied,
    InstallSnapshot,
    Received,
    RequestPreVote,
    SnapshotReceived,
    SnapshotTaken,
)
from matchengine.replication.raft.proposals import (
    AbortTransfer,
    Barrier,
    ChangeKind,
    ChangeMembership,
    Command,
    Read,
    RefusalReason,
    TransferLeadership,
)
from matchengine.replication.raft.raft import Raft
from matchengine.replication.raft.reads import MAX_ROUNDS
from matchengine.replication.raft.ready import Accepted, Finished, ReadReady, Ready
from matchengine.replication.raft.replication import MAX_HEARTBEATS
from matchengine.replication.raft.settings import RaftConfig
from matchengine.replication.raft.types import (
    Entry,
    HardState,
    Restored,
    SnapshotMeta,
)


def test_proposals_are_bounded() -> None:
    """One entry in size, all uncommitted ones in sum; a committed one makes room."""
    bench = Bench(max_entry_bytes=100, max_uncommitted_bytes=150).lead()
    assert bench.propose(Command(b"x" * 101)).reason is RefusalReason.TOO_LARGE
    assert isinstance(bench.propose(Command(b"x" * 100)), Accepted)
    assert bench.propose(Command(b"x" * 100)).reason is RefusalReason.BUSY
    bench.accept("n2")
    assert isinstance(bench.propose(Command(b"x" * 100)), Accepted)
    assert isinstance(bench.propose(Barrier()), Accepted)


def test_a_follower_refuses_proposals() -> None:
    """Proposals of every kind; aborting succeeds, as there is no transfer."""
    bench = Bench()
    for proposal in (
        Command(b""),
        Barrier(),
        Read(),
        TransferLeadership(),
        ChangeMembership(ChangeKind.ADD_VOTER, "x"),
    ):
        assert bench.propose(proposal).reason is RefusalReason.NOT_LEADER
    assert isinstance(bench.propose(AbortTransfer()), Finished)


def test_the_window_bounds_what_is_in_flight() -> None:
    """Requests per follower, by number; the rest waits and then leaves in one batch."""
    bench = Bench(max_inflight_requests=2, max_partial_requests=2).lead()
    for _ in range(5):
        bench.propose(Command(b"x"))
    first, second = bench.appends("n2")
    bench.answer("n2", first, AppendEntriesResponse(2, 0, True))
    (third,) = bench.appends("n2")
    assert [len(r.entries) for r in (first, second, third)] == [1, 1, 3]


def test_the_window_bounds_bytes_too() -> None:
    """And a batch is bounded in bytes, but never empty."""
    bench = Bench(max_append_bytes=100, max_inflight_bytes=150).lead()
    bench.auto_write = False
    for _ in range(4):
        bench.raft.propose(7, Command(b"x" * 90))
    bench.pump()
    assert [len(r.entries) for r in bench.appends("n2")] == [1, 1]


def test_entries_that_arrive_while_requests_are_unanswered_are_sent_together() -> None:
    """Few requests of few entries are in flight at once; a full one does not wait for them."""
    bench = Bench(max_partial_requests=2, max_append_entries=3).lead()
    for _ in range(4):
        bench.propose(Command(b"x"))
    assert [len(r.entries) for r in bench.appends("n2")] == [1, 1]
    bench.propose(Command(b"x"))
    assert [len(r.entries) for r in bench.appends("n2")] == [3]


def test_a_partial_request_waits_for_an_answer_only_until_the_next_tick() -> None:
    bench = Bench(max_partial_requests=1).lead()
    bench.propose(Command(b"x"))
    assert len(bench.appends("n2")) == 1
    for _ in range(2):
        bench.propose(Command(b"y"))
        bench.propose(Command(b"z"))
        assert not bench.appends("n2")
        bench.tick()
        assert [len(r.entries) for r in bench.appends("n2")] == [2]


def test_a_request_is_full_by_its_bytes_as_well() -> None:
    """Two entries of 60 bytes are more than a request of 100 may hold."""
    bench = Bench(max_partial_requests=1, max_append_bytes=100, max_entry_bytes=90).lead()
    for _ in range(2):
        bench.propose(Command(b"x" * 60))
    assert [len(r.entries) for r in bench.appends("n2")] == [1]
    bench.propose(Command(b"x" * 60))
    assert [len(r.entries) for r in bench.appends("n2")] == [1]


def test_a_silent_peer_gathers_no_calls() -> None:
    """One probe, and a bounded number of heartbeats, however long it is silent."""
    bench = Bench().lead()
    for _ in range(500):
        bench.tick(1)
        bench.accept("n2")
    requests = bench.take(AppendEntries, "n3")
    assert len([r for r in requests if r.is_heartbeat]) == 8
    assert len([r for r in requests if not r.is_heartbeat]) <= 32


def test_apply_is_bounded() -> None:
    """At most four batches of 64 entries are given before the state machine has answered."""
    bench = Bench(*[1] * 400)
    bench.raft.step(Received(1, "n2", "n2:1", AppendEntries(1, 401, 1, (), 401)))
    sizes = []
    while bench.raft.has_ready():
        sizes.append(len(bench.raft.ready().apply))
        bench.raft.advance()
    assert [s for s in sizes if s] == [64] * 4
    bench.raft.step(Applied(64))
    assert len(bench.raft.ready().apply) == 64


def test_ready_says_the_same_until_it_is_taken_over() -> None:
    """And nothing is given twice."""
    bench = Bench()
    bench.raft.step(Received(1, "n2", "n2:1", AppendEntries(1)))
    assert bench.raft.has_ready()
    assert bench.raft.ready() is bench.raft.ready()
    bench.raft.advance()
    assert not bench.raft.has_ready()
    assert bench.raft.ready() == Ready()


@pytest.mark.parametrize(
    "restored",
    [
        Restored(HardState(1), None, (Entry(2, 1),)),
        Restored(HardState(1), None, (Entry(1, 1), Entry(3, 1))),
        Restored(HardState(1), SnapshotMeta(5, 1, MEMBERS), (Entry(7, 1),)),
        Restored(HardState(1), SnapshotMeta(5, 1, MEMBERS), (Entry(1, 1),)),
    ],
)
def test_a_log_with_a_gap_is_refused(restored: Restored) -> None:
    """A restored state that contradicts itself is refused."""
    with pytest.raises(ValueError, match="log:"):
        Raft(RaftConfig("n1", "n1:1"), restored, SHORTEST)


def test_a_restart_behind_a_snapshot() -> None:
    """Commit and applied begin at the snapshot; its configuration is in force, and a term it proves is entered."""
    bench = Bench(restored=Restored(HardState(2), SnapshotMeta(10, 3, MEMBERS, 1, 100), ()))
    bench.pump()
    assert (bench.status.commit_index, bench.status.applied_index, bench.status.term) == (10, 10, 3)
    assert bench.status.configuration == MEMBERS
    assert bench.writes[-1].hard_state == HardState(3, "")


def _fed(bench: Bench, first: int, last: int) -> object:
    """The leader of term 1 sends these entries and says that all are committed; what the answer was."""
    entries = tuple(Entry(i, 1, data=b"x" * 10) for i in range(first, last + 1))
    return bench.receive(AppendEntries(1, first - 1, 1, entries, last))


def test_entries_behind_a_snapshot_that_is_being_restored_are_taken() -> None:
    """They may be needed for a majority, and a restore can take seconds."""
    bench = Bench(max_unapplied_entries=10)
    bench.auto_apply = False
    bench.receive(InstallSnapshot(2, SnapshotMeta(100, 2, MEMBERS, 1)), "n2")
    bench.raft.step(SnapshotReceived(bench.tokens))
    bench.pump()
    taken = bench.receive(AppendEntries(3, 100, 2, (Entry(101, 3),), 100), "n3")
    assert taken.response == AppendEntriesResponse(3, 100, True)


@pytest.mark.parametrize("limits", [{"max_unapplied_entries": 20}, {"max_unapplied_bytes": 300}])
def test_a_follower_refuses_entries_while_its_state_machine_lags(limits: dict[str, int]) -> None:
    """Beyond the bound an append fails like a lost call; heartbeats are answered all along."""
    bench = Bench(**limits)
    bench.auto_apply = False
    assert _fed(bench, 2, 11).response.success
    assert _fed(bench, 12, 21).response.success
    refused = _fed(bench, 22, 31)
    assert refused.response is None
    assert "committed entries wait for the state machine here" in refused.error
    assert bench.status.last_index == 21
    assert bench.ask(AppendEntries(1)).success
    assert _fed(bench, 12, 21).response.success, "it is held already"
    bench.raft.step(Applied(bench.raft.core.log.handed))
    bench.pump()
    assert _fed(bench, 22, 31).response.success
    assert bench.status.contradictions == 0


def test_a_request_that_is_refused_for_want_of_room_is_a_sign_of_life() -> None:
    bench = Bench(max_unapplied_entries=1)
    bench.auto_apply = False
    _fed(bench, 2, 11)
    for _ in range(10):
        bench.tick(15)
        _fed(bench, 12, 21)
    assert not bench.take(RequestPreVote)


def test_what_is_unapplied_is_counted_through_restores_and_compaction() -> None:
    """Exactly the payload of the entries that are committed and not applied."""
    bench = Bench()
    bench.auto_apply = False
    core = bench.raft.core
    assert core.log.unapplied_bytes == 0
    _fed(bench, 2, 11)
    assert core.log.unapplied_bytes == 100 + len(core.log.slice(1, 1)[0].data)
    bench.raft.step(Applied(6))
    assert core.log.unapplied_bytes == 50
    bench.raft.step(SnapshotTaken(SnapshotMeta(6, 1, MEMBERS, 1, 1)))
    bench.raft.step(Applied(11))
    assert core.log.unapplied_bytes == 0
    bench.receive(InstallSnapshot(2, SnapshotMeta(100, 2, MEMBERS, 1, 1)))
    bench.raft.step(SnapshotReceived(bench.tokens))
    bench.pump()
    assert core.log.unapplied_bytes == 0
    bench.ask(AppendEntries(2, 100, 2, (Entry(101, 2, data=b"x" * 7),), 101))
    assert core.log.unapplied_bytes == 7
    bench.raft.step(Applied(100))
    assert core.log.unapplied_bytes == 7
    bench.pump()
    bench.raft.step(Applied(101))
    assert core.log.unapplied_bytes == 0


def test_answers_that_wait_for_a_disk_are_bounded() -> None:
    """A leader goes on to send heartbeats while the disk hangs, perhaps for days."""
    bench = Bench()
    bench.auto_write = False
    answers = [bench.receive(AppendEntries(2)) for _ in range(1025)]
    assert answers[:-1] == [None] * 1024
    assert answers[-1].error == "1024 answers wait for the disk here"
    bench.written()
    assert all(bench.responses[token].response for token in range(1, 1025))


@pytest.mark.parametrize("slowest_write", [0, 50])
def test_a_server_that_answers_again_is_sent_entries_at_once(slowest_write: int) -> None:
    """Not after the rest of the pause that failed attempts have left; also if slow writes widen the timeouts."""
    bench = Bench().lead()
    bench.raft.core.pace.written(slowest_write)
    failed = 0
    while failed < 6:
        bench.tick()
        bench.accept("n2")
        for request in bench.take(AppendEntries, "n3"):
            failed += not request.is_heartbeat
            bench.fail("n3", request)
    while not (sent := bench.take(AppendEntries, "n3")):
        bench.tick()
    assert [request.is_heartbeat for request in sent] == [True], "the pause goes on"
    bench.answer("n3", sent[0], AppendEntriesResponse(sent[0].term, 0, True))
    assert len(bench.appends("n3")) == 1


def test_the_sizes_of_entries_follow_every_change_of_the_log() -> None:
    """They are running sums, so each change has to keep them in line with the entries."""
    rng = random.Random(1)
    log = RaftLog(Restored(HardState(1), None, tuple(Entry(i, 1, data=b"x" * i) for i in range(1, 6))))

    def fresh(count: int) -> list[Entry]:
        last = log.last_index
        return [Entry(last + i, 1, data=bytes(rng.randrange(9)), extensions=b"e") for i in range(1, count + 1)]

    changes = (
        lambda: log.append(fresh(1)[0]),
        lambda: log.extend(fresh(rng.randrange(6))),
        lambda: log.truncate_from(rng.randrange(log.commit, log.last_index + 1) + 1),
        lambda: log.commit_to(rng.randrange(log.commit, log.last_index + 1)),
        lambda: log.compact(SnapshotMeta(log.commit, 1, MEMBERS, 1), RaftConfig("n1", "n1:1", trailing_entries=2), 999),
        lambda: log.reset(SnapshotMeta(log.last_index + 3, 1, MEMBERS, 1)) if rng.random() < 0.1 else None,
    )
    for _ in range(500):
        rng.choice(changes)()
        for after in range(max(log.first_index - 3, 0), log.last_index + 1):
            held = log.slice(max(after + 1, log.first_index), log.last_index)
            assert log.size(after, log.last_index) == sum(len(e.data) + len(e.extensions) for e in held)
    assert log.first_index > 100


def test_a_read_waits_for_distant_voters_answers_to_earlier_reads_only_until_the_next_tick() -> None:
    bench = Bench().lead()
    bench.take(AppendEntries)
    reads = 2 * MAX_HEARTBEATS
    for _ in range(reads):
        bench.propose(Read())
        bench.tick()
    heartbeats = bench.take(AppendEntries, "n2")
    assert {heartbeat.round for heartbeat in heartbeats} == set(range(1, reads + 1))
    assert bench.keys not in bench.outcomes
    bench.answer("n2", heartbeats[-1], AppendEntriesResponse(heartbeats[-1].term, 0, True))
    assert isinstance(bench.outcomes[bench.keys], ReadReady)


def test_a_silent_follower_gets_a_bounded_number_of_heartbeats_for_reads() -> None:
    bench = Bench().lead()
    bench.take(AppendEntries)
    for _ in range(4 * MAX_ROUNDS):
        bench.propose(Read())
        bench.tick()
        bench.accept("n2")
    heartbeats = [request for request in bench.take(AppendEntries, "n3") if request.is_heartbeat]
    assert len(heartbeats) == MAX_HEARTBEATS + MAX_ROUNDS
