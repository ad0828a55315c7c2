"""The sums of many instruments against the query for the candles of one, and what they read."""

import pytest
from histories import PATH, history, search, written
from msgspec.structs import replace

from matchengine.exchange.layout import TRADE
from matchengine.exchange.types import MAX_INT64
from matchengine.testing.simulated_files import SimulatedFileSystem
from matchengine.venue.journal import segment, trade_queries, trade_sums
from matchengine.venue.journal.journal import Journal
from matchengine.venue.journal.pages import Paging, TradeQuery
from matchengine.venue.journal.segment import JournalSegment
from matchengine.venue.journal.trade_sums import SumSearches, add_latest

NUMBERS = [1, 2, 77]


@pytest.fixture(autouse=True, params=[0, 16], ids=["all blocks", "blocks by instrument"])
def _small_blocks(monkeypatch, request):
    monkeypatch.setattr(segment, "BLOCK_BYTES", 600)
    monkeypatch.setattr(trade_sums, "_FEW_INSTRUMENTS", request.param)


def on_disk(batches):
    """Four segments, and a table with the rest."""
    ends = [batches[place].index for place in (20, 40, 60, 80)]
    journal = written(SimulatedFileSystem(), batches, ends)
    for batch in batches:
        if batch.index > ends[-1]:
            journal.append(batch)
    return journal


def one_by_one(journal, since, until):
    found = {}
    for number in NUMBERS:
        query = TradeQuery(instruments=[number], from_time=since)
        candles = search(journal, trade_queries.candles, query, Paging(), until, interval=MAX_INT64 // 2, origin=since)
        if trades := [
            TRADE.unpack(row) for _, row in search(journal, trade_queries.trades, query, Paging(), until).rows
        ]:
            found[number] = replace(candles.rows[0], time=0), trades[0][4], trades[-1][4], trades[-1][2], True
    return found


def fields(sums):
    return {n: (it.candle, it.first_time, it.last_time, it.last_quantity, it.is_in_order) for n, it in sums.items()}


@pytest.mark.parametrize("seed", range(2))
@pytest.mark.parametrize("max_remembered", [4, 1000])
def test_the_sums_are_those_of_single_queries(monkeypatch, seed, max_remembered):
    monkeypatch.setattr(trade_sums, "_MAX_REMEMBERED", max_remembered)
    batches, searches = history(seed), SumSearches()
    journal = on_disk(batches)
    assert len(one_by_one(journal, 1, batches[-1].index)) == 2
    for since in (batch.time for batch in batches[::17]):
        for until in (batches[70].index, batches[-1].index):
            assert fields(search(journal, searches.search, NUMBERS, since, until)) == one_by_one(journal, since, until)
    assert sum(map(len, searches._remembered.values())) <= max_remembered


def test_later_trades_are_added_from_memory():
    batches, journal = history(0), Journal.open(SimulatedFileSystem(), PATH, table_bytes=6000)
    for batch in batches:
        journal.append(batch)
    since, middle = batches[10].time, batches[50].index
    sums = search(journal, SumSearches().search, NUMBERS, since, middle)
    add_latest(sums, journal.view, NUMBERS, since, middle)
    assert fields(sums) == one_by_one(journal, since, batches[-1].index)


def test_a_window_that_has_moved_on_reads_only_the_segment_in_which_it_begins(monkeypatch):
    batches, searches, read, blocks = history(0), SumSearches(), set(), JournalSegment.blocks
    journal = on_disk(batches)
    search(journal, searches.search, NUMBERS, batches[5].time, batches[-1].index)
    monkeypatch.setattr(JournalSegment, "blocks", lambda it, *others: read.add(it) or blocks(it, *others))
    search(journal, searches.search, NUMBERS, batches[12].time, batches[-1].index)
    assert read == {journal.view.segments[0]}
