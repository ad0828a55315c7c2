"""Any node serves any call: forwarded commands, the request ids of clients, and ``Node.watch``."""

import asyncio
from contextlib import aclosing

import grpc
import pytest
from library_nodes import TIMEOUT_S, Cluster, Words
from tests.replication.auth.conftest import authority_module, certificates  # noqa: F401 - fixtures

from async_waiting import until
from matchengine import (
    Machine,
    MachineClient,
    NotLeaderError,
    RejectedError,
    StoppedError,
    UnknownOutcomeError,
)
from matchengine.replication.admission.caller import CALLER
from matchengine.replication.server.machine import MachineService
from matchengine.service import InvalidArgumentError


class Visitors(Machine[None, list[str]]):
    names: list[str] = []

    def execute(self, _command):
        self.names.append(self.entry.client)
        return self.names


@pytest.fixture(autouse=True)
def patient_nodes(monkeypatch):
    monkeypatch.setattr("matchengine.replication.forwarding.TIMEOUT_S", TIMEOUT_S)
    monkeypatch.setattr("matchengine.replication.node.TIMEOUT_S", TIMEOUT_S)


async def leader_and_follower(cluster):
    leader = await cluster.leader()
    return leader, next(node for node in cluster.nodes.values() if node is not leader)


async def test_a_request_is_executed_once_through_every_node_and_client(tmp_path):
    async with Cluster(tmp_path, "ab") as cluster:
        for node in await cluster.start():
            assert await node.apply("a", request_id="x", forward=True) == 1
            assert await asyncio.to_thread(node.apply_blocking, "a", request_id="x", forward=True) == 1
            with pytest.raises(RejectedError, match="a word has letters"):
                await node.apply("", request_id="y", forward=True)
            with pytest.raises(InvalidArgumentError, match="'x'"):
                await node.apply("b", request_id="x", forward=True)
            async with node.client(timeout_s=TIMEOUT_S) as client:
                assert await client.apply("a", request_id="x") == 1
                with pytest.raises(InvalidArgumentError, match="is empty"):
                    await client.apply("a", request_id="")
        _, follower = await leader_and_follower(cluster)
        with pytest.raises(NotLeaderError):
            await follower.apply("a")
        assert await follower.apply("a", forward=True) == 2


async def test_ids_belong_to_the_caller_and_a_client_does_not_pass_for_a_node(tmp_path, certificates):  # noqa: F811
    async with Cluster(tmp_path, "ab", certificates / "ours") as cluster:
        nodes = await cluster.start(machine=Visitors)
        for node in nodes:
            async with node.client(timeout_s=TIMEOUT_S) as client:
                assert await client.apply(None, request_id="x") == ["node a"]
        async with MachineClient(
            Visitors, cluster.addresses, tls=certificates / "ours/tom", timeout_s=TIMEOUT_S
        ) as tom:
            assert await tom.apply(None, request_id="x") == ["node a", "trader tom"]

        async def as_guest(node):
            CALLER.set("guest gus")
            return await node.apply(None, request_id="x", forward=True)

        assert await asyncio.gather(*map(as_guest, nodes)) == [["node a", "trader tom", "node"]] * 2


@pytest.mark.parametrize("method", ["Forward", "Execute"])
@pytest.mark.ci
async def test_a_request_leaves_a_leader_that_never_answers(tmp_path, monkeypatch, method):
    serve = getattr(MachineService, method)
    executed = asyncio.Event()

    async def hang_once(*arguments):
        response = await serve(*arguments)
        if not executed.is_set():
            executed.set()
            await asyncio.Event().wait()
        return response

    monkeypatch.setattr(MachineService, method, hang_once)
    async with Cluster(tmp_path, "ab") as cluster:
        nodes = await cluster.start()
        async with nodes[0].client(timeout_s=TIMEOUT_S) as client:
            forwarded = (node.apply("a", request_id="x", forward=True) for node in nodes)
            calls = asyncio.gather(client.apply("a", request_id="x"), *forwarded)
            await until(executed.is_set)
            await (await cluster.leader()).transfer_leadership()
            assert await calls == [1, 1, 1]


@pytest.mark.ci
async def test_a_node_that_forwards_is_connected_to_the_next_leader_in_advance(tmp_path):
    async with Cluster(tmp_path, "abc") as cluster:
        nodes = await cluster.start()
        leader = await cluster.leader()
        follower, other = (node for node in nodes if node is not leader)
        await follower.apply("a", request_id="x", forward=True)
        channel = follower._forwarder._channels.get(other.config.address)
        await until(lambda: channel.get_state() is grpc.ChannelConnectivity.READY)


async def test_a_node_without_a_leader_gives_up(tmp_path, monkeypatch):
    monkeypatch.setattr("matchengine.replication.forwarding.TIMEOUT_S", 0)
    monkeypatch.setattr("matchengine.replication.node.TIMEOUT_S", 0)
    async with Cluster(tmp_path, "ab") as cluster:
        (node,) = await cluster.start("a")
        with pytest.raises(NotLeaderError):
            await node.apply("a", forward=True)
        with pytest.raises(NotLeaderError):
            await anext(node.watch(Words.copy))


async def test_a_watch_has_no_session_outlasts_the_leader_and_ends_with_its_node(tmp_path):
    async with Cluster(tmp_path, "abc") as cluster:
        await cluster.start()
        leader, follower = await leader_and_follower(cluster)
        async with aclosing(follower.watch(Words.copy)) as states:
            assert (await anext(states)).counts == {}
            assert len(follower._raft.machine) == 0
            await leader.stop()
            await follower.apply("a", request_id="x", forward=True)
            assert (await anext(states)).counts == {"a": 1}
            await follower.stop()
            with pytest.raises(StoppedError):
                await anext(states)
        assert follower._raft.admission.subscriptions.count == 0


async def test_an_id_waits_for_the_first_feature_level(tmp_path):
    async with Cluster(tmp_path, "a") as cluster:
        node = cluster.make("a")
        group = node._raft.group
        may_begin = asyncio.Event()

        begin = group.feature_levels.begin

        def begin_late(propose):
            waiting = asyncio.ensure_future(may_begin.wait())
            begin(lambda *arguments: waiting.add_done_callback(lambda _: propose(*arguments)))

        group.feature_levels.begin = begin_late
        await node.start()
        await cluster.leader()
        first = asyncio.create_task(node.apply("a", request_id="x"))
        await group.barrier()
        may_begin.set()
        assert await first == 1


async def test_closing_a_client_ends_its_request(tmp_path, monkeypatch):
    arrived = asyncio.Event()

    async def hang(*_arguments):
        arrived.set()
        await asyncio.Event().wait()

    monkeypatch.setattr(MachineService, "Execute", hang)
    async with Cluster(tmp_path, "a") as cluster:
        (node,) = await cluster.start()
        async with node.client(timeout_s=TIMEOUT_S) as client:
            request = asyncio.create_task(client.apply("a", request_id="x"))
            await until(arrived.is_set)
        with pytest.raises((StoppedError, UnknownOutcomeError)):
            await request
