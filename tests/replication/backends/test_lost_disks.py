"""Real nodes on either backend lose their directories, or start from old copies: no acknowledged entry is lost."""

import asyncio
import json
import logging
import shutil
from unittest.mock import AsyncMock

import grpc
import pytest
from backend_nodes import TIMING, Journal
from tests.replication.conftest import on_each_backend

from async_waiting import until
from matchengine.cli.cluster_advice import troubles_of
from matchengine.cluster.processes import free_addresses
from matchengine.errors import DivergedError, MatchEngineError, RefusedError
from matchengine.replication.client.admin import Admin
from matchengine.replication.client.admin.probing import probe_cluster
from matchengine.replication.client.nodes.channel_pool import Channels
from matchengine.replication.host import majority_check, recalling
from matchengine.replication.host.peer_reports import ask_report
from matchengine.replication.raft.proposals import ChangeKind, ChangeMembership
from matchengine.replication.raft.settings import Timing
from matchengine.replication.raft.types import NO_DEBT, Server
from matchengine.replication.replica import recall_loop
from matchengine.replication.sessions import SessionMachine
from matchengine.replication.transport.cluster_calls import for_cluster
from matchengine.v1.cluster_pb2 import StatusRequest
from matchengine.v1.cluster_pb2_grpc import ClusterStub

pytestmark = on_each_backend

QUICK = Timing("test", 10, 30, 300, 300, 300, 10)


class Trio:
    """The nodes a, b and c, which keep their addresses."""

    def __init__(self, nodes, **settings):
        self.nodes = nodes
        self.settings = {"timing": QUICK} | settings
        self.addresses = dict(zip("abc", free_addresses(3), strict=True))
        self.running = {}

    async def start(self, names, **more):
        for name in names:
            self.running[name] = await self.nodes.start(name, address=self.addresses[name], **self.settings | more)

    async def found(self, machine=Journal):
        """a bootstraps and adds the others, as in the session of raft-grpc-example."""
        await self.start("a", bootstrap=True, machine=machine())
        for name in "bc":
            await self.start(name, machine=machine())
            change = ChangeMembership(ChangeKind.ADD_VOTER, name, self.addresses[name])
            await self.at_leader(lambda node, change=change: node.change_membership(change))
        await self.settle()
        return self

    async def stop(self, names):
        await asyncio.gather(*(self.running.pop(name).stop() for name in names))

    async def wipe(self, name):
        if name in self.running:
            await self.stop(name)
        shutil.rmtree(self.nodes.directory / name)

    async def at_leader(self, call):
        async def attempt():
            return [await call(node) for node in list(self.running.values()) if node.is_leader]

        return (await until(attempt, despite=MatchEngineError))[0]

    async def write(self, *commands):
        for command in commands:
            await self.at_leader(lambda node, command=command: node.propose(command))

    async def settle(self):
        index = await self.at_leader(lambda node: node.barrier())
        for node in self.running.values():
            await node.wait_applied(index)
            await until(lambda node=node: node.group.backend.debt == NO_DEBT)

    async def compact(self):
        """Leave the leader with nothing but a snapshot for a node that is down."""
        await self.settle()
        # A leader keeps entries for a follower until that has been silent for an election timeout, which may widen.
        await asyncio.sleep(6 * self.settings["timing"].election_timeout_ms / 1000)
        for node in self.running.values():
            await node.snapshot()

    async def halts(self, name, words):
        node = self.running.pop(name)
        with pytest.raises(DivergedError, match=words):
            await asyncio.wait_for(node.wait_stopped(), 30)
        with pytest.raises(DivergedError, match=f"halted: .*{words}"):
            await self.start(name)

    def have(self, *commands):
        return all(set(commands) <= set(node.machine.commands) for node in self.running.values())

    def force_alone(self, name):
        peers = [{"id": name, "address": self.addresses[name]}]
        (self.nodes.directory / name / "peers.json").write_text(json.dumps(peers))

    async def troubles(self):
        channels = Channels()
        try:
            return troubles_of(await probe_cluster(Admin(channels), [*self.addresses.values()], 0, with_hashes=False))
        finally:
            await channels.close()


