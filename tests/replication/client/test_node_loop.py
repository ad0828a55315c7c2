"""The loop over nodes leaves nothing running when its caller has the answer, and does not hammer failing nodes."""

import asyncio
from types import SimpleNamespace

from matchengine.replication.client.reads import node_loop
from matchengine.replication.client.reads.node_loop import NodeLoop, UnservedError
from matchengine.replication.client.reads.route import ReadRoute


async def test_a_node_that_turns_slow_just_after_the_answer_brings_in_no_further_node():
    loop = asyncio.get_running_loop()
    first_answer = loop.create_future()
    asked = []

    async def call(address):
        asked.append(address)
        if address == "a":
            return await first_answer
        if address == "b":
            first_answer.set_result("answer")
        return await loop.create_future()

    order = ["a", "b", "c"]
    route = ReadRoute(order, lambda: order, 600, loop.time())
    before = asyncio.all_tasks()
    nodes = SimpleNamespace(failed=lambda _address: None)
    assert await NodeLoop(nodes, route, call, patience_s=0).first_answer() == ("a", "answer")
    for _ in range(5):
        await asyncio.sleep(0)
    assert asked == ["a", "b"]
    assert asyncio.all_tasks() == before


async def test_a_read_that_keeps_failing_is_repeated_ever_more_seldom(monkeypatch):
    factors = []

    async def pause(factor):
        factors.append(factor)

    async def call(_address):
        if len(factors) < 50:
            raise UnservedError("it is busy")

    monkeypatch.setattr(node_loop, "pause", pause)
    route = ReadRoute(["a"], lambda: ["a"], 600, asyncio.get_running_loop().time())
    await NodeLoop(SimpleNamespace(failed=lambda _address: None), route, call, patience_s=600).first_answer()
    assert factors == sorted(factors)
    assert (factors[0], factors[-1]) == (1, 25)
