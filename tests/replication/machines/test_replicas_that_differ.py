"""A replica that differs from a majority stops, other differences are logged, and equal replicas are left alone."""

import asyncio
import re
from contextlib import suppress
from typing import ClassVar

import grpc
import msgspec
import pytest
from backend_nodes import TIMEOUT_S, of_exchange, reads
from exchange_tools import instrument_batch
from library_nodes import Cluster, stop_without_snapshot
from tests.integration.conftest import run_process
from tests.replication.conftest import on_each_backend

from async_waiting import until
from matchengine import DivergedError, Machine, MachineClient, MatchEngineError, RejectedError
from matchengine.replication.contracts.levels import MAJORITY_STATE
from matchengine.replication.host import clock_watch, measurements, replica_check
from matchengine.replication.raft.proposals import ChangeKind
from matchengine.replication.sessions import open_envelope
from matchengine.v1.cluster_pb2 import StatusRequest
from matchengine.v1.cluster_pb2_grpc import ClusterStub
from matchengine.venue.client.exchange import BUY, SELL, ExchangeClient

pytestmark = pytest.mark.ci


class Receipt(msgspec.Struct):
    number: int


class Till(Machine[str, Receipt]):
    """``skew`` stands for whatever differs between nodes: it gets into the state, a response, or a rejection."""

    skew: ClassVar[int] = 0

    kept: int = 0
    text: str = ""

    def execute(self, command: str) -> Receipt:
        if command == "reject":
            raise RejectedError(f"wording {self.skew}")
        self.text = command
        if command == "keep":
            self.kept += self.skew
        return Receipt(self.skew if command == "tell" else 0)


class Skewed(Till):
    skew = 1


class MoreSkewed(Till):
    skew = 2


class LongReceipt(Receipt):
    note: str = ""


class NextTill(Machine[str, LongReceipt]):
    """Its state and its results have a new field."""

    kept: int = 0
    text: str = ""
    spare: int = 0

    def execute(self, command: str) -> LongReceipt:
        self.text = command
        return LongReceipt(0)


@pytest.fixture(autouse=True)
def _frequent_comparisons(monkeypatch):
    monkeypatch.setattr(replica_check, "_PERIOD_S", 0.05)
    monkeypatch.setattr(clock_watch, "_INTERVAL_S", 0.1)


@pytest.fixture
async def found(tmp_path, engine, request):
    """Founds a cluster with a node for each machine; the node d is spare."""
    if engine == "hashicorp":
        request.getfixturevalue("go_programs")
    async with Cluster(tmp_path, "abcd") as cluster:

        async def found(*machines, **more):
            members = dict(list(cluster.members.items())[: len(machines)])
            for name, machine in zip(members, machines, strict=True):
                cluster.make(name, machine(), members=members, engine=engine, **more)
            await asyncio.gather(*(node.start() for node in cluster.nodes.values()))
            await cluster.leader()
            return cluster

        yield found


async def send(cluster, *commands):
    addresses = [node.config.address for node in cluster.nodes.values()]
    async with MachineClient(Till, addresses, timeout_s=TIMEOUT_S) as client:
        for command in commands:
            if command == "reject":
                with pytest.raises(RejectedError):
                    await client.apply(command)
            else:
                await client.apply(command)


async def at_leader(cluster, action):
    """Repeat ``action(leader)`` until it succeeds."""

    async def succeeds():
        await action(await cluster.leader())
        return True

    await until(succeeds, despite=(MatchEngineError,))


async def restart(cluster, name, machine):
    old = cluster.nodes[name]
    # As a node of 0.11.0 leaves its directory.  A recorded result would not have the next version's field.
    await stop_without_snapshot(old)
    (cluster.directory / name / "results").unlink()
    await cluster.make(name, machine(), engine=old.config.engine).start()


def differences(caplog):
    return sorted(text for text in caplog.messages if text.startswith("replicas differ"))


async def last_words(node):
    with pytest.raises(DivergedError) as stopped:
        await asyncio.wait_for(node.wait_stopped(), TIMEOUT_S)
    return str(stopped.value)


