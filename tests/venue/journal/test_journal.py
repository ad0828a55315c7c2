"""The life of a journal: restarts, snapshots, damage, repair, retention and memory."""

import errno
import random
import sys
from concurrent.futures import ThreadPoolExecutor

import msgspec
import pytest
from histories import PATH, SECOND, between, content, extend, history, outside, reports_of, search, time_at, written

from matchengine.replication.storage.files import OsFileSystem
from matchengine.testing.simulated_files import SimulatedFileSystem, no_fault
from matchengine.venue.journal import block_files, catalog, cursors, plain_loops, queries, table
from matchengine.venue.journal import journal as journal_module
from matchengine.venue.journal.block_files import DamageError
from matchengine.venue.journal.journal import Journal
from matchengine.venue.journal.pages import Paging, ReportQuery
from matchengine.venue.journal.records import BOOKS, ExecutedBatch, pack_marks
from matchengine.venue.journal.retention import Retention
from matchengine.venue.journal_status import status_message
from tiers import nightly

BATCHES = [*history(0)]
END = BATCHES[-1].index
ENDS = [30, 60, 90, END]
SECOND_SEGMENT = PATH / f"{30:020}-{60:020}.segment"


@pytest.fixture
def fs():
    return SimulatedFileSystem()


@pytest.fixture(autouse=True)
def _small_catalogs(monkeypatch):
    monkeypatch.setattr(catalog, "MEMBERS", 3)


def names(fs, suffix):
    return [path for path, _ in fs.files() if path.name.endswith(suffix)]


def completeness(journal):
    status = status_message(journal, 0)
    return status.complete_after, status.complete_since


def missing(journal):
    return [(gap.after, gap.until) for gap in journal.view.missing]


def of_account(journal, account=1):
    return search(journal, queries.reports, ReportQuery(account=account), Paging(newest=True), END)


def test_a_restart_finds_what_was_written_and_not_what_was_only_appended(fs):
    journal = written(fs, BATCHES, [30, 60])
    for batch in between(BATCHES, 60, END):
        journal.append(batch)
    assert content(journal, END) == (BATCHES, [])
    again = Journal.open(fs, PATH)
    assert (completeness(again), missing(again), again.view.durable) == ((0, 0), [], 60)
    assert again.view.disk_bytes == sum(size for _, size in fs.files())
    assert content(again, 60) == (between(BATCHES, 0, 60), [])


def test_appending_and_sealing_do_not_touch_the_disk_and_cut_no_entry(fs):
    journal = Journal.open(fs, PATH, table_bytes=3000)
    fs.fault = lambda operation, _path: pytest.fail(operation)
    for batch in BATCHES:
        journal.append(batch)
    fs.fault = no_fault
    assert journal.unwritten_bytes > 0
    journal.seal()
    journal.write()
    assert journal.unwritten_bytes == 0
    assert len(names(fs, ".segment")) > 20
    assert content(Journal.open(fs, PATH), END) == (BATCHES, [])


@pytest.mark.parametrize("index", [0, 30, 47, END])
def test_an_earlier_snapshot_discards_what_the_log_brings_again(fs, index):
    journal = written(fs, BATCHES, ENDS, table_bytes=1)
    journal.add_checkpoint(60, 5, [b"state"])
    journal.tidy(0)
    journal.stand_at(index, time_at(BATCHES, index))
    other = [batch for batch in history(1) if batch.index > index]
    until = max(END, other[-1].index) if other else END
    extend(journal, other, index, until)
    for each in (journal, Journal.open(fs, PATH)):
        assert content(each, until) == (between(BATCHES, 0, index) + other, [])
        assert len(each.view.checkpoints) == (index >= 60)


