"""Commands outside a session: their errors are true, their calls stay small, and a queue that moves is not silence."""

import asyncio
from functools import partial
from types import SimpleNamespace

import pytest

from matchengine.errors import BusyError, NotLeaderError, NotSentError, RefusedError, StoppedError, UnknownOutcomeError
from matchengine.replication import forwarding
from matchengine.replication.client.batching import Batcher
from matchengine.replication.client.commands.session import TIMEOUT_S
from matchengine.replication.client.commands.sessionless import SessionlessCall, execute_batch, until_answered
from matchengine.replication.client.commands.window import BATCH_ROOM
from matchengine.replication.forwarding import Forwarder
from matchengine.replication.sessions.costs import BACKLOG_S
from matchengine.util.link_timeout import transfer_s
from matchengine.v1 import machine_pb2 as pb
from shifted_loop import on_shifted_loop

SENT = TimeoutError("in flight")
UNSENT = TimeoutError("in the queue")


def executor(call_leader):
    batcher = Batcher(partial(execute_batch, call_leader=call_leader), max_room=BATCH_ROOM)

    async def execute(request):
        call = SessionlessCall(request, TIMEOUT_S)
        batcher.add(call)
        return await call.future

    return execute


def forwarder_of(monkeypatch, forward, *, is_leader=False):
    monkeypatch.setattr(Forwarder, "_forward", forward)
    group = SimpleNamespace(round_trips_s={})
    node = SimpleNamespace(
        is_leader=is_leader, is_stopping=False, leader_address="a:1", leader_id="a", term=1, group=group
    )
    return Forwarder(
        node, SimpleNamespace(check=lambda _command: None, execute=lambda _, answer_by_s: asyncio.Event().wait())
    )


@pytest.mark.parametrize(
    ("has_id", "errors", "raised"),
    [
        (False, [NotLeaderError(), BusyError(), UnknownOutcomeError()], UnknownOutcomeError),
        (True, [UnknownOutcomeError(), StoppedError()], UnknownOutcomeError),
        (True, [NotLeaderError(), RefusedError()], RefusedError),
        (True, [UNSENT], NotSentError),
        (True, [SENT], UnknownOutcomeError),
        (True, [UnknownOutcomeError(), BusyError(), UNSENT], UnknownOutcomeError),
        (True, [BusyError(), UNSENT], BusyError),
        (False, [BusyError(), SENT], UnknownOutcomeError),
    ],
)
async def test_a_command_that_may_have_been_executed_is_neither_doubled_nor_denied(has_id, errors, raised):
    left = list(errors)

    async def attempt(call):
        call.is_sent |= left[0] is not UNSENT
        raise left.pop(0)

    with pytest.raises(raised) as caught:
        await until_answered(
            SessionlessCall(pb.ExecuteRequest(), TIMEOUT_S), attempt, forwarding._no_answer, has_id=has_id
        )
    assert caught.type is raised
    assert not left


async def test_a_command_that_is_given_up_while_there_is_no_leader_is_not_sent():
    async def call_leader(make_request):
        impatient.cancel()
        request = make_request()
        assert (request.command, [*request.further]) == (b"b", [])
        return pb.ExecuteResponse(answer=b"did b")

    execute = executor(call_leader)
    impatient, patient = (asyncio.create_task(execute(pb.ExecuteRequest(command=each))) for each in (b"a", b"b"))
    assert await patient == b"did b"


@pytest.mark.parametrize("command_bytes", [500, 7000, 60_000])
async def test_the_calls_in_flight_cross_a_slow_link_within_the_default_timeout(command_bytes):
    in_flight = []
    most_bytes = 0

    async def call_leader(make_request):
        nonlocal most_bytes
        request = make_request()
        in_flight.append(request.ByteSize())
        most_bytes = max(most_bytes, sum(in_flight))
        await asyncio.sleep(0)
        in_flight.pop(0)
        return pb.ExecuteResponse(results=[pb.ExecuteResult()] * (1 + len(request.further)))

    execute = executor(call_leader)
    request = pb.ExecuteRequest(command=bytes(command_bytes), normal_form=bytes(command_bytes))
    await asyncio.gather(*(execute(request) for _ in range(2_000_000 // command_bytes)))
    assert transfer_s(most_bytes) < TIMEOUT_S


async def test_a_follower_forwards_no_more_commands_than_the_window_of_the_leader(monkeypatch):
    sizes = []

    async def forward(_self, make_request):
        sizes.append(1 + len(make_request().further))
        await asyncio.sleep(0)
        return pb.ExecuteResponse(results=[pb.ExecuteResult()] * sizes[-1], execute_s=BACKLOG_S / 100)

    forwarder = forwarder_of(monkeypatch, forward)
    await asyncio.gather(*(forwarder.execute(pb.ExecuteRequest()) for _ in range(300)))
    assert sizes == [64, 100, 100, 36]


@on_shifted_loop
async def test_forwarded_commands_wait_while_the_leader_answers_others_and_fail_when_it_stops(monkeypatch):
    loop = asyncio.get_running_loop()
    answers = asyncio.Semaphore(0)

    async def forward(_self, make_request):
        make_request()
        await answers.acquire()
        return pb.ExecuteResponse(answer=b"done")

    forwarder = forwarder_of(monkeypatch, forward)
    request = pb.ExecuteRequest(command=bytes(200_000))
    *served, sent, unsent = (asyncio.create_task(forwarder.execute(request)) for _ in range(5))
    await loop.passes(0)
    for each in served:
        await loop.passes(TIMEOUT_S - 2)
        answers.release()
        assert await each == b"done"
        await loop.passes(0)
    await loop.passes(TIMEOUT_S - 1)
    assert not sent.done()
    await loop.passes(1)
    assert type(sent.exception()) is UnknownOutcomeError
    assert type(unsent.exception()) is NotSentError
    answers.release()
    await loop.passes(0)


@on_shifted_loop
@pytest.mark.parametrize("is_leader", [False, True])
async def test_a_command_with_an_id_does_not_wait_in_a_moving_queue_until_the_id_is_forgotten(monkeypatch, is_leader):
    loop = asyncio.get_running_loop()
    is_over = asyncio.Event()

    async def forward(_self, make_request):
        make_request()
        await is_over.wait()
        raise StoppedError

    forwarder = forwarder_of(monkeypatch, forward, is_leader=is_leader)
    waiting = asyncio.create_task(forwarder.execute(pb.ExecuteRequest(request_id="a")))
    await loop.passes(0)
    [queue] = forwarder._queues.values()
    for _ in range(4):
        assert not waiting.done()
        queue.last_answer_s = loop.time()
        await loop.passes(TIMEOUT_S / 2)
    assert type(waiting.exception()) is UnknownOutcomeError
    is_over.set()
    await loop.passes(0)
