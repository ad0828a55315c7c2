"""The outline of a node's applied history, and the file that keeps it."""

from __future__ import annotations

import pytest

from matchengine.replication.raft.types import Entry, Position
from matchengine.replication.replica.applied_terms import AppliedTerms
from matchengine.replication.storage.applied_file import MAX_POSITIONS, read_applied, write_applied
from matchengine.replication.storage.data_dir import DataDir

ENTRIES = [Entry(index, term) for index, term in enumerate([1, 2, 2, 2, 5, 5], 1)]
OUTLINE = ((1, 1), (2, 2), (5, 5), (5, 6))


@pytest.fixture
def data_dir(tmp_path):
    opened = DataDir.open(tmp_path, "a")
    yield opened
    opened.close()


@pytest.mark.parametrize("batch", [1, 2, 4, 6])
def test_it_has_the_start_of_each_term_and_the_last_entry(batch):
    terms = AppliedTerms()
    assert terms.positions == ()
    for start in range(0, len(ENTRIES), batch):
        terms.note_entries(ENTRIES[start : start + batch])
    assert terms.positions == OUTLINE


def test_the_replay_after_a_start_takes_nothing_back():
    terms = AppliedTerms([Position(*each) for each in OUTLINE])
    terms.note_entries(ENTRIES[:3])
    assert terms.positions == OUTLINE


def test_the_outline_of_a_history_that_an_older_version_has_given_up_is_dropped():
    terms = AppliedTerms([Position(*each) for each in OUTLINE])
    terms.note(Position(6, 4))
    assert terms.positions == ((6, 4), (6, 4))


def test_the_file_keeps_the_latest_terms_in_one_sector(data_dir):
    assert read_applied(data_dir) == ()
    terms = AppliedTerms()
    for number in range(1, 2 * MAX_POSITIONS):
        terms.note(Position(number, 10 * number))
        write_applied(data_dir, terms.positions)
        assert read_applied(data_dir) == terms.positions
    assert len(terms.positions) == MAX_POSITIONS
    assert (data_dir.path / "applied").stat().st_size <= 512


@pytest.mark.parametrize(
    "damage", [lambda data: b"", lambda data: data[:-1], lambda data: data[:20] + b"x" + data[21:]]
)
def test_a_damaged_file_counts_as_empty_and_is_written_again(data_dir, damage):
    write_applied(data_dir, [Position(2, 9)])
    path = data_dir.path / "applied"
    path.write_bytes(damage(path.read_bytes()))
    assert read_applied(data_dir) == ()
    write_applied(data_dir, [Position(2, 10)])
    assert read_applied(data_dir) == ((2, 10),)