async def survive_comparison(nodes):
    """The nodes hash their states at one entry, after all commands so far, and compare them; none of them stops."""
    nodes = [getattr(node, "_raft", node) for node in nodes]
    wanted = await reads(nodes[0])

    def have_hashed():
        indexes = {node.group.replica_check.checksums["state"].at for node in nodes}
        return len(indexes) == 1 and min(indexes) >= wanted

    await until(lambda: have_hashed() or any(node.is_stopping for node in nodes))
    for node in nodes:
        await node.group.clock._compare(is_urgent=False)
    assert [node.config.id for node in nodes if node.is_stopping] == []


# --- with a majority -----------------------------------------------------------------------


@on_each_backend
async def test_a_leader_with_another_state_stops_for_good_and_is_replaced_as_its_error_says(found, engine):
    cluster = await found(Till, Till, Skewed)
    wrong = cluster.nodes["c"]
    while (leader := await cluster.leader()) is not wrong:
        with suppress(MatchEngineError):
            await leader.transfer_leadership("c")
        await asyncio.sleep(0.01)
    await send(cluster, "keep")
    error = await last_words(wrong)
    assert error.startswith(
        "this replica differs from a majority: node c and the voters a, b have different states at "
    )
    await send(cluster, "the others go on")

    with pytest.raises(DivergedError) as refused:
        await cluster.make("c", Till(), engine=engine).start()
    assert str(refused.value) == f"{cluster.directory / 'c' / 'diverged'}: {error}"

    del cluster.nodes["c"]
    removal = re.search("`matchengine (.*?)`", error)[1].split()
    done = await asyncio.to_thread(run_process, *removal, "--addresses", ",".join(cluster.addresses[:2]))
    assert done.code == 0, done.out + done.err
    await cluster.start("d", machine=Till, engine=engine)
    await at_leader(cluster, lambda leader: leader.add_voter("d", cluster.members["d"]))
    await send(cluster, "keep")
    await survive_comparison(cluster.nodes.values())
    assert (await cluster.nodes["d"].status()).configuration.voters() == ("a", "b", "d")
    assert [(node.machine.kept, node.machine.text) for node in cluster.nodes.values()] == [(0, "keep")] * 3


@on_each_backend
async def test_another_state_is_found_in_a_cluster_that_is_never_idle(found, monkeypatch):
    async def never(_check):
        pass

    monkeypatch.setattr(replica_check.ReplicaCheck, "_hash_if_small", never)
    cluster = await found(Till, Till, Skewed)
    wrong = cluster.nodes["c"]
    await until(lambda: wrong._raft.is_stopping or send(cluster, "keep", "keep", "keep"))
    assert "node c and the voters a, b have different states" in await last_words(wrong)


async def test_a_state_with_many_values_is_not_hashed_between_entries(found, monkeypatch):
    monkeypatch.setattr(replica_check, "_PERIOD_S", 1000.0)
    monkeypatch.setattr(replica_check, "_MAX_VALUES_UNDER_LOAD", 0)
    cluster = await found(Till, Till, Till)
    await send(cluster, "keep")
    check = cluster.nodes["c"]._raft.group.replica_check
    check._rests_until_s = 0
    check.executed(1000, 0)
    assert check._begun.empty()


async def test_one_wrong_response_is_found_minutes_later_in_a_state_that_is_not_hashed(found, monkeypatch):
    monkeypatch.setattr(replica_check, "_MAX_STATE_BYTES", -1)
    monkeypatch.setattr(measurements, "_MINUTE_NS", 1)  # each entry has a minute of its own
    with monkeypatch.context() as patch:
        patch.setattr(replica_check, "outvoted", lambda *_: None)
        cluster = await found(Till, Till, Skewed)
        await send(cluster, "tell", "one", "two", "three")
        await reads(cluster.nodes["c"])
    assert "node c and the voters a, b gave different answers" in await last_words(cluster.nodes["c"])


async def test_a_state_that_has_grown_large_before_its_first_snapshot_is_not_hashed(found, monkeypatch):
    monkeypatch.setattr(replica_check, "expected_pause_s", lambda *_: 10.0)
    cluster = await found(Till, Till, Till)
    await send(cluster, "keep")
    check = cluster.nodes["c"]._raft.group.replica_check
    await check._hash_if_small()
    assert check.checksums["state"].at == 0


