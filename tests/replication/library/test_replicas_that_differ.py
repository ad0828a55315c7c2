"""Replicas that differ say so in their logs, and equal ones do not."""

from __future__ import annotations

import itertools

import pytest

from async_waiting import until
from matchengine import Machine
from matchengine.replication.host import clock_watch, measurements, replica_check

DRAWS = itertools.count()


class Drawing(Machine[str, int]):
    """Not deterministic, because all replicas of this process draw from one counter."""

    kept: int = 0
    text: str = ""

    def execute(self, command: str) -> int:
        self.text = command
        if command == "keep":
            self.kept = next(DRAWS)
        return next(DRAWS) if command == "tell" else 0


@pytest.fixture
async def pair(cluster, monkeypatch):
    monkeypatch.setattr(replica_check, "_QUIET_S", 0.02)
    monkeypatch.setattr(clock_watch, "_INTERVAL_S", 0.05)
    (first,) = await cluster.start("a", machine=Drawing, bootstrap=True)
    (second,) = await cluster.start("b", machine=Drawing, listen="")
    await (await cluster.leader()).add_voter("b", cluster.members["b"])
    return first, second


def differences(caplog):
    return sorted(text for text in caplog.messages if text.startswith("replicas differ"))


async def compared(nodes):
    """Wait until both nodes have hashed their states at the leader's last entry, and have compared them since."""
    checks = [node._raft.group.replica_check for node in nodes]
    wanted = await nodes[0].read_index()
    await until(lambda: all("state" in check.checksums and check._state.at >= wanted for check in checks))
    for node in nodes:
        await node._raft.group.clock._compare(is_urgent=False)


@pytest.mark.ci
async def test_a_difference_that_no_answer_shows_is_logged_once_by_each_node(pair, caplog):
    async with pair[0].client() as client:
        await client.apply("equal")
        await compared(pair)
        assert differences(caplog) == []
        for _ in range(2):
            await client.apply("keep")
            await compared(pair)
    first, second = differences(caplog)
    assert first.startswith("replicas differ: nodes a and b have different states at entry ")
    assert "nodes b and a" in second and "not deterministic" in second and "cluster status" in second


@pytest.mark.ci
async def test_a_large_state_is_not_hashed_and_its_answers_are_compared(pair, caplog, monkeypatch):
    monkeypatch.setattr(replica_check, "_MAX_STATE_BYTES", 1000)
    monkeypatch.setattr(measurements, "_MINUTE_NS", 1)  # each entry has a minute of its own
    async with pair[0].client() as client:
        await client.apply("x" * 2000)
        for node in pair:
            await node.read_index()
            await node.snapshot()
        large_from = await pair[0].read_index()
        for _ in range(2):
            await client.apply("tell")
        await pair[1].read_index()
        await until(lambda: len(differences(caplog)) == 2)
    assert all("gave different answers" in text for text in differences(caplog))
    assert pair[0]._raft.group.replica_check._state.at <= large_from
