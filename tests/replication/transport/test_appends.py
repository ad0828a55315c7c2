"""The stream of requests to one peer, on a clock that the test turns."""

import asyncio

import grpc

from matchengine.replication.raft.messages import AppendEntries, AppendEntriesResponse
from matchengine.replication.raft.types import Entry
from matchengine.replication.transport.appends import Appender
from matchengine.replication.transport.pending import Pending, Reachability
from matchengine.replication.transport.wire import make_header
from matchengine.util.link_timeout import transfer_s

MIB = 1024 * 1024
DEADLINE_S = 10


class Clock:
    """The parts of a loop that an appender uses; it has one timer at a time."""

    def __init__(self):
        self.now = 0.0
        self.create_task = asyncio.get_running_loop().create_task
        self.timer = None

    def time(self):
        return self.now

    def call_at(self, when, callback):
        self.timer = (when, callback)
        return self

    def cancel(self):
        self.timer = None

    def turn(self, now):
        while self.timer is not None and self.timer[0] <= now:
            self.now, callback = self.timer
            self.timer = None
            callback()
        self.now = now


class Peer:
    """Answers the first request at once, and those of the stream when the test says so."""

    def __init__(self):
        self.requests, self.answers = asyncio.Queue(), asyncio.Queue()
        self.cancelled = False
        self.write, self.read = self.requests.put, self.answers.get

    async def AppendEntries(self, _request, **_):
        return AppendEntriesResponse(1, 0, True)

    def AppendEntriesPipeline(self):
        return self

    def cancel(self):
        self.cancelled = True
        self.answers.put_nowait(grpc.aio.EOF)


class Result:
    """Sends a request; ``done`` has the time of its answer."""

    def __init__(self, appender, clock, size_bytes=0):
        self.done = asyncio.get_running_loop().create_future()
        self._clock = clock
        appender.send(Pending(AppendEntries(1, entries=(Entry(1, 1, data=bytes(size_bytes)),)), self, clock.now))

    def answered(self, _response):
        self.done.set_result(self._clock.now)

    def unanswered(self, *, too_old=False):
        self.done.set_result("unanswered")


async def streaming(peer, clock):
    """An appender whose first request has been answered."""
    reachability = Reachability("n2", "n2:1", DEADLINE_S, clock.time)
    appender = Appender(peer, make_header("n1", "n1:1"), lambda _, message: message, reachability, DEADLINE_S, clock)
    await Result(appender, clock).done
    return appender


async def test_an_idle_stream_stays_open_and_its_next_request_has_a_deadline():
    clock, peer = Clock(), Peer()
    appender = await streaming(peer, clock)
    clock.turn(3 * DEADLINE_S)
    Result(appender, clock)
    await peer.requests.get()
    assert not peer.cancelled
    clock.turn(4 * DEADLINE_S)
    assert peer.cancelled
    await appender.close()


async def test_a_stream_ends_when_answers_stop_not_when_many_requests_take_long():
    """Otherwise a follower on a slow connection gets the same megabytes again and again."""
    clock, peer = Clock(), Peer()
    appender = await streaming(peer, clock)
    results = [Result(appender, clock) for _ in range(4)]
    for _ in results:
        await peer.requests.get()
    for result, now in zip(results[:3], (9, 18, 27), strict=True):
        clock.turn(now)
        peer.answers.put_nowait(AppendEntriesResponse(1, 0, True))
        assert await result.done == now
    clock.turn(36)
    assert not peer.cancelled
    clock.turn(38)
    assert peer.cancelled
    await appender.close()
    assert await results[3].done == "unanswered"


async def test_a_large_request_has_the_time_for_its_bytes_and_the_small_one_after_it_has_not():
    clock, peer = Clock(), Peer()
    appender = await streaming(peer, clock)
    large, _ = Result(appender, clock, 3 * MIB), Result(appender, clock)
    for _ in range(2):
        await peer.requests.get()
    assert transfer_s(3 * MIB) > 4 * DEADLINE_S
    clock.turn(2.5 * DEADLINE_S)
    peer.answers.put_nowait(AppendEntriesResponse(1, 0, True))
    assert await large.done == 2.5 * DEADLINE_S
    clock.turn(3.4 * DEADLINE_S)
    assert not peer.cancelled
    clock.turn(3.5 * DEADLINE_S)
    assert peer.cancelled
    await appender.close()


async def test_a_request_that_has_timed_out_gets_twice_as_long():
    clock, peer = Clock(), Peer()
    appender = await streaming(peer, clock)
    lost = Result(appender, clock)
    await peer.requests.get()
    clock.turn(DEADLINE_S)
    assert await lost.done == "unanswered"
    assert appender._timeout.limit_s() == 2 * DEADLINE_S
    await appender.close()
