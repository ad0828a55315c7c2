"""Reports of accounts for those who trade: through one stream for many accounts, and with time enough."""

import asyncio
from collections import Counter
from contextlib import aclosing, asynccontextmanager
from functools import partial
from itertools import islice

import grpc
import pytest
from feed_market import Market, feeds_service, order, take

import async_waiting
from matchengine.exchange.codec import unpack_reports
from matchengine.exchange.types import Side
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.exchange_pb2_grpc import FeedsStub
from matchengine.venue.client.feed_batches import ReportBatch, ReportRun
from matchengine.venue.server import account_reports, many_reports, subscribers
from matchengine.venue.server.account_reports import AccountReports


async def test_subscribers_hear_of_a_state_that_is_restored_while_they_are_being_woken(make_node, monkeypatch):
    """A restore ends on another thread, at any moment."""
    monkeypatch.setattr(subscribers, "_PAUSE_S", 0)
    node = make_node()
    exchange = node.machine.inner
    woken = []

    class Woken(asyncio.Event):
        def clear(self):
            super().clear()
            woken.append(self)
            if len(woken) == 1:
                exchange.on_applied()

    following = subscribers.Subscribers(node, exchange)
    following._woken = Woken()
    with following.listening_to(subscribers.LOG, lambda: False):
        exchange.on_applied()
        for _ in range(20):
            await asyncio.sleep(0)
    node.stop_companions()
    assert len(woken) == 2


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
        exchange.restore(exchange.nodes[(reader._nodes._turn + 1) % 2])
        async with aclosing(reports.batches(1, 2)) as batches:
            assert await names_in(batches, 3) == [3, 4, 5]


@pytest.mark.parametrize(("full", "forms"), [(False, ["reports", "parts"]), (True, ["full", "full"])])
async def test_a_shared_stream_has_packed_reports_unless_they_are_few_and_not_full(market, full, forms):
    async with market() as (exchange, reader):
        stream = FeedsStub(reader._channels.get(exchange.nodes[0].served_at)).ManyReports()
        await stream.write(pb.ManyReportsRequest(number=1, begin=pb.ReportsRequest(account=1, packed=True, full=full)))
        await stream.read()
        for names, form in zip((range(1, 8), range(8, 16)), forms, strict=True):
            exchange.send(*(order(name, Side.SELL, 1, 10_000) for name in names))
            told = (await stream.read()).parts[0].response
            assert getattr(told if form == "reports" else told.packed, form)
            brief = [report for part in told.packed.parts for report in unpack_reports(part.records)]
            assert [row.cl_ord_id for row in (*brief, *told.reports, *ReportBatch(told).rows())] == [*names]
        stream.cancel()


async def test_the_reports_of_a_commit_come_in_one_run_with_the_followed_accounts_only(market):
    async with market() as (exchange, reader):
        stream = FeedsStub(reader._channels.get(exchange.nodes[0].served_at)).ManyReports()
        for number, account in enumerate((1, 2, 2), 7):
            begin = pb.ReportsRequest(account=account, packed=True, full=True)
            await stream.write(pb.ManyReportsRequest(number=number, begin=begin, in_run=True))
            assert [part.number for part in (await stream.read()).parts] == [number]
        exchange.send(*(order(name, Side.SELL, 1, 10_000, account) for name, account in enumerate((1, 3, 2, 1), 1)))
        response = await stream.read()
        stream.cancel()
    names = iter([row.cl_ord_id for row in ReportRun(response.run).rows])
    found = {n: [*islice(names, count)] for n, count in zip(response.numbers, response.counts, strict=True)}
    assert (found, [*names], response.parts) == ({7: [1, 4], 8: [3], 9: [3]}, [], [])


@pytest.mark.parametrize("read_bytes", [1, 2**15])
async def test_a_run_is_split_into_the_batches_of_its_accounts(market, monkeypatch, read_bytes):
    monkeypatch.setattr(subscribers.Subscribers, "read_bytes", read_bytes)
    async with market() as (exchange, reader), shared(reader) as reports:
        first, second = reports.batches(1, 0), reports.batches(2, 0)
        async with aclosing(first), aclosing(second):
            for batches in (first, second):
                await take(batches, 1)
            exchange.send(*(order(name, Side.SELL, 1, 10_000, account=1 + name % 2) for name in range(1, 7)))
            for batches, names in ((first, [2, 4, 6]), (second, [1, 3, 5])):
                found = await take(batches, 3 if read_bytes == 1 else 1)
                assert [row.cl_ord_id for batch in found for row in batch.rows()] == names
                assert [report.cl_ord_id for batch in found for report in batch.reports] == names
                assert sum(batch.count for batch in found) == found[-1].sequence == 3
                assert found[-1].last_time == 2_000


async def test_accounts_that_are_far_behind_take_turns_and_do_not_hold_up_the_fills_of_others(make_node, monkeypatch):
    monkeypatch.setattr(account_reports, "_MAX_TO_TRADE", 2)
    monkeypatch.setattr(account_reports, "UPDATES_PER_SLICE", 5)
    exchange = Market([make_node()])
    gateway = Gateway(exchange.nodes[0], 3)
    async with gateway.following():
        late = [order(name, Side.SELL, 1, 10_000, account) for name in range(1, 11) for account in (1, 2)]
        exchange.send(*late, order(1, Side.BUY, 1, 5, account=3))
        await until(lambda: len(gateway.told) == 8)
    assert gateway.told[3:] in ([3, 1, 2, 1, 2], [3, 2, 1, 2, 1])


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
        service = feeds_service(self._node)
        serving = asyncio.create_task(service.ManyReports(None, self))
        await self._all_told.wait()
        yield
        self._has_left.set()
        await serving
        self._node.stop_companions()


#: Looks after each turn of the event loop.
until = partial(async_waiting.until, pause_s=0, timeout_s=None)


async def test_a_quiet_stream_costs_one_read_for_all_accounts(make_node, monkeypatch):
    """Each read is a round through the cluster, and updates wait meanwhile."""
    monkeypatch.setattr(many_reports, "QUIET_S", 0.001)
    monkeypatch.setattr(subscribers, "QUIET_S", 0)
    gateway = Gateway(make_node(), 10)
    async with gateway.following():
        await until(lambda: len(gateway.reads) >= 3)
    first, second, third, *_ = gateway.reads
    assert (second - first, third - second) == (1, 1)


async def test_updates_of_one_account_costs_no_look_at_the_others(make_node, monkeypatch):
    exchange = Market([make_node()])
    gateway, looked_at = Gateway(exchange.nodes[0], 100), set()
    unread = AccountReports.unread.fget
    async with gateway.following():
        counted = property(lambda account: (looked_at.add(account.feed[1]), unread(account))[1])
        monkeypatch.setattr(AccountReports, "unread", counted)
        exchange.send(order(1, Side.SELL, 1, 10_000, account=7))
        await until(lambda: len(gateway.told) > 100)
    assert (gateway.told[100:], looked_at) == ([7], {7})


async def test_no_turn_of_the_loop_begins_or_ends_many_accounts(make_node, monkeypatch):
    """A gateway follows thousands, and a leader that stood still for all of them would be deposed."""
    turn, begun, ended = [0], [], []
    stream = many_reports.ManyReportsStream
    begin, end = stream._begin, stream._end
    monkeypatch.setattr(stream, "_begin", lambda *of: (begun.append(turn[0]), begin(*of)))
    monkeypatch.setattr(stream, "_end", lambda self, n: (n in self._accounts and ended.append(turn[0]), end(self, n)))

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
