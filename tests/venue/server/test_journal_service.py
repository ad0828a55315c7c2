"""The Journal service over loopback, and feeds that read from the disk."""

import asyncio
import threading
from contextlib import aclosing, asynccontextmanager

import grpc
import pytest
from feed_market import Market, cancel, order, take

from matchengine.exchange.codec import REPORT_BYTES
from matchengine.exchange.full_reports import MIN_FULL_BYTES, unpack_full_reports
from matchengine.exchange.grants import pack_grants
from matchengine.exchange.layout import BOOK_UPDATE
from matchengine.exchange.types import Listing, Side
from matchengine.replication.admission.quotas import Subscriptions
from matchengine.replication.raft.types import Entry
from matchengine.replication.sessions.lineage import Lineage
from matchengine.service import exchange_services
from matchengine.v1 import exchange_pb2
from matchengine.v1 import journal_pb2 as pb
from matchengine.v1.exchange_pb2_grpc import FeedsStub
from matchengine.v1.journal_pb2_grpc import JournalStub
from matchengine.venue.client.exchange import ExchangeReader
from matchengine.venue.exchange_machine import RecordedExchange
from matchengine.venue.journal import trade_queries
from matchengine.venue.journal.block_files import JournalDirectory
from matchengine.venue.journal.loops import loops
from matchengine.venue.journal.retention import Retention
from matchengine.venue.server import drop_copy, journal_pages, subscribers
from matchengine.venue.server.answer_reports import AnswerReports
from matchengine.venue.server.instrument_rules import pack_instrument
from matchengine.venue.server.work_share import WorkShare

SECOND = 10**9
INVALID = grpc.StatusCode.INVALID_ARGUMENT


@pytest.fixture
def journal(make_node, serving):
    """``async with journal() as (exchange, stub)``: one node."""

    @asynccontextmanager
    async def start():
        exchange = Market([make_node()])
        async with serving(exchange.nodes[0], exchange_services) as channel:
            yield exchange, JournalStub(channel)

    return start


def trade(exchange, quantity, price, instrument=1):
    """Account 2 buys from account 1."""
    sell = order(1, Side.SELL, quantity, price, 1, instrument)
    exchange.send(sell, order(1, Side.BUY, quantity, price, 2, instrument))


async def test_pages_go_on_at_another_node_and_with_later_rows(market):
    async with market() as (exchange, reader):
        for quantity in (1, 2, 3):
            trade(exchange, quantity, 100)
        stubs = [JournalStub(reader._channels.get(node.served_at)) for node in exchange.nodes]
        query, told = pb.ReportQuery(account=2, executions=True, paging={"limit": 2}), []
        for turn in range(3):
            page = await stubs[turn % 2].Reports(query)
            told.append(([report.last_qty for report in page.reports], page.more, page.index))
            query.paging.after = page.next
            if turn == 1:
                trade(exchange, 4, 100)
        assert told == [(["1", "2"], True, 4), (["3"], False, 4), (["4"], False, 5)]
        orders = await stubs[0].Orders(pb.ReportQuery(account=1, client_id="1"))
        assert [(each.order_id, each.ord_status, each.avg_px) for each in orders.reports] == [(7, "2", "1.00")]


async def test_a_long_search_lets_other_queries_pass_and_ends_with_its_caller(make_node, monkeypatch):
    monkeypatch.setattr(journal_pages, "_TURN_S", 0)
    exchange = Market([node := make_node()])
    for _ in range(50):
        trade(exchange, 1, 100)
        node.machine.inner.journal.seal()
    folded, fold = [], trade_queries._fold
    monkeypatch.setattr(trade_queries, "_fold", lambda part, *others: folded.append(part) or fold(part, *others))
    pages = journal_pages.JournalPages(node, node.machine.inner)
    day = pb.CandleQuery(symbol="ACME", interval=86_400 * SECOND, paging={"newest": True})
    search = asyncio.create_task(pages.candles(day, node.applied))
    while not folded:
        assert await pages.read(lambda view: view.tables)
    search.cancel()
    await asyncio.wait([search])
    assert len(folded) < 5
    assert [candle.trades for candle in (await pages.candles(day, node.applied)).candles] == [50]


