"""An exchange in the test's process that can lose the end of its log, as in a recovery from a lost majority."""

import asyncio
import shutil
from itertools import count

from matchengine import BUY, FAST, SELL, ExchangeClient, ExchangeReader
from matchengine.cluster.processes import free_addresses
from matchengine.replication.config import NodeConfig
from matchengine.replication.host.raft_node import RaftNode
from matchengine.replication.sessions import SessionMachine
from matchengine.service import exchange_services, serve
from matchengine.venue.exchange_machine import RecordedExchange
from matchengine.venue.journal.retention import Retention


class RewoundExchange:
    """One node with a trade of ACME at 11.  ``rewind`` drops all that came later, but keeps the identity."""

    def __init__(self, directory):
        (self.address,) = free_addresses(1)
        self._directory, self._copy = directory / "node", directory / "copy"
        self._ids = count(1)

    async def __aenter__(self):
        await self._start(bootstrap=True)
        async with ExchangeClient(self.address) as client:
            await client.add_instrument("ACME", "1", "1")
        await self.trade(11)
        await self._node.stop()
        shutil.copytree(self._directory, self._copy)
        await self._start()
        self.reader = ExchangeReader(self.address, account=7, timeout_s=60)
        return self

    async def __aexit__(self, *_):
        await self.reader.close()
        await self._node.stop()

    async def _start(self, *, bootstrap=False):
        config = NodeConfig("a", self.address, self._directory, bootstrap=bootstrap, timing=FAST)
        machine = SessionMachine(RecordedExchange(retention=Retention()))
        self._node, leads = RaftNode(config, machine, (serve(exchange_services),)), asyncio.Event()
        self._node.on_leadership(lambda is_leader: is_leader and leads.set())
        await self._node.start()
        await leads.wait()

    async def restart(self):
        await self._node.stop()
        await self._start()

    async def rewind(self):
        await self._node.stop()
        shutil.rmtree(self._directory)
        shutil.copytree(self._copy, self._directory)
        await self._start()

    async def trade(self, *prices):
        """Account 7 sells one lot to account 8 at each price."""
        async with ExchangeClient(self.address, account=7) as maker, ExchangeClient(self.address, account=8) as taker:
            for price in prices:
                await maker.new_order("ACME", SELL, "1", str(price), cl_ord_id=next(self._ids))
                await taker.new_order("ACME", BUY, "1", str(price), cl_ord_id=next(self._ids))

    async def rest(self, *prices):
        """Account 7 bids one lot at each price."""
        async with ExchangeClient(self.address, account=7) as client:
            for price in prices:
                await client.new_order("ACME", BUY, "1", str(price), cl_ord_id=next(self._ids))

    async def open_sessions(self, number):
        """Add log entries that have no reports."""
        for _ in range(number):
            async with ExchangeClient(self.address):
                pass
