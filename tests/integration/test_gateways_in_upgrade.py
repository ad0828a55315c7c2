"""Bots and a FIX client trade through the steps of docs/guides/upgrade.md, and the bots resend their orders."""

import asyncio

import pytest
from deployment import Deployment, command_of, grant_accounts, issue_certificates
from exchange_under_test import COMMAND
from running_gateway import KEYS, LIMIT
from running_nodes import cluster_of, started, upgrade

from git_history import releases_since
from matchengine.gateways.web.server.keys import issue_key
from matchengine.venue.client.exchange import ExchangeReader
from signed_requests import rest_request
from tiers import nightly_but_last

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

    async def buy(self, web, bots=None):
        """All bots, or so many of them, buy at the same time."""
        terms = LIMIT | {"symbol": self.symbol, "side": "BUY", "quantity": 1, "price": 10, "recvWindow": 60_000}
        name = f"buy-{sum(self.bought.values())}"
        self._requests = [
            rest_request("POST", "order", key, newClientOrderId=name, **terms) for key in self.keys[:bots]
        ]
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
    # Up to 0.7.0, a gateway before nodes of its own version rejects all but one order of its first batch.
    await market.buy(web, bots=1)
    leader = await cluster.leader()
    for node in sorted(cluster.nodes, key=lambda node: node is leader):
        await market.buy(web)
        await upgrade(cluster, node)
        await market.resend(web)
    await market.list_instrument()
    await market.buy(web)


async def raise_level(cluster, market, web):
    await market.buy(web)
    await cluster.admin.upgrade((await cluster.leader()).address)
    await market.resend(web)
    await market.list_instrument()
    await market.buy(web)


@pytest.mark.parametrize("release", nightly_but_last(releases_since("0.4.0")))
async def test_no_order_is_rejected_or_doubled_at_any_step(tmp_path, sources_of, release):
    certificates = issue_certificates(tmp_path)
    released = command_of(sources_of(release))
    async with started(cluster_of(sources_of(release), 3, tmp_path, certificates=certificates)) as cluster:
        deployment = Deployment(tmp_path, certificates, cluster.addresses)
        async with deployment.operator() as operator:
            await grant_accounts(operator)
        market = Market(deployment)
        try:
            async with deployment.web_gateway(released) as web, deployment.fix_gateway(released) as fix:
                market.log_on(fix)
                await upgrade_nodes(cluster, market, web)
            async with deployment.web_gateway(COMMAND) as web:
                await market.resend(web)
                async with deployment.fix_gateway(COMMAND) as fix:
                    market.log_on(fix)
                    await raise_level(cluster, market, web)
        finally:
            market.alice.disconnect()
        await market.assert_each_order_once()
        assert len({status.state_hash for status in await cluster.state_hashes()}) == 1
