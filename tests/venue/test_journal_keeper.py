"""Which journal a node takes for its own, and what a snapshot, a restore and a failing disk do to it."""

import errno
import re
import shutil
import stat

import pytest
from exchange_tools import instrument_batch

from matchengine.errors import DataDirError, StorageError
from matchengine.exchange.codec import CommandRecord, CommandType, OrdType, TimeInForce, pack_batch
from matchengine.exchange.layout import KIND_TIME
from matchengine.exchange.levels import NEWEST_LEVEL
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.replication.contracts.keeper import run_now
from matchengine.replication.raft.types import Entry, EntryType
from matchengine.replication.storage.files import OsFileSystem
from matchengine.venue.exchange_machine import RecordedExchange
from matchengine.venue.journal import queries
from matchengine.venue.journal.pages import Paging, ReportQuery
from matchengine.venue.journal.retention import Retention

OURS, THEIRS = "00000000000000aa", "00000000000000bb"
NOTHING, REPAIR = pack_batch(b""), pack_batch(b"", KIND_TIME)
ORDER = pack_batch(CommandRecord(CommandType.NEW, 1, OrdType.LIMIT, TimeInForce.GTC, 0, 1, 7, 0, 1, 0, 100, 1).pack())


class Life:
    """One run of a node, as its applier drives the exchange.  Entry n has the time n seconds, unless told otherwise."""

    def __init__(self, directory, snapshot=None, *, node="a", cluster=OURS, fs=None, is_exact=True):
        self.exchange = RecordedExchange(retention=Retention(), fs=fs)
        self.keeper = self.exchange.keeper
        self.keeper.open(directory, node, lambda: cluster, is_exact=is_exact)
        self.restore(*snapshot or (0, None))

    def restore(self, index, chunks):
        if chunks is not None:
            self.exchange.restore(chunks)
        run_now(self.keeper.resume(index))

    def apply(self, *indexes, later_ns=0, data=NOTHING, level=NEWEST_LEVEL):
        for index in indexes:
            stamp = index * 10**9 + later_ns
            self.exchange.apply([Entry(index, 1, EntryType.COMMAND, data, appended_at=stamp, level=level)])
            run_now(self.keeper.passed(index))
        return self

    def snapshot(self, index, committed=None):
        chunks = list(self.exchange.snapshot())
        run_now(self.keeper.seal(index, index if committed is None else committed))
        return index, chunks

    @property
    def indexes(self):
        return [batch.index for part in self.keeper.journal.view.parts for batch in part.batches(0)]

    @property
    def missing(self):
        return [(gap.after, gap.until) for gap in self.keeper.journal.view.missing]


def test_a_snapshot_makes_the_journal_durable_for_its_owner_only(tmp_path):
    snapshot = Life(tmp_path).apply(1, 2).snapshot(2)
    again = Life(tmp_path, snapshot)
    assert (again.indexes, again.missing) == ([1, 2], [])
    files = [tmp_path / "journal", *(tmp_path / "journal").iterdir()]
    assert [stat.S_IMODE(each.stat().st_mode) for each in files] == [0o700, 0o600, 0o600]


def test_what_is_behind_the_snapshot_comes_from_the_log_again(tmp_path):
    first = Life(tmp_path).apply(1, 2)
    older = first.snapshot(2)
    first.apply(3, 4).snapshot(4)
    again = Life(tmp_path, older)
    assert again.indexes == [1, 2]
    # As after a recovery from a shorter log.
    assert Life(tmp_path, again.apply(4, later_ns=-5).snapshot(4)).indexes == [1, 2, 4]


@pytest.mark.parametrize("index", [3, 6])
def test_a_snapshot_may_get_another_index_among_entries_without_commands(tmp_path, index):
    _, chunks = Life(tmp_path).apply(1, 2).snapshot(4)
    again = Life(tmp_path, (index, chunks), is_exact=False)
    assert (again.apply(7).indexes, again.missing) == ([1, 2, 7], [])


