"""Requests with several queries at a real node: their outcomes, their bounds, and what they count as."""

import asyncio
from contextlib import asynccontextmanager
from itertools import count

import grpc
import pytest
from library_nodes import TIMEOUT_S, Words, served_by
from tests.replication.conftest import on_each_backend

from async_waiting import until
from matchengine import Client, NoLeaderError, RefusedError, StoppedError
from matchengine.cluster.processes import free_addresses
from matchengine.replication.admission.quotas import CallLimits
from matchengine.replication.client.reads.queries import MAX_QUERY_BYTES
from matchengine.replication.ingress.query_batch import MAX_BATCH_BYTES, MAX_TURN_S, answer_batch
from matchengine.replication.server import query_batches
from matchengine.v1.machine_pb2 import QueryRequest
from matchengine.v1.machine_pb2_grpc import MachineStub

COPY = b'["copy",[]]'


@pytest.fixture
def serving(single, monkeypatch):
    """A node whose batches take a turn for each query, and a function that sends it one request."""
    monkeypatch.setattr(query_batches, "perf_counter", count().__next__)

    @asynccontextmanager
    async def serve(**settings):
        (node,) = await single.start(members=single.members, **settings)
        await served_by(node)
        async with grpc.aio.insecure_channel(node.config.address) as channel:
            yield node, lambda first, *further: MachineStub(channel).Query(QueryRequest(query=first, further=further))

    return serve


@pytest.mark.parametrize(("query_s", "expected"), [(0, "aaaaa"), (0.4 * MAX_TURN_S, "aaa|aa"), (60, "a|a|a|a|a")])
async def test_all_queries_are_answered_and_the_loop_runs_between_slow_ones(query_s, expected):
    events = []

    def answer(query):
        events.append("a")
        return query.upper()

    async def next_turn():
        events.append("|")

    assert await answer_batch([b"a"] * 5, answer, lambda: query_s * events.count("a"), next_turn) == ([b"A"] * 5, {})
    assert "".join(events) == expected


async def test_a_batch_ends_when_its_response_is_full():
    half = bytes(MAX_BATCH_BYTES // 2)
    assert await answer_batch([half] * 9, bytes, lambda: 0, None) == ([half] * 2, {})


async def test_a_batch_continues_only_when_the_machine_is_readable(serving, monkeypatch):
    async with serving() as (node, ask):
        group = node._raft.group
        loop = asyncio.get_running_loop()
        reach = group.reach
        was_readable = []

        def query(_machine, _request):
            was_readable.append(group.machine_is_readable)
            loop.call_soon(group._copied.clear)
            return b""

        async def end_copy(index):
            was_readable.append("waited")
            group._copied.set()
            await reach(index)

        with monkeypatch.context() as patch:
            patch.setattr(Words, "query", query)
            patch.setattr(group, "reach", end_copy)
            assert len((await ask(COPY, COPY, COPY)).answers) == 3
        group._copied.set()
    assert was_readable[:5] == [True, "waited", True, "waited", True]


@on_each_backend
async def test_concurrent_queries_get_their_own_results_and_errors(single, settings):
    (node,) = await single.start(members=single.members, **settings)
    async with node.client(timeout_s=TIMEOUT_S) as client:
        for word in "abb":
            await client.apply(word)
        queries = [client.query(Words.count, word) for word in ["a", "gone", 7, *"ab" * 100]]
        first, gone, number, *others = await asyncio.gather(*queries, return_exceptions=True)
    assert [first, *others] == [1, *[1, 2] * 100]
    assert repr(gone) == repr(RefusedError("query: Words raised KeyError: 'gone'"))
    assert "cannot take these arguments" in str(number)


async def test_batched_queries_say_why_they_time_out_and_end_with_their_client(single):
    (node,) = await single.start()
    async with Client(single.addresses, timeout_s=TIMEOUT_S) as client:
        node._raft.read_index = asyncio.Event().wait
        lone, patient = (asyncio.create_task(client.query(COPY)) for _ in range(2))
        await asyncio.wait([patient], timeout=0)
        client.timeout_s = 0.01
        with pytest.raises(NoLeaderError, match=r"within 0\.01 s: \S+ has not answered in time"):
            await client.query(COPY)
        client.timeout_s = TIMEOUT_S
        lone.cancel()
    with pytest.raises(StoppedError, match="the client was closed"):
        await patient


async def test_full_requests_that_begin_together_keep_to_the_size_of_a_message(single):
    await single.start()
    async with Client(single.addresses, timeout_s=TIMEOUT_S) as client:
        queries = [client.query(COPY.ljust(size)) for size in [MAX_QUERY_BYTES] * 250 + [100_000] * 3 + [300_000]]
        assert set(await asyncio.gather(*queries)) == {b'{"counts":{}}'}


@pytest.mark.ci
async def test_a_client_that_only_reads_follows_the_leader(cluster, monkeypatch):
    monkeypatch.setattr("matchengine.replication.client.commands.failover.KEEP_ALIVE_S", 3600)
    asked = []
    monkeypatch.setattr(Words, "query", lambda machine, _request: asked.append(machine) or b"")
    await cluster.start()
    async with Client(cluster.addresses, timeout_s=TIMEOUT_S) as client:
        await (await cluster.leader()).transfer_leadership()

        async def only_the_leader_is_asked():
            asked.clear()
            for _ in range(3):
                await asyncio.gather(*(client.query(bytes(1000)) for _ in range(4)))
            return set(asked) == {(await cluster.leader()).machine}

        await until(only_the_leader_is_asked)


async def test_each_query_is_an_open_call(serving):
    async with serving(client_open_calls=5) as (_, ask):
        for _ in range(2):
            assert len((await ask(*[COPY] * 20)).answers) == 5


async def test_each_query_counts_against_the_rate(serving, monkeypatch):
    monkeypatch.setattr(
        "matchengine.replication.admission.admission.CallLimits", lambda *limits: CallLimits(*limits, clock=lambda: 0)
    )
    async with serving(client_calls=1) as (_, ask):
        await ask(*[COPY] * 128)
        with pytest.raises(grpc.aio.AioRpcError, match="makes more than 1 a second"):
            await ask(COPY)


async def test_each_query_counts_in_the_metrics(serving):
    async with serving(metrics=free_addresses(1)[0]) as (node, ask):
        await ask(b"nonsense", COPY, COPY, COPY)
        ended = node._raft.group.measurements.calls.ended
        assert ended["matchengine.v1.Machine/Query", "OK"] == 3
        assert ended["matchengine.v1.Machine/Query", "INVALID_ARGUMENT"] == 1


async def test_too_many_queries_are_refused(serving):
    async with serving() as (_, ask):
        with pytest.raises(grpc.aio.AioRpcError, match="further: 128 queries are above the limit of 127"):
            await ask(*[COPY] * 129)


async def test_queries_in_flight_are_answered_while_the_session_closes(serving, monkeypatch):
    async with serving() as (node, _), Client(node.config.address, timeout_s=TIMEOUT_S) as client:
        close_session = client.session.close

        async def close_slowly():
            await asyncio.wait(queries)
            await close_session()

        monkeypatch.setattr(client.session, "close", close_slowly)
        expected = await client.query(COPY)
        queries = [asyncio.create_task(client.query(COPY)) for _ in range(3)]
        await asyncio.sleep(0)
    assert await asyncio.gather(*queries) == [expected] * 3
