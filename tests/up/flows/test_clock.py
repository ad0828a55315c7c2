"""The clock of a test venue, and what follows it."""

import asyncio
import json
import time
from contextlib import asynccontextmanager, contextmanager
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from itertools import takewhile

import pytest
from websockets.sync.client import connect

from command_line import run_here
from fix_client import FixClient
from matchengine import BUY, SELL, InputError
from matchengine.gateways.web.server.clocks import MovableClock
from matchengine.testing import Venue
from matchengine.up.flows.clock import StoredTime, VenueClock, stored_time_ns
from matchengine.up.venue_file.reading import read_venue
from matchengine.v1 import exchange_pb2 as pb
from signed_requests import rest_request, signed_params

SECOND, MINUTE_MS, HOUR_MS = 10**9, 60_000, 3_600_000
#: A Monday.
START = datetime(2030, 1, 7, tzinfo=UTC)
START_MS = int(START.timestamp()) * 1000
ORDER = {"symbol": "BTCUSDT", "side": "BUY", "type": "LIMIT", "timeInForce": "GTC", "quantity": 1, "price": 100}


class Alarms:
    """A timer that is due at ``times``, and notes what the clock shows while it acts."""

    def __init__(self, clock, name, times, seen):
        self.clock, self.name, self.times, self.seen = clock, name, [*times], seen
        clock.add(self)

    def due_ns(self):
        return self.times[0] if self.times else 0

    async def run_due(self):
        await asyncio.sleep(0)
        self.seen.append((self.name, self.clock.now_ns()))
        del self.times[0]


async def test_timers_act_in_the_order_of_their_times():
    clock, seen = VenueClock(10), []
    Alarms(clock, "a", [5, 30, 99], seen), Alarms(clock, "b", [20, 30, 50], seen)
    await clock.advance_to(50)
    await clock.advance_to(40)
    assert (seen, clock.now_ns()) == ([("a", 10), ("b", 20), ("a", 30), ("b", 30), ("b", 50)], 50)


async def test_a_fast_clock_waits_for_its_timers_and_never_passes_the_stored_time(tmp_path):
    clock, seen, times = VenueClock(SECOND, 1_000_000), [], range(2 * SECOND, 200 * SECOND, SECOND)
    alarms, stored = Alarms(clock, "a", times, seen), StoredTime(tmp_path, clock)
    clock.add(stored)
    stored.store()
    running = asyncio.create_task(clock.run())
    while alarms.times:
        await asyncio.sleep(0)
        assert clock.now_ns() <= int((tmp_path / "clock").read_text())
    async with clock.held():
        assert clock.now_ns() == clock.now_ns()
    running.cancel()
    assert [at for _, at in seen] == [*times]


class Laptop:
    """The two clocks of a machine, which move only when the test says so."""

    def __init__(self, *, counts_sleep=False):
        self.wall_ns = START_MS * 10**6
        self.steady_ns = 0
        self.counts_sleep = counts_sleep

    def time_ns(self):
        return self.wall_ns

    def monotonic_ns(self):
        return self.steady_ns

    def work(self, duration_ns):
        self.wall_ns += duration_ns
        self.steady_ns += duration_ns

    def close_lid(self, duration_ns):
        self.wall_ns += duration_ns
        if self.counts_sleep:
            self.steady_ns += duration_ns


@asynccontextmanager
async def running_on(laptop, monkeypatch, speed):
    """A clock that runs from 0."""
    monkeypatch.setattr("matchengine.up.flows.clock.real_time", laptop)
    clock = VenueClock(0, speed)
    running = asyncio.create_task(clock.run())
    await asyncio.sleep(0)
    try:
        yield clock
    finally:
        running.cancel()


