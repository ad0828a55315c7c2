"""The memory of a node, and that of its clients, does not wait for the garbage collector."""

import asyncio
from contextlib import aclosing, asynccontextmanager
from functools import partial

import pytest
from backend_nodes import ALONE
from library_nodes import Cluster, Words, served_by
from test_order_entry_client import batch

from matchengine import BUY, SELL, ExchangeClient, ExchangeReader, MachineClient, NodeConfig, RejectedError
from matchengine.cluster.processes import free_addresses
from matchengine.errors import RefusedError
from matchengine.replication.host.raft_node import RaftNode
from matchengine.replication.ingress.order_frames import Open
from matchengine.replication.sessions import SessionMachine
from matchengine.service import exchange_services, serve
from matchengine.venue.exchange_machine import RecordedExchange
from reference_cycles import leaving_no_cycles


@pytest.fixture
def backend_in_memory():
    """These nodes have their real backend."""


@pytest.fixture
async def config(tmp_path):
    address, port = free_addresses(2)
    config = NodeConfig("a", address, tmp_path, bootstrap=True, timing=ALONE, order_entry=port)
    node = RaftNode(config, SessionMachine(RecordedExchange()), [serve(exchange_services)])
    await node.start()
    yield config
    await node.stop()


async def trade(client, name):
    for request_id in (None, name):
        await client.new_order("ACME", SELL, "3", "5", cl_ord_id=name)
        await client.new_order("ACME", BUY, "1", "5", cl_ord_id=name, account=2, request_id=request_id)
        await client.cancel(cl_ord_id=name, request_id=request_id)
    await client.new_order("ACME", BUY, "1", "5", cl_ord_id=name, account=2, request_id=name)


async def read(reader):
    await asyncio.gather(reader.depth("ACME"), reader.open_orders(), reader.past_reports(), reader.past_trades("ACME"))
    with pytest.raises(RefusedError):
        await reader.depth("NONE")
    books = [aiter(reader.follow("ACME")), aiter(reader.follow_by_order("ACME")), reader.follow_status("ACME")]
    for feed in (*books, reader.trades("ACME", after=0), reader.reports(after=0)):
        async with aclosing(feed):
            await anext(feed)


async def open_and_hang_up(address):
    reader, writer = await asyncio.open_connection(*address.split(":"))
    writer.write(Open("desk").encode())
    assert await reader.read(1)
    writer.close()
    await writer.wait_closed()


async def test_orders_reads_feeds_and_connections_leave_no_cycles(config):
    # A client and its channel are made once in a program's life, and may wait for the collector.
    kept = []

    @asynccontextmanager
    async def connected(**options):
        async with ExchangeClient(config.address, **options) as client:
            kept.extend([client, client.channels.get(config.address)])
            yield client

    async with ExchangeReader(config.address) as reader, leaving_no_cycles():
        async with connected() as client:
            await client.add_instrument("ACME", "1", "1")
        for number, options in enumerate([{}, {"brief": True}, {"full": True}], start=1):
            async with connected(**options) as client:
                await trade(client, f"order-{number}")
            async with connected(order_entry=True) as client:
                await client.apply(batch(number, 1))
            await open_and_hang_up(config.order_entry)
            await read(reader)


async def count_words(caller, apply, name):
    async with aclosing(caller.watch(Words.count, "word")) as counts:
        await anext(counts)
        for request_id in (None, name, name):
            await apply("word", request_id=request_id)
        await anext(counts)
    await caller.query(Words.count, "word")
    with pytest.raises(RejectedError):
        await apply("")


async def test_forwarded_commands_and_ended_watches_leave_no_cycles(tmp_path):
    async with Cluster(tmp_path, "ab") as cluster:
        nodes = await cluster.start()
        await asyncio.gather(*map(served_by, nodes))
        await nodes[0].apply("word", forward=True)
        async with MachineClient(Words, cluster.addresses) as client, leaving_no_cycles():
            await count_words(client, client.apply, "of the client")
            for node in nodes:
                await count_words(node, partial(node.apply, forward=True), f"of {node.config.id}")
