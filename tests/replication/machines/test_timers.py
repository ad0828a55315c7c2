"""Timers of real nodes: the leader applies a command when it is due, although no client sends one."""

import asyncio
import json
import time

import pytest
from library_nodes import TIMEOUT_S, Cluster

from async_waiting import until
from command_line import run_here
from matchengine import Machine, MachineClient, timer
from matchengine.replication.server.metrics import MetricsPage
from tiers import ci


class Bell(Machine[int, None]):
    """A command above 0 sets the time at which it rings, and 0 makes it ring if that has come."""

    due_ns: int = 0
    rung_by: list[str] = []

    def execute(self, due_ns: int) -> None:
        if due_ns:
            self.due_ns = due_ns
        elif 0 < self.due_ns <= self.entry.appended_at:
            self.due_ns = 0
            self.rung_by.append(self.entry.client)

    @timer
    def ring(self) -> tuple[int, int] | None:
        return (self.due_ns, 0) if self.due_ns else None


@pytest.mark.parametrize("engine", ["matchengine", *ci(["hashicorp"])])
async def test_a_timer_applies_its_command_and_leaves_no_session(single, engine, request):
    if engine == "hashicorp":
        request.getfixturevalue("go_programs")
    async with single.make("a", Bell(), members=single.members, engine=engine) as node:
        async with node.client() as client:
            await client.apply(time.time_ns() + 50_000_000)
        await until(lambda: node.machine.rung_by == ["timers"] and len(node._raft.machine) == 0)


@pytest.mark.ci
async def test_the_next_leader_applies_the_command(cluster):
    nodes = await cluster.start(machine=Bell)
    leader = await cluster.leader()
    async with MachineClient(Bell, cluster.addresses, timeout_s=TIMEOUT_S) as client:
        await client.apply(time.time_ns() + 1_000_000_000)
        await leader.stop()
    await until(lambda: all(node.machine.rung_by == ["timers"] for node in nodes if node is not leader))


async def test_a_timer_that_returns_something_else_is_logged(single, caplog):
    class Broken(Bell):
        @timer
        def in_seconds(self):
            return 1.5, 0

    async with single.make("a", Broken()) as node, node.client() as client:
        await client.apply(1)
        await until(lambda: node.machine.rung_by)
    assert caplog.text.count("timer Broken.in_seconds failed") == 1
    assert "(1.5, 0) is neither None nor a time in whole nanoseconds with a command" in caplog.text


class Fragile(Machine[int, None]):
    """Its timer fails while the divisor is 0."""

    divisor: int = 0

    def execute(self, divisor: int) -> None:
        self.divisor = divisor

    @timer
    def due(self) -> tuple[int, int]:
        return 2**62 // self.divisor, 1


async def wait_for_failing(node, names):
    async def are_failing():
        return (await node.status()).failing_timers == names

    await until(are_failing)


@pytest.mark.parametrize("engine", ["matchengine", *ci(["hashicorp"])])
async def test_status_and_metrics_show_a_timer_for_as_long_as_it_fails(single, engine, request):
    if engine == "hashicorp":
        request.getfixturevalue("go_programs")
    async with single.make("a", Fragile(), members=single.members, engine=engine) as node, node.client() as client:
        await wait_for_failing(node, ("Fragile.due",))
        assert b"matchengine_timers_failing 1.0" in await MetricsPage(node._raft).make()
        await client.apply(1)
        await wait_for_failing(node, ())
        assert b"matchengine_timers_failing 0.0" in await MetricsPage(node._raft).make()


@pytest.mark.ci
async def test_a_former_leader_reports_no_failing_timer(cluster):
    await cluster.start(machine=Fragile)
    leader = await cluster.leader()
    await wait_for_failing(leader, ("Fragile.due",))
    await leader.transfer_leadership()
    await wait_for_failing(leader, ())


@pytest.mark.ci
def test_cluster_status_names_a_failing_timer(tmp_path, portal):
    with portal.wrap_async_context_manager(portal.call(lambda: Cluster(tmp_path, "a"))) as cluster:
        [node] = portal.call(lambda: cluster.start(machine=Fragile))
        [address] = cluster.addresses
        portal.call(wait_for_failing, node, ("Fragile.due",))
        status = run_here("cluster", "status", "--addresses", address)
        assert status.code == 4
        assert "the timer Fragile.due fails" in status.out
        as_json = json.loads(run_here("cluster", "status", "--json", "--addresses", address).out)
        assert as_json["failing_timers"] == ["Fragile.due"]


def test_a_timer_cannot_be_async():
    with pytest.raises(TypeError, match="sleep is a coroutine function"):
        timer(asyncio.sleep)
