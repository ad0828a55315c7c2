"""``matchengine fix`` and its cluster, as processes for tests."""

from __future__ import annotations

import asyncio
import os
import signal
import sys

from fix_client import FixClient
from matchengine.cluster.local import LocalCluster
from matchengine.cluster.processes import ChildProcess, free_addresses
from matchengine.venue.client.exchange import ExchangeClient


class FixGateway(ChildProcess):
    """``matchengine fix`` for ALICE with account 1 and BOB with account 2."""

    def __init__(self, cluster, directory, name="gateway", options=()):
        (self.address,) = free_addresses(1)
        self.clients = []
        command = [sys.executable, "-m", "matchengine.cli.main", "fix", "--session", "ALICE=1", "--session", "BOB=2"]
        command += ["--listen", self.address, "--until-eof", *options]
        command += ["--addresses", ",".join(cluster.addresses)]
        super().__init__(name, command, directory / f"{name}.log")

    async def client(self, name, *fields):
        """A client that has logged on, as soon as there is a gateway."""
        self.clients.append(FixClient(self.address, name))
        return await self.back(self.clients[-1], *fields)

    async def back(self, client, *fields):
        """Let a client log on here, wherever it was before."""
        client.address = self.address
        async with asyncio.timeout(60):
            while True:
                try:
                    return await asyncio.to_thread(client.log_on, *fields)
                except ConnectionRefusedError:
                    assert self.running, self.last_words()
                    await asyncio.sleep(0.05)

    def stop(self):
        """End the process as an operator would."""
        os.kill(self.pid, signal.SIGTERM)
        assert self._process.wait(60) == 0, self.last_words()


def run(tmp_path, nodes, scenario, gateways=1):
    """Run ``scenario(cluster, gateway, ...)`` with so many gateways."""

    async def whole():
        cluster = LocalCluster(nodes, tmp_path)
        running = [FixGateway(cluster, tmp_path, f"gateway{number}") for number in range(gateways)]
        try:
            await cluster.start()
            async with ExchangeClient(cluster.addresses) as client:
                await client.add_instrument("ACME", "0.01", "1")
            for gateway in running:
                gateway.start()
            await scenario(cluster, *running)
        finally:
            for gateway in running:
                for client in gateway.clients:
                    client.disconnect()
                gateway.kill()
            await cluster.stop()

    asyncio.run(whole())


async def history_of(reader, *, all_reports=False):
    """The executions of an account, from all pages."""
    pages = [await reader.executions(all_reports=all_reports)]
    while pages[-1].more:
        pages.append(await reader.executions(first=pages[-1].next, all_reports=all_reports))
    return [report for page in pages for report in page.reports]


async def leader_of(cluster):
    async with ExchangeClient(cluster.addresses) as client:
        return cluster.node_at(client.session.leader)
