"""Sessions and Machine over loopback: opaque commands of any state machine."""

import asyncio
import gc
from random import Random

import grpc
import pytest

from matchengine.errors import UnknownOutcomeError
from matchengine.replication.contracts.backend import Failure
from matchengine.replication.ingress.grouped_commands import GroupLimits
from matchengine.replication.ingress.request_errors import InvalidArgumentError
from matchengine.replication.ingress.request_stream import MAX_OUTSTANDING
from matchengine.replication.raft.types import MAX_ENTRY_BYTES
from matchengine.replication.server.machine import MAX_COMMAND_BYTES, machine_group
from matchengine.replication.server.sessions import add_sessions
from matchengine.replication.server.stream_handler import answer_stream
from matchengine.replication.sessions import ENVELOPE, SessionMachine
from matchengine.service import core_services, exchange_services, machine_services
from matchengine.v1 import machine_pb2 as pb
from matchengine.v1.machine_pb2_grpc import MachineStub, SessionsStub
from matchengine.venue.server.market_data import add_market_data
from matchengine.venue.server.order_entry import add_order_entry

INVALID = grpc.StatusCode.INVALID_ARGUMENT


@pytest.fixture
def own_entries(node):
    """Each command counts as large, so a test can decide the outcome of its entry alone."""
    node.group.commands._limits = GroupLimits(large_bytes=0)


async def opened(channel, name="tester"):
    response = await SessionsStub(channel).Open(pb.OpenSessionRequest(client_name=name))
    assert response.status == pb.SESSION_STATUS_OK
    return response.session_id


def apply(session, sequence, command=b"1", acknowledged=0):
    return pb.ApplyRequest(session_id=session, sequence=sequence, acknowledged=acknowledged, command=command)


async def read_all(call):
    answers = []
    while (answer := await call.read()) is not grpc.aio.EOF:
        answers.append(answer)
    return answers


# --- sessions ------------------------------------------------------------------------------


async def test_a_session_is_opened_kept_and_closed(node, serving):
    async with serving(node, machine_services) as channel:
        sessions = SessionsStub(channel)
        session = await opened(channel)
        assert (await sessions.KeepAlive(pb.KeepAliveRequest(session_id=session))).status == pb.SESSION_STATUS_OK
        assert (await sessions.Close(pb.CloseSessionRequest(session_id=session))).status == pb.SESSION_STATUS_OK
        gone = pb.SESSION_STATUS_UNKNOWN_SESSION
        assert (await sessions.KeepAlive(pb.KeepAliveRequest(session_id=session))).status == gone
        assert (await sessions.Close(pb.CloseSessionRequest(session_id=session))).status == gone
        assert (await MachineStub(channel).Apply(apply(session, 1))).status == gone


async def test_a_long_client_name_is_refused_and_nothing_proposed(node, serving, failing):
    async with serving(node, machine_services) as channel:
        stub = SessionsStub(channel)
        text, metadata = await failing(stub.Open(pb.OpenSessionRequest(client_name="é" * 33)), INVALID)
        assert text == "client_name: 66 bytes are above the limit of 64"
        assert metadata["matchengine-reason"] == "invalid"
        assert not node.engine.proposed
        await opened(channel, "é" * 32)


async def test_a_session_id_of_zero_is_refused(node, serving, failing):
    async with serving(node, machine_services) as channel:
        stub = SessionsStub(channel)
        text, _ = await failing(stub.KeepAlive(pb.KeepAliveRequest()), INVALID)
        assert text == "session_id: 0 is not above 0"
        assert not node.engine.proposed


# --- commands ------------------------------------------------------------------------------


async def test_a_retried_command_gets_the_first_answer(node, serving):
    async with serving(node, machine_services) as channel:
        machine = MachineStub(channel)
        session = await opened(channel)
        first = await machine.Apply(apply(session, 1, b"5"))
        again = await machine.Apply(apply(session, 1, b"5"))
        assert first == again
        assert (first.sequence, first.answer, first.index) == (1, b"5", node.engine.index - 1)
        assert (await machine.Apply(apply(session, 3))).status == pb.SESSION_STATUS_SEQUENCE_GAP