def test_an_installed_snapshot_is_not_taken_for_an_own_one_with_the_same_time_and_totals(tmp_path):
    installed = Life(tmp_path / "leader").apply(1, 2).apply(3, later_ns=-(10**9)).snapshot(3)
    Life(tmp_path / "follower").apply(1, 2).snapshot(2)
    assert Life(tmp_path / "follower", installed).missing == [(2, 3)]


@pytest.mark.parametrize("crashes", [False, True])
def test_an_installed_snapshot_leaves_a_missing_range_and_a_checkpoint(tmp_path, crashes):
    installed = Life(tmp_path / "leader").apply(1, 2, 3, 4).snapshot(4)
    follower = Life(tmp_path / "follower").apply(1, 2)
    follower.snapshot(2)
    if crashes:
        follower = Life(tmp_path / "follower", installed)
    else:
        follower.restore(*installed)
    assert (follower.indexes, follower.missing) == ([1, 2], [(2, 4)])
    assert [each.entry for each in follower.keeper.journal.view.checkpoints] == [4]


def test_entries_that_a_recovery_has_forced_go_if_another_survivor_sends_its_snapshot(tmp_path):
    installed = Life(tmp_path / "other").apply(1, 2).apply(3, 4, 5, later_ns=7).snapshot(5)
    survivor = Life(tmp_path / "own").apply(1, 2)
    survivor.snapshot(2)
    survivor.restore(*survivor.apply(3, 4).snapshot(4, committed=2))
    assert survivor.indexes == [1, 2, 3, 4]
    survivor.restore(*installed)
    assert (survivor.indexes, survivor.missing) == ([1, 2], [(2, 5)])


@pytest.mark.parametrize(
    ("written", "opened", "later_ns", "words"),
    [
        ({"cluster": THEIRS}, {}, 0, f"belongs to another cluster, {THEIRS}"),
        ({"cluster": THEIRS}, {"cluster": ""}, 0, "belongs to another cluster"),
        ({"cluster": "", "node": "b"}, {"cluster": ""}, 0, "belongs to node 'b'"),
        ({"cluster": ""}, {"cluster": ""}, 1, "records another history"),
    ],
)
def test_a_foreign_journal_stops_the_node_and_stays_as_it_is(tmp_path, written, opened, later_ns, words):
    snapshot = Life(tmp_path / "own", **opened).apply(1, 2).snapshot(2)
    foreign = Life(tmp_path / "foreign", **written).apply(1, 2, later_ns=later_ns)
    foreign.snapshot(2)
    foreign.apply(3).snapshot(3)
    files = {each: each.read_bytes() for each in (tmp_path / "foreign/journal").iterdir()}
    with pytest.raises(DataDirError, match=f"{words}.*move the directory away"):
        Life(tmp_path / "foreign", snapshot, **opened)
    assert {each: each.read_bytes() for each in (tmp_path / "foreign/journal").iterdir()} == files


@pytest.mark.parametrize(("level", "is_loss"), [(6, False), (7, True)])
def test_a_snapshot_may_be_of_a_version_without_a_journal_only_below_level_7(tmp_path, level, is_loss):
    follower = Life(tmp_path / "follower").apply(1, 2, level=level)
    follower.restore(*Life(tmp_path / "leader").apply(1, 2, 3, 4, level=level).snapshot(4))
    assert (follower.missing, follower.keeper.journal.view.has_loss) == ([(2, 4)], is_loss)


@pytest.mark.parametrize(("first_entry", "is_loss"), [(2, False), (0, True)])
def test_a_directory_without_a_mode_file_has_recorded_from_its_first_entry(tmp_path, first_entry, is_loss):
    snapshot = Life(tmp_path / "other").apply(1, 2).snapshot(2)
    (tmp_path / "journal").mkdir()
    (tmp_path / "journal/owner.json").write_text(f'{{"node_id": "a", "first_entry": {first_entry}}}')
    assert [Life(tmp_path, snapshot).keeper.journal.view.has_loss for _ in range(2)] == [is_loss] * 2


def test_a_copy_from_another_member_is_taken(tmp_path):
    snapshot = Life(tmp_path / "b", node="b").apply(1, 2).snapshot(2)
    shutil.copytree(tmp_path / "b", tmp_path / "a")
    assert Life(tmp_path / "a", snapshot).indexes == [1, 2]


