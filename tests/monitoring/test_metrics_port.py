"""The metrics of a running node, as Prometheus reads them."""

import asyncio
import tracemalloc

import pytest
from prometheus_tools import samples

from matchengine import ExchangeClient, ExchangeReader
from matchengine.errors import BusyError, RefusedError
from matchengine.replication.server import metrics as metrics_module
from matchengine.replication.server.metrics import MetricsPage
from matchengine.replication.server.monitoring import metrics_port
from matchengine.util import monitoring_port
from matchengine.v1 import exchange_pb2 as pb


async def rest_of(reader):
    """What comes before the end, which may be a reset."""
    try:
        return await reader.read()
    except ConnectionResetError:
        return b""


async def ask(node, request):
    """What the port answers: the first line and the body."""
    host, _, port = node.config.metrics.rpartition(":")
    reader, writer = await asyncio.open_connection(host, int(port))
    writer.write(request)
    answer = await rest_of(reader)
    writer.close()
    head, _, body = answer.partition(b"\r\n\r\n")
    return head.partition(b"\r\n")[0].decode(), body


async def test_the_page_says_what_the_exchange_and_its_log_did(exchange):
    async with exchange() as node, ExchangeClient(node.config.address) as client:
        await client.add_instrument("ACME", "0.01", "1")
        await client.new_order("ACME", pb.SIDE_SELL, "10", "9.95", cl_ord_id=1)
        await client.new_order("ACME", pb.SIDE_BUY, "4", "9.95", cl_ord_id=2)
        await client.new_order("ACME", pb.SIDE_BUY, "4", "9.951", cl_ord_id=3)
        status, page = await ask(node, b"GET /metrics HTTP/1.1\r\n\r\n")
    assert status == "HTTP/1.1 200 OK"
    found = samples(page)
    assert (found["orders_total",], found["trades_total",], found["open_orders",]) == (2, 1, 1)
    assert found["rejects_total", "PRICE_TOO_PRECISE"] == 1
    assert (found["has_leader",], found["is_leader",], found["voters",], found["sessions",]) == (1, 1, 1, 1)
    assert found["commit_index",] == found["applied_index",] > 5
    for name in ("sync_seconds", "commit_seconds", "apply_seconds"):
        assert found[f"{name}_count",] == found[f"{name}_bucket", "+Inf"] > 4
        assert found[f"{name}_sum",] > 0
    assert found["proposals_pending",] == 0
    assert found["data_bytes",] > 0


async def test_calls_are_counted_by_their_status(exchange):
    async with exchange() as node, ExchangeReader(node.config.address) as reader:
        await reader.instruments()
        for refused in (reader.depth("NONE"), anext(reader.trades("NONE"))):
            with pytest.raises(RefusedError):
                await refused
        found = samples(await MetricsPage(node).make())
    assert {name[1:]: count for name, count in found.items() if name[0] == "calls_total"} == {
        ("OK", "matchengine.v1.MarketData/Instruments"): 1,
        ("OK", "matchengine.v1.Cluster/Status"): 2,  # a new reader learns the version, and the cluster's identity
        ("OK", "RaftAdmin/GetConfiguration"): 1,  # and its members
        ("NOT_FOUND", "matchengine.v1.MarketData/Depth"): 1,
        ("NOT_FOUND", "matchengine.v1.Feeds/Trades"): 1,
    }
    assert (found["call_seconds_count",], found["role", "leader"], found["role", "follower"]) == (5, 1, 0)


@pytest.mark.parametrize(
    ("request_", "status"),
    [
        (b"GET / HTTP/1.1\r\n\r\n", "HTTP/1.1 404 Not Found"),
        (b"GET /metrics?x=1 HTTP/1.1\r\n\r\n", "HTTP/1.1 200 OK"),
        (b"POST /metrics HTTP/1.1\r\n\r\n", "HTTP/1.1 405 Method Not Allowed"),
        (b"\r\n\r\n", "HTTP/1.1 405 Method Not Allowed"),
        (b"GET /" + b"x" * 9000 + b"\r\n\r\n", ""),
    ],
)
async def test_other_requests_are_refused(exchange, request_, status):
    async with exchange() as node:
        assert (await ask(node, request_))[0] == status


async def test_clients_cannot_hold_the_port_or_keep_the_node_busy(exchange, monkeypatch):
    monkeypatch.setattr(monitoring_port, "_MAX_CONNECTIONS", 2)
    monkeypatch.setattr(monitoring_port, "_TIMEOUT_S", 0.1)
    monkeypatch.setattr(metrics_module, "_FRESH_S", 1000.0)

    async with exchange() as node:
        host, _, port = node.config.metrics.rpartition(":")
        silent = [await asyncio.open_connection(host, int(port)) for _ in range(3)]
        for reader, writer in silent:  # the first at once, the others when their time is up
            assert await rest_of(reader) == b""
            writer.close()
        first = await ask(node, b"GET /metrics HTTP/1.1\r\n\r\n")
        assert await ask(node, b"GET /metrics HTTP/1.1\r\n\r\n") == first


async def test_idle_connections_do_not_keep_prometheus_out(exchange, monkeypatch):
    monkeypatch.setattr(monitoring_port, "_MAX_CONNECTIONS", 2)
    monkeypatch.setattr(monitoring_port, "_TIMEOUT_S", 1000.0)

    async with exchange() as node:
        silent = [await asyncio.open_connection(*node.config.metrics.split(":")) for _ in range(2)]
        assert (await ask(node, b"GET /metrics HTTP/1.1\r\n\r\n"))[0] == "HTTP/1.1 200 OK"
        assert await rest_of(silent[0][0]) == b""
        for _, writer in silent:
            writer.close()


async def test_what_a_client_sends_behind_its_request_takes_no_memory(exchange, monkeypatch):
    # A busy computer needs longer for the traced bytes than the port gives a client.
    monkeypatch.setattr(monitoring_port, "_TIMEOUT_S", 600)
    async with exchange() as node:
        host, _, port = node.config.metrics.rpartition(":")
        _, writer = await asyncio.open_connection(host, int(port))
        writer.write(b"GET /metrics HTTP/1.1\r\n\r\n")
        chunk = bytes(2**20)
        tracemalloc.start()
        try:
            for _ in range(32):
                writer.write(chunk)
                await writer.drain()
            _, most = tracemalloc.get_traced_memory()
        finally:
            tracemalloc.stop()
            writer.close()
    assert most < 8 * 2**20


async def test_a_state_machine_that_is_being_restored_is_left_out(exchange, monkeypatch):
    async with exchange() as node:

        async def wait_applied(index):
            raise BusyError(str(index))

        monkeypatch.setattr(node, "wait_applied", wait_applied)
        found = samples(await MetricsPage(node).make())
    assert ("trades_total",) not in found
    assert found["has_leader",] == 1


async def test_a_port_in_use_is_an_error_with_the_name_of_the_setting(exchange):
    async with exchange() as node:
        port = metrics_port(node)
        with pytest.raises(OSError, match=f"metrics: cannot bind {node.config.metrics}: the port is in use"):
            await port.start()
