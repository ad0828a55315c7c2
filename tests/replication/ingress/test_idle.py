"""Idle time is measured by the leader's clock, from when it first saw a session's last entry."""

import pytest

from matchengine.replication.ingress.session_expiry import MAX_EXPIRED_AT_ONCE, IdleTracker
from matchengine.replication.sessions import LastEntry

A, B = LastEntry(7, 20), LastEntry(2**64 - 1, 21)


@pytest.fixture
def tracker() -> IdleTracker:
    return IdleTracker()


def test_a_session_is_idle_since_the_first_look_at_its_last_entry(tracker):
    for now in (100, 105, 110):
        tracker.observe([A, B], now)
    assert tracker.idle(10, 110) == []
    assert tracker.idle(10, 110.5) == [A, B]
    assert tracker.idle_times(110) == {7: 10, 2**64 - 1: 10}


def test_a_new_entry_begins_the_count_anew(tracker):
    tracker.observe([A, B], 100)
    newer = LastEntry(7, 30)
    tracker.observe([newer, B], 110)
    assert tracker.idle(5, 112) == [B]
    assert tracker.idle(5, 116) == [newer, B]


def test_a_session_that_has_ended_is_forgotten(tracker):
    tracker.observe([A, B], 100)
    tracker.observe([B], 110)
    tracker.observe([A, B], 120)
    assert tracker.idle(15, 121) == [B]


def test_a_new_leader_begins_to_count_anew(tracker):
    tracker.observe([A], 100)
    tracker.forget()
    assert tracker.idle(1, 200) == []
    tracker.observe([A], 200)
    assert tracker.idle(50, 201) == []


def test_one_entry_names_a_bounded_number(tracker):
    tracker.observe([LastEntry(number, 1) for number in range(1, MAX_EXPIRED_AT_ONCE + 10)], 0)
    assert len(tracker.idle(1, 2)) == MAX_EXPIRED_AT_ONCE
