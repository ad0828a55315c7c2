"""Orders do not wait while the state is hashed."""

import asyncio
import threading

import pytest

from matchengine.cluster.processes import free_addresses
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.replication.config import NodeConfig
from matchengine.replication.host.raft_node import RaftNode
from matchengine.replication.sessions import SessionMachine
from matchengine.replication.transport.grpc_endpoints import service_channel
from matchengine.service import exchange_services, serve
from matchengine.v1.cluster_pb2 import StatusRequest
from matchengine.v1.cluster_pb2_grpc import ClusterStub
from matchengine.venue.client.exchange import BUY, ExchangeClient
from matchengine.venue.exchange_machine import RecordedExchange

pytestmark = pytest.mark.ci


async def test_an_order_is_executed_during_a_hash_and_is_not_in_it(tmp_path, monkeypatch):
    (address,) = free_addresses(1)
    has_begun, may_end, state = threading.Event(), threading.Event(), MatchingEngine._state

    def held_back(chunks):
        has_begun.set()
        may_end.wait()
        yield from chunks

    async def trade(client, cluster):
        await client.add_instrument("ACME", "1", "1")
        await client.new_order("ACME", BUY, "1", "5", cl_ord_id=1)
        before = await cluster.Status(StatusRequest(state_hash=True))
        monkeypatch.setattr(MatchingEngine, "_state", lambda *arguments: held_back(state(*arguments)))
        hashing = cluster.Status(StatusRequest(state_hash=True))
        assert await asyncio.to_thread(has_begun.wait, 60)
        await client.cancel(1)
        may_end.set()
        assert (await hashing).state_hash == before.state_hash
        assert (await cluster.Status(StatusRequest(state_hash=True))).state_hash != before.state_hash

    config = NodeConfig("a", address, tmp_path, bootstrap=True)
    node = RaftNode(config, SessionMachine(RecordedExchange()), (serve(exchange_services),))
    await node.start()
    try:
        async with ExchangeClient(address) as client, service_channel(address) as channel:
            await trade(client, ClusterStub(channel))
    finally:
        may_end.set()
        await node.stop()
