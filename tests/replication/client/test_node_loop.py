"""The loop over nodes leaves nothing running when its caller has the answer."""

import asyncio
from types import SimpleNamespace

from matchengine.replication.client.read_route import ReadRoute
from matchengine.replication.client.reads_in_turn import NodeLoop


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
