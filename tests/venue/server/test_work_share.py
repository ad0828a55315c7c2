"""Subscribers of a busy node wait, and those of an idle one do not."""

from __future__ import annotations

import asyncio
from itertools import pairwise
from types import SimpleNamespace

import pytest

from matchengine.venue.server import work_share
from matchengine.venue.server.work_share import AT_ONCE_S, LEAST_SHARE, SHARE, TRADERS_SHARE, WorkShare


@pytest.fixture
def clock(monkeypatch):
    """Time that passes only in blocks of work and in sleeps.

    While others work, the event loop runs for the part ``load`` of the time, and waits for a processor for the part
    ``waits``.
    """
    clock = SimpleNamespace(now=100.0, used=0.0, waited=0.0, load=1.0, waits=0.0, asleep=0, most_asleep=0)

    def work(seconds):
        clock.now += seconds
        clock.used += seconds

    async def sleep(seconds):
        clock.now += seconds
        clock.used += seconds * clock.load
        clock.waited += seconds * clock.waits
        clock.asleep += 1
        clock.most_asleep = max(clock.most_asleep, clock.asleep)
        await asyncio.sleep(0)
        clock.asleep -= 1

    clock.work = work
    time = SimpleNamespace(monotonic=lambda: clock.now, thread_time=lambda: clock.used)
    monkeypatch.setattr(work_share, "time", time)
    monkeypatch.setattr(work_share, "waited_s", lambda: clock.waited)
    monkeypatch.setattr(work_share, "asyncio", SimpleNamespace(sleep=sleep, Lock=asyncio.Lock))
    return clock


def waited(clock, share, seconds):
    """How long a subscriber waits behind so much work."""
    with share.working():
        clock.work(seconds)
    began = clock.now
    asyncio.run(share.wait())
    return clock.now - began


@pytest.mark.parametrize(("load", "part"), [(1.0, SHARE), (0.4, SHARE), (1.0, TRADERS_SHARE)])
def test_subscribers_of_a_busy_node_get_their_share_of_its_processor_time(clock, load, part):
    clock.load = load
    share, began, used = WorkShare(part), clock.now, clock.used
    assert waited(clock, share, AT_ONCE_S / 2) == 0
    waits = [waited(clock, share, 0.01) for _ in range(100)]
    worked = AT_ONCE_S / 2 + 100 * 0.01
    earned = part * (clock.used - used) + LEAST_SHARE * (clock.now - began)
    assert worked == pytest.approx(earned + AT_ONCE_S, rel=0.05)
    assert sum(waits[-50:]) == pytest.approx(50 * 0.01 * (1 - part) / (part * load + LEAST_SHARE), rel=0.1)


def test_sending_packed_records_counts_as_work(clock):
    share = WorkShare()
    with share.working():
        clock.work(AT_ONCE_S / 2)
    share.count_packed(1_000_000)
    assert not share.is_used_up
    share.count_packed(20_000_000)
    assert share.is_used_up


def test_a_busy_node_tells_when_its_share_is_used_up(clock):
    share = WorkShare()
    assert not share.is_used_up
    for _ in range(10):
        waited(clock, share, 0.01)
    assert not share.is_used_up
    with share.working():
        clock.work(0.01)
    assert share.is_used_up


def test_subscribers_of_an_idle_node_get_half_of_the_time(clock):
    clock.load = 0.1
    share = WorkShare()
    waits = [waited(clock, share, 0.01) for _ in range(100)]
    # Their own work makes the node busy now and then.
    assert sum(waits) == pytest.approx(100 * 0.01, rel=0.1)


def test_subscribers_do_not_pay_later_for_what_an_idle_node_has_sent_them(clock):
    clock.load = 0.0
    share = WorkShare()
    for _ in range(200):
        waited(clock, share, 0.01)
        clock.now += 0.1
    clock.load = 1.0
    clock.work(0.1)
    assert waited(clock, share, 0.01) < 0.01 / SHARE


def test_a_node_that_waits_for_a_processor_is_busy(clock):
    clock.load, clock.waits = 0.1, 0.3
    share = WorkShare()
    waits = [waited(clock, share, 0.01) for _ in range(100)]
    left = 0.01 * (1 - SHARE - LEAST_SHARE)  # they earn something while they work
    assert sum(waits[-50:]) / 50 == pytest.approx(left / (SHARE * clock.load + LEAST_SHARE), rel=0.05)


def test_subscribers_take_turns(clock):
    share, told = WorkShare(), []

    async def follow(name):
        for _ in range(20):
            with share.working():
                clock.work(0.01)
            told.append((name, clock.used))
            await share.wait()

    async def run():
        await asyncio.gather(*(follow(name) for name in "abc"))

    asyncio.run(run())
    told = told[10:40]  # the first ones need not wait
    names = [name for name, _ in told]
    assert names[3:] == names[:-3] != names[2:-1]
    assert all(after - before > 0.05 for (_, before), (_, after) in pairwise(told))
    assert clock.most_asleep == 1, "if each of thousands looked at the clock, that would be much work"


def test_the_system_tells_how_long_a_thread_has_waited():
    waited = work_share.waited_s()
    assert 0 <= waited <= work_share.waited_s()
