"""Feeds over loopback, with the real exchange and the real client."""

import asyncio
import random
from contextlib import aclosing

import grpc
import pytest
from exchange_tools import batch, new, reduce, rules_batch, terms
from feed_market import Market, cancel, feeds_service, order, take
from random_batches import random_batch

from matchengine.errors import GapError, RefusedError
from matchengine.exchange.layout import BOOK_UPDATE, COMMAND
from matchengine.exchange.types import CommandType, Listing, OrdType, Peg, Rule, Side
from matchengine.service import exchange_services
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.exchange_pb2_grpc import FeedsStub, OrderEntryStub
from matchengine.v1.machine_pb2 import OpenSessionRequest
from matchengine.v1.machine_pb2_grpc import SessionsStub
from matchengine.venue.client.exchange import ExchangeReader
from matchengine.venue.exchange_machine import ExchangeStateMachine
from matchengine.venue.server import (
    account_reports,
    book_changes,
    feeds,
    order_changes,
    price_level_changes,
    subscribers,
    trade_stream,
)
from matchengine.venue.server.instrument_rules import pack_instrument


async def test_trades_are_told_with_price_quantity_and_side(market):
    async with market() as (exchange, reader), aclosing(reader.trades("ACME", after=0)) as trades:
        exchange.send(order(1, Side.SELL, 5, 10_001), order(2, Side.SELL, 5, 10_002))
        exchange.send(order(3, Side.BUY, 7, 10_002, account=2))
        exchange.send(order(4, Side.SELL, 1, 9_000), order(5, Side.BUY, 1, 9_000))
        found = await take(trades, 3)
        assert [(t.trade_id, t.price, t.quantity, t.taker_side) for t in found] == [
            (1, "100.01", "5", pb.SIDE_BUY),
            (2, "100.02", "2", pb.SIDE_BUY),
            (3, "90.00", "1", pb.SIDE_BUY),
        ]
        assert [(t.index, t.exchange_time) for t in found] == [(3, 3_000), (3, 3_000), (4, 4_000)]


async def test_a_maker_learns_of_every_fill_once_although_its_node_is_lost(market):
    async with market() as (exchange, reader), aclosing(reader.reports(after=0)) as reports:
        exchange.send(order(1, Side.SELL, 50, 10_000))
        (accepted,) = await take(reports, 1)
        assert accepted.exec_type == "0"
        served_by = reader._nodes._turn % 2
        for name in range(2, 12):
            exchange.send(order(name, Side.BUY, 1, 10_000, account=2))
        fills = await take(reports, 10)
        await exchange.kill(exchange.nodes[served_by])
        for name in range(12, 22):
            exchange.send(order(name, Side.BUY, 1, 10_000, account=2))
        fills += await take(reports, 10)
        assert [(r.exec_type, r.side, r.cl_ord_id, r.trade_id, r.cum_qty) for r in fills] == [
            ("F", pb.SIDE_SELL, 1, trade, str(trade)) for trade in range(1, 21)
        ]


def trade(exchange, side, quantity, account=2, instrument=1):
    """The other side is that of account 9."""
    other = Side.SELL if side == Side.BUY else Side.BUY
    exchange.send(
        order(1, side, quantity, 10_000, account, instrument), order(1, other, quantity, 10_000, 9, instrument)
    )


def fills(reports):
    return [(report.symbol, report.last_qty, report.position) for report in reports if report.exec_type == "F"]


async def test_a_retried_batch_is_published_once(make_node, serving):
    node = make_node()
    async with serving(node, exchange_services) as channel, ExchangeReader(node.served_at) as reader:
        session = (await SessionsStub(channel).Open(OpenSessionRequest())).session_id
        stub = OrderEntryStub(channel)
        listing = pb.AddInstrumentRequest(session_id=session, sequence=1, symbol="ACME", tick_size="1", lot_size="1")
        await stub.AddInstrument(listing)
        for sequence in (2, 2, 3):
            packed = batch(order(sequence, Side.BUY, 5, 100))
            await stub.Submit(pb.SubmitRequest(session_id=session, sequence=sequence, packed=packed))
        assert [report.cl_ord_id for report in await take(reader.reports(after=0), 2)] == [2, 3]
        assert await reader.last_report() == 2