def test_a_lost_owner_can_be_written_again_as_the_error_says(tmp_path):
    snapshot = Life(tmp_path).apply(1, 2).snapshot(2)
    (tmp_path / "journal/owner.json").unlink()
    with pytest.raises(DataDirError, match=r'write \{"node_id":"a"\} into it'):
        Life(tmp_path, snapshot)
    (tmp_path / "journal/owner.json").write_text('{"node_id":"a"}')
    assert Life(tmp_path, snapshot).indexes == [1, 2]


class FillingDisk(OsFileSystem):
    is_full = False

    def pwrite(self, handle, data, offset):
        if self.is_full:
            raise OSError(errno.ENOSPC, "No space left on device")
        return super().pwrite(handle, data, offset)


def test_a_failed_write_names_the_remedy_and_is_final(tmp_path):
    disk = FillingDisk()
    life = Life(tmp_path, fs=disk).apply(1)
    disk.is_full = True
    with pytest.raises(StorageError, match=r"journal: .*No space left on device; free disk space, then restart"):
        life.snapshot(1)
    disk.is_full = False
    with pytest.raises(StorageError, match="earlier failure"):
        life.snapshot(1)


def test_nothing_is_written_once_the_directory_is_released(tmp_path):
    life = Life(tmp_path).apply(1)
    life.keeper.close()
    with pytest.raises(StorageError, match="released"):
        life.snapshot(1)
    assert [each.name for each in (tmp_path / "journal").iterdir()] == ["owner.json"]


def test_a_snapshot_of_machine_level_0_tells_queries_that_orders_without_a_sequence_are_lacking(tmp_path):
    old = MatchingEngine(level=0)
    old.execute(instrument_batch(b"S"), 1)
    old.execute(ORDER, 2)
    upgraded = Life(tmp_path, (2, [*old.snapshot()])).apply(3)
    journal = Life(tmp_path, upgraded.snapshot(3)).keeper.journal
    *_, page = journal.search(queries.orders, ReportQuery(account=7, sequence=0), Paging(), 3)
    assert (page.rows, page.complete_since) == ([], 3)


@pytest.mark.parametrize("cluster", [OURS, ""])
@pytest.mark.parametrize("start", [1, 2])
@pytest.mark.parametrize("is_of_older_version", [False, True])
def test_a_node_starts_again_on_either_side_of_a_repair_of_time(tmp_path, cluster, start, is_of_older_version):
    """The power may go before the identity is written, or between the journal's mark and its snapshot."""
    life = Life(tmp_path, cluster=cluster)
    snapshots = [life.apply(1, later_ns=10**15, level=6).snapshot(1), life.apply(2, data=REPAIR).snapshot(2)]
    if is_of_older_version:
        owner = tmp_path / "journal/owner.json"
        owner.write_text(re.sub(r',"may_time_fall":\w+', "", owner.read_text()))
    assert Life(tmp_path, snapshots[start - 1], cluster=cluster).indexes == [1, 2][:start]


def test_a_node_starts_on_an_installed_snapshot_from_behind_a_repair_of_time(tmp_path):
    leader, follower = (Life(tmp_path / name, cluster="").apply(1, later_ns=10**15) for name in "lf")
    follower.snapshot(1)
    assert Life(tmp_path / "f", leader.apply(2, data=REPAIR).snapshot(2), cluster="").missing == [(1, 2)]


@pytest.mark.parametrize(("level", "later_ns", "data"), [(6, 10**15, NOTHING), (7, 0, ORDER)], ids=["time", "orders"])
def test_without_an_identity_a_journal_is_foreign_if_what_cannot_fall_has_fallen(tmp_path, level, later_ns, data):
    own, foreign = (Life(tmp_path / name, cluster="").apply(1, data=instrument_batch(b"S"), level=6) for name in "of")
    foreign.apply(2, later_ns=later_ns, data=data, level=level).snapshot(2)
    with pytest.raises(DataDirError, match="records another history"):
        Life(tmp_path / "f", own.apply(2, 3, level=level).snapshot(3), cluster="")
