"""A stream of reads serves each by itself within bounds, and a client's queue ends each read once."""

import asyncio
from unittest import mock

import pytest

from matchengine.errors import BusyError, StoppedError
from matchengine.replication.client.nodes.read_queue import ReadQueue
from matchengine.replication.contracts.reads import MAX_READS
from matchengine.replication.ingress.read_stream import MAX_OPEN_READS, MAX_UNSENT_BYTES, ReadStream


class Transport:
    """The test puts messages into ``incoming``, and ends the reads in ``begun``."""

    def __init__(self):
        self.incoming, self.written, self.begun = asyncio.Queue(), asyncio.Queue(), {}
        self.read, self.write = self.incoming.get, self.written.put
        self.stream = ReadStream(self, asyncio.Event)

    def serve(self, read, done):
        self.begun[read] = done

    def refusal(self, _read, error):
        return type(error)

    async def send(self, *messages):
        for message in messages:
            self.incoming.put_nowait(message)
        await asyncio.sleep(0)


@pytest.fixture
async def transport():
    transport = Transport()
    reading, transport.writing = map(asyncio.create_task, (transport.stream.read(), transport.stream.write()))
    yield transport
    reading.cancel()
    transport.writing.cancel()


async def test_results_share_a_message_and_wait_for_no_slow_read(transport):
    await transport.send(["slow", "a", "b"])
    for read in "ab":
        transport.begun[read](read, 1)
    assert await transport.written.get() == ["a", "b"]
    transport.stream.end(StoppedError("stopped"))
    transport.begun["slow"]("slow", 1)
    assert await transport.written.get() == ["slow"]
    with pytest.raises(StoppedError):
        await transport.writing


async def test_a_full_stream_takes_the_next_message_only_after_a_result(transport):
    await transport.send(range(MAX_OPEN_READS), ["next"])
    assert len(transport.begun) == MAX_OPEN_READS
    transport.begun[0]("first", 1)
    await transport.written.get()
    await transport.send()
    assert "next" in transport.begun


async def test_results_beyond_the_limit_of_memory_are_refused(transport):
    await transport.send("abc")
    transport.begun["a"]("a", MAX_UNSENT_BYTES)
    transport.begun["b"]("b", 1)
    assert await transport.written.get() == ["a", BusyError]
    transport.begun["c"]("c", 1)
    assert await transport.written.get() == ["c"]


def test_each_read_of_a_queue_ends_once():
    later, results = mock.Mock(), []
    queue = ReadQueue(later, "timed out")
    for _ in range(MAX_READS + 2):
        queue.add("method", b"", 1.0, results.append)
    first, second, *others = queue.next_message()
    assert len(others) == MAX_READS - 2
    for timer in (later.call_args_list[0], later.call_args_list[-1]):
        timer.args[1]()
    queue.settle(first.id, "too late")
    queue.settle(second.id, "in time")
    assert [read.id for read in queue.next_message()] == [MAX_READS + 1], "a read that has timed out is not sent"
    queue.settle_all("ended")
    assert results == ["timed out", "timed out", "in time", *["ended"] * (MAX_READS - 1)]
