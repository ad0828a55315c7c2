"""The search for the place where two logs agree: every row of its table, and that it always ends."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from matchengine.replication.raft.match_search import MatchSearch, SearchPhase

#: A hint that is behind every place, so that it never helps.
NO_HELP = 1000


def places(search: MatchSearch, prev: int, match: int, first_offered: int, *, last_log: int = NO_HELP) -> list[int]:
    """The places after which appends are sent, until the follower needs a snapshot."""
    tried = []
    while search.phase is not SearchPhase.EXHAUSTED and prev >= first_offered - 1:
        tried.append(prev)
        assert len(tried) < 500, "the search does not end"
        prev = search.refused(prev, last_log, match, first_offered) - 1
    return tried


def test_a_shorter_log_is_found_with_one_step() -> None:
    search = MatchSearch()
    assert search.refused(100, 40, 0, 1) == 41
    assert search.phase is SearchPhase.DOUBLING


def test_the_first_pass_doubles_its_steps_and_the_second_skips_no_place() -> None:
    """The places tried are those before the entries sent: the last one is the place before the oldest entry."""
    tried = places(MatchSearch(), 20, 0, 5)
    assert tried == [20, 19, 17, 13, 5, 4, *range(19, 3, -1)]


def test_what_is_known_to_match_is_where_a_search_ends() -> None:
    """A follower that refuses even that has lost entries; a snapshot replaces them."""
    search = MatchSearch()
    tried = places(search, 20, 12, 5)
    assert min(tried) == 12
    assert search.phase is SearchPhase.EXHAUSTED


@pytest.mark.parametrize("refusals", [1, 3, 10])
def test_a_new_search_begins_with_small_steps(refusals: int) -> None:
    search, prev = MatchSearch(), 60
    for _ in range(refusals):
        prev = search.refused(prev, NO_HELP, 0, 1) - 1
    search.finish()
    assert search.phase is SearchPhase.DOUBLING
    assert [search.refused(50, NO_HELP, 0, 1), search.refused(49, NO_HELP, 0, 1)] == [50, 48]


@given(st.data())
@pytest.mark.ci
def test_every_place_is_tried_before_a_snapshot_is_sent(data: st.DataObject) -> None:
    """From where the search begins down to what is known to match, or to the start of the log.

    That start is compacted away: a log that begins with entry 1 matches before it, so there a search always succeeds.
    """
    first_offered = data.draw(st.integers(2, 40))
    start = data.draw(st.integers(first_offered, 80))
    match = data.draw(st.just(0) | st.integers(first_offered, start))
    tried = places(MatchSearch(), start, match, first_offered)
    assert set(range(max(match, first_offered - 1), start + 1)) <= set(tried)
