"""What a node does about calls that take its time before any limit applies."""

import asyncio
import gc

import grpc
import pytest
from attacks import PREFACE, SETTINGS, frame
from backend_nodes import with_order_entry

from matchengine.replication.admission import guard
from matchengine.replication.ingress.request_errors import NotFoundError
from matchengine.replication.transport.grpc_endpoints import service_channel
from matchengine.v1.exchange_pb2 import DepthRequest
from matchengine.v1.exchange_pb2_grpc import MarketDataStub
from matchengine.venue.client.exchange import ExchangeClient

STATUS = "/matchengine.v1.Cluster/Status"
MAX_CONCURRENT_STREAMS = b"\0\3"


@pytest.fixture
async def node(nodes):
    return await nodes.led(**with_order_entry())


async def test_a_connection_learns_how_many_calls_it_may_open(node):
    reader, writer = await asyncio.open_connection(*node.config.address.split(":"))
    writer.write(PREFACE + frame(SETTINGS, b""))
    assert MAX_CONCURRENT_STREAMS + (1024 + 128).to_bytes(4) in await reader.read(1000)
    writer.close()


@pytest.mark.parametrize("has_ended", [False, True])
@pytest.mark.ci
async def test_a_call_without_its_request_is_ended(node, monkeypatch, has_ended):
    monkeypatch.setattr(guard, "_REQUEST_S", 1000 if has_ended else 0.01)
    expected = "the call has ended without one" if has_ended else "it has not arrived within 0.01 s"
    async with service_channel(node.config.address) as channel:
        call = channel.stream_unary(STATUS)()
        if has_ended:
            await call.done_writing()
        assert await call.details() == f"request: {expected}"


@pytest.mark.ci
async def test_a_call_with_a_deadline_also_gets_the_time_for_a_large_request(node, monkeypatch):
    monkeypatch.setattr(guard, "_REQUEST_S", 0.01)
    async with service_channel(node.config.address) as channel:
        patient = channel.stream_unary(STATUS)(timeout=1000)
        assert await channel.stream_unary(STATUS)().code() is grpc.StatusCode.DEADLINE_EXCEEDED
        await patient.write(b"")
        assert await patient.code() is grpc.StatusCode.OK


async def test_a_compressed_request_is_refused(node):
    async with service_channel(node.config.address) as channel:
        with pytest.raises(grpc.aio.AioRpcError, match="Compression algorithm 'gzip' is disabled"):
            await channel.unary_unary(STATUS)(b"\x08\0" * 1000, compression=grpc.Compression.Gzip)


async def test_a_refused_call_leaves_nothing_of_the_node_to_the_garbage_collector(node, monkeypatch):
    freed = []
    monkeypatch.setattr(NotFoundError, "__del__", lambda _: freed.append(True), raising=False)
    gc.disable()
    try:
        async with service_channel(node.config.address) as channel, ExchangeClient(node.config.address):
            for _ in range(3):
                call = MarketDataStub(channel).Depth(DepthRequest(symbol="NONE"))
                assert await call.code() is grpc.StatusCode.NOT_FOUND
        assert freed
    finally:
        gc.enable()
