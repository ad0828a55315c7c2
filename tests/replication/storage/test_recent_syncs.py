"""The median of the syncs follows time, and not their number."""

import pytest

from matchengine.replication.storage.recent_syncs import RecentSyncs

MS = 10**6


@pytest.mark.parametrize(
    ("history", "median_ms"),
    [
        ([], 0),
        ([(2000, 0, 1), (18, 0, 300)], 300),
        ([(100, 0, 300), (30, 0, 1), (10, 600, 1)], 1),
        ([(2000, 0, 1), (3, 0, 300)], 1),
        ([(10, 0, 1), (2, 60_000, 300)], 1),
        ([(10, 0, 1), (3, 60_000, 300)], 300),
    ],
    ids=["none", "became slow", "recovered", "a short stall", "quiet with outliers", "quiet and slow"],
)
def test_the_median(history, median_ms):
    """A history has the number of syncs, the pause before each, and its duration."""
    syncs = RecentSyncs()
    now_ns = 0
    for count, pause_ms, took_ms in history:
        for _ in range(count):
            started_ns = now_ns + pause_ms * MS
            now_ns = started_ns + took_ms * MS
            syncs.add(started_ns, now_ns)
    assert syncs.median_ns() == median_ms * MS
