"""A node whose classes give the data another meaning than the cluster's stops before it serves a value."""

import asyncio
import enum
from contextlib import suppress

import pytest
from backend_nodes import ALONE
from library_nodes import TIMEOUT_S, Cluster, served_by, stop_without_snapshot
from tests.replication.conftest import on_each_backend

from async_waiting import until
from matchengine import Machine, MachineError, MatchEngineError, Node, NodeConfig
from matchengine.cluster.processes import free_addresses

Status = enum.Enum("Status", "OPEN PAID")
Inserted = enum.Enum("Status", "OPEN REFUNDED PAID")


def orders(status, amount=int):
    class Orders(Machine[status, str]):
        names: list[str] = []
        total: amount = 0

        def execute(self, command):
            self.names.append(command.name)
            return command.name

    return Orders


Orders = orders(Status)
Misreading = orders(Inserted)


async def stop_of(node):
    """The error that stops the node, which must serve no read before."""
    stopping = asyncio.create_task(node.wait_stopped())
    try:
        async with asyncio.timeout(TIMEOUT_S):
            while not stopping.done():
                with suppress(MatchEngineError):
                    await node.read_index()
                    pytest.fail(f"the node serves {node.machine.names}")
                await asyncio.sleep(0.01)
    finally:
        # The node may stop after its test has lost interest, and asyncio reports an error that nobody took.
        stopping.cancel()
    with pytest.raises(MachineError) as caught:
        await stopping
    return str(caught.value)


async def refusal_of(node):
    """As :func:`stop_of`, for a node that has a leader at once, and so may stop before its start has ended."""
    try:
        await node.start()
    except MachineError as error:
        return str(error)
    return await stop_of(node)


@on_each_backend
@pytest.mark.ci
async def test_two_founders_that_differ_wait_for_the_third_and_the_odd_one_stops(tmp_path, settings, caplog):
    """The odd one leads meanwhile, and would answer REFUNDED."""
    async with Cluster(tmp_path, "abc") as cluster:
        settings["members"] = cluster.members
        (first,) = await cluster.start("a", machine=Orders, **settings)
        (odd,) = await cluster.start("c", machine=Misreading, **settings)
        stopping = asyncio.create_task(stop_of(odd))
        await until(lambda: caplog.text.count("Neither serves") == 2)
        client = first.client(timeout_s=TIMEOUT_S)

        async def pay():
            async with client:
                return await client.apply(Status.PAID)

        async def make_odd_one_lead():
            if first.is_leader:
                await first.transfer_leadership("c")
            return odd.is_leader

        await until(make_odd_one_lead, despite=MatchEngineError)
        paying = asyncio.create_task(pay())
        snapshot = asyncio.create_task(odd.snapshot())
        await cluster.start("b", machine=Orders, **settings)
        error = await stopping
        assert "the member PAID of the command" in error
        assert "Start this node with the program of the others" in error
        with pytest.raises(MatchEngineError):
            await snapshot
        # The odd one may have stopped before it answered the new node, which then cannot help to elect a leader.
        (corrected,) = await cluster.start("c", machine=Orders, **settings)
        assert await paying == "PAID"
        assert (await served_by(corrected)).names == ["PAID"]


@pytest.mark.ci
async def test_founders_among_which_no_majority_can_agree_serve_nothing(tmp_path):
    async with Cluster(tmp_path, "ab") as cluster:
        nodes = [cluster.make("a", Orders()), cluster.make("b", Misreading())]
        stopping = [asyncio.create_task(refusal_of(node)) for node in nodes]
        done, waiting = await asyncio.wait(stopping, return_when=asyncio.FIRST_COMPLETED)
        for task in waiting:
            task.cancel()
        await asyncio.gather(*waiting, return_exceptions=True)
        assert "the member PAID of the command" in done.pop().result()


@pytest.fixture
def configs(tmp_path, settings):
    """The only voter, and a node that is to be added."""
    first, second = free_addresses(2)
    return (
        NodeConfig("a", first, tmp_path / "a", bootstrap=True, timing=ALONE, **settings),
        NodeConfig("b", second, tmp_path / "b", timing=ALONE, **settings),
    )


@on_each_backend
@pytest.mark.ci
async def test_a_member_that_was_added_while_it_was_down_stops_and_starts_with_the_right_program(configs):
    first, second = configs
    async with Node(first, Orders()) as leader, leader.client(timeout_s=TIMEOUT_S) as client:
        await client.apply(Status.PAID)
        await leader.add_nonvoter("b", second.address)
        assert "PAID of the command was 2 and is now 3" in await refusal_of(Node(second, Misreading()))
        async with Node(second, Orders()) as corrected:
            assert (await served_by(corrected)).names == ["PAID"]


@pytest.mark.ci
async def test_another_type_of_the_state_needs_a_stop_of_the_whole_cluster(configs):
    """No node has a snapshot, so the own files of each would allow it."""
    first, second = configs
    widened = orders(Status, amount=float)
    async with Node(first, Orders()) as leader, leader.client(timeout_s=TIMEOUT_S) as client:
        await client.apply(Status.PAID)
        async with Node(second, Orders()) as member:
            await leader.add_nonvoter("b", second.address)
            await served_by(member)
            await stop_without_snapshot(member)
        error = await refusal_of(Node(second, widened()))
        assert "Orders.total was int and is now float" in error
        assert "a stop of the whole cluster" in error
        await client.close()
        await stop_without_snapshot(leader)
    async with Node(first, widened()), Node(second, widened()) as member:
        assert (await served_by(member)).names == ["PAID"]
