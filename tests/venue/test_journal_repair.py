"""Real nodes on both backends keep the same journal through restarts, snapshots, new members and damage."""

import asyncio
import contextlib
import json
import shutil
from unittest.mock import AsyncMock

import grpc
import pytest
from backend_nodes import ALONE, leads, of_exchange, reads
from msgspec.structs import replace
from tests.integration.conftest import run_process
from tests.replication.conftest import engine, nodes, on_each_backend  # noqa: F401 - fixtures

from async_waiting import until
from command_line import run_here
from matchengine.cluster.processes import free_addresses
from matchengine.errors import GapError, NothingNewError, StoppedError, StorageError
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.replication.client.nodes.batching_channel import BatchingChannel
from matchengine.replication.client.nodes.channel_pool import Channels
from matchengine.replication.raft.proposals import ChangeKind, ChangeMembership
from matchengine.tools.audit import sources
from matchengine.tools.audit.run import Audit
from matchengine.tools.audit.sources import of_cluster
from matchengine.v1 import journal_pb2 as pb
from matchengine.v1.journal_pb2_grpc import JournalStub
from matchengine.venue import journal_repair
from matchengine.venue.client.exchange import BUY, SELL, ExchangeClient, ExchangeReader
from matchengine.venue.journal.retention import Retention
from matchengine.venue.journal_compression import expanded
from matchengine.venue.journal_status import gap_lines, lost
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

    async def cut_log(self):
        """Trade and take snapshots until a new member needs a snapshot; a restart brings old entries back."""
        while (await self.nodes["a"].status()).first_index == 1:
            await self.trade()
            await self.snapshot()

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

    async def given_up(self, name):
        """The status, when all other members have been asked in vain."""
        keeper = self.nodes[name].machine.inner.keeper
        await reads(self.nodes[name])
        await until(lambda: keeper.journal.view.missing == keeper.lost != ())
        return await self.status(name)

    async def lose_journals(self, names):
        """Restart the nodes without ``journal/``, which becomes ``NAME-journal``."""
        for name in names:
            await self.snapshot(name)
        for name in names:
            await self.nodes[name].stop()
            shutil.move(self.directory / name / "journal", self.directory / f"{name}-journal")
        for name in names:
            await self.start(name)

    async def put_journal_back(self, name):
        await self.nodes[name].stop()
        shutil.rmtree(self.directory / name / "journal")
        shutil.move(self.directory / f"{name}-journal", self.directory / name / "journal")
        await self.start(name)

    def damage(self, name, pattern="*.segment"):
        """Flip a byte in the node's newest file of a kind."""
        file = max((self.directory / name / "journal").glob(pattern))
        data = bytearray(file.read_bytes())
        data[0] ^= 1
        file.write_bytes(data)


@pytest.fixture
async def venue(nodes, monkeypatch):  # noqa: F811 - the fixture
    monkeypatch.setattr(journal_upkeep, "_POLL_S", 0.02)
    monkeypatch.setattr(journal_upkeep, "_SCRUB_S", 0.05)
    return Venue(nodes)


@on_each_backend
@pytest.mark.ci
async def test_a_restart_behind_a_snapshot_forgets_nothing(venue):
    await venue.start("a")
    await venue.trade()
    await venue.snapshot()
    await venue.trade()
    before = await venue.batches("a")
    await venue.restart("a")
    assert not venue.journal("a").view.gaps
    assert await venue.batches("a") == before and sum(bool(batch.reports) for batch in before) == 8


@on_each_backend
@pytest.mark.ci
async def test_new_and_absent_members_copy_what_a_snapshot_has_skipped(venue, monkeypatch):
    monkeypatch.setattr(journal_repair, "TABLE_BYTES", 1)
    await venue.start("a")
    await venue.trade()
    await venue.snapshot()
    await venue.join("b")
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
@pytest.mark.ci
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


@pytest.mark.ci
async def test_a_range_that_nobody_has_stays_missing_and_is_asked_for_less_and_less_often(venue, monkeypatch, caplog):
    rounds, copy = [], journal_upkeep._copy_from_members

    async def counted(node, keeper, repair):
        rounds.append(asyncio.get_running_loop().time())
        return await copy(node, keeper, repair)

    monkeypatch.setattr(journal_upkeep, "_copy_from_members", counted)
    await venue.start("a")
    await venue.trade()
    await venue.snapshot()
    venue.damage("a")
    await until(lambda: len(rounds) >= 6)
    assert rounds[5] - rounds[4] >= 16 * journal_upkeep._POLL_S
    assert caplog.text.count("none of them has these") == 1
    assert (await venue.status("a")).missing and list((venue.directory / "a/journal").glob("*.damaged"))