@pytest.mark.parametrize(
    ("request_", "text"),
    [
        (apply(0, 1), "session_id: 0 is not above 0"),
        (apply(7, 0), "sequence: 0 is not above 0"),
        (apply(7, 2, acknowledged=2), "acknowledged: 2 is not below the sequence 2, which has no answer yet"),
        (
            apply(7, 1, bytes(MAX_COMMAND_BYTES + 1)),
            f"command: {MAX_COMMAND_BYTES + 1} bytes are above the limit of {MAX_COMMAND_BYTES}",
        ),
    ],
)
async def test_bad_commands_are_refused_by_name(node, serving, failing, request_, text):
    async with serving(node, machine_services) as channel:
        machine = MachineStub(channel)
        assert (await failing(machine.Apply(request_), INVALID))[0] == text
        stream = machine.ApplyStream(iter([request_]))
        assert (await failing(read_all(stream), INVALID))[0] == text
        assert not node.engine.proposed


async def test_the_largest_command_fits_an_entry(node, serving):
    async with serving(node, machine_services) as channel:
        session = await opened(channel)
        await MachineStub(channel).Apply(apply(session, 1, Random(0).randbytes(MAX_COMMAND_BYTES)))
        assert len(node.engine.proposed[-1]) == MAX_ENTRY_BYTES == MAX_COMMAND_BYTES + ENVELOPE.size


async def test_a_check_keeps_commands_out_of_the_log(node, serving, failing):
    def check(command):
        if command == b"poison":
            raise InvalidArgumentError("command: poison is not allowed")

    async with serving(node, add_sessions, machine_group(check)) as channel:
        session = await opened(channel)
        await failing(MachineStub(channel).Apply(apply(session, 1, b"poison")), INVALID)
        assert len(node.engine.proposed) == 1
        assert (await MachineStub(channel).Apply(apply(session, 1, b"4"))).answer == b"4"


async def test_failures_of_the_node_have_code_reason_and_leader(node, serving, failing, transport_failure):
    error, code, reason = transport_failure
    async with serving(node, machine_services) as channel:
        request = apply(await opened(channel), 1)
        node.engine.failure, node.engine.fail_after = error, len(node.engine.proposed)
        machine = MachineStub(channel)
        for call in (machine.Apply(request), read_all(machine.ApplyStream(iter([request])))):
            text, metadata = await failing(call, code)
            assert text == str(error)
            assert metadata["matchengine-reason"] == reason
            assert metadata.get("matchengine-leader") == ("10.0.0.2:7" if reason == "not-leader" else None)


# --- streams -------------------------------------------------------------------------------


async def test_stream_answers_in_order(node, serving):
    async with serving(node, machine_services) as channel:
        session = await opened(channel)
        call = MachineStub(channel).ApplyStream(iter([apply(session, n, b"1") for n in range(1, 301)]))
        answers = await read_all(call)
        assert [a.sequence for a in answers] == list(range(1, 301))
        assert [int(a.answer) for a in answers] == list(range(1, 301))


@pytest.mark.usefixtures("own_entries")
async def test_stream_order_survives_outcomes_in_another_order(node, serving):
    async with serving(node, machine_services) as channel:
        session = await opened(channel)
        node.engine.hold = True
        call = MachineStub(channel).ApplyStream()
        for n in (1, 2, 3):
            await call.write(apply(session, n, b"1"))
        await call.done_writing()
        await node.engine.wait_held(3)
        first = node.engine.held.pop(0)
        node.engine.held.sort(key=lambda held: held[0], reverse=True)
        node.engine.release()
        node.engine.held.append(first)
        node.engine.release()
        assert [a.sequence for a in await read_all(call)] == [1, 2, 3]


