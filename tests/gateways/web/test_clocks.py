"""The clock of a test venue neither excuses nor renames an error of a timestamp."""

from types import SimpleNamespace

import pytest

from matchengine.gateways.web.server import clocks
from matchengine.gateways.web.server.api_errors import ApiError
from matchengine.gateways.web.server.binance_sockets import SPOT_STREAMS, SocketRules
from matchengine.gateways.web.server.parameters import Parameters

HOUR_MS = 3_600_000


@pytest.fixture(params=[-20 * HOUR_MS, 30_000, 20 * HOUR_MS], ids=["past", "near", "future"])
def times(request, monkeypatch):
    """Both clocks stand until the test moves them."""
    times = SimpleNamespace(machine_ms=1_800_000_000_000)
    times.market_ms = times.machine_ms + request.param
    monkeypatch.setattr(clocks, "_machine_ms", lambda: times.machine_ms)
    times.clock = clocks.MovableClock(lambda: times.market_ms * 10**6)
    return times


def verdict(times, signed_ms, **values):
    try:
        times.clock.require_recent(Parameters(values), signed_ms * 10**6)
    except ApiError as error:
        return "ahead" if "ahead" in error.text else "old"
    return "valid"


@pytest.mark.parametrize("advance_ms", [0, HOUR_MS])
@pytest.mark.parametrize("synchronizes", [False, True])
def test_a_wrong_clock_gets_the_error_of_a_real_exchange(times, synchronizes, advance_ms):
    offset_ms = times.clock.server_time_ms() - times.machine_ms if synchronizes else 0
    times.machine_ms += 7000
    times.market_ms += advance_ms
    found = [verdict(times, times.machine_ms + offset_ms + error_ms) for error_ms in (-7000, -5000, 0, 1000, 4000)]
    assert found == ["old", "valid", "valid", "valid", "ahead"]


def test_real_time_decides_nothing_for_stepped_clients(times):
    times.clock.has_stepped_clients = True
    told_ms = times.clock.server_time_ms()
    times.machine_ms += 7000
    assert verdict(times, told_ms) == "valid"
    assert times.clock.limits_s() == told_ms / 1000
    assert not SocketRules(times.clock, set(), SPOT_STREAMS).needs_pings()
    times.machine_ms -= 7000
    times.market_ms += 7000
    assert verdict(times, told_ms) == "old"


def test_the_markets_time_ages_from_when_it_was_last_told(times):
    for _ in range(2):
        told_ms = times.clock.server_time_ms()
        assert verdict(times, told_ms) == "valid"
        times.machine_ms += 5001
        assert verdict(times, told_ms) == "old"
    times.market_ms += HOUR_MS
    assert verdict(times, times.market_ms) == "valid"


def test_a_nearer_clock_does_not_refuse_what_another_accepts(times):
    told_ms = times.clock.server_time_ms()
    times.machine_ms += 10_000
    times.clock.server_time_ms()
    assert verdict(times, told_ms + 2000, recvWindow="9000") == "valid"
