"""A web gateway with a trader's certificate, as the guides prescribe it, says only what a node has told it."""

import asyncio
import json
import logging
import time
from contextlib import asynccontextmanager
from types import SimpleNamespace
from unittest.mock import patch

import pytest
from backend_nodes import ALONE, TIMEOUT_S, of_exchange
from tests.replication.conftest import on_each_backend
from websockets.asyncio.client import connect

from async_waiting import until
from matchengine import SELL, ExchangeClient, ExchangeReader
from matchengine.cluster.processes import free_addresses
from matchengine.gateways.web.server.keys import KeyFile, issue_key
from matchengine.gateways.web.server.server import Settings
from matchengine.gateways.web.server.strict import StrictRules
from matchengine.gateways.web.serving import listen, serving
from matchengine.replication.auth import expiry
from matchengine.replication.auth.identity import AccessRole, Identity
from matchengine.venue.client import request_batches
from signed_requests import rest_request, signed_params
from tiers import ci

ACCOUNTS = (1, 2, 3)
ORDER = {"symbol": "ACME", "side": "BUY", "type": "LIMIT", "timeInForce": "GTC", "quantity": 1, "price": 100}
RESTING = ORDER | {"price": 90, "newClientOrderId": "resting"}
NAMED = {"symbol": "ACME", "origClientOrderId": "resting"}
PAIR = {"symbol": "ACME", "side": "BUY", "quantity": 1, "belowType": "LIMIT_MAKER", "belowPrice": 80}
PAIR |= {"aboveType": "STOP_LOSS", "aboveStopPrice": 120, "listClientOrderId": "pair"}
REPLACEMENT = RESTING | {"cancelReplaceMode": "STOP_ON_FAILURE", "cancelOrigClientOrderId": "resting"}


class Market:
    """ACME is offered at 100.  A signed request is a function that sends the same bytes to any gateway."""

    def __init__(self, directory, address, operator):
        self.directory = directory
        self.address = address
        self.operator = operator
        self.keys = {account: issue_key(directory / "keys", account) for account in ACCOUNTS}

    @asynccontextmanager
    async def gateway(self, strict=None):
        (address,) = free_addresses(1)
        keys = KeyFile(self.directory / "keys")
        settings = Settings([self.address], keys, self.directory / "certs/web", strict=strict)
        async with serving(settings, listen(address)) as gateway:
            yield SimpleNamespace(address=address, orders=gateway.server.orders)

    def sign(self, route, account=1, **values):
        request = rest_request(*route.split(), self.keys[account], recvWindow=60_000, **values)

        async def send(gateway):
            response = await asyncio.to_thread(request.send, gateway.address)
            return response.body if response.status == 200 else response.body | {"status": response.status}

        return send

    def by_rest(self, account, name):
        return self.sign("POST order", account, newClientOrderId=name, **ORDER)

    def by_websocket(self, account, name):
        params = signed_params(self.keys[account], recvWindow=60_000, newClientOrderId=name, **ORDER)

        async def send(gateway):
            async with connect(f"ws://{gateway.address}/ws-api/v3") as socket:
                await socket.send(json.dumps({"id": 1, "method": "order.place", "params": params}))
                response = json.loads(await socket.recv())
            return response.get("result", response)

        return send

    async def trade_count(self):
        async with ExchangeReader(self.address, tls=self.directory / "certs/operator") as reader:
            return len((await reader.past_trades("ACME")).trades)


@pytest.fixture
async def market(nodes, authority_module, tmp_path):
    authority = authority_module.found_authority(tmp_path / "certs", 400)
    node_tls = authority.issue(Identity(AccessRole.NODE, "a"), (), 400)
    operator_tls = authority.issue(Identity(AccessRole.ADMIN, "operator"), (), 400)
    authority.issue(Identity(AccessRole.TRADER, "web"), (), 100)
    address = (await nodes.led(tls=node_tls, timing=ALONE, **of_exchange())).config.address
    async with ExchangeClient(address, account=2000, tls=operator_tls, timeout_s=TIMEOUT_S) as operator:
        await operator.add_instrument("ACME", "1", "1")
        await operator.grant("web", [(1, 1000)])
        await operator.new_order("ACME", SELL, "1000", "100", cl_ord_id=1)
        yield Market(tmp_path, address, operator)