@pytest.mark.parametrize("counts_sleep", [False, True], ids=["linux and macos", "windows"])
@pytest.mark.parametrize(("speed", "passed_s"), [(0.5, 14_400), (1, 28_800), (1_000_000, 28_800)])
async def test_a_sleep_passes_as_an_advance_and_no_faster_than_real_time(monkeypatch, counts_sleep, speed, passed_s):
    laptop = Laptop(counts_sleep=counts_sleep)
    async with running_on(laptop, monkeypatch, speed) as clock:
        goals = asyncio.Queue()
        clock.on_moved = lambda: goals.put(clock.goal_ns)
        async with clock.held():
            Alarms(clock, "a", [SECOND], [])
        laptop.close_lid(8 * 3600 * SECOND)
        assert await asyncio.wait_for(goals.get(), 60) == passed_s * SECOND
        async with clock.held():
            assert clock.now_ns() == passed_s * SECOND
        laptop.work(2 * SECOND)
        assert clock.now_ns() == (passed_s + 2 * speed) * SECOND


async def test_a_short_sleep_counts_and_a_wall_clock_that_is_set_back_does_not(monkeypatch):
    laptop = Laptop()
    async with running_on(laptop, monkeypatch, 1) as clock:
        laptop.close_lid(5 * SECOND)
        assert clock.now_ns() == 5 * SECOND
        laptop.wall_ns -= 3600 * SECOND
        laptop.work(SECOND)
        assert clock.now_ns() == 6 * SECOND
        laptop.wall_ns += 3600 * SECOND
        assert clock.now_ns() == 6 * SECOND


@pytest.mark.parametrize(
    ("settings", "text"),
    [
        ("test = true, nodes = 3", "nodes: 3 cannot be combined with test = true"),
        ('test = true, engine = "hashicorp"', "cannot be combined with test = true"),
        ("clock_speed = 2", "only a test venue has a clock of its own"),
        ("test = true, clock_speed = -1", "is not a number from 0 to 1000000"),
        ('test = true, clock_start = "noon"', "'noon' is not a time such as"),
        ("test = true, clock_start = 1900-01-01", "is not in the years 1980 to 2199"),
    ],
)
def test_settings_that_do_not_fit_are_refused(settings, text):
    with pytest.raises(InputError, match=text):
        read_venue("venue.toml", f"venue = {{ {settings} }}")


@pytest.mark.parametrize("start", ["2030-01-07", "2030-01-07T00:00:00", '"2030-01-07 01:00+01:00"'])
def test_a_start_is_written_as_people_write_times(start):
    assert (
        read_venue("venue.toml", f"venue = {{ test = true, clock_start = {start} }}").up.clock_start == START_MS * 10**6
    )


@pytest.mark.ci
def test_the_default_clock_stands_at_a_midnight_ahead_and_a_restart_does_not_go_back(tmp_path):
    with Venue(directory=tmp_path) as venue:
        start = venue.now()
        assert (start.timestamp() % 86_400, venue.now()) == (0, start)
        assert timedelta(minutes=50) < start - datetime.now(UTC) <= timedelta(hours=25)
        venue.advance(days=3)
    with Venue(directory=tmp_path) as venue:
        assert venue.now() == start + timedelta(days=3)
    (tmp_path / "clock").unlink()  # as if it was killed before it had stored the end of the advance
    with Venue(directory=tmp_path) as venue:
        assert venue.now() == start + timedelta(days=3)


@pytest.mark.ci
def test_an_ordinary_venue_refuses_a_directory_whose_time_is_ahead(tmp_path):
    with Venue(directory=tmp_path / "venue-data"):
        (tmp_path / "venue.toml").write_text("venue = { nodes = 1, port = 1 }")
    refused = run_here("up", tmp_path / "venue.toml")
    assert (refused.code, "a test venue has moved the market's time" in refused.err) == (1, True)


# --- the web gateway -----------------------------------------------------------------------


@pytest.fixture
def venue():
    with Venue(clock_start=START) as venue:
        yield venue


def get(venue, path, **values):
    return rest_request("GET", path, **values).send(venue.url).body


