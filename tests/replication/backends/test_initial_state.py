"""A restart executes nothing twice, also if the state is in a file."""

import asyncio
from contextlib import asynccontextmanager, closing

import pytest
from backend_nodes import Journal
from examples.sqlite_ledger import Ledger
from library_nodes import Cluster, served_by, stop_without_snapshot
from tests.replication.conftest import on_each_backend

from matchengine import MachineError

pytestmark = on_each_backend


@asynccontextmanager
async def running_ledger(cluster, engine):
    ledger = Ledger(str(cluster.directory / "ledger.db"))
    with closing(ledger.db):
        async with cluster.make("a", ledger, bootstrap=True, engine=engine) as node:
            await served_by(node)
            yield node
            await stop_without_snapshot(node)


async def test_sqlite_has_each_command_once_before_and_after_a_snapshot(tmp_path, engine):
    cluster = Cluster(tmp_path, "a")
    async with running_ledger(cluster, engine) as node:
        assert await node.apply(b"10", request_id="first") == b"10"
        await asyncio.gather(*(node.apply(b"10") for _ in range(9)))
        rows = node.machine.db.execute("select * from deposits").fetchall()
        assert any(place for _, place, _ in rows), "no commands have shared an entry"
    async with running_ledger(cluster, engine) as node:
        assert node.machine.db.execute("select * from deposits").fetchall() == rows
        await node.snapshot()
        assert await node.apply(b"10", request_id="first") == b"10"
        assert await node.apply(b"1") == b"101"
    async with running_ledger(cluster, engine) as node:
        assert node.machine.balance() == 101
        with pytest.raises(TypeError, match="bytes"):
            await node.apply("1")


async def restarted(nodes, machine):
    node = await nodes.led()
    await node.propose(b"x")
    await node.stop()
    node = await nodes.led(address=node.config.address, machine=machine)
    await node.barrier()
    return machine


class Unrestorable(Journal):
    def __init__(self, error):
        super().__init__(b"differs from the initial state")
        self.error = error

    def restore(self, chunks):
        raise self.error


async def test_a_machine_that_starts_empty_is_not_restored(nodes):
    machine = await restarted(nodes, Journal())
    assert (machine.commands, machine.restores) == ([b"x"], 0)


@pytest.mark.parametrize("error", [ValueError("an old format"), NotImplementedError(), OSError("locked")])
async def test_a_machine_that_cannot_be_reset_executes_nothing(nodes, error):
    machine = Unrestorable(error)
    with pytest.raises(MachineError, match=r"restore raised .* would execute its commands twice"):
        await restarted(nodes, machine)
    assert machine.commands == []


class WithoutSnapshots(Journal):
    def snapshot(self):
        raise NotImplementedError


async def test_a_machine_without_snapshots_replays_only_once_for_each_empty_file(tmp_path, engine, caplog):
    cluster = Cluster(tmp_path, "a")

    async def commands_after(*commands):
        async with cluster.make("a", WithoutSnapshots(), bootstrap=True, engine=engine) as node:
            await served_by(node)
            for command in commands:
                await node.apply(command)
            return node.machine.commands

    assert await commands_after() == []
    assert "will refuse its next start" in caplog.text
    assert await commands_after(b"x") == [b"x"]
    for _ in range(2):
        with pytest.raises(MachineError, match=r"the node has not stored it.* empty file"):
            await commands_after()
        (tmp_path / "a" / "initial-state").touch()
        assert await commands_after() == [b"x"]
