"""Every machine's commands end their step when its time is up, so that slow ones let calls through."""

import asyncio
from types import SimpleNamespace

import pytest

from matchengine.replication.admission.backlog import Backlog
from matchengine.replication.contracts.step_timer import STEP_S
from matchengine.replication.host import group
from matchengine.replication.sessions import SessionMachine
from matchengine.store.machine import Store
from matchengine.venue.exchange_machine import ExchangeStateMachine


@pytest.mark.parametrize("machine", [ExchangeStateMachine, Store])
async def test_a_step_is_over_after_its_time_and_the_next_one_follows_later(monkeypatch, machine):
    clock = SimpleNamespace(now_s=0.0)
    monkeypatch.setattr(group, "perf_counter", lambda: clock.now_s)
    timer = group._timer_for(SessionMachine(machine()), SimpleNamespace(commit_s=0.0), Backlog())
    timer.begin()
    assert not timer.is_over()
    clock.now_s = STEP_S
    assert timer.is_over()
    resumed = asyncio.Event()
    timer.end(resumed.set)
    assert timer.is_pausing
    await resumed.wait()
    assert not timer.is_pausing
