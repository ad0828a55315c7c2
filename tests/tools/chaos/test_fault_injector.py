"""Faults wait for the progress of every trader, a stall fails the run, and unwanted faults are skipped."""

import asyncio
from types import SimpleNamespace

import pytest

from matchengine.tools.chaos import fault_injector
from matchengine.tools.chaos.schedule import FaultKind, Lane
from matchengine.tools.chaos.traders import TradingProgress

RESTARTS = Lane("clients", (FaultKind.CLIENT,), (0.0, 0.0), (0.0, 0.0))


@pytest.mark.parametrize("harmed", [[2], [1, 2]])
async def test_no_fault_follows_one_from_which_a_trader_does_not_recover(harmed, monkeypatch):
    monkeypatch.setattr(fault_injector, "_POLL_S", 0.001)
    progress = TradingProgress()
    trading = {1, 2}

    def harm():
        trading.difference_update(harmed)
        monkeypatch.setattr(fault_injector, "_STALL_S", 0.02)

    traders = [SimpleNamespace(number=number, restart=harm) for number in trading]
    injector = fault_injector.FaultInjector(None, None, traders, None, None, (), progress, print)
    lane = asyncio.create_task(injector.run(RESTARTS, 1, asyncio.Event(), lambda _: True))
    while not lane.done() and injector.done.total() < 2:
        for account in trading:
            progress.note(account)
        await asyncio.sleep(0)
    lane.cancel()
    assert injector.done == {FaultKind.CLIENT: 1}
    assert injector.problems == [f"stall: no batch of traders {harmed} was acknowledged in 0.02 s"]


async def test_a_lane_skips_unwanted_faults_and_still_stops(monkeypatch):
    monkeypatch.setattr(fault_injector, "_POLL_S", 0.001)
    progress = TradingProgress()
    traders = [SimpleNamespace(number=1, restart=lambda: None)]
    subscribers = SimpleNamespace(restart=lambda *_: None)
    injector = fault_injector.FaultInjector(None, None, traders, subscribers, None, (), progress, print)
    restarts = Lane("clients", (FaultKind.CLIENT, FaultKind.CLIENT, FaultKind.SUBSCRIBER), (0.0, 0.0), (0.0, 0.0))
    offered = []
    stop = asyncio.Event()

    def is_first(kind):
        offered.append(kind)
        return kind not in injector.done

    lane = asyncio.create_task(injector.run(restarts, 1, stop, is_first))
    while len(offered) < 9:
        progress.note(1)
        await asyncio.sleep(0)
    stop.set()
    await lane
    assert injector.done == {FaultKind.CLIENT: 1, FaultKind.SUBSCRIBER: 1}