def place(venue, timestamp, **values):
    request = rest_request("POST", "order", venue.keys["alice"], **ORDER | values, timestamp=timestamp)
    return request.send(venue.url).body


def machine_ms():
    return time.time_ns() // 10**6


@contextmanager
def streams(venue, path):
    """A function that returns the messages which were sent before the gateway answers a request."""
    with connect(venue.ws_url + path, max_queue=None) as socket:

        def sent(method="LIST_SUBSCRIPTIONS", params=()):
            socket.send(json.dumps({"id": "end", "method": method, "params": params}))
            return [*takewhile(lambda message: "id" not in message, map(json.loads, socket))]

        yield sent


@pytest.mark.ci
def test_an_advance_closes_each_candle_at_its_time_and_rolls_the_day(venue):
    with streams(venue, "/ws/btcusdt@kline_1m/btcusdt@kline_1h") as sent:
        venue.move_price("BTCUSDT", "100")
        venue.advance(hours=1)
        venue.move_price("BTCUSDT", "101")
        venue.advance(hours=23, minutes=1)
        closed = [(event["E"], event["k"]) for event in sent() if event["k"]["x"]]
    assert [at for at, _ in closed] == sorted(candle["T"] + 1 for _, candle in closed)
    assert [candle["t"] for _, candle in closed if candle["i"] == "1m"] == [
        START_MS + n * MINUTE_MS for n in range(1441)
    ]
    assert [Decimal(candle["c"]) for _, candle in closed if candle["i"] == "1h"] == [100, *[101] * 23]
    day = get(venue, "ticker/24hr", symbol="BTCUSDT")
    assert (Decimal(day["lowPrice"]), day["closeTime"]) == (101, START_MS + 24 * HOUR_MS + MINUTE_MS)
    assert get(venue, "time") == {"serverTime": day["closeTime"]}
    assert get(venue, "/markets")["time"] == day["closeTime"]


@pytest.mark.ci
def test_a_control_returns_when_streams_and_caches_have_its_effects(venue):
    names = "btcusdt@bookTicker", "btcusdt@trade", "btcusdt@ticker", "btcusdt@kline_1m", "!miniTicker@arr"
    with streams(venue, f"/stream?streams={'/'.join(names)}") as sent:
        for price in 100, 103, 98:
            venue.move_price("BTCUSDT", str(price))
            venue.set_book("BTCUSDT", bids=[(str(price - 1), "2")])
            best, trade, ticker, candle, every = map({it["stream"]: it["data"] for it in sent()}.get, names)
            polled = get(venue, "depth", symbol="BTCUSDT")["bids"][0][0]
            assert {*map(Decimal, (trade["p"], ticker["c"], candle["k"]["c"], every[0]["c"]))} == {price}
            assert {*map(Decimal, (best["b"], ticker["b"], polled))} == {price - 1}


@pytest.mark.ci
def test_orders_expire_and_countdowns_end_at_their_times(venue):
    alice, key = venue.client("alice"), venue.keys["alice"]
    alice.new_order("BTCUSDT", BUY, "1", "100", cl_ord_id="stays")
    for hours in 30, 2:
        end = (START_MS + hours * HOUR_MS) * 10**6
        alice.new_order(
            "BTCUSDT", BUY, "1", "100", cl_ord_id=hours, time_in_force=pb.TIME_IN_FORCE_GTD, expire_time=end
        )
    alice.send([pb.Command(account=1, cancel_all=pb.CancelAll(after=40 * 3600 * SECOND))])
    with streams(venue, "/ws-api/v3") as sent:
        sent("userDataStream.subscribe.signature", signed_params(key))
        venue.advance(days=400)
        events = [it["event"] for it in sent("ping", {}) if it["event"]["e"] == "executionReport"]
    assert [(it["E"], it["T"]) for it in events] == [(START_MS + hours * HOUR_MS,) * 2 for hours in (2, 30, 40)]
    assert alice.new_order("BTCUSDT", BUY, "1", "100", cl_ord_id="later")[0].exec_type == "0"


