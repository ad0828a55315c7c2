"""Commands of concurrent callers share requests, and each keeps its order, answer, timeout and cancellation."""

import asyncio

import pytest

from async_waiting import until
from matchengine import Client
from matchengine.errors import NotSentError, SessionRefusedError, StoppedError
from matchengine.replication.host import group
from matchengine.replication.sessions.costs import CommandCost

COMMANDS = [b"%d" % number for number in range(200)]
SLOW = CommandCost(execute_s=0.002, window=64)


@pytest.fixture
async def cluster(memory_cluster, monkeypatch):
    monkeypatch.setattr(group, "perf_counter", lambda: 0.0)  # commands take no time
    async with memory_cluster(2) as cluster:
        yield cluster


@pytest.fixture
async def client(cluster):
    async with Client([node.address for node in cluster.nodes], timeout_s=120) as client:
        await client.apply(b"hello")
        cluster.recorder.commands.clear()
        cluster.batches.clear()
        yield client


async def apply_all(cluster, client, commands):
    assert await asyncio.gather(*map(client.apply, commands)) == [b"did " + each for each in commands]
    assert cluster.recorder.commands == commands


async def test_concurrent_commands_share_requests(cluster, client):
    await apply_all(cluster, client, COMMANDS)
    cluster.recorder.commands.clear()
    cluster.batches.clear()
    await apply_all(cluster, client, COMMANDS)
    assert [size for _, size in cluster.batches] == [128, 72]


async def test_slow_commands_get_their_sequences_a_window_at_a_time(cluster, client, monkeypatch):
    monkeypatch.setattr(cluster.machine, "cost_of", lambda _session_id: SLOW)
    await client.apply(b"learns the window")
    cluster.recorder.commands.clear()
    cluster.batches.clear()
    await apply_all(cluster, client, COMMANDS)
    assert [size for _, size in cluster.batches] == [64, 64, 64, 8]


async def test_after_an_outage_only_a_window_of_commands_that_were_given_up_is_executed(cluster, client, monkeypatch):
    monkeypatch.setattr(cluster.machine, "cost_of", lambda _session_id: SLOW)
    await client.apply(b"learns the window")
    cluster.recorder.commands.clear()
    cluster.leader = None
    calls = [asyncio.create_task(client.apply(command)) for command in COMMANDS]
    await until(lambda: len(client.session.driver.commands) > 0)
    for call in calls:
        call.cancel()
    cluster.leader = cluster.nodes[1]
    await client.apply(b"last")
    assert cluster.recorder.commands == [*COMMANDS[:64], b"last"]


async def test_commands_that_are_answered_in_part_continue_at_the_next_leader(cluster, client):
    first, successor = cluster.nodes

    def cut(node, position):
        is_cut = node is first and position > 0
        if is_cut:
            cluster.leader = successor
        return is_cut

    cluster.cut = cut
    await apply_all(cluster, client, COMMANDS[:140])
    cluster.recorder.commands.clear()
    await apply_all(cluster, client, COMMANDS[:3])
    assert cluster.batches[-1] == (successor, 3)


async def test_a_command_that_is_given_up_before_its_batch_is_dropped(cluster, client):
    calls = [asyncio.create_task(client.apply(each)) for each in (b"a", b"b", b"c")]
    await asyncio.sleep(0)
    calls.pop(1).cancel()
    assert await asyncio.gather(*calls) == [b"did a", b"did c"]
    assert cluster.recorder.commands == [b"a", b"c"]


async def test_a_timeout_ends_only_its_own_call(cluster, client):
    patient = asyncio.create_task(client.apply(b"a"))
    await asyncio.sleep(0)
    client.timeout_s = 0
    with pytest.raises(NotSentError):
        await client.apply(b"b")
    assert await patient == b"did a"
    assert cluster.recorder.commands == [b"a"]


