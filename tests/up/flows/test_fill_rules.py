"""When a flow of candles fills a resting order, and the spread that it keeps."""

import random
from datetime import UTC, datetime, timedelta
from decimal import Decimal

import pytest

from matchengine import BUY, SELL
from matchengine.testing import Venue
from matchengine.up.flows.candle_file import FileCandle
from matchengine.up.flows.candle_path import CLOSE, CandlePaths

pytestmark = pytest.mark.ci

START = datetime(2030, 1, 7, tzinfo=UTC)
FIRST_MS = 1_709_251_200_000
MARKETS = {
    "ACME": "instruments.ACME = { tick = '1', lot = '1' }",
    "ACMEUSDT-PERP": """
        assets.USDT.decimals = 8
        contracts.ACMEUSDT = { tick = '1', lot = '1' }
        accounts.alice = { number = 1, futures = '1000000' }
    """,
}
STILL = (100, 100, 100, 100)
both_products = pytest.mark.parametrize("symbol", MARKETS)


def open_venue(directory, symbol, rows, fills="through", spread=1):
    """The first row is the past."""
    path = directory / "candles.csv"
    path.write_text(
        "".join(f"{FIRST_MS + at * 60_000},{','.join(map(str, row))},1000\n" for at, row in enumerate(rows))
    )
    table = "instruments.ACME" if symbol == "ACME" else "contracts.ACMEUSDT"
    flow = f"{table}.flow = {{ candles = '{path}', past = '1m', fills = '{fills}', spread = {spread} }}"
    return Venue(MARKETS[symbol], flow, clock_start=START)


def best_prices(venue, symbol):
    book = venue.reader(1).depth(symbol)
    return int(book.bids[0].price), int(book.asks[0].price)


@both_products
@pytest.mark.parametrize(("fills", "filled", "extremes"), [("touch", [97, 103], (97, 103)), ("through", [], (98, 102))])
def test_a_touch_fills_only_where_the_flow_says_so(tmp_path, symbol, fills, filled, extremes):
    with open_venue(tmp_path, symbol, [STILL, (100, 103, 97, 100), (100, 104, 96, 100), STILL], fills) as venue:
        venue.client(1).new_order(symbol, BUY, "5", "97", cl_ord_id=1)
        venue.client(1).new_order(symbol, SELL, "5", "103", cl_ord_id=2)
        venue.advance(seconds=59)
        assert sorted(fill.price for fill in venue.fills(1)) == filled
        (candle,) = venue.reader(1).candles(symbol, "1m", since=START).candles
        assert (int(candle.low), int(candle.high)) == extremes
        venue.advance(minutes=1)
        assert sorted(fill.price for fill in venue.fills(1)) == [97, 103]


@both_products
def test_orders_on_both_sides_of_a_bouncing_price_wait(tmp_path, symbol):
    with open_venue(tmp_path, symbol, [(101, 101, 100, 100), (100, 101, 100, 101)] * 3) as venue:
        assert best_prices(venue, symbol) == (100, 101)
        venue.client(1).new_order(symbol, BUY, "5", "100", cl_ord_id=1)
        venue.client(1).new_order(symbol, SELL, "5", "101", cl_ord_id=2)
        for _ in range(12):
            venue.advance(seconds=19)
            assert best_prices(venue, symbol) == (100, 101)
        assert venue.fills(1) == []


@both_products
def test_a_stop_at_the_price_of_a_spared_order_still_triggers(tmp_path, symbol):
    with open_venue(tmp_path, symbol, [STILL, (100, 100, 97, 100), STILL]) as venue:
        venue.client(1).new_order(symbol, BUY, "5", "97", cl_ord_id=1)
        venue.client(1).market_order(symbol, SELL, "3", stop_price="97", cl_ord_id=2)
        venue.advance(minutes=1)
        assert [fill.quantity for fill in venue.fills(1) if fill.side == SELL] == [3]


def test_the_mark_reaches_the_price_at_which_the_market_stops_short(tmp_path):
    with open_venue(tmp_path, "ACMEUSDT-PERP", [STILL, (100, 100, 97, 97), STILL]) as venue:
        venue.client(1).new_order("ACMEUSDT-PERP", BUY, "5", "97", cl_ord_id=1)
        venue.advance(seconds=59)
        (contract,) = venue.reader(1).contracts().contracts
        assert (Decimal(contract.mark_price), Decimal(contract.last_price)) == (97, 98)


@pytest.mark.parametrize(("spread", "book"), [(1, (100, 101)), (2, (99, 101))])
def test_the_spread(tmp_path, spread, book):
    with open_venue(tmp_path, "ACME", [STILL] * 3, spread=spread) as venue:
        assert best_prices(venue, "ACME") == book


@both_products
@pytest.mark.parametrize("seed", range(3))
def test_an_order_fills_exactly_if_the_path_passes_it(tmp_path, symbol, seed):
    chance = random.Random(seed)
    rows = [STILL]
    for _ in range(25):
        first = rows[-1][-1] + chance.choice((-1, 0, 0, 1))
        close = first + chance.randint(-2, 2)
        rows.append((first, max(first, close) + chance.randint(0, 2), min(first, close) - chance.randint(0, 2), close))
    paths = CandlePaths([FileCandle(FIRST_MS + at * 60_000, *row, 1000) for at, row in enumerate(rows)], 1)
    passed = []
    with open_venue(tmp_path, symbol, rows) as venue:
        client = venue.client(1)
        for at in range(1, len(rows)):
            moment = chance.randrange(CLOSE)
            venue.advance(to=START + timedelta(minutes=at - 1, milliseconds=55_000 * moment // CLOSE))
            bid, ask = best_prices(venue, symbol)
            coming = paths.price_path(at).prices(moment, CLOSE)
            for distance in chance.sample(range(3), 2):
                client.new_order(symbol, BUY, "1", str(bid - distance), cl_ord_id=f"b{at}-{distance}")
                client.new_order(symbol, SELL, "1", str(ask + distance), cl_ord_id=f"s{at}-{distance}")
                passed += [f"b{at}-{distance}"] * (min(coming) < bid - distance)
                passed += [f"s{at}-{distance}"] * (max(coming) > ask + distance)
            while (left := START + timedelta(minutes=at, seconds=-1) - venue.now()) > timedelta():
                venue.advance(seconds=min(left.total_seconds(), chance.choice((3, 20, 60))))
            client.cancel_all(symbol)
        assert sorted(fill.cl_ord_id for fill in venue.fills(1)) == sorted(passed) != []
