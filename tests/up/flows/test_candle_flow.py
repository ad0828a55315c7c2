"""A venue that follows a file of candles."""

import asyncio
import random
from contextlib import asynccontextmanager
from decimal import Decimal

import pytest

from matchengine.bot_testing.embedded.venue import embed_venue
from matchengine.errors import InputError
from matchengine.testing import Venue
from matchengine.up.venue_file.reading import read_venue
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import BUY, SELL, ExchangeClient, ExchangeReader

SECOND, MINUTE, HOUR = 10**9, 60 * 10**9, 3600 * 10**9
#: 2024-03-01 and 2030-01-07, both at midnight.
FILE_START, START = 1_709_251_200 * SECOND, 1_893_974_400 * SECOND
VENUE = """
venue = {{ test = true, clock_start = 2030-01-07T{clock}Z, clock_speed = {speed} }}
assets = {{ USD.decimals = 8, BTC.decimals = 8 }}
accounts.alice = {{ number = 1, funds = {{ USD = "100000", BTC = "100" }} }}

[instruments.BTCUSD]
base = "BTC"
quote = "USD"
lot = "0.001"
min_amount = "5"
max_quantity = "50"
taker_fee = 1000
{rules}
flow = {{ candles = "candles.csv", {flow} }}
"""
RISING, FALLING = ("100", "104", "98", "103", "8"), ("103", "105", "95", "96", "12")


def generated(count):
    """Open, high, low, close and volume, with gaps between closes and opens, and with more than the largest order."""
    chance, close, rows = random.Random(1), 10_000, []
    for _ in range(count):
        first = close + chance.randint(-3, 3)
        close = first + chance.randint(-50, 50)
        prices = (first, max(first, close) + chance.randint(0, 30), min(first, close) - chance.randint(0, 30), close)
        rows.append((*(Decimal(price) / 100 for price in prices), Decimal(chance.randint(300, 400_000)) / 1000))
    return rows


