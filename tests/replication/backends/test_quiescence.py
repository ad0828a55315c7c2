"""Nodes without traffic slow their ticks together, and every disturbance ends that."""

from __future__ import annotations

import asyncio
import contextlib

import pytest
from msgspec.structs import replace

from matchengine.cluster.processes import free_addresses
from matchengine.errors import RefusedError
from matchengine.replication.backends.native import native_backend, quiescence, rest
from matchengine.replication.backends.native.quiescence import Quiescence
from matchengine.replication.backends.native.ticker import Ticker
from matchengine.replication.config import NodeConfig
from matchengine.replication.host.raft_node import RaftNode
from matchengine.replication.raft.pace import Pace
from matchengine.replication.raft.settings import Timing
from matchengine.replication.raft.transfer import Transfer

pytestmark = pytest.mark.integration

#: With long ticks, a busy machine does not disturb the rest.
TIMING = Timing("coarse", 100, 100, 800, 800, 800, 100)
NEVER_MS = 10**9


class Nothing:
    def apply(self, entries):
        return [b""] * len(entries)

    def snapshot(self):
        return iter(())

    def restore(self, chunks):
        pass


@pytest.fixture
def slowdowns(monkeypatch):
    """All factors that each ticker was given.  No slow tick ever comes, so only an event can end quiescence."""
    given, slow_down = {}, Ticker.slow_down

    def noted(ticker, factor):
        given.setdefault(ticker, []).append(factor)
        slow_down(ticker, factor)

    monkeypatch.setattr(Ticker, "slow_down", noted)
    monkeypatch.setattr(Pace, "_note", lambda *_: None)
    monkeypatch.setattr(quiescence, "_IDLE_MS", 400)
    monkeypatch.setattr(quiescence, "_FOLLOWER_IDLE_MS", 100)
    monkeypatch.setattr(quiescence, "_HEARTBEAT_MS", NEVER_MS)
    return lambda node: given.setdefault(node._backend._ticker, [])


@contextlib.asynccontextmanager
async def cluster(directory, timing=TIMING):
    members = dict(zip("abc", free_addresses(3), strict=True))
    configs = (NodeConfig(name, at, directory / name, members=members, timing=timing) for name, at in members.items())
    nodes = [RaftNode(config, Nothing()) for config in configs]
    await asyncio.gather(*(node.start() for node in nodes))
    try:
        async with asyncio.timeout(120):
            yield nodes
    finally:
        for node in nodes:
            node._give_up()
        await asyncio.gather(*(node.wait_stopped() for node in nodes))


async def until(condition):
    while not condition():  # noqa: ASYNC110 - no event tells it
        await asyncio.sleep(0.01)


async def quiescent(nodes, slowdowns):
    """The leader and then its followers, once all have slow ticks; their earlier factors are forgotten."""
    await until(lambda: all(slowdowns(node)[-1:] > [1] for node in nodes))
    for node in nodes:
        slowdowns(node).clear()
    return sorted(nodes, key=lambda node: not node.is_leader)


def test_an_entry_and_the_end_of_the_leader_wake_all_nodes(tmp_path, slowdowns):
    async def scenario():
        async with cluster(tmp_path) as nodes:
            leader, *followers = await quiescent(nodes, slowdowns)
            await followers[0].wait_applied(await leader.read_index())
            assert not any(map(slowdowns, nodes))
            # The commit index reaches the followers with a tick.
            await followers[0].wait_applied((await leader.propose(b"x")).index)
            await until(lambda: all(1 in slowdowns(node) for node in nodes))
            leader, *followers = await quiescent(nodes, slowdowns)
            leader._give_up()
            await until(lambda: any(node.is_leader for node in followers))

    asyncio.run(scenario())


def test_a_leader_and_its_followers_notice_silence_by_themselves(tmp_path, slowdowns):
    async def scenario():
        async with cluster(tmp_path) as nodes:
            for place, ticks in ((0, 2), (1, 3)):
                engine = (await quiescent(nodes, slowdowns))[place]._backend
                for _ in range(ticks):
                    engine.replica.tick()
                await until(lambda: all(1 in slowdowns(node) for node in nodes))

    asyncio.run(scenario())


def test_the_heartbeat_after_a_read_is_punctual(tmp_path, slowdowns, monkeypatch):
    async def scenario():
        async with cluster(tmp_path, replace(TIMING, tick_ms=50)) as nodes:
            leader, *_ = await quiescent(nodes, slowdowns)
            engine = leader._backend
            # One of two ticks lies between the regular heartbeats.
            for _ in range(2):
                await leader.read_index()
                assert engine._ticker._pauses.ticks() == engine.replica.core.ticks.heartbeat_interval
                engine.replica.tick()

    monkeypatch.setattr(rest, "_CALM_MS", 0)
    asyncio.run(scenario())


def test_heartbeats_that_were_apart_are_due_together(tmp_path, slowdowns, monkeypatch):
    """They are apart after a member was down."""
    lead = Quiescence._lead

    def due(replica):
        return [progress.heartbeat_at for progress in replica._raft._leadership.peers.values()]

    async def lead_apart(self, ended):
        if len(set(due(self._replica))) == 1:
            next(iter(self._replica._raft._leadership.peers.values())).heartbeat_at -= 1
        await lead(self, ended)

    async def scenario():
        async with cluster(tmp_path, replace(TIMING, tick_ms=50)) as nodes:
            leader, *_ = await quiescent(nodes, slowdowns)
            await asyncio.sleep(0)
            assert len(set(due(leader._backend.replica))) == 1

    monkeypatch.setattr(Quiescence, "_lead", lead_apart)
    asyncio.run(scenario())


def test_a_transfer_that_gets_no_answer_times_out_in_normal_ticks(tmp_path, slowdowns, monkeypatch):
    async def scenario():
        async with cluster(tmp_path) as nodes:
            leader, *_ = await quiescent(nodes, slowdowns)
            with pytest.raises(RefusedError, match="transfer timeout"):
                await leader.transfer_leadership(None)

    monkeypatch.setattr(Transfer, "go_on", lambda *_: None)
    asyncio.run(scenario())


@pytest.mark.parametrize("knows_the_call", [False, True])
def test_the_leader_keeps_its_ticks_unless_all_members_agree(tmp_path, slowdowns, monkeypatch, knows_the_call):
    attempts, lead, hold = [], Quiescence._lead, Quiescence.Hold

    async def counted(self, ended):
        before = len(slowdowns(named[self._core.id]))
        await lead(self, ended)
        attempts.append(slowdowns(named[self._core.id])[before:])

    async def only_the_first(self, request, context):
        if self._core.id == min(set("abc") - {self._core.leader_id}):
            await hold(self, request, context)

    async def scenario():
        async with cluster(tmp_path) as nodes:
            named.update((node.config.id, node) for node in nodes)
            await until(lambda: len(attempts) >= 2)

    named = {}
    monkeypatch.setattr(Quiescence, "_lead", counted)
    if knows_the_call:
        monkeypatch.setattr(Quiescence, "Hold", only_the_first)
    else:
        monkeypatch.setattr(native_backend, "add_QuiescenceServicer_to_server", lambda *_: None)
    asyncio.run(scenario())
    assert not any(attempts)
