"""Voters take long snapshots one after the other, and never as the leader."""

import asyncio
import copy
import pickle
import random
import threading
from contextlib import asynccontextmanager
from dataclasses import dataclass
from types import SimpleNamespace
from unittest.mock import AsyncMock, patch

import pytest
from library_nodes import TIMEOUT_S, Words
from tests.replication.conftest import on_each_backend

from async_waiting import until
from matchengine import BusyError, Machine, MachineClient, NodeConfig, NotLeaderError, SnapshotPolicy
from matchengine.replication.client.nodes.known_nodes import KnownNodes
from matchengine.replication.host import snapshot_turns
from matchengine.replication.host.measurements import Measurements
from matchengine.replication.host.peer_calls import ask_snapshot_turn
from matchengine.replication.host.snapshot_pause import expected_pause_s
from matchengine.replication.machines.sizes import estimate_values
from matchengine.replication.raft.types import Configuration, Server
from matchengine.replication.replica.snapshot_policy import DEFAULT_POLICY, LONG_PAUSE_S
from matchengine.replication.server.cluster import PeerService
from matchengine.replication.sessions import SessionMachine
from matchengine.replication.transport.peer_links import PeerLinks
from matchengine.v1.cluster_pb2 import SnapshotTurnRequest, StatusResponse
from matchengine.v1.cluster_pb2_grpc import PeerServicer
from matchengine.venue.exchange_machine import RecordedExchange
from shifted_loop import on_shifted_loop

DUE = DEFAULT_POLICY.entries


@pytest.fixture(autouse=True)
def short_polls(monkeypatch):
    monkeypatch.setattr(snapshot_turns, "_POLL_S", 0.002)
    monkeypatch.setattr(snapshot_turns, "_REDIRECT_S", 0.002)


class Member:
    """A node without a log, whose snapshot lasts until ``may_end`` is set."""

    def __init__(self, name, world, **settings):
        self.config = NodeConfig(name, f"127.0.0.1:{ord(name)}", "unused", **settings)
        self.world = world
        self.applied = DUE
        self.snapshot_index = 0
        self.pause_s = TIMEOUT_S
        self.questions = 0
        self.is_silent = False
        self.is_behind = False
        self.stamp_ns = 1
        self.round_trips_s = {}
        self.read_s = 0
        self.may_end = asyncio.Event()
        self.turns = snapshot_turns.SnapshotTurns(self, lambda: self.pause_s, self.ask)

    @property
    def is_leader(self):
        return self.world.leader == self.config.id

    def now_ns(self):
        return self.stamp_ns

    async def ask(self, server, request, _timeout_s):
        self.questions += 1
        other = self.world.members[server.id]
        await self.world.travel()
        response = None if other.is_silent else await other.turns.answer(request)
        await self.world.travel()
        return response

    async def status(self):
        servers = tuple(Server(name, name) for name in self.world.members)
        return SimpleNamespace(configuration=Configuration(servers), snapshot_index=self.snapshot_index)

    async def read_index(self):
        # The loop's time is simulated wherever a read takes any.
        has_come = asyncio.Event()
        asyncio.get_running_loop().call_later(self.read_s, has_come.set)
        await has_come.wait()
        if self.is_behind:
            raise NotLeaderError

    async def transfer_leadership(self, target):
        if self.world.refusals:
            raise self.world.refusals.pop()
        self.world.leader = target

    async def snapshot(self):
        self.world.begun.append(self.config.id + (" as leader" if self.is_leader else ""))
        await self.may_end.wait()
        self.snapshot_index = self.applied

    def become_due(self):
        assert not self.turns.may_snapshot(DUE, 0)

    async def keeps_waiting(self):
        with patch.object(self.turns, "_is_next", wraps=self.turns._is_next) as polls:
            await until(lambda: polls.call_count > 4)

    async def is_idle(self):
        return not (await self.turns.answer(SnapshotTurnRequest())).due_index

    async def take_turn(self):
        self.may_end.set()
        self.become_due()
        await until(self.is_idle)


@asynccontextmanager
async def voters(names="abc", **settings):
    world = SimpleNamespace(leader="a", begun=[], refusals=[], travel=AsyncMock())
    world.members = {name: Member(name, world, **settings) for name in names}
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(each.turns.keep_taking()) for each in world.members.values()]
        yield world, *world.members.values()
        for task in tasks:
            task.cancel()


async def test_a_turn_lasts_until_the_voter_has_caught_up_and_the_earliest_voter_is_next():
    async with voters() as (world, a, b, c):
        a.applied += 1
        b.is_behind = True
        for each in (a, b, c):
            each.may_end.set()
            each.become_due()
        await c.keeps_waiting()
        assert world.begun == ["b"]
        b.is_behind = False
        await until(a.is_idle)
        assert world.begun == ["b", "c", "a"]


@pytest.mark.parametrize("delay", range(8))
async def test_two_voters_never_both_get_the_turn(delay):
    async with voters() as (world, _, b, c):
        c.become_due()
        for _ in range(delay):
            await asyncio.sleep(0)
        b.become_due()
        await until(lambda: world.begun)
        await (c if world.begun == ["b"] else b).keeps_waiting()
        assert len(world.begun) == 1


