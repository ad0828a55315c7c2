"""Real nodes on both backends keep the same journal through restarts, snapshots, new members and damage."""

import asyncio
import contextlib
import shutil
from unittest.mock import AsyncMock

import grpc
import pytest
from backend_nodes import ALONE, leads, of_exchange, reads, until
from msgspec.structs import replace
from tests.integration.conftest import run_process
from tests.replication.conftest import engine, nodes, on_each_backend  # noqa: F401 - fixtures

from command_line import run_here
from matchengine.cluster.processes import free_addresses
from matchengine.errors import GapError, NothingNewError, StoppedError, StorageError
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.replication.contracts.levels import Levels
from matchengine.replication.raft.proposals import ChangeKind, ChangeMembership
from matchengine.v1 import journal_pb2 as pb
from matchengine.v1.journal_pb2_grpc import JournalStub
from matchengine.venue import journal_repair
from matchengine.venue.client.exchange import BUY, SELL, ExchangeClient, ExchangeReader
from matchengine.venue.journal.retention import Retention
from matchengine.venue.server import journal_upkeep

UNLIMITED = Retention()
#: For the non-voters, which refuse queries once they have forgotten the leader.
PATIENT = replace(ALONE, heartbeat_timeout_ms=10_000, election_timeout_ms=10_000)


class Venue:
    """Nodes of an exchange in this process.  ``a`` founds it and is the only voter; a snapshot cuts the whole log."""

    def __init__(self, starter):
        self.starter, self.directory, self.nodes, self.trades = starter, starter.directory, {}, 0

    async def start(self, name, *, retention=UNLIMITED, address="", **more):
        address = address or (name in self.nodes and self.nodes[name].config.address)
        more.setdefault("timing", ALONE if name == "a" else PATIENT)
        more |= {"bootstrap": name == "a", "trailing_entries": 0, **of_exchange(retention=retention)}
        node = self.nodes[name] = await self.starter.start(name, address=address, **more)
        if name == "a":
            await leads(node)
        return node

    async def restart(self, name, **more):
        await self.nodes[name].stop()
        await reads(await self.start(name, **more))

    async def join(self, name, **more):
        node = await self.start(name, **more)
        await self.nodes["a"].change_membership(ChangeMembership(ChangeKind.ADD_NONVOTER, name, node.config.address))
        await reads(node)

    async def trade(self, count=2, name="a"):
        async with ExchangeClient([self.nodes[name].config.address]) as client:
            if not self.trades:
                await client.add_instrument("ACME", "0.01", "1")
            for _ in range(count):
                self.trades += 1
                await client.new_order("ACME", BUY, "1", "1.00", cl_ord_id=2 * self.trades)
                await client.new_order("ACME", SELL, "1", "1.00", cl_ord_id=2 * self.trades + 1)

    async def snapshot(self, name="a"):
        await reads(self.nodes[name])
        with contextlib.suppress(NothingNewError):
            await self.nodes[name].group.snapshot()

    def journal(self, name):
        return self.nodes[name].machine.inner.journal

    async def repaired(self, name):
        await reads(self.nodes[name])
        await until(lambda: not self.journal(name).view.missing)

    @contextlib.asynccontextmanager
    async def stub(self, name):
        async with grpc.aio.insecure_channel(self.nodes[name].config.address) as channel:
            yield JournalStub(channel)

    async def status(self, name):
        async with self.stub(name) as stub:
            return await stub.Status(pb.JournalStatusRequest())

    async def trade_ids(self, name):
        """What this node alone answers, and from when on that is complete."""
        await reads(self.nodes[name])
        async with self.stub(name) as stub:
            page = await stub.Trades(pb.TradeQuery(symbol="ACME"))
        return [trade.trade_id for trade in page.trades], page.complete_since

    async def batches(self, name):
        request = pb.BatchesRequest(until=await reads(self.nodes[name]), commands=True, reports=True, updates=True)
        async with self.stub(name) as stub:
            return [batch async for response in stub.Batches(request) for batch in response.batches]

    async def has_everything(self, name):
        await self.repaired(name)
        assert await self.trade_ids(name) == (list(range(1, self.trades + 1)), 0)

    def damage(self, name):
        """Flip a byte in the node's newest segment."""
        file = self.directory / name / "journal" / self.journal(name).view.segments[-1].name
        data = bytearray(file.read_bytes())
        data[0] ^= 1
        file.write_bytes(data)


