"""What nodes remember of trades, and of orders that have ended."""

import asyncio
from contextlib import aclosing

import pytest
from feed_market import Market, cancel, feeds_service, order, take

from matchengine.errors import RefusedError
from matchengine.exchange.layout import BOOK_UPDATE, COMMAND, TRADE
from matchengine.exchange.types import CommandType, Side
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.exchange_pb2_grpc import FeedsStub, MarketDataStub
from matchengine.venue.client.exchange import ExchangeReader
from matchengine.venue.journal import queries
from matchengine.venue.server import price_level_changes, trade_stream
from matchengine.venue.server.subscribers import Subscribers


def sell_five(exchange):
    """Account 1 sells 5 in two trades, and has one more order."""
    exchange.send(order(1, Side.SELL, 5, 10_001), order(2, Side.SELL, 4, 10_002))
    exchange.send(order(1, Side.BUY, 3, 10_001, account=2))
    exchange.send(order(2, Side.BUY, 2, 10_001, account=2))


async def test_past_trades_come_in_pages(market):
    async with market() as (exchange, reader):
        sell_five(exchange)
        whole = await reader.executions()
        assert [(r.sequence, r.cl_ord_id, r.last_qty, r.last_px, r.cum_qty) for r in whole.reports] == [
            (3, 1, "3", "100.01", "3"),
            (4, 1, "2", "100.01", "5"),
        ]
        assert [(r.index, r.exchange_time) for r in whole.reports] == [(3, 3_000), (4, 4_000)]
        assert (whole.next, whole.more, whole.known_from) == (5, False, 0)
        page = await reader.executions(limit=1)
        assert ([r.sequence for r in page.reports], page.next, page.more) == ([3], 4, True)
        others = await reader.executions(first=2, all_reports=True)
        assert [r.exec_type for r in others.reports] == ["0", "F", "F"]
        with pytest.raises(RefusedError, match="limit: 10001 reports are above the limit of 10000"):
            await reader.executions(limit=10_001)


async def test_a_node_that_has_forgotten_trades_leaves_them_to_another_one(market):
    async with market() as (exchange, reader):
        sell_five(exchange)
        exchange.restore(exchange.nodes[0])
        for _ in exchange.nodes:  # each of them is asked first once
            found = await reader.executions()
            assert (len(found.reports), found.known_from) == (2, 0)
        exchange.restore(exchange.nodes[1])
        found = await reader.executions()
        assert (list(found.reports), found.known_from, found.next, found.more) == ([], 5, 5, False)
        assert (await reader.executions(first=5)).known_from == 0


async def test_a_node_that_has_forgotten_an_order_leaves_it_to_another_one(market):
    async with market() as (exchange, reader):
        sell_five(exchange)
        exchange.restore(exchange.nodes[0])
        exchange.send(order(8, Side.SELL, 1, 10_009))
        for _ in exchange.nodes:  # each of them is asked first once
            assert (await reader.order(cl_ord_id=1)).ord_status == "2"
            assert (await reader.order(cl_ord_id=999)).known_since == 1
        exchange.restore(exchange.nodes[1])
        exchange.send(order(9, Side.SELL, 1, 10_009))
        found = await reader.order(cl_ord_id=1)
        assert (found.ord_status, found.known_since > 1) == ("", True)


async def test_an_account_without_trades_has_no_executions(market):
    async with market(account=77) as (_exchange, reader):
        found = await reader.executions()
        assert found == pb.ExecutionsResponse(next=1, index=found.index)


async def test_reads_at_the_same_time_each_ask_all_nodes(market):
    async with market() as (exchange, reader):
        exchange.send(order(1, Side.SELL, 1, 10_000), cancel(1))
        exchange.restore(exchange.nodes[0])
        exchange.send(order(2, Side.SELL, 1, 10_000))
        found = await asyncio.gather(*(reader.order(cl_ord_id=1) for _ in range(6)))
        assert [each.ord_status for each in found] == ["4"] * 6


async def test_an_order_is_remembered_when_it_has_ended(market):
    async with market() as (exchange, reader):
        exchange.send(order(1, Side.SELL, 5, 10_000), order(2, Side.SELL, 5, 10_000), order(3, Side.SELL, 0, 10_000))
        exchange.send(order(4, Side.BUY, 7, 10_000, account=2), cancel(2), cancel(2))
        for name in range(10, 20):
            exchange.send(order(name, Side.BUY, 1, 9_000, account=2))
        told = [await reader.order(cl_ord_id=name) for name in (1, 2, 3, 4)]
        assert [(each.found, each.ord_status, each.reason, each.cum_qty) for each in told] == [
            (False, "2", "", "5"),
            (False, "4", "", "2"),
            (False, "8", "QUANTITY_ZERO", "0"),
            (False, "", "", ""),  # it is another account's
        ]
        by_id = await reader.order(order_id=3)
        assert (by_id.account, by_id.ord_status, by_id.cum_qty) == (2, "2", "7")
        assert told[3].known_since == 1
        assert (await reader.order(order_id=4)).ord_status == "0"


async def test_an_order_that_comes_while_it_is_looked_for_is_not_taken_for_replaced(market, monkeypatch):
    async with market() as (exchange, _), ExchangeReader(exchange.nodes[0].served_at) as reader:
        search = queries.last_report

        def search_later(*arguments):
            """As behind other searches."""
            exchange.send(order(1, Side.SELL, 5, 10_000))
            return search(*arguments)

        monkeypatch.setattr(queries, "last_report", search_later)
        told = await reader.order(cl_ord_id=1)
        assert (told.found, told.ord_status, told.known_since) == (False, "", 1)