@on_each_backend
@pytest.mark.ci
async def test_a_journal_that_all_members_have_lost_is_a_loss_and_is_copied_when_it_returns(venue):
    await venue.start("a")
    await venue.join("b")
    await venue.trade()
    await venue.lose_journals("ab")
    for name in "ab":
        status = await venue.given_up(name)
        assert (status.dropped, [each.after for each in lost(status)]) == (0, [0])
    await venue.put_journal_back("b")
    await venue.has_everything("a")


@pytest.mark.ci
async def test_a_loss_is_no_beginning_for_a_new_member_nor_beside_a_member_without_a_journal(venue):
    await venue.start("a")
    await venue.join("off", retention=None)
    await venue.trade()
    await venue.snapshot("off")
    await venue.restart("off", retention=None)
    await venue.lose_journals("a")
    await venue.cut_log()
    await venue.join("b")
    assert lost(await venue.given_up("b")) == lost(await venue.given_up("a")) != ()


@pytest.mark.ci
async def test_members_that_have_lost_their_journals_give_up_what_a_third_has_dropped(venue):
    await venue.start("a", retention=None)
    await venue.trade()
    await venue.snapshot()
    await venue.restart("a")
    await venue.repaired("a")
    await venue.cut_log()
    for name in "bc":
        await venue.join(name)
    await venue.lose_journals("bc")
    for name in "abc":
        await venue.repaired(name)
        assert (await venue.trade_ids(name))[0][0] == 3


@pytest.mark.ci
async def test_an_accepted_loss_is_not_missing_on_any_member_and_is_still_copied(venue):
    await venue.start("a")
    await venue.join("b")
    await venue.trade()
    await venue.lose_journals("ab")
    loss = (await venue.given_up("a")).missing
    async with venue.stub("a") as stub:
        await stub.AcceptLoss(pb.AcceptLossRequest())
    await venue.restart("a")
    await until(lambda: venue.journal("b").view.accepted)
    status = await venue.status("a")
    assert (status.missing, status.accepted) == ([], loss)
    await venue.put_journal_back("b")
    await venue.has_everything("a")
    await until(lambda: not venue.journal("a").view.accepted)  # another loss of these entries is a new one


@pytest.mark.ci
async def test_no_loss_is_accepted_while_a_member_may_have_the_entries(venue):
    await venue.start("a")
    await venue.join("b")
    await venue.trade()
    await venue.nodes["b"].stop()
    await venue.lose_journals("a")
    await reads(venue.nodes["a"])
    async with venue.stub("a") as stub:
        status = await stub.AcceptLoss(pb.AcceptLossRequest())
    assert status.missing and not status.accepted


@pytest.mark.ci
async def test_commands_name_a_loss_and_status_and_backup_succeed_once_it_is_accepted(venue):
    node = await venue.start("a")
    await venue.trade()
    await venue.lose_journals("a")
    await venue.trade()
    entries = f"entries 1 to {(await venue.given_up('a')).missing[0].until}"

    async def command(*words):
        return await asyncio.to_thread(run_process, *words, "--addresses", node.config.address)

    status, trades = await command("cluster", "status"), await command("trades", "ACME", "--last", "9")
    assert (status.code, f"a: {entries} of its journal are lost: no member has them" in status.out) == (4, True)
    assert (trades.code, "the journal has lost entries" in trades.err) == (1, True)
    accepted = await command("cluster", "accept-loss")
    assert (accepted.code, accepted.out) == (0, f"the loss of {entries} is accepted\n")
    status = await command("cluster", "status", "--json")
    assert (status.code, json.loads(status.out)["journal"]["lost"]) == (0, [])
    saved = await command("backup", venue.directory / "backup", "--journal")
    assert (saved.code, f"and lacks {entries}\n" in saved.out) == (0, True)
    new = ("--id", "c", "--address", "127.0.0.1:1", "--data-dir", venue.directory / "c")
    assert f"and lacks {entries}\n" in run_here("restore", venue.directory / "backup", *new).out
    audit = await asyncio.to_thread(run_process, "audit", venue.directory / "backup")
    assert (audit.code, f"{entries}: not confirmed: missing" in audit.out) == (4, True)


@pytest.mark.ci
async def test_entries_from_a_time_with_the_journal_off_are_no_loss(venue):
    await venue.start("a")
    for retention in (None, UNLIMITED):
        await venue.trade()
        await venue.snapshot()
        await venue.restart("a", retention=retention)
    status = await venue.given_up("a")
    await until(lambda: venue.journal("a").view.accepted)
    assert not lost(status) and not (await venue.status("a")).missing
    assert gap_lines(await venue.status("a"))[0].endswith("which no member has recorded")


