"""History leaves the node packed, and becomes columns without a call of Python for each row."""

import sys
from collections import Counter
from contextlib import contextmanager

import grpc
import pytest

from futures_story import tell_futures_story
from matchengine import BUY, SELL, data
from matchengine.data.archive_feeds import JOURNAL_TABLES
from matchengine.data.tables import column_table
from matchengine.sync import ExchangeClient, ExchangeReader
from matchengine.testing import Venue
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1 import journal_pb2
from matchengine.v1.exchange_pb2_grpc import FeedsStub
from matchengine.v1.journal_pb2_grpc import JournalStub
from matchengine.venue.client import history_pages
from matchengine.venue.client.drop_copy import LogEntries
from matchengine.venue.decoder import plain_loops
from matchengine.venue.decoder.loops import loops
from matchengine.venue.server.journal_pages import JournalPages
from money_story import tell_redemption_story, tell_story

PAIR = "COIN/USD"
TABLES = {
    "executions": lambda reader: data.executions(reader, all_reports=True, all_accounts=True),
    "orders": data.orders,
    "futures": lambda reader: data.futures(reader, all_accounts=True),
    "trades": lambda reader: data.trades(reader, PAIR),
    "movements": lambda reader: data.movements(reader, all_accounts=True),
    "statement": data.statement,
}


@pytest.fixture(scope="module")
def venue():
    with Venue("[venue]") as shared:
        for tell in (tell_story, tell_redemption_story, tell_futures_story):
            tell(shared.address)
        with ExchangeClient(shared.address) as client:
            assert not client.change_instrument(PAIR, "0.05").reason
            client.new_order(PAIR, SELL, "1", "10.05", cl_ord_id="later", account=2)
            client.new_order(PAIR, BUY, "1", "10.05", cl_ord_id="later")
        yield shared


@pytest.fixture
def reader(venue):
    with ExchangeReader(venue.address) as own:
        yield own


def test_the_node_translates_nothing(reader, monkeypatch):
    monkeypatch.delattr(JournalPages, "_translate")
    for name, table in TABLES.items():
        assert table(reader).num_rows, name
    assert reader.executions().reports
    assert reader.past_reports().reports
    assert reader.past_orders().reports
    assert reader.past_movements().movements
    assert reader.past_trades(PAIR).trades


def test_the_client_makes_the_pages_that_the_node_would(venue, reader, monkeypatch):
    monkeypatch.setattr(history_pages, "_ROWS_AT_ONCE", 2)
    with grpc.insecure_channel(venue.address) as channel:
        journal = JournalStub(channel)
        reports = journal_pb2.ReportQuery(all_accounts=True)
        movements = journal_pb2.MovementQuery(all_accounts=True)
        executions = pb.ExecutionsRequest(account=1, all=True)
        pairs = [
            (reader.past_reports(all_accounts=True), journal.Reports(reports)),
            (reader.past_orders(all_accounts=True), journal.Orders(reports)),
            (reader.past_movements(all_accounts=True), journal.Movements(movements)),
            (reader.past_trades(PAIR), journal.Trades(journal_pb2.TradeQuery(symbol=PAIR))),
            (reader.executions(all_reports=True), FeedsStub(channel).Executions(executions)),
        ]
    for own, typed in pairs:
        own.index = typed.index
        assert own == typed
    assert [trade.busted for trade in reader.past_trades(PAIR).trades] == [False, True, False]


def test_a_node_that_ignores_the_field_gives_the_same_tables(reader, monkeypatch):
    tables = {name: table(reader) for name, table in TABLES.items()}

    def ignoring(method):
        def answer(pages, request, index):
            request.packed = False
            return method(pages, request, index)

        return answer

    for name in ("movements", "trades"):
        monkeypatch.setattr(JournalPages, name, ignoring(getattr(JournalPages, name)))
    assert reader.past_movements(packed=True).movements
    assert {name: table(reader) for name, table in TABLES.items()} == tables


@contextmanager
def counted_calls():
    """The calls of functions in this thread, whether they are written in Python or not."""
    calls = Counter()
    sys.setprofile(lambda _frame, event, _argument: calls.update([event]))
    try:
        yield calls
    finally:
        sys.setprofile(None)


@pytest.mark.skipif(loops is plain_loops, reason="the loops are not compiled; run `make kernel`")
@pytest.mark.parametrize("kind", JOURNAL_TABLES)
def test_more_rows_take_no_more_calls(reader, kind):
    parts = list(reader.drop_copy(until=reader.current_index(), updates=True))
    batches = [batch for part in parts for batch in part.batches]
    reports = b"".join(batch.reports for batch in batches)
    updates = b"".join(batch.updates for batch in batches)
    columns, slices = JOURNAL_TABLES[kind]

    def decode(times):
        batch = journal_pb2.JournalBatch(index=1, reports=reports * times, updates=updates * times)
        entries = LogEntries(0, 1, [batch], parts[-1].instruments, assets=parts[-1].assets)
        with counted_calls() as calls:
            (table,) = (column_table(columns, rows) for rows in slices(entries))
        return table.num_rows, calls

    decode(1)  # it fills the caches
    few, calls = decode(1)
    assert few
    assert decode(20) == (20 * few, calls)
