"""Candles, tickers and average prices from the journal: their values, their cost, and the edge of the retention."""

import asyncio
import random
from types import SimpleNamespace

import pytest
from kept_trades import START_MS, KeptTrades
from running_gateway import body_of

from matchengine.errors import NoLeaderError
from matchengine.gateways.web.market import charts, market_history
from matchengine.gateways.web.market.candles import INTERVALS, interval_start, next_start
from matchengine.gateways.web.market.charts import Charts
from matchengine.gateways.web.market.market_history import MarketHistory
from matchengine.gateways.web.market.market_methods import average_price, candles, day
from matchengine.gateways.web.server.call import Call
from matchengine.gateways.web.server.clocks import MovableClock
from matchengine.gateways.web.server.numbers import fixed
from matchengine.gateways.web.server.parameters import Parameters
from tiers import ci

MINUTE, HOUR = 60_000, 3_600_000


class MarketData:
    """A gateway's view of a market that has no feed, so that it asks ``reader`` for everything."""

    def __init__(self, reader, clock):
        self.reader = reader
        self.history = MarketHistory(reader)
        self.charts = Charts(self.history, clock)

    async def sequence_of(self, _symbol):
        return None

    async def quoted(self, symbol, or_delisted=False):
        return symbol

    def recorded_sums(self, _symbol):
        return None

    def name_of(self, symbol):
        return symbol

    async def last_trade(self, symbol):
        return await self.history.last_trade(symbol)

    async def depth(self, symbol, levels=1):
        return await self.reader.depth(symbol, levels)


class Server:
    def __init__(self, clock):
        self.clock = clock

    async def read_each(self, symbols, read):
        return [await read(symbol) for symbol in symbols]


