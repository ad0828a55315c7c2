"""The fixture ``binance`` applies the price band to each side, and its filters to stop prices and icebergs."""

import pytest

from matchengine.testing import Venue
from signed_requests import rest_request

pytestmark = pytest.mark.ci

BAND = "PERCENT_PRICE_BY_SIDE"
LIMIT = {"type": "LIMIT", "timeInForce": "GTC"}
STOP_LIMIT = LIMIT | {"type": "STOP_LOSS_LIMIT"}
#: At a price of 60,000: an order at a bound, what takes it beyond, and the filter that it then fails.
BOUNDS = [
    (LIMIT | {"side": "BUY", "price": "30000"}, {"price": "29999.99"}, BAND),
    (LIMIT | {"side": "BUY", "price": "72000"}, {"price": "72000.01"}, BAND),
    (LIMIT | {"side": "SELL", "price": "48000"}, {"price": "47999.99"}, BAND),
    (LIMIT | {"side": "SELL", "price": "120000"}, {"price": "120000.01"}, BAND),
    ({"type": "STOP_LOSS", "side": "SELL", "stopPrice": "48000"}, {"stopPrice": "47999.99"}, BAND),
    ({"type": "TAKE_PROFIT", "side": "SELL", "stopPrice": "120000"}, {"stopPrice": "120000.01"}, BAND),
    (STOP_LIMIT | {"side": "BUY", "price": "70000", "stopPrice": "72000"}, {"stopPrice": "72000.01"}, BAND),
    (
        STOP_LIMIT | {"side": "SELL", "price": "51000", "stopPrice": "50000", "quantity": "0.0001"},
        {"stopPrice": "49999.99"},
        "NOTIONAL",
    ),
    (LIMIT | {"side": "BUY", "price": "50000", "icebergQty": "0.0001"}, {"icebergQty": "0.00009"}, "NOTIONAL"),
]


def send(venue, method, path, **values):
    values = {"symbol": "BTCUSDT", "recvWindow": 60_000} | values
    return rest_request(method, path, venue.keys["alice"], **values).send(venue.url)[2]


@pytest.mark.parametrize("name", ["binance", "venue"])
@pytest.mark.binance_with('accounts.alice.funds.BTC = "1"')
def test_only_binance_refuses_an_order_beyond_a_bound(request, name):
    venue = request.getfixturevalue(name)
    venue.move_price("BTCUSDT", "60000")
    for order, beyond, failed in BOUNDS:
        at_bound = {"quantity": "0.001"} | order
        assert send(venue, "POST", "order/test", **at_bound) == {}, order
        response = send(venue, "POST", "order/test", **at_bound | beyond)
        assert response.get("msg") == (f"Filter failure: {failed}" if name == "binance" else None), beyond


@pytest.mark.binance_with('accounts.alice.funds.BTC = "1"')
def test_a_stop_that_the_band_has_left_behind_can_still_be_reduced(binance):
    binance.move_price("BTCUSDT", "60000")
    stop = send(binance, "POST", "order", type="STOP_LOSS", side="SELL", quantity="0.5", stopPrice="50000")
    binance.move_price("BTCUSDT", "70000")
    binance.advance(minutes=10)
    assert (
        send(binance, "POST", "order", type="STOP_LOSS", side="SELL", quantity="0.1", stopPrice="50000")["code"]
        == -1013
    )
    assert "code" not in send(binance, "PUT", "order/amend/keepPriority", orderId=stop["orderId"], newQty="0.4")


@pytest.mark.binance_with('accounts.alice.funds.BTC = "0.010000009"')
def test_a_whole_balance_can_be_the_amount_of_an_order(binance):
    binance.move_price("ETHBTC", "0.05")
    account = rest_request("GET", "account", binance.keys["alice"], recvWindow=60_000).send(binance.url)[2]
    (free,) = (row["free"] for row in account["balances"] if row["asset"] == "BTC")
    assert free == "0.01000000"
    order = send(binance, "POST", "order", symbol="ETHBTC", type="MARKET", side="BUY", quoteOrderQty=free)
    assert order["status"] == "FILLED"


def test_candles_keep_their_volume_in_a_venue_that_keeps_an_older_lot(tmp_path):
    (candles := tmp_path / "candles.csv").write_text(
        "\n".join(f"{1709251200000 + 60_000 * minute},0.05,0.051,0.049,0.05,8" for minute in range(4))
    )
    with Venue('extends = "binance"', 'instruments.ETHBTC.lot = "0.001"', directory=tmp_path / "data"):
        pass
    with Venue(
        'extends = "binance"', f"instruments.ETHBTC.flow.candles = '{candles}'", directory=tmp_path / "data"
    ) as venue:
        venue.advance(minutes=3)
        rows = rest_request("GET", "klines", symbol="ETHBTC", interval="1m").send(venue.url)[2]
    assert rows[1][5] == "8.00000000"
