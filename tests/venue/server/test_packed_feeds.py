"""Packed trades and reports tell exactly what typed ones do."""

import random
from operator import attrgetter

import pytest
from exchange_tools import new, rules_batch, terms, text_batch
from feed_market import cancel, order
from random_batches import random_batch

from matchengine.exchange.client_ids import FIRST_TEXT, number_of
from matchengine.exchange.codec import unpack_reports
from matchengine.exchange.full_reports import MIN_FULL_BYTES
from matchengine.exchange.layout import REPORT, TRADE
from matchengine.exchange.types import Peg, Phase, Rule, Side
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.exchange_pb2_grpc import FeedsStub
from matchengine.venue.client.feed_batches import ReportBatch, TradeBatch, instrument_of
from matchengine.venue.server import subscribers
from matchengine.venue.server.instrument_rules import pack_instrument
from matchengine.venue.typed_records import NO_ASSETS, ReportRow, instrument_in, reason_name, row_of, translate
from tiers import nightly


def stub_of(exchange, reader):
    return FeedsStub(reader._channels.get(exchange.nodes[0].served_at))


async def until(stream, sequence):
    """The responses of a stream up to a sequence."""
    told = []
    while not told or told[-1].sequence < sequence:
        told.append(await stream.read())
    stream.cancel()
    return told


async def trades_told(exchange, reader, *, packed):
    request = pb.TradesRequest(symbol="ACME", after=0, packed=packed)
    return await until(stub_of(exchange, reader).Trades(request), exchange.engine.book_sequence(1))


async def reports_told(exchange, reader, account, *, packed, after=0, full=False):
    request = pb.ReportsRequest(account=account, after=after, packed=packed, full=full)
    return await until(stub_of(exchange, reader).Reports(request), exchange.engine.account_sequence(account))


def reports_in(told):
    return [report for response in told for report in ReportBatch(response).reports]


#: The others are messages, which ``reports_in`` compares.
PLAIN = [field for field in ReportRow.__struct_fields__ if field not in ("balances", "change")]


def rows_in(told, fields=PLAIN):
    rows = [row for response in told for row in (*map(row_of, response.reports), *ReportBatch(response).rows())]
    return [*map(attrgetter(*fields), rows)]


#: What records of 88 bytes tell.
BRIEF = [*PLAIN[: PLAIN.index("canceled_orders")], "text_id", "orig_text_id"]


def brief_rows_in(told):
    """The reports in ``parts``, for a client that does not ask for full ones."""
    return [row for response in told for row in brief_rows(response.packed)]


def brief_rows(packed):
    find = {each.instrument: instrument_of(each) for each in packed.instruments}.get
    texts, rows = dict(packed.texts), []
    for part in packed.parts:
        for report in unpack_reports(part.records):
            row = ReportRow(index=part.index, exchange_time=part.exchange_time)
            translate(row, report, instrument_in(report, find), NO_ASSETS.__getitem__)
            if row.cl_ord_id >= FIRST_TEXT or row.orig_cl_ord_id >= FIRST_TEXT:
                row.text_id, row.orig_text_id = texts[row.cl_ord_id], texts[row.orig_cl_ord_id]
            rows.append(row)
    for place, position in packed.positions.items():
        rows[place].position = position
    return rows


def trades_in(told):
    return [trade for response in told for trade in TradeBatch(response).trades]


@pytest.mark.parametrize("seed", [0, *nightly(range(1, 6))])
@pytest.mark.ci
async def test_packed_and_typed_feeds_are_the_same_after_any_commands(market, monkeypatch, seed):
    monkeypatch.setattr(subscribers.Subscribers, "read_bytes", 7 * TRADE.size)
    chance = random.Random(seed)
    async with market() as (exchange, reader):
        exchange.put(pack_instrument("BETA", "0.005", "0.25"))
        exchange.send(order(901, Side.SELL, 1, 100), order(902, Side.BUY, 1, 100))
        for _ in range(120):
            exchange.put(random_batch(chance))
        for account in (1, 2):
            after = exchange.engine.account_sequence(account) // 3
            typed, brief, full = [
                await reports_told(exchange, reader, account, packed=form > 0, full=form > 1, after=after)
                for form in range(3)
            ]
            assert not any(each.reports for each in brief + full)
            assert not any(each.packed.full for each in brief)
            assert sum(ReportBatch(each).count for each in full) == full[-1].sequence - after > 0
            assert [*map(attrgetter(*BRIEF), brief_rows_in(brief))] == rows_in(typed, BRIEF)
            assert rows_in(full) == rows_in(typed)
            assert reports_in(full) == [report for each in typed for report in each.reports]
        packed, typed = [await trades_told(exchange, reader, packed=form) for form in (True, False)]
        assert not any(each.trades for each in packed)
        assert [row.message() for row in trades_in(packed)] == [trade for each in typed for trade in each.trades] != []