@pytest.mark.ci
def test_a_calendar_runs_its_auctions_for_longer_than_it_has_instants():
    text = """
    calendars.X.phases = ["09:00 opening-auction", "09:30 continuous", "16:00 closed"]
    instruments.ACME.calendar = "X"
    """
    with Venue(text, clock_start=START) as venue:
        for days in 0, 70:
            day = START + timedelta(days=days)
            venue.advance(to=day + timedelta(hours=9))
            for account, side in (1, BUY), (2, SELL):
                venue.client(account).new_order("ACME", side, "1", "100", cl_ord_id=days + 1)
            venue.advance(hours=8)
            trade = venue.reader(1).past_trades("ACME").trades[-1]
            assert trade.exchange_time == (day + timedelta(hours=9.5)).timestamp() * SECOND
            assert get(venue, "exchangeInfo")["symbols"][0]["status"] == "END_OF_DAY"


@pytest.mark.parametrize("start", [START, datetime(2020, 1, 1, tzinfo=UTC)])
@pytest.mark.ci
def test_bots_sign_with_any_clock_after_an_advance_and_a_repetition_is_not_executed(start):
    with Venue(clock_start=start) as venue:
        offset, first = get(venue, "time")["serverTime"] - machine_ms(), machine_ms()
        assert place(venue, first, newClientOrderId="first", recvWindow=60_000)["status"] == "NEW"
        venue.fill(venue.open_orders("alice")[0].order_id)
        for _ in range(2):
            now_ms = int(venue.advance(hours=1).timestamp()) * 1000
            for timestamp in machine_ms(), machine_ms() + offset, now_ms:
                assert place(venue, timestamp, price=50, recvWindow=60_000)["transactTime"] == now_ms
        for timestamp in machine_ms() - 10_000, machine_ms() + offset - 10_000, now_ms + 10_000:
            assert place(venue, timestamp)["code"] == -1021
        assert place(venue, first, newClientOrderId="first", recvWindow=60_000)["code"] == -1007
        assert len(venue.open_orders("alice")) == 6


@pytest.mark.parametrize("start", [START, datetime(2020, 1, 1, tzinfo=UTC)])
@pytest.mark.ci
def test_a_repetition_is_not_executed_after_an_advance_and_a_restart(tmp_path, start):
    with Venue(clock_start=start, directory=tmp_path) as venue:
        first = machine_ms()
        venue.fill(place(venue, first, recvWindow=60_000)["orderId"])
        venue.advance(hours=1)
    with Venue(clock_start=start, directory=tmp_path) as venue:
        for timestamp in machine_ms(), get(venue, "time")["serverTime"]:
            assert place(venue, timestamp)["status"] == "NEW"
        assert place(venue, first, recvWindow=60_000).get("code") == -1007
        assert len(venue.open_orders("alice")) == 2


def test_an_advance_begins_a_new_interval_of_the_limit_of_orders():
    text = """
    venue.strict.orders_per_day = 1
    instruments.BTCUSDT = {}
    accounts.alice = { number = 1, key = true }
    """
    with Venue(text) as venue:
        for _ in range(2):
            assert [place(venue, machine_ms(), price=price).get("code") for price in (99, 100)] == [None, -1015]
            venue.advance(days=1)


def test_the_time_of_limits_passes_while_the_clock_stands_and_is_the_markets_while_it_runs(monkeypatch):
    standing, running = (MovableClock(lambda: 100 * SECOND, speed) for speed in (0, 1))
    later_s = time.monotonic() + 10
    monkeypatch.setattr("matchengine.util.real_time.monotonic", lambda: later_s)
    assert (standing.limits_s() >= 110, running.limits_s()) == (True, 100)


