"""Small commands of many clients share an entry, whichever way they come."""

import asyncio

import grpc
import pytest

from matchengine.replication.sessions import EnvelopeKind, SessionCommand, close_envelope
from matchengine.service import machine_services
from matchengine.v1 import machine_pb2 as pb
from matchengine.v1.machine_pb2_grpc import MachineStub, SessionsStub


async def first_commands(node, channel, count):
    """The first commands of new sessions, all different, for a node that holds its proposals from now on."""
    sessions = [(await SessionsStub(channel).Open(pb.OpenSessionRequest())).session_id for _ in range(count)]
    node.engine.proposed.clear()
    node.engine.hold = True
    return [pb.ApplyRequest(session_id=each, sequence=1, command=b"%d" % 10**n) for n, each in enumerate(sessions)]


def arrival(node, count):
    """An event that is set when the node has got so many commands."""
    arrived, propose, futures = asyncio.Event(), node.propose_command, []

    def noted(*arguments):
        futures.append(propose(*arguments))
        if len(futures) == count:
            arrived.set()
        return futures[-1]

    node.propose_command = noted
    return arrived


async def put_in_flight(node, channel, request):
    """Send a command, behind which the next ones wait; returns its call."""
    call = MachineStub(channel).Apply(request)
    await node.engine.wait_held(1)
    return call


async def test_unary_calls_and_streams_share_an_entry_and_each_command_gets_its_own_answer(node, serving):
    async with serving(node, machine_services) as channel:
        requests = await first_commands(node, channel, 5)
        machine, arrived = MachineStub(channel), arrival(node, 5)
        calls = [await put_in_flight(node, channel, requests[0]), machine.Apply(requests[1])]
        streams = [machine.ApplyStream(iter([request])) for request in requests[2:]]
        told = asyncio.gather(*calls, *(stream.read() for stream in streams))
        await arrived.wait()
        while node.engine.held:
            node.engine.release(1)
        answers = await told
        assert [data[1] for data in node.engine.proposed] == [EnvelopeKind.COMMAND, EnvelopeKind.COMMANDS]
        in_order = sorted(zip(answers, requests, strict=True), key=lambda each: (each[0].index, each[0].place))
        assert [answer.place for answer, _ in in_order] == [0, 0, 1, 2, 3]
        total = 0
        for answer, request in in_order:
            total += int(request.command)
            assert int(answer.answer) == total


async def test_the_failure_of_an_entry_ends_the_call_of_each_of_its_commands(node, serving, transport_failure):
    error, code, _ = transport_failure
    async with serving(node, machine_services) as channel:
        requests, arrived = await first_commands(node, channel, 4), arrival(node, 4)
        first = await put_in_flight(node, channel, requests[0])
        told = asyncio.gather(first, *map(MachineStub(channel).Apply, requests[1:]), return_exceptions=True)
        await arrived.wait()
        node.engine.fail_after, node.engine.failure = 1, error
        node.engine.release()
        failures = [each for each in await told if isinstance(each, grpc.aio.AioRpcError)]
        assert [failure.code() for failure in failures] == [code] * 3


@pytest.mark.parametrize("other", ["entry", "barrier"])
async def test_nothing_that_is_proposed_later_overtakes_commands(node, other):
    node.engine.hold = True
    commands = [node.propose_command(SessionCommand(7, sequence, 0, b"1")) for sequence in range(1, 5)]
    before = len(node.engine.proposed)
    if other == "entry":
        node.propose_envelope(close_envelope(7))
    else:
        await node.barrier()
    assert [data[1] for data in node.engine.proposed[before:]][:1] == [EnvelopeKind.COMMANDS]
    node.engine.release()
    assert all(command.done() for command in commands)
