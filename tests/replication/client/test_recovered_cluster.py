"""What open and new clients meet after a recovery from a lost majority, on real nodes."""

import json
import shutil
from unittest.mock import Mock

import pytest
from backend_nodes import ALONE, leads, of_exchange
from tests.replication.conftest import on_each_backend

from async_waiting import until
from matchengine import (
    BUY,
    ClusterIdentity,
    ExchangeClient,
    ExchangeReader,
    NoLeaderError,
    SessionRolledBackError,
    WrongClusterError,
)
from matchengine.errors import StorageError
from matchengine.replication.client.commands.command_queue import ending_of, rolled_back
from matchengine.replication.client.nodes import cluster_check
from matchengine.replication.client.nodes.channel_pool import Channels
from matchengine.replication.host import host
from matchengine.replication.raft.proposals import ChangeKind
from matchengine.replication.sessions import SessionStatus
from matchengine.replication.storage.data_dir import DataDir
from matchengine.v1.cluster_pb2 import StatusResponse


@pytest.fixture(autouse=True)
def no_farewell(monkeypatch):
    monkeypatch.setattr(host, "_FAREWELL_S", 0)


async def found(nodes):
    node = await nodes.led(**of_exchange())
    async with ExchangeClient(node.config.address) as client:
        await client.add_instrument("ACME", "1", "1")
    return node


async def start_again(nodes, node):
    again = await nodes.start(node.config.id, address=node.config.address, timing=ALONE, **of_exchange())
    await leads(again)
    return again


def force(node, *members):
    peers = [{"id": each.config.id, "address": each.config.address} for each in members or [node]]
    (node.config.data_dir / "peers.json").write_text(json.dumps(peers))


async def recover(nodes, node):
    await node.stop()
    force(node)
    return await start_again(nodes, node)


async def keep_copy(nodes, node):
    """The copy stands for the directory of a survivor that lags from now on."""
    await node.stop()
    shutil.copytree(node.config.data_dir, nodes.directory / "copy", ignore=shutil.ignore_patterns("run"))
    return await start_again(nodes, node)


async def recover_from_copy(nodes, node):
    await node.stop()
    shutil.rmtree(node.config.data_dir)
    (nodes.directory / "copy").rename(node.config.data_dir)
    return await recover(nodes, node)


async def buy(client, number):
    assert (await client.new_order("ACME", BUY, "1", str(number), cl_ord_id=number))[0].exec_type == "0"


@pytest.mark.ci
@on_each_backend
async def test_whoever_has_lost_nothing_goes_on(nodes):
    node = await found(nodes)
    old, at = node.cluster_id, node.config.address
    async with ExchangeClient(at) as client, ExchangeReader(at) as reader, ExchangeReader(at) as subscriber:
        await buy(client, 1)
        reports = subscriber.reports(after=0)
        await anext(reports)
        await reader.depth("ACME")
        session_id = client.session.session_id
        for number in (2, 3):
            node = await recover(nodes, node)
            await buy(client, number)
            assert len((await reader.depth("ACME")).bids) == number
            assert (await anext(reports)).cl_ord_id == number
        assert client.session.session_id == session_id
        assert reader.cluster.id == subscriber.cluster.id == node.cluster_id
        await reports.aclose()
    assert node.cluster_id != old
    async with ExchangeReader(at, cluster=ClusterIdentity(old)) as two_recoveries_late:
        assert len((await two_recoveries_late.depth("ACME")).bids) == 3


@pytest.mark.ci
@pytest.mark.parametrize("is_session_lost", [False, True], ids=["last order", "whole session"])
async def test_whoever_has_lost_an_order_is_told_once(nodes, is_session_lost):
    node = await found(nodes)
    async with ExchangeClient(node.config.address) as older:
        await buy(older, 1)
        node = await keep_copy(nodes, node)
        async with ExchangeClient(node.config.address) as newer:
            client = newer if is_session_lost else older
            await buy(client, 2)
            await recover_from_copy(nodes, node)
            with pytest.raises(SessionRolledBackError, match="a recovery from a lost majority has rolled"):
                await buy(client, 3)
            await buy(client, 3)
            if is_session_lost:
                await buy(older, 4)  # it has lost nothing


