"""What every backend promises; each promise is shown on both."""

import asyncio
import json
import shutil
from pathlib import Path

import grpc
import pytest
from backend_nodes import STEADY, Journal, leads, reads, small
from tests.integration.conftest import run_process
from tests.replication.conftest import on_each_backend

from async_waiting import until
from command_line import run_here
from matchengine import FAST, NodeConfig
from matchengine.cluster.local import ClusterEngine, LocalCluster
from matchengine.cluster.processes import free_addresses
from matchengine.errors import (
    DataDirError,
    MachineError,
    NotLeaderError,
    RecoveryError,
    RefusedError,
    StoppedError,
    StorageError,
    UnknownOutcomeError,
)
from matchengine.replication.raft.proposals import ChangeKind, ChangeMembership
from matchengine.replication.raft.types import MAX_ENTRY_BYTES, Role, Suffrage
from matchengine.venue.client.exchange import BUY, SELL, ExchangeClient, ExchangeReader

pytestmark = on_each_backend


@pytest.fixture
def steady(nodes):
    """With a second voter, a pause of this process could cost the leader its lease."""
    nodes.timing = STEADY


async def test_commands_are_applied_in_order_and_answered(nodes, engine):
    node = await nodes.led()
    futures = [node.propose(b"%d" % number, b"x%d" % number) for number in range(300)]
    outcomes = await asyncio.gather(*futures)
    assert [outcome.result for outcome in outcomes] == [b"%d" % (number + 1) for number in range(300)]
    assert node.machine.commands == [b"%d" % number for number in range(300)]
    indexes = [outcome.index for outcome in outcomes]
    assert indexes == [index for index, _ in node.machine.entries] == sorted(set(indexes))
    assert [entry.extensions for entry in node.machine.seen] == [b"x%d" % number for number in range(300)]
    stamps = [entry.appended_at for entry in node.machine.seen]
    assert stamps[0] > 1_700_000_000_000_000_000
    assert (await node.status()).applied_index == indexes[-1]


async def test_a_barrier_is_behind_everything_that_was_proposed(nodes, engine):
    node = await nodes.led()
    futures = [node.propose(b"x") for _ in range(200)]
    index = await node.barrier()
    assert len(node.machine.commands) == 200
    assert index > (await futures[-1]).index
    assert (await node.status()).applied_index >= index


async def test_a_read_sees_what_was_acknowledged_before_it(nodes, engine):
    node = await nodes.led()
    for number in range(1, 6):
        acknowledged = await node.propose(b"x")
        indexes = await asyncio.gather(*(node.read_index() for _ in range(20)))
        assert min(indexes) >= acknowledged.index
        assert max(indexes) <= acknowledged.index + 1, "reads that begin together need at most one barrier"
        assert len(node.machine.commands) == number


@pytest.mark.ci
async def test_thousands_may_wait_and_ask_at_once(nodes, engine):
    node = await nodes.led()
    await node.propose(b"x")
    next_index = (await node.status()).applied_index + 1
    waits = [asyncio.ensure_future(node.wait_applied(next_index + number % 2)) for number in range(5000)]
    standings = await asyncio.gather(*(node.status() for _ in range(5000)))
    assert {standing.applied_index for standing in standings} == {next_index - 1}
    barriers = await asyncio.gather(node.barrier(), node.barrier())
    assert min(await asyncio.gather(*waits)) >= next_index
    assert barriers == [next_index, next_index + 1]


@pytest.mark.ci
async def test_a_follower_refuses_commands_names_the_leader_and_reads_linearizably(nodes, engine, steady):
    leader = await nodes.led("a")
    follower = await nodes.join(leader, "b")
    await until(lambda: follower.leader_id == "a")
    with pytest.raises(NotLeaderError) as caught:
        await follower.propose(b"x")
    assert (caught.value.leader_id, caught.value.leader_address) == ("a", leader.config.address)
    for call in (follower.barrier(), follower.confirm_read_index()):
        with pytest.raises(NotLeaderError):
            await call
    for number in range(1, 4):
        await leader.propose(b"x")
        await follower.read_index()
        assert len(follower.machine.commands) == number
    await leader.barrier()  # nothing that a state machine sees
    assert await follower.read_index() >= (await leader.status()).commit_index


