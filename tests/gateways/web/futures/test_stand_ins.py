"""The spot API has the public data of a contract whose pair is not listed, and takes no orders in it."""

import asyncio
import json
from decimal import Decimal
from importlib import import_module

import pytest
from futures_callers import LIMIT, Bot, futures_venue, listening, picked
from running_gateway import another_gateway
from websockets.asyncio.client import connect

from matchengine.gateways.web.server.binance_hosts import is_futures_host, is_spot_host
from matchengine.testing import Venue
from missing import require_packages

BID = {"side": "BUY", "price": "59000", "quantity": "0.1", **LIMIT}


@pytest.fixture(scope="module")
def venue():
    with Venue('extends = "binance_futures"', "venue.strict.weight_per_minute = 0") as venue:
        venue.move_price("BTCUSDT", "60000")
        yield venue


@pytest.fixture(scope="module")
def venue_with_a_pair():
    with futures_venue() as venue:
        venue.move_price("BTCUSDT-PERP", "50000")
        venue.move_price("ETHUSDT", "3000")
        yield venue


@pytest.fixture
def alice(venue):
    return Bot(venue, "alice")


async def send(trader, request):
    return (await asyncio.to_thread(request.send, f"http://{trader.address}")).body


async def first_message(venue, host, path):
    """From a plain gateway, on a connection whose header Host has another name."""
    async with another_gateway(venue.directory, venue.address) as trader:
        own_host, port = trader.address.split(":")
        async with connect(f"ws://{host}{path}", host=own_host, port=int(port), proxy=None) as stream:
            return json.loads(await stream.recv())


@pytest.mark.parametrize("route", ["ticker/price", "ticker/bookTicker", "ticker/24hr", "ticker", "ticker/tradingDay"])
def test_a_ticker_has_the_name_of_the_pair(alice, route):
    assert alice.public(f"/api/v3/{route}?symbol=BTCUSDT")["symbol"] == "BTCUSDT"
    assert [row["symbol"] for row in alice.public(f"/api/v3/{route}?symbols=[%22ETHUSDT%22]")] == ["ETHUSDT"]


def test_prices_candles_books_and_trades_are_those_of_the_contract(alice):
    def of_both(route):
        return alice.public(f"/api/v3/{route}"), alice.public(f"/fapi/v1/{route}")

    spot, futures = of_both("ticker/price")
    assert [picked(row, "symbol price") for row in spot] == [picked(row, "symbol price") for row in futures]
    spot, futures = of_both("klines?symbol=BTCUSDT&interval=1m")
    assert spot == futures != []
    spot, futures = of_both("depth?symbol=BTCUSDT")
    assert spot["bids"] == futures["bids"] != []
    spot, futures = of_both("trades?symbol=BTCUSDT")
    assert [row["id"] for row in spot] == [row["id"] for row in futures] != []
    assert float(alice.public("/api/v3/avgPrice?symbol=BTCUSDT")["price"]) > 0


def test_the_pair_has_the_filters_of_the_contract(alice):
    row = alice.public("/api/v3/exchangeInfo")["symbols"][0]
    assert picked(row, "symbol baseAsset quoteAsset status") == ["BTCUSDT", "BTC", "USDT", "TRADING"]
    assert row["isSpotTradingAllowed"] is False
    filters = {each["filterType"]: each for each in row["filters"]}
    assert Decimal(filters["PRICE_FILTER"]["tickSize"]) == Decimal("0.1")
    assert Decimal(filters["LOT_SIZE"]["stepSize"]) == Decimal("0.001")
    assert Decimal(filters["NOTIONAL"]["minNotional"]) == 50


@pytest.mark.parametrize(
    ("route", "values"),
    [
        ("POST /api/v3/order", BID),
        ("POST /api/v3/order", {"side": "BUY", "type": "MARKET", "quoteOrderQty": "100"}),
        ("POST /api/v3/order/test", BID),
        ("GET /api/v3/openOrders", {}),
        ("GET /api/v3/myTrades", {}),
        ("GET /api/v3/myFilters", {}),
        ("GET /sapi/v1/asset/tradeFee", {}),
    ],
)
def test_trading_in_the_pair_is_refused_with_the_reason(alice, route, values):
    refusal = alice(route, **values)
    assert refusal["code"] == -1121
    assert refusal["detail"].startswith("symbol 'BTCUSDT' is only a contract here")
    assert alice("GET openOrders") == []


@pytest.mark.parametrize("symbol", ["BTCUSDT-PERP", "SOLUSDT"])
def test_other_names_are_not_listed(alice, symbol):
    assert alice.public(f"/api/v3/ticker/price?symbol={symbol}")["detail"].endswith("is not listed")
    assert alice("POST /api/v3/order", symbol=symbol, **BID)["detail"].endswith("is not listed")


