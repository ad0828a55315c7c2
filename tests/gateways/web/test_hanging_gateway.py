"""What a node still sends to a gateway that reads no more, and how often a gateway asks the nodes for its pages."""

import asyncio
import itertools
from contextlib import aclosing
from types import SimpleNamespace

import grpc

from matchengine.gateways.web.desk import cluster_watch
from matchengine.gateways.web.gateway import WebGateway
from matchengine.gateways.web.server.keys import KeyFile
from matchengine.gateways.web.server.server import Settings
from matchengine.replication.client.admin.member_status import ClusterStatus
from matchengine.replication.client.nodes.channel_pool import ClusterIdentity
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1 import exchange_pb2_grpc as services
from matchengine.v1.reads_pb2 import ReadsResponse
from matchengine.v1.reads_pb2_grpc import ReadsServicer, add_ReadsServicer_to_server
from matchengine.venue.client.exchange import GATEWAY_UNREAD_BYTES

RESPONSE = pb.TradesResponse(trades=[pb.Trade(price="1" * 32_000)])


class EndlessTrades(services.FeedsServicer, ReadsServicer):
    """A node that sends as much as it may."""

    sent_bytes = 0

    async def Trades(self, _request, context):
        for _ in range(1000):
            await context.write(RESPONSE)
            self.sent_bytes += RESPONSE.ByteSize()

    async def Stream(self, messages, _context):
        async for message in messages:
            yield ReadsResponse(results=[{"id": read.id} for read in message.reads])


async def test_a_node_soon_sends_nothing_to_a_gateway_that_does_not_read(tmp_path):
    node, server = EndlessTrades(), grpc.aio.server()
    services.add_FeedsServicer_to_server(node, server)
    add_ReadsServicer_to_server(node, server)
    address = f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"
    gateway = WebGateway(Settings([address], KeyFile(tmp_path / "keys.json")))
    await server.start()
    try:
        async with aclosing(gateway.server.reader.trade_batches("ACME")) as batches:
            # By itself gRPC widens the window of a reader that is quick.
            for _ in range(100):
                await anext(batches)
            # The node can send a response in each round trip.
            for _ in range(50):
                await gateway.server.reader.depth("ACME")
            assert node.sent_bytes - 100 * RESPONSE.ByteSize() <= 2 * GATEWAY_UNREAD_BYTES
    finally:
        await gateway.close()
        await server.stop(None)


async def test_all_pages_share_each_look_at_the_nodes_and_none_is_taken_without_them(monkeypatch):
    looks = itertools.count()

    class Page(asyncio.Queue):
        push = asyncio.Queue.put_nowait

    async def probe_cluster(*_arguments, **_options):
        next(looks)
        return ClusterStatus()

    monkeypatch.setattr(cluster_watch, "probe_cluster", probe_cluster)
    monkeypatch.setattr(cluster_watch, "_PAUSE_S", 0)
    watch = cluster_watch.ClusterWatch(["a:1"], "", ClusterIdentity())
    for _ in range(2):
        first, second = Page(), Page()
        for page in (first, second):
            watch.add(page)
        assert await first.get() is await second.get()
        watch.pages.clear()
        await asyncio.wait_for(watch._watching, 30)
    assert next(looks) == 2


async def test_the_nodes_of_a_busy_cluster_are_asked_for_their_hashes_only_once(monkeypatch):
    indexes, timeouts_s = iter([10, 20, 1000, 2000, 2001, 2002]), []

    async def probe_cluster(_admin, _addresses, timeout_s, **_options):
        timeouts_s.append(timeout_s)
        return SimpleNamespace(leader=SimpleNamespace(id="a", term=1, applied_index=next(indexes)))

    monkeypatch.setattr(cluster_watch, "probe_cluster", probe_cluster)
    watch = cluster_watch.ClusterWatch(["a:1"], "", ClusterIdentity())
    watch._totals_of = lambda _leader: asyncio.sleep(0)
    for _ in range(6):
        await watch._ask(with_hashes=True)
    assert timeouts_s == [1, 1, 1, 0, 0, 1]
