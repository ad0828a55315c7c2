"""A signed request that comes again, byte for byte, takes effect once and gets its first answer."""

import asyncio
import json
import shutil
from functools import partial

import pytest
from running_gateway import KEYS, RunningGateway, acme_trader, another_gateway, kill_leader, running_market
from websockets.asyncio.client import connect

from matchengine.cluster.local import LocalCluster
from matchengine.gateways.web.server.call import Call
from matchengine.gateways.web.server.keys import put_key
from matchengine.gateways.web.server.parameters import Parameters
from matchengine.gateways.web.server.signatures import ApiKey
from matchengine.venue.client.exchange import SELL, ExchangeClient
from signed_requests import rest_request, signed_params

MARKET = {"symbol": "ACME", "side": "BUY", "type": "MARKET", "quantity": "3"}
LIMIT = {**MARKET, "type": "LIMIT", "timeInForce": "GTC", "price": "90.00"}
PAIR = {"symbol": "ACME", "side": "BUY", "quantity": "1", "belowType": "LIMIT_MAKER", "belowPrice": "80.00",
        "aboveType": "STOP_LOSS", "aboveStopPrice": "120.00"}  # fmt: skip


class Trader:
    """Account 7, beside a seller of 1,000 at 100."""

    def __init__(self, gateway):
        self.gateway, self.key = gateway, gateway.key(7)

    def sign(self, method, path, **values):
        """A function that sends the request to a gateway, with the same bytes each time."""
        request = rest_request(method, path, self.key, recvWindow=60_000, **values)
        return lambda gateway=self.gateway: asyncio.to_thread(gateway.request, request)

    async def held(self):
        return {row["asset"]: row["free"] for row in (await self.sign("GET", "account")())["balances"]}["ACME"]

    async def open_orders(self):
        return [(order["clientOrderId"], order["origQty"]) for order in await self.sign("GET", "openOrders")()]


async def offer(addresses):
    async with ExchangeClient(addresses) as seller:
        await seller.new_order("ACME", SELL, "1000", "100.00", cl_ord_id=1)


@pytest.mark.ci
async def test_each_kind_of_request_takes_effect_once():
    async with acme_trader(rules="") as gateway, another_gateway(gateway.directory, gateway.node) as other:
        await offer(gateway.node)
        trader = Trader(gateway)
        await buy(trader, other)
        await buy_by_websocket(trader, other)
        await change(trader, other)
        await explain(trader)
        await delist(trader, other)


async def buy(trader, other):
    order = trader.sign("POST", "order", **MARKET, newClientOrderId="mine")
    first, *others = await asyncio.gather(order(), order(other), order())
    assert (first["status"], [*others, await order(other)], await trader.held()) == (
        "FILLED",
        [first] * 3,
        "3.00000000",
    )
    again = await trader.sign("POST", "order", **MARKET, newClientOrderId="mine")()
    assert (again["orderId"], await trader.held()) == (first["orderId"] + 1, "6.00000000"), (
        "a new request with a free id"
    )
    nameless = trader.sign("POST", "order", **MARKET)
    await asyncio.gather(nameless(), nameless())
    assert await trader.held() == "12.00000000", "a bot may mean two equal orders in one millisecond"


async def buy_by_websocket(trader, other):
    values = signed_params(trader.key, **MARKET, newClientOrderId="a", recvWindow=60_000)
    answers = []
    for gateway in (trader.gateway, other):
        async with connect(f"ws://{gateway.address}/ws-api/v3") as api:
            for _ in range(2):
                await api.send(json.dumps({"id": 1, "method": "order.place", "params": values}))
            answers += [json.dumps(json.loads(await api.recv())["result"]) for _ in range(2)]
    assert (len(set(answers)), await trader.held()) == (1, "15.00000000")