async def test_each_fill_tells_the_position_behind_it_at_every_node(market):
    async with market(account=2) as (exchange, reader), aclosing(reader.reports(after=0)) as reports:
        trade(exchange, Side.BUY, 1)
        exchange.put(rules_batch((Rule.POSITIONS, 1)))
        trade(exchange, Side.BUY, 50)
        trade(exchange, Side.SELL, 70)
        told = fills(await take(reports, 6))
        assert told == [("ACME", "1", ""), ("ACME", "50", "50"), ("ACME", "70", "-20")]
        await exchange.kill(exchange.nodes[reader._nodes._turn % 2])
        trade(exchange, Side.BUY, 5)
        trade(exchange, Side.BUY, 6)
        assert fills(await take(reports, 4)) == [("ACME", "5", "-15"), ("ACME", "6", "-9")]
        # Whoever begins again at the other node is told the same.
        assert fills(await take(reader.reports(after=0), 6)) == told


async def test_a_stream_that_resumes_begins_with_the_positions_at_its_sequence(market):
    async with market(account=2) as (exchange, reader):
        exchange.put(pack_instrument("BETA", "0.01", "1"))
        for number in (1, 2):
            exchange.put(rules_batch((Rule.POSITIONS, 1), instrument=number))
        trade(exchange, Side.BUY, 3, instrument=2)
        trade(exchange, Side.BUY, 50)
        exchange.restore()
        trade(exchange, Side.SELL, 70)
        trade(exchange, Side.BUY, 5)
        for after, told in ((0, (4, "50")), (4, (4, "50")), (6, (6, "-20")), (8, (8, "-15"))):
            (first,) = await take(reader.report_batches(after=after), 1)
            assert (first.sequence, *(each.quantity for each in first.positions)) == (*told, "3")


async def test_the_end_of_a_mass_cancellation_is_not_an_order(market):
    async with market() as (exchange, reader), aclosing(reader.follow_orders()) as orders:
        exchange.send(order(1, Side.BUY, 5, 10_000), order(2, Side.BUY, 5, 10_000))
        assert [each.cl_ord_id for each in await take(orders, 2)] == [1, 2]
        exchange.send(COMMAND.pack(CommandType.CANCEL_ALL, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0))
        exchange.send(order(3, Side.BUY, 5, 10_000))
        told = await take(orders, 3)
        assert [(each.cl_ord_id, each.found) for each in told] == [(1, False), (2, False), (3, True)]


async def test_a_followed_order_keeps_its_terms_and_tells_how_it_ends(market):
    async with market() as (exchange, reader), aclosing(reader.follow_orders()) as orders:
        stop = terms(stop=100) + new(1, Side.BUY, 2, 90, kind=OrdType.STOP_LIMIT)
        exchange.put(batch(stop, terms(peg=Peg.FLOATING_PRIMARY) + new(2, Side.BUY, 2, 0)))
        await take(orders, 2)
        exchange.send(reduce(1, 1), reduce(2, 1), reduce(2, 1))
        exchange.send(order(3, Side.SELL, 1, 100, account=2), order(4, Side.BUY, 1, 100, account=2))
        assert [(o.cl_ord_id, o.stop_price, o.peg, o.ord_status, o.reason) for o in await take(orders, 4)] == [
            (1, "1.00", pb.PEG_NONE, "0", ""),
            (2, "", pb.PEG_PRIMARY, "0", ""),
            (2, "", pb.PEG_PRIMARY, "4", "REDUCED_TO_ZERO"),
            (1, "", pb.PEG_NONE, "0", ""),  # triggered
        ]


