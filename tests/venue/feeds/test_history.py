"""What a node says about the time from which on it remembers everything."""

from __future__ import annotations

from matchengine.venue.feeds.history import AppliedBatch, History


def batch(time):
    return AppliedBatch(1, time, (), (bytes(100),), ())


def test_a_new_exchange_remembers_everything():
    history = History()
    assert history.since == 1
    history.add(batch(5_000))
    assert history.since == 1


def test_what_is_dropped_is_no_longer_known():
    history = History(most_bytes=1_100)
    for time in (5_000, 6_000, 7_000):
        history.add(batch(time))
    assert (history.since, history[history.begin].time) == (5_000, 6_000)


def test_batches_without_content_are_limited_as_well():
    """To the number that docs/feeds.md names."""
    history = History(most_bytes=2**20)
    for time in range(5_000):
        history.add(AppliedBatch(1, time, (), (), ()))
    assert history.end - history.begin == 2_621


def test_a_snapshot_says_nothing_about_the_time_before_it():
    history = History()
    history.add(batch(5_000))
    history.restored(9_000)
    assert history.since == 9_000
