"""The messages of a command stream travel in bundles, if both ends take them."""

import asyncio
import itertools
from random import Random
from types import SimpleNamespace

import grpc
import pytest

from matchengine.errors import BusyError
from matchengine.replication.admission.request_memory import NodeMemory, RequestMemory
from matchengine.replication.client.client import Client
from matchengine.replication.server.machine import MachineService, accept_any
from matchengine.replication.transport import bundles
from matchengine.replication.transport.bundles import MAX_MESSAGES, MAX_REQUEST_BYTES, BundledStream
from matchengine.service import machine_services
from matchengine.util.compression import compress, decompress
from matchengine.v1 import machine_pb2 as pb
from matchengine.v1.machine_pb2_grpc import MachineStub, SessionsStub

LARGE = b"x" * 4096


class Wire:
    """One end of a stream in memory; a write takes a turn of the loop, or until ``is_free`` is set again."""

    def __init__(self, *incoming):
        self.incoming = list(incoming)
        self.written = []
        self.is_free = asyncio.Event()
        self.is_free.set()
        self.error = None

    async def read(self):
        return self.incoming.pop(0) if self.incoming else grpc.aio.EOF

    async def write(self, message):
        await asyncio.sleep(0)
        await self.is_free.wait()
        if self.error is not None:
            raise self.error
        self.written.append(message)


def request(sequence, command=LARGE, session=0):
    return pb.ApplyRequest(session_id=session, sequence=sequence, command=command)


def bundle(*messages):
    return pb.ApplyRequest(bundle=[compress(message.SerializeToString()) for message in messages])


def sequences(wire):
    """What was written: a number for a request that went by itself, and a list for a bundle."""
    return [
        [pb.ApplyRequest.FromString(decompress(block, 2**20)).sequence for block in message.bundle] or message.sequence
        for message in wire.written
    ]


async def agreed():
    """A client's end, whose node takes bundles."""
    wire = Wire(pb.ApplyResponse(sequence=1, takes_bundles=True))
    client = BundledStream(wire, asyncio.create_task, is_client=True)
    await client.write(request(1))
    assert await client.read() == pb.ApplyResponse(sequence=1)
    assert wire.written.pop().takes_bundles
    return wire, client


async def written(*commands):
    wire, client = await agreed()
    for sequence, command in enumerate(commands, 1):
        await client.write(request(sequence, command))
    await client.flush()
    return sequences(wire)


async def test_the_messages_of_one_turn_share_a_bundle():
    assert await written(b"1", b"2", LARGE, b"4", LARGE) == [[1, 2, 3, 4, 5]]


async def test_a_bundle_is_bounded_in_messages_and_in_bytes():
    assert [len(each) for each in await written(*[LARGE] * (MAX_MESSAGES + 2))] == [MAX_MESSAGES, 2]
    assert [len(each) for each in await written(*[Random(1).randbytes(60_000)] * 7)] == [5, 2]


async def test_a_message_that_is_too_large_for_a_bundle_goes_by_itself_in_its_place():
    assert await written(LARGE, bytes(MAX_REQUEST_BYTES), LARGE) == [[1], 2, [3]]


async def test_the_writer_waits_for_an_end_that_does_not_read():
    wire, client = await agreed()
    wire.is_free.clear()
    taken = []

    async def write_all():
        for sequence in range(1, 101):
            await client.write(request(sequence))
            taken.append(sequence)
            await asyncio.sleep(0)

    writer = asyncio.create_task(write_all())
    for _ in range(200):
        await asyncio.sleep(0)
    assert len(taken) <= MAX_MESSAGES
    wire.is_free.set()
    await writer
    await client.flush()
    assert list(itertools.chain(*sequences(wire))) == taken == list(range(1, 101))


@pytest.mark.parametrize("is_client", [True, False])
async def test_an_end_that_has_not_said_that_it_takes_bundles_gets_none(is_client):
    wire = Wire(request(9))
    stream = BundledStream(wire, asyncio.create_task, is_client=is_client)
    await stream.read()
    for sequence in (1, 2, 3):
        await stream.write(request(sequence))
    assert sequences(wire) == [1, 2, 3]
    assert [message.takes_bundles for message in wire.written] == [is_client, False, False]


async def test_the_error_of_a_bundle_reaches_the_writer():
    wire, client = await agreed()
    wire.error = asyncio.InvalidStateError("the call has ended")
    await client.write(request(1))
    with pytest.raises(asyncio.InvalidStateError):
        await client.flush()


async def test_closing_ends_the_task_that_sends():
    wire, client = await agreed()
    await client.write(request(1))
    client.close()
    for _ in range(5):
        await asyncio.sleep(0)
    assert wire.written == []


