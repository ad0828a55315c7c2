"""Which time is the cluster's."""

import itertools

import pytest

from matchengine.replication.replica.clock_comparison import ClockReading, compare_clocks, is_wrong

SECOND, DAY = 10**9, 86_400 * 10**9
#: A voter that answers and cannot tell its time, and one that does not answer.
OLD, DEAD = "old", "dead"


def seen_by(own, clocks, voters=None, log=-60 * SECOND):
    """The comparison of one node; clocks and the log are given by their distance from the right time."""
    answers = {
        name: None if clock == OLD else ClockReading(clock, 0, 0)
        for name, clock in clocks.items()
        if name != own and clock != DEAD
    }
    return compare_clocks(own, clocks[own], tuple(voters or clocks), answers, log)


def may_stamp(clocks, **more):
    found = {own: seen_by(own, clocks, **more) for own, clock in clocks.items() if clock not in (OLD, DEAD)}
    return "".join(own for own, each in found.items() if each and not is_wrong(clocks[own] - each.base_ns))


@pytest.mark.parametrize(
    ("clocks", "expected"),
    [
        ((DAY,), "a"),
        ((0, 0, DAY), "ab"),
        ((0, 0, -DAY), "ab"),
        ((0, 0, SECOND), "abc"),
        ((0, 0, SECOND + 1), "ab"),
        ((-DAY, 0, DAY), "b"),
        ((0, 0, 0, DAY, DAY), "abc"),
        ((0, DAY), "a"),
        ((0, -DAY), "a"),
        ((0, 0, DAY, DAY), "ab"),
        ((0, DEAD, DAY), "a"),
        ((0, OLD, DAY), "a"),
        ((0, OLD, OLD), "a"),
        ((0, OLD, DEAD), "a"),
        ((DAY, DEAD, DEAD), ""),
    ],
)
def test_who_may_stamp(clocks, expected):
    assert may_stamp(dict(zip("abcde", clocks, strict=False))) == expected


def test_of_two_clocks_the_one_ahead_loses_however_old_the_log_is():
    for log in (0, -SECOND, -1000 * DAY):
        assert may_stamp({"a": 0, "b": 2 * SECOND}, log=log) == "a"


@pytest.mark.parametrize(
    ("b", "c", "expected"), [(0, DEAD, True), (DAY, DAY, True), (DAY, DEAD, False), (OLD, OLD, False)]
)
def test_only_clocks_that_agree_are_a_majority(b, c, expected):
    assert seen_by("a", {"a": 0, "b": b, "c": c}).has_majority is expected


def test_members_without_a_vote_are_judged_and_do_not_count():
    assert may_stamp({"a": DAY, "b": 0, "c": 0}, voters="a") == "a"


def test_a_majority_that_answers_always_has_a_voter_that_may_stamp_and_knows_it():
    for values in itertools.product((-DAY, 0, SECOND, 2 * SECOND, DAY, OLD, DEAD), repeat=4):
        clocks = dict(zip("abcd", values, strict=True))
        if values.count(DEAD) < 2 and clocks["a"] not in (OLD, DEAD):
            right = may_stamp(clocks)
            assert right
            assert "".join(seen_by("a", clocks).right_voters) == right.replace("a", "")


@pytest.mark.parametrize(("own", "base"), [(-9, -5), (-5, -5), (0, 0), (3, 3), (9, 3)])
def test_the_time_that_an_answer_took_counts_for_the_clock(own, base):
    assert ClockReading(13 * SECOND, 10 * SECOND, 18 * SECOND).base_near(own * SECOND) == base * SECOND
