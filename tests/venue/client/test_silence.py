"""Silence means that nothing has happened: when a subscriber gets an error, on a clock that the test moves."""

import asyncio
from contextlib import asynccontextmanager
from types import SimpleNamespace
from unittest.mock import AsyncMock

import grpc
import pytest
from tests.venue.client.test_feed_streams import GivenNodes

from matchengine.errors import NoLeaderError
from matchengine.replication.client.nodes.channel_pool import ClusterIdentity
from matchengine.replication.client.reads import node_loop, watches
from matchengine.replication.client.reads.node_loop import ReadsInTurn
from matchengine.v1.exchange_pb2 import AssetsResponse
from matchengine.v1.machine_pb2 import WatchResponse
from matchengine.venue.client import feeds, subscription
from shifted_loop import on_shifted_loop

pytestmark = on_shifted_loop

STEP_S = 0.02


class Node:
    """It is ``well``, ``silent`` as if paused or out of reach, or ``alone`` without a majority."""

    def __init__(self):
        self.state = "well"
        self.streams = 0

    async def confirm(self, *_request, **_options):
        if self.state == "silent":
            await asyncio.Event().wait()
        if self.state == "alone":
            reason = grpc.aio.Metadata(("matchengine-reason", "no-quorum"))
            raise grpc.aio.AioRpcError(grpc.StatusCode.UNAVAILABLE, grpc.aio.Metadata(), reason, "no leader is known")

    async def Assets(self, _request, **_options):
        await self.confirm()
        return AssetsResponse()

    def stream(self, response, heartbeat_s):
        self.streams += 1

        async def responses():
            while True:
                await self.confirm()
                yield response
                await asyncio.sleep(heartbeat_s)

        return SimpleNamespace(read=responses().__anext__, cancel=lambda: None)

    def Watch(self, _request):
        return self.stream(WatchResponse(answer=b"1", is_confirmed=True), 1)


def feed(nodes, timeout_s):
    return feeds.FeedNodes(nodes, timeout_s, turn=0).stream(lambda node, _: node.stream("heartbeat", 4), lambda: 0)


def watch(nodes, timeout_s):
    return watches.ClientWatches().watch(b"", ReadsInTurn(nodes, timeout_s), lambda: "a:1")


@pytest.fixture(params=[feed, watch])
def following(request, monkeypatch):
    """``async with following(timeout_s) as (nodes, task)``: the task subscribes, and begins at the first node."""
    for module in (subscription, node_loop):
        monkeypatch.setattr(module, "stub_on", lambda node, _stub: node)
    monkeypatch.setattr(feeds, "FeedsStub", lambda node: node)
    monkeypatch.setattr(subscription, "confirm_cluster", AsyncMock(return_value=True))

    @asynccontextmanager
    async def start(timeout_s):
        nodes = {address: Node() for address in ("a:1", "b:1", "c:1")}
        cluster = ClusterIdentity("a" * 16)
        cluster.has_answered = True
        known = GivenNodes([*nodes], SimpleNamespace(get=nodes.get, cluster=cluster, doubt=lambda _address: None))

        async def follow():
            async for _ in request.param(known, timeout_s):
                pass

        task = asyncio.create_task(follow())
        try:
            yield [*nodes.values()], task
        finally:
            task.cancel()
            known.cancel()

    return start


async def passes(seconds):
    for _ in range(round(seconds / STEP_S)):
        await asyncio.get_running_loop().passes(STEP_S)


@pytest.mark.parametrize("timeout_s", [1, 10])
@pytest.mark.parametrize("state", ["silent", "alone"])
async def test_a_subscriber_that_is_cut_off_gets_an_error_within_its_timeout(following, state, timeout_s):
    async with following(timeout_s) as (nodes, task):
        await passes(4.5)
        assert not task.done()
        for node in nodes:
            node.state = state
        await passes(timeout_s + 0.2)
        with pytest.raises(NoLeaderError, match="hangs" if state == "silent" else "no leader is known"):
            task.result()


@pytest.mark.parametrize("timeout_s", [3, 10])
@pytest.mark.parametrize("state", ["silent", "alone"])
async def test_a_failover_raises_nothing(following, state, timeout_s):
    async with following(timeout_s) as ((leader, *others), task):
        await passes(3.9)
        leader.state = state
        for node in others:
            node.state = "alone"
        await passes(timeout_s / 3)
        for node in others:
            node.state = "well"
        await passes(timeout_s)
        assert not task.done()
        assert any(node.streams for node in others)


async def test_a_subscriber_that_has_stood_still_does_not_blame_the_cluster(following):
    async with following(3) as (_, task):
        await passes(0.5)
        await asyncio.get_running_loop().passes(60)
        await passes(1)
        assert not task.done()
