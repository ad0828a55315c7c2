"""A cut of the journal removes old rows, and breaks nothing else."""

import json
import runpy
from itertools import count
from pathlib import Path
from types import SimpleNamespace

import pytest
from running_gateway import LIMIT, WebCaller
from websockets.sync.client import connect

from aged_venues import aged_venue
from matchengine.gateways.web.spot import last_updates
from matchengine.testing import Venue
from matchengine.venue.journal.view import JournalView
from missing import require_packages

SYMBOL = "BTCUSDT"
START = 'venue.test = true\nvenue.clock_start = "2025-03-10T00:00:00Z"'
START_MS = 1_741_564_800_000
RETRIES = Path(__file__).resolve().parents[3] / "examples/retries.py"


def ask(venue, path, method="GET", name="alice", **values):
    caller = WebCaller(venue.directory, venue.url.removeprefix("http://"))
    return caller.signed(method, path, venue.keys.get(name), **values)


def bid(venue, prefix="", name="alice"):
    terms = {"symbol": SYMBOL, "side": "BUY", "quantity": "0.01", "price": "59000", **LIMIT}
    return ask(venue, f"{prefix}order", "POST", name, **terms)["orderId"]


def now_ms(venue):
    return round(venue.now().timestamp() * 1000)


@pytest.fixture(
    scope="module", params=[("binance", "/api/v3/"), ("binance_futures", "/fapi/v1/")], ids=["spot", "futures"]
)
def aged(request, tmp_path_factory):
    """A venue with Binance's rules, and the prefix of its routes.  Alice's only order was filled before the cut."""
    example, prefix = request.param

    def trade(venue):
        venue.move_price(SYMBOL, "60000")
        venue.fill(bid(venue, prefix))

    with aged_venue(tmp_path_factory.mktemp("aged"), f'extends = "{example}"', START, before=trade) as venue:
        yield venue, prefix


@pytest.mark.ci
def test_absent_orders_and_empty_lists_get_the_responses_of_binance(aged):
    venue, prefix = aged
    own = {"symbol": SYMBOL}
    absent = [("order", own | {"origClientOrderId": "lost"}), ("order", own | {"orderId": 1})]
    if prefix == "/api/v3/":
        absent.append(("orderList", {"origClientOrderId": "lost"}))
        lists = {"allOrders": own, "myTrades": own, "allOrderList": {}}
    else:
        absent.append(("algoOrder", {"clientAlgoId": "lost"}))
        lists = dict.fromkeys(("allOrders", "userTrades", "allAlgoOrders", "forceOrders"), own)
    for path, values in absent:
        assert ask(venue, prefix + path, **values)["code"] == -2013, path
    for path, values in lists.items():
        for period in ({}, {"startTime": START_MS}, {"endTime": START_MS}):
            assert ask(venue, prefix + path, **values, **period) == [], (path, period)


@pytest.mark.ci
def test_a_journal_that_has_lost_entries_denies_nothing(aged, monkeypatch):
    venue, prefix = aged
    monkeypatch.setattr(JournalView, "has_loss", True)
    assert ask(venue, prefix + "order", symbol=SYMBOL, origClientOrderId="lost")["code"] == -1127
    assert ask(venue, prefix + "allOrders", symbol=SYMBOL)["code"] == -1127


@pytest.mark.ci
def test_trades_and_candles_continue_with_what_is_kept(aged):
    venue, prefix = aged

    def public(path, **values):
        return ask(venue, prefix + path, name=None, symbol=SYMBOL, **values)

    assert public("trades") == public("aggTrades", fromId=0) == []
    assert public("klines", interval="1h", startTime=START_MS, endTime=START_MS) == []
    assert public("klines", interval="1h", startTime=START_MS)[0][0] == START_MS + 3_600_000
    venue.move_price(SYMBOL, "61000")
    assert public("aggTrades", fromId=0) == public("aggTrades") != []
    (month,) = public("klines", interval="1M")
    assert (month[0], float(month[4])) == (START_MS - 9 * 86_400_000, 61_000)
    streams = "ws" if prefix == "/api/v3/" else "market/ws"
    with connect(f"{venue.ws_url}/{streams}/btcusdt@kline_1M") as socket:
        candle = json.loads(socket.recv(60))["k"]
    assert (candle["t"], candle["c"]) == (month[0], month[4])


@pytest.mark.ci
def test_the_recipe_orders_again_at_a_venue_that_denies_no_forgotten_order(tmp_path, monkeypatch):
    require_packages("ccxt")
    recipe = runpy.run_path(str(RETRIES))["place"].__globals__
    recipe["time"] = SimpleNamespace(monotonic=count(step=5).__next__, sleep=lambda _seconds: None)

    def lose_the_request(*_terms):
        monkeypatch.undo()
        raise recipe["ccxt"].RequestTimeout

    with aged_venue(tmp_path, 'extends = "binance"', "venue.strict.as_binance = false", START) as venue:
        exchange = venue.ccxt("alice")
        monkeypatch.setattr(exchange, "create_order", lose_the_request)
        order = recipe["place"](exchange, "BTC/USDT", "limit", "buy", 0.01, 59_000)
        assert [each["id"] for each in exchange.fetch_open_orders("BTC/USDT")] == [order["id"]]
        with pytest.raises(recipe["ccxt"].BadRequest, match="no longer kept"):
            recipe["find"](exchange, None, "BTC/USDT", {"clientOrderId": "forgotten"}, START_MS)


def test_the_orders_of_a_period_are_found_without_reading_the_others(monkeypatch):
    read = set()
    page_rows = last_updates.page_rows

    def noted_rows(page):
        rows = page_rows(page)
        read.update(row.order_id for row in rows)
        return rows

    def selected(**values):
        read.clear()
        return [row["orderId"] for row in ask(venue, "allOrders", symbol=SYMBOL, **values)]

    monkeypatch.setattr(last_updates, "page_rows", noted_rows)
    monkeypatch.setattr(last_updates, "_SPARE_ORDERS", 0)
    with Venue('extends = "binance"') as venue:
        old = [bid(venue) for _ in range(4)]
        venue.advance(seconds=1)
        start = now_ms(venue)
        new = [bid(venue) for _ in range(4)]
        venue.fill(old[0])
        venue.fill(old[1], "0.001")
        assert selected(startTime=start) == sorted(read) == old[:2] + new
        assert selected(startTime=start, limit=3) == old[:2] + new[:1]
        assert new[-1] not in read
        assert selected(endTime=start, limit=2) == sorted(read) == new[2:]
        venue.advance(seconds=1)
        for order_id in (old[1], new[-1]):
            ask(venue, "order", "DELETE", symbol=SYMBOL, orderId=order_id)
        assert selected(startTime=start, endTime=start) == old[:1] + new[:3]
        assert selected(endTime=start, limit=2) == new[1:3]
