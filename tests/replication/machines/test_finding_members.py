"""A client finds the members from one address, waits as long as its caller allows, and leaves no session behind."""

import asyncio
import subprocess
import sys
import time
from unittest.mock import Mock

import pytest
from library_nodes import TIMEOUT_S, Cluster, Words

from async_waiting import until
from matchengine import Client, MachineClient, query, sync
from matchengine.cluster.processes import free_addresses
from matchengine.replication.client.nodes import channel_pool
from matchengine.replication.server import sessions
from matchengine.replication.transport import grpc_endpoints, renewed_channel


@pytest.mark.ci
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


@pytest.mark.ci
async def test_clients_that_open_together_connect_to_the_leader_only_and_leave_no_session(cluster, monkeypatch):
    (leader, _), connected, connect = await started(cluster), [], channel_pool.service_channel
    monkeypatch.setattr(channel_pool, "service_channel", lambda *to: connected.append(to[0]) or connect(*to))
    clients = [Client(cluster.addresses, timeout_s=TIMEOUT_S) for _ in range(50)]
    try:
        await asyncio.gather(*(client.open() for client in clients))
        assert len(connected) < 2 * len(clients)
        assert {client.channels.cluster.id for client in clients} == {leader._raft.cluster_id}
    finally:
        await asyncio.gather(*(client.close() for client in clients))
    await leader.read_index()
    assert len(leader._raft.machine) == 0


async def test_a_client_that_gives_up_does_not_end_the_call_that_another_shares(single):
    async with single.make("a") as node:
        first, second = channel_pool.Channels(), channel_pool.Channels()
        asking = [asyncio.create_task(each.try_status(node.config.address, TIMEOUT_S)) for each in (first, second)]
        await asyncio.sleep(0)
        asking[0].cancel()
        await first.close()
        assert (await asking[1]).id == "a"
        await second.close()


# --- addresses that lead elsewhere ---------------------------------------------------------


@pytest.fixture
def routes(monkeypatch):
    """Where the new connections of clients lead, by the address that they ask for.  Nodes still reach each other."""
    found, new_channel, service_channel = {}, grpc_endpoints._new_channel, channel_pool.service_channel

    def connect(address, *more):
        if address.endswith(".test:1"):
            return renewed_channel.RenewedChannel(
                lambda: new_channel(found[address], (), None, ""), name=Mock(target=address)
            )
        return service_channel(found.get(address, address), *more)

    monkeypatch.setattr(channel_pool, "service_channel", connect)
    return found


async def started(cluster):
    """The leader and the followers, when all of them know the cluster's identity and its leader."""
    nodes = await cluster.start()
    await until(lambda: all(node._raft.cluster_id and node.leader_address for node in nodes))
    leader = await cluster.leader()
    return leader, [node for node in nodes if node is not leader]


@pytest.mark.parametrize("at_advertised", ["nothing", "a stranger"])
@pytest.mark.ci
async def test_a_client_behind_nat_uses_only_the_addresses_that_reach_its_cluster(
    cluster, routes, tmp_path, at_advertised
):
    async with Cluster(tmp_path / "other", "x") as other:
        stranger, _ = await started(other)
        leader, followers = await started(cluster)
        nowhere, *public = free_addresses(4)
        routes |= dict.fromkeys(cluster.addresses, nowhere if at_advertised == "nothing" else stranger.config.address)
        routes |= {outer: node.config.address for outer, node in zip(public[1:], followers, strict=True)}
        # The leader's public address answers last, so the client tries its advertised one first.
        routes[public[0]] = nowhere
        client = Client(public, timeout_s=TIMEOUT_S)
        opening = asyncio.create_task(client.open())
        try:
            await until(lambda: leader.config.address in client.channels._channels)
            for _ in range(3):
                await client.channels.try_status(leader.config.address)
            routes[public[0]] = leader.config.address
            del client.channels._channels[public[0]]
            await opening
            assert await client.apply(b'"x"') == b"+1"
            await leader.stop()
            assert await client.apply(b'"x"') == b"+2"
            assert set(client.nodes.addresses) == set(public)
        finally:
            await client.close()
        assert (stranger.machine.counts, len(stranger._raft.machine)) == ({}, 0)


@pytest.mark.ci
async def test_a_stranger_that_takes_a_learned_address_gets_no_command_and_answers_no_query(cluster, routes, tmp_path):
    async with Cluster(tmp_path / "other", "x") as other:
        stranger, _ = await started(other)
        leader, (first, second) = await started(cluster)
        async with MachineClient(Words, leader.config.address, timeout_s=TIMEOUT_S) as client:
            await client.apply("x")
            routes[first.config.address] = stranger.config.address
            await leader.transfer_leadership(second.config.id)
            await leader.stop()
            assert (await client.query(Words.count, "x"), await client.apply("x")) == (1, 2)
        assert stranger.machine.counts == {}


@pytest.mark.ci
async def test_a_client_with_only_the_address_of_a_removed_node_finds_the_cluster(cluster):
    leader, (removed, _) = await started(cluster)
    async with MachineClient(Words, removed.config.address, timeout_s=20) as earlier:
        await earlier.apply("x")
        await leader.remove(removed.config.id)
        await until(lambda: not removed.leader_address)
        assert await earlier.query(Words.count, "x") == 1
    async with MachineClient(Words, removed.config.address, timeout_s=20) as later:
        assert (await later.apply("x"), await later.query(Words.count, "x")) == (2, 2)


@pytest.mark.ci
async def test_a_client_looks_a_name_up_again_when_another_member_answers_there(cluster, routes, monkeypatch):
    """A follower has the leader's former IP address, so the connection to it does not fail."""
    monkeypatch.setattr(renewed_channel, "_RENEW_S", 0.05)
    leader, (follower, _) = await started(cluster)
    routes |= dict.fromkeys(cluster.addresses, free_addresses(1)[0]) | {"leader.test:1": follower.config.address}
    client = Client("leader.test:1", timeout_s=20)
    client.channels.get("leader.test:1")
    routes["leader.test:1"] = leader.config.address
    async with client:
        assert await client.apply(b'"x"') == b"+1"


# --- forks ---------------------------------------------------------------------------------

FORKING = """
import os, sys
from matchengine import RefusedError, sync

def in_child(work):
    if not (child := os.fork()):
        try:
            print(work(), flush=True)
        except RefusedError as error:
            print(error, flush=True)
        os._exit(0)
    assert os.waitpid(child, 0)[1] == 0

def with_own_client():
    with sync.Client(sys.argv[1], timeout_s=60) as client:
        return client.apply(b'"x"')

in_child(with_own_client)
in_child(with_own_client)
with sync.Client(sys.argv[1], timeout_s=60) as inherited:
    in_child(lambda: inherited.apply(b'"x"'))
    in_child(with_own_client)
    print(inherited.apply(b'"x"'))
"""


@pytest.mark.ci
async def test_forked_workers_open_their_own_clients_unless_the_parent_has_an_open_one(single):
    async with single.make("a") as node:
        command = [sys.executable, "-c", FORKING, node.config.address]
        output = await asyncio.to_thread(subprocess.check_output, command, text=True, timeout=TIMEOUT_S)
    first, second, inherited, new, parent = output.splitlines()
    assert (first, second, parent) == ("b'+1'", "b'+2'", "b'+3'")
    assert "opened before this process was forked" in inherited
    assert "while that had a client" in new
