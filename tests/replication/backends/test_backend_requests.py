"""The limit for pending requests to the Raft process, and what must not depend on it."""

import asyncio

import pytest
from backend_nodes import Journal, small

from async_waiting import until
from matchengine.errors import BusyError
from matchengine.replication.backends.hashicorp import pending_requests

pytestmark = [pytest.mark.ci, pytest.mark.parametrize("engine", ["hashicorp"])]


class Observed(Journal):
    """Counts its snapshots."""

    def __init__(self):
        super().__init__()
        self.snapshots = 0

    def snapshot(self):
        self.snapshots += 1
        return super().snapshot()


async def test_a_due_snapshot_is_taken_although_the_limit_is_reached(nodes, monkeypatch):
    node = await nodes.led(machine=Observed(), snapshots=small(10))
    node.machine.snapshots = 0  # without the initial state
    monkeypatch.setattr(pending_requests, "_MAX_REQUESTS", 1)
    for _ in range(10):
        node.propose(b"x")
    # The answer to the first barrier comes after the commands, so it is pending when the snapshot is due.
    found = await asyncio.gather(node.barrier(), node.barrier(), return_exceptions=True)
    assert isinstance(found[1], BusyError)
    await until(lambda: node.machine.snapshots)
