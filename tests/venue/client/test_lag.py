"""What a subscriber believes is at most some seconds old, or it gets an error; on a clock that the test moves."""

import asyncio
import math
from contextlib import aclosing
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest
from tests.venue.client.test_feed_streams import GivenNodes

from matchengine.errors import NoLeaderError
from matchengine.exchange.full_reports import INDEX_AT, MIN_FULL_BYTES, SIZE_AT
from matchengine.exchange.layout import TRADE
from matchengine.replication.client.nodes.channel_pool import ClusterIdentity
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.journal_pb2 import BatchesRequest, BatchesResponse, JournalBatch
from matchengine.venue.client import drop_copy, feeds, live_books, subscription
from shifted_loop import on_shifted_loop

pytestmark = on_shifted_loop

STEP_S = 0.25
TIMEOUT_S = 10
#: The timeout, the time between two probes, and the time for the response that shows the lag.
MAX_AGE_S = TIMEOUT_S + 2.5 + 2
#: So many events have happened before the test.  One more happens every second; the exchange's clock stands.
OLD = 100


def now_s():
    return asyncio.get_running_loop().time()


async def takes(seconds):
    """Wait until the test has moved the clock so far."""
    end_s = now_s() + seconds
    while now_s() < end_s:  # noqa: ASYNC110 - no real time passes
        await asyncio.sleep(end_s - now_s())


def newest():
    return OLD + int(now_s())


def packed_report(index):
    record = bytearray(MIN_FULL_BYTES)
    record[INDEX_AT : INDEX_AT + 8] = index.to_bytes(8, "little")
    record[SIZE_AT : SIZE_AT + 2] = MIN_FULL_BYTES.to_bytes(2, "little")
    return pb.PackedReports(full=bytes(record))


class Node:
    """Each event takes ``event_s`` to reach the client, and each read ``read_s``.  Its number is its position."""

    def __init__(self):
        self.event_s = 0
        self.read_s = 0
        self.reads = 0
        #: The last event that the client has got from this node.
        self.sent = OLD

    async def Assets(self, _request, **_options):
        self.reads += 1
        found = newest()
        await takes(self.read_s)
        return pb.AssetsResponse(index=found)

    async def Depth(self, request, **_options):
        return pb.DepthResponse(sequence=(await self.Assets(request)).index)

    def _stream(self, after, response_of):
        self.sent = after

        async def read():
            await takes(max(self.sent + 1 - OLD - now_s(), self.event_s))
            self.sent += 1
            return response_of(self.sent)

        return SimpleNamespace(read=read, cancel=lambda: None)

    def Book(self, request):
        return self._stream(request.after or OLD, lambda n: pb.BookResponse(previous=n - 1, sequence=n))

    def BookByOrder(self, request):
        return self._stream(request.after or OLD, lambda n: pb.BookByOrderResponse(previous=n - 1, sequence=n))

    def Trades(self, request):
        def response_of(n):
            return pb.TradesResponse(sequence=n, packed=TRADE.pack(n, 1, 1, n, 0, 0), instrument=pb.Instrument())

        return self._stream(request.after, response_of)

    def Reports(self, request):
        return self._stream(request.after, lambda n: pb.ReportsResponse(sequence=n, packed=packed_report(n)))

    def ManyReports(self, _requests):
        def response_of(n):
            return pb.ManyReportsResponse(run=packed_report(n), numbers=[1], counts=[1])

        return self._stream(self.sent, response_of)

    def InstrumentStatus(self, request):
        return self._stream(request.after, lambda n: pb.InstrumentStatusResponse(index=n, sequence=n))

    def Batches(self, request):
        return self._stream(request.after, lambda n: BatchesResponse(index=n, batches=[JournalBatch(index=n)]))


async def shared_reports(nodes, after=OLD, old_until=0):
    shared = feeds.SharedReports(nodes, lambda: "")
    async with aclosing(shared.batches(1, after, "", old_until)) as batches:
        first = asyncio.ensure_future(anext(batches))
        try:
            yield await shared.run()
        finally:
            first.cancel()
            await asyncio.wait([first])


FEEDS = {
    "book": lambda nodes: live_books.LiveBook(nodes, "ACME"),
    "book by order": lambda nodes: live_books.LiveQueues(nodes, "ACME"),
    "trades": lambda nodes: feeds.trade_batches(nodes, "ACME", OLD),
    "reports": lambda nodes: feeds.report_batches(nodes, 1, OLD),
    "shared reports": shared_reports,
    "status": lambda nodes: feeds.statuses(nodes, "ACME", OLD),
    "drop copy": lambda nodes: drop_copy.drop_copy(nodes, BatchesRequest(after=OLD), has_gaps=False),
}
every_feed = pytest.mark.parametrize("feed", FEEDS.values(), ids=FEEDS)


