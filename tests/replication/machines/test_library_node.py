"""A node as the library gives it: founding, members, the client beside it, and what a faulty machine does."""

import asyncio
import logging
import shutil

import pytest
from library_nodes import Words

from matchengine import (
    Levels,
    Machine,
    MachineError,
    Node,
    NodeConfig,
    NotLeaderError,
    RefusedError,
    RejectedError,
    StoppedError,
)
from matchengine.replication.contracts.levels import NEWEST_LIBRARY_LEVEL
from matchengine.replication.host import majority_check
from matchengine.replication.raft.types import HardState
from matchengine.replication.storage.storage import open_storage

A = "127.0.0.1:7001"
B = "127.0.0.1:7002"


@pytest.mark.ci
async def test_members_found_one_cluster_and_founding_again_changes_nothing(cluster):
    nodes = await cluster.start()
    async with nodes[0].client() as client:
        assert [await client.apply("x") for _ in range(3)] == [1, 2, 3]
    for node in nodes:
        await node.read_index()
        assert node.machine.counts == {"x": 3}
        status = await node.status()
        assert {server.id: server.address for server in status.configuration.servers} == cluster.members
    await (await cluster.leader()).remove("c")
    await cluster.stop()
    again = await cluster.start("a", "b")
    async with again[1].client() as client:
        assert await client.apply("x") == 4
    for node in again:
        await node.read_index()
        assert (await node.status()).configuration.voters() == ("a", "b")


@pytest.mark.ci
async def test_the_first_leader_of_several_founders_puts_the_levels_in_force(cluster):
    """Whichever it is, also after a restart; once there is a command, no founder does it any more."""

    def has_founded(node):
        return node._raft.group.backend.has_founded

    del cluster.members["c"]
    (alone,) = await cluster.start("a")
    assert (await alone.status()).last_index == 1
    await alone.stop()
    (again,) = await cluster.start("a")
    assert has_founded(again)
    (other,) = await cluster.start("b")
    leader = await cluster.leader()
    async with leader.client() as client:
        await client.apply("x")
    assert (await leader.upgrade(dry_run=True)).before == Levels(NEWEST_LIBRARY_LEVEL, 0)
    assert [has_founded(node) for node in (again, other)] == [False, False]


@pytest.mark.ci
async def test_a_founder_that_lost_its_directory_founds_nothing(cluster, caplog):
    """It could vote for the second time in a term, and acknowledged commands could be lost."""
    first, *_, lost = await cluster.start()
    async with first.client() as client:
        assert await client.apply("x") == 1
    await lost.stop()
    shutil.rmtree(cluster.directory / "c")
    (again,) = await cluster.start("c")
    assert "founds no cluster" in caplog.text
    await again._raft.wait_applied((await first.status()).last_index)
    assert again.machine.counts == {"x": 1}


async def test_a_founder_that_has_heard_of_a_leader_waits_for_its_log(cluster):
    """It was stopped before the log came, and starts again while no other node answers."""
    storage = open_storage(cluster.directory / "b", "b")
    storage.stable.save(HardState(5, "a"))
    storage.close()
    (late,) = await cluster.start("b")
    status = await late.status()
    assert (status.term, status.last_index) == (5, 0)


@pytest.mark.ci
async def test_new_nodes_that_name_a_member_of_a_cluster_found_no_second_one(cluster):
    (first,) = await cluster.start("a", bootstrap=True)
    async with first.client() as client:
        await client.apply("x")
    strangers = await cluster.start("b", "c")
    assert [(await node.status()).last_index for node in strangers] == [0, 0]


@pytest.mark.ci
async def test_a_program_that_is_too_old_is_refused_as_soon_as_the_founder_leads(cluster):
    """The entry that puts the founder's levels in force may not be applied yet."""

    class Newer(Words):
        newest_level = 1

    await cluster.start("a", machine=Newer, bootstrap=True)
    await cluster.start("b", machine=Words, feature_level=None)
    with pytest.raises(RefusedError, match="start it with a newer version"):
        await (await cluster.leader()).add_voter("b", cluster.members["b"])


@pytest.mark.parametrize("there", ["nothing", "another node"])
@pytest.mark.ci
async def test_a_single_node_adds_no_voter_that_does_not_run_and_stays_the_leader(cluster, monkeypatch, there):
    monkeypatch.setattr(majority_check, "WAIT_S", 0.2)
    await cluster.start("a", bootstrap=True)
    if there == "another node":
        await cluster.start("c", listen="")
    leader = await cluster.leader()
    with pytest.raises(RefusedError, match=r"without a leader: it needs 2 of 2 voters, and b at \S+ does not answer"):
        await leader.add_voter("b", cluster.members["c"])
    await leader.add_nonvoter("b", cluster.members["b"])
    assert (await leader.status()).configuration.voters() == ("a",)


@pytest.mark.ci
async def test_a_voter_may_start_late_while_the_others_are_a_majority(cluster, monkeypatch):
    await cluster.start("a", bootstrap=True)
    leader = await cluster.leader()
    adding = asyncio.create_task(leader.add_voter("b", cluster.members["b"]))
    await cluster.start("b", listen="")
    await adding
    await leader.add_voter("c", cluster.members["c"])
    with monkeypatch.context() as patch:
        patch.setattr(majority_check, "WAIT_S", 0.05)
        for change in (leader.remove, leader.demote):
            with pytest.raises(RefusedError, match=r"it needs 2 of 2 voters, and c at \S+ does not answer"):
                await change("b")
    await leader.remove("c")
    assert (await leader.status()).configuration.voters() == ("a", "b")


