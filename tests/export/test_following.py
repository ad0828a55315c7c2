"""A drop copy in portions."""

import asyncio

from matchengine.export.following import portions
from matchengine.v1.journal_pb2 import JournalBatch
from matchengine.venue.client.drop_copy import LogEntries


def entry(index, size=0):
    return LogEntries(index - 1, index, [JournalBatch(index=index, reports=bytes(size))], {})


async def portions_of(*elements):
    async def stream():
        for each in elements:
            yield each

    return [each async for each in portions(stream())]


async def test_a_gap_is_never_joined_with_entries():
    found = await portions_of(entry(1), entry(2), LogEntries(2, 7, [], {}, 99), entry(8))
    assert [(each.after, each.index) for each in found if each.complete_since] == [(2, 7)]
    assert [batch.index for each in found for batch in each.batches] == [1, 2, 8]
    assert [each.after for each in found[1:]] == [each.index for each in found[:-1]]


async def test_a_portion_is_bounded():
    found = await portions_of(*(entry(index, 3 * 2**20) for index in range(1, 11)))
    assert max(len(each.batches) for each in found) <= 3
    assert sum(len(each.batches) for each in found) == 10


async def test_entries_do_not_wait_for_further_ones_and_the_stream_is_closed():
    closed = []

    async def stream():
        try:
            yield entry(1)
            await asyncio.Event().wait()
        finally:
            closed.append(True)

    journal = portions(stream())
    first = await anext(journal)
    await journal.aclose()
    assert (first.index, [*closed]) == (1, [True])
