"""Each usual signed request is one round trip to the cluster, and the public data of a quiet market is none."""

import asyncio
import hmac
import time

import aiohttp
import pytest
from bot_day import ACME, AMEND, BID, NAMED, OCO, REPLACE, REPLACEMENT, STOP, A, code_of, open_market, sign
from running_gateway import acme_trader, another_gateway, until_followed

from matchengine.gateways.web.server.strict import StrictRules
from matchengine.replication.client.commands.command_queue import CommandQueue
from matchengine.replication.client.nodes.read_queue import ReadQueue
from matchengine.testing import Venue
from matchengine.venue.client.exchange import BUY, ExchangeClient
from tiers import ci, nightly

OLD_OCO = ACME | {"side": "SELL", "quantity": 1, "price": 110, "stopPrice": 80, "limitClientOrderId": "profit"}
SIGNED = {
    "a resting order": ("POST order", BID | NAMED),
    "its status": ("GET order", A),
    "an amendment": (AMEND, A | {"newQty": 4}),
    "a new price": ("PUT /order", A | {"price": 91}),
    "a replacement": (REPLACE, REPLACEMENT),
    "a cancellation": ("DELETE order", A | {"cancelRestrictions": "ONLY_NEW"}),
    "the status of an order that has ended": ("GET order", A),
    "an order that trades": ("POST order", BID | {"price": 100, "quantity": 1}),
    "the fills": ("GET myTrades", ACME),
    "a stop": ("POST order", STOP | NAMED | {"stopPrice": 80}),
    "the status of a stop": ("GET order", A),
    "a list": ("POST orderList/oco", OCO),
    "the open orders": ("GET openOrders", ACME),
    "all orders": ("GET allOrders", ACME),
    "the cancellation of a stop": ("DELETE order", A),
    "the cancellation of all orders": ("DELETE openOrders", ACME),
    "a list in the old form": ("POST order/oco", OLD_OCO),
    "the cancellation of one of its legs": ("DELETE order", ACME | {"origClientOrderId": "profit"}),
    "the account": ("GET account", {}),
}
STRICTLY_SIGNED = (
    "a resting order",
    "a replacement",
    "a cancellation",
    "an order that trades",
    "a stop",
    "the cancellation of a stop",
    "a list in the old form",
    "the cancellation of one of its legs",
)
PUBLIC = ("depth", "ticker/bookTicker", "ticker/price", "ticker/24hr", "avgPrice", "trades", "aggTrades", "klines")
MORE = {"klines": {"interval": "1m"}}


@pytest.fixture
def trips(monkeypatch):
    """A list that gets an item for each message with reads, and for each command that joins no other in flight."""
    found, next_message, add = [], ReadQueue.next_message, CommandQueue.add

    def counted_message(queue):
        found.append(reads := next_message(queue))
        return reads

    def counted_command(queue, command, ticket):
        if not len(queue):
            found.append("command")
        add(queue, command, ticket)

    # The gateway reads as it does at a node in another process.
    monkeypatch.setattr("matchengine.venue.client.exchange_reads.local_channel", lambda *_: None)
    monkeypatch.setattr(ReadQueue, "next_message", counted_message)
    monkeypatch.setattr(CommandQueue, "add", counted_command)
    return found


async def least_trips(trips, requests):
    """The least of three rounds: the first opens connections, and the gateway also reads by itself at times."""
    counts = {name: [] for name in requests}
    for _ in range(3):
        for name, request in requests.items():
            before = len(trips)
            assert code_of(answer := await request()) is None, (name, answer)
            counts[name].append(len(trips) - before)
    return {name: min(each) for name, each in counts.items()}


@pytest.mark.ci
async def test_a_signed_request_is_one_round_trip(trips):
    async with acme_trader() as trader:
        await open_market(trader.node)
        requests = {name: lambda it=it: sign(trader, it[0], **it[1])() for name, it in SIGNED.items()}
        assert await least_trips(trips, requests) == dict.fromkeys(SIGNED, 1)


# After midnight, the day's prices do not include all trades of the average price.
@pytest.mark.parametrize(
    ("start", "open_orders"), [*ci([("00:01", 150)]), *nightly([("00:01", 0), ("12:00", 150), ("12:00", 0)])]
)
@pytest.mark.ci
async def test_an_order_at_a_strict_gateway_is_one_round_trip(trips, open_orders, start):
    file = "venue.strict = true\ninstruments.ACME = {}"
    async with Venue(file, clock_start=f"2030-01-07T{start}:00Z") as venue, asyncio.timeout(120):
        await open_market(venue.address)
        async with ExchangeClient(venue.address, account=7) as own:
            for number in range(open_orders):
                await own.new_order("ACME", BUY, "1", "50", cl_ord_id=f"grid-{number}")
        async with another_gateway(venue.directory, venue.address, StrictRules()) as trader:
            assert len(await trader.ask("openOrders")) == open_orders
            await until_followed(trader)
            requests = {name: lambda it=SIGNED[name]: sign(trader, it[0], **it[1])() for name in STRICTLY_SIGNED}
            assert await least_trips(trips, requests) == dict.fromkeys(STRICTLY_SIGNED, 1)


async def test_a_list_is_found_by_its_id_in_one_round_trip(trips):
    async with acme_trader() as trader:
        list_id = (await sign(trader, "POST orderList/oco", **OCO)())["orderListId"]
        assert await least_trips(trips, {"query": sign(trader, "GET orderList", orderListId=list_id)}) == {"query": 1}


async def test_public_market_data_needs_no_round_trip(trips):
    async with acme_trader() as first, another_gateway(first.directory, first.node) as trader:
        await open_market(trader.node)
        requests = {path: lambda path=path: trader.ask(path, **MORE.get(path, {})) for path in PUBLIC}
        assert await least_trips(trips, requests) == dict.fromkeys(PUBLIC, 0)


async def test_an_account_is_one_read(trips):
    file = 'extends = "binance"\naccounts.alice.funds = { USDT = "1000" }'
    async with Venue(file) as venue:
        key = venue.keys["alice"]

        async def account():
            query = f"recvWindow=60000&timestamp={time.time_ns() // 10**6}"
            signature = hmac.digest(key.secret.encode(), query.encode(), "sha256").hex()
            url = f"{venue.url}/api/v3/account?{query}&signature={signature}"
            async with aiohttp.request("GET", url, headers={"X-MBX-APIKEY": key.key}) as response:
                return await response.json()

        trips.clear()
        found = await account()
        methods = [read[1].rpartition("/")[2] for trip in trips if trip != "command" for read in trip]
        assert [each for each in methods if each != "Assets"] == ["Account"]  # the gateway's probes read the assets
        assert (found["takerCommission"], found["updateTime"] > 0) == (10, True)