async def test_positions_go_on_behind_a_restored_snapshot(market):
    async with market(account=2) as (exchange, reader), aclosing(reader.follow_positions()) as positions:
        exchange.put(rules_batch((Rule.POSITIONS, 1)))
        trade(exchange, Side.BUY, 50)
        trade(exchange, Side.SELL, 20)
        exchange.restore()
        assert await take(positions, 1) == [{"ACME": "30"}]
        trade(exchange, Side.SELL, 35)
        assert await take(positions, 1) == [{"ACME": "-5"}]
        assert fills(await take(reader.reports(after=4), 2)) == [("ACME", "35", "-5")]


async def test_positions_go_over_to_another_lot_size(market):
    async with market(account=2) as (exchange, reader), aclosing(reader.follow_positions()) as positions:
        exchange.put(rules_batch((Rule.POSITIONS, 1)))
        trade(exchange, Side.BUY, 50)
        assert await take(positions, 1) == [{"ACME": "50"}]
        exchange.put(pack_instrument("ACME", "0.01", "0.1", Listing.CHANGE))
        assert await take(positions, 1) == [{"ACME": "50.0"}]
        trade(exchange, Side.SELL, 25, instrument=2)
        assert await take(positions, 1) == [{"ACME": "47.5"}]
        assert fills(await take(reader.reports(after=0), 4)) == [("ACME", "50", "50"), ("ACME", "2.5", "47.5")]


async def test_past_trades_have_positions_on_every_page(market):
    async with market(account=2) as (exchange, _):
        exchange.put(rules_batch((Rule.POSITIONS, 1)))
        for quantity in (1, 2, 3, 4):
            trade(exchange, Side.BUY, quantity)
        async with ExchangeReader(exchange.nodes[0].served_at, account=2) as reader:
            pages = [await reader.executions(first=first, limit=2) for first in (1, 5, 3, 1)]
            trade(exchange, Side.SELL, 7)
            pages += [await reader.executions(first=first) for first in (7, 9)]
        assert [[report.position for report in page.reports] for page in pages] == [
            ["1", "3"], ["6", "10"], ["3", "6"], ["1", "3"], ["10", "3"], ["3"],
        ]  # fmt: skip


async def test_reports_of_small_batches_come_together(market, monkeypatch):
    monkeypatch.setattr(account_reports, "UPDATES_PER_SLICE", 4)
    async with market() as (exchange, reader):
        for name in range(1, 11):
            exchange.send(order(name, Side.SELL, 1, 10_000))
        stream = FeedsStub(reader._channels.get(exchange.nodes[0].served_at)).Reports(
            pb.ReportsRequest(account=1, after=2)
        )
        first, *told = [await stream.read() for _ in range(3)]
        stream.cancel()
        assert (first.sequence, [each.sequence for each in told]) == (2, [6, 10])
        found = [(report.cl_ord_id, report.index, report.exchange_time) for each in told for report in each.reports]
        assert found == [(name, name + 1, 1_000 * (name + 1)) for name in range(3, 11)]


async def test_a_live_book_tells_changes_only(market, monkeypatch):
    monkeypatch.setattr(subscribers, "QUIET_S", 0.001)  # the node repeats the sequence after this time
    async with market() as (exchange, reader), aclosing(aiter(reader.follow("ACME"))) as changes:
        (book,) = await take(changes, 1)
        asyncio.get_running_loop().call_later(0.1, exchange.send, order(1, Side.SELL, 5, 10_001))
        await take(changes, 1)
        assert [level.quantity for level in book.asks] == ["5"]


async def test_a_live_book_is_the_book_also_at_another_node(market):
    async with market() as (exchange, reader):
        exchange.send(*(order(n, Side.SELL, n, 10_000 + n % 7) for n in range(1, 40)))
        book = reader.follow("ACME")
        async with aclosing(aiter(book)) as changes:
            await take(changes, 1)
            for turn in range(12):
                if turn == 6:
                    await exchange.kill(exchange.nodes[reader._nodes._turn % 2])
                exchange.send(order(100 + turn, Side.BUY, 9, 10_000 + turn % 5, account=2), cancel(20 + turn))
                while book.sequence < exchange.engine.book_sequence(1):
                    await take(changes, 1)
                bids, asks = exchange.engine.depth(1, 99)
                assert [(level.price_ticks, level.quantity_lots, level.orders) for level in book.bids] == bids
                assert [(level.price_ticks, level.quantity_lots, level.orders) for level in book.asks] == asks
        assert book.readings == 1, "the second node went on where the first had been"


