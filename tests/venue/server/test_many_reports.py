"""Reports of accounts for those who trade: through one stream for many accounts, and with time enough."""

from __future__ import annotations

import asyncio
from collections import Counter
from contextlib import aclosing, asynccontextmanager

import grpc
import pytest
from feed_market import Market, order, take

from matchengine.exchange.types import Side
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.exchange_pb2_grpc import FeedsStub
from matchengine.venue.client.feed_batches import ReportBatch
from matchengine.venue.feeds.feeds import AccountFeeds
from matchengine.venue.feeds.positions import AccountPositions
from matchengine.venue.server import account_reports, feeds, many_reports, subscribers
from matchengine.venue.server.account_reports import AccountReports
from matchengine.venue.server.work_share import SHARE, TRADERS_SHARE, WorkShare
from matchengine.venue.typed_records import ReportRow


async def test_reports_take_more_time_if_one_subscriber_hears_of_few_orders(market, monkeypatch):
    """Each report is caused by an order, but any number of subscribers could want it."""
    monkeypatch.setattr(subscribers, "_MOST_TO_TRADE", 2)
    used = []

    class Noted(WorkShare):
        def working(self):
            used.append(self._share)
            return super().working()

    monkeypatch.setattr(subscribers, "WorkShare", Noted)
    async with market() as (exchange, reader):
        stub = FeedsStub(reader._channels.get(exchange.nodes[0].served_at))
        streams = []
        for name in (1, 2):
            streams.append(stub.Reports(pb.ReportsRequest(account=1, after=name - 1)))
            assert not (await streams[-1].read()).reports
            exchange.send(order(name, Side.SELL, 1, 10_000))
            assert [len((await stream.read()).reports) for stream in streams] == [1] * name
        for stream in streams:
            stream.cancel()
        # An account for each, because the node may not yet know that the stream before has ended.
        for account, after in ((2, 0), (3, 1)):
            exchange.send(*(order(name, Side.SELL, 1, 10_000, account=account) for name in (1, 2, 3)))
            stream = stub.Reports(pb.ReportsRequest(account=account, after=after))
            while not (await stream.read()).reports:
                pass
            stream.cancel()
    assert used == [TRADERS_SHARE, SHARE, SHARE, SHARE, TRADERS_SHARE]


async def test_subscribers_hear_of_a_state_that_is_restored_while_they_are_being_woken(make_node, monkeypatch):
    """A restore ends on another thread, at any moment."""
    monkeypatch.setattr(subscribers, "_BUSY_PAUSE_S", 0)
    node = make_node()
    exchange = node.machine.inner
    woken = []

    class Woken(asyncio.Event):
        def clear(self):
            super().clear()
            woken.append(self)
            if len(woken) == 1:
                exchange.history.on_updates()

    following = subscribers.Subscribers(node, exchange)
    following._woken = Woken()
    following._start()
    exchange.history.on_updates()
    for _ in range(20):
        await asyncio.sleep(0)
    node.stop_companions()
    assert len(woken) == 2


async def test_earlier_positions_are_found_for_one_subscriber_after_the_other(make_node, monkeypatch):
    """Each step takes up to 12 ms: many clients that return at the same time would cost a node its heartbeats."""
    moving = []

    def move(_positions, _feed, sequence):
        moving.append(sequence)
        for _ in range(3):
            yield
        assert moving == [sequence]
        moving.clear()

    monkeypatch.setattr(AccountPositions, "move", move)
    node = make_node()
    following = subscribers.Subscribers(node, node.machine.inner)
    async with following.follow(following.accounts, 1) as feed:
        await asyncio.gather(*(following.positions(feed, sequence) for sequence in range(5)))
    node.stop_companions()


@asynccontextmanager
async def shared(reader):
    """The reader's shared reports, which are being received."""
    reports = reader.shared_reports(lambda: "")
    running = asyncio.create_task(reports.run())
    try:
        yield reports
    finally:
        running.cancel()
        await asyncio.wait([running])