@pytest.mark.ci
async def test_members_are_added_demoted_and_removed_and_leadership_moves(cluster):
    (first,) = await cluster.start("a", bootstrap=True)
    await cluster.start("b", "c", listen="")
    await cluster.leader()
    await first.add_voter("b", cluster.members["b"])
    await first.add_nonvoter("c", cluster.members["c"])
    assert (await first.status()).configuration.voters() == ("a", "b")
    await first.transfer_leadership("b")
    second = await cluster.leader()
    assert second is cluster.nodes["b"]
    with pytest.raises(NotLeaderError):
        await first.remove("c")
    await second.demote("a")
    await second.remove("c")
    servers = (await second.status()).configuration.servers
    assert [(server.id, server.suffrage.name) for server in servers] == [("a", "NONVOTER"), ("b", "VOTER")]


async def test_the_machine_is_the_one_that_was_passed_in(single):
    machine = Words()
    async with single.make("a", machine) as node:
        assert node.machine is machine
        async with node.client() as client:
            assert await client.apply("x") == 1
            with pytest.raises(RejectedError, match="a word has letters"):
                await client.apply("")
        assert (await node.examine(lambda: None))[1] is None
        assert (await node.examine(lambda: machine.counts))[1] == {"x": 1}
    with pytest.raises(StoppedError, match="starts only once"):
        await node.start()
    async with single.make("a") as again:
        await single.leader()
        await again.read_index()
        assert again.machine.counts == {"x": 1}


async def test_a_node_that_was_not_started_says_so(single):
    node = single.make("a")
    assert (node.is_leader, node.leader_id, node.leader_address) == (False, "", "")
    starting = asyncio.create_task(node.start())
    for ask in (node.status, node.snapshot):
        with pytest.raises(StoppedError, match="has not been started"):
            await ask()
        await asyncio.sleep(0)  # the start begins, and has no backend yet
    await starting
    assert (await node.status()).id == "a"
    await node.stop()


# --- machines that fail --------------------------------------------------------------------


async def fails_at(node, command):
    """Send the command and wait for the end of the node."""
    async with node, node.client() as client:
        asyncio.create_task(client.apply(command)).add_done_callback(lambda sent: sent.cancelled() or sent.exception())
        await node.wait_stopped()


class Silent(Words):
    """Forgets its answers."""

    def apply(self, entries):
        super().apply(entries)


@pytest.mark.ci
async def test_a_machine_that_fails_stops_the_node_with_its_name_and_goes_on_once_it_is_mended(single, caplog):
    caplog.set_level(logging.CRITICAL)
    with pytest.raises(MachineError, match=r"Silent\.apply returned None.*\(entry \d+\)"):
        await fails_at(single.make("a", Silent()), "x")
    with pytest.raises(MachineError, match=r"Silent\.apply returned None"):
        async with single.make("a", Silent()) as node:
            await node.wait_stopped()
    async with single.make("a") as node, node.client() as client:
        assert await client.apply("x") == 2


class Failing(Machine[int, int]):
    def execute(self, number: int) -> int:
        return 1 // number


async def test_the_log_has_the_line_of_the_machine_that_failed(single, caplog):
    with pytest.raises(MachineError, match=r"Failing\.apply raised ZeroDivisionError"):
        await fails_at(single.make("a", Failing()), 0)
    assert "return 1 // number" in caplog.text


@pytest.mark.parametrize("machine", [object(), Words])
def test_what_is_no_machine_gets_no_node(tmp_path, machine):
    with pytest.raises(TypeError, match="machine: "):
        Node(NodeConfig("a", A, tmp_path), machine)


def test_order_entry_is_for_nodes_of_an_exchange(tmp_path):
    with pytest.raises(ValueError, match=r"order_entry: '127.0.0.1:7' is for nodes of an exchange .* Words use gRPC"):
        Node(NodeConfig("a", A, tmp_path, order_entry="127.0.0.1:7"), Words())


# --- settings ------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("settings", "words"),
    [
        ({"members": {"a": A}, "bootstrap": True}, "members: given together with bootstrap"),
        ({"members": {"b": B}}, "members: .* does not have this node, 'a' at"),
        ({"members": {"a": B}}, "members: .* does not have this node"),
        ({"members": {"a": A, "b": A}}, "two nodes at one address"),
        ({"members": {"a": A, "": B}}, "members: '' is empty"),
        ({"members": {"a": A, "b": "somewhere"}}, "members: 'somewhere' is not of the form"),
        ({"data_dir": 5}, "data_dir: 5 is not the path of a directory"),
        ({"data_dir": ""}, "data_dir: '' is not"),
    ],
)
def test_settings_that_cannot_work_are_refused_by_name(settings, words):
    with pytest.raises(ValueError, match=words):
        NodeConfig(**{"id": "a", "address": A, "data_dir": "x", **settings})


def test_a_node_reaches_itself_where_it_listens():
    assert NodeConfig("a", "node-a:7001", "x", listen="0.0.0.0:7009", insecure=True).local_address == "127.0.0.1:7009"
    assert NodeConfig("a", A, "x").local_address == A
