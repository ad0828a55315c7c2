"""When a traced entry got where, told from what the node said of itself meanwhile."""

import asyncio
from itertools import count
from types import SimpleNamespace

import pytest

from matchengine.errors import NotLeaderError
from matchengine.replication.host import tracing
from matchengine.replication.host.tracing import trace_entry


def status(last, durable, commit, **matches):
    peers = tuple(SimpleNamespace(id=name, match=match) for name, match in matches.items())
    return SimpleNamespace(last_index=last, durable_index=durable, commit_index=commit, peers=peers)


class Node:
    """Says one status after the other, the last one for ever; its barrier ends at the look ``executed``."""

    def __init__(self, *statuses, executed):
        self.statuses = list(statuses)
        self.executed = executed
        self.entry = asyncio.get_running_loop().create_future()
        self.looks = 0

    async def barrier(self):
        return await self.entry

    async def status(self):
        self.looks += 1
        if self.looks == self.executed:
            self.entry.set_result(7)
        return self.statuses.pop(0) if len(self.statuses) > 1 else self.statuses[0]


@pytest.fixture(autouse=True)
def _clock(monkeypatch):
    """Each look at the clock takes a tenth of a second."""
    ticks = count()
    monkeypatch.setattr(tracing, "perf_counter", lambda: next(ticks) / 10)


async def test_each_step_has_the_time_of_the_first_look_that_shows_it():
    steps = [
        status(6, 6, 6, b=6, c=6),
        status(7, 6, 6, b=6, c=6),
        status(7, 6, 6, b=7, c=6),
        status(7, 7, 7, b=7, c=6),
        status(7, 7, 7, b=7, c=6),
        status(7, 7, 7, b=7, c=7),
    ]
    found = await trace_entry(Node(*steps, executed=4))
    assert (found.index, found.logged_s, found.durable_s, found.committed_s) == (7, 0.2, 0.4, 0.4)
    assert found.acknowledged_s["b"] == 0.3
    assert found.acknowledged_s["c"] > found.executed_s > found.committed_s


async def test_a_follower_that_is_silent_is_left_out():
    assert [*(await trace_entry(Node(status(7, 7, 7, b=7, c=0), executed=1))).acknowledged_s] == ["b"]


async def test_a_backend_that_tells_less_gives_less():
    found = await trace_entry(Node(status(7, 0, 7), executed=1))
    assert (found.durable_s, found.acknowledged_s) == (None, {})


async def test_a_follower_traces_nothing():
    async def trace():
        node = Node(status(7, 7, 7), executed=0)
        node.entry.set_exception(NotLeaderError("b", "b:1"))
        await trace_entry(node)

    with pytest.raises(NotLeaderError):
        await trace()