async def test_trades_and_candles_span_a_change_of_tick_and_lot(journal):
    async with journal() as (exchange, stub):
        trade(exchange, 2, 10_001)
        exchange.put(pack_instrument("ACME", "0.005", "0.5", Listing.CHANGE))
        trade(exchange, 3, 19_999, instrument=2)
        exchange.put(pack_instrument("ACME", "1", "1", Listing.DELIST))
        trades = (await stub.Trades(pb.TradeQuery(symbol="ACME"))).trades
        assert [(each.price, each.quantity) for each in trades] == [("100.01", "2"), ("99.995", "1.5")]
        assert [*(await stub.Candles(pb.CandleQuery(symbol="ACME", interval=SECOND))).candles] == [
            pb.Candle(
                open="100.010", high="100.010", low="99.995", close="99.995", volume="3.5", notional="350.0125",
                trades=2, first_trade_id=1, last_trade_id=2, taker_buy_volume="3.5", taker_buy_notional="350.0125",
            )
        ]  # fmt: skip
        reports = (await stub.Reports(pb.ReportQuery(account=1, symbol="ACME", executions=True))).reports
        assert [each.last_px for each in reports] == ["100.01", "99.995"]


async def test_only_what_may_be_lacking_has_complete_since(journal):
    async with journal() as (exchange, stub):
        trade(exchange, 1, 100)
        exchange.restore()
        for query, since in (
            ({"account": 1}, 2_001),
            ({"account": 1, "order_id": 1}, 2_001),
            ({"account": 1, "order_id": 3}, 0),
            ({"account": 1, "first_trade_id": 2}, 0),
            ({"account": 1, "from_time": 2_001}, 0),
            ({"account": 3}, 0),
        ):
            assert (await stub.Reports(pb.ReportQuery(**query))).complete_since == since, query
        pages = [await stub.Trades(pb.TradeQuery(symbol="ACME", first_trade_id=first)) for first in (1, 2)]
        assert [page.complete_since for page in pages] == [2_001, 0]


async def test_a_bad_query_is_refused_with_field_value_and_rule(journal, failing):
    async with journal() as (_, stub):
        for method, query, text in (
            (stub.Reports, pb.ReportQuery(paging={"limit": 10_001}), "limit: 10001 rows are above the limit of 10000"),
            (stub.Reports, pb.ReportQuery(paging={"after": b"\xff" * 32}), "after: 32 bytes are not the field next"),
            (stub.Orders, pb.ReportQuery(paging={"after": b"0" * 17}), "after: 17 bytes are not the field next"),
            (stub.Orders, pb.ReportQuery(client_id="a b"), "client_id: 'a b' is not a number above 0, or 1 to 36"),
            (stub.Orders, pb.ReportQuery(all_accounts=True, client_id="a"), "client_id: a client id names an order"),
            (stub.Orders, pb.ReportQuery(all_accounts=True, account=7), "account: 7, with all_accounts"),
            (stub.Reports, pb.ReportQuery(from_time=-1), "from_time: -1 is below 0"),
            (stub.Trades, pb.TradeQuery(symbol="ACME", from_time=9, to_time=8), "to_time: 8 is before from_time, 9"),
            (stub.Candles, pb.CandleQuery(symbol="ACME"), "interval: 0 ns are not a whole number of seconds"),
            (stub.Candles, pb.CandleQuery(symbol="ACME", interval=SECOND + 1), "interval: 1000000001 ns"),
        ):
            assert (await failing(method(query), INVALID))[0].startswith(text)
        text, _ = await failing(stub.Batches(pb.BatchesRequest(after=2, until=1)).read(), INVALID)
        assert text == "until: 1 is below after, 2"
        text, _ = await failing(stub.Trades(pb.TradeQuery(symbol="NONE")), grpc.StatusCode.NOT_FOUND)
        assert text == "symbol: 'NONE' is not listed"