@pytest.fixture
async def follow(monkeypatch):
    """``follow(feed, *nodes)`` returns a task that reads the feed, and begins at the first node."""
    monkeypatch.setattr(subscription, "stub_on", lambda node, _stub: node)
    monkeypatch.setattr(subscription, "confirm_cluster", AsyncMock(return_value=True))
    for stub in ("FeedsStub", "JournalStub"):
        monkeypatch.setattr(feeds, stub, lambda node: node)
    monkeypatch.setattr(feeds, "_require_history", lambda *_: asyncio.sleep(0))
    started = []

    def start(feed, *nodes, must_keep_up=True, work_s=0):
        by_address = {f"node{number}:1": node for number, node in enumerate(nodes)}
        known = GivenNodes([*by_address], Mock(get=by_address.get, cluster=ClusterIdentity()))

        async def read():
            async for _ in feed(feeds.FeedNodes(known, TIMEOUT_S, turn=0, must_keep_up=must_keep_up)):
                await takes(work_s)

        started.extend([known, asyncio.create_task(read())])
        return started[-1]

    yield start
    for each in started:
        each.cancel()


async def runs_for(seconds, task, until=lambda: False):
    """Whether the task still runs after this time, or when the condition is met."""
    end_s = now_s() + seconds
    while now_s() < end_s and not task.done() and not until():
        await asyncio.get_running_loop().passes(STEP_S)
    return not task.done()


@every_feed
@pytest.mark.parametrize("read_s", [0, 4, 3600], ids=["fast probes", "slow probes", "stuck probes"])
async def test_a_feed_that_falls_behind_fails_before_it_is_much_older_than_its_timeout(follow, feed, read_s):
    node = Node()
    task = follow(feed, node)
    assert await runs_for(3, task)
    node.event_s = 2
    node.read_s = read_s
    assert await runs_for(TIMEOUT_S - 1, task)
    assert not await runs_for(60, task, until=lambda: newest() - node.sent > MAX_AGE_S)
    with pytest.raises(NoLeaderError, match="fallen behind"):
        task.result()


@every_feed
async def test_a_feed_that_keeps_up_continues_and_costs_few_reads(follow, feed):
    node = Node()
    assert await runs_for(25, follow(feed, node))
    assert newest() - node.sent <= 1
    assert 0 < node.reads <= 10


async def test_a_feed_survives_a_lag_below_its_timeout(follow):
    node = Node()
    node.event_s = 2
    node.read_s = 3
    task = follow(FEEDS["trades"], node)
    assert await runs_for(60, task, until=lambda: newest() - node.sent == TIMEOUT_S - 2)
    node.event_s = 0
    assert await runs_for(15, task)
    assert newest() - node.sent <= 1


async def test_a_feed_leaves_a_node_that_lags(follow):
    lagging, current = Node(), Node()
    task = follow(FEEDS["trades"], lagging, current)
    assert await runs_for(3, task)
    lagging.event_s = 2
    lagging.read_s = 3600
    assert await runs_for(25, task)
    assert newest() - current.sent <= 1


async def test_a_feed_that_need_not_keep_up_may_fall_behind(follow):
    node = Node()
    task = follow(FEEDS["drop copy"], node, must_keep_up=False)
    assert await runs_for(3, task)
    node.event_s = 2
    assert await runs_for(40, task)
    assert (newest() - node.sent > MAX_AGE_S, node.reads) == (True, 0)


async def test_a_slow_program_does_not_blame_the_cluster(follow):
    node = Node()
    assert await runs_for(40, follow(FEEDS["trades"], node, work_s=3))
    assert newest() - node.sent > MAX_AGE_S


async def test_a_process_that_has_stood_still_does_not_blame_the_cluster(follow):
    node = Node()
    task = follow(FEEDS["trades"], node)
    assert await runs_for(3, task)
    node.read_s = 1
    assert await runs_for(5, task, until=lambda: node.reads == 2)
    await asyncio.get_running_loop().passes(12)
    assert await runs_for(15, task)


@pytest.mark.parametrize(("later_event_s", "survives"), [(0.25, True), (2, False)])
async def test_old_reports_that_were_requested_may_take_long_but_later_ones_may_not(follow, later_event_s, survives):
    node = Node()
    node.sent = OLD - 10
    node.event_s = 2
    task = follow(lambda nodes: shared_reports(nodes, OLD - 10, old_until=OLD), node)
    assert await runs_for(math.inf, task, until=lambda: node.sent == OLD)
    assert now_s() > MAX_AGE_S
    node.event_s = later_event_s
    assert await runs_for(20, task) == survives
    assert survives or isinstance(task.exception(), NoLeaderError)
