"""Asking the leader for a read index while leaders change."""

import asyncio
from typing import Any

import grpc
import pytest

from matchengine.errors import NotLeaderError
from matchengine.replication.host.peer_calls import LeaderReader
from matchengine.v1.cluster_pb2 import ReadIndexRequest, ReadIndexResponse
from matchengine.v1.cluster_pb2_grpc import PeerServicer, add_PeerServicer_to_server


class Leader(PeerServicer):
    """Answers with ``index`` once ``gate`` is open."""

    def __init__(self, index: int) -> None:
        self.index = index
        self.asked = asyncio.Event()
        self.gate = asyncio.Event()
        self.server = grpc.aio.server()
        self.questions = 0
        add_PeerServicer_to_server(self, self.server)
        self.address = f"127.0.0.1:{self.server.add_insecure_port('127.0.0.1:0')}"

    async def ReadIndex(self, _request: ReadIndexRequest, _context: Any) -> ReadIndexResponse:
        self.asked.set()
        self.questions += 1
        await self.gate.wait()
        return ReadIndexResponse(index=self.index)


async def test_a_read_that_waits_for_a_former_leader_fails_and_the_next_one_works():
    old, new = Leader(1), Leader(2)
    for leader in (old, new):
        await leader.server.start()
    reader = LeaderReader(30, grpc.aio.insecure_channel)
    waiting = asyncio.ensure_future(reader.read_index(old.address))
    await old.asked.wait()
    new.gate.set()
    assert await asyncio.gather(*(reader.read_index(new.address) for _ in range(3))) == [2, 2, 2]
    with pytest.raises(NotLeaderError):
        await waiting
    await reader.close()
    for leader in (old, new):
        await leader.server.stop(0)


@pytest.mark.parametrize("successor", ["", "127.0.0.1:1"])
async def test_a_read_waits_for_a_slow_leader_only_while_that_node_leads(successor):
    leader = Leader(1)
    await leader.server.start()
    reader = LeaderReader(3600, grpc.aio.insecure_channel)
    waiting = asyncio.ensure_future(reader.read_index(leader.address))
    await leader.asked.wait()
    reader.follow(leader.address)
    leader.gate.set()
    assert await waiting == 1
    leader.gate.clear()
    leader.asked.clear()
    waiting = asyncio.ensure_future(reader.read_index(leader.address))
    await leader.asked.wait()
    queued = asyncio.ensure_future(reader.read_index(leader.address))
    await asyncio.sleep(0)
    reader.follow(successor)
    for read in (waiting, queued):
        with pytest.raises(NotLeaderError):
            await read
    assert leader.questions == 2  # none for the queued read
    await reader.close()
    await leader.server.stop(0)


async def test_many_reads_cost_the_leader_few_calls_and_end_with_the_reader():
    leader = Leader(1)
    await leader.server.start()
    reader = LeaderReader(30, grpc.aio.insecure_channel)
    leader.gate.set()
    assert await asyncio.gather(*(reader.read_index(leader.address) for _ in range(700))) == [1] * 700
    assert leader.questions == 1
    leader.gate.clear()
    leader.asked.clear()
    waiting = asyncio.gather(*(reader.read_index(leader.address) for _ in range(3)), return_exceptions=True)
    await leader.asked.wait()
    await reader.close()
    assert [type(error) for error in await waiting] == [NotLeaderError] * 3
    await leader.server.stop(0)


async def test_a_reader_that_is_cancelled_is_cancelled():
    leader = Leader(1)
    await leader.server.start()
    reader = LeaderReader(30, grpc.aio.insecure_channel)
    waiting = asyncio.ensure_future(reader.read_index(leader.address))
    await leader.asked.wait()
    waiting.cancel()
    await asyncio.wait([waiting])
    assert waiting.cancelled()
    await reader.close()
    await leader.server.stop(0)


async def test_questions_that_time_out_together_double_the_timeout_once(monkeypatch):
    reader = LeaderReader(30, lambda _address: None)
    timeouts_s = asyncio.Queue()
    has_timed_out = asyncio.Event()

    async def ask(_channel, timeout_s):
        timeouts_s.put_nowait(timeout_s)
        await has_timed_out.wait()
        raise grpc.aio.AioRpcError(grpc.StatusCode.DEADLINE_EXCEEDED, grpc.aio.Metadata(), grpc.aio.Metadata())

    monkeypatch.setattr(reader, "_ask", ask)
    reads = []
    for _ in range(3):
        reads.append(asyncio.ensure_future(reader.read_index("leader:1")))
        assert await timeouts_s.get() == 30
    has_timed_out.set()
    await asyncio.gather(*reads, return_exceptions=True)
    with pytest.raises(NotLeaderError, match="has not confirmed the read in 60 s"):
        await reader.read_index("leader:1")