async def test_the_greatest_numbers_in_a_query_find_nothing(journal):
    async with journal() as (exchange, stub):
        trade(exchange, 1, 100)
        last, late = 2**64 - 1, 2**63 - 1
        for field, value in (
            ("order_id", last),
            ("first_order_id", last),
            ("first_trade_id", last),
            ("from_time", late),
        ):
            assert not (await stub.Reports(pb.ReportQuery(account=1, **{field: value}))).reports
        for origin in (-late - 1, late):
            query = pb.CandleQuery(symbol="ACME", from_time=late, origin=origin, interval=late // SECOND * SECOND)
            assert not (await stub.Candles(query)).candles


async def test_a_page_of_another_cluster_is_refused_by_name(journal, failing):
    async with journal() as (exchange, stub):
        trade(exchange, 1, 100)
        query, machine = pb.TradeQuery(symbol="ACME"), exchange.nodes[0].machine
        for identity in (0, 0xA):  # a cluster that gets its identity keeps its positions
            machine._lineage = Lineage(identity)
            query.paging.after = (await stub.Trades(query)).next
        machine._lineage = Lineage(0xC, predecessors=(0xA,))  # and so does one that is recovered
        await stub.Trades(query)
        machine._lineage = Lineage(0xB)
        text, _ = await failing(stub.Trades(query), grpc.StatusCode.FAILED_PRECONDITION)
        assert "a position in cluster 000000000000000a, and the node is of cluster 000000000000000b" in text


async def test_a_revocation_during_a_query_withholds_the_page(journal, failing, monkeypatch):
    async with journal() as (exchange, stub):
        on_thread = WorkShare.on_thread

        async def revoked_meanwhile(share, work):
            exchange.put(pack_grants("tom", [(1, 1)], is_grant=False))
            return await on_thread(share, work)

        exchange.put(pack_grants("tom", [(1, 1)], is_grant=True))
        await stub.Reports(pb.ReportQuery(account=1, trader="tom"))
        monkeypatch.setattr(WorkShare, "on_thread", revoked_meanwhile)
        on_a_thread = pb.ReportQuery(account=1, trader="tom", from_time=1)
        await failing(stub.Reports(on_a_thread), grpc.StatusCode.PERMISSION_DENIED)


# --- batches -------------------------------------------------------------------------------

EVERYTHING = {"commands": True, "reports": True, "updates": True}


async def test_the_commands_of_the_batches_make_the_same_journal(journal):
    async with journal() as (exchange, stub):
        trade(exchange, 1, 100)
        exchange.send(cancel(9))
        reads = exchange.nodes[0].read_indexes
        (told,) = [each async for each in stub.Batches(pb.BatchesRequest(until=3, **EVERYTHING))]
        assert exchange.nodes[0].read_indexes == reads, "what is applied needs no leader"
    assert (told.index, [each.symbol for each in told.instruments]) == (3, ["ACME"])
    again = RecordedExchange()
    for each in told.batches:
        again.apply([Entry(each.index, 1, data=each.command, appended_at=each.appended_at, level=each.level)])
    made = again.journal.view.tables[-1].batches()
    assert [(each.reports, each.updates, each.marks) for each in told.batches] == [
        (b"".join(each.reports), b"".join(each.updates), each.marks) for each in made
    ]
    assert [each.sequence for each in unpack_full_reports(told.batches[-1].reports)] == [0], "a rejection"


async def test_batches_go_on_live_with_new_instruments_and_heartbeats(journal, monkeypatch):
    async with journal() as (exchange, stub):
        stream = stub.Batches(pb.BatchesRequest(after=1, reports=True))
        told = [await stream.read()]
        exchange.put(pack_instrument("BOLT", "1", "1"))
        told.append(await stream.read())
        trade(exchange, 1, 100, instrument=2)
        monkeypatch.setattr(subscribers, "QUIET_S", 0.001)
        told += [await stream.read(), await stream.read()]
        stream.cancel()
    assert [(each.index, len(each.batches), [i.symbol for i in each.instruments]) for each in told] == [
        (1, 0, ["ACME"]), (2, 0, ["BOLT"]), (3, 1, []), (3, 0, []),
    ]  # fmt: skip
    assert [field.name for field, _ in told[2].batches[0].ListFields()] == ["index", "exchange_time", "reports"]


async def test_a_large_batch_comes_in_parts_of_whole_records(journal, monkeypatch):
    monkeypatch.setattr(drop_copy, "CHUNK_BYTES", 4 * MIN_FULL_BYTES + 50)
    monkeypatch.setattr(drop_copy, "_UPDATES_BYTES", 6 * BOOK_UPDATE.size)
    async with journal() as (exchange, stub):
        exchange.send(*(order(name, Side.SELL, 1, 100) for name in range(1, 11)))
        told = [each async for each in stub.Batches(pb.BatchesRequest(after=1, until=2, **EVERYTHING))]
    parts = [part for each in told for part in each.batches]
    assert [[report.cl_ord_id for report in unpack_full_reports(part.reports)] for part in parts] == [
        [1, 2, 3, 4], [5, 6, 7, 8], [9, 10], [],
    ]  # fmt: skip
    assert [len(part.updates) // BOOK_UPDATE.size for part in parts] == [0, 0, 6, 4]
    assert [(part.more, bool(part.command)) for part in parts] == [(True, True), *[(True, False)] * 2, (False, False)]
    assert [each.index for each in told] == [1, 1, 1, 2]


async def test_batches_end_with_a_gap(journal):
    async with journal() as (exchange, stub):
        trade(exchange, 1, 100)
        exchange.restore()
        trade(exchange, 1, 100)
        told = [each async for each in stub.Batches(pb.BatchesRequest(after=1, reports=True))]
    assert [(each.index, each.complete_since, len(each.batches)) for each in told] == [(2, 2_001, 0)]


async def test_the_drop_copy_has_the_same_reports_as_messages_and_as_records(market):
    async with market() as (exchange, reader):
        trade(exchange, 2, 10_001)
        exchange.send(cancel(99), order(5, Side.BUY, 1, 1, instrument=7))
        exchange.put(pack_instrument("ACME", "0.005", "0.5", Listing.CHANGE))
        trade(exchange, 3, 19_999, instrument=2)
        exchange.put(pack_instrument("ACME", "1", "1", Listing.DELIST))
        stub = JournalStub(reader._channels.get(exchange.nodes[0].served_at))
        stream = stub.DropCopy(pb.DropCopyRequest(until=exchange.index))
        reports = [report async for response in stream for report in response.reports]
        rows = [row async for entries in reader.drop_copy(until=exchange.index) for row in entries.rows()]
    assert reports == [row.message() for row in rows]
    assert [each.last_px for each in reports if each.exec_type == "F"] == ["100.01", "100.01", "99.995", "99.995"]
    assert [each.reason for each in reports if each.reason] == ["UNKNOWN_ORDER", "UNKNOWN_INSTRUMENT"]


async def test_the_drop_copy_advances_its_index_only_with_whole_entries(journal, monkeypatch):
    monkeypatch.setattr(drop_copy, "_TRANSLATED_BYTES", 4 * MIN_FULL_BYTES + 50)
    async with journal() as (exchange, stub):
        exchange.send(*(order(name, Side.SELL, 1, 100) for name in range(1, 10)))
        exchange.send(order(10, Side.SELL, 1, 100))
        told = [each async for each in stub.DropCopy(pb.DropCopyRequest(after=1, until=3))]
    assert [[report.cl_ord_id for report in each.reports] for each in told] == [[1, 2, 3, 4], [5, 6, 7, 8], [9, 10]]
    assert [(each.index, each.more) for each in told] == [(1, True), (1, True), (3, False)]


async def test_the_drop_copy_ends_before_a_gap(journal):
    async with journal() as (exchange, stub):
        trade(exchange, 1, 100)
        exchange.restore()
        trade(exchange, 1, 100)
        told = [each async for each in stub.DropCopy(pb.DropCopyRequest(after=1))]
    assert told == [pb.DropCopyResponse(index=1, gap_until=2, complete_since=2_001)]


async def test_batches_count_as_a_subscription(make_node, serving, failing):
    node = make_node()
    node.admission.subscriptions = Subscriptions(client_limit=0, limit=1)
    async with serving(Market([node]).nodes[0], exchange_services) as channel:
        stub = JournalStub(channel)
        first = stub.Batches(pb.BatchesRequest())
        await first.read()
        text, _ = await failing(stub.Batches(pb.BatchesRequest()).read(), grpc.StatusCode.RESOURCE_EXHAUSTED)
        first.cancel()
    assert text.startswith("subscriptions: 1 are open")


# --- on the disk ---------------------------------------------------------------------------


def on_disk(path):
    exchange = RecordedExchange(retention=Retention())
    exchange.keeper.open(path, "node1", str)
    return exchange


@pytest.mark.parametrize("is_full", [False, True])
async def test_a_late_repetition_of_an_order_gets_its_liquidity_from_the_disk(make_node, tmp_path, is_full):
    before = on_disk(tmp_path)
    before.keeper.resume(0)()
    exchange = Market([make_node(before)])
    trade(exchange, 1, 100)
    (batch,) = before.journal.view.tables[-1].batches(exchange.index - 1)
    records = b"".join(each[:REPORT_BYTES] for each in loops.split(b"".join(batch.reports)))
    before.keeper.seal(exchange.index, exchange.index)()
    after = on_disk(tmp_path)
    after.restore(before.snapshot())
    after.keeper.resume(exchange.index)()
    response = exchange_pb2.SubmitResponse()
    # Its place also counts commands of the entry that were not executed.
    await AnswerReports(after.engine, after.journal, exchange.index, 3, is_full=is_full).add(response, records)
    found = [each.liquidity for each in response.reports if each.exec_type == "F"]
    assert found == [exchange_pb2.LIQUIDITY_TAKER, exchange_pb2.LIQUIDITY_MAKER]
    assert {bool(each.order_qty) for each in response.reports} == {is_full}


async def test_every_feed_resumes_from_the_disk_after_a_restart(make_node, serving, tmp_path, monkeypatch):
    before = on_disk(tmp_path)
    before.keeper.resume(0)()
    exchange = Market([make_node(before)])
    for quantity in range(1, 7):
        trade(exchange, quantity, 100)
        if quantity % 2 == 0:
            before.keeper.seal(exchange.index, exchange.index)()
    after = on_disk(tmp_path)
    after.restore(before.snapshot())
    after.keeper.resume(exchange.index)()
    exchange.nodes = [node] = [make_node(after)]
    trade(exchange, 7, 100)
    threads, open_file = set(), JournalDirectory.open
    monkeypatch.setattr(
        JournalDirectory, "open", lambda *name: (threads.add(threading.get_ident()), open_file(*name))[1]
    )

    async with serving(node, exchange_services) as channel, ExchangeReader(node.served_at, account=2) as reader:
        async with aclosing(reader.reports(after=2)) as reports, aclosing(reader.trades("ACME", after=4)) as trades:
            assert [each.sequence for each in await take(reports, 12)] == [*range(3, 15)]
            assert [each.quantity for each in await take(trades, 6)] == [*"234567"]
        stream = FeedsStub(channel).BookByOrder(exchange_pb2.BookByOrderRequest(symbol="ACME", after=4))
        book = await stream.read()
        stream.cancel()
        assert (book.whole, book.sequence, len(book.updates), book.HasField("checksum")) == (False, 28, 12, True)
        told = JournalStub(channel).Batches(pb.BatchesRequest(after=2, until=8, commands=True))
        assert [batch.index async for each in told for batch in each.batches] == [*range(3, 9)]
        assert len((await reader.executions()).reports) == 7
        assert ((await reader.order(order_id=2)).ord_status, len((await reader.parties(1)).reports)) == ("2", 2)
    assert threads and threading.get_ident() not in threads


async def test_an_earlier_order_is_not_taken_for_its_namesake_in_a_missing_range(make_node, serving, tmp_path):
    lagging = on_disk(tmp_path)
    lagging.keeper.resume(0)()
    exchange = Market([make_node(), make_node(lagging)])
    exchange.send(order(1, Side.SELL, 1, 100), cancel(1))
    node = exchange.nodes.pop()
    trade(exchange, 1, 100)
    exchange.restore(node)
    lagging.keeper.lost = lagging.journal.view.missing  # otherwise the reader waits for the repair
    async with serving(node, exchange_services), ExchangeReader(node.served_at) as reader:
        told = await reader.order(cl_ord_id=1)
        assert (told.ord_status, told.known_since) == ("", 3_001)
        assert (await reader.order(order_id=1)).ord_status == "4"
