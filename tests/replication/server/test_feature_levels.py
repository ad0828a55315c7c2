"""Feature levels at the services: what a node announces, how levels are raised, who joins, and what is refused."""

import asyncio
import contextlib

import grpc
import msgspec
import pytest

from async_waiting import until
from matchengine.errors import NotLeaderError, RefusedError
from matchengine.replication.contracts.backend import Outcome
from matchengine.replication.contracts.levels import NEWEST_LIBRARY_LEVEL, Levels, min_levels, newest_levels
from matchengine.replication.host import feature_levels
from matchengine.replication.raft.proposals import ChangeKind, ChangeMembership
from matchengine.replication.raft.types import Entry, Server, Suffrage
from matchengine.replication.server.checks import require_level
from matchengine.replication.sessions import (
    ENVELOPE,
    EnvelopeKind,
    SessionMachine,
    open_envelope,
    raise_levels_envelope,
)
from matchengine.v1 import cluster_pb2
from matchengine.v1.cluster_pb2_grpc import ClusterServicer, ClusterStub, add_ClusterServicer_to_server
from matchengine.venue.exchange_machine import ExchangeStateMachine

#: The program of these tests has a machine level of its own, which is not in force yet.
ACTIVE = Levels(NEWEST_LIBRARY_LEVEL, 0)
NEWEST = Levels(NEWEST_LIBRARY_LEVEL, 1)
PRECONDITION = grpc.StatusCode.FAILED_PRECONDITION


@pytest.fixture
def node(node):
    node.machine.inner.newest_level = NEWEST.machine
    node.machine.newest_levels = NEWEST
    return node


class Member(ClusterServicer):
    """Announces ``newest``; None is what a node without sessions says."""

    def __init__(self, node_id, newest, hold=None):
        self.status = cluster_pb2.StatusResponse(id=node_id, held_levels=hold and wire(hold))
        if newest is not None:
            self.status.newest_levels.CopyFrom(wire(newest))
        self.asked = asyncio.Event()
        self.gate = asyncio.Event()
        self.gate.set()

    async def Status(self, request, context):
        self.asked.set()
        await self.gate.wait()
        return self.status


@contextlib.asynccontextmanager
async def member(servicer=None):
    """The address of ``servicer``, or of a node that has no Cluster service."""
    server = grpc.aio.server()
    if servicer is not None:
        add_ClusterServicer_to_server(servicer, server)
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    yield f"127.0.0.1:{port}"
    await server.stop(None)


def wire(levels):
    return cluster_pb2.FeatureLevels(library=levels.library, machine=levels.machine)


def with_members(node, **addresses):
    more = (Server(server_id, address, Suffrage.NONVOTER) for server_id, address in addresses.items())
    node.engine.servers = (Server("node1", "127.0.0.1:7001"), *more)


async def upgraded(channel, levels=None, *, dry_run=False):
    asked = None if levels is None else wire(levels)
    return await ClusterStub(channel).Upgrade(cluster_pb2.UpgradeRequest(levels=asked, dry_run=dry_run))


async def test_status_tells_both_levels(node, serving):
    async with serving(node) as channel:
        status = await ClusterStub(channel).Status(cluster_pb2.StatusRequest())
        assert (status.active_levels, status.newest_levels) == (wire(ACTIVE), wire(NEWEST))
        assert not status.HasField("held_levels")


async def test_a_machine_without_sessions_announces_none_and_has_none_to_raise(node, serving, failing):
    node.machine = node.machine.inner
    async with serving(node) as channel:
        status = await ClusterStub(channel).Status(cluster_pb2.StatusRequest())
        assert not status.HasField("active_levels")
        assert not status.HasField("newest_levels")
        text, _ = await failing(upgraded(channel), PRECONDITION)
        assert "Counter has no client sessions" in text


