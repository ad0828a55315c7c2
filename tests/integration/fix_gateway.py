"""``matchengine fix`` and its cluster, as processes for tests."""

import asyncio
from contextlib import asynccontextmanager, contextmanager

from running_nodes import started

from aged_venues import SMALL_JOURNAL_OPTIONS, age_cluster
from fix_client import FixClient
from matchengine.cluster.local import LocalCluster
from matchengine.cluster.processes import PROGRAM, ChildProcess, free_addresses
from matchengine.venue.client.exchange import ExchangeClient

#: The long window lets orders wait for processes that a busy machine is slow to start.
SESSIONS = "[sessions]\nALICE = { account = 1, recv_window = 600 }\nBOB = { account = 2, recv_window = 600 }\n"


class FixGateway(ChildProcess):
    """``matchengine fix`` for ALICE with account 1 and BOB with account 2, unless a test rewrites ``settings``."""

    def __init__(self, cluster, directory, name="gateway"):
        (self.address,) = free_addresses(1)
        self.clients = []
        self.settings = directory / f"{name}.toml"
        self.settings.write_text(SESSIONS)
        command = [*PROGRAM, "fix", "--config", str(self.settings), "--listen", self.address, "--until-eof"]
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
        self.terminate()
        assert self._process.wait(60) == 0, self.last_words()


@contextmanager
def fix_gateways(cluster, directory, count=1):
    """So many gateways, which are started."""
    running = [FixGateway(cluster, directory, f"gateway{number}") for number in range(count)]
    try:
        for gateway in running:
            gateway.start()
        yield running
    finally:
        for gateway in running:
            for client in gateway.clients:
                client.disconnect()
            gateway.kill()


@asynccontextmanager
async def fix_venue(directory, nodes, gateways=1, is_aged=False):
    """A cluster that lists ACME, and its gateways."""
    async with started(LocalCluster(nodes, directory, options=SMALL_JOURNAL_OPTIONS if is_aged else ())) as cluster:
        async with ExchangeClient(cluster.addresses) as client:
            await client.add_instrument("ACME", "0.01", "1")
        if is_aged:
            await age_cluster(cluster)
        with fix_gateways(cluster, directory, gateways) as running:
            yield cluster, *running


async def history_of(reader, *, all_reports=False):
    """The executions of an account, from all pages."""
    pages = [await reader.executions(all_reports=all_reports)]
    while pages[-1].more:
        pages.append(await reader.executions(first=pages[-1].next, all_reports=all_reports))
    return [report for page in pages for report in page.reports]