@on_shifted_loop
@pytest.mark.parametrize("seed", range(30))
async def test_voters_take_turns_on_a_network_that_delays_and_reorders(seed):
    loop = asyncio.get_running_loop()
    chance = random.Random(seed)
    async with voters("abcd") as (world, _, *followers):
        world.travel = lambda: loop.takes(chance.choice([0, 0.01, 0.05]))
        for each in followers:
            loop.call_later(chance.uniform(0, 0.1), each.become_due)
        for turn in (1, 2, 3):
            await loop.runs(loop.takes(0.8), step_s=0.01)
            assert len(world.begun) == turn
            world.members[world.begun[-1]].may_end.set()


async def test_a_voter_keeps_its_turn_while_its_snapshot_silences_it():
    async with voters() as (world, a, b, c):
        b.become_due()
        await until(lambda: world.begun)
        b.is_silent = True
        c.become_due()
        await c.keeps_waiting()
        assert a.turns.snapshotting_voter == b.config.address
        b.may_end.set()
        await until(lambda: world.begun == ["b", "c"])


@pytest.mark.parametrize(
    ("slow", "snapshotting", "waits"),
    [("b", "b", False), ("b", "c", True), ("b", "", True), ("alias", "b", False), ("alias", "", True)],
)
async def test_a_read_waits_for_a_long_query_but_not_for_a_snapshot(slow, snapshotting, waits):
    status = StatusResponse(members=["a", "b", "c"], snapshotting_voter=snapshotting)
    channels = AsyncMock(**{"is_occupied.return_value": True, "try_status.return_value": status})
    assert await KnownNodes(["a", slow], channels).is_occupied(slow) is waits


@pytest.mark.parametrize(
    ("fault", "successor"), [({}, "c"), ({"is_behind": True}, "b"), ({"is_silent": True}, "b"), ({"stamp_ns": 0}, "b")]
)
async def test_the_successor_is_the_healthy_voter_with_the_newest_snapshot(fault, successor):
    async with voters() as (world, a, _, c):
        world.refusals.append(BusyError("a change is pending"))
        vars(c).update(fault, snapshot_index=5)
        await a.take_turn()
        assert (world.leader, world.begun) == (successor, ["a"])


async def take_turn_in_shifted_time(member, on_time=lambda _now_s: None):
    loop = asyncio.get_running_loop()
    member.may_end.set()
    member.become_due()
    for tenth in range(1000):
        on_time(tenth / 10)
        await loop.passes(0.1)
        await loop.passes(0)
    assert not member.turns._due_index


@pytest.mark.parametrize(
    ("round_trips_s", "successor"),
    [
        ({"b": 0.001, "c": 0.15}, "b"),
        ({"b": 0.08, "c": 0.15}, "b"),
        ({"b": 0.15}, "b"),
        ({"b": 0.001, "c": 0.004}, "c"),
        ({"b": 0.15, "c": 0.151}, "c"),
    ],
)
async def test_a_newer_snapshot_counts_only_among_the_nearest_voters(round_trips_s, successor):
    async with voters() as (world, a, _, c):
        a.round_trips_s = round_trips_s
        c.snapshot_index = 5
        await a.take_turn()
        assert (world.leader, world.begun) == (successor, ["a"])


@on_shifted_loop
@pytest.mark.parametrize(
    ("fault", "lasts_s", "successor"), [("is_behind", 2, "b"), ("is_behind", 99, "c"), ("is_silent", 2, "c")]
)
async def test_a_distant_voter_leads_only_if_the_near_one_is_down_or_stays_behind(fault, lasts_s, successor):
    async with voters() as (world, a, b, _):
        a.pause_s = 1
        a.round_trips_s = {"b": 0.001, "c": 0.15}
        await take_turn_in_shifted_time(a, lambda now_s: setattr(b, fault, now_s < lasts_s))
        assert (world.leader, world.begun) == (successor, ["a"])


@on_shifted_loop
@pytest.mark.parametrize(
    ("round_trip_s", "read_s", "begun"), [(0.3, 0.9, "a"), (2, 6, "a"), (0.001, 0.9, "a as leader")]
)
async def test_a_distant_voter_may_take_longer_for_a_read_than_a_near_one(round_trip_s, read_s, begun):
    async with voters() as (world, a, b, c):
        a.pause_s = 1
        for each in (a, b, c):
            each.round_trips_s = dict.fromkeys(world.members.keys() - {each.config.id}, round_trip_s)
            each.read_s = read_s
        await take_turn_in_shifted_time(a)
        assert world.begun == [begun]


async def test_silent_voters_are_asked_once_and_prevent_no_snapshot():
    async with voters() as (world, a, b, c):
        b.is_silent = c.is_silent = True
        await a.take_turn()
        assert (world.begun, a.questions) == (["a as leader"], 2)