async def test_the_level_rises_to_what_every_member_can_execute(node, serving):
    other = Member("node2", Levels(NEWEST.library, 3))
    async with member(other) as second, serving(node) as channel:
        with_members(node, node2=second)
        done = await upgraded(channel, dry_run=True)
        assert (done.before, done.after, done.index) == (wire(ACTIVE), wire(NEWEST), 0)
        assert node.engine.proposed == []
        done = await upgraded(channel)
        assert (done.before, done.after, done.index) == (wire(ACTIVE), wire(NEWEST), node.engine.index)
        assert [(m.id, m.address, m.newest) for m in done.members] == [
            ("node1", "127.0.0.1:7001", wire(NEWEST)),
            ("node2", second, wire(Levels(NEWEST.library, 3))),
        ]
        assert node.machine.levels == NEWEST
        other.status.newest_levels.machine = NEWEST.machine
        again = await upgraded(channel)
        assert (again.before, again.after, again.index) == (wire(NEWEST), wire(NEWEST), 0)
        assert len(node.engine.proposed) == 1


@pytest.mark.parametrize(
    ("servicer", "words"),
    [
        (lambda: Member("node2", ACTIVE), f"executes up to {ACTIVE}"),
        (lambda: Member("node2", None), "executes up to 0.0"),
        (lambda: None, "executes up to 0.0"),
        (lambda: Member("node9", NEWEST), "did not answer; node node9 is there"),
    ],
    ids=["too old", "without sessions", "HashiCorp's", "another node"],
)
async def test_a_member_in_the_way_is_named(node, serving, failing, servicer, words):
    async with member(servicer()) as second, serving(node) as channel:
        with_members(node, node2=second)
        for asked in (None, NEWEST):
            text, _ = await failing(upgraded(channel, asked), PRECONDITION)
            assert (
                text == f"feature level {NEWEST} cannot be put in force, {ACTIVE} stays:\n  node2 at {second} {words}"
            )
    assert node.engine.proposed == []


async def test_a_silent_member_is_named_after_a_deadline(node, serving, failing, monkeypatch):
    monkeypatch.setattr(feature_levels, "ASK_S", 0.05)
    silent = Member("node2", NEWEST)
    silent.gate.clear()
    async with member(silent) as second, serving(node) as channel:
        with_members(node, node2=second)
        text, _ = await failing(upgraded(channel), PRECONDITION)
        assert text.endswith(f"\n  node2 at {second} did not answer")
        silent.gate.set()
    assert node.engine.proposed == []


async def test_members_that_change_meanwhile_are_asked_again(node, serving, failing):
    second = Member("node2", NEWEST)
    second.gate.clear()
    async with member(second) as address, serving(node) as channel:
        with_members(node, node2=address)
        upgrade = asyncio.ensure_future(upgraded(channel))
        await second.asked.wait()
        node.engine.configuration_index += 1
        second.gate.set()
        text, _ = await failing(upgrade, grpc.StatusCode.RESOURCE_EXHAUSTED)
        assert "the membership changed" in text
        assert node.engine.proposed == []
        await upgraded(channel)
    assert node.machine.levels == NEWEST


async def test_a_follower_sends_to_the_leader(node, serving, failing):
    node.lead(False, "node2", "127.0.0.1:7002")
    async with serving(node) as channel:
        _, metadata = await failing(upgraded(channel), grpc.StatusCode.UNAVAILABLE)
        assert metadata["matchengine-leader"] == "127.0.0.1:7002"


@pytest.mark.parametrize("field", ["library", "machine"])
async def test_a_level_out_of_bounds_is_refused_by_name(node, serving, failing, field):
    async with serving(node) as channel:
        request = cluster_pb2.UpgradeRequest(levels=cluster_pb2.FeatureLevels(**{field: 65_536}))
        text, _ = await failing(ClusterStub(channel).Upgrade(request), grpc.StatusCode.INVALID_ARGUMENT)
        assert text == f"levels.{field}: 65536 is above 65535"


# --- joining -------------------------------------------------------------------------------


async def vet_nothing(_server):
    pass


async def add(node, server_id, address, kind=ChangeKind.ADD_VOTER):
    """The change as the node makes it; returns what was begun."""
    begun = []

    def begin():
        future = asyncio.get_running_loop().create_future()
        future.set_result(type("Outcome", (), {"index": 7}))
        begun.append(server_id)
        return future

    change = ChangeMembership(kind, server_id, address)
    assert await node.feature_levels.change_membership(change, begin, vet_nothing) == 7
    return begun


