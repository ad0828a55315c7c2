"""On both backends, a running node repairs its lost files, and a stopped one does not start from a part of them."""

import os
import shutil

import pytest
from backend_nodes import ALONE, leads, of_exchange

from async_waiting import until
from matchengine import ExchangeClient, ExchangeReader
from matchengine.errors import MatchEngineError, NothingNewError
from matchengine.replication.backends import loss_watch
from matchengine.venue.journal.retention import Retention

on_both = pytest.mark.parametrize("engine", ["matchengine", pytest.param("hashicorp", marks=pytest.mark.ci)])

FILES = {
    "matchengine": {"segments": "log/*.log", "votes": "stable", "snapshots": "snapshots/*.snap"},
    "hashicorp": {
        "segments": "raft/wal/*.wal",
        "votes": "raft/wal/wal-meta.db",
        "snapshots": "raft/snapshots/*/state.bin",
    },
}
COMMANDS = [b"in the snapshot", b"in the log", b"after the loss", b"after the repair"]


@pytest.fixture(autouse=True)
def frequent_checks(monkeypatch):
    monkeypatch.setattr(loss_watch, "INTERVAL_S", 0.02)


def shorten(path):
    os.truncate(path, 10)


def files(node, kind):
    return [*node.config.data_dir.glob(FILES[node.config.engine][kind])]


def has_whole(node, kind):
    return any(path.stat().st_size > 10 for path in files(node, kind))


async def with_history(nodes):
    """A node that needs both its snapshot and its log."""
    node = await nodes.led(timing=ALONE, trailing_entries=0)
    await node.propose(COMMANDS[0])
    await node.snapshot()
    await node.propose(COMMANDS[1])
    return node


async def fault_of(node, *, is_expected):
    async def is_reached():
        return bool((await node.status()).log_fault) is is_expected

    await until(is_reached)
    return (await node.status()).log_fault


async def commands_after_restart(nodes, node):
    await node.stop()
    again = await nodes.start(address=node.config.address, timing=ALONE)
    await leads(again)
    await again.barrier()
    return again.machine.commands


@pytest.mark.parametrize("harm", [os.unlink, shorten])
@pytest.mark.parametrize("kind", ["segments", "votes", "snapshots"])
@on_both
async def test_a_running_node_writes_a_lost_file_again_and_says_so(nodes, kind, harm, caplog, capfd):
    caplog.set_level("INFO")
    node = await with_history(nodes)
    for path in files(node, kind):
        harm(path)
    await node.propose(COMMANDS[2])
    said = []

    def is_repaired():
        said.append(capfd.readouterr().err)
        return "are complete again" in caplog.text + "".join(said)

    await until(is_repaired)
    assert "saves its state again from memory" in caplog.text + "".join(said)
    await node.propose(COMMANDS[3])
    assert await commands_after_restart(nodes, node) == COMMANDS


@on_both
async def test_a_running_node_writes_its_whole_directory_again(nodes, tmp_path):
    node = await with_history(nodes)
    node.config.data_dir.rename(tmp_path / "deleted")  # at once, so that no repair comes in between
    shutil.rmtree(tmp_path / "deleted")
    await node.propose(COMMANDS[2])
    await until(lambda: all(has_whole(node, kind) for kind in FILES[node.config.engine]))
    await fault_of(node, is_expected=False)
    await node.propose(COMMANDS[3])
    assert await commands_after_restart(nodes, node) == COMMANDS


@on_both
async def test_the_journal_of_an_exchange_does_not_stop_a_node_whose_directory_is_deleted(nodes, tmp_path):
    node = await nodes.led(timing=ALONE, **of_exchange(retention=Retention()))
    async with ExchangeClient(node.config.address) as client:
        await client.add_asset("USD", 2)
        node.config.data_dir.rename(tmp_path / "deleted")
        await client.deposit(1, "USD", "7")
    await until(lambda: has_whole(node, "segments"))
    await fault_of(node, is_expected=False)
    await until(lambda: has_whole(node, "snapshots") or node.snapshot(), despite=NothingNewError)
    await node.stop()
    await nodes.start(address=node.config.address, timing=ALONE, **of_exchange(retention=Retention()))
    async with ExchangeReader(node.config.address) as reader:
        assert (await reader.balances()).balances[0].free == "7.00"


