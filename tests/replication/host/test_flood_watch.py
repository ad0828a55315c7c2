"""A connection that keeps gRPC's thread busy ends, and those that wait for it stay."""

import asyncio
import socket
from contextlib import ExitStack
from itertools import chain, repeat
from types import SimpleNamespace

import pytest

from matchengine.replication.admission import flood_watch
from matchengine.replication.admission.accepted_connections import AcceptedConnections, OpenConnection
from matchengine.replication.admission.flood_watch import FloodWatch, most_read

PEER = ("10.0.0.1", 1)


def test_what_counts_is_what_was_read_and_not_what_has_come():
    before = [OpenConnection(3, PEER, 1000, 0), OpenConnection(4, PEER, 500, 500), OpenConnection(5, PEER, 70, 0)]
    after = [OpenConnection(3, PEER, 1000, 0), OpenConnection(4, PEER, 9000, 9000), OpenConnection(5, PEER, 80, 0)]
    assert most_read(before, after) == after[2]
    assert most_read(before, after[:2]) is None
    assert most_read([], [OpenConnection(6, PEER, 10, 0)]) == (6, PEER, 10, 0)


class Flood:
    """Two connections to one server, which reads the first without an end, and never the second."""

    def __init__(self, stack):
        self.server = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        self.loud, self.read = self.connect(stack)
        self.quiet, self.unread = self.connect(stack)
        self.quiet.send(b"an order")

    def connect(self, stack):
        client = stack.enter_context(socket.create_connection(self.server.getsockname()))
        accepted = stack.enter_context(self.server.accept()[0])
        client.setblocking(False)
        accepted.setblocking(False)
        return client, accepted

    async def go_on(self):
        """Return when the flood was ended."""
        loop = asyncio.get_running_loop()
        try:
            while True:
                await loop.sock_sendall(self.loud, b"settings")
                if not await loop.sock_recv(self.read, 100):
                    return
                await asyncio.sleep(0)  # the lines before need not wait for anything
        except OSError:
            return


async def answer_late():
    for _ in range(100):
        await asyncio.sleep(0)


@pytest.mark.parametrize(
    ("worked_s", "alarms", "ends"),
    [
        (0.3, {}, True),
        (0.1, {}, False),  # as for the snapshot of a peer
        (0.1, {"127.0.0.1": 1e12}, True),
        (0.1, {"10.0.0.1": 1e12}, False),
        (0.0, {"127.0.0.1": 1e12}, False),  # a thread that waits for a processor answers late as well
    ],
)
def test_only_a_connection_that_is_read_for_too_long_ends(worked_s, alarms, ends, monkeypatch, caplog):
    times = chain((0.0,), repeat(worked_s))
    monkeypatch.setattr(flood_watch, "_worked_s", lambda: next(times))
    monkeypatch.setattr(flood_watch, "_STEP_S", 0)
    held = []

    async def scenario(flood):
        port = flood.server.getsockname()[1]
        going_on = asyncio.create_task(flood.go_on())
        answer = going_on if ends else asyncio.create_task(answer_late())
        with AcceptedConnections(port) as accepted:
            watch = FloodWatch(accepted, SimpleNamespace(hold=lambda host, *_: held.append(host)))
            watch._alarms = dict(alarms)
            async with asyncio.timeout(60):
                await watch._wait(answer)
        assert going_on.done() is ends
        going_on.cancel()

    with ExitStack() as stack:
        flood = Flood(stack)
        asyncio.run(scenario(flood))
        with pytest.raises(BlockingIOError):
            flood.quiet.recv(1)
    told = ["ended a connection of 127.0.0.1, which kept the node from reading any other"]
    assert caplog.messages == (told if ends and not alarms else [])
    assert set(held) == (set(alarms) if ends else set()), "a host is held at its second flood"


def test_grpcs_thread_answers_and_its_processor_time_is_known(monkeypatch):
    """The watch relies on both, and a new version of gRPC may change them."""
    asked = []

    async def wait(_self, answer):
        await asyncio.wait_for(answer, 60)
        asked.append(flood_watch._worked_s())

    monkeypatch.setattr(FloodWatch, "_wait", wait)
    monkeypatch.setattr(flood_watch, "_LOOK_S", 0)
    monkeypatch.setattr(flood_watch, "_IDLE_S", 0)

    async def scenario():
        watch = asyncio.create_task(FloodWatch(None, None).keep())
        while len(asked) < 3 and not watch.done():  # noqa: ASYNC110 - it asks as often as this test looks
            await asyncio.sleep(0)
        watch.cancel()

    asyncio.run(scenario())
    assert 0 < asked[0] < asked[2]


def test_the_thread_is_asked_at_the_first_look_before_which_it_has_worked(monkeypatch):
    work_s, done_s, asked_after = [0, 0.001, 0.001, 0.001, 0.004, 0.001, 0.4], [], []

    async def look(_):
        done_s.append(work_s[len(done_s)])

    async def wait(_self, answer):
        await answer
        asked_after.append(len(done_s))

    monkeypatch.setattr(flood_watch, "next_look", look)
    monkeypatch.setattr(flood_watch, "_worked_s", lambda: sum(done_s))
    monkeypatch.setattr(FloodWatch, "_wait", wait)
    with pytest.raises(IndexError):  # there are no more looks
        asyncio.run(FloodWatch(None, None).keep())
    assert asked_after == [0, 5, 7]


def test_without_the_clock_of_a_thread_nothing_ends(monkeypatch):
    """As on macOS."""
    monkeypatch.delattr(flood_watch.time, "pthread_getcpuclockid")
    monkeypatch.setattr(flood_watch, "_THREAD", "MainThread")
    assert flood_watch._worked_s() == 0.0