async def test_what_is_too_large_is_refused(nodes, engine):
    node = await nodes.led()
    await node.propose(b"x" * MAX_ENTRY_BYTES)
    with pytest.raises(RefusedError, match="larger than the limit"):
        await node.propose(b"x" * MAX_ENTRY_BYTES, b"y")
    await node.propose(b"")
    assert node.machine.commands[1:] == [b""]


async def test_a_restart_goes_on_from_snapshot_and_log(nodes, engine):
    first = await nodes.led()
    for number in range(10):
        await first.propose(b"%d" % number)
    snapshot = await first.snapshot()
    assert (await first.status()).snapshot_index == snapshot
    for number in range(10, 15):
        last = await first.propose(b"%d" % number)
    entries = first.machine.entries
    await first.stop()
    second = await nodes.led(address=first.config.address)
    assert await second.wait_applied(last.index) >= last.index
    assert second.machine.entries == entries
    assert second.machine.restores == 1
    assert (await second.propose(b"more")).result == b"16"


async def test_a_restart_without_a_snapshot_applies_the_log_once(nodes, engine):
    first = await nodes.led()
    for number in range(7):
        last = await first.propose(b"%d" % number)
    await first.stop()
    second = await nodes.led(address=first.config.address)
    await second.wait_applied(last.index)
    assert second.machine.entries == first.machine.entries
    assert second.machine.restores == 0


async def test_snapshots_are_taken_by_policy_and_only_of_something_new(nodes, engine):
    node = await nodes.led(snapshots=small(50))
    for _ in range(120):
        await node.propose(b"x")

    async def taken():
        return (await node.status()).snapshot_index

    await until(taken)
    await node.propose(b"x")  # the policy's last snapshot may have been taken of all that came before
    await node.snapshot()
    with pytest.raises(RefusedError, match="nothing new"):
        await node.snapshot()
    await node.propose(b"x")
    await node.snapshot()


async def test_a_snapshot_that_cannot_be_restored_stops_the_node(nodes, engine):
    class Unreadable(Journal):
        def restore(self, chunks):
            raise ValueError("this snapshot means nothing to me")

    first = await nodes.led()
    await first.propose(b"x")
    await first.snapshot()
    await first.stop()
    second = nodes.make(machine=Unreadable(), address=first.config.address)
    with pytest.raises(Exception, match="means nothing"):
        await second.start()
        await second.wait_stopped()
    await second.stop()
    third = await nodes.led(address=first.config.address)  # the failed one let go of everything
    await third.barrier()
    assert third.machine.commands == [b"x"]


async def test_an_exception_of_the_state_machine_stops_the_node(nodes, engine):
    machine = Journal()
    machine.poison = b"poison"
    node = await nodes.led(machine=machine)
    await node.propose(b"x")
    with pytest.raises(UnknownOutcomeError):
        await node.propose(b"poison")
    with pytest.raises(MachineError, match=r"Journal\.apply raised ValueError: poison"):
        await node.wait_stopped()
    with pytest.raises(StoppedError):
        await node.propose(b"y")


async def test_members_come_are_promoted_demoted_and_go(nodes, engine, steady):
    leader = await nodes.led("a")
    other = await nodes.join(leader, "b", ChangeKind.ADD_NONVOTER)
    suffrage = (await leader.status()).configuration.get("b").suffrage
    assert suffrage is Suffrage.NONVOTER
    await leader.propose(b"x")
    await until(lambda: other.leader_id == "a")
    await other.read_index()
    assert other.machine.commands == [b"x"]
    index = await leader.change_membership(ChangeMembership(ChangeKind.ADD_VOTER, "b", other.config.address))
    status = await leader.status()
    assert status.configuration.is_voter("b")
    assert status.configuration_index in (0, index)  # HashiCorp Raft does not tell
    with pytest.raises(RefusedError, match="configuration changed"):
        await leader.change_membership(ChangeMembership(ChangeKind.REMOVE_SERVER, "b", "", index - 1))
    with pytest.raises(RefusedError):
        await leader.change_membership(ChangeMembership(ChangeKind.ADD_VOTER, "c", other.config.address))
    await leader.change_membership(ChangeMembership(ChangeKind.DEMOTE_VOTER, "b"))
    assert not (await leader.status()).configuration.is_voter("b")
    await leader.change_membership(ChangeMembership(ChangeKind.REMOVE_SERVER, "b"))
    assert (await leader.status()).configuration.get("b") is None


