"""An account's own fee rates, as clients of Binance see them in spot and in futures."""

import pytest
from futures_callers import Bot, futures_venue, picked, reset_market

SPOT = """
[instruments.ETHUSDT]
base = "ETH"
quote = "USDT"
tick = "0.01"
lot = "0.001"
fee_mode = "quote"
max_fee = 3000
maker_fee = 1000
taker_fee = 2000
"""
ETH = {"symbol": "ETHUSDT"}
MARKET_BUY = ETH | {"side": "BUY", "type": "MARKET"}


@pytest.fixture(scope="module")
def venue():
    with futures_venue("assets.ETH.decimals = 8", "venue.strict.weight_per_minute = 0", SPOT) as venue:
        reset_market(venue)
        yield venue


def with_rates(venue, number, symbol, **rates):
    venue.client(f"bot{number}").set_fees(number, symbol, **rates)
    return Bot(venue, f"bot{number}")


def spot_rates(bot):
    """The maker's and the taker's rate in each place that has them."""
    tried = bot("POST /api/v3/order/test", **MARKET_BUY, quantity=1, computeCommissionRates="true")
    return [
        picked(tried["standardCommissionForOrder"], "maker taker"),
        picked(bot("GET /api/v3/account/commission", **ETH)["standardCommission"], "maker taker"),
        picked(bot("GET /sapi/v1/asset/tradeFee", **ETH)[0], "makerCommission takerCommission"),
    ]


def test_every_route_of_spot_has_the_rates_of_the_caller(venue):
    venue.set_book("ETHUSDT", asks=[("100", "50")])
    bot = with_rates(venue, 10, "ETHUSDT", maker_fee=-100, taker_fee=3000)
    assert spot_rates(bot) == [[-0.0001, 0.003]] * 3
    assert picked(bot("GET /api/v3/account", symbol=None)["commissionRates"], "taker") == [0.003]
    assert spot_rates(Bot(venue, "bot11")) == [[0.001, 0.002]] * 3
    assert spot_rates(with_rates(venue, 10, "ETHUSDT", maker_fee=0, taker_fee=None)) == [[0, 0.002]] * 3


def test_a_market_buy_is_paid_in_full_at_the_own_rate(venue):
    """Each account has 1,000.  9.98 cost 998, and at the market's rate a fee of 1.996."""
    venue.set_book("ETHUSDT", asks=[("100", "50")])
    refused = with_rates(venue, 12, "ETHUSDT", taker_fee=3000)("POST /api/v3/order", **MARKET_BUY, quantity="9.98")
    assert refused["code"] == -2010
    assert Bot(venue, "bot13")("POST /api/v3/order", **MARKET_BUY, quantity="9.98")["status"] == "FILLED"
    free = with_rates(venue, 14, "ETHUSDT", taker_fee=0)
    assert free("POST /api/v3/order", **MARKET_BUY, quantity="10")["status"] == "FILLED"


def test_a_contract_tells_and_charges_the_rates_of_the_caller(venue):
    names = "makerCommissionRate takerCommissionRate"
    bot = with_rates(venue, 15, "BTCUSDT-PERP", taker_fee=100)
    assert picked(bot("GET commissionRate"), names) == [0.0002, 0.0001]
    assert picked(Bot(venue, "bot16")("GET commissionRate"), names) == [0.0002, 0.0005]
    bot.market("BUY")
    assert picked(bot("GET userTrades")[0], "quoteQty commission") == [5000, 0.5]


def test_a_rate_that_cancels_an_order_is_set_all_the_same(venue):
    venue.set_mark("BTCUSDT", "50000")
    bot = Bot(venue, "bot17")
    assert bot.limit("BUY", "49995", quantity="3")["status"] == "NEW"
    with_rates(venue, 17, "BTCUSDT-PERP", maker_fee=100_000)
    assert bot("GET openOrders") == []
    assert picked(bot("GET commissionRate"), "makerCommissionRate") == [0.1]
