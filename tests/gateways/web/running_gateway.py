"""A gateway as a process of its own, and a cluster behind it."""

from __future__ import annotations

import asyncio
import contextlib
import importlib.util
import json
import os
import subprocess
import sys
import time
import urllib.error
import urllib.request
from pathlib import Path
from urllib.parse import urlencode

import pytest

from matchengine.cluster.local import LocalCluster
from matchengine.cluster.processes import free_addresses
from matchengine.gateways.web.keys import issue_key
from matchengine.gateways.web.signatures import sign
from matchengine.venue.client.exchange import SELL, ExchangeClient

SOURCES = Path(__file__).resolve().parents[3] / "src"
ENVIRONMENT = {**os.environ, "PYTHONPATH": str(SOURCES)}
INSTRUMENTS = (("ACME", "0.01", "1"), ("BTCUSD", "0.5", "0.0001"))


def require_package(name):
    """Skip the test without a package, or fail where it has to be."""
    if importlib.util.find_spec(name) is None:
        reason = f"the package {name} is not installed: make web-clients installs it"
        if os.environ.get("MATCHENGINE_REQUIRE_WEB_CLIENTS") == "1":
            pytest.fail(reason)
        pytest.skip(reason)


def signed_request(method, path, key, **values):
    """A function that makes the request for the gateway at an address."""
    payload = urlencode({**values, "timestamp": time.time_ns() // 1_000_000})
    rest = f"{path}?{payload}&signature={sign(key.secret, payload)}"
    return lambda base: urllib.request.Request(base + rest, headers={"X-MBX-APIKEY": key.key}, method=method)


class RunningGateway:
    """``matchengine web`` on a free port, from :meth:`start` to :meth:`stop`."""

    def __init__(self, directory, addresses, options=()):
        self.directory = directory
        self.address = free_addresses(1)[0]
        self.base = f"http://{self.address}"
        self._addresses = addresses
        self._options = options
        self._process = None

    def start(self):
        options = [
            "--addresses",
            ",".join(self._addresses),
            "--listen",
            self.address,
            "--keys",
            self.directory / "keys",
            *self._options,
        ]
        command = [sys.executable, "-m", "matchengine.cli.main", "web", *map(str, options)]
        with (self.directory / "web.log").open("ab") as log:
            self._process = subprocess.Popen(command, env=ENVIRONMENT, stderr=log)

    def stop(self):
        self._process.terminate()
        return self._process.wait(60)

    def kill(self):
        self._process.kill()
        self._process.wait()

    def key(self, account):
        return issue_key(self.directory / "keys", account)

    def get(self, path):
        """The answer to a request without a signature; None if the gateway is not there."""
        return self.request(urllib.request.Request(self.base + path))

    def signed(self, method, path, key, **values):
        """The answer to a signed request."""
        return self.request(signed_request(method, path, key, **values)(self.base))

    def request(self, request):
        try:
            with urllib.request.urlopen(request, timeout=30) as response:
                return json.load(response)
        except urllib.error.HTTPError as error:
            text = error.read()
            return json.loads(text) if text.startswith(b"{") else error.code
        except OSError:
            return None

    async def answers(self):
        return await asyncio.to_thread(self.get, "/api/v3/ping") is not None


@contextlib.asynccontextmanager
async def running_market(directory, nodes=3, options=()):
    """Some nodes with two instruments, and a gateway."""
    cluster = LocalCluster(nodes, directory)
    gateway = RunningGateway(directory, cluster.addresses, options)
    gateway.start()
    try:
        await cluster.start()
        async with ExchangeClient(cluster.addresses) as client:
            for instrument in INSTRUMENTS:
                await client.add_instrument(*instrument)
                await client.set_rules(instrument[0], positions=True)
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
