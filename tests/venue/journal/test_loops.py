"""The compiled loops have the results of the plain ones, for any bytes."""

import random

import pytest
from funded_flow import executed, funded_flow
from histories import SECOND, history
from msgspec.structs import replace

from matchengine.exchange.layout import TRADE
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.types import MAX_INT64
from matchengine.venue.journal import plain_loops
from matchengine.venue.journal.loops import loops
from matchengine.venue.journal.records import ANY, BOOKS, REPORTS, UNNUMBERED, Match

pytestmark = pytest.mark.skipif(loops is plain_loops, reason="the loops are not compiled; run `make kernel`")


def outcome(call, module):
    try:
        return call(module)
    except ValueError:
        return ValueError


def same(call):
    found = outcome(call, loops)
    assert found == outcome(call, plain_loops)
    return found


def chunks_of(batches, column):
    return [batch.reports if column == REPORTS else (batch.marks, *batch.updates) for batch in batches]


def changed(data, chance):
    """The bytes with a few others, or cut."""
    data = bytearray(data)
    for _ in range(chance.randint(1, 6)):
        data[chance.randrange(len(data))] = chance.choice((0, 8, 0x7F, 0xFF, chance.randrange(256)))
    return bytes(data[: chance.choice((None, None, None, chance.randrange(len(data))))])


def all_of(module, column, chunks, keys):
    """What can be asked of runs."""
    runs = module.Runs(column)
    sizes = [runs.add(some) for some in chunks]
    found = [sizes, runs.first_order_id, runs.first_trade_id, runs.last_trade_id, runs.changed(30), runs.changed(0)]
    found += [(runs.count(key), runs.read(key, 3, 17), runs.read(key, 0, 10**6)) for key in (*keys, ANY)]
    found += [runs.read(keys[0], start, start + 1) for start in range(20)]
    found += [
        runs.seek(key, sequence, index) for key in keys for sequence, index in ((0, 0), (9, 0), (3, 25), (999, 0))
    ]
    encoded = runs.encode(700)
    return found, encoded, module.partition(encoded.terms), module.interleave(encoded.blocks, encoded.order, column)


@pytest.mark.parametrize("column", [REPORTS, BOOKS])
@pytest.mark.parametrize("first", [0, 60, 119, 120])
def test_runs_are_equal_and_come_back_in_the_order_of_the_log(column, first):
    chunks = chunks_of(history(1)[first:], column)
    found = same(lambda module: all_of(module, column, chunks, (0, 1, 2, 5, UNNUMBERED)))
    assert found[-1] == b"".join(chunk for some in chunks for chunk in some)


def test_runs_of_many_accounts_are_equal():
    report = history(1)[2].reports[0][:136]
    chunk = b"".join(
        report[:12] + (number * 7919 % 500 << 20).to_bytes(4, "little") + report[16:] for number in range(900)
    )
    assert same(lambda module: all_of(module, REPORTS, [(chunk,)], (0, 499 << 20)))[-1] == chunk


def test_every_difference_is_packed_and_unpacked():
    words = [word % 2**64 for bit in range(65) for near in range(-7, 8) for word in (1, 2**bit + near, 0, -(2**bit))]
    data = b"".join(word.to_bytes(8, "little") for word in words)
    for stride in (1, 3, 5):
        packed = same(lambda module, stride=stride: module.pack_words(data, stride))
        assert same(lambda module, stride=stride, packed=packed: module.unpack_words(packed, stride)) == data


def test_sums_of_candles_do_not_overflow():
    packed = b"".join(TRADE.pack(number, MAX_INT64, MAX_INT64, 1, 7, 1) for number in range(1, 41))
    (candle,) = same(lambda module: module.fold(packed, SECOND, 0))
    assert candle[-4:] == [40 * MAX_INT64, 40 * MAX_INT64**2] * 2


