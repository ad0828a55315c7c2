"""What the client's calls tell of a failure, and what is left behind when it closes: no task, timer or connection."""

import asyncio
from unittest.mock import Mock

import grpc
import pytest

from matchengine.errors import BusyError, NotLeaderError, StoppedError, UnknownOutcomeError
from matchengine.replication.client.nodes import channel_pool
from matchengine.replication.client.nodes.channel_pool import Channels
from matchengine.replication.client.nodes.connecting import connect
from matchengine.replication.client.nodes.grpc_calls import Calls, failure
from matchengine.replication.client.nodes.known_nodes import KnownNodes
from matchengine.replication.server.errors import failure_of

NOBODY = "127.0.0.1:1"


@pytest.mark.parametrize(
    ("error", "is_refusal"),
    [
        (NotLeaderError("b", "b:1"), True),
        (NotLeaderError(), True),
        (BusyError("too much"), True),
        (StoppedError("it stops"), True),
        (UnknownOutcomeError("leadership lost"), False),
    ],
)
def test_a_client_knows_whether_a_node_has_taken_its_command(error, is_refusal):
    told = failure_of(error)
    metadata = grpc.aio.Metadata(*told.metadata())
    found = failure(grpc.aio.AioRpcError(told.code, grpc.aio.Metadata(), metadata, told.text))
    assert (found.may_retry, found.hint, found.is_refusal) == (True, told.leader, is_refusal)


async def test_a_timer_that_has_struck_is_forgotten():
    calls, struck = Calls(KnownNodes((), Channels()), 1.0, tuple, pytest.fail), asyncio.Event()
    calls.later(0, struck.set)
    await struck.wait()
    assert not calls._timers


async def test_what_is_in_flight_ends_with_the_client():
    calls, struck = Calls(KnownNodes((), Channels()), 1.0, tuple, pytest.fail), asyncio.Event()
    calls.later(0, struck.set)
    waiting = calls.spawn(asyncio.Event().wait())
    await calls.close()
    assert waiting.cancelled()
    await asyncio.sleep(0)
    assert not struck.is_set()


async def test_channels_are_closed():
    channels = Channels()
    channel = channels.get(NOBODY)
    await channels.close()
    assert channel.get_state() is grpc.ChannelConnectivity.SHUTDOWN


async def test_reads_that_fail_together_share_one_check_of_tls(monkeypatch):
    monkeypatch.setattr(channel_pool, "explain_silence", check := Mock(return_value="no certificate"))
    channels = Channels()
    reasons = await asyncio.gather(*(channels.explain_silence(NOBODY) for _ in range(200)))
    assert (set(reasons), check.call_count) == ({"no certificate"}, 1)
    await channels.explain_silence(NOBODY)
    assert check.call_count == 2


async def test_once_one_node_answers_the_others_are_not_tried_any_more(memory_cluster):
    channels = Channels()
    async with memory_cluster(1) as cluster:
        served = cluster.nodes[0].address
        assert await connect([NOBODY, served], channels, 60) == served
        await asyncio.sleep(0)
        attempts = [task for task in asyncio.all_tasks() if "_reach" in repr(task)]
        assert [task for task in attempts if not task.cancelling()] == []
        await asyncio.gather(*attempts, return_exceptions=True)
    await channels.close()
