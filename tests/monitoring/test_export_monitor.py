"""The metrics and probes of an exporter or an archive."""

import asyncio

import pytest
from prometheus_tools import samples

from async_waiting import until
from matchengine import ExchangeClient, ExchangeReader
from matchengine.cluster.processes import free_addresses
from matchengine.export import monitor as monitor_module
from matchengine.export.following import last_index
from matchengine.export.monitor import ExportMonitor


@pytest.fixture(autouse=True)
def impatient(monkeypatch):
    monkeypatch.setattr(monitor_module, "_POLL_S", 0.02)
    monkeypatch.setattr(monitor_module, "_MAX_STALLED_S", 0.05)
    monkeypatch.setattr("matchengine.util.monitoring_port._FRESH_S", 0)


async def get(address, path):
    """The status and the body."""
    reader, writer = await asyncio.open_connection(*address.split(":"))
    writer.write(f"GET {path} HTTP/1.1\r\n\r\n".encode())
    head, _, body = (await reader.read()).partition(b"\r\n\r\n")
    writer.close()
    return int(head.split()[1]), body


async def metrics_when(address, condition):
    async def wanted_metrics():
        found = samples((await get(address, "/metrics"))[1])
        return condition(found) and found

    return await until(wanted_metrics, "the metrics meet the condition")


async def test_an_export_is_stalled_only_while_entries_wait_and_its_index_stays(exchange):
    monitor, (address,) = ExportMonitor(), free_addresses(1)
    async with (
        exchange() as node,
        ExchangeClient(node.config.address) as client,
        ExchangeReader(node.config.address) as reader,
        monitor.serving(address, node.config.address),
    ):
        assert (await get(address, "/livez"))[0] == 200
        assert await get(address, "/readyz") == (503, b"the export has not found its position yet\n")
        await client.add_instrument("ACME", "1", "1")
        monitor.advance(1)
        found = await metrics_when(
            address, lambda found: found["export_stalled_seconds",] > 0.05 and ("export_retained_entries",) in found
        )
        assert found["export_index",] == 1
        assert found["export_lag_entries",] > 0
        monitor.advance(1)
        status, reason = await get(address, "/readyz")
        assert (status, b"log index 1 " in reason) == (503, True)

        async def catch_up():
            # The node adds entries of its own, so the end may move.
            monitor.advance(await last_index(reader))
            found = samples((await get(address, "/metrics"))[1])
            return found["export_lag_entries",] == found["export_stalled_seconds",] == 0

        await until(catch_up, "the export is neither behind nor stalled")


async def test_an_export_that_reaches_no_node_is_stalled(monkeypatch):
    monkeypatch.setattr(monitor_module, "_TIMEOUT_S", 0.02)
    monitor, (address, nobody) = ExportMonitor(), free_addresses(2)
    monitor.advance(5)
    async with monitor.serving(address, nobody):
        found = await metrics_when(address, lambda found: found["export_stalled_seconds",] > 0)
    assert ("export_lag_entries",) not in found
