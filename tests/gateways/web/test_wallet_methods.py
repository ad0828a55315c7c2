"""The routes under /sapi say what is true for the key, the account and the venue."""

import asyncio
from decimal import Decimal

import pytest
from running_gateway import Trader, trade

from matchengine.testing import Venue
from matchengine.venue.client.exchange import BUY, ExchangeClient
from signed_requests import Request

#: COIN has no market, and ACME no assets.
VENUE = """
assets = { BTC.decimals = 8, USDT.decimals = 8, ETH.decimals = 8, COIN.decimals = 2 }
instruments.BTCUSDT = { base = "BTC", quote = "USDT", tick = "1", lot = "1" }
instruments.ETHUSDT = { base = "ETH", quote = "USDT", tick = "1", lot = "1" }
instruments.ACME = {}
accounts.maker = { number = 7, funds = { BTC = "12", ETH = "50", COIN = "3" } }
accounts.taker = { number = 8, funds = { USDT = "100000" } }
"""


@pytest.fixture
async def trader():
    async with Venue(VENUE) as venue:
        yield Trader(venue.directory, venue.url.removeprefix("http://"), venue.address)


async def ask(trader, path, method="GET", **values):
    return await asyncio.to_thread(trader.signed, method, f"/sapi/{path}", trader.own_key, **values)


async def test_a_key_of_a_blocked_account_says_that_it_cannot_trade(trader):
    async def told():
        rights, status, trading = [
            await ask(trader, f"v1/account/{path}") for path in ("apiRestrictions", "status", "apiTradingStatus")
        ]
        return {name for name, value in rights.items() if value}, status["data"], trading["data"]["isLocked"]

    assert await told() == ({"enableReading", "enableSpotAndMarginTrading"}, "Normal", False)
    async with ExchangeClient(trader.node) as operator:
        await operator.set_limits(7, blocked=True)
    assert await told() == ({"enableReading"}, "Blocked", True)


async def test_no_account_has_a_discount_or_another_wallet(trader):
    assert await ask(trader, "v1/bnbBurn") == {"spotBNBBurn": False, "interestBNBBurn": False}
    assert set((await ask(trader, "v1/account/info")).values()) == {False}
    assert await ask(trader, "v1/asset/get-funding-asset", "POST", asset="BTC") == []
    assert (await ask(trader, "v1/asset/get-funding-asset", "POST", coin="BTC"))["code"] == -1104


async def test_the_coins_are_all_assets_and_the_names_in_markets(trader):
    await trade(trader.node, 500, symbol="BTCUSDT")
    async with ExchangeClient(trader.node, account=7) as client:
        await client.new_order("BTCUSDT", BUY, "1", "400", cl_ord_id="bid")
    coins = await ask(trader, "v1/capital/config/getall")
    assert {row["coin"]: (Decimal(row["free"]), Decimal(row["locked"]), row["trading"]) for row in coins} == {
        "BTC": (2, 0, True),
        "USDT": (4600, 400, True),
        "ETH": (50, 0, True),
        "COIN": (3, 0, False),
        "ACME": (0, 0, True),
        "USD": (0, 0, True),
    }
    assert [*await ask(trader, "v1/asset/assetDetail")] == [row["coin"] for row in coins]
    assert [*await ask(trader, "v1/asset/assetDetail", asset="ETH")] == ["ETH"]
    assert await ask(trader, "v1/capital/config/getall", unknown="1") == coins
    # Some clients send their key with every request.
    for headers in {}, {"X-MBX-APIKEY": trader.own_key.key}:
        unsigned = Request("GET", "/sapi/v1/capital/config/getall", headers)
        assert await asyncio.to_thread(trader.request, unsigned) == []


async def test_owned_assets_have_their_value_in_btc_where_prices_lead_to_it(trader):
    async def values(**parameters):
        rows = await ask(trader, "v3/asset/getUserAsset", "POST", **parameters)
        return {row["asset"]: Decimal(row["btcValuation"]) for row in rows}

    await trade(trader.node, 500, symbol="BTCUSDT")
    await trade(trader.node, 50, symbol="ETHUSDT")
    assert await values(needBtcValuation="true") == {"BTC": 2, "USDT": 11, "ETH": 4, "COIN": 0}
    assert await values(asset="ETH") == {"ETH": 0}
