"""A node whose state no snapshot can hold keeps its log, serves, names the field, and recovers."""

import asyncio
import json
import logging

import pytest
from library_nodes import TIMEOUT_S, Cluster, served_by
from tests.replication.conftest import on_each_backend

from async_waiting import until
from command_line import run_here
from matchengine import Machine, SnapshotPolicy, UnstorableStateError, query
from matchengine.replication.host import replica_check
from matchengine.replication.host.replay_check import ReplayCheck
from matchengine.replication.server.metrics import MetricsPage

OFTEN = SnapshotPolicy(entries=4)
FIELD = ".note"


class Notes(Machine[str, int]):
    """Some commands make a state that contradicts the annotations."""

    count: int = 0
    note: str = ""
    links: list[list] = []

    def execute(self, text):
        self.count += 1
        if text == "none":
            self.note = None
        elif text == "object":
            self.note = object()
        elif text == "cycle":
            self.links.append(self.links)
        elif text:
            self.note = text
        return self.count

    @query
    def total(self) -> int:
        return self.count


class CorrectedNotes(Notes):
    def execute(self, text):
        return super().execute(text.replace("none", "nothing"))


class LazyNotes(Notes):
    """Its error comes only when the snapshot is written."""

    def snapshot(self):
        yield from super().snapshot()


class BrokenNotes(Notes):
    def snapshot(self):
        raise KeyError("a bug")


async def fault_of(node):
    return (await node.status()).snapshot_fault


async def apply_until(client, condition):
    """Send commands, so that snapshots become due."""
    async with asyncio.timeout(TIMEOUT_S):
        while not await condition():
            await client.apply("")


async def gauge(node):
    page = (await MetricsPage(node._raft).make()).decode()
    return float(page.partition("\nmatchengine_state_is_unstorable ")[2].split()[0])


@on_each_backend
async def test_the_node_serves_names_the_field_once_and_tries_again(single, settings, caplog):
    async def has_snapshot():
        return (await node.status()).snapshot_index > last_without

    def logged():
        return [each.getMessage() for each in caplog.records if each.name.endswith("snapshot_faults")]

    caplog.set_level(logging.WARNING)
    [node] = await single.start(machine=Notes, bootstrap=True, snapshots=OFTEN, **settings)
    async with node.client() as client:
        await client.apply("none")
        await apply_until(client, lambda: fault_of(node))
        before = await node.status()
        assert FIELD in before.snapshot_fault
        for _ in range(3 * OFTEN.entries):
            count = await client.apply("")
        assert await client.query(Notes.total) == count
        for _ in range(2):  # the second time without a new entry
            with pytest.raises(UnstorableStateError, match=FIELD):
                await node.snapshot()
        after = await node.status()
        assert (after.snapshot_index, after.first_index) == (before.snapshot_index, before.first_index)
        assert await gauge(node) == 1
        [message] = logged()
        assert FIELD in message

        last_without = after.last_index
        await client.apply("text")
        await apply_until(client, has_snapshot)
        await until(lambda: len(logged()) == 2)
        assert "has a new snapshot again" in logged()[1]
        assert (await fault_of(node), await gauge(node)) == ("", 0)


@on_each_backend
async def test_an_error_that_comes_with_the_chunks_stops_nothing_either(single, settings):
    [node] = await single.start(machine=LazyNotes, bootstrap=True, snapshots=OFTEN, **settings)
    async with node.client() as client:
        await client.apply("none")
        await apply_until(client, lambda: fault_of(node))
        assert await client.apply("") > 1


async def test_any_other_error_of_a_snapshot_stops_the_node(single):
    [node] = await single.start(machine=BrokenNotes)
    async with node.client() as client:
        await client.apply("text")
    await asyncio.gather(node.snapshot(), return_exceptions=True)
    with pytest.raises(Exception, match="a bug"):
        await node.wait_stopped()


@pytest.mark.ci
@pytest.mark.parametrize(("command", "field"), [("none", FIELD), ("object", FIELD), ("cycle", ".links")])
def test_the_commands_of_an_operator_name_the_field_and_stop_nothing(tmp_path, portal, command, field):
    async def apply(text):
        async with node.client() as client:
            return await client.apply(text)

    with portal.wrap_async_context_manager(portal.call(lambda: Cluster(tmp_path, "a"))) as cluster:
        [node] = portal.call(lambda: cluster.start(machine=Notes))
        [address] = cluster.addresses
        portal.call(apply, command)
        backup = run_here("backup", tmp_path / "notes.backup", "--addresses", address)
        snapshot = run_here("raftadmin", address, "snapshot")
        for failed in (backup, snapshot):
            assert failed.code != 0
            assert field in failed.err
        assert not (tmp_path / "notes.backup").exists()
        status = run_here("cluster", "status", "--addresses", address)
        assert status.code == 4
        assert field in status.out
        assert (
            field in json.loads(run_here("cluster", "status", "--json", "--addresses", address).out)["snapshot_fault"]
        )
        assert portal.call(apply, "") == 2


@on_each_backend
@pytest.mark.parametrize("is_hashed_first", [True, False])
async def test_the_replay_check_lets_a_correction_change_the_state(single, settings, monkeypatch, is_hashed_first):
    monkeypatch.setattr(replica_check, "_PERIOD_S", 0.02)
    hashed = []
    note = ReplayCheck.note_state_hash
    monkeypatch.setattr(ReplayCheck, "note_state_hash", lambda *given: (note(*given), hashed.append(given[1])))

    async def apply_and_hash(text):
        await node.apply(text)
        index = await node.read_index()
        await until(lambda: hashed and hashed[-1] >= index)

    node = single.make("a", Notes(), bootstrap=True, **settings)
    await node.start()
    await served_by(node)
    await apply_and_hash("none")
    if not is_hashed_first:
        with pytest.raises(UnstorableStateError):
            await node.snapshot()
    await apply_and_hash("")
    await node.stop()

    node = single.make("a", CorrectedNotes(), bootstrap=True, **settings)
    await node.start()
    assert (await served_by(node)).note == "nothing"


@pytest.mark.ci
@on_each_backend
async def test_a_member_joins_by_the_log_and_the_corrected_program_recovers(cluster, settings):
    """As the section "When a snapshot fails" of library-cluster.md says."""
    settings |= {"snapshots": OFTEN, "trailing_entries": 1}
    founders = {name: cluster.members[name] for name in "ab"}
    nodes = await cluster.start("a", "b", machine=Notes, members=founders, **settings)

    async def all_have_snapshots():
        return all([(await node.status()).first_index > 2 for node in nodes])

    async def all_have_faults():
        return all([await fault_of(node) for node in nodes])

    async with nodes[0].client(timeout_s=TIMEOUT_S) as client:
        await apply_until(client, all_have_snapshots)
        await client.apply("none")
        await apply_until(client, all_have_faults)
        nodes += await cluster.start("c", machine=Notes, **settings)
        await (await cluster.leader()).add_voter("c", cluster.members["c"])
        await apply_until(client, all_have_faults)
        count = await client.apply("")
    faulty_until = (await (await cluster.leader()).status()).last_index

    async def all_have_compacted():
        found = [await node.status() for node in nodes]
        return all(each.first_index > faulty_until and not each.snapshot_fault for each in found)

    await cluster.stop()
    nodes = await cluster.start(machine=CorrectedNotes, **settings)
    async with nodes[0].client(timeout_s=TIMEOUT_S) as client:
        assert await client.apply("") == count + 1
        await apply_until(client, all_have_compacted)
    assert [node.machine.note for node in nodes] == ["nothing"] * 3
