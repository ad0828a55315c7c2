"""A drop copy that retries has each entry once after several outages, and notices a log that was rewritten in one."""

import asyncio
from itertools import product
from types import SimpleNamespace

import grpc
import pytest

from matchengine import HistoryChangedError, NoLeaderError
from matchengine.v1.exchange_pb2 import InstrumentsResponse
from matchengine.v1.journal_pb2 import BatchesRequest, BatchesResponse, JournalBatch
from matchengine.v1.journal_pb2_grpc import JournalStub
from matchengine.venue.client.drop_copy import retrying_drop_copy
from shifted_loop import on_shifted_loop

pytestmark = on_shifted_loop

LAST_INDEX = 5


class Stream:
    def __init__(self, responses):
        self._responses = iter(responses)

    async def read(self):
        return next(self._responses, grpc.aio.EOF)

    def cancel(self):
        pass


class Cluster:
    """Each log entry has two batches, and each batch is a response.  A stream fails after the next of ``lengths``.

    A recovery rewrites the log during the outage with the number ``rewritten_in``: the entries get other times.
    """

    def __init__(self, lengths, rewritten_in=None):
        self._lengths = iter(lengths)
        self._rewritten_in = rewritten_in
        self._outages = 0
        self._first_time = 100

    async def stream(self, open_stream, _position, *, has_history, **_options):
        """As ``FeedNodes.stream``, with one node."""
        channel = SimpleNamespace(
            unary_unary=lambda *_, **__: self._instruments, unary_stream=lambda *_, **__: self._batches
        )
        if await has_history(channel) is False:
            raise HistoryChangedError
        call = open_stream(JournalStub(channel), None)
        for _ in range(next(self._lengths, 2 * LAST_INDEX)):
            yield await call.read()
        self._outages += 1
        if self._outages == self._rewritten_in:
            self._first_time = 200
        raise NoLeaderError

    async def _instruments(self, _request, **_options):
        return InstrumentsResponse(index=LAST_INDEX)

    def _batches(self, request):
        return Stream(
            BatchesResponse(index=whole, batches=[JournalBatch(index=index, exchange_time=self._first_time + index)])
            for index in range(request.after + 1, request.until + 1)
            for whole in (index - 1, index)
        )


async def copied_indexes(cluster):
    async def copy():
        stream = retrying_drop_copy(cluster, BatchesRequest(until=LAST_INDEX), has_gaps=False, landmark=None)
        return [batch.index async for entries in stream for batch in entries.batches]

    return await asyncio.get_running_loop().runs(copy())


@pytest.mark.parametrize("outages", [1, 2, 3])
async def test_each_entry_comes_once_and_whole_wherever_the_streams_break(outages):
    for lengths in product(range(4), repeat=outages):
        assert await copied_indexes(Cluster(lengths)) == [1, 1, 2, 2, 3, 3, 4, 4, 5, 5], lengths


@pytest.mark.parametrize("outage", [1, 2, 3])
async def test_a_log_that_was_rewritten_in_any_outage_is_noticed(outage):
    for later_lengths in product(range(4), repeat=2):
        with pytest.raises(HistoryChangedError):
            await copied_indexes(Cluster([2, *later_lengths], rewritten_in=outage))
