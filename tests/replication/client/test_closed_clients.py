"""A closed client holds no connection, even while the program still refers to the client and to its errors."""

import asyncio

import pytest

from async_waiting import until
from matchengine import sync
from matchengine.client import Client
from matchengine.errors import NoLeaderError, RefusedError, StoppedError, UnknownOutcomeError
from matchengine.replication.client.nodes.channel_pool import Channels
from matchengine.replication.client.nodes.cluster_check import learn_cluster
from open_connections import connections_to, keep_apart, leaving_no_connection
from waiting import TIMEOUT_S


@pytest.fixture
async def cluster(memory_cluster):
    async with memory_cluster(2) as cluster:
        keep_apart(cluster)
        cluster.addresses = [node.address for node in cluster.nodes]
        yield cluster


async def apply(client):
    await client.apply(b"command")


async def apply_with_id(client):
    await client.apply(b"command", request_id="id")


async def query(client):
    await client.query(b"count")


async def watch(client):
    answers = client.watch(b"count")
    await anext(answers)
    return answers


async def be_refused(client):
    with pytest.raises(RefusedError) as refusal:
        await client.query(b"bad")
    return refusal


@pytest.mark.parametrize("use", [apply, apply_with_id, query, watch, be_refused])
async def test_after_any_call(cluster, use):
    async with leaving_no_connection(*cluster.addresses), Client(cluster.addresses) as client:
        _kept = await use(client)
        assert connections_to(*cluster.addresses)


@pytest.mark.parametrize("use", [apply, apply_with_id, query, watch])
async def test_after_a_failover(cluster, use):
    async with leaving_no_connection(*cluster.addresses), Client(cluster.addresses) as client:
        _kept = await use(client)
        cluster.leader = cluster.nodes[1]
        await use(client)


@pytest.mark.parametrize("use", [apply, apply_with_id, query, watch])
async def test_after_a_timeout(cluster, use):
    async with leaving_no_connection(*cluster.addresses), Client(cluster.addresses) as client:
        await apply(client)
        for node in cluster.nodes:
            node.engine.hang()
        client.timeout_s = 0.05
        with pytest.raises((UnknownOutcomeError, NoLeaderError)) as _kept:
            await use(client)
        for node in cluster.nodes:
            node.engine.wake()


@pytest.mark.parametrize("use", [apply, apply_with_id, query, watch])
async def test_with_a_call_in_flight(cluster, use):
    async with leaving_no_connection(*cluster.addresses):
        client = Client(cluster.addresses)
        await apply(client)
        for node in cluster.nodes:
            node.engine.hang()
        call = asyncio.create_task(use(client))
        await until(lambda: any(node.engine._asked for node in cluster.nodes))
        # Only that call stays unanswered, so that the session can be closed.
        for node in cluster.nodes:
            node.engine._asked = None
        await client.close()
        (error,) = await asyncio.gather(call, return_exceptions=True)
        assert isinstance(error, StoppedError | asyncio.CancelledError)


async def test_closing_ends_the_wait_for_the_identity_of_the_cluster(cluster):
    node = cluster.leader
    node.engine.hang()
    async with leaving_no_connection(node.address):
        channels = Channels()
        learning = asyncio.create_task(learn_cluster([node.address], channels, TIMEOUT_S))
        await until(lambda: node.engine._asked)
        await channels.close()
        await until(learning.cancelled)


async def test_a_blocking_client(cluster):
    def use():
        with sync.Client(cluster.addresses) as client:
            client.apply(b"command")
            client.query(b"count")
            answers = client.watch(b"count")
            next(answers)
        return client, answers

    async with leaving_no_connection(*cluster.addresses):
        _kept = await asyncio.to_thread(use)