@pytest.mark.ci
@pytest.mark.parametrize("has_members", [False, True])
async def test_a_wiped_node_beside_a_lagging_one_waits_and_says_for_whom(nodes, caplog, monkeypatch, has_members):
    monkeypatch.setattr(recall_loop, "STALL_S", 1)
    trio = await Trio(nodes).found()
    await trio.stop("c")
    await trio.write(b"late")
    await trio.stop("ab")
    await trio.wipe("b")
    await trio.start("b", **({"members": trio.addresses} if has_members else {}))
    await trio.start("c")
    await until(lambda: "until more of these voters answer it: a. Start them" in caplog.text)
    assert not any(node.is_leader for node in trio.running.values())
    await until(lambda: has_trouble(trio, "b: started without data", "answer it: a; start them"))
    await trio.start("a")
    await trio.settle()
    assert trio.have(b"late")
    await trio.stop("a")
    await trio.write(b"with the vote of b")


@pytest.mark.ci
async def test_a_new_voter_that_cannot_call_back_is_refused_and_the_cluster_goes_on(nodes, monkeypatch):
    monkeypatch.setattr(majority_check, "WAIT_S", 2)
    announced, listen = free_addresses(2)
    first = await nodes.led(address=announced, listen=listen, timing=QUICK)
    second = await nodes.start("b", timing=QUICK)
    with pytest.raises(RefusedError, match=f"b at .* its calls to a at {announced} get no answer"):
        await first.change_membership(ChangeMembership(ChangeKind.ADD_VOTER, "b", second.config.address))
    assert [server.id for server in (await first.status()).configuration.servers] == ["a"]
    await first.propose(b"goes on")


async def test_a_new_voter_is_added_at_the_index_that_the_operator_has_named_or_not_at_all(nodes):
    first = await nodes.led()
    second = await nodes.start("b")
    index = await first.change_membership(ChangeMembership(ChangeKind.ADD_VOTER, "a", first.config.address))
    with pytest.raises(RefusedError):
        await first.change_membership(ChangeMembership(ChangeKind.ADD_VOTER, "b", second.config.address, index - 1))
    assert len((await first.status()).configuration.servers) == 1
    await first.change_membership(ChangeMembership(ChangeKind.ADD_VOTER, "b", second.config.address, index))
    assert (await first.status()).configuration.voters() == ("a", "b")


@pytest.mark.ci
async def test_no_voter_is_removed_if_the_rest_needs_one_that_does_not_know_its_debt(nodes, monkeypatch):
    trio = await Trio(nodes, timing=TIMING).found()
    leader = await trio.at_leader(lambda node: asyncio.sleep(0, node))
    wiped, other = (name for name in "abc" if name != leader.config.id)
    await trio.wipe(wiped)
    monkeypatch.setattr(recalling, "ask_report", AsyncMock(return_value=None))
    monkeypatch.setattr(majority_check, "WAIT_S", 2)
    await trio.start(wiped)
    with pytest.raises(RefusedError, match=rf"it needs 2 of 2 voters, and {wiped} at \S+ has no data"):
        await leader.change_membership(ChangeMembership(ChangeKind.REMOVE_SERVER, other))
    await trio.write(b"goes on")