async def test_a_node_that_has_missed_the_end_of_an_order_leaves_it_to_another_one(market):
    async with market() as (exchange, reader):
        exchange.send(order(1, Side.SELL, 5, 10_000))
        behind = exchange.nodes.pop()
        exchange.send(order(2, Side.BUY, 5, 10_000, account=2))
        exchange.restore(behind)
        assert [(await reader.order(cl_ord_id=1)).ord_status for _ in range(2)] == ["2", "2"]


async def test_an_order_is_remembered_by_its_earlier_name(market):
    async with market() as (exchange, reader):
        exchange.send(order(1, Side.SELL, 5, 10_000))
        exchange.send(COMMAND.pack(CommandType.REPLACE, 0, 0, 0, 0, 1, 0, 2, 1, 10_000, 4))
        earlier, now = [await reader.order(cl_ord_id=name) for name in (1, 2)]
        assert earlier == now
        assert (now.found, now.ord_status, now.cl_ord_id, now.leaves_qty) == (True, "0", 2, "4")
        exchange.send(order(3, Side.BUY, 4, 10_000, account=2))
        earlier = await reader.order(cl_ord_id=1)
        assert (earlier.found, earlier.ord_status, earlier.cum_qty) == (False, "2", "4")


async def test_the_rejection_of_a_namesake_is_not_taken_for_the_end_of_a_replaced_order(market):
    async with market() as (exchange, reader):
        exchange.send(order(1, Side.SELL, 5, 10_000), order(1, Side.SELL, 6, 10_000))
        exchange.send(COMMAND.pack(CommandType.REPLACE, 0, 0, 0, 0, 1, 0, 2, 1, 10_000, 4))
        assert (await reader.order(cl_ord_id=1)).leaves_qty == "4"


async def test_the_trades_of_a_large_order_come_in_slices(market, monkeypatch):
    monkeypatch.setattr(trade_stream, "UPDATES_PER_SLICE", 7)
    monkeypatch.setattr(Subscribers, "read_bytes", 7 * TRADE.size)
    monkeypatch.setattr(trade_stream, "_PIECE_BYTES", 10 * BOOK_UPDATE.size)
    monkeypatch.setattr(price_level_changes, "_MAX_BYTES", 1_000)
    async with market() as (exchange, reader):
        exchange.send(*(order(n, Side.SELL, 1, 10_000 + n) for n in range(1, 60)))
        book = reader.follow("ACME")
        async with aclosing(reader.trades("ACME", after=0)) as trades, aclosing(aiter(book)) as changes:
            await take(changes, 1)
            exchange.send(order(99, Side.BUY, 50, 10_060, account=2))
            assert [trade.trade_id for trade in await take(trades, 50)] == list(range(1, 51))
            await take(changes, 1)
            assert (len(book.asks), book.readings) == (9, 2), "the whole book costs less than so many changes"
        stub = FeedsStub(reader._channels.get(exchange.nodes[0].served_at))
        told = stub.Trades(pb.TradesRequest(symbol="ACME", after=59))
        slices = [await told.read() for _ in range(9)]
        assert [response.more for response in slices] == [False, *[True] * 7, False]
        told.cancel()


async def test_clients_that_hang_in_a_large_step_keep_one_copy_of_it(make_node, monkeypatch):
    monkeypatch.setattr(trade_stream, "UPDATES_PER_SLICE", 2)
    monkeypatch.setattr(trade_stream, "_PIECE_BYTES", 4 * BOOK_UPDATE.size)
    exchange = Market([make_node()])
    for name in range(1, 10):
        exchange.send(order(name, Side.SELL, 1, 10_000))
    exchange.send(order(1, Side.BUY, 9, 10_000, account=2))
    trades, acme = feeds_service(exchange.nodes[0])._trades, exchange.engine.instrument(1)
    assert [each.sequence async for each in trades.since(0, acme, is_packed=False)] == [9], "it comes alone"
    streams = [trades.since(9, acme, is_packed=False) for _ in range(3)]
    for stream in streams:
        await anext(stream)
    assert len({id(stream.ag_frame.f_locals["steps"]) for stream in streams}) == 1
    for stream in streams:
        assert [trade.trade_id async for each in stream for trade in each.trades] == [*range(3, 10)]
    assert not trades._large


async def test_an_order_comes_with_its_last_report(market):
    async with market() as (exchange, reader):
        sell_five(exchange)
        exchange.send(order(3, Side.BUY, 1, 10_002, account=2))
        ended = (await reader.order(cl_ord_id=1)).last_report
        assert (ended.exec_type, ended.order_qty, ended.avg_px, ended.entry_time) == ("F", "5", "100.01", 2_000)
        exchange.restore()  # an open order needs no journal
        (listed,), alone = await reader.open_orders(), await reader.order(cl_ord_id=2)
        for report in (listed.last_report, alone.last_report):
            assert (report.order_qty, report.cum_qty, report.avg_px, report.entry_time) == ("4", "1", "100.02", 2_000)


async def test_what_is_no_longer_kept_is_told_from_what_has_never_been(market):
    async with market() as (exchange, reader):
        sell_five(exchange)
        exchange.restore()
        channel = reader._channels.get(exchange.nodes[0].served_at)
        parties = [await FeedsStub(channel).Parties(pb.PartiesRequest(trade_id=number)) for number in (2, 3)]
        assert [(len(each.reports), each.complete_since) for each in parties] == [(0, 4_001), (0, 0)]
        orders = [await MarketDataStub(channel).Order(pb.OrderRequest(order_id=number)) for number in (1, 5)]
        assert [(each.ord_status, each.known_since) for each in orders] == [("", 4_001), ("", 1)]
        assert (await FeedsStub(channel).Executions(pb.ExecutionsRequest(account=1))).complete_since == 4_001
