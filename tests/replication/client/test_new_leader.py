"""Whatever a client waits for, and however long nodes have stalled, it finds a new leader within two seconds."""

import asyncio
from contextlib import suppress
from unittest.mock import Mock

import grpc
import pytest

from matchengine.replication.client.commands.session import ClientSession
from matchengine.replication.client.nodes.channel_pool import Channels, ClusterIdentity
from matchengine.replication.client.nodes.connecting import no_leader
from matchengine.replication.client.nodes.grpc_calls import Calls, failure
from matchengine.replication.client.nodes.known_nodes import KnownNodes
from matchengine.replication.client.nodes.leader_search import LeaderSearch
from matchengine.v1.cluster_pb2 import StatusResponse
from shifted_loop import on_shifted_loop

pytestmark = on_shifted_loop

ADDRESSES = ("a", "b", "c", "d", "e")
TIMEOUT_S = 10
BOUND_S = 2
STEP_S = 0.05


class StallingNodes(Channels):
    """Five nodes, of which a leads at first.  Those that are ``stalled`` answer when they resume."""

    def __init__(self):
        super().__init__(cluster=ClusterIdentity("1" * 16))
        self.leader = "a"
        self.term = 1
        self.stalled = set()
        self.delay_s = 0

    def elect(self, address):
        self.leader = address
        self.term += 1

    async def try_status(self, address, timeout_s=1):
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                await asyncio.get_running_loop().takes(self.delay_s)
                while address in self.stalled:  # noqa: ASYNC110 - on the test's clock
                    await asyncio.sleep(STEP_S)
                role = "leader" if address == self.leader else "follower"
                return StatusResponse(role=role, term=self.term, leader_address=self.leader, cluster_id=self.cluster.id)
        return None

    def on_live_connection(self, _address):
        return asyncio.timeout(None)

    async def explain_silence(self, _address):
        await asyncio.get_running_loop().takes(TIMEOUT_S)


@pytest.fixture
def nodes():
    return StallingNodes()


@pytest.fixture
async def calls(nodes):
    calls = Calls(KnownNodes(ADDRESSES, nodes), TIMEOUT_S, lambda: ADDRESSES, pytest.fail)
    yield calls
    await calls.close()


async def passes(seconds):
    for _ in range(round(seconds / STEP_S)):
        await asyncio.get_running_loop().passes(STEP_S)


async def hear_from(calls, address):
    calls.ask_status(address, Mock())
    await passes(STEP_S)


def hanging_call(calls):
    """A call to a, whose result is the successor for which it is given up."""

    async def call():
        with pytest.raises(grpc.aio.AioRpcError) as raised:
            await calls.while_leading("a", asyncio.Future())
        return failure(raised.value).hint

    return asyncio.create_task(call())


@pytest.mark.parametrize("stall_s", [1, 7, 9.5, 25])
async def test_a_search_keeps_asking_followers_that_have_stalled(nodes, calls, stall_s):
    found = []
    nodes.stalled = set(ADDRESSES)
    LeaderSearch(ADDRESSES, calls).begin(found.append)
    await passes(stall_s)
    nodes.stalled = {"a"}
    await passes(0.2)
    nodes.elect("b")
    await passes(BOUND_S)
    assert found == ["b"]


@pytest.mark.parametrize("election_s", [0, 1.2, 2.3, 3.4, 11.5])
async def test_a_second_stalled_node_does_not_hide_the_successor(nodes, calls, election_s):
    await hear_from(calls, "a")
    nodes.stalled = {"a", "e"}
    call = hanging_call(calls)
    await passes(election_s)
    assert not call.done()
    nodes.elect("b")
    await passes(BOUND_S)
    assert call.result() == "b"


async def test_slow_nodes_get_the_time_to_name_the_successor(nodes, calls):
    await hear_from(calls, "a")
    nodes.delay_s = 1.5
    nodes.elect("b")
    call = hanging_call(calls)
    await passes(BOUND_S + nodes.delay_s)
    assert call.result() == "b"


async def test_a_deposed_leader_is_left_although_its_successor_answered_the_same_search(nodes, calls):
    await hear_from(calls, "a")
    nodes.elect("b")
    await hear_from(calls, "b")
    call = hanging_call(calls)
    await passes(BOUND_S)
    assert call.result() == "b"


async def test_a_question_to_a_stalled_leader_goes_to_its_successor(nodes):
    session = ClientSession(Mock(), KnownNodes(ADDRESSES, nodes), name="", window=1, new_stream=Mock())
    session.driver.leader = "a"
    nodes.stalled = {"a"}
    nodes.elect("b")
    asking = asyncio.create_task(session.ask_leader(lambda leader: nodes.try_status(leader, TIMEOUT_S)))
    await passes(BOUND_S)
    assert asking.result().role == "leader"


async def test_the_explanation_of_a_failed_search_ends_when_there_is_a_leader(nodes):
    nodes.stalled = {"a"}
    explaining = asyncio.create_task(no_leader(ADDRESSES, nodes, TIMEOUT_S))
    await passes(1.5)
    nodes.elect("b")
    await passes(BOUND_S / 2)
    assert str(explaining.result()).startswith("the leader at b answered only after the timeout")


async def test_a_leader_that_is_slow_but_answers_causes_no_further_questions():
    loop = asyncio.get_running_loop()
    channels = StallingNodes()
    channels.try_status = Mock(wraps=channels.try_status)
    calls = Calls(KnownNodes(ADDRESSES, channels), TIMEOUT_S, lambda: ADDRESSES, Mock())
    calls._terms["a"] = channels.term
    await loop.runs(calls.while_leading("a", loop.takes(3)))
    assert channels.try_status.called
    channels.try_status.reset_mock()
    await loop.runs(calls.while_leading("a", loop.takes(5)))
    assert not channels.try_status.called
    for _ in range(10):
        await calls.while_leading("a", asyncio.sleep(0))
    await loop.runs(calls.while_leading("a", loop.takes(BOUND_S)))
    assert channels.try_status.called