@pytest.mark.ci
def test_orders_at_a_far_price_pass_once_the_average_price_has_followed(venue):
    venue.move_price("BTCUSDT", "60000")
    venue.client("bob").market_order("BTCUSDT", BUY, "1", cl_ord_id="weighs")
    venue.move_price("BTCUSDT", "100")
    assert place(venue, machine_ms())["msg"] == "Filter failure: PERCENT_PRICE_BY_SIDE"
    venue.advance(minutes=5)
    assert place(venue, machine_ms(), price=99)["status"] == "NEW"


@pytest.mark.ci
def test_a_bot_that_asks_for_a_standing_time_before_each_request_can_send_equal_ones(venue):
    for count in 1, 2:
        timestamp = get(venue, "time")["serverTime"]
        first = place(venue, timestamp, newClientOrderId="same")
        venue.fill(first["orderId"])
        assert place(venue, timestamp, newClientOrderId="same") == first
        assert len(venue.fills("alice")) == count
    venue.advance(seconds=1)
    get(venue, "time")
    assert place(venue, timestamp, newClientOrderId="same") == first


# --- FIX -----------------------------------------------------------------------------------


def heard(client):
    """The messages that were sent before the gateway answers a TestRequest."""
    client.send("1", (112, "end"))
    return [*takewhile(lambda message: message.get(112) != "end", iter(client.next, None))]


@pytest.mark.ci
def test_a_control_returns_when_fix_clients_have_been_sent_its_effects(venue):
    alice = FixClient(venue.fix_address, "ALICE").log_on()
    for name, by_order in ("levels", "Y"), ("orders", "N"):
        kinds = [(269, kind) for kind in "027"]
        alice.send(
            "V", (262, name), (263, 1), (264, 1), (265, 1), (266, by_order), (267, 3), *kinds, (146, 1), (55, "BTCUSDT")
        )
    alice.send("e", (324, "status"), (55, "BTCUSDT"), (263, 1))
    assert sorted(each.type for each in alice.expect(3)) == [*"WWf"]
    alice.order("a", 1, 1, 100, symbol="BTCUSDT")
    while alice.next().type != "8":
        pass
    venue.advance(hours=1)
    venue.move_price("BTCUSDT", "100")
    venue.set_book("BTCUSDT", bids=[("77", "1")])
    venue.halt("BTCUSDT")
    messages = heard(alice)
    assert [each.get(60) for each in messages if each.get(150) == "F"] == ["20300107-01:00:00.000"]
    for name in "levels", "orders":
        updates = [each for each in messages if each.get(262) == name]
        assert {kind for each in updates for kind in each.all(269)} == {"0", "2", "7"}
        assert "77.00" in updates[-1].all(270)
    assert [each.get(326) for each in messages if each.type == "f"][-1] == "2"
    alice.order("halted", 1, 1, 100, symbol="BTCUSDT")
    assert [(each.get(150), each.get(60)) for each in alice.expect(1)] == [("8", "20300107-01:00:00.000")]
    alice.disconnect()


@pytest.mark.ci
def test_an_advance_cancels_the_orders_of_a_fix_client_only_after_it_has_gone(venue):
    alice = FixClient(venue.fix_address, "ALICE").log_on((8013, "Y"))
    alice.order("a", 1, 1, 100, symbol="BTCUSDT")
    alice.expect(1)
    venue.advance(days=1)
    assert len(venue.open_orders("alice")) == 1
    alice.hang_up()
    venue.advance(seconds=9)
    assert len(venue.open_orders("alice")) == 1
    venue.advance(seconds=1)
    assert venue.open_orders("alice") == []


@pytest.mark.parametrize(("node", "stored_ns"), [("node1", 7), ("node3", 7), ("elsewhere", 0)])
def test_the_stored_time_counts_while_any_node_has_its_data(tmp_path, node, stored_ns):
    (tmp_path / "clock").write_text("7\n")
    (tmp_path / node).mkdir()
    (tmp_path / node / "node.json").write_text("{}")
    assert stored_time_ns(tmp_path) == stored_ns