async def test_a_book_with_a_wrong_checksum_is_read_again(market):
    async with market() as (exchange, reader):
        exchange.send(order(1, Side.SELL, 1, 10_000), order(2, Side.SELL, 1, 10_001))
        book = reader.follow("ACME")
        async with aclosing(aiter(book)) as changes:
            await take(changes, 1)
            book._asks[10_001].quantity = "3"
            exchange.send(order(3, Side.BUY, 1, 9_999))
            await take(changes, 1)
            assert [level.quantity for level in book.asks] == ["1", "1"]
            assert book.readings == 2


async def test_a_live_book_tells_what_has_changed(market):
    async with market() as (exchange, reader):
        exchange.send(order(1, Side.SELL, 5, 10_001), order(2, Side.BUY, 5, 10_000))
        book = reader.follow("ACME")
        async with aclosing(aiter(book)) as changes:
            await take(changes, 1)
            exchange.send(order(3, Side.BUY, 1, 9_999), cancel(1))
            await take(changes, 1)
            assert changed(book) == ([("99.99", 1)], [("100.01", 0)])
            # A book that is read again has all levels, and tells those that are gone.
            book._bids[9_000] = pb.Level(price="90.00", price_ticks=9_000, orders=1)
            exchange.send(order(4, Side.SELL, 1, 10_002))
            await take(changes, 1)
            assert changed(book) == ([("100.00", 1), ("90.00", 0), ("99.99", 1)], [("100.02", 1)])
        assert [[level.price for level in side] for side in book.best(1)] == [["100.00"], ["100.02"]]


def changed(book):
    return tuple(sorted((level.price, level.orders) for level in side) for side in book.changes)


async def test_changes_of_a_book_begin_at_the_sequence_of_its_depth(market):
    async with market() as (exchange, reader):
        exchange.send(order(1, Side.SELL, 5, 10_001), order(2, Side.BUY, 5, 10_000))
        assert (await reader.depth("ACME", 1)).sequence == exchange.engine.book_sequence(1) == 2


async def test_batches_go_on_behind_a_gap(market):
    async with market() as (exchange, reader):
        exchange.send(order(1, Side.SELL, 9, 10_001), order(2, Side.BUY, 1, 10_001))
        exchange.restore()
        exchange.send(order(3, Side.BUY, 2, 10_001))
        async with aclosing(reader.trade_batches("ACME")) as batches:
            (found,) = await take_behind_the_gap(batches)
            assert [trade.trade_id for trade in found.trades] == [2]
            assert found.sequence == (await reader.depth("ACME")).sequence
        async with aclosing(reader.report_batches()) as batches:
            (found,) = await take_behind_the_gap(batches)
            assert found.sequence == await reader.last_report()


async def take_behind_the_gap(batches):
    # Each node is asked, and begins with an empty response.
    while not (await take(batches, 1))[0].gap:
        pass
    return await take(batches, 1)


async def test_levels_that_came_and_went_are_named_although_the_whole_book_has_fewer(market):
    async with market() as (exchange, reader):
        exchange.send(order(1, Side.SELL, 1, 10_000))
        stream = FeedsStub(reader._channels.get(exchange.nodes[0].served_at)).Book(pb.BookRequest(symbol="ACME"))
        told = [await stream.read()]
        for count, first in ((5, 10), (120, 20)):
            names = range(first, first + count)
            exchange.send(*(order(name, Side.SELL, 1, 10_000 + name) for name in names), *map(cancel, names))
            told.append(await stream.read())
        stream.cancel()
        assert [(each.whole, len(each.asks)) for each in told] == [(True, 1), (False, 5), (False, 120)]


