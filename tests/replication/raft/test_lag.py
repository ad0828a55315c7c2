"""What is put off while small appends follow each other closely, and for how long."""

from solo import Bench

from matchengine.replication.raft.log import APPLY_ENTRIES
from matchengine.replication.raft.messages import AppendEntries, AppendEntriesResponse
from matchengine.replication.raft.proposals import ChangeKind, ChangeMembership, Command, Read, TransferLeadership
from matchengine.replication.raft.ready import ReadReady
from matchengine.replication.raft.types import Entry

LAG = 3


def leader() -> Bench:
    """n2 has acknowledged the no-op before n3."""
    return Bench(max_lag_ticks=LAG, max_lag_bytes=100).lead()


def sizes(bench: Bench, peer: str) -> list[int]:
    """The number of entries of each append that ``peer`` has not answered."""
    appends = [send.request for send in bench.sent if send.to.id == peer and isinstance(send.request, AppendEntries)]
    return [len(append.entries) for append in appends if not append.is_heartbeat]


def test_the_follower_that_a_majority_does_not_need_gets_its_entries_together() -> None:
    bench = leader()
    for _ in range(LAG):
        bench.propose(Command(b"x"))
        assert (sizes(bench, "n2"), sizes(bench, "n3")) == ([1], [])
        bench.accept("n2")
        assert bench.status.commit_index == bench.status.last_index
        bench.tick()
    assert sizes(bench, "n3") == [LAG]


def test_so_does_a_nonvoter() -> None:
    bench = Bench(max_lag_ticks=LAG).lead()
    bench.propose(ChangeMembership(ChangeKind.DEMOTE_VOTER, "n3"))
    bench.accept("n2")
    bench.propose(Command(b"x"))
    assert (sizes(bench, "n2"), sizes(bench, "n3")) == ([1], [])
    bench.tick(LAG)
    assert sizes(bench, "n3") == [2]


def test_it_takes_the_place_of_a_follower_that_is_silent() -> None:
    bench = leader()
    bench.propose(Command(b"x"))
    bench.tick(LAG)
    bench.accept("n3")
    assert bench.status.commit_index == bench.status.last_index
    bench.propose(Command(b"x"))
    assert sizes(bench, "n3") == [1]


def test_the_faster_follower_stays_in_front_when_the_other_has_caught_up() -> None:
    bench = leader()
    bench.propose(Command(b"x"))
    bench.tick(LAG)
    bench.accept("n3", "n2")
    bench.accept("n2", "n3")  # the commit index
    bench.propose(Command(b"x"))
    assert (sizes(bench, "n2"), sizes(bench, "n3")) == ([], [1])


def test_large_entries_go_to_all_followers_at_once() -> None:
    bench = leader()
    bench.propose(Command(bytes(100)))
    assert sizes(bench, "n3") == []
    bench.propose(Command(b"x"))
    assert sizes(bench, "n3") == [2]


def test_many_small_entries_wait_no_longer_than_few() -> None:
    """Otherwise commits would wait for one lag per append when the other follower falls silent."""
    bench = Bench(max_lag_ticks=LAG, max_append_entries=4).lead()
    for _ in range(14):
        bench.propose(Command(b"x"))
    while sizes(bench, "n2"):
        bench.accept("n2")
    bench.propose(Command(b"x"))
    while sizes(bench, "n3"):
        bench.accept("n3")
    bench.tick(LAG)
    bench.accept("n3")
    assert bench.status.commit_index == bench.status.last_index


def test_the_target_of_a_transfer_gets_its_entries_at_once() -> None:
    bench = leader()
    bench.propose(Command(b"x"))
    bench.propose(TransferLeadership("n3"))
    assert sizes(bench, "n3") == [1]


def test_a_leader_without_a_vote_needs_one_follower_more() -> None:
    bench = leader()
    bench.propose(ChangeMembership(ChangeKind.DEMOTE_VOTER, "n1"))
    bench.propose(Command(b"x"))
    bench.accept("n2", "n3")
    assert (sizes(bench, "n2"), sizes(bench, "n3")) == ([1], [1])


def test_the_commit_index_waits_for_the_next_entries_only_if_appends_follow_closely() -> None:
    bench = leader()
    bench.propose(Command(b"x"))
    bench.accept("n2")
    bench.tick(LAG - 1)
    assert sizes(bench, "n2") == []
    bench.tick()
    assert sizes(bench, "n2") == [0]
    bench.accept("n2")
    bench.tick(LAG + 1)
    bench.propose(Command(b"x"))
    bench.accept("n2")
    bench.tick()
    assert sizes(bench, "n2") == [0]


def test_between_distant_servers_a_command_behind_another_takes_one_round_trip() -> None:
    bench = leader()
    bench.propose(Command(b"x"))
    bench.tick(LAG + 1)
    bench.accept("n2")
    assert sizes(bench, "n2") == [0]
    for _ in range(2):
        bench.propose(Command(b"x"))
        assert sizes(bench, "n2") == [0, 1]


def writing(committed: bytes = b"x") -> Bench:
    """A follower that has learned of the commit of entry 2 from an append, whose entry it is writing."""
    bench = Bench(max_lag_ticks=LAG, max_lag_bytes=200)
    bench.ask(AppendEntries(1, 1, 1, (Entry(2, 1, data=committed),), 0))
    bench.auto_write = False
    bench.receive(AppendEntries(1, 2, 1, (Entry(3, 1, data=b"x"),), 2))
    return bench


def test_a_follower_acknowledges_before_it_applies() -> None:
    bench = writing()
    assert bench.applied == []
    bench.written()
    assert [(len(ready.responses), len(ready.apply)) for ready in bench.ready[-2:]] == [(1, 0), (0, 2)]


def test_a_slow_disk_delays_the_state_machine_only_for_the_lag() -> None:
    bench = writing()
    bench.tick(LAG - 1)
    assert bench.applied == []
    bench.tick()
    assert len(bench.applied) == 2


def test_entries_of_several_batches_wait_for_one_lag_together() -> None:
    bench, last = Bench(max_lag_ticks=LAG), 3 * APPLY_ENTRIES
    bench.ask(AppendEntries(1, 1, 1, tuple(Entry(index, 1, data=b"x") for index in range(2, last + 1)), 0))
    bench.auto_write = False
    bench.receive(AppendEntries(1, last, 1, (Entry(last + 1, 1, data=b"x"),), last))
    bench.tick(LAG)
    assert len(bench.applied) == last


def test_large_entries_are_applied_at_once() -> None:
    assert len(writing(bytes(201)).applied) == 2


def confirm(bench: Bench, peer: str) -> None:
    """Answer the one heartbeat that ``peer`` has got."""
    (heartbeat,) = bench.take(AppendEntries, peer)
    bench.answer(peer, heartbeat, AppendEntriesResponse(heartbeat.term, 0, success=True))


def test_only_the_followers_that_a_majority_needs_are_asked_to_confirm_a_read() -> None:
    bench = leader()
    for _ in range(2):
        assert bench.propose(Read()) is None
        assert not bench.take(AppendEntries, "n3")
        confirm(bench, "n2")
        assert isinstance(bench.outcomes[bench.keys], ReadReady)


def test_another_follower_confirms_reads_in_the_place_of_a_silent_one() -> None:
    bench = Bench(max_lag_ticks=1).lead()
    bench.tick()
    bench.accept("n2", "n3")
    for ticks in (1, 0):
        assert bench.propose(Read()) is None
        bench.tick(ticks)
        confirm(bench, "n3")
        assert isinstance(bench.outcomes[bench.keys], ReadReady)