@pytest.mark.parametrize("first", [0, 30])
def test_an_entry_that_a_snapshot_interrupts_between_its_batches_is_missing(fs, first):
    done = next(place for place in range(1, len(BATCHES)) if BATCHES[place - 1].index == BATCHES[place].index > 30)
    index, journal = BATCHES[done].index, written(fs, BATCHES, [first])
    for batch in between(BATCHES[:done], first, index):
        journal.append(batch)
    journal.stand_at(END, time_at(BATCHES, END))
    assert content(journal, END) == (between(BATCHES, 0, index - 1), [(index - 1, END)])
    assert Journal.open(fs, PATH).view.durable == index - 1


def test_a_long_step_is_passed_once(monkeypatch):
    class CountedRun(list):
        looks = 0

        def __getitem__(self, place):
            self.looks += 1
            return super().__getitem__(place)

    monkeypatch.setattr(table, "loops", plain_loops)
    monkeypatch.setattr(table, "_PIECE", 10)
    journal, updates = Journal(), (b"A\1\0\0\1" + bytes(35)) * 1000
    journal.append(ExecutedBatch(1, 1, level=7, updates=(updates,), marks=pack_marks([(1, 0, 1000)], 1, 1)))
    runs = journal.view.tables[0].columns[BOOKS]._runs
    runs[1] = CountedRun(runs[1])
    assert [step.records for step in cursors.steps_after(journal.view, 1, 0, 100)] == [updates]
    assert runs[1].looks < 5000


def test_a_later_snapshot_leaves_a_range_missing_that_is_filled_in_parts(fs):
    journal = written(fs, BATCHES, [30])
    journal.stand_at(90, time_at(BATCHES, 90))
    extend(journal, BATCHES, 90, END)
    assert completeness(journal) == (90, time_at(BATCHES, 90) + 1)
    journal.fill(60, 90, between(BATCHES, 60, 90), time_at(BATCHES, 60))
    assert missing(Journal.open(fs, PATH)) == missing(journal) == [(30, 60)]
    assert of_account(journal).complete_since == time_at(BATCHES, 60) + 1
    journal.fill(30, 70, between(BATCHES, 30, 70))
    assert missing(journal) == [(30, 60)]
    journal.fill(30, 60, between(BATCHES, 30, 60))
    assert content(journal, END) == (BATCHES, [])
    assert of_account(journal) == of_account(written(SimulatedFileSystem(), BATCHES, [END]))


@pytest.mark.parametrize(
    "batches",
    [
        [ExecutedBatch(31, 1, reports=(bytes(136),))],
        [ExecutedBatch(31, 1, updates=(bytes(39),))],
        [ExecutedBatch(30, 1)],
        [ExecutedBatch(61, 1)],
        [ExecutedBatch(40, 1), ExecutedBatch(39, 1)],
    ],
)
def test_wrong_batches_of_a_peer_are_refused(fs, batches):
    journal = written(fs, BATCHES, [30])
    journal.stand_at(60, time_at(BATCHES, 60))
    with pytest.raises(ValueError, match=r"not whole records|is not the next one"):
        journal.fill(30, 60, batches)
    assert missing(journal) == [(30, 60)]


def _of_another_journal(fs):
    other = SimulatedFileSystem()
    written(other, history(1), ENDS)
    fs.poke(SECOND_SEGMENT, other.peek(SECOND_SEGMENT))


def _newer(fs):
    data = fs.peek(SECOND_SEGMENT)
    fs.poke(SECOND_SEGMENT, data[:-12] + (block_files.VERSION + 1).to_bytes(4, "little") + data[-8:])


HARMS = {
    "No such file": lambda fs: fs.remove(SECOND_SEGMENT),
    "has no 20 bytes": lambda fs: fs.poke(SECOND_SEGMENT, b""),
    "does not end as": lambda fs: fs.poke(SECOND_SEGMENT, fs.peek(SECOND_SEGMENT)[:-1]),
    "checksum": lambda fs: fs.poke(SECOND_SEGMENT, fs.peek(names(fs, ".segment")[0])),
    "another journal": _of_another_journal,
    "format version 2": _newer,
}


