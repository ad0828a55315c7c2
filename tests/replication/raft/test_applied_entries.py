"""A server never gives up what it has applied, also after a restart, and it stops for nothing else."""

import pytest
from solo import MEMBERS, Bench, log

from matchengine.replication.raft.messages import AppendEntries, InstallSnapshot
from matchengine.replication.raft.types import Entry, HardState, Position, Restored, SnapshotMeta


def restarted(applied=Position(2, 4)):  # noqa: B008 - a tuple
    """Entries 2 to 6 have term 2."""
    return Bench(restored=Restored(HardState(2), None, log(2, 2, 2, 2, 2), applied))


def contradiction(bench):
    return "".join(ready.contradiction for ready in bench.ready)


@pytest.mark.parametrize(
    "request_",
    [
        AppendEntries(3, 3, 2, (Entry(4, 3),)),
        AppendEntries(3, 4, 3),
        AppendEntries(3, 9, 1),
        InstallSnapshot(3, SnapshotMeta(4, 3, MEMBERS, 1)),
        InstallSnapshot(3, SnapshotMeta(9, 1, MEMBERS, 1)),
    ],
    ids=["entry", "consistency check", "older term beyond", "snapshot", "snapshot of an older term"],
)
def test_a_leader_that_lacks_an_applied_entry_stops_the_server_with_its_log_intact(request_):
    bench = restarted()
    assert "is committed here with another term" in bench.receive(request_).error
    assert contradiction(bench).startswith("leader n2 has entry ")
    assert bench.raft.core.log.last == (2, 6)
    assert not any(write.truncate_from or write.reset or write.entries for write in bench.writes)


def test_entries_that_were_not_applied_are_replaced_as_usual():
    bench = restarted()
    assert not bench.ask(AppendEntries(3, 5, 3)).success
    assert bench.ask(AppendEntries(3, 4, 2, (Entry(5, 3),))).success
    assert (contradiction(bench), bench.raft.core.log.last) == ("", (3, 5))


def test_a_deposed_leader_stops_nobody():
    bench = restarted()
    assert not bench.ask(AppendEntries(1, 3, 1, (Entry(4, 1),))).success
    assert not contradiction(bench)


@pytest.mark.parametrize("applied", [Position(1, 4), Position(2, 40)])
def test_a_hint_about_another_log_is_ignored(applied):
    assert restarted(applied).ask(AppendEntries(3, 3, 2, (Entry(4, 3),))).success


def test_nothing_is_applied_before_the_term_that_committed_it_is_on_disk():
    bench = restarted()
    bench.auto_write = False
    bench.receive(AppendEntries(3, 6, 2, (), 6))
    bench.tick(5)
    assert not bench.applied
    bench.written()
    assert len(bench.applied) == 6


@pytest.mark.parametrize(
    ("one", "other", "contradicts"),
    [((2, 30), (3, 9), True), ((2, 9), (3, 9), True), ((2, 9), (3, 10), False), ((2, 9), (2, 30), False)],
)
def test_two_entries_of_one_log_never_contradict_each_other(one, other, contradicts):
    assert Position(*one).contradicts(Position(*other)) is contradicts
    assert Position(*other).contradicts(Position(*one)) is contradicts
