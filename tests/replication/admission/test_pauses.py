"""One client can keep the exchange from executing orders for a part of the time only."""

import asyncio
from unittest.mock import Mock

import pytest

from matchengine.errors import BusyError
from matchengine.replication.admission import quotas
from matchengine.replication.admission.caller import CLIENT
from matchengine.replication.admission.quotas import MAX_PAUSE_DELAY_S, PAUSE_BURST_S, PAUSE_SHARE, Pauses
from matchengine.replication.config import NodeConfig
from matchengine.replication.contracts.backend import Failure, Outcome
from matchengine.replication.host.raft_node import RaftNode
from matchengine.replication.sessions import SessionMachine
from matchengine.venue.exchange_machine import RecordedExchange


class Time:
    """Time that passes only when someone sleeps; ``slept`` has how long."""

    def __init__(self):
        self.now = 100.0
        self.slept = []

    def monotonic(self):
        return self.now

    async def sleep(self, seconds):
        self.slept.append(seconds)
        self.now += seconds


@pytest.fixture
def time(monkeypatch):
    time = Time()
    monkeypatch.setattr(quotas.time, "monotonic", time.monotonic)
    monkeypatch.setattr(quotas.asyncio, "sleep", time.sleep)
    return time


async def work(stops, client, seconds):
    CLIENT.set(client)
    async with stops.turn() as turn:
        turn.spend(seconds)


async def test_a_client_makes_up_for_its_work(time):
    stops = Pauses()
    for _ in range(3):
        await work(stops, "tom", 0.2)
    await work(stops, "eve", 0.2)
    first = (0.2 - PAUSE_BURST_S) / PAUSE_SHARE
    assert time.slept == pytest.approx([0.0, first, 0.2 / PAUSE_SHARE, 0.0])


async def test_a_client_that_took_too_much_is_refused_alone(time):
    stops = Pauses()
    await work(stops, "tom", 2 * MAX_PAUSE_DELAY_S * PAUSE_SHARE)
    with pytest.raises(BusyError, match=r"standstills: tom has taken more .* try again in 20 s"):
        await work(stops, "tom", 0)
    await work(stops, "eve", 0)
    time.now += 2 * MAX_PAUSE_DELAY_S
    await work(stops, "tom", 0)
    assert time.slept == [0.0] * 3


@pytest.mark.parametrize(("seconds", "apart_s"), [(0.01, 1.0), (3.0, 5.0)])
async def test_snapshots_take_a_hundredth_of_the_time_unless_they_are_long(time, seconds, apart_s):
    stops = Pauses()
    CLIENT.set("ada")
    for _ in range(3):
        async with stops.turn() as turn:
            turn.spend_on_snapshot(seconds)
    assert time.slept[-1] == pytest.approx(apart_s)


async def test_a_long_snapshot_delays_other_snapshots_and_no_backup(time, monkeypatch, tmp_path):
    node = RaftNode(NodeConfig("a", "127.0.0.1:1", tmp_path, bootstrap=True), SessionMachine(RecordedExchange(1)))

    def snapshot(done):
        time.now += 30
        done(Outcome(7))

    replica = Mock(snapshot=snapshot, examine=lambda _, done: done((8, "state")))
    monkeypatch.setattr(node.group, "backend", Mock(replica=replica))
    node.group.has_opened = True
    CLIENT.set("ada")
    assert await node.snapshot() == 7
    assert await node.examine(str) == (8, "state")
    with pytest.raises(BusyError):
        await node.snapshot()
    assert time.slept == [0.0] * 2


async def test_who_gives_up_has_the_turn_until_the_node_is_done(tmp_path, monkeypatch):
    """Otherwise calls with short deadlines would pile up, and orders wait for all of them."""
    node = RaftNode(NodeConfig("a", "127.0.0.1:1", tmp_path, bootstrap=True), SessionMachine(RecordedExchange(1)))
    jobs, ran, has_begun = [], [], asyncio.Event()

    def examine(look, done):
        jobs.append((look, done))
        has_begun.set()

    monkeypatch.setattr(node.group, "backend", Mock(replica=Mock(examine=examine)))
    node.group.has_opened = True
    CLIENT.set("tom")
    calls = [asyncio.create_task(node.examine(lambda: ran.append(1))) for _ in range(3)]
    await has_begun.wait()
    for call in calls:
        call.cancel()
    await asyncio.wait(calls[1:])
    assert not calls[0].done() and len(jobs) == 1
    look, done = jobs[0]
    with pytest.raises(BusyError, match="given up"):
        look()
    done(Failure(BusyError("given up")))
    await asyncio.wait(calls)
    assert calls[0].cancelled() and not ran


async def test_the_work_of_the_node_itself_has_no_limit(time):
    stops = Pauses()
    for _ in range(3):
        await work(stops, "", 1000)
    assert time.slept == []


async def test_a_client_has_one_turn_at_a_time():
    stops, at_once, most = Pauses(), 0, 0

    async def look(client):
        nonlocal at_once, most
        CLIENT.set(client)
        async with stops.turn():
            at_once += 1
            most = max(most, at_once)
            await asyncio.sleep(0)
            at_once -= 1

    await asyncio.gather(*(look("tom") for _ in range(5)))
    alone, most = most, 0
    await asyncio.gather(*(look(f"client {n}") for n in range(5)))
    assert (alone, most) == (1, 5)


@pytest.mark.parametrize(("copy_s", "wait_s"), [(0.01, 0.01 / quotas.COPY_SHARE), (0.5, 0.5 / PAUSE_SHARE + 2)])
async def test_a_copy_of_the_state_counts_more_but_not_without_a_bound(time, monkeypatch, copy_s, wait_s):
    monkeypatch.setattr(quotas.time, "thread_time", iter((0.0, copy_s)).__next__)
    stops = Pauses()
    CLIENT.set("tom")
    async with stops.turn() as turn:
        turn.timed(lambda: None, is_copy=True)()
    await work(stops, "tom", 0)
    assert time.slept == pytest.approx([0.0, wait_s - PAUSE_BURST_S / PAUSE_SHARE])