@pytest.mark.ci
async def test_an_empty_node_at_a_reused_address_joins_its_own_cluster_although_the_old_one_leads(nodes):
    old = await Trio(nodes).found()
    await old.write(*[b"old"] * 20)
    await old.wipe("b")
    await old.write(b"old")
    second = await nodes.start("b2", address=old.addresses["b"])
    await until(lambda: second.group.recalling._loop._recall.strangers)
    first = await nodes.led("a2")
    await first.change_membership(ChangeMembership(ChangeKind.ADD_VOTER, "b2", second.config.address))
    await second.wait_applied((await first.propose(b"new")).index)
    assert (second.machine.commands, second.leader_id) == ([b"new"], "a2")

    # A node of its own cluster is heard at the address of the old leader.
    old_leader = await old.at_leader(lambda node: asyncio.sleep(0, node))
    await old.stop("ac")
    third = await nodes.join(first, "c2", address=old_leader.config.address)
    await until(lambda: third.is_leader or first.transfer_leadership("c2"), despite=MatchEngineError)
    await until(lambda: second.leader_id == "c2")


async def has_trouble(trio, *words):
    return any(all(each in line for each in words) for line in await trio.troubles())


@pytest.mark.ci
async def test_founding_and_adding_nodes_log_no_warning_but_that_a_node_is_new(nodes, caplog):
    await Trio(nodes, timing=Timing("test", 10, 50, 1500, 1500, 1500, 10)).found()
    warnings = [record.getMessage() for record in caplog.records if record.levelno >= logging.WARNING]
    assert [text for text in warnings if "belongs to no cluster yet" not in text] == []


@pytest.mark.ci
@pytest.mark.parametrize("machine", [Journal, lambda: SessionMachine(Journal())], ids=["plain", "with an identity"])
async def test_a_wiped_founder_stops_and_stays_stopped_and_its_remedy_works(nodes, machine):
    trio = await Trio(nodes).found(machine)
    await trio.stop("abc")
    await trio.wipe("a")
    await trio.start("a", bootstrap=True, machine=machine())
    await trio.settle()
    await trio.stop("a")
    await trio.start("a", machine=machine())  # without the flag, its history is still the wrong one
    for name in "bc":
        await trio.start(name, machine=machine())
    await trio.halts("a", "has founded a second cluster .* without bootstrap")
    await trio.wipe("a")
    await trio.start("a", machine=machine())
    await trio.settle()
    assert len((await trio.running["a"].status()).configuration.servers) == 3


@pytest.mark.ci
async def test_a_wiped_founder_stops_before_a_script_adds_its_old_members_again(nodes):
    trio = await Trio(nodes).found()
    await trio.stop("abc")
    await trio.wipe("a")
    await trio.start("a", bootstrap=True)
    await trio.settle()
    await trio.start("b", timing=Timing("test", 10, 50, 60_000, 60_000, 60_000, 10))  # it calls nobody
    with pytest.raises(MatchEngineError):
        await trio.running["a"].change_membership(ChangeMembership(ChangeKind.ADD_VOTER, "b", trio.addresses["b"]))
    await trio.halts("a", "has founded a second cluster")


async def test_a_wiped_founder_stops_also_if_its_old_member_starts_while_it_is_being_added(nodes):
    trio = Trio(nodes)
    await trio.start("ab", members={name: trio.addresses[name] for name in "ab"})
    await trio.settle()
    await trio.stop("ab")
    await trio.wipe("a")
    await trio.start("a", bootstrap=True)
    await trio.settle()
    change = ChangeMembership(ChangeKind.ADD_VOTER, "b", trio.addresses["b"])
    adding = asyncio.ensure_future(trio.running["a"].change_membership(change))
    await asyncio.sleep(0.1)  # the change finds nobody there, and waits
    await trio.start("b", timing=Timing("test", 10, 50, 60_000, 60_000, 60_000, 10))  # it calls nobody
    with pytest.raises(MatchEngineError):
        await adding
    await trio.halts("a", "has founded a second cluster")


@pytest.mark.ci
async def test_a_founder_with_its_data_and_its_flag_restarts_as_a_member(nodes):
    trio = await Trio(nodes).found()
    await trio.stop("a")
    # As if an older version had added the members.
    node_file = nodes.directory / "a" / "node.json"
    node_file.write_text(json.dumps(json.loads(node_file.read_text()) | {"lone_founder": True}))
    await trio.write(b"meanwhile")
    await trio.start("a", bootstrap=True)
    await trio.settle()
    assert trio.have(b"meanwhile")