@pytest.mark.usefixtures("own_entries")
async def test_stream_reads_no_further_than_its_bound(node, serving):
    async with serving(node, machine_services) as channel:
        session = await opened(channel)
        node.engine.hold = True
        total = MAX_OUTSTANDING + 40
        call = MachineStub(channel).ApplyStream(iter([apply(session, n) for n in range(1, total + 1)]))
        await node.engine.wait_held(MAX_OUTSTANDING)
        node.engine.release(1)
        assert (await call.read()).sequence == 1
        await node.engine.wait_held(MAX_OUTSTANDING)
        assert len(node.engine.proposed) == 1 + MAX_OUTSTANDING + 1
        node.engine.hold = False
        node.engine.release()
        assert [a.sequence for a in await read_all(call)] == list(range(2, total + 1))


async def test_stream_bounds_bytes(node, serving, monkeypatch):
    monkeypatch.setattr("matchengine.replication.ingress.request_stream.MAX_OUTSTANDING_BYTES", 100_000)
    async with serving(node, machine_services) as channel:
        session = await opened(channel)
        node.engine.hold = True
        call = MachineStub(channel).ApplyStream(iter([apply(session, n, bytes(40_000)) for n in range(1, 7)]))
        await node.engine.wait_held(2)
        for _ in range(3):
            node.engine.release(1)
            await call.read()
            await node.engine.wait_held(2)
        node.engine.hold = False
        node.engine.release()
        assert [a.sequence for a in await read_all(call)] == [4, 5, 6]


async def test_first_failure_ends_the_stream_after_the_earlier_answers(node, serving):
    async with serving(node, machine_services) as channel:
        session = await opened(channel)
        node.engine.fail_after, node.engine.failure = (
            len(node.engine.proposed) + 3,
            UnknownOutcomeError("leadership lost"),
        )
        call = MachineStub(channel).ApplyStream()
        for n in range(1, 5):
            await call.write(apply(session, n))
        answers = []
        with pytest.raises(grpc.aio.AioRpcError) as caught:
            while True:
                answers.append(await call.read())
        assert [a.sequence for a in answers] == [1, 2, 3]
        assert caught.value.code() is grpc.StatusCode.UNKNOWN
        node.engine.fail_after = None
        retried = await read_all(MachineStub(channel).ApplyStream(iter([apply(session, n) for n in range(3, 20)])))
        assert [int(a.answer) for a in retried] == list(range(3, 20))


class SlowToEnd:
    """The context of a stream whose client has sent three requests, and whose read ends late."""

    def __init__(self):
        self.requests = [apply(1, n) for n in (1, 2, 3)]
        self.gate = asyncio.Event()
        self.ending = asyncio.Event()

    async def read(self):
        if self.requests:
            return self.requests.pop(0)
        try:
            await self.gate.wait()
        finally:
            self.ending.set()
            await self.gate.wait()


class Failing:
    """Proposals whose outcome becomes unknown all at once, when the last is made."""

    def __init__(self):
        self.futures = []

    async def propose(self, _request):
        self.futures.append(asyncio.get_running_loop().create_future())
        if len(self.futures) == 3:
            for future in self.futures:
                future.set_exception(UnknownOutcomeError("leadership lost"))
        return self.futures[-1]


async def test_a_stream_cancelled_while_it_fails_leaves_no_complaints():
    complaints = []
    loop = asyncio.get_running_loop()
    loop.set_exception_handler(lambda _loop, context: complaints.append(context))
    context, proposer = SlowToEnd(), Failing()
    stream = asyncio.create_task(answer_stream(proposer, context))
    await context.ending.wait()
    stream.cancel()
    context.gate.set()
    await asyncio.wait([stream])
    assert stream.cancelled()
    proposer.futures.clear()
    gc.collect()
    loop.set_exception_handler(None)
    assert complaints == []


