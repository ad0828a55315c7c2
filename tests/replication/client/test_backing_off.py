"""A node that is slow or silent gets fewer probes and questions about its members."""

import asyncio
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import grpc
import pytest

from matchengine.replication.client.nodes.channel_pool import Channels, ClusterIdentity
from matchengine.replication.client.nodes.known_nodes import KnownNodes
from matchengine.replication.transport.connection_check import ConnectionCheck
from matchengine.v1.cluster_pb2 import StatusResponse


@pytest.fixture
def pauses(monkeypatch):
    """Pauses take no time, and are noted."""
    noted, sleep = [], asyncio.sleep

    async def note(pause_s):
        noted.append(pause_s)
        await sleep(0)

    monkeypatch.setattr(asyncio, "sleep", note)
    monkeypatch.setattr("random.uniform", lambda *_: 1)
    return noted


async def test_the_pause_between_probes_grows_until_one_is_answered_promptly(pauses, monkeypatch):
    loop, skipped = asyncio.get_running_loop(), SimpleNamespace(seconds=0)
    clock = loop.time
    monkeypatch.setattr(loop, "time", lambda: clock() + skipped.seconds)
    check = ConnectionCheck("a", Mock(get_state=lambda: grpc.ChannelConnectivity.READY), pytest.fail)
    for answer_s in (3, 3, 3, 3, 0):

        async def answer(answer_s=answer_s):
            skipped.seconds += answer_s
            return True

        monkeypatch.setattr(check, "_check", answer)
        check.doubt()
        await check._task
    assert pauses == [4, 8, 16, 16, 2]


async def test_the_pause_between_questions_about_members_grows_until_one_is_answered(pauses, monkeypatch):
    nodes = KnownNodes(["a"], Channels(cluster=ClusterIdentity(16 * "f")))
    monkeypatch.setattr(nodes, "members_at", AsyncMock(side_effect=[*6 * [()], ["a"], ()]))
    for _ in range(8):
        await nodes._ask_for_members("a")
    assert pauses == [1, 2, 4, 8, 16, 16, 1, 1]


async def test_a_status_with_the_members_saves_the_question(monkeypatch):
    nodes = KnownNodes(["a"], Channels(cluster=ClusterIdentity(16 * "f")))
    monkeypatch.setattr(nodes, "ask_for_members", pytest.fail)
    nodes.note_leaderless("a", StatusResponse(members=["a", "b"]))
    assert nodes.members() == ["a", "b"]
