"""No read of the machine runs while another thread copies it."""

import asyncio
import threading

import pytest
from backend_nodes import TIMEOUT_S, Journal
from tests.replication.conftest import on_each_backend

pytestmark = on_each_backend


class Held(Journal):
    """Its ``snapshot`` lasts until the test lets it end."""

    def __init__(self):
        super().__init__()
        self.has_begun, self.may_end = threading.Event(), threading.Event()
        self.is_copying = False

    def snapshot(self):
        if not self.entries:  # the initial state
            return super().snapshot()
        self.is_copying = True
        self.has_begun.set()
        self.may_end.wait(TIMEOUT_S)
        self.is_copying = False
        return super().snapshot()


COPIES = {
    "snapshot": lambda node: node.snapshot(),
    "backup or state hash": lambda node: node.examine_copy(lambda: node.machine.snapshot().__iter__),
}


@pytest.mark.parametrize("copy", COPIES)
async def test_a_read_waits_until_the_state_has_been_copied(nodes, copy):
    machine = Held()
    node = await nodes.led(machine=machine)
    await node.propose(b"x")

    async def read():
        await node.wait_applied(0)
        return machine.is_copying

    copying = asyncio.create_task(COPIES[copy](node))
    try:
        assert await asyncio.to_thread(machine.has_begun.wait, TIMEOUT_S)
        reading = asyncio.create_task(read())
        await node.status()
        await asyncio.sleep(0)
    finally:
        machine.may_end.set()
    async with asyncio.timeout(TIMEOUT_S):  # no further command comes that would wake the read
        assert await reading is False
    await copying
