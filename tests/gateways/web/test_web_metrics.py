"""The metrics of a web gateway."""

import asyncio
import json
import time
from unittest.mock import AsyncMock

import pytest
from prometheus_tools import samples
from running_gateway import KEYS, LIMIT, Trader, WebCaller, acme_trader
from websockets.asyncio.client import connect
from websockets.exceptions import InvalidStatus

from matchengine.cluster.processes import free_addresses
from matchengine.errors import BusyError, ForbiddenError, NoLeaderError, UnknownOutcomeError
from matchengine.gateways.web import application, serving
from matchengine.gateways.web.server.keys import KeyFile
from matchengine.gateways.web.server.limits import too_many
from matchengine.gateways.web.server.order_session import OrderSession
from matchengine.gateways.web.server.outcome import failure_of, outcome_of
from matchengine.gateways.web.server.server import Settings
from matchengine.gateways.web.server.signatures import outside_window
from matchengine.replication.auth.authority import found_authority
from matchengine.replication.auth.directory import CredentialsError
from matchengine.replication.auth.identity import AccessRole, Identity
from matchengine.util import monitoring_port
from signed_requests import Request


@pytest.fixture
async def watched(monkeypatch):
    """A trader at a gateway as the command runs it, and a function that reads the gateway's metrics."""
    stops = []
    monkeypatch.setattr(serving.system, "on_signals", lambda _signals, stop: stops.append(stop))
    monkeypatch.setattr(monitoring_port, "_FRESH_S", 0)
    monkeypatch.setattr(monitoring_port, "_TIMEOUT_S", 60)
    monkeypatch.setattr(monitoring_port, "READY_TIMEOUT_S", 60)
    address, probes = free_addresses(2)

    async def scrape():
        return samples((await asyncio.to_thread(Request("GET", "/metrics").send, probes)).body.encode())

    async with acme_trader() as first:
        trader = Trader(first.directory, address, first.node)
        settings = Settings([first.node], KeyFile(first.directory / KEYS))
        running = asyncio.create_task(serving.serve(settings, serving.listen(address), probes=probes))
        while not await asyncio.to_thread(WebCaller(first.directory, probes).get, "/livez"):
            assert not running.done()
        yield trader, scrape
        stops[-1]()
        await running


async def test_requests_are_counted_by_outcome_and_add_no_series(watched, monkeypatch):
    trader, scrape = watched
    monkeypatch.setattr(application, "MAX_SOCKETS", 1)
    before = await scrape()
    assert "orderId" in await trader.ask("order", "POST", side="BUY", quantity=1, price=1, **LIMIT)
    await trader.ask("depth", symbol="INVENTED")
    async with trader.events() as socket:
        await socket.send(json.dumps({"method": "invented"}))
        await socket.recv()
        with pytest.raises(InvalidStatus):
            await connect(f"ws://{trader.address}/ws-api/v3")
        after = await scrape()
    assert after.keys() == before.keys()
    counts = {key[1]: count for key, count in after.items() if key[0] == "gateway_requests_total" and count}
    assert counts == {"ok": 2, "rejected": 2, "overloaded": 1}
    names = ("request_seconds_count", "sessions", "requests_pending", "is_ready")
    assert [after[f"gateway_{name}",] for name in names] == [4, 1, 0, 1]


async def test_an_idle_gateway_that_could_pass_no_order_says_so(watched, monkeypatch):
    _, scrape = watched
    for error in (NoLeaderError("no leader"), CredentialsError("the certificate has ended")):
        monkeypatch.setattr(OrderSession, "probe", AsyncMock(side_effect=error))
        assert (await scrape())["gateway_is_ready",] == 0


@pytest.mark.parametrize(
    ("error", "outcome"),
    [
        (NoLeaderError(), "failed"),
        (UnknownOutcomeError(), "failed"),
        (BusyError(), "overloaded"),
        (ForbiddenError(), "denied"),
        (too_many(-1003, ""), "limited"),
        (outside_window(""), "late"),
    ],
)
def test_the_outcome_names_the_cause(error, outcome):
    status, body = failure_of(error)
    assert outcome_of(status, body["code"]) == outcome


def test_of_a_chain_for_https_the_gateways_own_certificate_counts(tmp_path):
    directory = found_authority(tmp_path, 300).issue(Identity(AccessRole.VIEWER, "https"), ("127.0.0.1",), 30)
    with (directory / "tls.crt").open("ab") as chain:
        chain.write((directory / "ca.crt").read_bytes())
    assert round((serving.https_end(str(directory))["https"] - time.time()) / 86_400) == 30