@pytest.mark.ci
async def test_leadership_is_handed_over(nodes, engine, steady):
    first = await nodes.led("a")
    second = await nodes.join(first, "b")
    told = []
    first.on_leadership(told.append)
    await first.propose(b"x")
    with pytest.raises(RefusedError):
        await first.transfer_leadership("nobody")
    await first.transfer_leadership("b")
    await leads(second)
    await until(lambda: told == [False])
    assert (await second.propose(b"y")).result == b"2"
    await until(lambda: first.leader_id == "b")
    assert (await second.status()).role is Role.LEADER


@pytest.mark.ci
async def test_a_leader_that_stops_hands_over_first(nodes, engine, steady):
    first = await nodes.led("a")
    second = await nodes.join(first, "b")
    third = await nodes.join(first, "c")
    await first.propose(b"x")
    await first.stop()
    leader = await until(lambda: next((node for node in (second, third) if node.is_leader), None))
    assert (await leader.propose(b"y")).result == b"2"


async def test_what_is_in_flight_when_the_node_stops_has_an_unknown_outcome(nodes, engine, steady):
    leader = await nodes.led("a")
    other = await nodes.join(leader, "b")
    await other.stop()
    futures = [leader.propose(b"x") for _ in range(5)]
    reads = asyncio.ensure_future(leader.confirm_read_index())
    futures.append(asyncio.ensure_future(leader.barrier()))
    change = ChangeMembership(ChangeKind.ADD_NONVOTER, "c", other.config.address.replace("127.0.0.1", "127.0.0.2"))
    futures.append(asyncio.ensure_future(leader.change_membership(change)))

    async def begun():
        return (await leader.status()).configuration.get("c") is not None

    await until(begun)  # a later leader may well commit it
    leader.group.backend.stop(StoppedError("stopped by the test"))
    found = await asyncio.gather(*futures, return_exceptions=True)
    assert {type(error) for error in found} <= {UnknownOutcomeError}
    with pytest.raises(StoppedError):
        await reads
    for call in (leader.barrier(), leader.change_membership(change)):
        with pytest.raises(StoppedError):
            await call


@pytest.mark.ci
async def test_a_leader_without_voters_neither_reads_nor_answers(nodes, engine, steady):
    leader = await nodes.led("a")
    voter = await nodes.join(leader, "b")
    witness = await nodes.join(leader, "c", ChangeKind.ADD_NONVOTER)
    await leader.propose(b"x")
    await until(lambda: witness.leader_id == "a")
    await voter.stop()  # and the non-voter goes on to answer
    begun = leader.propose(b"y")
    read = asyncio.ensure_future(leader.confirm_read_index())
    with pytest.raises(UnknownOutcomeError):
        await begun
    with pytest.raises((NotLeaderError, UnknownOutcomeError)):
        await read
    await until(lambda: not leader.is_leader)


async def test_a_stopped_node_says_how_it_stood(nodes, engine):
    node = await nodes.led()
    outcome = await node.propose(b"x")
    before = await node.status()
    assert (before.role, before.leader_id, before.is_shut_down) == (Role.LEADER, "a", False)
    assert before.first_index == 1
    assert before.last_index == before.commit_index == before.applied_index == outcome.index
    assert before.last_contact_ms == 0
    assert before.fsync_us > 0
    await node.shutdown(0.2)
    assert (await node.status()).is_shut_down
    async with grpc.aio.insecure_channel(node.config.address) as channel:
        await channel.channel_ready()
    await node.wait_stopped()


async def test_a_look_at_the_machine_belongs_to_an_index(nodes, engine):
    node = await nodes.led()
    outcome = await node.propose(b"x")
    assert await node.examine(lambda: len(node.machine.entries)) == (outcome.index, 1)
    assert await node.examine(lambda: None) == (outcome.index, None)
    index = await node.barrier()
    assert await node.examine(node.machine.state_hash) == (index, node.machine.state_hash())
    assert await node.examine(lambda: None) == (index, None)


@pytest.mark.ci
async def test_a_directory_of_the_other_backend_is_refused(nodes, engine, go_programs):
    node = await nodes.led()
    await node.stop()
    other = {"matchengine": "hashicorp", "hashicorp": "matchengine"}[engine]
    with pytest.raises(DataDirError, match=f"belongs to engine '{engine}', not '{other}'"):
        await nodes.make(engine=other).start()


