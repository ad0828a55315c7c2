"""The outline of a node's applied history, and the file that keeps it."""

from itertools import pairwise

import msgspec
import pytest

from matchengine.replication.contracts.storage import MAX_OUTLINE, AppliedEntry
from matchengine.replication.raft.types import Entry, EntryType, Position
from matchengine.replication.replica.applied_terms import AppliedTerms
from matchengine.replication.storage.applied_file import read_applied, write_applied
from matchengine.replication.storage.data_dir import DataDir


def history(*terms, clock=100):
    """The first entry of each term is no command."""
    kinds = [EntryType.NOOP if term != before else EntryType.COMMAND for before, term in pairwise([0, *terms])]
    return [Entry(at + 1, terms[at], kind, appended_at=clock + at + 1) for at, kind in enumerate(kinds)]


def applied(entries):
    terms = AppliedTerms()
    terms.note_entries(entries)
    return terms


ENTRIES = history(1, 2, 2, 2, 5, 5)
OUTLINE = tuple(
    AppliedEntry(*each) for each in [(1, 1), (1, 1), (2, 2), (2, 3, 103), (2, 4), (5, 5), (5, 6, 106), (5, 6)]
)


@pytest.fixture
def data_dir(tmp_path):
    opened = DataDir.open(tmp_path, "a")
    yield opened
    opened.close()


@pytest.mark.parametrize("batch", [1, 2, 4, 6])
def test_it_has_the_first_entry_the_first_command_and_the_last_entry_of_each_term(batch):
    terms = AppliedTerms()
    assert terms.outline == ()
    for start in range(0, len(ENTRIES), batch):
        terms.note_entries(ENTRIES[start : start + batch])
    assert terms.outline == OUTLINE


def test_the_replay_after_a_start_takes_nothing_back():
    terms = AppliedTerms(OUTLINE)
    terms.note_entries(ENTRIES[:3])
    assert terms.outline == OUTLINE


def test_the_outline_of_a_history_that_an_older_version_has_given_up_is_dropped():
    terms = AppliedTerms(OUTLINE)
    terms.note(Position(6, 4))
    assert terms.outline == (AppliedEntry(6, 4), AppliedEntry(6, 4))


@pytest.mark.parametrize("own", range(1, len(ENTRIES) + 1))
@pytest.mark.parametrize("first", range(len(ENTRIES)))
def test_parts_of_one_history_never_differ(own, first):
    one, other = applied(ENTRIES[:own]), applied(ENTRIES[first:])
    assert one.difference(other.outline) == other.difference(one.outline) == ""


def test_a_command_that_an_old_peer_has_passed_on_without_its_stamp_is_no_difference():
    unstamped = applied([msgspec.structs.replace(entry, appended_at=0) for entry in ENTRIES])
    assert unstamped.difference(OUTLINE) == applied(ENTRIES).difference(unstamped.outline) == ""


@pytest.mark.parametrize(
    ("other", "words"),
    [
        (history(1, 2, 2, 6, 6, 6, 6), "has entry 4 with term 6"),
        (history(1, 2, 2, clock=200), "has had two leaders"),
        (history(1, 2, 2, 2, 4, 4, 4, 5, 5), "has entry 5 with term 4"),
        (history(1, 2, 2, 2, 2, 2, 2, 5), "has entry 7 with term 2"),
    ],
)
def test_another_history_differs_by_its_terms_or_by_its_stamps(other, words):
    assert words in applied(ENTRIES).difference(applied(other).outline)


def test_the_file_keeps_the_latest_terms(data_dir):
    assert read_applied(data_dir) == ()
    terms = AppliedTerms()
    for number in range(1, 2 * MAX_OUTLINE):
        terms.note(Position(number, 10 * number), 2**62)
        write_applied(data_dir, terms.outline)
        assert read_applied(data_dir) == terms.outline
    assert len(terms.outline) == MAX_OUTLINE


@pytest.mark.parametrize("damage", [lambda _: b"", lambda data: data[:-1], lambda data: data[:20] + b"x" + data[21:]])
def test_a_damaged_file_counts_as_empty_and_is_written_again(data_dir, damage):
    write_applied(data_dir, OUTLINE[:1])
    path = data_dir.path / "applied"
    path.write_bytes(damage(path.read_bytes()))
    assert read_applied(data_dir) == ()
    write_applied(data_dir, OUTLINE)
    assert read_applied(data_dir) == OUTLINE
