"""Watches of real nodes: results follow the state, through failovers, and end with their client."""

import asyncio
from contextlib import aclosing
from unittest.mock import AsyncMock

import pytest
from backend_nodes import Journal
from library_nodes import TIMEOUT_S, Words

from async_waiting import until
from matchengine import MachineClient, NoLeaderError, RefusedError, StoppedError, query, sync
from matchengine.replication.client.nodes.channel_pool import Channels
from matchengine.replication.client.reads import watches as client_watches
from matchengine.replication.server.machine import MachineService
from tiers import ci


class Tally(Words):
    @query
    def times(self, word: str) -> int:
        return self.counts.get(word, 0)

    @query
    def below(self, word: str, limit: int) -> int:
        if self.times(word) >= limit:
            raise OverflowError(word)
        return self.times(word)


def streams_of(node):
    return node._raft.admission.subscriptions.count


@pytest.mark.parametrize("engine", ["matchengine", *ci(["hashicorp"])])
async def test_a_watch_gives_the_result_now_and_after_each_change(single, engine, request):
    if engine == "hashicorp":
        request.getfixturevalue("go_programs")
    node = single.make("a", Tally(), members=single.members, engine=engine)
    async with node, node.client() as client, asyncio.timeout(TIMEOUT_S):
        async with aclosing(client.watch(Tally.times, "x")) as values:
            assert await anext(values) == 0
            for expected in (1, 2):
                await client.apply("another word")
                await client.apply("x")
                assert await anext(values) == expected
            if engine == "hashicorp":  # its process would poll for an index that a read awaits
                backend = node._raft.group.backend
                await until(lambda: backend._applier._waiting_for_more or backend._applier.awaited > backend.applied)
                assert backend._applier._waiting_for_more
        await until(lambda: streams_of(node) == 0)


async def test_a_slow_consumer_skips_to_the_newest_result(single):
    async with single.make("a", Tally()) as node, node.client() as client, asyncio.timeout(TIMEOUT_S):
        slow, quick = client.watch(Tally.times, "x"), client.watch(Tally.times, "x")
        assert (await anext(slow), await anext(quick)) == (0, 0)
        for expected in (1, 2, 3, 4):
            await client.apply("x")
            assert await anext(quick) == expected
        assert await anext(slow) in (3, 4)


@pytest.mark.ci
async def test_a_watch_continues_at_another_node_and_repeats_nothing(cluster):
    await cluster.start(machine=Tally)
    await cluster.leader()
    async with MachineClient(Tally, cluster.addresses, timeout_s=TIMEOUT_S) as client, asyncio.timeout(TIMEOUT_S):
        values = client.watch(Tally.times, "x")
        assert await anext(values) == 0
        serving = next(node for node in cluster.nodes.values() if streams_of(node))
        following = asyncio.ensure_future(anext(values))
        await serving.stop()
        await until(lambda: any(streams_of(node) for node in cluster.nodes.values() if node is not serving))
        await client.apply("x")
        assert await following == 1


@pytest.mark.ci
async def test_a_watch_at_a_node_without_a_quorum_raises_instead_of_staying_stale(cluster):
    await cluster.start(machine=Tally)
    await cluster.leader()
    async with MachineClient(Tally, cluster.addresses, timeout_s=TIMEOUT_S) as client, asyncio.timeout(TIMEOUT_S):
        client._client.timeout_s = client._client.session._calls.timeout_s = 3
        values = client.watch(Tally.times, "x")
        assert await anext(values) == 0
        await asyncio.gather(*(node.stop() for node in cluster.nodes.values() if not streams_of(node)))
        with pytest.raises(NoLeaderError):
            await anext(values)


async def test_a_stream_that_is_not_confirmed_is_replaced_although_it_has_results(single, monkeypatch):
    monkeypatch.setattr(client_watches, "SILENCE_S", 0.05)
    monkeypatch.setattr(client_watches, "REOPEN_S", 0)
    serve, calls = MachineService.Watch, []

    async def lag_at_first(service, request, context):
        calls.append(request)
        while len(calls) == 1:
            await context.write(client_watches.pb.WatchResponse(answer=b"0"))
            await asyncio.sleep(0.01)
        await serve(service, request, context)

    monkeypatch.setattr(MachineService, "Watch", lag_at_first)
    async with single.make("a", Tally()) as node, node.client() as client, asyncio.timeout(TIMEOUT_S):
        values = client.watch(Tally.times, "x")
        assert await anext(values) == 0
        await client.apply("x")
        assert await anext(values) == 1