async def test_packed_reports_come_with_their_instruments_texts_and_positions(market):
    async with market() as (exchange, reader):
        for number in range(2, 259):
            exchange.put(pack_instrument(f"I{number}", "0.5", "0.1"))
        exchange.put(rules_batch((Rule.POSITIONS, 1), instrument=258))
        exchange.send(order(1, Side.SELL, 9, 7, instrument=258), order(2, Side.SELL, 9, 7))
        exchange.put(text_batch([(1, "mine")], order(number_of("mine"), Side.BUY, 4, 7, instrument=258)))
        packed, typed = [await reports_told(exchange, reader, 1, packed=form) for form in (True, False)]
        found = brief_rows_in(packed)
        assert [*map(attrgetter(*BRIEF), found)] == rows_in(typed, BRIEF)
        assert [(each.symbol, each.price, each.text_id, each.position) for each in found] == [
            ("I258", "3.5", "", ""),
            ("ACME", "0.07", "", ""),
            ("I258", "3.5", "mine", ""),
            ("I258", "3.5", "mine", "0.4"),
            ("I258", "3.5", "", "0.0"),
        ]


async def test_packed_reports_hold_no_rejection_and_nothing_of_another_account(market):
    async with market() as (exchange, reader):
        exchange.put(rules_batch((Rule.ANONYMOUS, 1)))
        own = [order(name, Side.SELL, 1, 10_000) for name in range(1, 21)]
        theirs = order(number_of("theirs"), Side.BUY, 1, 10_000, account=2)
        exchange.put(text_batch([(2, "theirs")], *own, cancel(99), theirs, order(5, Side.BUY, 1, 5)))
        told = await reports_told(exchange, reader, 1, packed=True)
        records = b"".join(part.records for each in told for part in each.packed.parts)
        assert [(chr(report[0]), report[6]) for report in REPORT.iter_unpack(records)] == [*[("0", 1)] * 20, ("F", 1)]
        assert not any(each.packed.texts for each in told)


async def test_packed_trades_tell_nothing_of_the_orders(market):
    async with market() as (exchange, reader):
        exchange.send(order(1, Side.BUY, 5, 100), order(2, Side.SELL, 5, 110))
        exchange.send(terms(peg=Peg.FLOATING_MIDPOINT), new(3, Side.BUY, 2, 0))
        exchange.send(order(4, Side.SELL, 3, 100, account=2))
        exchange.put(rules_batch((Rule.PHASE, Phase.PRE_OPEN)))
        exchange.send(order(5, Side.BUY, 1, 110, account=2))
        exchange.put(rules_batch((Rule.PHASE, Phase.CONTINUOUS)))
        assert b"".join(each.packed for each in await trades_told(exchange, reader, packed=True)) == (
            TRADE.pack(1, 105, 2, 4, 4_000, Side.SELL)  # with the unseen order
            + TRADE.pack(2, 100, 1, 4, 4_000, Side.SELL)
            + TRADE.pack(3, 110, 1, 7, 7_000, 0)
        )


def test_a_batch_leaves_out_the_trades_that_are_known():
    response = pb.TradesResponse(
        packed=b"".join(TRADE.pack(number, 3, 1, 0, 0, 0) for number in (4, 6, 9)),
        instrument=pb.Instrument(tick_size="0.05", lot_size="10"),
    )
    batches = [TradeBatch(response, known) for known in (0, 6, 12)]
    assert [(batch.count, batch.last_id) for batch in batches] == [(3, 9), (1, 9), (0, 12)]
    assert [(each.trade_id, each.price, each.quantity) for each in batches[1].trades] == [(9, "0.15", "10")]


def test_a_reason_of_a_newer_node_is_told_as_its_number():
    assert [reason_name(number) for number in (0, 2, 255)] == ["", "UNKNOWN_ORDER", "255"]


async def test_messages_are_smaller_for_many_subscribers(market, monkeypatch):
    monkeypatch.setattr(subscribers, "_READ_BYTES_OF_ALL", 600 * MIN_FULL_BYTES)
    async with market() as (exchange, reader):
        exchange.send(*(order(name, Side.SELL, 1, 100) for name in range(1, 601)))
        other = stub_of(exchange, reader).Reports(pb.ReportsRequest(account=2))
        await other.read()
        told = await reports_told(exchange, reader, 1, packed=True, full=True)
        other.cancel()
        assert [ReportBatch(each).count for each in told] == [0, 300, 300]