class Market(KeptTrades):
    """The trades of a market, and a gateway that serves them.  The gateway's time is ``now_ms``."""

    def __init__(self):
        super().__init__()
        self.now_ms = START_MS
        clock = MovableClock(lambda: self.now_ms * 10**6)
        self.data = MarketData(self, clock)
        self.product = SimpleNamespace(server=Server(clock), market_data=self.data)

    async def answer(self, method, **values):
        parameters = Parameters({"symbol": "ACME", **{name: str(value) for name, value in values.items()}})
        return await body_of(method(self.product, Call(parameters)))

    def ask(self, method, **values):
        return asyncio.run(self.answer(method, **values))

    def minutes(self, **values):
        """The minute, the close and the number of trades of each candle."""
        return [((row[0] - START_MS) // MINUTE, row[4], row[8]) for row in self.ask(candles, interval="1m", **values)]


@pytest.fixture
def market():
    return Market()


@pytest.mark.parametrize("interval", INTERVALS)
def test_candles_have_the_trades_of_their_intervals(market, interval):
    chance, trades = random.Random(7), []
    for _ in range(120):
        market.now_ms += chance.choice((1, chance.randrange(INTERVALS[interval] or 30 * 24 * HOUR) // 2))
        trades.append((market.now_ms, market.trade(market.now_ms, str(chance.randrange(90, 110)))))
    for values in ({}, {"limit": 3}, {"startTime": trades[30][0], "limit": 9}, {"endTime": trades[70][0], "limit": 4}):
        rows = market.ask(candles, interval=interval, **values)
        assert [row[0] for row in rows[1:]] == [next_start(interval, row[0]) for row in rows[:-1]]
        assert len(rows) == values["limit"] if values else rows[0][0] == interval_start(interval, trades[0][0])
        assert "startTime" in values or rows[-1][0] <= values.get("endTime", market.now_ms) <= rows[-1][6]
        for row in rows:
            inside = [trade for time_ms, trade in trades if row[0] <= time_ms <= row[6]]
            prices = [each.price for each in inside] or [[t.price for time_ms, t in trades if time_ms < row[0]][-1]]
            assert row[1:5] == [*map(fixed, (prices[0], max(prices, key=int), min(prices, key=int), prices[-1]))]
            bought = sum(trade.trade_id % 2 for trade in inside)
            assert (row[5], row[8], row[9]) == (f"{5 * len(inside):.8f}", len(inside), f"{5 * bought:.8f}")


def test_candles_begin_with_the_first_trade_and_end_now(market):
    assert market.minutes() == []
    market.trade(START_MS, "10"), market.trade(START_MS + 3 * MINUTE, "12")
    market.now_ms += 4 * MINUTE
    everything = [
        (0, "10.00000000", 1),
        (1, "10.00000000", 0),
        (2, "10.00000000", 0),
        (3, "12.00000000", 1),
        (4, "12.00000000", 0),
    ]
    assert market.minutes() == market.minutes(startTime=1) == market.minutes(endTime=2**63 - 1) == everything
    assert market.minutes(startTime=0, limit=1) == everything[:1]
    assert market.minutes(startTime=START_MS + 1, limit=2) == everything[1:3]
    assert market.minutes(startTime=2**63 - 1) == market.minutes(endTime=0) == []


def test_a_first_trade_from_a_clock_that_was_ahead_hides_no_later_candles(market):
    market.trade(START_MS + 5 * MINUTE, "9"), market.trade(START_MS + MINUTE, "7")
    market.now_ms += MINUTE
    assert market.minutes() == [(1, "7.00000000", 1)]


def test_a_quiet_market_has_its_last_price(market):
    assert (market.ask(day)["lastPrice"], market.ask(average_price)["price"]) == ("0.00000000", "0.00000000")
    market.trade(START_MS, "90"), market.trade(START_MS, "91", "15")
    assert (market.ask(day)["lastQty"], market.ask(average_price)["price"]) == ("15.00000000", "90.75000000")
    market.now_ms += 25 * HOUR
    assert [market.ask(day)[name] for name in ("lastPrice", "volume", "count")] == ["91.00000000", "0.00000000", 0]
    assert market.ask(average_price)["price"] == "91.00000000"


async def test_pollers_share_their_sums_and_still_see_each_trade(market):
    async def poll():
        asking = [market.answer(each, interval="1h") for each in (day, candles) for _ in range(20)]
        *_, ticker = (answers := await asyncio.gather(*asking))[:20]
        return ticker["count"], sum(row[8] for row in answers[-1]), market.sums

    for market.now_ms in (START_MS, START_MS + HOUR, START_MS + HOUR + 5 * MINUTE):
        market.trade(market.now_ms)
    assert [await poll(), await poll()] == [(3, 3, 2)] * 2
    market.trade(market.now_ms)
    assert await poll() == (4, 4, 2), "the nodes add up nothing again"


async def test_the_nodes_do_not_add_up_a_whole_minute_in_each_second(market):
    lengths_s, read = [], market.candles
    market.candles = lambda symbol, length, **query: lengths_s.append(length // 10**9) or read(symbol, length, **query)
    for count, market.now_ms in enumerate(range(START_MS, START_MS + MINUTE, 1000), 1):
        market.trade(market.now_ms)
        assert (await market.data.history.day("ACME", START_MS, None))[0].trades == count
    assert sum(lengths_s) < 10 * 60


async def test_clients_with_times_of_their_own_take_turns_and_little_memory(market, monkeypatch):
    monkeypatch.setattr(market_history, "_MAX_ROWS", 30)
    running, counts, read = [], [], market.candles

    async def counted(*arguments, **query):
        running.append(query)
        counts.append(len(running))
        page = await read(*arguments, **query)
        running.pop()
        return page

    for market.now_ms in range(START_MS, START_MS + 30 * MINUTE, MINUTE):
        market.trade(market.now_ms)
    market.candles = counted
    starts = [START_MS + number * MINUTE for number in range(20)]
    await asyncio.gather(*(market.answer(candles, interval="1m", startTime=each, limit=3) for each in starts))
    await market.answer(candles, interval="1m", endTime=market.now_ms - 1)
    assert (max(counts), len(market.data.history._lists._answers)) == (4, 2)


def test_a_failure_is_not_shared_with_later_requests(market):
    async def failing(*_arguments, **_query):
        del market.candles
        raise NoLeaderError("no node answers")

    market.trade(START_MS)
    market.candles = failing
    assert (market.ask(day)["code"], market.ask(day)["count"]) == (-1001, 1)


def test_what_is_beyond_the_retention_is_named_and_the_rest_is_told(market):
    for minute, price in ((0, "10"), (1.9, "11"), (3, "12")):
        market.trade(START_MS + int(minute * MINUTE), price)
    market.now_ms += 4 * MINUTE
    market.complete_since = (kept_ms := START_MS + 90_000) * 1_000_000
    kept = [(2, "11.00000000", 0), (3, "12.00000000", 1), (4, "12.00000000", 0)]
    assert market.minutes() == market.minutes(startTime=0) == market.minutes(startTime=kept_ms) == kept
    for values in ({"startTime": START_MS}, {"endTime": START_MS}, {"interval": "1h"}):
        refusal = market.ask(candles, **{"interval": "1m", **values})
        assert (refusal["code"], refusal["data"]) == (-1127, {"completeSince": kept_ms})
        assert refusal["msg"].endswith("no longer kept, complete since 2027-01-15T08:01:30Z")
    assert [market.ask(day)[name] for name in ("openTime", "openPrice", "count")] == [kept_ms, "11.00000000", 2]


def test_a_market_without_a_kept_trade_has_its_last_price(market):
    market.trade(START_MS, "10")
    market.now_ms += 2 * MINUTE
    market.complete_since = (START_MS + MINUTE) * 1_000_000
    assert market.minutes() == [(1, "10.00000000", 0), (2, "10.00000000", 0)]
    assert market.ask(candles, interval="1m", startTime=START_MS)["code"] == -1127
    assert [market.ask(day)[name] for name in ("openTime", "lastPrice", "count")] == [
        START_MS + MINUTE,
        "10.00000000",
        0,
    ]


@pytest.mark.parametrize("seed", [0, *ci([1, 2, 3])])
async def test_a_polled_chart_equals_a_new_one_after_bursts_busts_repairs_and_lost_trades(market, monkeypatch, seed):
    monkeypatch.setattr(charts, "_MAX_NEW_TRADES", 5)
    chance = random.Random(seed)
    for _ in range(30):
        event = chance.choice(["none"] * 5 + ["bust", "repair", "loss"]) if market.trades else "none"
        if event == "bust":
            chance.choice(market.trades[-3:]).busted = True
        elif event == "repair":
            market.trade(market.now_ms - chance.randrange(3 * MINUTE), "120")
        elif event == "loss":
            market.trades.pop()
        market.now_ms += chance.choice((1, 20_000, MINUTE, 3 * MINUTE, 3 * HOUR))
        for _ in range(chance.choice((1, 2, 9))):
            market.trade(market.now_ms, str(chance.randrange(90, 110)))
        fresh = Market()
        fresh.trades = market.trades
        fresh.now_ms = market.now_ms
        for method, interval in ((candles, "1m"), (candles, "1h"), (day, "")):
            polled = await asyncio.gather(*(market.answer(method, interval=interval, limit=200) for _ in range(2)))
            expected = await fresh.answer(method, interval=interval, limit=200)
            assert "code" not in expected
            assert polled == [expected] * 2


def test_charts_have_bounded_room_and_only_unused_ones_give_way(monkeypatch):
    monkeypatch.setattr(charts, "_MAX_CANDLES", 150)
    market = Market()
    for market.now_ms in range(START_MS, START_MS + 9 * MINUTE, MINUTE):
        market.trade(market.now_ms)
        lengths = [len(market.minutes(limit=limit)) for limit in (2, 3, 4)]
    assert lengths == [2, 3, 4]
    assert [len(slot.chart.candles) for slot in market.data.charts._slots.values()] == [2, 3]
    monkeypatch.setattr(charts, "_UNUSED_S", 0)
    market.minutes(limit=4)
    assert [key.limit for key in market.data.charts._slots] == [3, 4]


def test_a_chart_does_not_outlive_the_retention(market, monkeypatch):
    for market.now_ms in (START_MS, START_MS + MINUTE):
        market.trade(market.now_ms)
    assert len(market.minutes()) == 2
    market.complete_since = market.now_ms * 10**6
    for module in (charts, market_history):
        monkeypatch.setattr(module, "SHARED_S", -1)
    assert len(market.minutes()) == 1


async def test_as_binance_a_stream_can_close_the_candle_in_which_the_journal_begins():
    market = KeptTrades()
    for second, price in ((10, "1"), (40, "2"), (50, "3"), (70, "4")):
        market.trade(START_MS + second * 1000, price)
    market.complete_since = (START_MS + 30_000) * 10**6
    history = MarketHistory(market, as_binance=True)
    found = await history.kept_candles(await history.last_trade("ACME"), "1m", START_MS - HOUR, START_MS + MINUTE, 9)
    rows = [(each.time // 10**6 - START_MS, each.open, each.close) for each in found]
    assert rows == [(0, "2", "3"), (MINUTE, "4", "4")]
