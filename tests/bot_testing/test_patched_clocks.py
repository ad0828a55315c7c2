"""A venue beside a test that freezes or moves its own clock, and a bot that asks by that clock."""

import asyncio
import time
from contextlib import ExitStack, contextmanager
from datetime import UTC, datetime, timedelta
from unittest import mock

import freezegun
import pytest
import time_machine
from tests.bot_testing.plain_bot import send
from tests.bot_testing.user_project import run_pytest
from tests.docs.page_blocks import run_by

from matchengine import BUY
from matchengine.gateways.web.server.clocks import MovableClock
from matchengine.testing import Venue
from missing import require_packages

PAST = datetime(2024, 1, 1, tzinfo=UTC)
FUTURE = datetime(2100, 1, 1, tzinfo=UTC)
HOUR_MS = 3_600_000
MARKET_BUY = {"symbol": "BTCUSDT", "side": "BUY", "type": "MARKET", "quantity": "0.01"}
OCO = {"symbol": "BTCUSDT", "side": "SELL", "quantity": "0.01", "price": "70000", "stopPrice": "50000"}
TIMES_OF_DAY = [f"2027-03-03T{each}+00:00" for each in ("00:00:01", "09:00:00", "22:59:59", "23:30:00")]
WITH_A_PAST = 'instruments.ACME.flow = { price = "50", past = "3h", rate = 1 }'


@contextmanager
def mocked(when):
    steady_s = time.monotonic()
    with mock.patch("time.time", when.timestamp), mock.patch("time.monotonic", return_value=steady_s):
        yield


def travel(when):
    return time_machine.travel(when, tick=False)


def trade(venue, client):
    before = len(venue.fills("alice"))
    venue.move_price("BTCUSDT", "60000")
    venue.advance(hours=1)
    assert send(venue, "POST", "order", **MARKET_BUY)["status"] == "FILLED"
    client.market_order("BTCUSDT", BUY, "0.01", cl_ord_id=f"after-{before}")
    assert len(venue.fills("alice")) == before + 2


@pytest.mark.ci
@pytest.mark.parametrize("when", [PAST, FUTURE], ids=["past", "future"])
@pytest.mark.parametrize("freeze", [freezegun.freeze_time, travel, mocked])
class TestAFrozenClock:
    def test_before_the_opening(self, freeze, when):
        with ExitStack() as frozen:
            frozen.enter_context(freeze(when))
            with Venue() as venue:
                client = venue.client("alice")
                trade(venue, client)
                frozen.close()
                trade(venue, client)

    def test_after_the_opening_and_at_the_closing(self, freeze, when):
        with ExitStack() as frozen, Venue() as venue:
            client = venue.client("alice")
            trade(venue, client)
            frozen.enter_context(freeze(when))
            trade(venue, client)
            with pytest.raises(TimeoutError):
                venue.wait_until(list, timeout_s=0.01)


@pytest.mark.ci
@pytest.mark.parametrize("freeze", [freezegun.freeze_time, travel])
def test_a_running_market_and_an_awaited_timeout_keep_real_time(freeze):
    async def wait(venue):
        await venue.wait_until(list, timeout_s=0.01)

    with Venue(clock_speed=1) as venue:
        began = venue.now()
        with freeze(FUTURE):
            frozen_at = venue.now()
            venue.wait_until(lambda: venue.now() > frozen_at + timedelta(seconds=0.1), timeout_s=60)
            with pytest.raises(TimeoutError):
                asyncio.run(wait(venue))
        assert venue.now() - began < timedelta(hours=1)


@pytest.mark.ci
def test_the_recipes_of_the_manual_pass_and_so_does_a_first_import_under_a_frozen_clock(tmp_path):
    require_packages("ccxt")
    (recipes,) = run_by(__file__, "docs/guides/test-clock.md")
    frozen_first = """
import freezegun, pytest
@pytest.fixture(autouse=True)
def frozen():
    with freezegun.freeze_time("2024-01-01"):
        yield
def test_it(venue):
    venue.move_price("BTCUSDT", "60000")
    assert venue.advance(to=venue.now().replace(hour=5)).isoformat() == "2024-01-02T05:00:00+00:00"
"""
    output = run_pytest(tmp_path, test_a=frozen_first, test_recipes=recipes.text)
    assert "3 passed in" in output, output


@pytest.fixture(params=TIMES_OF_DAY)
def time_of_day(request):
    with time_machine.travel(request.param):
        yield


@pytest.mark.ci
@pytest.mark.usefixtures("time_of_day")
def test_every_list_by_the_bots_clock_is_the_same_at_every_time_of_day():
    with Venue() as venue:
        venue.move_price("BTCUSDT", "60000")
        venue.advance(hours=3)
        send(venue, "POST", "order", **MARKET_BUY)
        send(venue, "POST", "order/oco", **OCO)
        symbol = {"symbol": "BTCUSDT"}
        candles = {**symbol, "interval": "1h"}
        routes = {"klines": candles, "uiKlines": candles, "allOrderList": {}}
        routes |= dict.fromkeys(("aggTrades", "allOrders", "myTrades"), symbol)
        for route, values in routes.items():
            now_ms = time.time_ns() // 10**6
            since = {"startTime": now_ms - 2 * HOUR_MS}
            everything = send(venue, "GET", route, **values)
            assert isinstance(everything, list), route
            assert everything, route
            for times in (since, {"endTime": now_ms}, {**since, "endTime": now_ms}):
                assert send(venue, "GET", route, **values, **times) == everything, (route, times)
            assert send(venue, "GET", route, **values, endTime=now_ms - HOUR_MS) == [], route


@pytest.mark.nightly
def test_python_binance_gets_the_same_history_at_every_time_of_day(tmp_path):
    require_packages("binance")
    test = f"""
import binance, pytest, time_machine
from matchengine.testing import Venue, redirect_python_binance
@pytest.mark.parametrize("when", {TIMES_OF_DAY})
def test_it(when):
    with time_machine.travel(when), Venue({WITH_A_PAST!r}) as venue:
        redirect_python_binance(venue.url)
        client = binance.Client()
        start_ms = int(venue.now().timestamp()) * 1000
        venue.advance(minutes=1)
        candles = client.get_historical_klines("ACME", "1h", "2 hours ago UTC")
        client.close_connection()
    assert [(candle[0] - start_ms) // {HOUR_MS} for candle in candles] == [-3, -2, -1, 0]
"""
    # python-binance uses what websockets has deprecated, and leaves an event loop open.
    output = run_pytest(tmp_path, "-W", "ignore", test_it=test)
    assert "4 passed in" in output, output


def test_an_end_that_the_market_has_shown_keeps_its_meaning():
    began_ns = time.time_ns()
    times_ns = [began_ns]
    clock = MovableClock(lambda: times_ns[-1], 1)
    times_ns.append(began_ns + HOUR_MS * 10**6)
    assert clock.end_in_market_ms(began_ns // 10**6) == began_ns // 10**6