@pytest.mark.parametrize("is_restarted", [False, True])
@pytest.mark.parametrize("has_catalog", [False, True])
@pytest.mark.parametrize("text", HARMS)
def test_a_harmed_segment_is_missing_until_it_is_filled(fs, text, has_catalog, is_restarted):
    told = []
    written(fs, BATCHES, ENDS)
    journal = Journal.open(fs, PATH, on_damage=told.append, table_bytes=1)
    if has_catalog:
        journal.tidy(0)
    HARMS[text](fs)
    if is_restarted:
        journal = Journal.open(fs, PATH, on_damage=told.append)
    assert content(journal, END) == (outside(BATCHES, [(30, 60)]), [(30, 60)])
    assert [text in each for each in told] == ([] if is_restarted and text == "No such file" else [True])
    assert len(names(fs, ".damaged")) == (text != "No such file")
    journal.fill(30, 60, between(BATCHES, 30, 60))
    assert content(Journal.open(fs, PATH), END) == (BATCHES, [])
    journal.drop(60, time_at(BATCHES, 60))
    assert not names(fs, ".damaged")


@pytest.mark.parametrize("count", [40, *nightly([400])])
def test_no_flipped_bit_makes_a_wrong_answer_or_escapes_the_scrub(fs, count):
    written(fs, BATCHES, [10, *ENDS]).drop(10, time_at(BATCHES, 10))
    journal = Journal.open(fs, PATH, table_bytes=1)
    journal.add_checkpoint(30, time_at(BATCHES, 30), [b"state"])
    journal.tidy(0)
    chance, right = random.Random(count), of_account(journal).rows
    for _ in range(count):
        copy, told = fs.copy(), []
        path, size = chance.choice(fs.files())
        copy.rot(path, chance.choice((chance.randrange(size), size - chance.randint(1, 20))), chance.randrange(8))
        journal = Journal.open(copy, PATH, on_damage=told.append)
        journal.stand_at(END, time_at(BATCHES, END))
        page = of_account(journal)
        assert page.complete_since
        assert page.rows == right or (missing(journal) and set(page.rows) < set(right))
        for _ in fs.files():
            journal.scrub()
        assert [str(path) in text for text in told] == [True]
        found, lacking = content(journal, END)
        assert found == outside(BATCHES, lacking)
        assert len(lacking) == 1 + (path.suffix == ".segment")


@pytest.mark.parametrize("harm", [SimulatedFileSystem.remove, lambda fs, path: fs.poke(path, b"other")])
def test_a_lost_catalog_changes_no_answer_and_is_made_again(fs, harm):
    right = of_account(written(fs, BATCHES, ENDS))
    journal = Journal.open(fs, PATH, table_bytes=1)
    journal.tidy(0)
    (path,) = names(fs, ".catalog")
    before = fs.peek(path)
    harm(fs, path)
    assert of_account(journal) == right
    journal.tidy(0)
    assert fs.peek(path) == before


def test_a_start_and_a_search_do_not_open_the_segments_of_a_catalog(fs, monkeypatch):
    monkeypatch.setattr(catalog, "MEMBERS", 32)
    written(fs, BATCHES, range(1, 129), table_bytes=1).tidy(0)
    opened, really_open = [], fs.open
    monkeypatch.setattr(fs, "open", lambda path: opened.append(path) or really_open(path))
    journal = Journal.open(fs, PATH)
    assert len(opened) <= 4 + 9
    opened.clear()
    assert not journal.read(queries.last_report, ReportQuery(account=1, cl_ord_id=999), END).rows
    assert {path.suffix for path in opened} == {".catalog"}


@pytest.mark.parametrize("has_catalogs", [False, True])
@pytest.mark.parametrize("newest", [False, True])
def test_a_page_opens_no_file_beyond_its_last_row(fs, monkeypatch, has_catalogs, newest):
    journal = written(fs, BATCHES, range(10, 121, 10), table_bytes=1)
    if has_catalogs:
        journal.tidy(0)
    opened, really_open = [], fs.open
    monkeypatch.setattr(fs, "open", lambda path: opened.append(path) or really_open(path))
    assert search(journal, queries.reports, ReportQuery(account=1), Paging(1, newest=newest), END).rows
    starts = {int(path.name[:20]) for path in opened}
    assert min(starts) >= 90 if newest else max(starts) < 30


