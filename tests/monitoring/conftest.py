"""A node of an exchange with a metrics port, in this process."""

import asyncio
from contextlib import asynccontextmanager

import pytest

from matchengine.cluster.processes import free_addresses
from matchengine.replication.config import NodeConfig
from matchengine.replication.host.raft_node import RaftNode
from matchengine.replication.sessions import SessionMachine
from matchengine.service import exchange_services, serve
from matchengine.venue.exchange_machine import RecordedExchange


@pytest.fixture
def exchange(tmp_path):
    """``async with exchange() as node``: it has every port, and leads if it is bootstrapped."""

    @asynccontextmanager
    async def start(name="a", *, bootstrap=True, **settings):
        address, order_entry, metrics = free_addresses(3)
        settings |= {"order_entry": order_entry, "metrics": metrics}
        config = NodeConfig(name, address, tmp_path / name, bootstrap=bootstrap, **settings)
        node = RaftNode(config, SessionMachine(RecordedExchange()), (serve(exchange_services),))
        leads = asyncio.Event()
        node.on_leadership(lambda leading: leads.set() if leading else leads.clear())
        await node.start()
        try:
            if bootstrap:
                await leads.wait()
            yield node
        finally:
            await node.stop()

    return start