async def test_a_large_book_comes_in_slices(market, monkeypatch):
    monkeypatch.setattr(book_changes, "SMALL", 50)
    monkeypatch.setattr(price_level_changes, "_LEVELS_PER_SLICE", 20)
    async with market() as (exchange, reader):
        exchange.send(*(order(n, Side.SELL, 1, 10_000 + n) for n in range(1, 200)), order(999, Side.BUY, 1, 5))
        book = reader.follow("ACME")
        async with aclosing(aiter(book)) as changes:
            await take(changes, 1)
            assert [level.price_ticks for level in book.asks] == list(range(10_001, 10_200))
            assert len(book.bids) == 1


async def test_a_gap_is_told(market):
    async with market() as (exchange, reader):
        exchange.send(order(1, Side.SELL, 1, 10_000), order(2, Side.SELL, 1, 10_000))
        exchange.restore()
        exchange.send(order(99, Side.BUY, 5, 10_000))
        for stream in (reader.trades("ACME", after=1), reader.reports(after=1)):
            async with aclosing(stream) as told:
                with pytest.raises(GapError, match="after sequence 1: no longer kept, complete since") as gap:
                    await take(told, 1)
            assert gap.value.complete_since == 2_001


async def test_trades_that_are_lost_while_a_gap_is_told_are_a_gap_as_well(make_node):
    exchange = Market([make_node()])
    node, told = exchange.nodes[0], []

    async def send(response):
        told.append(response)
        if len(told) < 4:
            trade(exchange, Side.BUY, 1)
        else:
            exchange.put(define("ACME", "1", Listing.DELIST))  # which ends the stream
        if len(told) < 3:  # the first response, and the first gap
            exchange.restore()

    await feeds.FeedsService.Trades.__wrapped__(feeds_service(node), pb.TradesRequest(symbol="ACME", after=0), send)
    node.stop_companions()
    assert [(each.gap, each.sequence) for each in told] == [(False, 0), (True, 4), (True, 8), (False, 12)]
    assert [trade.trade_id for trade in told[-1].trades] == [3]


async def test_without_updates_a_client_is_told_so(market, monkeypatch):
    monkeypatch.setattr(subscribers, "QUIET_S", 0.05)
    async with market() as (exchange, reader):
        exchange.send(order(1, Side.SELL, 1, 10_000))
        stub = FeedsStub(reader._channels.get(exchange.nodes[0].served_at))
        streams = [
            stub.Trades(pb.TradesRequest(symbol="ACME")),
            stub.Reports(pb.ReportsRequest(account=1)),
            stub.Book(pb.BookRequest(symbol="ACME")),
            stub.BookByOrder(pb.BookByOrderRequest(symbol="ACME")),
        ]
        for stream in streams:
            told = [await stream.read() for _ in range(4)]
            assert {response.sequence for response in told} == {1}
        exchange.send(order(2, Side.SELL, 1, 10_000))
        for stream in streams:
            while (await stream.read()).sequence == 1:
                pass
            stream.cancel()


async def test_changes_of_a_book_without_trades_are_not_sent_one_by_one_to_those_who_follow_trades(market, monkeypatch):
    monkeypatch.setattr(trade_stream, "_PROGRESS_S", 600)
    async with market() as (exchange, reader), aclosing(aiter(reader.follow("ACME"))) as books:
        stream = FeedsStub(reader._channels.get(exchange.nodes[0].served_at)).Trades(pb.TradesRequest(symbol="ACME"))
        await stream.read()
        exchange.send(order(1, Side.SELL, 1, 10_000))
        assert (await stream.read()).sequence == 1
        for name in (2, 3, 4):
            exchange.send(order(name, Side.SELL, 1, 10_000))
            while (await anext(books)).sequence < name:
                pass
        exchange.send(order(5, Side.BUY, 1, 10_000, account=2))
        assert [trade.trade_id for trade in (await stream.read()).trades] == [1]
        stream.cancel()


async def test_a_node_that_is_behind_sends_its_client_away(market, monkeypatch):
    monkeypatch.setattr(subscribers, "QUIET_S", 0.05)
    async with market() as (exchange, reader):
        stub = FeedsStub(reader._channels.get(exchange.nodes[0].served_at))
        stream = stub.Reports(pb.ReportsRequest(account=1, after=5))
        with pytest.raises(grpc.aio.AioRpcError, match="this node is at 0, the client at 5; use another node"):
            await stream.read()


