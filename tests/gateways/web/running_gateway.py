"""Callers of a web gateway, which is that of a venue in this process, or a process that can be killed."""

import asyncio
import contextlib
import json
import os
import subprocess
import sys
from pathlib import Path

from websockets.asyncio.client import connect

from aged_venues import SMALL_JOURNAL_OPTIONS, age_cluster
from matchengine.cluster.local import LocalCluster
from matchengine.cluster.processes import free_addresses
from matchengine.errors import MatchEngineError
from matchengine.gateways.web.server.api_errors import ApiError
from matchengine.gateways.web.server.keys import KeyFile, issue_key
from matchengine.gateways.web.server.outcome import failure_of
from matchengine.gateways.web.server.server import Settings
from matchengine.gateways.web.serving import listen, serving
from matchengine.testing import Venue
from matchengine.up.flows import past
from matchengine.venue.client.exchange import BUY, SELL, ExchangeClient
from matchengine.venue.exchange_machine import RecordedExchange
from signed_requests import Request, rest_request, signed_params

SOURCES = Path(__file__).resolve().parents[3] / "src"
ENVIRONMENT = {**os.environ, "PYTHONPATH": str(SOURCES)}
INSTRUMENTS = (("ACME", "0.01", "1"), ("BTCUSD", "0.5", "0.0001"))
KEYS = "web-keys.json"
LIMIT = {"type": "LIMIT", "timeInForce": "GTC"}


class WebCaller:
    """Calls the gateway at ``address``, whose key file is in ``directory``."""

    def __init__(self, directory, address):
        self.directory, self.address, self.base = directory, address, f"http://{address}"

    def key(self, account):
        return issue_key(self.directory / KEYS, account)

    def get(self, path):
        """The answer to a request without a signature; None if the gateway is not there."""
        return self.request(Request("GET", path))

    def signed(self, method, path, key, **values):
        """The answer to a signed request."""
        return self.request(rest_request(method, path, key, **values))

    def request(self, request):
        """The JSON of the response, or else its status."""
        try:
            response = request.send(self.address, timeout_s=30)
        except OSError:
            return None
        return response.status if isinstance(response.body, str) else response.body


class Trader(WebCaller):
    """Account 7 at a gateway before the ``node`` at that address."""

    def __init__(self, directory, address, node):
        super().__init__(directory, address)
        self.node, self.own_key = node, self.key(7)

    async def ask(self, path, method="GET", **values):
        values = {"symbol": "ACME", **values}
        is_signed = "Order" in path or path.startswith(("order", "myTrades"))
        return await asyncio.to_thread(self.signed, method, path, self.own_key if is_signed else None, **values)

    @contextlib.asynccontextmanager
    async def events(self):
        values = signed_params(self.own_key)
        async with connect(f"ws://{self.address}/ws-api/v3") as socket:
            await socket.send(json.dumps({"method": "userDataStream.subscribe.signature", "params": values}))
            assert json.loads(await socket.recv())["status"] == 200
            yield socket


@contextlib.asynccontextmanager
async def acme_trader(rules="maker_fee = 1000, taker_fee = 2000"):
    """A trader at a new venue with ACME, by default with fees of 0.1 % for makers and 0.2 % for takers."""
    async with Venue(f"instruments.ACME = {{ {rules} }}", clock_speed=1) as venue, asyncio.timeout(120):
        yield Trader(venue.directory, venue.url.removeprefix("http://"), venue.address)


@contextlib.asynccontextmanager
async def another_gateway(directory, node, strict=None, kind=Trader):
    """A trader at one more gateway in this process, which is its ``gateway``."""
    trader = kind(directory, *free_addresses(1), node)
    settings = Settings([node], KeyFile(directory / KEYS), strict=strict)
    async with serving(settings, listen(trader.address)) as trader.gateway:
        yield trader