async def test_every_wait_has_a_bound(monkeypatch, caplog):
    monkeypatch.setattr(snapshot_turns, "_MIN_STEP_S", 0.005)
    monkeypatch.setattr(snapshot_turns, "LONG_PAUSE_S", 0)
    async with voters() as (world, a, b, c):
        b.become_due()
        await until(lambda: world.begun)
        a.pause_s = 0
        a.is_behind = b.is_behind = c.is_behind = True
        await a.take_turn()
        assert world.begun == ["b", "a as leader"]
        assert caplog.text.count("in vain") == 3


async def test_a_leader_that_got_a_snapshot_meanwhile_stays():
    async with voters() as (world, a, *_):
        a.snapshot_index = a.applied
        await a.take_turn()
        assert (world.leader, world.begun) == ("a", [])


@pytest.mark.parametrize(
    ("names", "settings", "since", "is_due"),
    [
        ("abc", {}, (31 * DUE, 127 * 2**20), False),
        ("abc", {}, (32 * DUE, 0), True),
        ("abc", {}, (1, 128 * 2**20), True),
        ("abc", {"snapshots": SnapshotPolicy()}, (DUE, 0), True),
        ("a", {}, (DUE, 0), True),
    ],
)
async def test_only_the_default_policy_of_a_cluster_is_stretched(names, settings, since, is_due):
    async with voters(names, **settings) as (_, a, *_):
        await a.take_turn()
        a.pause_s = 0
        assert a.turns.may_snapshot(*since) is is_due


@pytest.mark.parametrize("copied", [copy.deepcopy, lambda config: pickle.loads(pickle.dumps(config))])
def test_a_copied_configuration_knows_whether_its_policy_was_set(copied):
    place = ("a", "127.0.0.1:1", "unused")
    assert copied(NodeConfig(*place)).snapshots is DEFAULT_POLICY
    assert copied(NodeConfig(*place, snapshots=SnapshotPolicy())).snapshots is not DEFAULT_POLICY


# --- which snapshots are long --------------------------------------------------------------


@dataclass
class Shelf:
    rows: list[list[int]]


class Depot(Machine[int, None]):
    shelves: list[Shelf] = []

    def execute(self, command):
        pass


class OwnSnapshots(Words):
    def snapshot(self):
        return super().snapshot()


@pytest.mark.parametrize(
    ("make", "last_pause_s", "is_long"),
    [
        (lambda: Depot([Shelf([[0] * 100] * 100)] * 100), 0, True),
        (lambda: Depot([Shelf([[0] * 100] * 100)] * 2), 0, False),
        (lambda: Depot([Shelf([[0] * 100] * 100)] * 2), 1, True),
        (Depot, 1, False),
        (OwnSnapshots, 0, False),
        (OwnSnapshots, 1, True),
        (lambda: RecordedExchange(1, 2**20), 1, False),
    ],
)
def test_the_size_and_the_last_pause_predict_the_next(make, last_pause_s, is_long):
    measurements = Measurements()
    measurements.snapshot_pause_ns = last_pause_s * 10**9
    assert (expected_pause_s(SessionMachine(make()), measurements) >= LONG_PAUSE_S) is is_long


def test_an_estimate_finds_one_large_collection_beside_many_small_values():
    many = [[[0] * 20] * 20] * 20
    assert estimate_values([many, [[Shelf([[0] * 100_000])]]]) == pytest.approx(108_400, rel=0.01)


# --- real nodes ----------------------------------------------------------------------------


@on_each_backend
@pytest.mark.ci
async def test_the_cluster_serves_during_the_snapshot_of_each_node(cluster, settings):
    paused = []

    def pause():
        paused.append(threading.Event())
        paused[-1].wait(TIMEOUT_S)

    async def write_until_paused():
        written.append(await client.apply("word"))
        return paused

    written = []
    nodes = await cluster.start(members=cluster.members, snapshots=SnapshotPolicy(entries=30), **settings)
    for node in nodes:
        node._raft.group.first_contact.wait_for_confirmation = pause
        node._raft.group.snapshot_turns._expected_pause_s = lambda: TIMEOUT_S
    async with MachineClient(Words, cluster.addresses, timeout_s=TIMEOUT_S) as client:
        while not all([(await node.status()).snapshot_index for node in nodes]):
            await until(write_until_paused)
            written += [await client.apply("word") for _ in range(30)]
            assert len(paused) == 1
            paused.pop().set()
        for node in nodes:
            del node._raft.group.first_contact.wait_for_confirmation
        for each in paused:
            each.set()
    assert written == list(range(1, len(written) + 1))


async def test_an_older_or_stopped_voter_counts_as_silent(single, monkeypatch):
    monkeypatch.setattr(PeerService, "SnapshotTurn", PeerServicer.SnapshotTurn)  # UNIMPLEMENTED
    [node] = await single.start()
    server = Server("a", node.config.address)
    links = PeerLinks()
    assert await ask_snapshot_turn(links, server, SnapshotTurnRequest(), TIMEOUT_S) is None
    await node.stop()
    assert await ask_snapshot_turn(links, server, SnapshotTurnRequest(), TIMEOUT_S) is None
    await links.close()