async def test_a_new_gateway_without_binances_rules_does_the_same(venue, alice):
    async with another_gateway(venue.directory, venue.address) as trader:
        refusal = await send(trader, alice.request("POST /api/v3/order", **BID))
        assert "is only a contract here" in refusal["detail"]
        assert (await send(trader, alice.request("GET /api/v3/ticker/price")))["symbol"] == "BTCUSDT"


def test_spots_streams_have_the_name_of_the_pair(venue):
    streams = ("trade", "aggTrade", "kline_1m", "ticker", "miniTicker", "avgPrice", "depth", "bookTicker")
    names = {*(f"btcusdt@{each}" for each in streams), "!miniTicker@arr"}
    with listening(venue, f"/stream/ws/{'/'.join(names)}") as events:
        venue.wait_until(lambda: venue.streams() == names, timeout_s=60)
        venue.move_price("BTCUSDT", "60010")
        found = events()
    of_all_markets = [ticker for each in found if isinstance(each, list) for ticker in each]
    of_the_pair = [each for each in found if isinstance(each, dict)]
    assert len({each.get("e") for each in of_the_pair}) == len(streams)
    assert {each["s"] for each in of_the_pair} == {each["s"] for each in of_all_markets} == {"BTCUSDT"}
    assert 'PERP"' not in json.dumps(found)
    assert not any("pu" in each for each in of_the_pair)


@pytest.mark.parametrize(
    ("host", "path", "field"),
    [
        ("stream.binance.com", "/ws", "bids"),
        ("127.0.0.1", "/stream/ws", "bids"),
        ("fstream.binance.com", "/ws", "b"),
        ("127.0.0.1", "/ws", "b"),
    ],
)
async def test_the_address_chooses_the_form_of_a_stream_that_both_products_have(venue, host, path, field):
    assert field in await first_message(venue, host, f"{path}/btcusdt@depth5@100ms")


def test_candles_without_a_base_are_spots(venue):
    with listening(venue, "/ws/btcusdt@kline_1m") as events:
        venue.move_price("BTCUSDT", "60020")
        assert picked(events()[-1], "e s") == ["kline", "BTCUSDT"]


async def test_the_host_of_futures_has_no_streams_of_spot(venue):
    message = await first_message(venue, "fstream.binance.com", "/ws/btcusdt@avgPrice")
    assert "there is no stream" in message["error"]["msg"]


@pytest.mark.parametrize(
    ("host", "is_futures", "is_spot"),
    [
        ("fstream.binance.com:443", True, False),
        ("demo-fstream.binance.com", True, False),
        ("stream.binancefuture.com", True, False),
        ("stream.binance.com:9443", False, True),
        ("data-stream.binance.vision", False, True),
        ("stream.testnet.binance.vision", False, True),
        ("fstream.example.com", False, False),
        ("", False, False),
    ],
)
def test_a_host_names_its_product(host, is_futures, is_spot):
    assert (is_futures_host(host), is_spot_host(host)) == (is_futures, is_spot)


def test_a_venue_with_a_pair_has_only_pairs_in_its_lists(venue_with_a_pair):
    bot = Bot(venue_with_a_pair, "alice")
    assert [picked(row, "symbol price") for row in bot.public("/api/v3/ticker/price")] == [["BTCUSDT", 0]]
    assert picked(bot.public("/api/v3/ticker/price?symbol=BTCUSDT"), "price") == [0]
    assert picked(bot.public("/api/v3/ticker/price?symbol=ETHUSDT"), "price") == [3000]


async def test_the_host_of_futures_means_the_contract_beside_its_pair(venue_with_a_pair):
    assert (await first_message(venue_with_a_pair, "fstream.binance.com", "/ws/btcusdt@depth5"))["b"]


@pytest.mark.ci
def test_ccxt_reads_the_pair_and_trades_the_contract():
    require_packages("ccxt")
    ccxt = import_module("ccxt")
    with Venue('extends = "binance_futures"') as venue:
        venue.move_price("BTCUSDT", "60000")
        spot = venue.ccxt("alice", ccxt.binance)
        assert spot.fetch_ticker("BTC/USDT")["last"] == spot.fetch_ohlcv("BTC/USDT")[-1][4] == 60_000
        with pytest.raises(ccxt.BadSymbol, match="is only a contract here"):
            spot.create_market_buy_order("BTC/USDT", 0.01)
        futures = venue.ccxt("alice", ccxt.binance, options={"defaultType": "future"})
        assert futures.create_market_buy_order("BTC/USDT", 0.01)["symbol"] == "BTC/USDT:USDT"
        assert futures.fetch_ticker("BTC/USDT")["symbol"] == "BTC/USDT:USDT"
        assert [each["contracts"] for each in futures.fetch_positions()] == [0.01]