async def in_one_batch(gateway, requests):
    gathering = gateway.orders._client._batcher
    with patch.object(gathering, "_may_send", return_value=False):
        responses = asyncio.gather(*(request(gateway) for request in requests))
        await until(lambda: len(gathering._waiting) == len(requests))
    gathering._send_soon()
    return await responses


@on_each_backend
@pytest.mark.parametrize(
    ("route", "strict"),
    [(Market.by_rest, None), *ci([(Market.by_rest, StrictRules()), (Market.by_websocket, None)])],
    ids=["rest", "strict", "websocket"],
)
async def test_orders_and_repetitions_take_effect_once_after_a_start_and_a_listing(market, route, strict):
    async with market.gateway(strict) as first, market.gateway(strict) as second:
        for name in ("AFTER-START", "AFTER-LISTING"):
            requests = [route(market, account, name) for account in ACCOUNTS]
            responses = await in_one_batch(first, requests)
            assert [response["status"] for response in responses] == ["FILLED"] * 3, responses
            assert await in_one_batch(second, requests) == responses
            assert not (await market.operator.add_instrument(name, "1", "1")).reason
    assert await market.trade_count() == 6


def missing(_rows):
    return []


def foreign(rows):
    for row in rows:
        row.account = 0
    return rows


def unreadable(_rows):
    raise LookupError("no such instrument")


def only_first(rows):
    return rows[:1]


def only_last(rows):
    return rows[-1:]


COMMANDS = {
    "POST order": ORDER | {"newClientOrderId": "new"},
    "PUT order/amend/keepPriority": NAMED | {"newQty": 1},
    "DELETE order": NAMED,
    "POST orderList/oco": PAIR,
    "POST order/cancelReplace": REPLACEMENT,
    "DELETE openOrders": {"symbol": "ACME"},
    "POST countdownCancelAll": {"countdownTime": 0},
}


@pytest.mark.parametrize(
    ("damage", "routes"),
    [
        (missing, COMMANDS),
        (foreign, COMMANDS),
        (unreadable, COMMANDS),
        (only_first, ["POST orderList/oco", "POST order/cancelReplace"]),
        (only_last, ["DELETE openOrders"]),
    ],
)
async def test_a_damaged_response_is_an_unknown_outcome_and_a_repetition_learns_it(market, damage, routes, caplog):
    rows_in = request_batches.rows_in
    async with market.gateway() as gateway:
        for route in routes:
            await market.sign("POST order", **RESTING | {"quantity": 2})(gateway)
            request = market.sign(route, **COMMANDS[route])
            caplog.clear()
            with patch.object(request_batches, "rows_in", lambda response, **how: damage(rows_in(response, **how))):
                response = await request(gateway)
            assert (response["status"], response["code"]) == (503, -1007), route
            assert logging.ERROR in [record.levelno for record in caplog.records], route
            assert "code" not in await request(gateway), route
    assert await market.trade_count() == ("POST order" in routes)


async def test_the_repetition_of_a_refused_request_gets_no_invented_reason(market):
    async with market.gateway() as gateway:
        await market.sign("POST orderList/oco", **PAIR)(gateway)
        duplicate = market.sign("POST orderList/oco", **PAIR)
        assert (await duplicate(gateway))["msg"] == "Duplicate order sent."
        await market.sign("DELETE openOrders", symbol="ACME")(gateway)
        assert (await duplicate(gateway))["msg"] == "Order rejected: REFUSED_BEFORE."
        assert await market.sign("GET openOrders")(gateway) == []


async def test_with_an_expired_certificate_no_read_becomes_an_answer(market, monkeypatch, caplog):
    async with market.gateway(StrictRules()) as gateway:
        order_id = (await market.sign("POST order", **RESTING)(gateway))["orderId"]
        monkeypatch.setattr(
            expiry, "time", SimpleNamespace(**vars(time) | {"time": lambda: time.time() + 101 * 86_400})
        )
        query = market.sign("GET order", **NAMED)
        # The node notices the expiry on an open stream of reads within half a second.
        async with asyncio.timeout(TIMEOUT_S):
            while (await query(gateway))["status"] == "NEW":
                pass
        for request in (
            query,
            market.sign("GET order", symbol="ACME", orderId=order_id),
            market.sign("GET orderList", origClientOrderId="pair"),
            market.sign("POST order/test", **ORDER),
            market.sign("GET openOrders"),
        ):
            response = await request(gateway)
            assert (response["status"], response["code"]) == (503, -1001)
    assert any(record.levelno == logging.ERROR and "has failed" in record.message for record in caplog.records)
