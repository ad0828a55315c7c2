"""Long lists are made and encoded in parts, between which other requests go on."""

import asyncio

import msgspec
import pytest

from matchengine.gateways.web.server.long_lists import list_in_parts, with_encoded_lists

LENGTHS = [0, 1, 24, 25, 128, 129, 256, 1000]


@pytest.mark.parametrize("length", LENGTHS)
async def test_the_json_is_that_of_the_whole(length):
    rows = await list_in_parts({"id": number, "text": ']",['} for number in range(length))
    assert [row["id"] for row in rows] == [*range(length)]
    for body in (rows, {"first": 1, "rows": rows, "last": [2]}):
        assert msgspec.json.encode(await with_encoded_lists(body)) == msgspec.json.encode(body)


async def test_other_work_waits_for_a_few_rows_only():
    made = []
    making = asyncio.create_task(list_in_parts(map(made.append, range(1000))))
    await asyncio.sleep(0)
    assert 0 < len(made) < 50
    assert len(await making) == 1000
