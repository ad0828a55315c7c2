"""A read at the program's own node waits for the next leader."""

import asyncio
from types import SimpleNamespace
from unittest.mock import AsyncMock, patch

import pytest
from library_nodes import TIMEOUT_S, Words

from async_waiting import until
from matchengine import BusyError, NotLeaderError, RefusedError, StoppedError, UnknownOutcomeError
from matchengine.replication import node as node_module
from matchengine.replication.server.own_reads import RETRY_S, read_index
from shifted_loop import on_shifted_loop


def node_that_reads(outcomes):
    return SimpleNamespace(read_index=AsyncMock(side_effect=outcomes), is_stopping=False)


async def begun(node, timeout_s):
    reading = asyncio.create_task(read_index(node, timeout_s))
    await asyncio.sleep(0)
    return reading


@on_shifted_loop
async def test_a_read_outlasts_every_error_of_a_change_of_the_leader():
    errors = [NotLeaderError(), BusyError("a transfer runs"), UnknownOutcomeError("the lead was lost")]
    reading = await begun(node_that_reads([*errors, 7]), 10)
    for _ in errors:
        await asyncio.get_running_loop().passes(2 * RETRY_S)
    assert reading.result() == 7


async def test_another_error_is_final():
    with pytest.raises(RefusedError):
        await read_index(node_that_reads([RefusedError("no"), 7]), 10)


@on_shifted_loop
async def test_the_timeout_begins_with_the_first_failure():
    loop = asyncio.get_running_loop()

    async def fail_after_a_pause():
        if node.read_index.call_count == 1:
            await loop.takes(60)
        raise NotLeaderError

    node = node_that_reads(fail_after_a_pause)
    reading = await begun(node, 10)
    await loop.passes(60)
    await loop.passes(9)
    assert not reading.done()
    await loop.passes(1)
    assert isinstance(reading.exception(), NotLeaderError)


READS = {
    "read_index": lambda node: node.read_index(),
    "query": lambda node: node.query(Words.copy),
    "query_blocking": lambda node: asyncio.to_thread(node.query_blocking, Words.copy),
}
each_read = pytest.mark.parametrize("read", READS.values(), ids=READS)


@pytest.fixture
async def leaderless(cluster, monkeypatch):
    """One running voter of three."""
    monkeypatch.setattr(node_module, "TIMEOUT_S", TIMEOUT_S)
    [node] = await cluster.start("a")
    return node


async def waiting(node, read):
    """The task of a read whose first attempt has failed."""
    with patch.object(node._raft, "read_index", wraps=node._raft.read_index) as attempts:
        reading = asyncio.create_task(read(node))
        await until(lambda: attempts.called)
    return reading


@each_read
async def test_a_read_waits_for_a_leader(cluster, leaderless, read):
    reading = await waiting(leaderless, read)
    await cluster.start("b", "c")
    await reading
    assert leaderless._raft.applied


@each_read
async def test_a_waiting_read_ends_with_its_node(leaderless, read):
    reading = await waiting(leaderless, read)
    await leaderless.stop()
    with pytest.raises(StoppedError):
        await reading


@each_read
async def test_a_read_gives_up_without_a_leader(leaderless, read, monkeypatch):
    monkeypatch.setattr(node_module, "TIMEOUT_S", 0)
    with pytest.raises(NotLeaderError, match="no leader is known"):
        await read(leaderless)
