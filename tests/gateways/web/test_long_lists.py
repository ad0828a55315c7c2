"""Long lists are made and encoded in parts, between which other requests go on."""

import asyncio

import msgspec
import pytest
from fake_markets import turns
from test_large_reads import Requests

from matchengine.gateways.web.server import long_lists
from matchengine.gateways.web.server.long_lists import LongLists

LENGTHS = [0, 1, 24, 25, 200, 201, 256, 1000]


@pytest.mark.parametrize("length", LENGTHS)
async def test_the_json_is_that_of_the_whole(length):
    rows = await LongLists().made({"id": number, "text": ']",['} for number in range(length))
    assert [row["id"] for row in rows] == [*range(length)]
    for body in (rows, {"first": 1, "rows": rows, "last": [2]}):
        assert msgspec.json.encode(await LongLists().encoded(body)) == msgspec.json.encode(body)


async def test_other_work_waits_for_a_few_rows_only():
    made = []
    making = asyncio.create_task(LongLists().made(map(made.append, range(1000))))
    await asyncio.sleep(0)
    assert 0 < len(made) < 50
    assert len(await making) == 1000


async def test_only_a_long_list_waits_for_an_order(monkeypatch):
    monkeypatch.setattr(long_lists, "_MAX_WAIT_S", 600)
    requests = Requests()
    lists = requests.gateway.server.lists
    order = requests.send("a", "POST")
    await turns()
    assert await lists.encoded(await lists.made(range(200))) == [*range(200)]
    waiting = [asyncio.create_task(each) for each in (lists.made(range(240)), lists.encoded([0] * 201))]
    await turns()
    assert not any(each.done() for each in waiting)
    requests.may_end.set()
    await asyncio.gather(order, *waiting)


async def test_a_list_does_not_wait_for_ever():
    lists = LongLists()
    with lists.giving_way():
        rows = await lists.made(range(1000))
        assert msgspec.json.decode(await lists.encoded(rows)) == [*range(1000)]
