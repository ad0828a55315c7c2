"""Regular looks come together, and none comes later for that."""

import pytest

from matchengine.replication.admission.looks import pause_s


@pytest.mark.parametrize(
    ("longest_s", "now_s", "end_s"),
    [(1.0, 7.01, 8.0), (0.5, 7.6, 8.0), (0.25, 7.99, 8.0), (0.25, 7.75, 8.0), (0.3, 7.8, 8.0), (0.02, 7.99, 8.01)],
)
def test_a_long_pause_ends_at_the_last_quarter_of_a_second_within_it(longest_s, now_s, end_s):
    assert now_s + pause_s(longest_s, now_s) == pytest.approx(end_s)
