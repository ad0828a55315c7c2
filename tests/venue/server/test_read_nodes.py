"""Which of two voters and two non-voters serves a reader."""

import asyncio
import math
from contextlib import AsyncExitStack, aclosing, asynccontextmanager

import pytest
from feed_market import Market, order, take

from matchengine.data.archive_feeds import ArchivedBooks
from matchengine.errors import BusyError
from matchengine.exchange.types import Side
from matchengine.replication.client.nodes import distances, known_nodes
from matchengine.replication.raft.types import Server, Suffrage
from matchengine.venue.client import feeds
from matchengine.venue.client.exchange import ExchangeReader
from matchengine.venue.server import subscribers

VOTERS, NONVOTERS = {0, 1}, {2, 3}


@pytest.fixture
def cluster(serving, make_node, monkeypatch):
    """``async with cluster() as (exchange, reader)``; the reader has the addresses of the nodes ``given``."""
    monkeypatch.setattr(known_nodes, "SURVEY_S", 3600)

    @asynccontextmanager
    async def start(given=VOTERS, identity="a" * 16, **options):
        exchange = Market([make_node() for _ in range(4)])
        async with AsyncExitStack() as stack:
            servers = []
            for number, node in enumerate(exchange.nodes):
                await exchange.serve(node, serving)
                stack.push_async_callback(exchange.kill, node)
                servers.append(Server(str(number), node.served_at, Suffrage(number in NONVOTERS)))
            for node in exchange.nodes:
                node.lead(False)
                node.engine.servers, node.engine.cluster_id = tuple(servers), identity
            async with ExchangeReader([servers[number].address for number in given], **options) as reader:
                yield exchange, reader

    return start


async def survey(reader):
    """Let the first survey end, and take another one."""
    await reader.instruments()
    await reader._read_nodes.discovered()
    await reader._read_nodes._take_survey("")


async def asked(exchange, work):
    """The nodes at which a query or a stream begins during ``work``."""
    before = [node.read_indexes for node in exchange.nodes]
    await work
    return {number for number, node in enumerate(exchange.nodes) if node.read_indexes > before[number]}


async def queries(reader):
    for _ in range(30):
        await reader.instruments()


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ({}, NONVOTERS),
        ({"given": [0]}, {0}),
        ({"given": [0, 1, 2], "prefer_nonvoters": False}, {0, 1, 2}),
        ({"identity": ""}, VOTERS),
        ({"given": [0, 1, 2], "identity": ""}, {2}),
    ],
)
async def test_who_is_asked(cluster, options, expected):
    async with cluster(**options) as (exchange, reader):
        await reader.instruments()
        await reader._read_nodes.discovered()
        assert await asked(exchange, queries(reader)) == expected


async def test_a_node_that_is_named_comes_before_the_nonvoters(cluster):
    async with cluster() as (exchange, reader):
        await survey(reader)
        assert await asked(exchange, reader.for_account(1, first=exchange.nodes[1].served_at).instruments()) == {1}


@pytest.mark.ci
async def test_queries_avoid_nonvoters_that_are_cut_off_or_removed_and_return(cluster):
    async with cluster() as (exchange, reader):
        await survey(reader)
        for cut_off, left in ((2, {3}), (3, VOTERS)):
            exchange.nodes[cut_off].lead(False, "", "")
            await queries(reader)
            assert await asked(exchange, queries(reader)) == left
        for node in exchange.nodes:
            node.lead(False)
            node.engine.servers = node.engine.servers[:3]
        await survey(reader)
        assert await asked(exchange, queries(reader)) == {2}


def own_reports(reader):
    """Reports on a stream of their own, which moves only when the test reads on."""
    return feeds.reports(reader.report_batches(), reader.account, 0)


@pytest.mark.ci
async def test_streams_spread_stay_and_leave_a_nonvoter_that_lags(cluster):
    async with cluster() as (exchange, reader), AsyncExitStack() as stack:
        streams = [await stack.enter_async_context(aclosing(own_reports(reader))) for _ in range(30)]

        async def publish(name):
            exchange.send(order(name, Side.BUY, 1, 100))
            assert {report.cl_ord_id for report in await asyncio.gather(*map(anext, streams))} == {name}

        await survey(reader)
        assert await asked(exchange, publish(1)) == NONVOTERS
        await survey(reader)
        assert await asked(exchange, publish(2)) == set()
        exchange.nodes[2].group.ask_read_index = lambda _leader: asyncio.sleep(0, 2**40)
        exchange.nodes[2].group.reach = lambda _index: asyncio.Event().wait()
        await reader._read_nodes._take_survey("")
        assert await asked(exchange, publish(3)) == {3}


async def test_queries_and_streams_leave_distant_nodes(cluster, monkeypatch):
    async def time_call(channel):
        assert await distances.time_call(channel) < math.inf
        return 0.001 if channel is reader._channels.get(exchange.nodes[0].served_at) else 0.08

    monkeypatch.setattr("matchengine.venue.client.reader.time_call", time_call)
    async with cluster() as (exchange, reader), aclosing(own_reports(reader)) as stream:

        async def publish(name):
            exchange.send(order(name, Side.BUY, 1, 100))
            assert (await anext(stream)).cl_ord_id == name

        assert await asked(exchange, publish(1)) == {1}
        await survey(reader)
        assert await asked(exchange, publish(2)) == {0}
        assert await asked(exchange, queries(reader)) == {0}


@pytest.mark.parametrize("forgetful", [NONVOTERS, VOTERS], ids=["new non-voters", "non-voters that keep more"])
@pytest.mark.parametrize("route", ["query", "drop copy", "archived book"])
async def test_the_past_comes_from_the_members_that_have_it(cluster, forgetful, route):
    async with cluster() as (exchange, reader):
        exchange.send(order(1, Side.BUY, 1, 100))
        exchange.restore(*(exchange.nodes[number] for number in forgetful))
        if forgetful == NONVOTERS:
            await survey(reader)
        if route == "query":
            assert len((await reader.past_reports(since=0)).reports) == 1
        elif route == "drop copy":
            assert sum([each.count async for each in reader.drop_copy(until=exchange.index)]) == 1
        else:
            async with aclosing(ArchivedBooks(reader, "ACME", reader._nodes).follow(0)) as changes:
                assert not (await take(changes, 1))[0].has_gap


async def test_the_heartbeats_of_many_subscribers_share_one_question_to_the_leader(make_node, monkeypatch):
    monkeypatch.setattr(subscribers, "QUIET_S", 3600)
    node = make_node()
    idle = subscribers.Subscribers(node, node.machine.inner)
    for _ in range(3):
        await idle.require_current([(subscribers.LOG, node.applied)])
    assert node.read_indexes == 1
    with pytest.raises(BusyError, match="use another node"):
        await idle.require_current([(subscribers.LOG, node.applied + 1)])