@pytest.fixture
async def venue(nodes, monkeypatch):  # noqa: F811 - the fixture
    monkeypatch.setattr(journal_upkeep, "_POLL_S", 0.02)
    monkeypatch.setattr(journal_upkeep, "_SCRUB_S", 0.05)
    return Venue(nodes)


@on_each_backend
@pytest.mark.parametrize("level", [None, Levels(0, 0)])
async def test_a_restart_behind_a_snapshot_forgets_nothing(venue, level):
    await venue.start("a", feature_level=level)
    await venue.trade()
    await venue.snapshot()
    await venue.trade()
    before = await venue.batches("a")
    await venue.restart("a")
    assert not venue.journal("a").view.gaps
    assert await venue.batches("a") == before and sum(bool(batch.reports) for batch in before) == 8


@on_each_backend
async def test_new_and_absent_members_copy_what_a_snapshot_has_skipped(venue, monkeypatch):
    monkeypatch.setattr(journal_repair, "TABLE_BYTES", 1)
    await venue.start("a")
    await venue.trade()
    await venue.snapshot()
    await venue.join("b")
    assert venue.nodes["b"].machine.inner.keeper.owner.first_entry > 0
    await venue.has_everything("b")
    assert venue.nodes["a"].cluster_id in (venue.directory / "b/journal/owner.json").read_text()
    await venue.snapshot("b")
    await venue.nodes["b"].stop()
    lacking = (await venue.nodes["a"].status()).last_index + 1
    # A leader keeps the entries for a follower until that has been silent for an election timeout, which may widen.
    while 0 < (await venue.nodes["a"].status()).first_index <= lacking:
        await venue.trade()
        await venue.snapshot()
    await venue.start("b")
    await venue.has_everything("b")
    assert await venue.batches("b") == await venue.batches("a")
    assert len(venue.journal("b").view.checkpoints) == 2  # one for each installed snapshot


@on_each_backend
async def test_damage_is_found_without_a_reader_and_repaired_when_a_node_has_the_range(venue, caplog):
    await venue.start("a")
    await venue.join("b")
    await venue.trade()
    for name in "ab":
        await venue.snapshot(name)
    await venue.nodes["b"].stop()
    venue.damage("a")
    await until(lambda: "keeps asking the other nodes: b: it does not answer" in caplog.text)
    assert (await venue.status("a")).missing and "is damaged" in caplog.text
    await venue.start("b")
    await venue.has_everything("a")


async def test_a_range_that_nobody_has_stays_missing_and_is_asked_for_less_and_less_often(venue, monkeypatch, caplog):
    rounds, copy = [], journal_upkeep._copy_from_members

    async def counted(node, keeper):
        rounds.append(asyncio.get_running_loop().time())
        return await copy(node, keeper)

    monkeypatch.setattr(journal_upkeep, "_copy_from_members", counted)
    await venue.start("a")
    await venue.trade()
    await venue.snapshot()
    venue.damage("a")
    await until(lambda: len(rounds) >= 6)
    assert rounds[5] - rounds[4] >= 16 * journal_upkeep._POLL_S
    assert caplog.text.count("none of them has these") == 1
    assert (await venue.status("a")).missing and list((venue.directory / "a/journal").glob("*.damaged"))


async def test_a_journal_that_begins_late_says_so_and_a_new_member_gets_its_checkpoint(venue):
    await venue.start("a", retention=None)
    await venue.trade()
    await venue.snapshot()
    assert not (venue.directory / "a/journal").exists()
    await venue.restart("a")
    await venue.trade()
    await venue.snapshot()
    await venue.join("b")
    await venue.repaired("a")
    await venue.repaired("b")
    old, new = await venue.status("a"), await venue.status("b")
    assert (new.dropped, new.complete_since) == (old.dropped, old.complete_since) and old.complete_since
    assert await venue.trade_ids("b") == await venue.trade_ids("a") == ([3, 4], old.complete_since)
    async with venue.stub("b") as stub:
        oldest = (await stub.Checkpoints(pb.CheckpointsRequest())).checkpoints[0]
        engine = MatchingEngine()
        engine.restore([each.data async for each in stub.Checkpoint(pb.CheckpointRequest(index=oldest.index))])
        assert (oldest.index, engine.totals()) == (old.dropped, (0, 4, 2))
        with pytest.raises(grpc.aio.AioRpcError, match="keeps no checkpoint at entry 1"):
            await stub.Checkpoint(pb.CheckpointRequest(index=1)).read()