async def test_what_is_not_read_yet_counts_in_the_memory_of_the_node():
    message, node = bundle(request(1), request(2), request(3)), NodeMemory()
    stream = BundledStream(Wire(message), asyncio.create_task, is_client=False, memory=RequestMemory(0, node))
    assert await stream.read() == request(1)
    assert node.used == len(message.bundle[1]) + len(message.bundle[2])
    stream.close()
    assert node.used == 0
    small = RequestMemory(0, NodeMemory(100))
    with pytest.raises(BusyError, match="request memory"):
        await BundledStream(Wire(message), asyncio.create_task, is_client=False, memory=small).read()


async def test_other_work_goes_on_between_the_messages_of_a_bundle_that_take_long(monkeypatch):
    clock = SimpleNamespace(now=0.0)
    monkeypatch.setattr(bundles, "time", SimpleNamespace(monotonic=lambda: clock.now))
    stream = BundledStream(Wire(bundle(*map(request, (1, 2, 3)))), asyncio.create_task, is_client=False)
    events = []
    asyncio.get_running_loop().call_soon(events.append, "other")
    for work_s in (0.0005, 0.01, 0):
        events.append((await stream.read()).sequence)
        clock.now += work_s
    assert events == [1, 2, "other", 3]


# --- through a node -------------------------------------------------------------------------


async def test_a_client_and_a_node_send_each_other_bundles(node, serving, monkeypatch):
    node.machine.inner.apply = lambda entries: [entry.data[::-1] for entry in entries]
    blocks = []
    monkeypatch.setattr(bundles, "decompress", lambda block, most: blocks.append(most) or decompress(block, most))
    commands = [b"%d" % number + LARGE for number in range(40)]
    async with serving(node, machine_services), Client([node.served_at]) as client:
        await client.apply(b"first")
        answers = await asyncio.gather(*[await client.submit(command) for command in commands])
    assert answers == [command[::-1] for command in commands]
    assert set(blocks) == {MAX_REQUEST_BYTES, bundles.MAX_RESPONSE_BYTES}


async def answers_before_the_end(channel, node, last):
    """The sequences that were answered on a stream whose second message is a bundle, and the end of the call."""
    node.machine.inner.apply = lambda entries: [entry.data for entry in entries]
    session = (await SessionsStub(channel).Open(pb.OpenSessionRequest())).session_id
    first = request(1, session=session)
    first.takes_bundles = True
    second = bundle(request(2, session=session), request(3, session=session))
    second.bundle.extend(last)
    call = MachineStub(channel).ApplyStream(iter([first, second]))
    stream, answered = BundledStream(call, asyncio.create_task, is_client=True), []
    try:
        while (response := await stream.read()) is not grpc.aio.EOF:
            answered.append(response.sequence)
    except grpc.aio.AioRpcError as error:
        return answered, error.code(), error.details()
    return answered, await call.code(), ""


async def test_a_stream_that_its_client_ends_gets_all_answers(node, serving):
    async with serving(node, machine_services) as channel:
        assert await answers_before_the_end(channel, node, []) == ([1, 2, 3], grpc.StatusCode.OK, "")


async def test_a_call_does_not_end_while_answers_wait_for_a_client_that_reads_slowly(node, serving):
    node.machine.inner.apply = lambda entries: [entry.data for entry in entries]
    async with serving(node, machine_services) as channel:
        session = (await SessionsStub(channel).Open(pb.OpenSessionRequest())).session_id
    first = request(1, session=session)
    first.takes_bundles = True
    wire = Wire(first, request(2, session=session))
    write = wire.write

    async def write_slowly(message):
        for _ in range(50):
            await asyncio.sleep(0)
        await write(message)

    wire.write = write_slowly
    await MachineService(node, accept_any).ApplyStream(None, wire)
    assert [len(message.bundle) for message in wire.written] == [0, 1]


@pytest.mark.parametrize(
    ("last", "answered", "text"),
    [
        ([b"\5\0\0\0\xff"], [1, 2, 3], "bundle: a block does not hold 5 bytes in the format of LZ4"),
        ([compress(bytes(2**20))], [1, 2, 3], "bundle: a block of 1048576 bytes is above the limit of 65536"),
        ([compress(b"\xff")], [1, 2, 3], "bundle: Error parsing message"),
        ([compress(bundle(request(4)).SerializeToString())], [1, 2, 3], "session_id: "),
        ([b""] * (MAX_MESSAGES - 1), [1], "bundle: 17 messages are more than 16"),
    ],
    ids=["not LZ4", "a bomb", "not a request", "a bundle in a bundle", "too many"],
)
async def test_a_malformed_bundle_ends_the_stream_after_the_answers_before_it(node, serving, last, answered, text):
    async with serving(node, machine_services) as channel:
        found, code, details = await answers_before_the_end(channel, node, last)
    assert (found, code) == (answered, grpc.StatusCode.INVALID_ARGUMENT)
    assert details.startswith(text)
