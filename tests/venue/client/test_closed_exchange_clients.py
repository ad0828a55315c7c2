"""A closed client of the exchange holds no connection, even while the program still refers to it and to its errors."""

import asyncio
from contextlib import aclosing

import msgspec
import pytest
from tests.replication.client.conftest import ExchangeCluster

from async_waiting import until
from matchengine import BUY, SELL, ExchangeClient, ExchangeReader, sync
from matchengine.cluster.processes import free_addresses
from matchengine.errors import NoLeaderError, RefusedError
from matchengine.replication.sessions import SessionMachine, raise_levels_envelope
from matchengine.venue.exchange_machine import RecordedExchange
from matchengine.venue.server.batches import OrderRate
from matchengine.venue.server.order_entry_port import OrderEntryPort
from memory_backend import MemoryLog
from open_connections import keep_apart, leaving_no_connection


class FeedCluster(ExchangeCluster):
    """An exchange with feeds, at the newest feature level."""

    def __init__(self):
        super().__init__()
        self.machine = SessionMachine(RecordedExchange())
        self.log = MemoryLog(self.machine)
        self.apply(raise_levels_envelope(self.machine.newest_levels))


@pytest.fixture
async def cluster(memory_cluster):
    async with memory_cluster(2, FeedCluster) as cluster:
        keep_apart(cluster)
        cluster.addresses = [node.address for node in cluster.nodes]
        async with ExchangeClient(cluster.addresses) as client:
            await client.add_instrument("ACME", "1", "1")
            await client.new_order("ACME", SELL, "100", "5", cl_ord_id=1)
            await client.new_order("ACME", BUY, "1", "5", cl_ord_id=1, account=2)
        yield cluster


async def depth(reader):
    await reader.depth("ACME")


async def follow(reader):
    """A feed that the program still holds keeps its connection until it is closed."""
    async with aclosing(aiter(reader.follow("ACME"))) as books:
        await anext(books)
    return books


async def leave_a_feed(reader):
    async for _ in reader.follow("ACME"):
        break


async def be_refused(reader):
    with pytest.raises(RefusedError) as refusal:
        await anext(aiter(reader.follow("NONE")))
    return refusal


@pytest.mark.parametrize("request_id", [None, "id"])
@pytest.mark.parametrize("leader", [0, 1], ids=["steady", "failover"])
async def test_after_an_order(cluster, request_id, leader):
    async with leaving_no_connection(*cluster.addresses), ExchangeClient(cluster.addresses) as client:
        await client.new_order("ACME", SELL, "1", "6", cl_ord_id=2)
        cluster.leader = cluster.nodes[leader]
        await client.new_order("ACME", SELL, "1", "6", cl_ord_id=3, request_id=request_id)


async def test_after_binary_order_entry(cluster):
    node = cluster.leader
    (address,) = free_addresses(1)
    port = OrderEntryPort(node, address, OrderRate(cluster.machine, 0))
    node.config = msgspec.structs.replace(node.config, order_entry=address)
    await port.start()
    try:
        async with (
            leaving_no_connection(address, *cluster.addresses),
            ExchangeClient(cluster.addresses, order_entry=True) as client,
        ):
            await client.add_instrument("OTHER", "1", "1")
    finally:
        await port.stop()


@pytest.mark.parametrize("use", [depth, follow, leave_a_feed, be_refused])
async def test_a_reader_after_any_call(cluster, use):
    async with leaving_no_connection(*cluster.addresses), ExchangeReader(cluster.addresses) as reader:
        _kept = await use(reader)


@pytest.mark.parametrize("use", [depth, follow])
async def test_a_reader_after_a_timeout(cluster, use):
    for node in cluster.nodes:
        node.engine.hang()
    async with leaving_no_connection(*cluster.addresses), ExchangeReader(cluster.addresses, timeout_s=0.1) as reader:
        with pytest.raises(NoLeaderError) as _kept:
            await use(reader)


@pytest.mark.parametrize("use", [depth, follow])
async def test_a_reader_with_a_call_in_flight(cluster, use):
    async with leaving_no_connection(*cluster.addresses):
        async with ExchangeReader(cluster.addresses) as reader:
            await depth(reader)
            for node in cluster.nodes:
                node.engine.hang()
            call = asyncio.create_task(use(reader))
            await until(lambda: any(node.engine._asked for node in cluster.nodes))
        with pytest.raises(asyncio.CancelledError) as _kept:
            await call


async def test_a_reader_with_a_subscriber_that_waits(cluster):
    async with leaving_no_connection(*cluster.addresses):
        async with ExchangeReader(cluster.addresses) as reader:
            books = aiter(reader.follow("ACME"))
            await anext(books)
            waiting = asyncio.ensure_future(anext(books))
            await depth(reader)
        with pytest.raises(asyncio.CancelledError) as _kept:
            await waiting


async def test_a_reader_that_is_closed_at_any_step_of_its_first_reads(cluster):
    async with leaving_no_connection(*cluster.addresses):
        for turns in range(0, 200, 5):
            async with ExchangeReader(cluster.addresses) as reader:
                reads = asyncio.gather(depth(reader), depth(reader), follow(reader), return_exceptions=True)
                for _ in range(1 + turns):
                    await asyncio.sleep(0)
            errors = [each for each in await reads if isinstance(each, BaseException)]
            assert all(isinstance(error, asyncio.CancelledError) for error in errors)


async def test_a_reader_whose_subscriber_was_cancelled(cluster):
    async with leaving_no_connection(*cluster.addresses), ExchangeReader(cluster.addresses) as reader:
        books = aiter(reader.follow("ACME"))
        await anext(books)
        waiting = asyncio.ensure_future(anext(books))
        await depth(reader)
        waiting.cancel()


async def test_a_closed_reader_may_be_used_again(cluster):
    reader = ExchangeReader(cluster.addresses)
    for use in (depth, follow, depth):
        async with leaving_no_connection(*cluster.addresses), reader:
            await use(reader)


async def test_blocking_clients(cluster):
    def use():
        with sync.ExchangeClient(cluster.addresses) as client, sync.ExchangeReader(cluster.addresses) as reader:
            client.new_order("ACME", SELL, "1", "6", cl_ord_id=2)
            reader.depth("ACME")
            books = iter(reader.follow("ACME"))
            next(books)
        return client, reader, books

    async with leaving_no_connection(*cluster.addresses):
        _kept = await asyncio.to_thread(use)
