"""On both backends, a request for a snapshot succeeds only when one is written, also if another is under way."""

import asyncio
import threading

import pytest
from backend_nodes import ALONE, TIMEOUT_S, Journal

from async_waiting import until
from matchengine.errors import MatchEngineError, NothingNewError, RefusedError, UnstorableStateError

pytestmark = pytest.mark.parametrize("engine", ["matchengine", pytest.param("hashicorp", marks=pytest.mark.ci)])


class Gated(Journal):
    """Its snapshots are written once ``may_end`` is set, or fail then with the next of ``errors``."""

    def __init__(self):
        super().__init__()
        self.errors = []
        self.attempts = 0
        self.may_end = threading.Event()
        self.may_end.set()

    def snapshot(self):
        return self._gated(super().snapshot())

    def _gated(self, chunks):
        self.attempts += 1
        self.may_end.wait(TIMEOUT_S)
        if self.errors:
            raise self.errors.pop(0)
        yield from chunks


async def two_requests(nodes, *errors):
    """A node, and the results of a snapshot and of a request that is made while that snapshot is written."""
    machine = Gated()
    node = await nodes.led(machine=machine, timing=ALONE)
    await node.propose(b"a")
    machine.errors = list(errors)
    machine.attempts = 0
    machine.may_end.clear()
    first = asyncio.create_task(node.group.snapshot())
    try:
        await until(lambda: machine.attempts)
        second = asyncio.create_task(node.group.snapshot())
        ended, _ = await asyncio.wait([first, second], timeout=0.05)
        assert not ended
    finally:
        machine.may_end.set()
    return node, await asyncio.gather(first, second, return_exceptions=True)


async def test_a_request_waits_for_the_snapshot_that_is_under_way(nodes):
    node, results = await two_requests(nodes)
    assert results == [node.group.applied] * 2
    assert node.machine.attempts == 1
    with pytest.raises(NothingNewError):
        await node.snapshot()


@pytest.mark.parametrize("error", [RefusedError, UnstorableStateError])
async def test_a_failure_reaches_both_requests_and_each_later_one_is_a_new_attempt(nodes, error):
    node, results = await two_requests(nodes, error("first"), error("second"))
    results += await asyncio.gather(node.snapshot(), return_exceptions=True)
    assert all(isinstance(each, MatchEngineError) and not isinstance(each, NothingNewError) for each in results)
    assert await node.snapshot() == node.group.applied
    assert node.machine.attempts == 3
    with pytest.raises(NothingNewError):
        await node.snapshot()


async def test_a_failure_that_stops_the_node_reaches_both_requests_and_a_later_one(nodes):
    node, results = await two_requests(nodes, OSError("the disk is broken"))
    results += await asyncio.gather(node.group.snapshot(), return_exceptions=True)
    assert all(isinstance(each, Exception) and not isinstance(each, NothingNewError) for each in results)