@pytest.mark.ci
@pytest.mark.parametrize("is_compacted", [False, True], ids=["entries", "only a snapshot"])
async def test_an_old_copy_loses_nothing_in_silence(nodes, is_compacted):
    trio = await Trio(nodes, timing=TIMING, **({"trailing_entries": 0} if is_compacted else {})).found()
    await trio.stop("c")
    # While b runs, so that a keeps its term.  With a later one, a would lead again, and stop the others instead.
    shutil.copytree(nodes.directory / "b", nodes.directory / "copy", ignore=shutil.ignore_patterns("run", "*.tmp"))
    await trio.write(*(b"%d" % number for number in range(20)))
    await trio.settle()
    await trio.stop("ab")
    await trio.wipe("b")
    (nodes.directory / "copy").rename(nodes.directory / "b")
    await trio.start("bc")
    await trio.write(*[b"other"] * 40)
    if is_compacted:
        await trio.stop("bc")
        await trio.start("bc")
        await trio.compact()
    await trio.start("a")
    await trio.halts("a", "lacks entries that node a has applied.* peers.json")
    await trio.stop("bc")
    trio.force_alone("a")
    await trio.start("a")
    await trio.settle()
    assert trio.have(b"0", b"19")
    await trio.stop("a")
    await trio.start("a")


@pytest.mark.ci
async def test_an_old_copy_that_elects_a_second_leader_of_one_term_is_noticed(nodes):
    """Only the stamps tell these histories apart: Raft's consistency check passes."""
    trio = await Trio(nodes).found()
    await trio.stop("abc")
    shutil.copytree(nodes.directory / "b", nodes.directory / "copy", ignore=shutil.ignore_patterns("run"))

    async def write_with_leader_b(other):
        await trio.start(other, timing=Timing("test", 10, 30, 60_000, 60_000, 60_000, 10))  # it never stands
        await trio.start("b")
        await trio.write(*[other.encode()] * 5)
        await trio.settle()
        return trio.running["b"].term

    first_term = await write_with_leader_b("a")
    await trio.stop("a")
    await trio.wipe("b")
    (nodes.directory / "copy").rename(nodes.directory / "b")
    assert await write_with_leader_b("c") == first_term
    await trio.start("a")
    await trio.halts("a", "has had two leaders")


@pytest.mark.ci
async def test_a_follower_that_only_lags_takes_the_snapshot_of_a_later_term(nodes):
    trio = await Trio(nodes, trailing_entries=0).found()
    await trio.stop("c")
    await trio.write(b"one")
    await trio.stop("ab")
    await trio.start("ab")
    await trio.write(b"two")
    await trio.compact()
    await trio.start("c")
    await trio.settle()
    assert trio.have(b"one", b"two")
    assert trio.running["c"].machine.restores == 1


async def test_each_start_logs_the_absolute_path(nodes, caplog, monkeypatch):
    caplog.set_level(logging.INFO)
    monkeypatch.chdir(nodes.directory)
    absolute, nodes.directory = nodes.directory, type(nodes.directory)("data")
    await nodes.start(bootstrap=True)
    assert f"node a keeps its data in {absolute / 'data' / 'a'}" in caplog.text


async def test_a_node_reports_in_typed_fields_and_only_to_its_own_cluster(nodes):
    node = await nodes.start("a", bootstrap=True, machine=SessionMachine(Journal()))
    await until(lambda: node.cluster_id)
    await node.barrier()
    server = Server("a", node.config.address)
    async with grpc.aio.insecure_channel(server.address) as channel:
        status = await ClusterStub(channel).Status(StatusRequest(history=True))
        assert status.history.last_index == status.last_index
        report = await ask_report(for_cluster(channel, lambda: node.cluster_id), server)
        assert report.is_witness
        assert report.configuration.servers == (server,)
        assert await ask_report(for_cluster(channel, lambda: "0" * 16), server) is None