def test_a_lack_of_descriptors_is_no_damage(fs, monkeypatch):
    journal = written(fs, BATCHES, ENDS)

    def refuse(_path):
        raise OSError(errno.EMFILE, "too many open files")

    with monkeypatch.context() as patch:
        patch.setattr(fs, "open", refuse)
        with pytest.raises(OSError, match="too many"):
            of_account(journal)
    assert content(journal, END) == (BATCHES, [])


@pytest.mark.parametrize("operation", ["create", "pwrite", "fsync", "rename", "fsync_dir"])
def test_a_failed_write_loses_nothing_and_can_be_repeated(fs, operation):
    journal = written(fs, BATCHES, [30])

    def fail(called, _path):
        if called == operation:
            raise OSError(errno.ENOSPC, "full")

    fs.fault = fail
    with pytest.raises(OSError, match="full"):
        extend(journal, BATCHES, 30, END)
    assert journal.view.durable == 30
    assert content(journal, END) == (BATCHES, [])
    fs.fault = no_fault
    journal.write()
    assert content(Journal.open(fs, PATH), END) == (BATCHES, [])


def test_small_segments_are_merged_but_not_across_a_checkpoint(fs):
    journal = written(fs, BATCHES, [*range(2, END, 2), END], table_bytes=40_000)
    journal.add_checkpoint(50, time_at(BATCHES, 50), [b"state"])
    right = of_account(journal)
    journal.tidy(0)
    assert len(names(fs, ".segment")) == len(journal.view.segments) < 20
    assert 50 in [each.summary.until for each in journal.view.segments]
    assert of_account(journal) == right
    assert content(Journal.open(fs, PATH), END) == (BATCHES, [])


def live(journal, batches):
    """Take a snapshot after every third entry, as a node does; yields each one's index and time."""
    for index in range(3, batches[-1].index, 3):
        extend(journal, batches, index - 3, index)
        time = time_at(batches, index)
        if journal.wants_checkpoint(time):
            journal.add_checkpoint(index, time, [b"state", b"", b"%d" % index])
        journal.tidy(time)
        yield index, time


def test_the_size_is_never_exceeded_and_what_is_kept_begins_at_a_checkpoint(fs):
    batches, journal = history(2, 300), Journal.open(fs, PATH, retention=Retention(max_bytes=120_000))
    for index, _ in live(journal, batches):
        size, dropped = sum(size for _, size in fs.files()), journal.view.dropped
        assert size <= 120_000 + 100
        assert not dropped or size > 60_000
        assert not dropped or b"".join(journal.read_checkpoint(dropped)) == b"state%d" % dropped
        assert content(journal, index)[0] == between(batches, dropped, index)
    assert dropped
    assert status_message(Journal.open(fs, PATH, retention=journal.retention), 0) == status_message(journal, 0)
    assert (*completeness(journal), missing(journal)) == (dropped, time_at(batches, dropped) + 1, [])


def test_entries_stay_for_their_age_and_little_longer(fs):
    batches, journal = history(2, 300), Journal.open(fs, PATH, retention=Retention(max_age_ns=24 * SECOND))
    ages = [time - journal.view.dropped_time for _, time in live(journal, batches) if journal.view.dropped]
    assert 24 * SECOND < min(ages) <= max(ages) < 40 * SECOND
    assert len(journal.view.checkpoints) <= 12


def test_the_size_holds_without_checkpoints_and_takes_missing_ranges_with_it(fs):
    journal = written(fs, BATCHES, [30], retention=Retention(max_bytes=20_000))
    journal.stand_at(60, time_at(BATCHES, 60))
    extend(journal, BATCHES, 60, END)
    journal.tidy(0)
    assert 0 < journal.view.disk_bytes <= 20_000
    assert journal.view.dropped > 60
    assert not missing(journal)