def test_reports_with_money_are_unpacked_alike():
    engine = MatchingEngine(is_recorded=True)
    reports = [report for index, command in enumerate(funded_flow(0), 1) for report in executed(engine, command, index)]
    extreme = {
        "position": -(2**190),
        "fee": 2**127,
        "cum_notional": 2**128 - 1,
        "text_id": "a",
        "orig_text_id": "b" * 36,
    }
    reports += [replace(report, **extreme, fee_rounding=999_999) for report in reports]
    assert min(report.settlement.fee for report in reports if report.settlement) < 0
    records = b"".join(report.pack() for report in reports)
    assert same(lambda module: module.unpacked(records)) == reports


@pytest.mark.parametrize("module", [loops, plain_loops])
def test_short_reports_are_completed_in_their_order_and_keep_their_command(module):
    records = b"".join(chunk for batch in history(0)[20:32] for chunk in batch.reports)
    wanted = [record[:4] + b"\7\0\0\0" + record[8:] for record in loops.split(records)[1::3]]
    short = b"".join(record[:88] for record in wanted)
    first, count, start = module.completed(records, 0, short[: 2 * 88])
    assert (first, count) == (b"".join(wanted[:2]), 2)
    rest = module.completed(records, start, short[2 * 88 :] + short[:88])
    assert rest == (b"".join(wanted[2:]), len(wanted) - 2, len(records))


@pytest.mark.parametrize("seed", [0])
def test_changed_bytes_are_read_or_refused_alike(seed):
    chance, batches = random.Random(seed), history(seed)[20:32]
    columns = [b"".join(chunk for some in chunks_of(batches, column) for chunk in some) for column in (REPORTS, BOOKS)]
    outcomes = set()
    for _ in range(60):
        reports, books = (changed(each, chance) for each in columns)
        pick = chance.choice
        match = Match(
            key=pick((ANY, 1, 2, UNNUMBERED)),
            first_sequence=pick((0, 0, 12)),
            last_index=pick((MAX_INT64, batches[8].index)),
            first_time=pick((0, batches[3].time)),
            first_trade_id=pick((0, 0, 1)),
            account=pick((ANY, ANY, 2)),
            exec_type=pick((ANY, ANY, ord("0"))),
            cl_ord_id=pick((0, 0, 3)),
            instruments=pick((b"", b"\0\1")),
        )

        def last(module, reports=reports):
            found = dict.fromkeys(range(0, 60, 2), b"")
            module.last_of_orders(reports, found)
            return found

        same(last)
        same(lambda module, reports=reports: module.unpacked(reports))
        same(lambda module, reports=reports: module.instruments_in(reports))
        short = b"".join(record[:88] for record in chance.sample(loops.split(columns[REPORTS]), 2))
        same(lambda module, reports=reports, short=short: module.completed(reports, 0, short))
        same(lambda module, reports=reports: (module.last_before(reports, 700), module.split(reports)))
        outcomes.add(same(lambda module, reports=reports, match=match: module.select(reports, match)) is ValueError)
        same(lambda module, books=books, match=match: (module.steps(books, match), module.trades(books, match)))
        for column, stride, data in ((REPORTS, 0, reports), (BOOKS, 5, books)):
            same(lambda module, column=column, data=data: all_of(module, column, [(data,)], (1, 2)))
            runs = loops.Runs(column)
            runs.add((columns[column],))
            (block,), _, order, _ = runs.encode(10**6)
            block, order = pick(((changed(block, chance), order), (block, changed(order, chance))))
            same(lambda module, block=block, stride=stride: module.unpack_words(block, stride))
            same(lambda module, block=block, order=order, column=column: module.interleave([block], order, column))
    assert outcomes == {True, False}
    trades = loops.trades(b"".join(batch.marks + b"".join(batch.updates) for batch in history(seed)), Match(key=1))
    assert same(lambda module: module.fold(trades, 3 * SECOND, SECOND))


@pytest.mark.nightly
def test_the_same_holds_with_fresh_seeds(search):
    for seed in search(seconds=15, at_least=4):
        test_changed_bytes_are_read_or_refused_alike(seed)