async def test_streams_are_bounded(market):
    async with market() as (exchange, reader):
        exchange.nodes[0].admission.subscriptions._limit = 2
        stub = FeedsStub(reader._channels.get(exchange.nodes[0].served_at))
        streams = [stub.Reports(pb.ReportsRequest(account=n)) for n in (1, 2)]
        for stream in streams:
            await stream.read()
        with pytest.raises(grpc.aio.AioRpcError, match="subscriptions: 2 are open") as refused:
            await stub.Reports(pb.ReportsRequest(account=3)).read()
        assert refused.value.code() is grpc.StatusCode.RESOURCE_EXHAUSTED
        streams[0].cancel()
        third = reader.reports(after=0)
        exchange.send(order(1, Side.SELL, 1, 10_000))
        await take(third, 1)  # it asks again until there is room
        await third.aclose()


async def test_what_cannot_be_followed_is_refused(market, make_node, serving):
    async with market() as (_, reader):
        with pytest.raises(RefusedError, match="symbol: 'NONE' is not listed"):
            await take(reader.trades("NONE"), 1)
    unrecorded = make_node(ExchangeStateMachine())
    async with serving(unrecorded, exchange_services) as channel, ExchangeReader(unrecorded.served_at) as reader:
        for call in (anext(reader.drop_copy()), reader.journal_status()):
            with pytest.raises(RefusedError, match="does not offer this service"):
                await call
        with pytest.raises(grpc.aio.AioRpcError) as refused:
            await FeedsStub(channel).Reports(pb.ReportsRequest(account=1)).read()
        assert refused.value.code() is grpc.StatusCode.UNIMPLEMENTED


def define(symbol, tick, listing):
    return pack_instrument(symbol, tick, "1", listing)


async def test_subscribers_go_on_when_an_instrument_gets_another_tick(market):
    async with market() as (exchange, reader):
        exchange.send(order(1, Side.SELL, 5, 10_001))
        book = reader.follow("ACME")
        async with aclosing(aiter(book)) as changes, aclosing(reader.trades("ACME", after=0)) as trades:
            await take(changes, 1)
            exchange.send(order(1, Side.BUY, 5, 10_001, account=2))
            exchange.put(define("ACME", "0.005", Listing.CHANGE))
            exchange.send(order(2, Side.SELL, 7, 20_003, instrument=2))
            exchange.send(order(2, Side.BUY, 3, 20_003, account=2, instrument=2))
            assert [(trade.price, trade.quantity) for trade in await take(trades, 2)] == [
                ("100.01", "5"), ("100.015", "3"),
            ]  # fmt: skip
            await follow_to_the_end(exchange, book, changes, number=2)
            assert [(level.price, level.quantity) for level in book.asks] == [("100.015", "4")]
        (status, *_) = await take(reader.follow_status("ACME"), 1)
        assert (status.instrument.instrument, status.instrument.tick_size) == (2, "0.005")
        # Old reports keep the prices that they had.
        assert [report.last_px for report in (await reader.executions()).reports] == ["100.01", "100.015"]


async def test_subscribers_of_a_delisted_instrument_are_told(market):
    async with market() as (exchange, reader):
        exchange.send(order(1, Side.SELL, 5, 10_001), order(2, Side.BUY, 5, 10_001))
        streams = [reader.trades("ACME", after=0), aiter(reader.follow("ACME")), reader.follow_status("ACME")]
        for stream in streams:
            await take(stream, 1)
        exchange.put(define("ACME", "1", Listing.DELIST))
        for stream in streams:
            with pytest.raises(RefusedError, match="symbol: 'ACME' was delisted"):
                await take(stream, 5)
        with pytest.raises(RefusedError, match="symbol: 'ACME' was delisted"):
            await reader.depth("ACME")