async def until_followed(trader, has_arrived=lambda _terms: True):
    """What a strict gateway follows of ACME, as soon as it judges orders by that and something has arrived."""
    trader.gateway.spot.follow_terms("ACME")
    async with asyncio.timeout(60):
        while not ((terms := await trader.gateway.spot.current_terms("ACME")) and has_arrived(terms)):
            await trader.ask("ping")
    return terms


async def body_of(handling):
    """The result of a method, or its error as a client gets it."""
    try:
        return await handling
    except (ApiError, MatchEngineError) as error:
        return failure_of(error)[1]


def shorten_journal(monkeypatch, max_bytes):
    """Let the nodes of venues remember only so much."""
    monkeypatch.setattr(past, "RecordedExchange", lambda seed, *_, **__: RecordedExchange(seed, max_bytes))


async def trade(address, *prices, symbol="ACME"):
    """Account 7 sells 10 at each price, as the maker."""
    async with ExchangeClient(address, account=7) as maker, ExchangeClient(address, account=8) as taker:
        for price in prices:
            await maker.new_order(symbol, SELL, "10", str(price), cl_ord_id=f"at-{price}")
            await taker.new_order(symbol, BUY, "10", str(price), cl_ord_id=1)


class RunningGateway(WebCaller):
    """``matchengine web`` on a free port, from :meth:`start` to :meth:`stop`."""

    def __init__(self, directory, addresses, options=()):
        super().__init__(directory, *free_addresses(1))
        self._addresses = addresses
        self._options = options
        self._process = None

    def start(self):
        options = ["--addresses", ",".join(self._addresses), "--listen", self.address, "--keys", self.directory / KEYS]
        command = [sys.executable, "-m", "matchengine.cli.main", "web", *map(str, options), *self._options]
        with (self.directory / "web.log").open("ab") as log:
            self._process = subprocess.Popen(command, env=ENVIRONMENT, stderr=log)

    def stop(self):
        self._process.terminate()
        return self._process.wait(60)

    def kill(self):
        self._process.kill()
        self._process.wait()

    async def answers(self):
        return await asyncio.to_thread(self.get, "/api/v3/ping") is not None


@contextlib.asynccontextmanager
async def running_market(directory, nodes=3, options=(), is_aged=False):
    """Processes that can be killed: some nodes with two instruments, and a gateway."""
    cluster = LocalCluster(nodes, directory, options=SMALL_JOURNAL_OPTIONS if is_aged else ())
    gateway = RunningGateway(directory, cluster.addresses, options)
    gateway.start()
    try:
        await cluster.start()
        async with ExchangeClient(cluster.addresses) as client:
            for instrument in INSTRUMENTS:
                await client.add_instrument(*instrument)
                await client.set_rules(instrument[0], positions=True)
        if is_aged:
            await age_cluster(cluster)
            gateway.kill()
            gateway.start()
        await cluster.until("the gateway answers", gateway.answers)
        yield cluster, gateway
    finally:
        gateway.kill()
        await cluster.stop()


async def list_funded_market(seller):
    """COIN is ETH for EUR; takers pay 0.1 % of what they get.  Account 7 has 1,000 EUR; 2 are offered at 100."""
    await seller.add_asset("ETH", 8)
    await seller.add_asset("EUR", 4)
    await seller.add_instrument("COIN", "0.01", "0.01")
    await seller.set_assets("COIN", "ETH", "EUR", fee_account=99, fee_mode="received")
    await seller.set_rules("COIN", taker_fee=1000)
    await seller.deposit(7, "EUR", "1000")
    await seller.deposit(seller.account, "ETH", "10")
    await seller.new_order("COIN", SELL, "2", "100", cl_ord_id="coins")


async def kill_leader(cluster):
    """Kill the node that leads; returns it."""
    found = [status for status in await cluster.statuses() if status and status.role == "leader"]
    victim = cluster.node_at(max(found, key=lambda status: status.term).address)
    victim.kill()
    return victim