async def names_in(batches, count):
    """The client ids in the next ``count`` reports."""
    found = []
    while len(found) < count:
        (batch,) = await take(batches, 1)
        found += [report.cl_ord_id for report in batch.reports]
    return found


async def test_many_accounts_are_followed_through_one_stream_although_its_node_is_lost(market):
    async with market() as (exchange, reader), shared(reader) as reports:
        first, second = reports.batches(1, 0), reports.batches(2, 1)
        for name in (1, 2, 3, 4):
            exchange.send(*(order(10 * account + name, Side.SELL, 1, 10_000, account=account) for account in (1, 2)))
            # The second account is followed from its second report on.
            assert await names_in(first, 1) == [10 + name]
            if name > 1:
                assert await names_in(second, 1) == [20 + name]
            if name == 2:
                await exchange.kill(exchange.nodes[reader._nodes._turn % 2])
            if name == 3:
                await second.aclose()
                second = reports.batches(2, 3)
        assert len(reports._followed) == 2
        for batches in (first, second):
            await batches.aclose()
        assert not reports._followed


async def test_a_node_that_has_forgotten_reports_leaves_them_to_another_one_also_in_a_shared_stream(market):
    async with market() as (exchange, reader), shared(reader) as reports:
        for name in range(1, 6):
            exchange.send(order(name, Side.SELL, 1, 10_000))
        served = exchange.nodes[(reader._nodes._turn + 1) % 2].machine.inner
        served.restore(list(served.snapshot()))
        async with aclosing(reports.batches(1, 2)) as batches:
            assert await names_in(batches, 3) == [3, 4, 5]


async def test_a_shared_stream_has_packed_reports_unless_they_are_few(market):
    async with market() as (exchange, reader), shared(reader) as reports, aclosing(reports.batches(1, 0)) as batches:
        await take(batches, 1)
        for names, form in ((range(1, 8), pb.Report), (range(8, 16), ReportRow)):
            exchange.send(*(order(name, Side.SELL, 1, 10_000) for name in names))
            (batch,) = await take(batches, 1)
            assert [(type(row), row.cl_ord_id) for row in batch.rows()] == [(form, name) for name in names]


@pytest.mark.parametrize(("packed", "counts"), [(False, [6, 4]), (True, [9, 1])])
async def test_the_messages_of_a_shared_stream_are_bounded_in_both_forms(market, monkeypatch, packed, counts):
    """Older gateways do not ask for packed reports, and could not read them."""
    monkeypatch.setattr(subscribers.Subscribers, "packed_per_slice", 9)
    for module in (many_reports, account_reports):
        monkeypatch.setattr(module, "UPDATES_PER_SLICE", 6)
    async with market() as (exchange, reader):
        stream = FeedsStub(reader._channels.get(exchange.nodes[0].served_at)).ManyReports()
        await stream.write(pb.ManyReportsRequest(number=1, begin=pb.ReportsRequest(account=1, packed=packed)))
        await stream.read()
        exchange.send(*(order(name, Side.SELL, 1, 10_000) for name in range(1, 11)))
        for count in counts:
            (part,) = (await stream.read()).parts
            assert (ReportBatch(part.response).count, part.response.HasField("packed")) == (count, packed)
        stream.cancel()


async def test_a_shared_stream_of_a_node_that_is_behind_ends(market, monkeypatch):
    monkeypatch.setattr(many_reports, "QUIET_S", 0.001)
    async with market() as (exchange, reader):
        stream = FeedsStub(reader._channels.get(exchange.nodes[0].served_at)).ManyReports()
        assert not (await stream.read()).parts
        await stream.write(pb.ManyReportsRequest(number=1, begin=pb.ReportsRequest(account=1, after=9)))
        with pytest.raises(grpc.aio.AioRpcError, match="this node is at 0, the client at 9; use another node"):
            while True:
                assert not (await stream.read()).parts


