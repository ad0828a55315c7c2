"""Bots and a FIX client trade through the steps of docs/guides/upgrade.md, and the bots resend their orders."""

import asyncio

import pytest
from deployment import Deployment, command_of, grant_accounts, issue_certificates
from exchange_under_test import COMMAND, TIMEOUT_S
from running_gateway import KEYS, LIMIT
from running_nodes import cluster_of, started, upgrade
from tests.integration.test_rolling_upgrade import ENGINES, NEWEST, agree, reached, trading

from matchengine.gateways.web.server.keys import issue_key
from matchengine.venue.client.exchange import ExchangeClient, ExchangeReader
from signed_requests import rest_request

pytestmark = pytest.mark.ci

BOTS = range(11, 15)
#: The quantity of each of ALICE's offers, which the bots do not use up.
OFFER = 100


class Market:
    """ALICE offers by FIX, and bots buy.  Their orders fill at once, so no open order's id stops a second execution."""

    def __init__(self, deployment):
        self.deployment = deployment
        self.alice = deployment.fix_client("ALICE")
        self.keys = [issue_key(deployment.directory / KEYS, account) for account in BOTS]
        #: By symbol.
        self.bought = {}
        self._requests = []
        self._responses = []

    def log_on(self, fix):
        self.alice.address = fix
        self.alice.log_on()

    async def list_instrument(self):
        """It outdates what the web gateway knows of the instruments."""
        self.symbol = f"ACME{len(self.bought)}"
        self.bought[self.symbol] = 0
        async with self.deployment.operator() as operator:
            await operator.add_instrument(self.symbol, "1", "1")
        await asyncio.to_thread(self._offer)

    def _offer(self):
        self.alice.order(self.symbol, 2, OFFER, "10", symbol=self.symbol)
        while (report := self.alice.expect(1)[0]).get(11) != self.symbol:
            pass
        assert report.get(150) == "0", report.fields

    async def buy(self, web):
        """All bots buy at the same time."""
        terms = LIMIT | {"symbol": self.symbol, "side": "BUY", "quantity": 1, "price": 10, "recvWindow": 60_000}
        name = f"buy-{sum(self.bought.values())}"
        self._requests = [rest_request("POST", "order", key, newClientOrderId=name, **terms) for key in self.keys]
        self._responses = await self._send(web)
        assert all(response.get("status") == "FILLED" for response in self._responses), self._responses
        self.bought[self.symbol] += len(self._requests)

    async def resend(self, web):
        assert await self._send(web) == self._responses

    async def _send(self, web):
        responses = await asyncio.gather(*(asyncio.to_thread(request.send, web) for request in self._requests))
        return [response.body for response in responses]

    async def assert_each_order_once(self):
        async with ExchangeReader(self.deployment.addresses, tls=self.deployment.certificates / "viewer") as reader:
            for symbol, bought in self.bought.items():
                assert [int(ask.quantity) for ask in (await reader.depth(symbol)).asks] == [OFFER - bought], symbol


async def upgrade_nodes(cluster, market, web):
    await market.list_instrument()
    leader = await cluster.leader()
    for node in sorted(cluster.nodes, key=lambda node: node is leader):
        await market.buy(web)
        await upgrade(cluster, node)
        await market.resend(web)
    await reached(cluster, NEWEST)
    await market.resend(web)
    await market.list_instrument()
    await market.buy(web)


@pytest.mark.parametrize("engine", ENGINES)
async def test_no_order_is_rejected_or_doubled_at_any_step(tmp_path, previous_sources, engine):
    certificates = issue_certificates(tmp_path)
    released = command_of(previous_sources)
    async with started(cluster_of(previous_sources, 3, tmp_path, engine, certificates)) as cluster:
        deployment = Deployment(tmp_path, certificates, cluster.addresses)
        async with deployment.operator() as operator:
            await grant_accounts(operator)
            await operator.add_instrument("ACME", "0.01", "1")
        market = Market(deployment)
        bob = ExchangeClient(cluster.addresses, account=2, tls=certificates / "BOB", timeout_s=TIMEOUT_S)
        async with bob, trading(bob, orders_before=None) as trader:
            try:
                async with deployment.web_gateway(released) as web, deployment.fix_gateway(released) as fix:
                    market.log_on(fix)
                    await upgrade_nodes(cluster, market, web)
                async with deployment.web_gateway(COMMAND) as web:
                    await market.resend(web)  # first, because the requests have a window
                    async with deployment.fix_gateway(COMMAND) as fix:
                        market.log_on(fix)
                        await market.list_instrument()
                        await market.buy(web)
            finally:
                market.alice.disconnect()
            await agree(cluster, trader)
        await market.assert_each_order_once()
