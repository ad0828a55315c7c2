"""A web gateway is ready only while a request passes its session."""

import asyncio
import contextlib

import grpc
import pytest
from running_gateway import acme_trader, another_gateway

from matchengine.cluster.processes import free_addresses
from matchengine.gateways.probes import serving_probes
from matchengine.replication.auth.directory import CredentialsError
from matchengine.replication.client.commands.session import ClientSession
from matchengine.replication.contracts.levels import MIN_LIBRARY_LEVEL
from matchengine.util import monitoring_port
from matchengine.v1.cluster_pb2 import StatusResponse
from matchengine.v1.cluster_pb2_grpc import ClusterServicer, add_ClusterServicer_to_server
from matchengine.venue.client.gateway_client import GatewayClient
from signed_requests import Request


class Follower(ClusterServicer):
    """Has just heard from a leader that the gateway cannot reach."""

    def __init__(self, address, leader):
        self._status = StatusResponse(id="b", address=address, role="follower", leader_id="a", leader_address=leader)
        self._status.newest_levels.library = MIN_LIBRARY_LEVEL

    async def Status(self, _request, _context):
        return self._status


@contextlib.asynccontextmanager
async def readiness(directory, node, monkeypatch):
    """A function for the status of ``/readyz`` at a new gateway, whose check may take ``timeout_s``."""
    monkeypatch.setattr(monitoring_port, "_FRESH_S", 0)
    monkeypatch.setattr(monitoring_port, "_TIMEOUT_S", 60)  # or the port would drop the request of a long check
    async with another_gateway(directory, node) as trader:
        (address,) = free_addresses(1)

        async def status(timeout_s):
            monkeypatch.setattr(monitoring_port, "READY_TIMEOUT_S", timeout_s)
            return (await asyncio.to_thread(Request("GET", "/readyz").send, address)).status

        async with serving_probes(address, trader.gateway.why_not_ready):
            yield status


@pytest.mark.ci
async def test_a_gateway_that_reaches_only_a_follower_is_not_ready(tmp_path, monkeypatch):
    server = grpc.aio.server()
    address = f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"
    add_ClusterServicer_to_server(Follower(address, *free_addresses(1)), server)
    await server.start()
    try:
        async with readiness(tmp_path, address, monkeypatch) as status:
            assert await status(0.3) == 503
    finally:
        await server.stop(None)


@pytest.mark.ci
async def test_a_gateway_whose_session_passes_nothing_is_not_ready(monkeypatch):
    async with acme_trader() as trader, readiness(trader.directory, trader.node, monkeypatch) as status:
        assert [await status(30) for _ in range(2)] == [200, 200]
        monkeypatch.setattr(ClientSession, "submit", lambda *_, **__: asyncio.Event().wait())
        assert await status(0.3) == 503


@pytest.mark.ci
async def test_an_order_is_told_that_the_certificate_of_its_gateway_has_expired(monkeypatch):
    async def open_no_session(*_):
        raise CredentialsError("the certificate has expired")

    async with acme_trader() as trader:
        monkeypatch.setattr(GatewayClient, "execute", open_no_session)
        response = await trader.ask("order", "POST", side="BUY", type="MARKET", quantity="1")
    assert response["code"] == -1001
    assert "the certificate has expired" in str(response)
