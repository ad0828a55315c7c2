"""The fixture ``binance`` fails a bot where Binance would, and ``venue`` keeps its promises."""

import asyncio
import time
from decimal import Decimal

import aiohttp
import pytest

from signed_requests import rest_request

pytestmark = pytest.mark.binance_with('accounts.bob.funds = { USDT = "7", BTC = "1" }')

BUY = {"symbol": "BTCUSDT", "side": "BUY", "type": "MARKET", "quantity": "0.01"}
BID = BUY | {"type": "LIMIT", "timeInForce": "GTC"}


def call(venue, method, path, account="alice", **values):
    """The status, the headers and the body of the response."""
    return rest_request(method, path, venue.keys[account], recvWindow=60_000, **values).send(venue.url)


def answer(*arguments, **values):
    return call(*arguments, **values)[2]


@pytest.mark.ci
def test_the_same_bytes_buy_twice_and_the_fee_is_missing_from_what_was_bought(binance):
    binance.move_price("BTCUSDT", "60000")
    timestamp = time.time_ns() // 10**6
    for _ in range(2):
        call(binance, "POST", "order", **BUY, newClientOrderId="a", timestamp=timestamp)
    assert binance.balances("alice")["BTC"].total == Decimal("0.01998")
    assert answer(binance, "POST", "order", **BUY | {"side": "SELL", "quantity": "0.02"})["code"] == -2010


@pytest.mark.binance_with('instruments.SOLUSDT = { like = "ETHUSDT", base = "SOL" }', 'accounts.bob.funds.USDT = "50"')
@pytest.mark.ci
def test_markers_add_up_and_another_pair_has_binances_filters(binance):
    assert [binance.balances("bob")[asset].total for asset in ("USDT", "BTC", "SOL")] == [50, 1, 0]
    binance.move_price("SOLUSDT", "3000")
    assert answer(binance, "POST", "order", **BID | {"symbol": "SOLUSDT", "quantity": 10}, price=1)["code"] == -1013


@pytest.mark.ci
def test_all_keys_and_both_apis_share_the_weight_of_an_address_until_it_is_banned(binance):
    async def ping():
        async with aiohttp.ClientSession() as session, session.ws_connect(f"{binance.ws_url}/ws-api/v3") as socket:
            await socket.send_json({"id": 1, "method": "ping"})
            return await socket.receive_json(timeout=30)

    _, headers, info = rest_request("GET", "exchangeInfo").send(binance.url)
    assert (info["rateLimits"][0]["limit"], headers["X-MBX-USED-WEIGHT-1M"]) == (6000, "20")
    # A minute may end at any time, so this sends until it is banned.
    responses = []
    while not responses or responses[-1][0] != 418:
        assert len(responses) < 200
        responses += [call(binance, "GET", "openOrders", account) for account in ("alice", "bob")]
    assert {(status, body["code"]) for status, _, body in responses if status != 200} == {(429, -1003), (418, -1003)}
    assert max(int(headers["X-MBX-USED-WEIGHT-1M"]) for status, headers, _ in responses if status == 200) <= 6000
    assert all(0 < int(headers["Retry-After"]) <= 120 for status, headers, _ in responses if status != 200)
    with pytest.raises(aiohttp.WSServerHandshakeError, match="418"):
        asyncio.run(ping())
    binance.advance(days=1)
    assert asyncio.run(ping())["rateLimits"][0]["count"] in (3, 1)


@pytest.mark.parametrize("fixture", ["venue", "binance"])
@pytest.mark.ci
def test_a_cancellation_with_a_frozen_timestamp_leaves_no_order_open(request, fixture):
    venue = request.getfixturevalue(fixture)
    venue.move_price("BTCUSDT", "60000")
    frozen = {"symbol": "BTCUSDT", "timestamp": time.time_ns() // 10**6}
    for path, target in ("openOrders", {}), ("order", {"origClientOrderId": "order"}):
        for price in 59_000, 58_000:
            call(venue, "POST", "order", **BID | frozen, price=price, newClientOrderId=path)
            status, _, _ = call(venue, "DELETE", path, **frozen, **target)
            assert (status, venue.open_orders("alice")) == (200, [])
        # With nothing left to cancel, only ``venue`` returns the first response.
        assert call(venue, "DELETE", path, **frozen, **target)[0] == (200 if fixture == "venue" else 400)
