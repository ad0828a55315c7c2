"""A restart never changes an acknowledged result, whatever has happened to the program meanwhile."""

import asyncio
from typing import ClassVar

import pytest
from library_nodes import TIMEOUT_S, served_by, stop_without_snapshot
from tests.replication.conftest import on_each_backend

from async_waiting import until
from matchengine import Machine, MachineError, MatchEngineError
from matchengine.replication.host import group, replica_check
from matchengine.replication.replica.snapshot_policy import SnapshotPolicy
from matchengine.replication.storage.results_file import read_results


class Bank(Machine[int, int]):
    """The class attributes stand for edits of ``execute``."""

    bonus: ClassVar[int] = 0
    points_per_deposit: ClassVar[int] = 1
    fails_at: ClassVar[int | None] = None

    fee: int = 0
    balance: int = 0
    points: int = 0

    def execute(self, amount: int) -> int:
        if amount == self.fails_at:
            raise ZeroDivisionError
        self.balance += amount - self.fee + self.bonus
        self.points += self.points_per_deposit
        return self.balance


@pytest.fixture
def start(single, settings):
    async def start(machine, **more):
        node = single.make("a", machine, bootstrap=True, **settings, **more)
        await node.start()
        return node

    return start


async def deposit(node, *amounts):
    await served_by(node)
    return [await node.apply(amount) for amount in amounts][-1]


async def failure_of(starting):
    with pytest.raises(MachineError) as stopped:
        await asyncio.wait_for((await starting).wait_stopped(), TIMEOUT_S)
    return str(stopped.value)


# --- other arguments -----------------------------------------------------------------------


@on_each_backend
async def test_a_replay_begins_with_the_first_arguments(start):
    node = await start(Bank(fee=1))
    assert await deposit(node, 100, 100) == 198
    await stop_without_snapshot(node)
    assert await deposit(await start(Bank(fee=5)), 100) == 297


@on_each_backend
async def test_arguments_can_change_until_the_first_command(start):
    node = await start(Bank(fee=1))
    await served_by(node)
    await node.stop()
    assert await deposit(await start(Bank(fee=5)), 100) == 95


async def test_a_directory_of_an_earlier_release_opens_and_keeps_its_arguments_from_then_on(start, tmp_path):
    node = await start(Bank(fee=1))
    await deposit(node, 100)
    await stop_without_snapshot(node)
    for name in ("initial-state", "results"):
        (tmp_path / "a" / name).unlink()
    for fee in (1, 5):
        node = await start(Bank(fee=fee))
        assert (await served_by(node)).balance == 99
        await stop_without_snapshot(node)


async def test_a_founder_with_other_arguments_does_not_serve(cluster):
    await cluster.start("a", "b", machine=lambda: Bank(fee=1))
    await served_by(await cluster.leader())

    async def start():
        return (await cluster.start("c", machine=lambda: Bank(fee=5)))[0]

    assert "created with different initial states" in await failure_of(start())
    assert not (cluster.directory / "c" / "results").exists()


# --- an edited program ---------------------------------------------------------------------


@on_each_backend
@pytest.mark.ci
async def test_an_orderly_stop_under_load_leaves_nothing_to_replay(start, monkeypatch):
    node = await start(Bank())
    balances = [await deposit(node, 1)]

    async def keep_depositing():
        for _ in range(10_000):
            balance = await node.apply(1)
            balances.append(balance)

    depositors = [asyncio.create_task(keep_depositing()) for _ in range(8)]
    await until(lambda: len(balances) > 50)
    await node.stop()
    for task in depositors:
        task.cancel()
    await asyncio.gather(*depositors, return_exceptions=True)
    monkeypatch.setattr(Bank, "bonus", 1_000_000)
    bank = await served_by(await start(Bank()))
    assert bank.balance % 1_000_000 >= max(balances)
    assert bank.points - bank.balance // 1_000_000 >= max(balances)


@on_each_backend
@pytest.mark.parametrize("snapshots", [0, 1, 6])
@pytest.mark.ci
async def test_other_results_after_a_kill_stop_the_node_and_the_way_out_works(start, monkeypatch, tmp_path, snapshots):
    node = await start(Bank())
    for _ in range(snapshots):
        await deposit(node, 0)
        await node.snapshot()
    await deposit(node, 100, 100, 100)
    await stop_without_snapshot(node)
    recorded = (tmp_path / "a" / "results").read_bytes()

    with monkeypatch.context() as edit:
        edit.setattr(Bank, "bonus", 1)
        for _ in range(2):  # a snapshot that is due must not make the first attempt final
            error = await failure_of(start(Bank(), snapshots=SnapshotPolicy(entries=1)))
            assert "gives other results for the entries" in error
            assert "Start the earlier program" in error
    assert (tmp_path / "a" / "results").read_bytes() == recorded

    node = await start(Bank())
    assert (await served_by(node)).balance == 300
    await node.stop()
    monkeypatch.setattr(Bank, "bonus", 1)
    assert await deposit(await start(Bank()), 100) == 401


async def test_the_results_of_several_killed_runs_are_checked_until_the_file_is_deleted(start, monkeypatch, tmp_path):
    for balance in (100, 200, 300):
        node = await start(Bank())
        assert await deposit(node, 100) == balance
        await stop_without_snapshot(node)
    monkeypatch.setattr(Bank, "bonus", 1)
    assert f"delete {tmp_path / 'a' / 'results'}" in await failure_of(start(Bank()))
    (tmp_path / "a" / "results").unlink()
    assert (await served_by(await start(Bank()))).balance == 303


async def test_a_change_that_shows_in_no_result_is_found_in_a_small_state(start, monkeypatch, tmp_path):
    monkeypatch.setattr(replica_check, "_PERIOD_S", 0.05)
    node = await start(Bank())
    await deposit(node, 100)
    index = await node.read_index()
    await until(lambda: read_results(tmp_path / "a")[1].at >= index)
    await stop_without_snapshot(node)
    node = await start(Bank())
    assert (await served_by(node)).points == 1
    await stop_without_snapshot(node)
    monkeypatch.setattr(Bank, "points_per_deposit", 2)
    assert "gives another state after entry" in await failure_of(start(Bank()))


@on_each_backend
async def test_a_corrected_program_gets_past_the_entry_at_which_it_failed(start, monkeypatch):
    with monkeypatch.context() as bug:
        bug.setattr(Bank, "fails_at", 13)
        node = await start(Bank())
        await deposit(node, 100)
        with pytest.raises(MatchEngineError):
            await node.apply(13)
        with pytest.raises(MachineError, match="ZeroDivisionError"):
            await node.wait_stopped()
    assert (await served_by(await start(Bank()))).balance == 113


async def test_a_stop_without_time_for_its_snapshot_says_so(start, monkeypatch, caplog):
    node = await start(Bank())
    await deposit(node, 100)
    monkeypatch.setattr(group, "expected_pause_s", lambda *_: 1000.0)
    await node.stop()
    await node.wait_stopped()
    assert "stops without a snapshot" in caplog.text
    assert (await served_by(await start(Bank()))).balance == 100
