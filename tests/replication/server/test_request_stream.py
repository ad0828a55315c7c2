"""Requests of one client share the memory that its calls may take."""

import asyncio

import pytest

from matchengine.errors import BusyError, RefusedError
from matchengine.replication.admission.request_memory import NodeMemory, RequestMemory
from matchengine.replication.contracts.backend import Outcome
from matchengine.replication.ingress.request_stream import RequestStream
from matchengine.replication.ingress.slices import MAX_UNARY_BYTES


class SizedRequest:
    slices = False

    def __init__(self, size):
        self.size = size

    def ByteSize(self):
        return self.size


class HeldCommands:
    """Answers a request when the test says so."""

    def __init__(self):
        self.futures = []

    async def propose(self, request):
        if not request.size:
            raise RefusedError("empty")
        self.futures.append(asyncio.get_running_loop().create_future())
        return self.futures[-1]

    async def whole(self, _request, outcome, _limit):
        return outcome


class Requests:
    """A stream of requests of these sizes, which stays open."""

    def __init__(self, *sizes):
        self.requests = [SizedRequest(size) for size in sizes]
        self.answers = []

    async def read(self):
        return self.requests.pop(0) if self.requests else await asyncio.Event().wait()

    async def write(self, response):
        self.answers.append(response)


async def settle():
    """Let all tasks run until each of them waits."""
    for _ in range(20):
        await asyncio.sleep(0)


async def test_streams_of_one_client_wait_for_each_other():
    memory, commands = RequestMemory(100), HeldCommands()
    streams = [RequestStream(commands, Requests(*sizes), None, asyncio.Event, memory) for sizes in ([60, 60], [50])]
    tasks = [asyncio.create_task(run) for stream in streams for run in (stream.read(), stream.write())]
    await settle()
    assert len(commands.futures) == 1
    commands.futures[0].set_result(Outcome(1))
    await settle()
    assert len(commands.futures) == 2  # one of them; both do not fit
    for task in tasks:
        task.cancel()
    await asyncio.wait(tasks)
    for stream in streams:
        stream.abandon()
    assert memory.has_room(100)


@pytest.mark.parametrize("sizes", [[40, 0], [0]])
async def test_a_refused_request_takes_no_memory(sizes):
    memory, commands = RequestMemory(100), HeldCommands()
    stream = RequestStream(commands, Requests(*sizes), None, asyncio.Event, memory)
    await stream.read()
    for future in commands.futures:
        future.set_result(Outcome(1))
    with pytest.raises(RefusedError, match="empty"):
        await stream.write()
    assert memory._started_bytes == 0


async def test_requests_that_wait_count_in_the_memory_of_the_node():
    node = NodeMemory(300)
    memory, commands = RequestMemory(100, node, "tom"), HeldCommands()
    streams = [RequestStream(commands, Requests(60), None, asyncio.Event, memory) for _ in range(3)]
    tasks = [asyncio.create_task(stream.read()) for stream in streams]
    await settle()
    assert (len(commands.futures), node.used) == (1, 120)
    with pytest.raises(BusyError, match="request memory: tom would hold 180 bytes"):
        await streams[2].write()
    for task, stream in zip(tasks, streams, strict=True):
        task.cancel()
        stream.abandon()
    await asyncio.wait(tasks)
    assert node.used == 0


async def test_a_client_gets_one_large_answer_at_a_time():
    class NotRead(Requests):
        async def write(self, response):
            await super().write(response)
            await asyncio.Event().wait()

    memory, commands, transports = RequestMemory(), HeldCommands(), [NotRead(1) for _ in range(3)]
    streams = [RequestStream(commands, transport, None, asyncio.Event, memory) for transport in transports]
    tasks = [asyncio.create_task(run) for stream in streams for run in (stream.write(), stream.read())]
    await settle()
    for future, size in zip(commands.futures, (MAX_UNARY_BYTES + 1, MAX_UNARY_BYTES + 1, 1), strict=True):
        future.set_result(Outcome(1, bytes(size)))
    await settle()
    assert [len(transport.answers) for transport in transports] == [1, 0, 1]
    tasks[0].cancel()
    await settle()
    assert transports[1].answers
    for task in tasks:
        task.cancel()
    await asyncio.wait(tasks)
