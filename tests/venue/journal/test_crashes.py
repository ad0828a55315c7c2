"""Power is lost after each call of a journal's life, and each state that the disk may have then is opened."""

import random

import pytest
from crash_states import Crash
from crash_trace import RecordingFileSystem
from histories import PATH, between, content, extend, history, outside, search, time_at

from matchengine.replication.storage import files
from matchengine.venue.journal import block_files, catalog, queries
from matchengine.venue.journal.block_files import JournalDirectory
from matchengine.venue.journal.journal import Journal
from matchengine.venue.journal.pages import Paging, ReportQuery
from matchengine.venue.journal.segment import JournalSegment

BATCHES = history(3, 30)
END = BATCHES[-1].index
TABLE_BYTES = 9000


@pytest.fixture(autouse=True)
def _small_catalogs(monkeypatch):
    monkeypatch.setattr(catalog, "MEMBERS", 2)


def _extend(after, until):
    return lambda journal: extend(journal, BATCHES, after, until)


def _stand_at(index):
    return lambda journal: journal.stand_at(index, time_at(BATCHES, index))


STEPS = [
    *[_extend(after, after + 3) for after in range(0, 9, 3)],
    lambda journal: journal.add_checkpoint(9, time_at(BATCHES, 9), [b"state"]),
    _extend(9, 14),
    lambda journal: journal.tidy(0),
    _stand_at(18),
    _extend(18, 26),
    lambda journal: journal.fill(14, 18, between(BATCHES, 14, 18)),
    _stand_at(22),
    lambda journal: journal.drop(9, time_at(BATCHES, 9)),
    _extend(22, END),
    lambda journal: journal.tidy(0),
]


def promised(journal):
    """The entries and checkpoints that a journal has on disk, and the index up to which it has dropped them."""
    view = journal.view
    entries = {index for each in view.segments for index in range(each.summary.after + 1, each.summary.until + 1)}
    return entries, {each.entry for each in view.checkpoints}, view.dropped


def judge(state, before, after):
    """What was there before a step and behind it is there, nothing is damaged, and the journal can go on."""
    fs, told = state.load(), []
    journal = Journal.open(fs, PATH, table_bytes=TABLE_BYTES, on_damage=told.append)
    entries, checkpoints, dropped = promised(journal)
    assert before[0] & after[0] <= entries <= before[0] | after[0], "entries are lost"
    assert before[1] & after[1] <= checkpoints, "a checkpoint is lost"
    assert dropped in (before[2], after[2]), "the start is lost"
    assert dropped == after[2] or before[0] - set(range(after[2] + 1, END + 1)) <= entries, (
        "dropped entries seem missing"
    )
    assert all([*journal.read_checkpoint(index)] == [b"state"] for index in checkpoints)
    extend(journal, BATCHES, journal.view.durable, END)
    found, lacking = content(journal, END, 10**6)
    assert found == outside(BATCHES, lacking)
    rows = search(journal, queries.reports, ReportQuery(account=None), Paging(newest=True), END).rows
    own = search(journal, queries.reports, ReportQuery(account=1), Paging(newest=True), END).rows
    assert own == [row for row in rows if row[12] == 1]
    assert not told, "a file is damaged"


def explore(states):
    """The number of states that were opened."""
    fs, chance, seen = RecordingFileSystem(), random.Random(1), set()
    journal = Journal.open(fs, PATH, table_bytes=TABLE_BYTES)
    crash = Crash(fs.calls)
    for step in STEPS:
        before, first = promised(journal), len(fs.calls)
        step(journal)
        after = promised(journal)
        for number, call in enumerate(fs.calls[first:], first + 1):
            crash.add(call)
            bounds = (after if number == len(fs.calls) else before, after)
            for state in crash.states(states, chance):
                # Unfinished files are removed unread.
                key = (tuple(each for each in state.files if each[0].suffix != ".tmp"), repr(bounds))
                if key not in seen:
                    seen.add(key)
                    judge(state, *bounds)
    assert journal.view.catalogs
    return len(seen)


def test_a_loss_of_power_at_any_call_loses_nothing_that_was_durable(monkeypatch):
    merges, merge = [], JournalSegment.merge
    monkeypatch.setattr(JournalSegment, "merge", lambda *arguments: merges.append(1) or merge(*arguments))
    assert explore(64) > 40
    assert merges


def _no_sync_of_the_file(patch):
    patch.setattr(RecordingFileSystem, "fsync", lambda _fs, _handle: None)


def _no_sync_of_the_name(patch):
    patch.setattr(block_files, "publish", lambda fs, temporary, path: fs.rename(temporary, path))


def _written_under_its_name(patch):
    patch.setattr(block_files, "temporary_path", lambda path: path)
    patch.setattr(block_files, "publish", lambda fs, _temporary, path: fs.fsync_dir(path.parent))


def _removed_before_the_merged_one_is_durable(patch):
    merge = JournalSegment.merge

    def early(directory, segments):
        with pytest.MonkeyPatch.context() as inner:
            _no_sync_of_the_name(inner)
            return merge(directory, segments)

    patch.setattr(JournalSegment, "merge", early)


def _removed_before_the_new_start_is_durable(patch):
    write = JournalDirectory.write

    def early(directory, name, blocks):
        with pytest.MonkeyPatch.context() as inner:
            if name == "dropped":
                _no_sync_of_the_name(inner)
            return write(directory, name, blocks)

    patch.setattr(JournalDirectory, "write", early)


def _no_sync_of_a_removal(patch):
    patch.setattr(JournalDirectory, "remove", lambda self, names: [self.fs.unlink(self.path / name) for name in names])


def _no_sync_of_the_directory_itself(patch):
    patch.setattr(
        files,
        "make_directory",
        lambda fs, path: [fs.mkdir(each) for each in (path.parent, path) if not fs.exists(each)],
    )


@pytest.mark.parametrize(
    ("plant", "complaint"),
    [
        (_no_sync_of_the_file, "is damaged|are lost"),
        (_no_sync_of_the_name, "entries are lost"),
        (_written_under_its_name, "is damaged"),
        (_removed_before_the_merged_one_is_durable, "entries are lost"),
        (_removed_before_the_new_start_is_durable, "seem missing"),
        (_no_sync_of_a_removal, "entries are lost"),
        (_no_sync_of_the_directory_itself, "entries are lost"),
    ],
)
def test_a_planted_bug_is_found(monkeypatch, plant, complaint):
    plant(monkeypatch)
    with pytest.raises(AssertionError, match=complaint):
        explore(16)