async def change(trader, other):
    """Each request is repeated at once, and again when the order that it names is another one."""
    target, named = {"symbol": "ACME", "origClientOrderId": "a"}, {**LIMIT, "newClientOrderId": "a"}
    replacement = {**MARKET, "cancelReplaceMode": "ALLOW_FAILURE", "cancelOrigClientOrderId": "a"}
    sent = []
    for method, path, values, code in (
        ("DELETE", "order", target, -2011),
        ("POST", "order", named, None),
        ("PUT", "order/amend/keepPriority", {**target, "newQty": "2"}, None),
        ("DELETE", "order", target, None),
        ("POST", "order", named, None),
        ("POST", "order/cancelReplace", replacement, None),
        ("POST", "order/cancelReplace", replacement, -2021),
        ("POST", "orderList/oco", {**PAIR, "belowClientOrderId": "a", "aboveStopPrice": "120.001"}, -1111),
        ("POST", "orderList/oco", {**PAIR, "belowClientOrderId": "a"}, None),
        ("DELETE", "order", target, None),
        ("POST", "order", named, None),
        ("POST", "orderList/oco", {**PAIR, "listClientOrderId": "list"}, None),
        ("DELETE", "orderList", {"symbol": "ACME", "listClientOrderId": "list"}, None),
        ("PUT", "order/amend/keepPriority", {**target, "newQty": "2", "newClientOrderId": "b"}, None),
        ("POST", "countdownCancelAll", {"countdownTime": 0}, None),
        ("DELETE", "openOrders", {"symbol": "ACME"}, None),
    ):
        request = trader.sign(method, path, **values)
        first = await request()
        assert (first.get("code") if isinstance(first, dict) else None, await request(other)) == (code, first), path
        sent.append((request, first))
    await trader.sign("POST", "order", **named)()
    for request, first in sent:
        assert without_detail(await request()) == without_detail(first)
    assert (await trader.open_orders(), await trader.held()) == ([("a", "3.00000000")], "21.00000000")


def without_detail(answer):
    """A refusal keeps its code and text; its words are from what is read now."""
    if not isinstance(answer, dict):
        return answer
    return {name: without_detail(value) for name, value in answer.items() if name != "detail"}


async def explain(trader):
    for values, code, detail in (
        ({"price": "100.005"}, -1111, "price 100.005 is not a multiple of the tick"),
        ({"price": "100.005", "explain": "true"}, -1111, "price 100.005 is not a multiple of the tick 0.01"),
        ({"symbol": "acme", "explain": "true"}, -1121, "symbol acme is not listed; did you mean ACME?"),
        ({"side": "bid"}, -1117, "side 'bid' is not one of BUY, SELL"),
        ({"type": "MARKET"}, -1106, "price '90.00' is given, but a MARKET order has none"),
    ):
        answer = await trader.sign("POST", "order", **LIMIT | values)()
        assert (answer["code"], answer["detail"]) == (code, detail)


async def delist(trader, other):
    order = trader.sign("POST", "order", **MARKET, newClientOrderId="last")
    first = await order()
    async with ExchangeClient(other.node) as operator:
        await operator.set_rules("ACME", cancel_orders=True)
        assert not (await operator.delist_instrument("ACME")).reason
    await asyncio.to_thread(other.get, "/api/v3/exchangeInfo")
    assert await order(other) == first


async def test_accounts_with_one_secret_get_their_own_answers():
    async with acme_trader(rules="") as gateway:
        keys = {account: ApiKey(f"key-{account}", "shared", account) for account in (1, 2, 3)}
        for key in keys.values():
            put_key(gateway.directory / KEYS, key)

        async def ask(accounts, method, path, **values):
            """The answers to the same signed bytes with the key of each account; repetitions get them again."""
            request = rest_request(method, path, keys[1], recvWindow=60_000, **values)
            answers = []
            for account in accounts * 2:
                request.headers["X-MBX-APIKEY"] = keys[account].key
                answers.append(without_detail(await asyncio.to_thread(gateway.request, request)))
            assert answers[: len(accounts)] == answers[len(accounts) :]
            return answers[: len(accounts)]

        placed = [each["orderId"] for each in await ask([2, 3], "POST", "order", **LIMIT, newClientOrderId="a")]
        assert placed == [1, 2]
        # The first account has no such order, so its batch has no command that would name it.
        answers = await ask([1, 2, 3], "DELETE", "order", symbol="ACME", origClientOrderId="a")
        assert [each.get("orderId") or each["code"] for each in answers] == [-2011, 1, 2]
        await ask([1, 2], "POST", "order", **LIMIT, newClientOrderId="b")
        first, second, third = await ask([1, 2, 3], "DELETE", "openOrders", symbol="ACME")
        assert ([[row["orderId"] for row in rows] for rows in (first, second)], third["code"]) == ([[3], [4]], -2011)