@pytest.mark.ci
async def test_many_follow_one_book(market):
    async with market() as (exchange, reader):
        books = [reader.follow("ACME") for _ in range(200)]
        exchange.send(order(1, Side.SELL, 1, 10_000))
        changes = [aiter(book) for book in books]
        await asyncio.gather(*(take(each, 1) for each in changes))
        exchange.send(order(2, Side.SELL, 1, 10_001))
        await asyncio.gather(*(take(each, 1) for each in changes))
        assert {len(book.asks) for book in books} == {2}
        for each in changes:
            await each.aclose()


# --- the book by order ---------------------------------------------------------------------


def queues_of(engine):
    """(order id, price, quantity) of the bids and of the asks, as they trade."""
    return tuple(
        [(order_id, price, quantity) for *_, order_id, price, quantity, _ in BOOK_UPDATE.iter_unpack(packed)]
        for packed in (b"".join(engine.queue(1, side)) for side in Side)
    )


def orders_of(book):
    """The same of a live book."""
    return tuple(
        [(order.order_id, order.price_ticks, order.quantity_lots) for order in side] for side in (book.bids, book.asks)
    )


async def follow_to_the_end(exchange, book, changes, number=1):
    while book.sequence < exchange.engine.book_sequence(number):
        await take(changes, 1)


@pytest.mark.parametrize("seed", range(4))
async def test_a_book_by_order_is_the_book_after_any_commands(market, seed):
    chance = random.Random(seed)
    async with market() as (exchange, reader):
        book = reader.follow_by_order("ACME")
        async with aclosing(aiter(book)) as changes:
            await take(changes, 1)
            for turn in range(120):
                if turn == 60:
                    await exchange.kill(exchange.nodes[reader._nodes._turn % 2])
                exchange.put(random_batch(chance))
                if chance.random() < 0.5:
                    await follow_to_the_end(exchange, book, changes)
                    assert orders_of(book) == queues_of(exchange.engine)
            await follow_to_the_end(exchange, book, changes)
            assert orders_of(book) == queues_of(exchange.engine)
            assert all((order.price, order.quantity) == texts(order) for order in book.bids + book.asks)
            assert book.best(2) == (book.bids[:2], book.asks[:2])
        assert book.readings == 1, "the second node went on where the first had been"


def texts(order):
    return f"{order.price_ticks / 100:.2f}", str(order.quantity_lots)


async def test_what_happens_to_an_order_is_told_in_order(market):
    async with market() as (exchange, reader):
        exchange.send(order(1, Side.SELL, 5, 10_000), order(2, Side.SELL, 5, 10_000))
        stub = FeedsStub(reader._channels.get(exchange.nodes[0].served_at))
        stream = stub.BookByOrder(pb.BookByOrderRequest(symbol="ACME"))
        whole = await stream.read()
        assert (whole.whole, whole.sequence, [(o.order_id, o.price, o.quantity) for o in whole.asks]) == (
            True, 2, [(1, "100.00", "5"), (2, "100.00", "5")],
        )  # fmt: skip
        exchange.send(order(3, Side.BUY, 7, 10_000, account=2), cancel(2), order(4, Side.BUY, 1, 9_000))
        change = await stream.read()
        assert (change.whole, change.previous, change.sequence) == (False, 2, exchange.engine.book_sequence(1))
        assert [(u.action, u.side, u.order_id, u.price, u.quantity, u.trade_id) for u in change.updates] == [
            (pb.UPDATE_ACTION_TRADED, pb.SIDE_SELL, 1, "100.00", "5", 1),
            (pb.UPDATE_ACTION_TRADED, pb.SIDE_SELL, 2, "100.00", "2", 2),
            (pb.UPDATE_ACTION_DELETED, pb.SIDE_SELL, 2, "100.00", "3", 0),
            (pb.UPDATE_ACTION_ADDED, pb.SIDE_BUY, 4, "90.00", "1", 0),
        ]
        stream.cancel()