@pytest.mark.parametrize("kinds", [["segments"], ["segments", "snapshots"]], ids=["log", "log and snapshot"])
@on_both
async def test_a_stop_right_after_a_loss_repairs_it_first(nodes, monkeypatch, kinds):
    monkeypatch.setattr(loss_watch, "INTERVAL_S", 600)
    node = await with_history(nodes)
    for kind in kinds:
        for path in files(node, kind):
            path.unlink()
    assert await commands_after_restart(nodes, node) == COMMANDS[:2]


@on_both
async def test_a_stop_completes_the_repair_of_a_directory_that_was_deleted_before(nodes, tmp_path):
    node = await with_history(nodes)
    node.config.data_dir.rename(tmp_path / "deleted")
    await until((node.config.data_dir / "node.json").exists, pause_s=0.001)
    assert await commands_after_restart(nodes, node) == COMMANDS[:2]


@pytest.mark.parametrize("keeps_directory", [False, True], ids=["deleted", "emptied"])
@on_both
async def test_a_stopping_node_does_not_bring_back_its_deleted_directory(nodes, monkeypatch, caplog, keeps_directory):
    monkeypatch.setattr(loss_watch, "INTERVAL_S", 600)
    node = await with_history(nodes)
    directory = node.config.data_dir
    shutil.rmtree(directory)
    if keeps_directory:
        directory.mkdir()
    await node.stop()
    assert directory.exists() == keeps_directory
    assert not [*directory.glob("*")]
    assert "does not write its deleted directory" in caplog.text


@on_both
async def test_no_write_during_a_stop_brings_back_a_deleted_directory(nodes):
    node = await nodes.led(timing=ALONE, **of_exchange(retention=Retention()))
    async with ExchangeClient(node.config.address) as client:
        await client.add_asset("USD", 2)
    await node.group.finish_repairs()
    shutil.rmtree(node.config.data_dir)
    with pytest.raises(MatchEngineError):
        await node.snapshot()
    await node.stop()
    assert not node.config.data_dir.exists()


@on_both
async def test_an_idle_node_replaces_the_snapshot_from_which_it_has_started(nodes):
    node = await with_history(nodes)
    await node.snapshot()
    await node.stop()
    node = await nodes.start(address=node.config.address, timing=ALONE)
    await leads(node)
    for path in files(node, "snapshots"):
        path.unlink()
    await until(lambda: has_whole(node, "snapshots"))
    await fault_of(node, is_expected=False)
    assert await commands_after_restart(nodes, node) == COMMANDS[:2]


@on_both
async def test_a_loss_that_cannot_be_repaired_fails_the_status_until_the_cause_is_gone(nodes):
    node = await nodes.led(timing=ALONE)
    await node.propose(COMMANDS[0])
    (segment,) = files(node, "segments")
    obstacles = [segment.with_name(name) for name in (f"{segment.name}.tmp", "repair.tmp")]
    for obstacle in obstacles:
        obstacle.mkdir()
    segment.unlink()
    fault = await fault_of(node, is_expected=True)
    assert f"{segment} is gone" in fault
    assert "matchengine backup" in fault
    await node.propose(COMMANDS[1])
    for obstacle in obstacles:
        obstacle.rmdir()
    await fault_of(node, is_expected=False)
    assert await commands_after_restart(nodes, node) == COMMANDS[:2]


@pytest.mark.parametrize("harm", [os.unlink, shorten])
@pytest.mark.parametrize("kind", ["segments", "votes", "snapshots"])
@pytest.mark.ci
@pytest.mark.parametrize("engine", ["hashicorp"])
async def test_a_stopped_node_that_has_lost_a_file_keeps_refusing_to_start(nodes, kind, harm):
    """``storage/test_losses.py`` has the same for the native backend."""
    node = await with_history(nodes)
    await node.stop()
    for path in files(node, kind):
        harm(path)
    for _ in range(2):
        with pytest.raises(MatchEngineError, match="under a new id"):
            await nodes.make().start()