def test_keys_and_client_ids_are_those_of_earlier_gateways():
    """A repetition may reach a gateway of another version."""
    call = Call(Parameters({}), 7, name=b"signature")
    assert (call.idempotency_key("order").name.hex(), call.client_id("order")) == (
        "026050189bd6efcbf3788bd4c69b4d7d",
        "web-d4e41a1eceba7747211496",
    )


@pytest.mark.nightly
async def test_the_first_answer_outlives_gateway_leader_and_log(tmp_path):
    async with running_market(tmp_path) as (cluster, gateway):
        await offer(cluster.addresses)
        trader = Trader(gateway)
        order = trader.sign("POST", "order", **MARKET, newClientOrderId="mine")
        first = await order()

        async def is_answered():
            answer = await order()
            assert answer is None or answer == first or answer["code"] in (-1001, -1007)
            return answer == first

        for node in cluster.nodes:
            await cluster.caught_up(node)
            await cluster.admin.snapshot(node.address)
        gateway.kill()
        gateway.start()
        victim = await kill_leader(cluster)
        victim.start()
        await cluster.until("the new leader answers", is_answered)
        for node in cluster.nodes:
            node.kill()
        for node in cluster.nodes:
            node.start()
        await cluster.until("the restored nodes answer", is_answered)
        assert await trader.held() == "3.00000000"


@pytest.mark.ci
async def test_a_gateway_before_its_cluster_and_beside_another_cluster(tmp_path):
    cluster = LocalCluster(1, tmp_path)
    (node,) = cluster.nodes
    gateway = RunningGateway(tmp_path, cluster.addresses)
    gateway.start()
    try:
        await LocalCluster(0, tmp_path).until("the gateway answers without a node", gateway.answers)
        await cluster.start()
        async with ExchangeClient(cluster.addresses) as operator:
            await operator.add_instrument("ACME", "0.01", "1")
            await operator.set_rules("ACME", positions=True)
        await offer(cluster.addresses)
        trader = Trader(gateway)
        await repeat_an_order(trader, cluster)
        await replace(trader, cluster, tmp_path / node.id)
        assert gateway.stop() == 0
    finally:
        gateway.kill()
        await cluster.stop()


async def repeat_an_order(trader, cluster):
    await cluster.until("the gateway knows its cluster", partial(has_logged, trader.gateway, "keeps to cluster"))
    order = trader.sign("POST", "order", **MARKET, newClientOrderId="mine")
    assert [(await order())["status"] for _ in range(2)] == ["FILLED"] * 2
    assert (await trader.sign("DELETE", "order", symbol="ACME", orderId=99)())["code"] == -2011
    assert await trader.held() == "3.00000000"


async def has_logged(gateway, text):
    return text in (gateway.directory / "web.log").read_text()


async def replace(trader, cluster, data_dir):
    async with connect(f"ws://{trader.gateway.address}/ws") as stream:
        await stream.send(json.dumps({"id": 1, "method": "SUBSCRIBE", "params": ["acme@trade"]}))
        await stream.recv()
        cluster.nodes[0].kill()
        shutil.rmtree(data_dir)
        cluster.nodes[0].start()
        await asyncio.wait_for(stream.wait_closed(), 60)
    assert stream.close_reason == "the nodes answer for another cluster"
    for request in (trader.sign("POST", "order", **MARKET), trader.sign("GET", "account")):
        is_refused = "not for cluster" in (await request()).get("detail", "")
        # The gateway switches to the new cluster at its next look, which may come at any moment.
        assert is_refused or await has_logged(trader.gateway, "begins again there")
    await cluster.until("the gateway has switched", partial(has_logged, trader.gateway, "begins again there"))