async def test_a_book_by_order_with_a_wrong_queue_is_read_again(market):
    async with market() as (exchange, reader):
        exchange.send(order(1, Side.SELL, 1, 10_000), order(2, Side.SELL, 2, 10_000))
        book = reader.follow_by_order("ACME")
        async with aclosing(aiter(book)) as changes:
            await take(changes, 1)
            queue = book._asks[10_000]
            queue[1] = queue.pop(1)
            assert [o.order_id for o in book.asks] == [2, 1], "the same orders in another order"
            exchange.send(order(3, Side.BUY, 1, 9_999))
            await take(changes, 1)
            assert orders_of(book) == queues_of(exchange.engine)
            assert book.readings == 2


async def test_a_large_book_by_order_comes_in_slices(market, monkeypatch):
    monkeypatch.setattr(book_changes, "SMALL", 50)
    monkeypatch.setattr(order_changes, "UPDATES_PER_SLICE", 20)
    async with market() as (exchange, reader):
        exchange.send(*(order(n, Side.SELL, 1, 10_000 + n % 3) for n in range(1, 200)), order(999, Side.BUY, 1, 5))
        stub = FeedsStub(reader._channels.get(exchange.nodes[0].served_at))
        stream = stub.BookByOrder(pb.BookByOrderRequest(symbol="ACME"))
        slices = [await stream.read() for _ in range(10)]
        assert [each.whole for each in slices] == [True, *[False] * 9]
        assert [each.more for each in slices] == [each.HasField("checksum") is False for each in slices]
        assert [each.more for each in slices] == [*[True] * 9, False]
        stream.cancel()
        book = reader.follow_by_order("ACME")
        async with aclosing(aiter(book)) as changes:
            await take(changes, 1)
            assert orders_of(book) == queues_of(exchange.engine)


async def test_a_client_that_is_behind_gets_each_change_and_then_a_checksum(market, monkeypatch):
    monkeypatch.setattr(order_changes.OrderChanges, "_read_bytes", 1_000)
    async with market() as (exchange, reader):
        for name in range(1, 30):
            exchange.send(order(name, Side.SELL, 1, 10_000))
        stub = FeedsStub(reader._channels.get(exchange.nodes[0].served_at))
        stream = stub.BookByOrder(pb.BookByOrderRequest(symbol="ACME", after=0))
        told = []
        while not told or told[-1].sequence < 29:
            told.append(await stream.read())
        stream.cancel()
        assert [each.previous for each in told] == [0, *(each.sequence for each in told[:-1])]
        assert [u.order_id for each in told for u in each.updates] == list(range(1, 30))
        assert [each.HasField("checksum") for each in told] == [*[False] * (len(told) - 1), True]
        assert len(told) > 5 and not any(each.whole or each.more for each in told)


async def test_a_client_within_a_batch_gets_the_whole_book_by_order(market):
    async with market() as (exchange, reader):
        exchange.send(*(order(name, Side.SELL, 1, 10_000) for name in range(1, 5)))
        stub = FeedsStub(reader._channels.get(exchange.nodes[0].served_at))
        for after, whole in ((0, False), (2, True)):
            stream = stub.BookByOrder(pb.BookByOrderRequest(symbol="ACME", after=after))
            told = await stream.read()
            assert (told.whole, told.sequence, len(told.updates), len(told.asks)) == (
                whole,
                4,
                *((4, 0), (0, 4))[whole],
            )
            stream.cancel()


@pytest.mark.parametrize("reason", ["forgotten", "costs more"])
async def test_a_client_that_is_too_slow_gets_the_whole_book_by_order(market, monkeypatch, reason):
    async with market() as (exchange, reader):
        book = reader.follow_by_order("ACME")
        async with aclosing(aiter(book)) as changes:
            await take(changes, 1)
            await exchange.kill(exchange.nodes[reader._nodes._turn % 2])
            for name in range(1, 40):
                exchange.send(order(name, Side.SELL, 1, 10_000), cancel(name - 1))
            if reason == "forgotten":
                exchange.restore()
            else:
                monkeypatch.setattr(order_changes, "_FEW", 50)
            await take(changes, 1)
            assert orders_of(book) == queues_of(exchange.engine) == ([], [(39, 10_000, 1)])
            assert book.readings == 2