@pytest.mark.parametrize("way", ["apply", "with an id", "slices"])
async def test_a_command_that_times_out_while_there_is_no_leader_is_never_sent(cluster, client, way):
    cluster.leader = None
    first = asyncio.create_task(client.apply(b"a"))
    await until(lambda: not client.session.has_stream)
    client.timeout_s = 0.02
    call = {
        "apply": lambda: client.apply(b"b"),
        "with an id": lambda: client.apply(b"b", request_id="b"),
        "slices": lambda: anext(client.slices(b"b")),
    }[way]
    for _ in range(2):
        with pytest.raises(NotSentError):
            await call()
    cluster.leader = cluster.nodes[1]
    client.timeout_s = 120
    await asyncio.gather(first, client.apply(b"c"))
    assert cluster.recorder.commands == [b"a", b"c"]


@pytest.mark.parametrize("turns", [0, 5])
async def test_submit_waits_for_no_leader_although_a_batch_does(cluster, client, turns):
    cluster.leader = None
    calls = [asyncio.create_task(client.apply(b"a"))]
    await until(lambda: not client.session.has_stream)
    for command in (b"b", b"d"):
        calls.append(asyncio.create_task(client.apply(command)))
        for _ in range(1 + turns):
            await asyncio.sleep(0)
        calls.append(await client.submit(command.upper()))
    cluster.leader = cluster.nodes[1]
    await asyncio.gather(*calls)
    assert cluster.recorder.commands == [b"a", b"b", b"B", b"d", b"D"]


async def test_a_batch_ends_although_its_callers_have_left(cluster, client):
    cluster.leader = None
    calls = []
    for _ in range(2):  # the second batch leaves before the node has refused the first
        calls.append(asyncio.create_task(client.apply(b"a")))
        while len(client.session.driver.commands) < len(calls):  # noqa: ASYNC110
            await asyncio.sleep(0)
    for call in calls:
        call.cancel()
    cluster.leader = cluster.nodes[0]
    assert await client.apply(b"b") == b"did b"
    assert cluster.recorder.commands == [b"a", b"a", b"b"]


@pytest.mark.parametrize("turns", range(4))
async def test_submit_keeps_its_place_among_batched_commands(cluster, client, turns):
    first = asyncio.create_task(client.apply(b"a"))
    for _ in range(turns):
        await asyncio.sleep(0)
    _, submitted, _ = await asyncio.gather(first, client.submit(b"b"), client.apply(b"c"))
    assert await submitted == b"did b"
    assert cluster.recorder.commands == [b"a", b"b", b"c"]


async def test_the_commands_before_a_refused_one_get_their_answers(cluster, client):
    *answers, refused, later = await asyncio.gather(
        *map(client.apply, (b"a", b"b", b"bad", b"c")), return_exceptions=True
    )
    assert answers == [b"did a", b"did b"]
    assert type(refused) is type(later) is SessionRefusedError
    assert cluster.recorder.commands == [b"a", b"b"]


async def test_closing_ends_the_calls_in_flight_and_those_that_wait(client):
    calls = asyncio.gather(*map(client.apply, COMMANDS * 6), return_exceptions=True)
    for _ in range(3):
        await asyncio.sleep(0)
    await client.close()
    assert set(map(type, await calls)) == {StoppedError}


async def test_a_batch_that_fails_at_once_holds_up_no_others(client):
    """An eager task lets the batch fail even before its creation returns."""
    await client.close()
    asyncio.get_running_loop().set_task_factory(asyncio.eager_task_factory)
    try:
        for _ in range(3):
            with pytest.raises(StoppedError):
                await client.apply(b"a")
    finally:
        asyncio.get_running_loop().set_task_factory(None)


@pytest.mark.parametrize("turns", range(4))
async def test_slices_say_that_a_command_was_not_sent_only_if_it_has_no_effect(cluster, client, turns, monkeypatch):
    async def first_slice():
        return await anext(client.slices(b"b"))

    loop = asyncio.get_running_loop()
    earlier = asyncio.create_task(client.apply(b"a"))
    sliced = asyncio.create_task(first_slice())
    loop.call_soon(setattr, client, "timeout_s", 120)
    client.timeout_s = 0.5
    for _ in range(1 + turns):
        await asyncio.sleep(0)
    clock = loop.time
    monkeypatch.setattr(loop, "time", lambda: clock() + 0.5)
    _, outcome = await asyncio.gather(earlier, sliced, return_exceptions=True)
    await client.apply(b"c")
    assert isinstance(outcome, NotSentError) == (b"b" not in cluster.recorder.commands)
