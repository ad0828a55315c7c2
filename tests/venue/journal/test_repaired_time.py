"""A journal in which the exchange's time was ahead for a while."""

import pytest
from exchange_tools import BUY, SELL, batch, instrument_batch, new
from histories import PATH, SECOND, extend, search, written

from matchengine.exchange.codec import pack_batch
from matchengine.exchange.layout import KIND_TIME, TRADE
from matchengine.exchange.levels import NEWEST_LEVEL
from matchengine.replication.raft.types import Entry
from matchengine.testing.simulated_files import SimulatedFileSystem
from matchengine.venue.exchange_machine import RecordedExchange
from matchengine.venue.journal import trade_queries
from matchengine.venue.journal.journal import Journal
from matchengine.venue.journal.pages import Paging, TradeQuery
from matchengine.venue.journal.retention import Retention
from matchengine.venue.journal.trade_sums import SumSearches

AGE = 80 * SECOND
START = 1000 * SECOND
WRONG, REPAIR, END = 100, 108, 240


def history(ahead):
    """Entry n comes at second n, and makes trade n - 1 or, behind the repair, n - 2."""
    exchange = RecordedExchange()
    for index in range(1, END + 1):
        special = {1: instrument_batch(), REPAIR: pack_batch(b"", KIND_TIME)}
        data = special.get(index) or batch(new(1, BUY, 1, 100), new(2, SELL, 1, 100))
        stamp = START + index * SECOND + (ahead if WRONG <= index < REPAIR else 0)
        exchange.apply([Entry(index, 1, data=data, appended_at=stamp, level=NEWEST_LEVEL)])
    return [each for part in exchange.journal.view.parts for each in part.batches()]


def trades(journal, first, last):
    query = TradeQuery(instruments=[1], from_time=START + first * SECOND, to_time=START + (last + 1) * SECOND)
    page = search(journal, trade_queries.trades, query, Paging(), END)
    return [TRADE.unpack(trade)[3] for _, trade in page.rows], page.complete_since


@pytest.mark.parametrize("ahead", [30 * SECOND, 10**7 * SECOND])
def test_entries_go_neither_early_nor_never(ahead):
    batches, journal = history(ahead), Journal.open(SimulatedFileSystem(), PATH, retention=Retention(max_age_ns=AGE))
    for index in range(2, END + 1, 2):
        extend(journal, batches, index - 2, index)
        time = batches[index - 1].time
        if journal.wants_checkpoint(time):
            journal.add_checkpoint(index, time, [b"state"])
        journal.tidy(time)
        assert index - 130 < journal.view.dropped <= max(index - 80, 0)


@pytest.mark.parametrize("ends", [[END], [90, 104, 120, END]])
def test_trades_and_candles_are_found_under_their_times(ends):
    batches, journal = history(1000 * SECOND), Journal.open(SimulatedFileSystem(), PATH, memory_bytes=0)
    for after, until in zip((0, *ends), ends, strict=False):
        extend(journal, batches, after, until)
    assert trades(journal, 98, 110) == ([98, 99, 109, 110], 0)
    assert trades(journal, 1000, 2000) == ([*range(WRONG, REPAIR)], 0)
    page = search(journal, trade_queries.candles, TradeQuery(instruments=[1]), Paging(), END, interval=200 * SECOND)
    assert [(each.time // SECOND, each.trades) for each in page.rows] == [(1000, 189), (1200, 41), (2000, 8)]


def test_what_was_dropped_at_a_wrong_time_is_not_lacking_in_the_present():
    batches, journal = history(1000 * SECOND), Journal.open(SimulatedFileSystem(), PATH)
    extend(journal, batches, 0, 104), extend(journal, batches, 104, END)
    journal.drop(104, batches[103].time)
    assert trades(journal, 110, 111) == ([110, 111], 0)
    assert trades(journal, 99, 109) == ([109], START + REPAIR * SECOND + 1)


def test_a_gap_with_the_repair_in_it_is_lacking_at_the_right_times():
    batches, journal = history(1000 * SECOND), Journal.open(SimulatedFileSystem(), PATH)
    extend(journal, batches, 0, 104)
    journal.stand_at(120, batches[119].time)
    extend(journal, batches, 120, END)
    assert trades(journal, 110, 111) == ([], START + 120 * SECOND + 1)


@pytest.mark.parametrize("segment_end", [WRONG - 5, REPAIR - 1])
def test_a_sum_of_trades_tells_that_their_times_are_out_of_order(segment_end):
    journal = written(SimulatedFileSystem(), history(30 * SECOND), [segment_end, END])

    def is_in_order(first):
        return search(journal, SumSearches().search, [1], START + first * SECOND, END)[1].is_in_order

    assert [is_in_order(1), is_in_order(REPAIR + 5), is_in_order(REPAIR + 31)] == [False, False, True]
