"""A wait for the next call ends with that call, or soon without it."""

import asyncio

import pytest

from matchengine.replication.admission import backlog as module
from matchengine.replication.admission.backlog import Backlog


def next_call(backlog):
    has_come = asyncio.get_running_loop().create_future()
    backlog.await_next_call(has_come.set_result)
    return has_come


async def turns(count):
    for _ in range(count):
        await asyncio.sleep(0)


async def test_without_a_call_the_wait_takes_only_turns_of_the_loop():
    has_come = next_call(Backlog())
    await turns(module._TURNS + 1)
    assert has_come.result() is False


@pytest.mark.parametrize("reading_turns", [0, 100])
async def test_a_call_that_begins_within_those_turns_is_awaited(monkeypatch, reading_turns):
    monkeypatch.setattr(module, "_REQUEST_S", 1000)
    backlog = Backlog()
    has_come = next_call(backlog)
    await turns(2)
    backlog.begin("call")
    await turns(reading_turns)
    backlog.end("call")
    assert await has_come


async def test_a_call_without_its_request_delays_one_group_only():
    backlog = Backlog()
    backlog.begin("slow")
    assert not await next_call(backlog)
    has_come = next_call(backlog)
    await turns(module._TURNS + 1)
    assert has_come.done()


@pytest.mark.parametrize(("call_s", "calls_in_pause"), [(0, 30), (0.001, 9)])
async def test_a_pause_lasts_while_calls_arrive_but_not_for_ever(monkeypatch, call_s, calls_in_pause):
    backlog = Backlog()
    resumed = asyncio.Event()
    monkeypatch.setattr("matchengine.replication.admission.backlog.perf_counter", lambda: backlog.arrived * call_s)

    def await_next_call(done):
        has_call_come = backlog.arrived < 30
        backlog.arrived += has_call_come
        done(has_call_come)

    backlog.await_next_call = await_next_call
    backlog.after_pause(0.001, resumed.set)
    await resumed.wait()
    assert backlog.arrived == calls_in_pause
