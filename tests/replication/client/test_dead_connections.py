"""A client that gives a node up replaces a dead connection, and keeps the connection to a node that is only slow."""

import asyncio
import contextlib
import gc
from types import SimpleNamespace

import pytest

from async_waiting import until
from matchengine.client import Client
from matchengine.errors import NoLeaderError
from matchengine.replication.client.commands import failover
from matchengine.replication.client.nodes import channel_pool
from matchengine.replication.transport import connection_check, renewed_channel
from matchengine.testing import Venue
from matchengine.venue.client import subscription
from matchengine.venue.client.exchange import BUY, SELL, ExchangeClient
from matchengine.venue.client.reader import ExchangeReader
from waiting import TIMEOUT_S

pytestmark = pytest.mark.ci


class Proxy:
    """Forwards to ``target``.  A connection that is held stays open, and forwards nothing until it is released."""

    def __init__(self, target):
        self.target = target
        self.connections = []
        self.holds_new = False

    def hold(self):
        for each in self.connections:
            each.flows.clear()

    def release(self):
        self.holds_new = False
        for each in self.connections:
            each.flows.set()

    async def serve(self, reader, writer):
        connection = SimpleNamespace(flows=asyncio.Event(), is_open=True)
        self.connections.append(connection)
        if not self.holds_new:
            connection.flows.set()
        far_reader, far_writer = await asyncio.open_connection(*self.target.split(":"))
        await asyncio.gather(self.copy(connection, reader, far_writer), self.copy(connection, far_reader, writer))

    async def copy(self, connection, reader, writer):
        waiting = bytearray()

        async def forward():
            await connection.flows.wait()
            writer.write(bytes(waiting))
            waiting.clear()

        with contextlib.closing(writer), contextlib.suppress(OSError):
            forwarding = None
            while data := await reader.read(2**16):
                waiting += data
                if forwarding is None or forwarding.done():
                    forwarding = asyncio.create_task(forward())
        connection.is_open = False
        if forwarding is not None:
            forwarding.cancel()


async def until_closed(connection):
    def is_closed():
        gc.collect()  # gRPC keeps a connection until Python has freed its calls
        return not connection.is_open

    await until(is_closed, "the connection has ended after its last call", pause_s=0.3)


@pytest.fixture
def behind_proxy(monkeypatch):
    """``async with behind_proxy(node) as (proxy, address)``: new channels reach the node through the proxy alone."""
    for name in ("_SILENT_S", "_MIN_REST_S"):
        monkeypatch.setattr(connection_check, name, 0.1)
    monkeypatch.setattr(renewed_channel, "_POLL_S", 0.05)
    connect = channel_pool.service_channel

    @contextlib.asynccontextmanager
    async def start(node):
        proxy = Proxy(node)
        server = await asyncio.start_server(proxy.serve, "127.0.0.1", 0)
        entrance = f"127.0.0.1:{server.sockets[0].getsockname()[1]}"
        monkeypatch.setattr(channel_pool, "service_channel", lambda _address, *more: connect(entrance, *more))
        with contextlib.closing(server):
            yield proxy, proxy.target

    return start


async def test_a_session_continues_on_a_new_connection_and_closes_the_dead_one(
    memory_cluster, behind_proxy, monkeypatch
):
    monkeypatch.setattr(failover, "ATTEMPT_S", 0.1)
    monkeypatch.setattr(failover, "TIMEOUT_S", 0.5)
    async with (
        memory_cluster(1) as cluster,
        behind_proxy(cluster.nodes[0].address) as (proxy, address),
        Client(address, timeout_s=TIMEOUT_S) as client,
    ):
        await client.apply(b"1")
        dead = proxy.connections[-1]
        proxy.hold()
        assert await client.apply(b"2") == b"did 2"
        assert cluster.recorder.commands == [b"1", b"2"]
        await until_closed(dead)


async def test_a_lone_command_and_the_end_of_a_session_do_not_wait_on_a_dead_connection(
    exchange_cluster, behind_proxy, monkeypatch, caplog
):
    monkeypatch.setattr(channel_pool, "PROBE_S", 0.1)
    async with (
        exchange_cluster(1) as cluster,
        behind_proxy(cluster.nodes[0].address) as (proxy, address),
        ExchangeClient(address, timeout_s=TIMEOUT_S) as client,
    ):
        proxy.hold()
        assert (await client.add_instrument("NEW", "1", "1")).reason == ""
        proxy.hold()
    assert "was not closed" not in caplog.text