class Market:
    """A directory with a file of candles, in which None is a gap."""

    def __init__(self, directory, rows, length=MINUTE):
        self.directory, self.length, self.events = directory, length, []
        self.rows = [row and tuple(map(Decimal, row)) for row in rows]
        lines = [[(FILE_START + at * length) // 10**6, *row] for at, row in enumerate(rows) if row]
        (directory / "candles.csv").write_text("".join(",".join(map(str, line)) + "\n" for line in lines))

    @asynccontextmanager
    async def open(self, flow='past = "0s"', clock="00:00:00", speed=0, rules=""):
        text = VENUE.format(flow=flow, clock=clock, speed=speed, rules=rules)
        file = read_venue(self.directory / "venue.toml", text)
        async with (
            embed_venue(file, self.directory / "data", self.events.append) as self.venue,
            ExchangeClient(self.venue.address, account=1) as self.alice,
            ExchangeReader(self.venue.address, account=1) as self.reader,
        ):
            yield self.venue

    async def candles(self):
        """By the number of intervals from START to their beginning."""
        found = (await self.reader.candles("BTCUSD", self.length)).candles
        values = (map(Decimal, (each.open, each.high, each.low, each.close, each.volume)) for each in found)
        return {(each.time - START) // self.length: tuple(row) for each, row in zip(found, values, strict=True)}

    def expected(self, first):
        return {at: row for at, row in enumerate(self.rows, first) if row}

    async def fills(self):
        return [Decimal(each.last_px) for each in (await self.reader.executions()).reports if each.trade_id]

    @property
    def said(self):
        return [event.text for event in self.events if event.event == "flow"]


@pytest.mark.parametrize("length", [SECOND, MINUTE, 24 * HOUR])
@pytest.mark.ci
async def test_the_past_and_an_advance_have_the_candles_of_the_file(tmp_path, length):
    rows = generated(12)
    rows[2] = rows[8] = None
    market = Market(tmp_path, rows, length)
    async with market.open(f'past = "{6 * length // SECOND}s"') as venue:
        assert Decimal((await market.reader.instrument_status("BTCUSD")).last_price) == rows[6][0]
        await venue.advance_to(START + 6 * length - 1)
        assert market.said == []
        await venue.advance_to(START + 100 * length)
        assert await market.candles() == market.expected(-6)
        book = await market.reader.depth("BTCUSD")
    assert Decimal(book.bids[0].price) <= rows[-1][3] <= Decimal(book.asks[0].price)
    (ended,) = market.said
    assert "BTCUSD: the candles have ended" in ended
    assert market.events[0].text.startswith("trading the past")


@pytest.mark.ci
async def test_small_steps_move_the_price_within_a_candle_and_keep_its_volume(tmp_path):
    market = Market(tmp_path, [RISING, FALLING])
    async with market.open() as venue:
        for seconds in range(10, 121, 10):
            await venue.advance_to(START + seconds * SECOND)
        assert await market.candles() == market.expected(0)
        prices = [Decimal(trade.price) for trade in (await market.reader.past_trades("BTCUSD")).trades]
    assert len(set(prices)) > 12


@pytest.mark.parametrize("length", [MINUTE, HOUR])
@pytest.mark.ci
async def test_the_seed_decides_the_path_and_the_steps_of_the_clock_do_not(tmp_path_factory, length):
    async def play(seed, steps):
        market = Market(tmp_path_factory.mktemp("path"), [(*RISING[:4], "90"), (*FALLING[:4], "120")], length)
        async with market.open(f"seed = {seed}") as venue:
            for side, limit, stop in (BUY, "99.70", "100.40"), (SELL, "101", "99.10"):
                await market.alice.new_order("BTCUSD", side, "1", limit, cl_ord_id=limit)
                await market.alice.market_order("BTCUSD", side, "1", stop_price=stop, partner=limit, cl_ord_id=stop)
            await market.alice.market_order("BTCUSD", SELL, "1", trail="1.5", cl_ord_id="trailing")
            for step in range(1, steps + 1):
                await venue.advance_to(START + 3 * length // 2 * step // steps)
            return await market.fills(), (await market.candles())[1]

    fills, unfinished = await play(seed=1, steps=1)
    assert len(fills) == 3
    assert await play(seed=1, steps=37) == (fills, unfinished)
    assert await play(seed=2, steps=1) != (fills, unfinished)


@pytest.mark.parametrize(("seconds", "passed"), [(30, 2), (58, 4)])
@pytest.mark.ci
async def test_a_bookmark_that_counts_the_four_prices_is_continued(tmp_path, seconds, passed):
    market = Market(tmp_path, [RISING, FALLING])
    async with market.open() as venue:
        await venue.advance_to(START + seconds * SECOND)
    bookmark = tmp_path / "data" / "BTCUSD.candle"
    first, shift, candle, _, lots, _ = bookmark.read_text().split()
    bookmark.write_text(f"{first} {shift} {candle} {passed} {lots}")
    async with market.open() as venue:
        await venue.advance_to(START + HOUR)
        assert await market.candles() == market.expected(0)


@pytest.mark.ci
async def test_a_fast_clock_leaves_out_nothing(tmp_path):
    market = Market(tmp_path, generated(4))
    async with market.open(speed=100_000):
        while not market.said:  # noqa: ASYNC110
            await asyncio.sleep(0.01)
        assert await market.candles() == market.expected(0)


@pytest.mark.ci
async def test_users_trade_within_the_range_and_do_not_change_the_prices(tmp_path):
    market = Market(tmp_path, [RISING, FALLING])
    async with market.open() as venue:
        await market.alice.new_order("BTCUSD", BUY, "1", "98.50", cl_ord_id="reached")
        await market.alice.new_order("BTCUSD", BUY, "1", "94", cl_ord_id="unreached")
        # After the close is reached.
        await venue.advance_to(START + 58 * SECOND)
        await market.alice.market_order("BTCUSD", BUY, "20", cl_ord_id="late")
        await market.alice.market_order("BTCUSD", SELL, "2", stop_price="97", cl_ord_id="stop")
        await venue.advance_to(START + 2 * MINUTE)
        assert await market.fills() == [Decimal("98.50"), Decimal("103.01"), 97]
        assert [row[:4] for row in (await market.candles()).values()] == [row[:4] for row in market.rows]


@pytest.mark.ci
async def test_a_stop_in_a_gap_is_filled_at_the_open(tmp_path):
    market = Market(tmp_path, [RISING, ("90", "91", "89", "90", "4")])
    async with market.open() as venue:
        await market.alice.market_order("BTCUSD", SELL, "2", stop_price="97", cl_ord_id="stop")
        await venue.advance_to(START + 2 * MINUTE)
        assert await market.fills() == [90]
        assert (await market.candles())[1][:4] == market.rows[1][:4]


@pytest.mark.parametrize("rules", ["", 'band = "2"'])
@pytest.mark.parametrize("past", ["0s", "3m"])
@pytest.mark.ci
async def test_prices_are_exact_where_the_volume_cannot_be(tmp_path, past, rules):
    market = Market(tmp_path, [(*RISING[:4], "0"), ("103",) * 4 + ("0",), (*FALLING[:4], "0.001")])
    async with market.open(f'past = "{past}"', rules=rules) as venue:
        await venue.advance_to(START + 3 * MINUTE)
        # The flat candle needs no trade.
        assert [row[:4] for row in (await market.candles()).values()] == [market.rows[0][:4], market.rows[2][:4]]


@pytest.mark.parametrize(("clock", "later"), [("00:01:30", 0), ("00:09:00", 8)])
@pytest.mark.ci
async def test_a_restart_continues_with_the_candle_that_was_interrupted(tmp_path, clock, later):
    market = Market(tmp_path, generated(5))
    async with market.open('past = "2m"') as venue:
        await venue.advance_to(START + 90 * SECOND)
    async with market.open('past = "2m"', clock) as venue:
        await venue.advance_to(START + HOUR)
        found = await market.candles()
    assert [found[at] for at in (-2, -1, 0, 1 + later, 2 + later)] == market.rows
    assert len(found) == 5 + bool(later)


@pytest.mark.ci
async def test_align_keeps_the_minutes_of_the_file(tmp_path):
    market = Market(tmp_path, generated(12))
    async with market.open('past = "2m", align = "10m"', "00:17:20") as venue:
        await venue.advance_to(START + HOUR)
        assert await market.candles() == market.expected(10)


async def test_the_file_goes_on_during_a_halt(tmp_path):
    market = Market(tmp_path, generated(4))
    async with market.open() as venue:
        await market.alice.set_rules("BTCUSD", phase=pb.PHASE_HALTED, cancel_orders=True)
        await venue.advance_to(START + 2 * MINUTE)
        await market.alice.set_rules("BTCUSD", phase=pb.PHASE_CONTINUOUS)
        await venue.advance_to(START + HOUR)
        found = await market.candles()
    assert [found.get(at) for at in (1, 2, 3)] == [None, *market.rows[2:]]


async def test_prices_that_the_rules_forbid_are_reported_once(tmp_path):
    market = Market(tmp_path, [RISING, FALLING])
    async with market.open(rules='reference_price = "100"\nstatic_band = "3"') as venue:
        await venue.advance_to(START + 2 * MINUTE - 1)
    (said,) = market.said
    assert "the flow skips some prices in the file: price: 104.00 is beyond the static band" in said


@pytest.mark.parametrize(
    ("flow", "message"),
    [('past = "3m"', "covers only 2m, which is less than the past of BTCUSD"), ("speed = 2", "set test = true and")],
)
async def test_settings_that_cannot_work_are_refused(tmp_path, flow, message):
    with pytest.raises(InputError, match=message):
        async with Market(tmp_path, [RISING, FALLING]).open(flow):
            pass


@pytest.mark.ci
def test_daily_candles_are_played_step_by_step(tmp_path):
    market = Market(tmp_path, generated(5), 24 * HOUR)
    (tmp_path / "venue.toml").write_text(
        'instruments.BTCUSDT = { tick = "0.01", lot = "0.00001", flow = { candles = "candles.csv", past = "2d" } }'
    )
    with Venue(tmp_path / "venue.toml") as venue:
        reader = venue.reader(1)
        for day in (2, 3):
            venue.advance(days=1)
            candles = reader.candles("BTCUSDT", "1d").candles
            assert [Decimal(each.close) for each in candles[:-1]] == [row[3] for row in market.rows[: day + 1]]


@pytest.mark.ci
@pytest.mark.parametrize(("patience_s", "count"), [(0, 1), (1000, 0)])
def test_only_a_long_start_shows_how_far_the_files_are_read(tmp_path, monkeypatch, patience_s, count):
    monkeypatch.setattr("matchengine.bot_testing.venue.PROGRESS_S", patience_s)
    monkeypatch.setattr("matchengine.up.flows.candle_rows._PROGRESS_ROWS", 2)
    (path := tmp_path / "a.csv").write_text("2024-01-01,2,2,2,2,1\n2024-01-02,2,2,2,2,1\n")
    venue = Venue(f"instruments.ACME.flow.candles = '{path}'")
    lines = []
    venue.on_progress = lines.append
    with venue:
        assert lines == [f"reading {path}: 2 candles"] * count


@pytest.mark.parametrize(
    ("past", "setting", "days"), [("2d", "", None), ("40d", "", 0), ("40d", "journal_days = 7", 7)]
)
def test_a_long_past_is_kept_unless_the_file_says_otherwise(past, setting, days):
    text = f'instruments.ACME.flow = {{ candles = "a.csv", past = "{past}" }}\n[venue]\n{setting}'
    assert read_venue("venue.toml", text).up.journal_days == days
