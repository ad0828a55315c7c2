"""Subscribers notice a position that does not follow from the trades and a feed that fails, and follow few books."""

import asyncio
from types import SimpleNamespace

import pytest

from matchengine.errors import NodeTooOldError, RefusedError
from matchengine.tools.chaos import subscribers as subscribers_module
from matchengine.tools.chaos.subscribers import ChaosSubscribers, _Reports
from matchengine.v1 import exchange_pb2 as pb


def fill(side, quantity, position):
    same = {"exec_type": "F", "ord_status": "1", "symbol": "I1", "last_px": "1.00"}
    return pb.Report(**same, side=side, last_qty=quantity, position=position)


def test_positions_follow_from_the_trades():
    reports = _Reports()
    for report in (fill(pb.SIDE_BUY, "5", "7"), fill(pb.SIDE_SELL, "9", "-2"), fill(pb.SIDE_BUY, "1", "")):
        reports.add(report)
    assert reports.problems == []
    reports.add(fill(pb.SIDE_SELL, "1", "-2"))
    assert reports.problems == ["account 0 has -2 of I1 after it had -2 and traded -1"]


@pytest.mark.parametrize("kind", [RefusedError, NodeTooOldError])
async def test_a_feed_that_fails_is_a_problem_of_the_report(kind, monkeypatch):
    async def fail(_subscribers, _account):
        raise kind("the node has lost its state")

    monkeypatch.setattr(ChaosSubscribers, "_follow_reports", fail)
    subscribers = ChaosSubscribers(["127.0.0.1:1"], [1], SimpleNamespace(symbols=[]), run_s=1)
    await subscribers.run()
    assert [*subscribers.problems()] == ["a subscriber was refused: the node has lost its state"]


async def test_a_run_in_overtime_follows_no_further_instruments(monkeypatch):
    class GrowingMarket:
        rounds = 0

        @property
        def symbols(self):
            self.rounds += 1
            return [f"I{self.rounds}"]

    async def wait(*_):
        await asyncio.Event().wait()

    for name in ("_follow_reports", "_follow_book", "_follow_trades"):
        monkeypatch.setattr(ChaosSubscribers, name, wait)
    monkeypatch.setattr(subscribers_module, "_LEAST_PAUSE_S", 0)
    subscribers = ChaosSubscribers(["127.0.0.1:1"], [1], GrowingMarket(), run_s=0)
    following = asyncio.create_task(subscribers.run())
    for _ in range(100):
        await asyncio.sleep(0)
    assert (subscribers.counts()[0], following.done()) == (20, False)
    following.cancel()
    await asyncio.wait([following])