class Gateway:
    """The other end of a stream with the reports of accounts 1 to ``count``, and the node's services."""

    def __init__(self, node, count):
        self._node = node
        self._requests = [
            pb.ManyReportsRequest(number=n, begin=pb.ReportsRequest(account=n)) for n in range(count, 0, -1)
        ]
        self._count = count
        self._has_left = asyncio.Event()
        self._all_told = asyncio.Event()
        self.told = []
        #: The node's linearizable reads before each empty response behind the first ones.
        self.reads = []

    async def read(self):
        if self._requests:
            return self._requests.pop()
        await self._has_left.wait()
        return grpc.aio.EOF

    async def write(self, response):
        self.told.extend(part.number for part in response.parts)
        if len(self.told) >= self._count:
            self._all_told.set()
            if not response.parts:
                self.reads.append(self._node.read_indexes)

    @asynccontextmanager
    async def following(self):
        """All accounts have begun."""
        service = feeds.FeedsService(self._node, self._node.machine.inner)
        serving = asyncio.create_task(service.ManyReports(None, self))
        await self._all_told.wait()
        yield
        self._has_left.set()
        await serving
        self._node.stop_companions()


async def until(check):
    """Let the event loop turn until ``check()`` is true; the test's time limit bounds it."""
    while not check():  # noqa: ASYNC110 - the stream has no event for tests
        await asyncio.sleep(0)


async def test_a_quiet_stream_costs_one_read_for_all_accounts(make_node, monkeypatch):
    """Each read is a round through the cluster, and updates wait meanwhile."""
    monkeypatch.setattr(many_reports, "QUIET_S", 0.001)
    gateway = Gateway(make_node(), 10)
    async with gateway.following():
        await until(lambda: len(gateway.reads) >= 3)
    first, second, third, *_ = gateway.reads
    assert (second - first, third - second) == (1, 1)


async def test_updates_of_one_account_costs_no_look_at_the_others(make_node, monkeypatch):
    exchange = Market([make_node()])
    gateway, looked_at = Gateway(exchange.nodes[0], 100), set()
    sequence = AccountReports.sequence.fget
    async with gateway.following():
        counted = property(lambda account: (looked_at.add(account.feed.number), sequence(account))[1])
        monkeypatch.setattr(AccountReports, "sequence", counted)
        exchange.send(order(1, Side.SELL, 1, 10_000, account=7))
        await until(lambda: len(gateway.told) > 100)
    assert (gateway.told[100:], looked_at) == ([7], {7})


async def test_no_turn_of_the_loop_begins_or_ends_many_accounts(make_node, monkeypatch):
    """A gateway follows thousands, and a leader that stood still for all of them would be deposed."""
    turn, begun, ended = [0], [], []
    follow, leave = AccountFeeds.follow, AccountFeeds.leave
    monkeypatch.setattr(AccountFeeds, "follow", lambda *of: (begun.append(turn[0]), follow(*of))[1])
    monkeypatch.setattr(AccountFeeds, "leave", lambda *of: (ended.append(turn[0]), leave(*of))[1])

    async def count():
        while True:
            turn[0] += 1
            await asyncio.sleep(0)

    counting = asyncio.create_task(count())
    async with Gateway(make_node(), 100).following():
        pass
    counting.cancel()
    for turns in (begun, ended):
        assert len(turns) == 100
        assert max(Counter(turns).values()) <= 2


async def test_accounts_are_followed_at_different_nodes(market):
    """A gateway follows many at the same time."""
    served = []
    for account in (1, 2):
        async with market(account) as (exchange, reader), aclosing(reader.reports(after=0)) as reports:
            exchange.send(order(1, Side.SELL, 1, 10_000, account=account))
            await take(reports, 1)
            served.append(reader._nodes._turn % 2)
    assert sorted(served) == [0, 1]
