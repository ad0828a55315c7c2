"""When a window ends, by the sender's two clocks and by the leader's."""

from types import SimpleNamespace

import pytest

from matchengine.replication.sessions.request_table import NO_DEADLINE
from matchengine.venue.client import windows
from matchengine.venue.client.windows import LeaderClock, Window

NOW = Window(100, 7000)
PAST = 1


@pytest.fixture(autouse=True)
def _standing_clocks(monkeypatch):
    monkeypatch.setattr(windows, "time", SimpleNamespace(monotonic_ns=lambda: 100, time_ns=lambda: 7000))


def clock_after(*responses):
    clock = LeaderClock()
    for sent_ns, leader_ns, received_ns in responses:
        clock.observe(sent_ns, leader_ns, received_ns)
    return clock


def test_a_window_has_its_length_by_both_clocks():
    assert Window.from_now(30) == Window.from_now().extended(30) == Window(130, 7030)


@pytest.mark.parametrize("left_ns", [-1, 0, 1, 500])
def test_the_clock_that_leaves_less_time_counts(left_ns):
    for window in (Window(100 + left_ns, 9000), Window(9000, 7000 + left_ns)):
        assert window.left_ns(NOW) == left_ns
        assert window.has_ended() == (left_ns <= 0)


def test_a_shared_window_ends_with_the_first():
    assert Window.shared([Window(1, 9), Window(5, 2)]) == Window(1, 2)


def test_only_a_request_without_a_window_passes_while_the_leaders_clock_is_unknown():
    assert LeaderClock().deadline_of(None, NOW) == NO_DEADLINE
    assert LeaderClock().deadline_of(NOW.extended(30), NOW) == PAST


@pytest.mark.parametrize(("left_ns", "deadline_ns"), [(-1, PAST), (0, PAST), (1, 1081), (2**64, NO_DEADLINE)])
def test_a_deadline_assumes_that_the_response_took_no_time(left_ns, deadline_ns):
    assert clock_after((10, 1000, 20)).deadline_of(NOW.extended(left_ns), NOW) == deadline_ns


@pytest.mark.parametrize(
    ("response", "ahead_ns"),
    [((30, 1020, 90), 980), ((30, 1020, 31), 989), ((30, 1009, 40), 969)],
    ids=["slow", "quick", "set back"],
)
def test_the_leaders_clock_is_corrected_only_by_a_response_that_contradicts_it(response, ahead_ns):
    assert clock_after((10, 1000, 20), response).deadline_of(NOW.extended(30), NOW) == 130 + ahead_ns