@pytest.mark.parametrize("kind", [ChangeKind.ADD_VOTER, ChangeKind.ADD_NONVOTER])
async def test_a_node_that_is_too_old_is_not_added(node, kind):
    async with member(Member("node2", None)) as address:
        with pytest.raises(RefusedError) as refused:
            await add(node, "node2", address, kind)
    assert str(refused.value) == (
        f"node2 at {address} executes feature levels up to 0.0, and the cluster's is {ACTIVE}; "
        "start it with a newer version"
    )


async def test_who_does_not_answer_or_is_another_or_is_new_enough_is_added_as_ever(node):
    assert await add(node, "node2", "127.0.0.1:1") == ["node2"]
    async with member(Member("node9", None)) as address:
        assert await add(node, "node2", address) == ["node2"]
    async with member(Member("node2", ACTIVE)) as address:
        assert await add(node, "node2", address) == ["node2"]


async def test_nobody_is_asked_where_anybody_may_join(node):
    old = Member("node2", None)
    async with member(old) as address:
        await add(node, "node2", address, ChangeKind.REMOVE_SERVER)
        node.lead(False)
        await add(node, "node2", address)
    assert not old.asked.is_set()


async def test_changes_begin_in_the_order_of_their_calls_and_not_while_levels_are_raised(node, serving):
    second = Member("node2", NEWEST)
    second.gate.clear()
    async with member(second) as address, serving(node) as channel:
        with_members(node, node2=address)
        upgrade = asyncio.ensure_future(upgraded(channel))
        await second.asked.wait()
        old = Member("node3", ACTIVE)
        async with member(old) as other:
            adding = asyncio.ensure_future(add(node, "node3", other))
            removing = asyncio.ensure_future(add(node, "node4", "", ChangeKind.REMOVE_SERVER))
            second.gate.set()
            await upgrade
            with pytest.raises(RefusedError, match=f"up to {ACTIVE}, and the cluster's is {NEWEST}"):
                await adding
            await removing


async def test_levels_rise_only_when_a_node_that_is_being_added_can_be_asked(node):
    """Also if the operator who adds it gives up."""
    with_members(node)
    change = ChangeMembership(ChangeKind.ADD_VOTER, "node2", "127.0.0.1:1")
    has_begun, appended = asyncio.Event(), asyncio.get_running_loop().create_future()

    def begin():
        has_begun.set()
        return appended

    adding = asyncio.ensure_future(node.feature_levels.change_membership(change, begin, vet_nothing))
    await has_begun.wait()
    upgrade = asyncio.ensure_future(node.feature_levels.upgrade(None))
    adding.cancel()
    for _ in range(20):
        await asyncio.sleep(0)
    assert not adding.done() and not upgrade.done()
    appended.set_result(Outcome(7))
    assert (await upgrade).after == NEWEST


# --- the edge ------------------------------------------------------------------------------


async def test_what_the_level_does_not_have_is_refused_by_name(node):
    node.machine.levels = Levels(ACTIVE.library, 2)
    await require_level(node, "good-till-date orders", machine=2)
    with pytest.raises(RefusedError) as refused:
        await require_level(node, "good-till-date orders", machine=3)
    assert str(refused.value) == (
        f"good-till-date orders: this needs feature level 0.3, and the cluster is at {ACTIVE.library}.2; "
        "`matchengine cluster upgrade` raises it once every member runs a version that is new enough"
    )


async def test_a_follower_that_may_lag_leaves_the_answer_to_the_leader(node):
    node.lead(False)
    with pytest.raises(NotLeaderError, match=r"127\.0\.0\.1:7001"):
        await require_level(node, "a list of sessions", machine=1)


async def test_a_new_leader_applies_its_log_before_it_refuses(node, monkeypatch):
    async def read_index():
        node.machine.levels = NEWEST

    monkeypatch.setattr(node, "read_index", read_index)
    await require_level(node, "a list of sessions", machine=1)


async def test_without_sessions_there_are_no_levels(node):
    node.machine = node.machine.inner
    with pytest.raises(RefusedError, match="a list of sessions: this cluster has no feature levels"):
        await require_level(node, "a list of sessions", machine=1)


def holding(node, hold):
    node.config = msgspec.structs.replace(node.config, feature_level=hold)
    return feature_levels.FeatureLevels(node, lambda: False)