async def test_a_peer_without_a_journal_is_waited_for(venue, monkeypatch, caplog):
    with monkeypatch.context() as older:
        older.setattr("matchengine.venue.server.add_JournalServicer_to_server", lambda *_: None)
        await venue.start("a")
    await venue.trade()
    await venue.snapshot()
    with monkeypatch.context() as slow:  # the first reason must not hide the lasting one
        slow.setattr(journal_upkeep, "_is_member", AsyncMock(return_value=False))
        await venue.join("b")
        await until(lambda: "a: it does not answer" in caplog.text)
    await until(lambda: "a: it has no journal; upgrade it" in caplog.text)
    assert (await venue.status("b")).missing
    await venue.restart("a")
    await venue.has_everything("b")


async def test_a_range_is_not_lost_while_a_peer_has_yet_to_execute_it(venue, monkeypatch, caplog):
    async def behind(_node, _keeper):
        return pb.JournalStatus(is_on_disk=True)

    await venue.start("a")
    await venue.trade()
    await venue.snapshot()
    with monkeypatch.context() as lagging:
        lagging.setattr(journal_upkeep, "status_of", behind)
        await venue.join("b")
        node = venue.nodes["b"]
        await until(lambda: "a: it has yet to execute these entries" in caplog.text)
        assert journal_upkeep._status(node, node.machine.inner.keeper).is_repairing
    await venue.has_everything("b")


async def test_a_disk_that_is_smaller_than_the_retention_is_told_at_the_start(venue, caplog):
    await venue.start("a", retention=Retention(max_bytes=2**60))
    await until(lambda: "make room, or lower --journal-size" in caplog.text)


async def test_a_recovery_keeps_the_journal(venue):
    node = await venue.start("a")
    await venue.trade()
    await venue.snapshot()
    await venue.trade()
    await node.stop()
    (venue.directory / "a/peers.json").write_text(f'[{{"id": "a", "address": "{node.config.address}"}}]')
    await venue.restart("a")
    await venue.restart("a")
    assert not venue.journal("a").view.gaps
    await venue.has_everything("a")


async def test_a_node_stops_when_it_cannot_write_its_journal_and_loses_nothing(venue):
    node = await venue.start("a")
    await venue.trade()
    shutil.move(venue.directory / "a/journal", venue.directory / "away")
    with pytest.raises(StoppedError):
        await venue.snapshot()
    with pytest.raises(StorageError, match=r"journal.*check the disk"):
        await node.wait_stopped()
    shutil.move(venue.directory / "away", venue.directory / "a/journal")
    await venue.start("a")
    await venue.has_everything("a")


@pytest.mark.ci
@pytest.mark.parametrize("options", [["--journal"], []])
async def test_a_restored_cluster_has_the_journal_of_its_backup_or_says_from_when_it_is_complete(venue, options):
    old, file = await venue.start("a"), venue.directory / "backup"
    await venue.trade()
    saved = await asyncio.to_thread(run_process, "backup", file, *options, "--addresses", old.config.address)
    assert saved.code == 0, saved.err
    assert file.read_bytes().startswith(b'{"format":"matchengine backup %d"' % (1 + len(options)))
    assert sorted(each.name for each in venue.directory.iterdir()) == ["a", "backup"]
    await venue.trade()
    await old.stop()
    (address,) = free_addresses(1)
    made = run_here("restore", file, "--id", "c", "--address", address, "--data-dir", venue.directory / "c")
    assert ("its journal is complete\n" if options else "its journal is complete since 20") in made.out
    await leads(await venue.start("c", address=address, timing=ALONE))
    venue.trades = 2
    await venue.trade(1, "c")
    await venue.repaired("c")
    if options:
        await venue.has_everything("c")
        return
    assert (await venue.trade_ids("c"))[0] == [3]
    async with ExchangeReader([address]) as reader:
        with pytest.raises(GapError, match="no longer kept, complete since"):
            await reader.past_trades("ACME", first_trade_id=1)


@pytest.mark.ci
async def test_a_backup_does_not_give_up_a_first_range_that_its_nodes_still_ask_for(venue):
    node = await venue.start("a")
    await venue.trade()
    await venue.snapshot()
    venue.damage("a")
    await venue.restart("a")  # its memory still has the range
    arguments = ("backup", venue.directory / "backup", "--journal", "--addresses", node.config.address)
    saved = await asyncio.to_thread(run_process, *arguments)
    assert (saved.code, "no node that answers has entries 1 to " in saved.err) == (4, True), saved.err
