"""What a node does about calls that take its time before any limit applies."""

from __future__ import annotations

import asyncio
import gc
import subprocess
import sys
from contextlib import asynccontextmanager

import grpc
import pytest
from attacks import PREFACE, SETTINGS, frame

from matchengine.cluster.processes import free_addresses
from matchengine.replication.admission import guard
from matchengine.replication.config import NodeConfig
from matchengine.replication.host.raft_node import RaftNode
from matchengine.replication.ingress.request_errors import NotFoundError
from matchengine.replication.sessions import SessionMachine
from matchengine.replication.transport.grpc_endpoints import service_channel
from matchengine.service import exchange_services, serve
from matchengine.v1.exchange_pb2 import DepthRequest
from matchengine.v1.exchange_pb2_grpc import MarketDataStub
from matchengine.venue.client.exchange import ExchangeClient, ExchangeReader
from matchengine.venue.exchange_machine import RecordedExchange

STATUS = "/matchengine.v1.Cluster/Status"
MAX_CONCURRENT_STREAMS = b"\0\3"


@asynccontextmanager
async def running_node(directory):
    address, order_entry = free_addresses(2)
    config = NodeConfig("a", address, directory / "a", bootstrap=True, order_entry=order_entry)
    node = RaftNode(config, SessionMachine(RecordedExchange(1)), (serve(exchange_services),))
    await node.start()
    try:
        async with asyncio.timeout(60):
            yield node
    finally:
        await node.stop()


def test_a_connection_learns_how_many_calls_it_may_open(tmp_path):
    async def run():
        async with running_node(tmp_path) as node:
            reader, writer = await asyncio.open_connection(*node.config.address.split(":"))
            writer.write(PREFACE + frame(SETTINGS, b""))
            assert MAX_CONCURRENT_STREAMS + (1024 + 128).to_bytes(4) in await reader.read(1000)
            writer.close()

    asyncio.run(run())


@pytest.mark.parametrize("has_ended", [False, True])
def test_a_call_without_its_request_is_ended(tmp_path, monkeypatch, has_ended):
    monkeypatch.setattr(guard, "_REQUEST_S", 1000 if has_ended else 0.01)

    async def run():
        async with running_node(tmp_path) as node, service_channel(node.config.address) as channel:
            call = channel.stream_unary(STATUS)()
            if has_ended:
                await call.done_writing()
            return await call.details()

    expected = "the call has ended without one" if has_ended else "it has not arrived within 0.01 s"
    assert asyncio.run(run()) == f"request: {expected}"


def test_a_compressed_request_is_refused(tmp_path):
    async def run():
        async with running_node(tmp_path) as node, service_channel(node.config.address) as channel:
            with pytest.raises(grpc.aio.AioRpcError, match="Compression algorithm 'gzip' is disabled"):
                await channel.unary_unary(STATUS)(b"\x08\0" * 1000, compression=grpc.Compression.Gzip)

    asyncio.run(run())


def test_a_refused_call_leaves_nothing_of_the_node_to_the_garbage_collector(tmp_path, monkeypatch):
    freed = []
    monkeypatch.setattr(NotFoundError, "__del__", lambda _: freed.append(True), raising=False)

    async def run():
        async with running_node(tmp_path) as node, service_channel(node.config.address) as channel:
            async with ExchangeClient(node.config.address):  # it waits for the leader
                for _ in range(3):
                    call = MarketDataStub(channel).Depth(DepthRequest(symbol="NONE"))
                    assert await call.code() is grpc.StatusCode.NOT_FOUND
            assert freed

    gc.disable()
    try:
        asyncio.run(run())
    finally:
        gc.enable()


def test_what_belonged_to_removed_mechanisms_is_accepted_and_says_that_it_has_no_effect(tmp_path):
    async def run():
        node = RaftNode(NodeConfig("a", "127.0.0.1:1", tmp_path, quiet_share=12), SessionMachine(RecordedExchange(1)))
        await ExchangeReader("127.0.0.1:1", background=True).close()
        await node.turns.go_on("a feed")
        await node.port_watch.over_memory()

    with pytest.warns(DeprecationWarning, match="has no effect") as caught:
        asyncio.run(run())
    names = [str(each.message).split()[0] for each in caught]
    assert names == ["quiet_share", "background=", "RaftNode.turns", "RaftNode.port_watch"]


def test_the_command_says_that_quiet_share_has_no_effect(tmp_path):
    options = ("--id", "a", "--data-dir", tmp_path, "--quiet-share", "12", "--print-config")
    command = (sys.executable, "-m", "matchengine.cli.main", "node", *options)
    done = subprocess.run(command, capture_output=True, text=True, check=True)
    assert "quiet_share is deprecated and has no effect" in done.stderr