#: The record of term and vote, the log, and several of these.
FILES = {"matchengine": ("stable", "log-end", "log"), "hashicorp": ("raft/wal/wal-meta.db", "raft/wal", "raft")}


@pytest.mark.ci
async def test_a_node_whose_files_are_gone_does_not_start_as_if_new(nodes, engine):
    node = await nodes.led()
    await node.propose(b"x")
    await node.stop()
    directory = node.config.data_dir
    aside = directory.with_name("aside")
    everything = tuple(path.name for path in directory.iterdir() if path.name not in ("node.json", "run"))
    for gone in (*((name,) for name in FILES[engine]), everything):
        aside.mkdir()
        for name in gone:
            (directory / name).rename(aside / Path(name).name)
        with pytest.raises(StorageError, match="under a new id"):
            await nodes.make().start()
        for name in gone:
            remove(directory / name)
            (aside / Path(name).name).rename(directory / name)
        aside.rmdir()
    again = await nodes.start()
    await until(lambda: again.is_leader)
    await again.barrier()
    assert again.machine.entries


def remove(path):
    """What a start that was refused has made, like an empty directory."""
    shutil.rmtree(path) if path.is_dir() else path.unlink(missing_ok=True)


async def test_a_directory_has_one_owner(nodes, engine):
    await nodes.led()
    with pytest.raises(DataDirError, match="another process uses"):
        await nodes.make().start()


async def test_an_address_in_use_fails_the_start_and_frees_the_directory(nodes, engine, capfd):
    first = await nodes.led("a")
    second = nodes.make("b", address=first.config.address)
    capfd.readouterr()
    with pytest.raises(OSError, match="cannot bind") as refusal:
        await second.start()
    if engine == "matchengine":
        assert str(refusal.value).startswith(f"address: cannot bind {first.config.address}")
        assert capfd.readouterr().err == ""  # what gRPC writes there is not a line of the log
    await nodes.start("b")


async def test_a_start_that_fails_leaves_nothing_behind(nodes, engine):
    """In the way is a file where the backend wants a directory."""
    first = await nodes.led()
    await first.stop()
    directory = nodes.directory / "a" / {"matchengine": "log", "hashicorp": "run"}[engine]
    if directory.exists():
        directory.rename(directory.with_suffix(".aside"))
    directory.touch()
    for _ in range(2):
        with pytest.raises(StorageError, match=r"(?i)exists|not a directory"):
            await nodes.make().start()
    directory.unlink()
    if directory.with_suffix(".aside").exists():
        directory.with_suffix(".aside").rename(directory)
    await nodes.led(address=first.config.address)


def test_the_timing_is_fast_by_default(engine):
    assert NodeConfig("a", "127.0.0.1:1", "a", engine=engine).timing == FAST


# --- founding, recovery and restore ----------------------------------------------------------

OTHER = {"matchengine": "hashicorp", "hashicorp": "matchengine"}


async def command(*words):
    done = await asyncio.to_thread(run_here, *words)
    assert done.code == 0, done.err
    return done.out


@pytest.mark.ci
async def test_members_on_both_backends_found_one_cluster_and_only_once(nodes, engine, go_programs, caplog):
    members = dict(zip("bac", free_addresses(3), strict=True))

    def founder(name, **more):
        return nodes.start(name, address=members[name], members=members, **more)

    await (await founder("c", engine=OTHER[engine])).stop()
    await (await founder("a")).stop()
    pair = [await founder("a"), await founder("b")]
    leader = await until(lambda: next((node for node in pair if node.is_leader), None))
    assert leader.group.backend.has_founded
    await leader.propose(b"x")
    late = await founder("c", engine=OTHER[engine])
    for node in (*pair, late):
        await reads(node)
        assert (node.machine.commands, node.group.backend.has_founded) == ([b"x"], False)
        assert (await node.status()).configuration.voters() == ("a", "b", "c")

    (lost,) = (node for node in pair if node is not leader)
    await lost.stop()
    shutil.rmtree(lost.config.data_dir)
    await founder(lost.config.id)
    assert f"node {lost.config.id} founds no cluster" in caplog.text
    await nodes.stop()
    shown = [await command("log", "show", each.config.data_dir, "--last=1", "--json") for each in (leader, late)]
    assert shown[0] == shown[1] != ""


