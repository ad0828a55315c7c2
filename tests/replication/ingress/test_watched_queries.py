"""The watches of one node: what is evaluated, what is sent, and when a watch ends."""

import asyncio

import pytest

from matchengine.errors import NotLeaderError, StoppedError
from matchengine.replication.ingress.watches import CONFIRM_S, PAUSE_S, Update, Watches
from shifted_loop import on_shifted_loop

pytestmark = on_shifted_loop


class Node:
    """A leader whose machine answers every query with ``value``."""

    is_leader = machine_is_readable = True
    leader_address = ""

    def __init__(self):
        self.applied = self.committed = 1
        self.value = b""
        self.queries = []
        self.confirmations = 0
        self.changed = asyncio.Event()
        self.watches = Watches(self, self.query, asyncio.sleep, asyncio.Event)
        self.tasks = [asyncio.create_task(work) for work in (self.watches.publish(), self.watches.confirm())]

    def query(self, request):
        assert self.machine_is_readable
        self.queries.append(request)
        return self.value

    async def confirm_read_index(self):
        self.confirmations += 1
        return self.committed

    async def reach(self, _index):
        self.changed.clear()
        await self.changed.wait()

    async def wait_beyond(self, index):
        while self.applied <= index:
            await self.reach(index)

    async def apply(self, value):
        self.applied, self.value = self.applied + 1, value
        self.changed.set()
        await passes(2 * PAUSE_S)

    async def watch(self, request=b"", may_send=None):
        """The list of the updates that are sent, and the task that sends them."""
        updates = []

        async def send(update):
            updates.append(update)
            if may_send is not None:
                await may_send.wait()

        self.tasks.append(asyncio.create_task(self.watches.serve(request, send)))
        await passes(0)
        return updates, self.tasks[-1]


async def passes(seconds):
    await asyncio.get_running_loop().passes(seconds)


@pytest.fixture
async def node():
    node = Node()
    yield node
    for task in node.tasks:
        task.cancel()
    await asyncio.gather(*node.tasks, return_exceptions=True)


async def test_equal_queries_are_evaluated_once_and_only_changes_are_sent(node):
    (first, _), (second, _), _ = await node.watch(b"a"), await node.watch(b"a"), await node.watch(b"b")
    await node.apply(b"")
    await node.apply(b"new")
    assert first == second == [Update(b"", 1, is_confirmed=True), Update(b"new", 3, is_confirmed=False)]
    assert node.queries == [b"a", b"b"] * 3


async def test_idle_watches_share_one_confirmation_and_run_no_query(node):
    (first, _), (second, _) = await node.watch(b"a"), await node.watch(b"b")
    node.confirmations, node.queries = 0, []
    await passes(CONFIRM_S)
    assert first[1:] == second[1:] == [Update(None, 1, is_confirmed=True)]
    assert (node.confirmations, node.queries) == (1, [])


async def test_nothing_runs_after_the_last_watcher_has_gone(node):
    _, task = await node.watch()
    task.cancel()
    await passes(CONFIRM_S)
    node.confirmations, node.queries = 0, []
    await node.apply(b"new")
    await passes(CONFIRM_S)
    assert (node.confirmations, node.queries) == (0, [])


async def test_a_new_watcher_does_not_get_the_older_result_of_another(node):
    await node.watch()
    node.applied, node.value = 2, b"not published yet"
    updates, _ = await node.watch()
    assert [update.answer for update in updates] == [b"not published yet"]


async def test_a_node_that_lags_neither_begins_nor_confirms_a_watch(node):
    earlier, _ = await node.watch()
    node.committed = 3
    later, _ = await node.watch()
    await passes(CONFIRM_S)
    await node.apply(b"old")
    assert (earlier[1:], later) == ([Update(b"old", 2, is_confirmed=False)], [])
    await node.apply(b"new")
    assert earlier[-1] == later[0] == Update(b"new", 3, is_confirmed=True)


async def test_a_slow_watcher_gets_the_newest_result_and_delays_no_other(node):
    may_send = asyncio.Event()
    (slow, _), (quick, _) = await node.watch(may_send=may_send), await node.watch()
    await node.apply(b"1")
    await node.apply(b"2")
    may_send.set()
    await passes(0)
    assert [[update.answer for update in each] for each in (slow, quick)] == [[b"", b"2"], [b"", b"1", b"2"]]


async def test_no_query_runs_while_the_machine_is_not_readable(node):
    updates, _ = await node.watch()
    node.machine_is_readable = False
    await node.apply(b"half done")
    node.machine_is_readable = True
    await node.apply(b"done")
    assert [update.answer for update in updates] == [b"", b"done"]


async def test_watches_end_when_the_node_has_lost_its_leader(node):
    _, task = await node.watch()
    node.is_leader = False
    await passes(CONFIRM_S)
    assert isinstance(task.exception(), NotLeaderError)


async def test_watches_end_when_the_node_stops(node):
    _, task = await node.watch()
    node.tasks[0].cancel()
    await passes(0)
    assert isinstance(task.exception(), StoppedError)
