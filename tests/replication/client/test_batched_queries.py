"""Queries that share a request keep their own answer, error, timeout and cancellation."""

import asyncio

import pytest

from matchengine import NoLeaderError, RefusedError, StoppedError
from matchengine.replication.client.reads import queries as batched_queries
from matchengine.replication.client.reads.queries import MAX_BATCHED, MAX_QUERY_BYTES, BatchedQueries
from matchengine.v1.machine_pb2 import QueryResponse

LONG_S = 600


class Nodes:
    """A transport whose responses the test gives."""

    def __init__(self):
        self.queries = BatchedQueries(self)
        self.requests = asyncio.Queue()
        self.callers = []

    async def send(self, request, _timeout_s):
        response = asyncio.get_running_loop().create_future()
        self.requests.put_nowait(([request.query, *request.further], response))
        return await response

    async def timeout_error(self, timeout_s):
        return NoLeaderError(f"nothing within {timeout_s} s")

    def ask(self, *queries, timeout_s=LONG_S):
        callers = [asyncio.create_task(self.queries.ask(each, timeout_s)) for each in queries]
        self.callers += callers
        return callers

    async def expect(self, *queries):
        sent, response = await self.requests.get()
        assert sent == [*queries]
        return response


@pytest.fixture
async def nodes(monkeypatch):
    """One query is in flight, so later ones are gathered."""
    monkeypatch.setattr(batched_queries, "ATTEMPT_S", LONG_S)
    nodes = Nodes()
    nodes.ask(b"lone")
    await nodes.expect(b"lone")
    yield nodes
    for caller in nodes.callers:
        caller.cancel()
    await nodes.queries.stop(StoppedError("the test is over"))


async def test_a_query_never_joins_a_request_that_was_sent_before_it_began(nodes):
    early = nodes.ask(b"a", b"a")
    first = await nodes.expect(b"a", b"a")
    late = nodes.ask(b"a")
    first.set_result(QueryResponse(answers=[b"old", b"old"]))
    second = await nodes.expect(b"a")
    second.set_result(QueryResponse(answer=b"new"))
    assert await asyncio.gather(*early, *late) == [b"old", b"old", b"new"]


async def test_queries_that_a_response_lacks_go_singly_and_at_once_unless_they_were_cancelled(nodes):
    a, b, c, d, e = nodes.ask(b"a", b"b", b"c", b"d", b"e")
    response = await nodes.expect(b"a", b"b", b"c", b"d", b"e")
    d.cancel()
    response.set_result(QueryResponse(answers=[b"", b""], refusals={0: "no such key"}))
    with pytest.raises(RefusedError, match="no such key"):
        await a
    assert await b == b""
    for_c = await nodes.expect(b"c")
    (await nodes.expect(b"e")).set_result(QueryResponse(answer=b"E"))
    assert await e == b"E"
    for_c.set_result(QueryResponse(answer=b"C"))
    assert await c == b"C"
    nodes.ask(b"f", b"g")
    await nodes.expect(b"f", b"g")


async def test_a_refused_request_fails_only_the_query_at_fault(nodes):
    bad, good = nodes.ask(b"bad", b"good")
    (await nodes.expect(b"bad", b"good")).set_exception(RefusedError("no such key"))
    (await nodes.expect(b"bad")).set_exception(RefusedError("no such key"))
    (await nodes.expect(b"good")).set_result(QueryResponse(answer=b"yes"))
    assert await good == b"yes"
    with pytest.raises(RefusedError, match="no such key"):
        await bad


async def test_a_query_that_is_large_or_not_bytes_stays_out_of_the_others_request(nodes):
    large = bytes(MAX_QUERY_BYTES + 1)
    text, *_ = nodes.ask("text", large, *[b"a"] * (2 * MAX_BATCHED))
    await nodes.expect(large)
    await nodes.expect(*[b"a"] * MAX_BATCHED)
    await nodes.expect(*[b"a"] * MAX_BATCHED)
    with pytest.raises(TypeError):
        await text


async def test_each_query_has_its_own_timeout(nodes):
    (patient,) = nodes.ask(b"a")
    (hasty,) = nodes.ask(b"b", timeout_s=0.001)
    response = await nodes.expect(b"a", b"b")
    with pytest.raises(NoLeaderError, match=r"nothing within 0\.001 s"):
        await hasty
    response.set_result(QueryResponse(answers=[b"A", b"B"]))
    assert await patient == b"A"


async def test_a_request_ends_when_all_its_callers_have_given_up(nodes):
    callers = nodes.ask(b"a", b"b")
    response = await nodes.expect(b"a", b"b")
    for caller in reversed(callers):
        caller.cancel()
        await asyncio.wait([caller])
    await asyncio.wait([response])
    assert response.cancelled()


async def test_new_queries_do_not_wait_behind_requests_that_hang(nodes, monkeypatch):
    nodes.ask(b"a", b"b")
    await nodes.expect(b"a", b"b")
    monkeypatch.setattr(batched_queries, "ATTEMPT_S", 0)
    (new,) = nodes.ask(b"c")
    (await nodes.expect(b"c")).set_result(QueryResponse(answer=b"C"))
    assert await new == b"C"


async def test_a_request_that_a_closed_channel_cancels_ends_its_callers_and_holds_up_no_others(nodes):
    callers = nodes.ask(b"a", b"b")
    (await nodes.expect(b"a", b"b")).cancel()
    assert set(map(type, await asyncio.gather(*callers, return_exceptions=True))) == {StoppedError}
    nodes.ask(b"c", b"d")
    await nodes.expect(b"c", b"d")