async def test_nothing_is_founded_at_an_address_in_use(nodes, engine):
    first = await nodes.start("a")
    await (await nodes.start("b")).stop()
    with pytest.raises(OSError, match="cannot bind"):
        await nodes.make("b", address=first.config.address, bootstrap=True).start()
    assert (await (await nodes.start("b")).status()).last_index == 0


def force_alone(directory, node_id, address):
    (directory / "peers.json").write_text(json.dumps([{"id": node_id, "address": address}]))


class Unfinished(Journal):
    def snapshot(self):
        yield b"1"
        raise RuntimeError("no more")


@pytest.mark.ci
async def test_a_recovery_that_fails_changes_nothing_and_one_that_is_done_can_be_repeated(nodes, engine):
    node = await nodes.led(machine=Journal(bytes(3_000_000)))
    directory, address = node.config.data_dir, node.config.address
    await node.propose(b"x")
    await node.snapshot()
    await node.propose(b"y")
    await node.stop()
    before = await command("log", "show", directory)

    force_alone(directory, "b", address)
    with pytest.raises(RecoveryError, match="the id of this node, is missing"):
        await nodes.make(address=address).start()
    force_alone(directory, "a", address)
    with pytest.raises(RuntimeError, match="no more"):
        await nodes.make(address=address, machine=Unfinished()).start()
    assert await command("log", "show", directory) == before

    await (await nodes.start(address=address)).stop()
    (directory / "peers.json.applied").rename(directory / "peers.json")
    again = await nodes.led(address=address)
    await again.propose(b"z")
    assert (again.machine.commands, len(again.machine.ballast)) == ([b"x", b"y", b"z"], 3_000_000)


async def open_market(addresses):
    async with ExchangeClient(addresses, timeout_s=60) as client:
        await client.add_instrument("ACME", "1", "1")
        for account, asset in enumerate(("USD", "ACME"), 1):
            await client.add_asset(asset, 0)
            await client.deposit(account, asset, "100")
        await client.set_assets("ACME", "ACME", "USD")


async def trade_and_check(addresses, number):
    """Make trade ``number``; the balances and the journal have it, and all before it."""
    for account, side in enumerate((BUY, SELL), 1):
        async with ExchangeClient(addresses, account=account, timeout_s=60) as client:
            await client.new_order("ACME", side, "1", "10", cl_ord_id=number)
    async with ExchangeReader(addresses, account=1, timeout_s=60) as reader:
        balances = {each.asset: int(each.free) for each in (await reader.balances()).balances}
        past = await reader.past_trades("ACME", first_trade_id=1)
    assert balances == {"USD": 100 - 10 * number, "ACME": number}
    assert [each.trade_id for each in past.trades] == [*range(1, number + 1)]


@pytest.mark.ci
async def test_balances_and_the_journal_outlast_a_lost_majority_and_a_restore_on_the_other_backend(
    tmp_path, engine, go_programs
):
    old = LocalCluster(2, tmp_path, ClusterEngine(engine))
    new = LocalCluster(1, tmp_path / "new", ClusterEngine(OTHER[engine]))
    survivor, (heir,) = old.nodes[1], new.nodes
    try:
        await old.start()
        await open_market(old.addresses)
        await trade_and_check(old.addresses, 1)
        await old.caught_up(survivor)
        await old.admin.snapshot(survivor.address)
        await trade_and_check(old.addresses, 2)
        for node in old.nodes:
            node.kill()
        force_alone(survivor.data_dir, survivor.id, survivor.address)
        survivor.start()
        await trade_and_check(survivor.address, 3)

        term, file = (await old.admin.status(survivor.address)).term, tmp_path / "backup"
        await asyncio.to_thread(run_process, "backup", file, "--journal", "--addresses", survivor.address)
        survivor.kill()
        place = ("--id", heir.id, "--address", heir.address, "--data-dir", heir.data_dir, "--engine", heir.engine)
        await command("restore", file, *place)
        assert "already holds a node's state" in run_here("restore", file, *place).err
        await new.start()
        await trade_and_check(new.addresses, 4)
        assert (await new.admin.status(heir.address)).term > term
    finally:
        await old.stop()
        await new.stop()
