"""``Node.apply``: a command with a request id is executed once, or its caller learns that it was not executed."""

import asyncio
import time
from typing import Annotated

import msgspec
import pytest
from library_nodes import Cluster, Words

from matchengine import (
    BusyError,
    Machine,
    MatchEngineError,
    RefusedError,
    RejectedError,
    StoppedError,
    UnknownOutcomeError,
)
from matchengine.replication.contracts.backend import Failure
from matchengine.replication.host.id_shares import IdShares
from matchengine.replication.server.request_ids import REMEMBERED_S
from matchengine.replication.sessions import SessionLimits, end_named_envelope
from matchengine.replication.sessions.keyed import KEPT_NS
from matchengine.service import InvalidArgumentError


class Echo(Machine[dict[str, Annotated[int, msgspec.Meta(ge=0)]], str]):
    """Answers with as many letters as its command's numbers add up to."""

    executed: int = 0

    def execute(self, sizes):
        self.executed += 1
        return "x" * sum(sizes.values())


@pytest.fixture
async def cluster(tmp_path):
    async with Cluster(tmp_path, "a") as cluster:
        yield cluster


async def leader_of(cluster, machine=Words, **settings):
    await cluster.start(machine=machine, **settings)
    return await cluster.leader()


async def test_repetitions_get_the_first_result_also_at_once_and_after_a_snapshot_and_a_restart(cluster):
    node = await leader_of(cluster)
    assert await asyncio.gather(*(node.apply("a", request_id=name) for name in "xxyxy")) == [1, 1, 2, 1, 2]
    await node.snapshot()
    assert await node.apply("a", request_id="z") == 3
    await cluster.stop()
    node = await leader_of(cluster)
    assert [await node.apply("a", request_id=name) for name in "zyxw"] == [3, 2, 1, 4]
    assert [await node.apply("a") for _ in range(2)] == [5, 6]


async def test_a_command_that_waits_for_the_feature_level_is_not_overtaken(cluster, monkeypatch):
    node = await leader_of(cluster)
    await node.apply("a", request_id="first")
    waits = [node.snapshot]

    async def wait_begun():
        if waits:
            await waits.pop()()

    monkeypatch.setattr(node._raft.feature_levels, "wait_begun", wait_begun)
    assert await asyncio.gather(*(node.apply("a", request_id=name) for name in "xy")) == [2, 3]


async def test_a_repetition_gets_the_first_rejection(cluster):
    class Door(Machine[str, None]):
        is_open: bool = False

        def execute(self, command):
            if command == "enter" and not self.is_open:
                raise RejectedError("closed")
            self.is_open = True

    node = await leader_of(cluster, Door)
    for _ in range(2):
        with pytest.raises(RejectedError, match="closed"):
            await node.apply("enter", request_id="x")
        await node.apply("open")


async def test_an_id_belongs_to_one_command_whatever_the_order_of_its_dicts(cluster):
    node = await leader_of(cluster, Echo)
    assert await node.apply({"a": 1, "b": 2}, request_id="x") == "xxx"
    assert await node.apply({"b": 2, "a": 1}, request_id="x") == "xxx"
    with pytest.raises(InvalidArgumentError, match="'x' was used for another command"):
        await node.apply({"a": 2, "b": 2}, request_id="x")
    assert node.machine.executed == 1


async def test_bad_commands_and_ids_are_refused_before_the_log(cluster):
    node = await leader_of(cluster, Echo)
    for command, request_id, error, text in (
        ({}, "", InvalidArgumentError, "request_id: '' is empty"),
        ({}, 7, TypeError, "request_id: int is not str"),
        ({"a": -1}, "x", RejectedError, "malformed command"),
        ({"a" * 70_000: 1}, "x", RefusedError, "bytes are above the limit"),
    ):
        with pytest.raises(error, match=text):
            await node.apply(command, request_id=request_id)
    assert await node.apply({"a" * 61_000: 1}, request_id="x") == "x"
    assert node.machine.executed == 1


async def test_a_result_that_is_too_large_to_keep_is_not_made_again(cluster):
    node = await leader_of(cluster, Echo)
    assert len(await node.apply({"a": 300_000}, request_id="x")) == 300_000
    with pytest.raises(MatchEngineError, match="was executed, but its result was too large"):
        await node.apply({"a": 300_000}, request_id="x")
    assert node.machine.executed == 1


async def test_an_id_that_others_have_displaced_is_not_executed_again_within_its_time(cluster, monkeypatch):
    monkeypatch.setattr("matchengine.replication.sessions.machine.limits_at", lambda _: SessionLimits())  # less memory
    node = await leader_of(cluster, Echo, bootstrap=True)
    await node.apply({}, request_id="victim")
    size = SessionLimits().first_answer_bytes - 100
    flood = SessionLimits().first_answers_bytes // size + 1
    with monkeypatch.context() as older_leader:
        older_leader.setattr(IdShares, "try_reserve", lambda *_: True)
        older_leader.setattr(IdShares, "release", lambda *_: None)
        await asyncio.gather(*(node.apply({"a": size}, request_id=str(number)) for number in range(flood)))
    with pytest.raises(BusyError, match="may have been forgotten"):
        await node.apply({}, request_id="victim")
    assert node.machine.executed == 1 + flood
    assert REMEMBERED_S * 10**9 < KEPT_NS
    monkeypatch.setattr(node._raft.group, "now_ns", lambda: time.time_ns() + (REMEMBERED_S + 1) * 10**9)
    assert await node.apply({}, request_id="later") == ""


@pytest.mark.parametrize("is_logged", [False, True])
async def test_a_command_with_an_unknown_outcome_is_executed_once_when_it_is_repeated(cluster, is_logged):
    node = await leader_of(cluster)
    await node.apply("other")
    commands = node._raft.group.commands

    def lose(command, done):
        del commands.propose_now
        if is_logged:
            commands.propose_now(command, lambda _outcome: None)
        done(Failure(UnknownOutcomeError("lost")))

    commands.propose_now = lose
    with pytest.raises(UnknownOutcomeError):
        await node.apply("a", request_id="x")
    assert await node.apply("a", request_id="x") == 1
    assert await node.apply("a") == 2
    assert len(node._raft.machine) == 1, "the failed session is closed"


async def test_a_caller_that_gives_up_leaves_its_command_in_flight(cluster):
    node = await leader_of(cluster)
    first = asyncio.create_task(node.apply("a", request_id="x"))
    await asyncio.sleep(0)
    first.cancel()
    assert await node.apply("a", request_id="x") == 1
    assert await node.query(Words.count, "a") == 1


async def test_commands_continue_after_their_session_has_ended(cluster):
    node = await leader_of(cluster)
    await node.apply("a")
    await node._raft.propose_envelope(end_named_envelope("node"))
    assert len(node._raft.machine) == 0
    assert await asyncio.gather(*(node.apply("a") for _ in range(2000))) == list(range(2, 2002))


async def test_a_query_raises_its_own_error_and_its_result_is_a_copy(cluster):
    node = await leader_of(cluster)
    with pytest.raises(KeyError):
        await node.query(Words.count, "a")
    (await node.query(Words.copy)).counts["a"] = 5
    assert await node.apply("a") == 1


async def test_a_node_that_does_not_run_says_so(cluster):
    with pytest.raises(StoppedError, match="is not running"):
        await cluster.make("a").apply("a")