@pytest.mark.ci
async def test_a_damaged_checkpoint_is_shown_until_it_is_copied_again(venue):
    await venue.start("a", retention=None)
    await venue.trade()
    await venue.snapshot()
    await venue.restart("a")
    await venue.cut_log()
    await venue.join("b")
    for name in "ab":
        await venue.repaired(name)
    checkpoints = venue.journal("a").view.checkpoints
    await venue.nodes["b"].stop()
    venue.damage("a", "*.checkpoint")
    await until(lambda: not venue.journal("a").view.checkpoints)
    await venue.restart("a")  # which forgets the damage, and takes a checkpoint of the newer snapshot
    assert gap_lines(await venue.status("a"))[0].startswith("its journal has no checkpoint from which entries")
    await venue.start("b")
    await until(lambda: venue.journal("a").view.checkpoints[:1] == checkpoints)
    assert not gap_lines(await venue.status("a"))


@pytest.mark.ci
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


async def audited(venue, name):
    """The source and the findings of an audit of one node."""
    async with contextlib.AsyncExitStack() as stack:
        channels = Channels()
        stack.push_async_callback(channels.close)
        source = await of_cluster([venue.nodes[name].config.address], channels, name)
        audit = Audit(source)
        await audit.run()
    return source, audit.findings


async def test_a_repair_and_an_audit_get_the_journal_compressed_and_an_older_client_gets_it_plain(venue, monkeypatch):
    received = []
    monkeypatch.setattr(journal_repair, "expanded", lambda response: received.append(response) or expanded(response))

    def take_forms():
        forms = {(type(each), bool(each.compressed)) for each in received}
        received.clear()
        return forms

    await venue.start("a")
    await venue.trade()
    await venue.snapshot()
    await venue.join("b")
    await venue.has_everything("b")
    assert (pb.BatchesResponse, True) in take_forms()
    assert await venue.batches("b") == await venue.batches("a") != []
    _, findings = await audited(venue, "b")
    assert findings.is_whole
    assert take_forms() == {(pb.BatchesResponse, True), (pb.CheckpointResponse, True)}


async def test_an_audit_gives_a_node_that_has_answered_the_same_long_time_for_every_call(venue, monkeypatch):
    node = await venue.start("a")
    await venue.trade()
    monkeypatch.setattr(sources, "backup_sources", AsyncMock(return_value=[node.config.address]))
    timeouts_s = {}
    unary_unary = BatchingChannel.unary_unary

    def noting_timeouts(channel, method, *codecs, **options):
        call = unary_unary(channel, method, *codecs, **options)

        def noted(request, timeout):
            timeouts_s.setdefault(method.rpartition("/")[2], set()).add(timeout)
            return call(request, timeout=timeout)

        return noted

    monkeypatch.setattr(BatchingChannel, "unary_unary", noting_timeouts)
    source, _ = await audited(venue, "a")
    assert source.members == ["a"]
    assert timeouts_s == {"Status": {60}, "GetConfiguration": {60}, "Checkpoints": {60}}


async def test_a_repair_asks_all_members_at_once_who_they_are(venue, monkeypatch):
    await venue.start("a")
    await venue.trade()
    await venue.join("b")
    await venue.snapshot()
    is_member = journal_upkeep._is_member
    both_are_asked = asyncio.Barrier(2)

    async def when_both_are_asked(*arguments):
        await both_are_asked.wait()
        return await is_member(*arguments)

    monkeypatch.setattr(journal_upkeep, "_is_member", when_both_are_asked)
    await venue.join("c")
    await venue.has_everything("c")
    assert venue.journal("c").view.segments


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


@pytest.mark.ci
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
    (venue.directory / "a/journal").touch()  # a directory that is only gone would be made again
    with pytest.raises(StoppedError):
        await venue.snapshot()
    with pytest.raises(StorageError, match=r"journal.*move it away"):
        await node.wait_stopped()
    (venue.directory / "a/journal").unlink()
    shutil.move(venue.directory / "away", venue.directory / "a/journal")
    await venue.start("a")
    await venue.has_everything("a")


@pytest.mark.ci
@pytest.mark.parametrize("options", [[], ["--no-journal"]])
async def test_a_restored_cluster_has_the_journal_of_its_backup_or_says_from_when_it_is_complete(venue, options):
    old, file = await venue.start("a"), venue.directory / "backup"
    await venue.trade()
    saved = await asyncio.to_thread(run_process, "backup", file, *options, "--addresses", old.config.address)
    assert saved.code == 0, saved.err
    assert file.read_bytes().startswith(b'{"format":"matchengine backup %d"' % (2 - len(options)))
    assert sorted(each.name for each in venue.directory.iterdir()) == ["a", "backup"]
    await venue.trade()
    await old.stop()
    (address,) = free_addresses(1)
    made = run_here("restore", file, "--id", "c", "--address", address, "--data-dir", venue.directory / "c")
    assert ("its journal is complete since 20" if options else "its journal is complete\n") in made.out
    await leads(await venue.start("c", address=address, timing=ALONE))
    venue.trades = 2
    await venue.trade(1, "c")
    await venue.repaired("c")
    if not options:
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