def test_the_record_is_complete_only_since_the_last_batch_that_was_dropped(fs):
    journal = written(fs, BATCHES, ENDS)
    journal.drop(60, time_at(BATCHES, 30))
    assert status_message(journal, 0).complete_since == time_at(BATCHES, 60) + 1


def test_a_damaged_checkpoint_is_refused_and_a_new_one_is_wanted(fs):
    journal = written(fs, BATCHES, ENDS)
    journal.add_checkpoint(30, 5, [b"a" * 99])
    journal.drop(30, 5)
    assert not journal.wants_checkpoint(6)
    fs.rot(names(fs, ".checkpoint")[0], 3, 0)
    with pytest.raises(DamageError, match="block 1 does not match its checksum"):
        [*journal.read_checkpoint(30)]
    assert journal.wants_checkpoint(6)
    assert (journal.view.damaged_checkpoints, journal.view.without_checkpoint) == ({30}, ((30, END),))
    journal.add_checkpoint(30, 5, [b"a"])
    assert not journal.view.wanted


def test_memory_is_bounded_with_and_without_a_disk(fs, monkeypatch):
    monkeypatch.setattr(journal_module, "TABLE_BYTES", 8000)
    in_memory, on_disk = Journal(64_000), Journal.open(fs, PATH, memory_bytes=30_000, table_bytes=8000)
    waits = 0
    for batch in BATCHES:
        for journal in (in_memory, on_disk):
            journal.append(batch)
        if on_disk.is_overfull:
            waits += 1
            on_disk.write()
        assert sum(each.memory_bytes for each in in_memory.view.tables) < 70_000
        assert sum(each.memory_bytes for each in on_disk.view.tables) < 80_000
    assert waits
    assert content(on_disk, END) == (BATCHES, [])
    dropped, _ = completeness(in_memory)
    assert content(in_memory, END) == (between(BATCHES, dropped, END), [(0, dropped)])


def test_an_exchange_time_that_is_set_back_hides_nothing(fs):
    def earlier(report):
        return msgspec.structs.replace(report, exchange_time=report.exchange_time - 25 * SECOND).pack()

    batches = between(BATCHES, 0, 60) + [
        ExecutedBatch(
            batch.index, batch.time - 25 * SECOND, level=7, reports=(b"".join(map(earlier, reports_of([batch]))),)
        )
        for batch in between(BATCHES, 60, END)
    ]
    first, last = time_at(BATCHES, 10), time_at(BATCHES, 30)
    query = ReportQuery(account=1, from_time=first, to_time=last)
    found = search(written(fs, batches, [45, 90, END]), queries.reports, query, Paging(), END)
    reports = [each for each in reports_of(batches) if each.account == 1 and each.sequence]
    expected = [each for each in reports if first <= each.exchange_time < last]
    assert expected[0].index < 60 < expected[-1].index
    assert found.rows == [each.pack() for each in expected]


@pytest.mark.ci
def test_readers_on_other_threads_miss_nothing_while_files_come_and_go(tmp_path):
    journal, batches = Journal.open(OsFileSystem(), tmp_path, memory_bytes=0, table_bytes=20_000), history(2, 300)
    expected = [report.pack() for report in reports_of(batches) if report.account == 1 and report.sequence]

    def follow():
        while not writing.done():
            step = journal.read(cursors.reports_after, 1, 0, 10**9)
            assert (step.previous, step.records) == (0, b"".join(expected[: step.sequence]))

    interval = sys.getswitchinterval()
    sys.setswitchinterval(1e-5)
    try:
        with ThreadPoolExecutor() as pool:
            writing = pool.submit(lambda: [*live(journal, batches)])
            pool.submit(follow).result()
            writing.result()
    finally:
        sys.setswitchinterval(interval)
    assert not missing(journal)
