"""``examples/flask_market.py`` under gunicorn, whose workers are replaced during an outage."""

import asyncio
import json
import os
import signal
import sys
from http.client import HTTPConnection

import psutil
import pytest
from tests.docs.page_blocks import ROOT, run_by

from async_waiting import until
from matchengine import ExchangeClient
from matchengine.cluster.local import LocalCluster
from matchengine.cluster.processes import ChildProcess, free_addresses
from waiting import TIMEOUT_S

if sys.platform == "win32":
    pytest.skip("gunicorn forks, which Windows cannot", allow_module_level=True)
for package in ("flask", "gunicorn"):
    pytest.importorskip(package, reason=f"{package} is not installed: make venv installs it")

pytestmark = pytest.mark.ci

(START,) = run_by(__file__, "docs/guides/marketplace.md")


class Server:
    """gunicorn with one worker, so that the test knows which worker serves a request."""

    def __init__(self, name, options, directory):
        (self.address,) = free_addresses(1)
        changes = {
            "gunicorn": f"exec {sys.executable} -m gunicorn --no-control-socket {options}",
            "examples": str(ROOT / "examples"),
            "127.0.0.1:8000": self.address,
            "--workers 4": "--workers 1",
        }
        self.process = ChildProcess(name, ["bash", "-c", START.changed(changes).text], directory / f"{name}.log")

    @property
    def workers(self):
        return self.process.family()[1:]

    async def replace_worker(self):
        (old,) = self.workers
        os.kill(old, signal.SIGTERM)
        await until(lambda: self.workers not in ([], [old]), "gunicorn replaces its worker")

    def _request(self, method, path):
        connection = HTTPConnection(self.address, timeout=TIMEOUT_S)
        try:
            connection.request(method, path)
            response = connection.getresponse()
            return response.status, json.load(response)
        finally:
            connection.close()

    async def order(self, account, side, number):
        path = f"/accounts/{account}/orders/{self.process.id}{number}/{side}"
        return await asyncio.to_thread(self._request, "PUT", f"{path}?symbol={self.process.id}&quantity=1&price=25")

    async def served(self, request):
        """The first response that does not ask for a repeat; a busy machine can cause a 503."""
        async with asyncio.timeout(TIMEOUT_S):
            response = await request()
            while response[0] == 503:
                await asyncio.sleep(0.1)
                response = await request()
        return response

    async def trade(self, number):
        assert await self.served(lambda: self.order(1, "sell", number)) == (200, {"filled": "0"})
        for _ in range(2):
            assert await self.served(lambda: self.order(2, "buy", number)) == (200, {"filled": "1"})

    async def balances(self, account):
        return await self.served(lambda: asyncio.to_thread(self._request, "GET", f"/accounts/{account}/balances"))

    def kill(self):
        workers = [psutil.Process(pid) for pid in self.workers] if self.process.running else []
        self.process.kill()
        for worker in workers:
            worker.kill()


async def test_workers_that_start_during_an_outage_trade_afterwards(tmp_path, monkeypatch):
    cluster = LocalCluster(1, tmp_path)
    (node,) = cluster.nodes
    monkeypatch.setenv("MATCHENGINE_ADDRESSES", node.address)
    servers = [Server("PLAIN", "", tmp_path), Server("PRELOADED", "--preload", tmp_path)]

    async def at_both(step):
        return await asyncio.gather(*map(step, servers))

    try:
        for server in servers:
            server.process.start()
        await cluster.start()
        async with ExchangeClient(node.address, timeout_s=TIMEOUT_S) as operator:
            await operator.add_asset("GOLD", 0)
            await operator.deposit(2, "GOLD", "1000")
            for symbol in ("PLAIN", "PRELOADED"):
                await operator.add_asset(symbol, 0)
                await operator.add_instrument(symbol, "1", "1", base=symbol, quote="GOLD")
                await operator.deposit(1, symbol, "9")
        await until(lambda: all(server.workers for server in servers), "gunicorn has its workers")
        await at_both(lambda server: server.trade(1))

        node.kill()
        for _ in range(2):
            await at_both(Server.replace_worker)
            assert [status for status, _ in await at_both(lambda server: server.order(1, "sell", 2))] == [503, 503]
        workers = [server.workers for server in servers]

        await cluster.start()
        await at_both(lambda server: server.trade(2))
        assert [server.workers for server in servers] == workers
        assert await servers[0].balances(2) == (200, {"GOLD": "900", "PLAIN": "2", "PRELOADED": "2"})
    finally:
        for server in servers:
            server.kill()
        await cluster.stop()