@pytest.mark.ci
async def test_a_watch_leaves_a_leader_that_accepts_connections_but_answers_nothing(cluster, monkeypatch):
    serve, hanging = MachineService.Watch, []

    async def hang_at_the_first_node(service, request, context):
        if not hanging:
            hanging.append(service)
            await context.write(client_watches.pb.WatchResponse(answer=b"0", is_confirmed=True))
        await (asyncio.Event().wait() if service in hanging else serve(service, request, context))

    monkeypatch.setattr(client_watches, "SILENCE_S", 0.05)
    monkeypatch.setattr(MachineService, "Watch", hang_at_the_first_node)
    monkeypatch.setattr(Channels, "is_occupied", AsyncMock(return_value=True))
    await cluster.start(machine=Tally)
    await cluster.leader()
    async with MachineClient(Tally, cluster.addresses, timeout_s=20) as client:
        values = client.watch(Tally.times, "x")
        assert await anext(values) == 0
        await client.apply("x")
        assert await anext(values) == 1


async def test_a_query_that_raises_ends_only_its_own_watches(single):
    async with single.make("a", Tally()) as node, node.client() as client, asyncio.timeout(TIMEOUT_S):
        failing, other = client.watch(Tally.below, "x", 1), client.watch(Tally.times, "x")
        assert (await anext(failing), await anext(other)) == (0, 0)
        await client.apply("x")
        with pytest.raises(RefusedError, match="Tally raised OverflowError: x"):
            await anext(failing)
        assert await anext(other) == 1


async def test_a_version_that_raises_ends_only_its_own_watches(single):
    class Versioned(Tally):
        def query_version(self, _method, word):
            return 1 // (1 - self.times(word)) if word == "x" else self.times(word)

    async with single.make("a", Versioned()) as node, node.client() as client, asyncio.timeout(TIMEOUT_S):
        failing, other = client.watch(Tally.times, "x"), client.watch(Tally.times, "y")
        assert (await anext(failing), await anext(other)) == (0, 0)
        await client.apply("x")
        with pytest.raises(RefusedError, match="ZeroDivisionError"):
            await anext(failing)
        await client.apply("y")
        assert await anext(other) == 1


class WithVersionField(Tally):
    query_version: int = 1


class WithVersionQuery(Tally):
    @query
    def query_version(self) -> int:
        return 1


@pytest.mark.parametrize("kind", [WithVersionField, WithVersionQuery])
async def test_a_field_or_a_query_may_have_the_name_query_version(single, kind):
    async with single.make("a", kind()) as node, node.client() as client, asyncio.timeout(TIMEOUT_S):
        values = client.watch(Tally.times, "x")
        assert await anext(values) == 0
        await client.apply("x")
        assert await anext(values) == 1


async def test_an_answer_that_is_not_bytes_is_refused(single):
    machine = Journal()
    machine.query = bytes.decode
    async with single.make("a", machine) as node, node.client() as client:
        for read in (client.query(b"text"), anext(client.watch(b"text"))):
            with pytest.raises(RefusedError, match="Journal raised TypeError"):
                await read


async def test_watches_count_as_subscriptions(single):
    node = single.make("a", Tally(), members=single.members, client_subscriptions=1)
    async with node, node.client() as client, asyncio.timeout(TIMEOUT_S):
        first = client.watch(Tally.times, "x")
        await anext(first)
        second = asyncio.ensure_future(anext(client.watch(Tally.times, "y")))
        await until(lambda: client._client.nodes._failed)
        assert not second.done()
        await first.aclose()
        assert await second == 0


async def test_closing_the_client_ends_its_watches(single):
    async with single.make("a", Tally()) as node, asyncio.timeout(TIMEOUT_S):
        async with node.client() as client:
            waiting, idle = client.watch(Tally.times, "x"), client.watch(Tally.times, "y")
            await anext(waiting), await anext(idle)
            step = asyncio.ensure_future(anext(waiting))
        for later in (step, anext(idle), anext(client.watch(Tally.times, "z"))):
            with pytest.raises(StoppedError, match="the client was closed"):
                await later
        await until(lambda: streams_of(node) == 0)


async def test_leaving_the_loop_ends_the_stream(single):
    async with single.make("a", Tally()) as node, node.client() as client, asyncio.timeout(TIMEOUT_S):
        async for _ in client.watch(Tally.times, "x"):
            assert streams_of(node) == 1
            break
        await until(lambda: streams_of(node) == 0)


async def test_the_blocking_clients_watch(single):
    def watch():
        with sync.Client(single.addresses) as plain, sync.MachineClient(Tally, single.addresses) as client:
            values, answers = client.watch(Tally.times, "x"), plain.watch(b'["times",["x"]]')
            first = next(values), next(answers)
            client.apply("x")
            return first, (next(values), next(answers))

    async with single.make("a", Tally()):
        await single.leader()
        assert await asyncio.to_thread(watch) == ((0, b"0"), (1, b"1"))
