"""Commands outside a session on a slow link: calls stay small, and a queue that moves is not silence."""

import asyncio
from types import SimpleNamespace

import pytest

from matchengine.errors import UnknownOutcomeError
from matchengine.replication.client.commands.session import TIMEOUT_S
from matchengine.replication.client.commands.shared_calls import SharedCalls
from matchengine.replication.client.commands.single_commands import until_answered
from matchengine.replication.forwarding import Forwarder
from matchengine.util.link_timeout import transfer_s
from matchengine.v1 import machine_pb2 as pb
from shifted_loop import on_shifted_loop


@pytest.mark.parametrize("command_bytes", [500, 7000, 60_000])
async def test_the_calls_in_flight_cross_a_slow_link_within_the_default_timeout(command_bytes):
    in_flight = []
    most_bytes = 0

    async def call(make_request):
        nonlocal most_bytes
        request = make_request()
        in_flight.append(request.ByteSize())
        most_bytes = max(most_bytes, sum(in_flight))
        await asyncio.sleep(0)
        in_flight.pop(0)
        return pb.ExecuteResponse(results=[pb.ExecuteResult()] * (1 + len(request.further)))

    calls = SharedCalls(call)
    request = pb.ExecuteRequest(command=bytes(command_bytes), normal_form=bytes(command_bytes))
    await asyncio.gather(*(calls.execute(request) for _ in range(2_000_000 // command_bytes)))
    assert transfer_s(most_bytes) < TIMEOUT_S


@on_shifted_loop
async def test_forwarded_commands_wait_while_the_leader_answers_others_and_fail_when_it_stops(monkeypatch):
    loop = asyncio.get_running_loop()
    answers = asyncio.Semaphore(0)

    async def forward(_self, make_request):
        make_request()
        await answers.acquire()
        return pb.ExecuteResponse(answer=b"done")

    monkeypatch.setattr(Forwarder, "_forward", forward)
    follower = SimpleNamespace(is_leader=False, is_stopping=False, leader_address="a:1")
    forwarder = Forwarder(follower, SimpleNamespace(check=lambda _command: None))
    request = pb.ExecuteRequest(command=bytes(60_000))
    *served, last = (asyncio.create_task(forwarder.execute(request)) for _ in range(4))
    await loop.passes(0)
    for each in served:
        await loop.passes(TIMEOUT_S - 1)
        answers.release()
        assert await each == b"done"
    await loop.passes(TIMEOUT_S - 1)
    assert not last.done()
    await loop.passes(1)
    with pytest.raises(UnknownOutcomeError, match="no leader has answered in time"):
        last.result()
    answers.release()
    await loop.passes(0)


@on_shifted_loop
async def test_a_command_with_an_id_does_not_wait_in_a_moving_queue_until_the_id_is_forgotten():
    loop = asyncio.get_running_loop()
    waiting = asyncio.create_task(until_answered(asyncio.Event().wait, TIMEOUT_S, has_id=True, last_answer_s=loop.time))
    await loop.passes(0)
    for _ in range(4):
        assert not waiting.done()
        await loop.passes(TIMEOUT_S / 2)
    await loop.passes(1)  # the pause after a failed attempt
    with pytest.raises(UnknownOutcomeError):
        waiting.result()