async def test_an_idle_client_replaces_each_forgotten_connection_before_it_needs_it(
    memory_cluster, behind_proxy, monkeypatch
):
    monkeypatch.setattr(channel_pool, "_KEEP_IN_USE_S", 0.1)
    async with memory_cluster(1) as cluster, behind_proxy(cluster.nodes[0].address) as (proxy, address):
        channels = channel_pool.Channels()
        await channels.status(address, TIMEOUT_S)
        for _ in range(2):
            forgotten = proxy.connections[-1]
            proxy.hold()
            await until_closed(forgotten)
        await channels.close()


async def test_reads_continue_on_a_new_connection(exchange_cluster, behind_proxy):
    async with (
        exchange_cluster(1) as cluster,
        behind_proxy(cluster.nodes[0].address) as (proxy, address),
        ExchangeReader(address, timeout_s=0.5) as reader,
    ):
        await until(reader.instruments, despite=NoLeaderError)
        proxy.hold()
        with pytest.raises(NoLeaderError):
            await reader.instruments()
        await until(reader.instruments, despite=NoLeaderError)


async def test_a_silent_feed_continues_on_a_new_connection(behind_proxy, monkeypatch):
    monkeypatch.setattr(subscription, "HEARTBEAT_S", 0.1)
    monkeypatch.setattr(subscription, "SILENCE_S", 1.5)
    async with (
        Venue('instruments.ACME = { tick = "1" }') as venue,
        ExchangeClient(venue.address, account=1) as trader,
        ExchangeClient(venue.address, account=2) as buyer,
    ):

        async def trade(price):
            await trader.new_order("ACME", SELL, "1", price, cl_ord_id=f"s{price}")
            await buyer.new_order("ACME", BUY, "1", price, cl_ord_id=f"b{price}")

        await trade("10")
        async with (
            behind_proxy(venue.address) as (proxy, address),
            ExchangeReader(address, timeout_s=TIMEOUT_S) as reader,
            contextlib.aclosing(reader.trades("ACME", after=0)) as trades,
        ):
            assert (await anext(trades)).price == "10"
            proxy.hold()
            await trade("11")
            assert (await anext(trades)).price == "11"


async def test_a_call_in_flight_survives_the_replacement_of_its_slow_connection(exchange_cluster, behind_proxy):
    async with (
        exchange_cluster(1) as cluster,
        behind_proxy(cluster.nodes[0].address) as (proxy, address),
        ExchangeReader(address, timeout_s=TIMEOUT_S) as reader,
    ):
        await reader.instruments()
        slow = proxy.connections[-1]
        proxy.hold()
        first = reader._channels.get(address).newest
        reading = asyncio.create_task(reader.instruments())
        await until(lambda: reader._channels.get(address).newest is not first)
        await reader.instruments()
        assert (reading.done(), slow.is_open) == (False, True)
        proxy.release()
        await reading
        await until_closed(slow)


async def test_a_connection_whose_calls_are_answered_stays_although_its_probe_waits(memory_cluster, behind_proxy):
    async with memory_cluster(1) as cluster, behind_proxy(cluster.nodes[0].address) as (proxy, address):
        channels = channel_pool.Channels()
        await channels.status(address, TIMEOUT_S)
        first = channels.get(address).newest
        proxy.hold()
        proxy.holds_new = True
        channels.doubt(address)
        # This stands for a call that was ahead of the probe on a slow link.
        async with channels.on_live_connection(address):
            await until(lambda: len(proxy.connections) == 2)
        proxy.connections[-1].flows.set()
        (check,) = channels._checks.values()
        await check._task
        assert channels.get(address).newest is first
        await channels.close()


@pytest.mark.parametrize("is_paused", [False, True])
async def test_doubts_about_a_node_that_answers_in_the_end_cost_at_most_one_handshake(
    memory_cluster, behind_proxy, monkeypatch, is_paused
):
    for name in ("_DIAL_S", "_GRACE_S") if is_paused else ("_SILENT_S",):
        monkeypatch.setattr(connection_check, name, TIMEOUT_S)
    monkeypatch.setattr(connection_check, "_MIN_REST_S", 0)
    async with memory_cluster(1) as cluster, behind_proxy(cluster.nodes[0].address) as (proxy, address):
        channels = channel_pool.Channels()
        await channels.status(address, TIMEOUT_S)
        first = channels.get(address).newest
        if is_paused:
            proxy.hold()
            proxy.holds_new = True
        for _ in range(200):
            channels.doubt(address)
            await asyncio.sleep(0)
        await until(lambda: len(proxy.connections) == 1 + is_paused)
        proxy.release()
        (check,) = channels._checks.values()
        await check._task
        assert channels.get(address).newest is first
        assert len(proxy.connections) == 1 + is_paused
        await channels.close()