@pytest.mark.parametrize("hold", [Levels(99, 0), Levels(0, 2)], ids=str)
def test_a_node_holds_no_level_that_it_cannot_execute(node, hold):
    with pytest.raises(ValueError, match=f"feature_level: {hold} is above {NEWEST}"):
        holding(node, hold)


def test_a_node_without_sessions_has_no_level_to_hold(node):
    node.machine = node.machine.inner
    with pytest.raises(ValueError, match=r"feature_level: 0\.0 needs a machine with client sessions"):
        holding(node, Levels())


# --- by itself -----------------------------------------------------------------------------

MINIMUM = min_levels(ExchangeStateMachine())
NEWEST_OF_EXCHANGE = newest_levels(ExchangeStateMachine())


def elected_at(node, levels):
    """``node`` becomes the leader of an exchange that is at ``levels``."""
    node.lead(False)
    node.machine = SessionMachine(ExchangeStateMachine())
    node.machine.apply([Entry(1, 1, data=raise_levels_envelope(levels))])
    node.lead(True)


async def test_a_leader_raises_an_old_cluster_to_the_minimum_and_logs_what_users_notice(node, caplog):
    with caplog.at_level("INFO"):
        elected_at(node, Levels(7, 10))
        await node.feature_levels.wait_begun()
    assert node.machine.levels == MINIMUM
    assert f"feature level {MINIMUM} is in force since index {node.engine.index}; it was 7.10" in caplog.messages
    memory, cancellations = (record.getMessage() for record in caplog.records if record.levelname == "WARNING")
    assert "256 MiB" in memory
    assert "cancels the resting orders" in cancellations


async def test_no_command_passes_a_raise_to_the_minimum_that_has_failed(node):
    node.engine.fail_after = 0
    elected_at(node, Levels(7, 10))
    await node.feature_levels.wait_begun()
    assert node.machine.levels == Levels(7, 10)
    node.engine.fail_after = None
    await node.propose_envelope(open_envelope("", 7))
    kinds = [ENVELOPE.unpack_from(data)[1] for data in node.engine.proposed]
    assert kinds == [EnvelopeKind.RAISE_LEVELS, EnvelopeKind.RAISE_LEVELS, EnvelopeKind.OPEN]
    assert node.machine.levels == MINIMUM


async def test_a_leader_at_the_minimum_writes_no_first_entry(node):
    elected_at(node, MINIMUM)
    assert node.engine.proposed == []


@pytest.mark.parametrize(
    "obstacle",
    [
        Member("node2", MINIMUM).status,
        Member("node2", NEWEST_OF_EXCHANGE, hold=MINIMUM).status,
        Member("node9", NEWEST_OF_EXCHANGE).status,
    ],
    ids=["the previous release", "a hold", "another node"],
)
async def test_the_level_rises_by_itself_as_soon_as_no_member_is_in_the_way(node, monkeypatch, obstacle):
    monkeypatch.setattr(feature_levels, "POLL_S", 0.001)
    elected_at(node, MINIMUM)
    other = Member("node2", NEWEST_OF_EXCHANGE)
    willing, other.status = other.status, obstacle
    async with member(other) as address:
        with_members(node, node2=address)
        node.run_until_stopped(node.feature_levels.keep_raising())
        for _ in range(3):
            other.asked.clear()
            await other.asked.wait()
        assert (node.machine.levels, node.feature_levels.is_behind) == (MINIMUM, True)
        other.status = willing
        await until(lambda: node.machine.levels == NEWEST_OF_EXCHANGE)
        node.stop_companions()
    assert not node.feature_levels.is_behind


@pytest.mark.parametrize("hold", [MINIMUM, Levels()], ids=str)
async def test_a_hold_is_announced_until_the_command_overrides_it(node, hold):
    elected_at(node, MINIMUM)
    with_members(node)
    levels = holding(node, hold)
    assert (levels.hold, levels.is_behind) == (hold, True)
    assert (await levels.upgrade(None)).after == NEWEST_OF_EXCHANGE
    assert (levels.hold, levels.is_behind) == (None, False)


def test_the_level_of_a_users_machine_is_neither_behind_nor_held(node):
    levels = holding(node, ACTIVE)
    assert (levels.hold, levels.is_behind) == (None, False)
