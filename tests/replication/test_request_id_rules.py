"""Request ids under a heavy caller, a wrong clock and a new release of the program."""

import asyncio
import time

import msgspec
import pytest
from library_nodes import Cluster

from matchengine import BusyError, Machine
from matchengine.replication.admission.caller import CALLER, CLIENT
from matchengine.replication.contracts.levels import KEY_SHARES
from matchengine.replication.sessions import machine as session_machine
from matchengine.replication.sessions.table import limits_at
from matchengine.service import InvalidArgumentError

LARGE = 250_000


class Pages(Machine[int, tuple[int, str]]):
    executed: int = 0

    def execute(self, size):
        self.executed += 1
        return self.executed, "x" * size


@pytest.fixture(autouse=True)
def little_memory(monkeypatch):
    """The memory of the lower levels fills sooner."""
    monkeypatch.setattr(session_machine, "limits_at", lambda level: limits_at(min(level, KEY_SHARES - 1)))


@pytest.fixture
async def cluster(tmp_path):
    async with Cluster(tmp_path, "a") as cluster:
        yield cluster


@pytest.fixture
async def node(cluster):
    await cluster.start(machine=Pages)
    return await cluster.leader()


def set_clock(node, ahead_s):
    node._raft.group.clock.stamp_ns = lambda: time.time_ns() + ahead_s * 10**9


def at_once(node, count, size, prefix=""):
    calls = (node.apply(size, request_id=f"{prefix}/{number}") for number in range(count))
    return asyncio.gather(*calls, return_exceptions=True)


@pytest.mark.parametrize("who", [CALLER, CLIENT], ids=["identity", "connection"])
async def test_a_caller_exhausts_only_its_own_share_and_only_for_a_while(node, who):
    who.set("heavy")
    first, *_, last = await at_once(node, 200, LARGE)
    assert isinstance(last, BusyError)
    assert "its whole share" in str(last)
    assert await node.apply(LARGE, request_id="/0") == first
    executed = node.machine.executed
    who.set("light")
    assert await at_once(node, 200, 0, "light") == [(executed + number, "") for number in range(1, 201)]
    who.set("heavy")
    set_clock(node, 61)
    await at_once(node, 100, LARGE, "later")
    assert node.machine.executed == executed + 300


async def test_a_new_leader_counts_the_ids_of_the_one_before(cluster, node):
    first, *_ = await at_once(node, 100, LARGE)
    await cluster.stop()
    await cluster.start(machine=Pages)
    node = await cluster.leader()
    await at_once(node, 100, LARGE, "more")
    assert await node.apply(LARGE, request_id="/0") == first


async def test_ids_age_again_after_a_wrong_clock_and_keep_their_results(node):
    set_clock(node, 86_000)
    await node.apply(0, request_id="forgotten")
    set_clock(node, 86_400)
    first = await node.apply(0, request_id="kept")
    set_clock(node, 0)
    for wave in range(8):
        await at_once(node, 10, LARGE, wave)
    assert await node.apply(0, request_id="kept") == first
    set_clock(node, 600)
    await at_once(node, 80, LARGE, "later")
    assert node.machine.executed == 162


async def test_an_id_outlasts_a_clock_that_was_behind_for_a_moment(node):
    first = await node.apply(0, request_id="x")
    for ahead_s in (-86_400, 0):
        set_clock(node, ahead_s)
        await node.apply(0, request_id=str(ahead_s))
    assert await node.apply(0, request_id="x") == first


async def test_a_repetition_is_recognized_by_a_release_with_new_fields(cluster):
    old = [("cents", int), ("currency", str, "EUR")]
    for fields in (old, [*old, ("memo", str, "")], [("fee", int, 0), *old, ("memo", str, ""), ("tags", list[str], [])]):
        deposit = msgspec.defstruct("Deposit", fields, kw_only=True)

        class Till(Machine[deposit, int]):
            cents: int = 0

            def execute(self, command):
                self.cents += command.cents
                return self.cents

        await cluster.start(machine=Till)
        node = await cluster.leader()
        assert await node.apply(deposit(cents=100), request_id="x") == 100
        with pytest.raises(InvalidArgumentError, match="another command, which was executed"):
            await node.apply(deposit(cents=100, currency="USD"), request_id="x")
        await cluster.stop()
