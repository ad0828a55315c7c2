"""Subscribers of a busy node wait, and those of an idle one do not."""

import asyncio
import threading
from types import SimpleNamespace

import pytest

from matchengine.replication.raft.types import Server, Suffrage
from matchengine.venue.server import work_share
from matchengine.venue.server.work_share import AT_ONCE_S, NONVOTERS_SHARE, SHARE, TRADERS_SHARE, WorkShare


@pytest.fixture
def clock(monkeypatch):
    """Time that passes only in blocks of work and in sleeps, during the part ``load`` of which others work."""
    clock = SimpleNamespace(now=100.0, used=0.0, load=1.0, asleep=0, most_asleep=0)

    def work(seconds):
        clock.now += seconds
        clock.used += seconds

    async def sleep(seconds):
        seconds = max(seconds, 0.001)  # a turn of the event loop
        clock.now += seconds
        clock.used += seconds * clock.load
        clock.asleep += 1
        clock.most_asleep = max(clock.most_asleep, clock.asleep)
        await asyncio.sleep(0)
        clock.asleep -= 1

    clock.work = work
    time = SimpleNamespace(monotonic=lambda: clock.now, thread_time=lambda: clock.used)
    monkeypatch.setattr(work_share, "time", time)
    monkeypatch.setattr(work_share, "asyncio", SimpleNamespace(sleep=sleep, Lock=asyncio.Lock))
    return clock


async def part_taken(clock, share):
    """The part of the time that a reader gets who always has more to read."""
    began = clock.now
    for _ in range(1000):
        with share.working():
            clock.work(0.003)
        await share.wait()
    return 3 / (clock.now - began)


@pytest.mark.parametrize(("load", "part"), [(1.0, SHARE), (0.4, SHARE), (1.0, TRADERS_SHARE)])
async def test_readers_of_a_busy_node_get_their_share(clock, load, part):
    clock.load = load
    assert await part_taken(clock, WorkShare(part)) == pytest.approx(part, rel=0.05)


async def test_readers_get_more_while_the_node_has_no_vote(node, monkeypatch):
    monkeypatch.setattr(work_share, "_POLL_S", 0)
    share = WorkShare()
    following = asyncio.create_task(work_share.follow_suffrage(node.status, share))
    for suffrage, part in ((Suffrage.NONVOTER, NONVOTERS_SHARE), (Suffrage.VOTER, SHARE)):
        node.engine.servers = (Server(node.config.id, node.config.address, suffrage),)
        while share.part != part:  # noqa: ASYNC110 - the test's time limit bounds it
            await asyncio.sleep(0)
    following.cancel()


async def test_readers_catch_up_when_the_load_has_ended(clock):
    share = WorkShare()
    await part_taken(clock, share)
    clock.load = 0.1
    assert await part_taken(clock, share) > 0.8


async def test_a_reader_with_little_work_never_waits_at_a_busy_node(clock):
    share = WorkShare()
    for _ in range(1000):
        clock.work(0.01)
        share.count_message(100_000)
        began = clock.now
        await share.wait()
        assert clock.now - began < 0.002


async def test_readers_take_turns(clock):
    share, told = WorkShare(), []

    async def follow(name):
        for _ in range(20):
            await share.wait()
            with share.working():
                clock.work(2 * AT_ONCE_S)
            told.append(name)

    await asyncio.gather(*(follow(name) for name in "abc"))
    assert told[4:40] == told[1:37] != told[2:38]
    assert clock.most_asleep == 1, "if each of thousands looked at the clock, that would be much work"


async def test_a_reader_that_gives_up_keeps_the_thread_until_its_work_has_ended():
    share, loop = WorkShare(), asyncio.get_running_loop()
    begun, may_end, done = asyncio.Event(), threading.Event(), []

    def slow():
        loop.call_soon_threadsafe(begun.set)
        may_end.wait()
        done.append("slow")

    first = asyncio.create_task(share.on_thread(slow))
    await begun.wait()
    first.cancel()
    second = asyncio.create_task(share.on_thread(lambda: done.append("next")))
    await asyncio.to_thread(int)
    may_end.set()
    await second
    assert (done, first.cancelled()) == (["slow", "next"], True)