@pytest.mark.usefixtures("own_entries")
async def test_a_later_request_cannot_overtake_a_failed_one(node, serving):
    async with serving(node, machine_services) as channel:
        session = await opened(channel)
        node.engine.hold = True
        call = MachineStub(channel).ApplyStream(iter([apply(session, n, b"1") for n in (1, 2)]))
        await node.engine.wait_held(2)
        node.engine.held.pop(0)[1](Failure(UnknownOutcomeError("leadership lost")))
        node.engine.release()
        with pytest.raises(grpc.aio.AioRpcError):
            await read_all(call)
        assert node.machine.inner.sum == 0


@pytest.mark.usefixtures("own_entries")
async def test_a_client_that_cancels_leaves_the_others_unharmed(node, serving, monkeypatch):
    async with serving(node, machine_services) as channel:
        session, other = await opened(channel), await opened(channel)
        node.engine.hold = True
        futures, propose = [], node.propose_command
        monkeypatch.setattr(node, "propose_command", lambda *each: futures.append(propose(*each)) or futures[-1])
        call = MachineStub(channel).ApplyStream(iter([apply(session, n) for n in range(1, 6)]))
        await node.engine.wait_held(5)
        call.cancel()
        await asyncio.wait(futures)
        assert all(future.cancelled() for future in futures)
        node.engine.hold = False
        assert (await MachineStub(channel).Apply(apply(other, 1, b"9"))).answer == b"9"
        node.engine.release()
        assert (await MachineStub(channel).Apply(apply(session, 5))).answer == b"14"


async def test_a_bug_ends_one_call_only(node, serving, monkeypatch):
    async with serving(node, machine_services) as channel:
        with monkeypatch.context() as patch:
            patch.setattr(node.machine, "refusal", None)
            with pytest.raises(grpc.aio.AioRpcError):
                await read_all(MachineStub(channel).ApplyStream(iter([apply(7, 1)])))
        await opened(channel)


@pytest.mark.parametrize("group", [add_sessions, machine_group()])
async def test_a_node_without_sessions_does_not_start(node, serving, group):
    node.machine = node.machine.inner
    with pytest.raises(TypeError, match="machine: Counter is not a SessionMachine"):
        async with serving(node, group):
            pass


@pytest.mark.parametrize("group", [exchange_services, add_order_entry, add_market_data])
async def test_a_node_without_an_exchange_does_not_start(node, serving, group):
    with pytest.raises(TypeError, match="machine: SessionMachine holds no exchange in sessions"):
        async with serving(node, group):
            pass


# --- queries -------------------------------------------------------------------------------


async def test_query_reads_at_a_linearizable_point_from_any_node(node, serving):
    async with serving(node, machine_services) as channel:
        machine = MachineStub(channel)
        await machine.Apply(apply(await opened(channel), 1, b"42"))
        node.lead(False)
        response = await machine.Query(pb.QueryRequest(query=b"sum"))
        assert (response.answer, response.index) == (b"42", node.engine.index)
        assert node.read_indexes == 1


async def test_query_failures(node, serving, failing):
    async with serving(node, machine_services) as channel:
        machine = MachineStub(channel)
        text, _ = await failing(machine.Query(pb.QueryRequest(query=b"product")), INVALID)
        assert text == "query: b'product' is not b'sum'"
        node.lead(False, "", "")
        await failing(machine.Query(pb.QueryRequest(query=b"sum")), grpc.StatusCode.UNAVAILABLE)


async def test_query_of_a_machine_without_queries(node, serving, failing):
    class Mute:
        def apply(self, entries):
            return [b"" for _ in entries]

    node.machine = SessionMachine(Mute())
    async with serving(node, machine_services) as channel:
        text, _ = await failing(MachineStub(channel).Query(pb.QueryRequest()), grpc.StatusCode.UNIMPLEMENTED)
        assert text == "query: Mute does not answer queries"


async def test_core_services_alone(node, serving, failing):
    async with serving(node) as channel:
        await failing(MachineStub(channel).Query(pb.QueryRequest()), grpc.StatusCode.UNIMPLEMENTED)
    assert callable(core_services)
