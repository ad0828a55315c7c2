"""A client finds the members from one address, waits as long as its caller allows, and leaves no session behind."""

import asyncio
import time

import pytest
from library_nodes import TIMEOUT_S, Words

from matchengine import MachineClient, RefusedError, query, sync
from matchengine.replication.client import forking
from matchengine.replication.server import sessions


async def test_a_client_with_only_the_leaders_address_finds_its_successor(cluster):
    await cluster.start()
    leader = await cluster.leader()
    async with MachineClient(Words, leader.config.address, timeout_s=20) as client:
        await client.apply("x")
        await leader.stop()
        assert await client.query(Words.count, "x") == 1
        assert await client.apply("x") == 2


@pytest.mark.ci
async def test_a_slow_query_is_executed_once(single):
    runs = []

    class Slow(Words):
        @query
        def report(self) -> int:
            runs.append(time.monotonic())
            while time.monotonic() < runs[-1] + 1.2:
                time.sleep(0.05)
            return len(runs)

    def ask():
        with sync.MachineClient(Slow, single.addresses, timeout_s=20) as client:
            return client.query(Slow.report)

    async with single.make("a", Slow()):
        assert (await asyncio.to_thread(ask), len(runs)) == (1, 1)


async def test_a_client_that_gives_up_opening_leaves_no_session(single, monkeypatch):
    is_opened, may_answer, open_session = asyncio.Event(), asyncio.Event(), sessions.open_session

    async def answer_late(*arguments):
        answer = await open_session(*arguments)
        is_opened.set()
        await may_answer.wait()
        return answer

    monkeypatch.setattr(sessions, "open_session", answer_late)
    async with single.make("a") as node, asyncio.timeout(TIMEOUT_S):
        opening = asyncio.create_task(node.client().__aenter__())
        await is_opened.wait()
        opening.cancel()
        may_answer.set()
        await asyncio.wait([opening])
        assert len(node._raft.machine) == 0


def test_a_process_that_has_inherited_connections_gets_no_client(monkeypatch):
    monkeypatch.setattr(forking, "connected", {-1})
    with pytest.raises(RefusedError, match="forked from process -1 after that had used a client"):
        sync.Client("127.0.0.1:1").open()