async def test_a_large_state_is_compared_when_an_operator_has_asked_for_its_hash(found, monkeypatch):
    monkeypatch.setattr(replica_check, "_MAX_STATE_BYTES", 1000)
    cluster = await found(Till, Till, Skewed)
    await send(cluster, "x" * 2000)
    for node in cluster.nodes.values():
        await reads(node)
        await node.snapshot()
    await send(cluster, "keep")
    wrong = cluster.nodes["c"]
    changed_at = await reads(wrong)
    check = wrong._raft.group.replica_check
    await check._hash_if_small()
    assert check.checksums["state"].at < changed_at

    async def ask_for_hashes():
        for node in cluster.nodes.values():
            async with grpc.aio.insecure_channel(node.config.address) as channel:
                await ClusterStub(channel).Status(StatusRequest(state_hash=True))

    await until(lambda: wrong._raft.is_stopping or ask_for_hashes(), pause_s=0.2, despite=(grpc.RpcError,))
    assert "have different states" in await last_words(wrong)


async def test_results_of_entries_from_below_level_7_do_not_count(found, earlier_release):
    with earlier_release(MAJORITY_STATE - 1) as settings:
        cluster = await found(Till, Till, Skewed, **settings)
        await send(cluster, "reject")
    await at_leader(cluster, lambda leader: leader.upgrade())
    await send(cluster, "anything")
    await survive_comparison(cluster.nodes.values())


@on_each_backend
async def test_a_node_of_an_exchange_stops_if_its_books_differ_and_not_for_a_restored_snapshot(nodes):
    a = await nodes.led(trailing_entries=0, **of_exchange())
    async with ExchangeClient(a.config.address, timeout_s=TIMEOUT_S) as client:
        await client.add_instrument("ACME", "1", "1")
        await client.new_order("ACME", BUY, "5", "10", cl_ord_id=1)
        await a.snapshot()
        b = await nodes.join(a, "b", ChangeKind.ADD_NONVOTER, **of_exchange())
        await client.new_order("ACME", SELL, "2", "10", cl_ord_id=2)
    await survive_comparison([a, b])

    engine = b.machine.inner.engine
    engine.execute(instrument_batch(b"OWN"), engine.time)
    await a.propose_envelope(open_envelope("an entry, after which the states are hashed again"))
    assert "node b and the voters a have different states" in await last_words(b)
    assert not a.is_stopping


# --- without a majority --------------------------------------------------------------------


@pytest.mark.parametrize("machines", [(Till, Skewed), (Till, Skewed, MoreSkewed)], ids=["two nodes", "three states"])
async def test_without_a_majority_all_nodes_serve_and_log_each_difference_once(found, caplog, machines):
    cluster = await found(*machines)
    await send(cluster, "equal")
    await survive_comparison(cluster.nodes.values())
    assert differences(caplog) == []
    for _ in range(2):
        await send(cluster, "keep")
        await survive_comparison(cluster.nodes.values())
    pairs = [f"nodes {one} and {other} " for one in cluster.nodes for other in cluster.nodes if one != other]
    await until(lambda: len(differences(caplog)) >= len(pairs))
    for pair, text in zip(pairs, differences(caplog), strict=True):
        assert text.startswith(f"replicas differ: {pair}have different states at entry ")
        assert "not deterministic" in text and "cluster status" in text


# --- rightful differences ------------------------------------------------------------------


async def test_no_node_stops_in_a_rolling_upgrade_that_adds_fields(found, caplog):
    cluster = await found(Till, Till, Till)
    for name in "abc":
        await send(cluster, f"before {name}")
        if name != "b":  # it starts from its log, and the others from a snapshot in the middle of a minute
            await reads(cluster.nodes[name])
            await cluster.nodes[name].snapshot()
        await restart(cluster, name, NextTill)
        await send(cluster, f"after {name}")
        await survive_comparison(cluster.nodes.values())
    assert differences(caplog)


async def test_neither_the_wording_of_a_rejection_nor_a_part_of_a_minute_is_a_difference(found, caplog):
    cluster = await found(Till, Till, Skewed)
    await send(cluster, "one", "reject")
    await survive_comparison(cluster.nodes.values())
    await cluster.nodes["c"].snapshot()
    await restart(cluster, "c", Till)
    await send(cluster, "two")
    await survive_comparison(cluster.nodes.values())
    assert differences(caplog) == []