async def test_a_rollback_that_no_caller_has_waited_for_is_raised_by_the_next_call(nodes):
    node = await found(nodes)
    async with ExchangeClient(node.config.address) as client:
        await buy(client, 1)
        client.session.driver.end(rolled_back("as a keep-alive finds it,"))
        with pytest.raises(SessionRolledBackError):
            await buy(client, 2)
        await buy(client, 2)


async def test_a_forgotten_session_that_began_after_the_recovery_was_not_rolled_back(nodes):
    node = await recover(nodes, await found(nodes))
    async with ExchangeClient(node.config.address) as client:
        await buy(client, 1)
        client.session.driver.end(ending_of(SessionStatus.UNKNOWN_SESSION))
        await buy(client, 2)


@pytest.mark.ci
async def test_a_forgotten_peers_file_takes_no_client_from_the_cluster(nodes):
    first = await found(nodes)
    second = await nodes.join(first, "b", ChangeKind.ADD_NONVOTER, **of_exchange())
    await second.wait_applied(await first.barrier())
    addresses = [second.config.address, first.config.address]
    async with ExchangeClient(addresses) as client, ExchangeReader(addresses) as reader:
        await buy(client, 1)
        await reader.depth("ACME")
        stray = await recover(nodes, second)
        for number in range(2, 6):
            await buy(client, number)
            assert len((await reader.depth("ACME")).bids) == number
        assert reader.cluster.id == first.cluster_id != stray.cluster_id
    with pytest.raises(WrongClusterError):
        await ExchangeClient(addresses).open()


async def test_a_client_of_the_successor_never_goes_back_to_the_lost_nodes(nodes):
    node = await keep_copy(nodes, await found(nodes))
    at = node.config.address
    async with ExchangeReader(at, timeout_s=0.5) as reader:
        await reader.depth("ACME")
        successor = await recover(nodes, node)
        await until(lambda: reader.depth("ACME"), despite=NoLeaderError)
        await successor.stop()
        shutil.rmtree(node.config.data_dir)
        (nodes.directory / "copy").rename(node.config.data_dir)
        await start_again(nodes, node)
        with pytest.raises(NoLeaderError):
            await reader.depth("ACME")
        channels = Channels(cluster=reader.cluster)
        assert await cluster_check.replacement_of([at], channels) == ""
        await channels.close()
        assert reader.cluster.id == successor.cluster_id


@pytest.mark.ci
@on_each_backend
async def test_survivors_with_one_file_form_one_cluster_and_a_new_member_learns_its_past(nodes):
    first = await found(nodes)
    second = await nodes.join(first, "b", **of_exchange())
    await second.wait_applied(await first.barrier())
    old = first.cluster_id
    await nodes.stop()
    for node in (first, second):
        force(node, first, second)
    again = [
        await nodes.start(each.config.id, address=each.config.address, **of_exchange()) for each in (first, second)
    ]
    leader = await until(lambda: next((node for node in again if node.is_leader), None))
    third = await nodes.join(leader, "c", **of_exchange())
    await until(lambda: third.group.backend.data_dir.predecessors)
    assert {(node.cluster_id, node.group.predecessors) for node in (*again, third)} == {(leader.cluster_id, (old,))}


@pytest.mark.parametrize("step", ["keep_cluster_id", "keep_lone_founder"])
async def test_a_recovery_that_is_cut_off_ends_with_one_predecessor(nodes, monkeypatch, step):
    node = await found(nodes)
    old = node.cluster_id
    await until(lambda: node.group.backend.cluster_id)
    with monkeypatch.context() as patch:
        patch.setattr(DataDir, step, Mock(side_effect=OSError("the power is gone")))
        with pytest.raises(StorageError, match="the power is gone"):
            await recover(nodes, node)
    assert (await start_again(nodes, node)).group.predecessors == (old,)


@pytest.mark.parametrize(
    ("others", "successor"),
    [
        ([("new", ["old"])], "new"),
        ([("new", ["old"]), ("", []), ("stranger", [])], "new"),
        ([("new", ["old"]), ("old", [])], ""),
        ([("new", ["old"]), ("other", ["old"])], ""),
        ([("stranger", ["elsewhere"])], ""),
    ],
)
def test_a_client_follows_only_the_one_successor_of_a_cluster_that_is_gone(others, successor):
    statuses = [StatusResponse(cluster_id=own, predecessors=earlier) for own, earlier in others]
    assert cluster_check._successor_in(statuses, "old") == successor
