"""The kernel's contract: places in a queue, memory in proportion to open orders, steps, and consistency."""

import random
import tracemalloc

import pytest
from exchange_tools import (
    BUY,
    IOC,
    SELL,
    batch,
    cancel,
    instrument_answer,
    instrument_batch,
    limits_batch,
    listed,
    new,
    reduce,
    replace,
    reports,
    rules_batch,
    run,
    terms,
)
from hypothesis import given, settings
from hypothesis import strategies as st
from implementations import ReferenceEngine, every_build, in_steps, limited_work, needs_kernel
from money_tools import ACME, BUYER, FEES, SELLER, USD, Venue

from matchengine.exchange import types
from matchengine.exchange.layout import ANSWER_HEADER, COMMAND, REPORT
from matchengine.exchange.levels import KERNEL_LEVEL
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.money_codec import AssetNaming
from matchengine.exchange.types import MAX_INT64, CommandType, Reason, TimeInForce


@every_build
def test_an_order_that_left_from_the_middle_and_came_back_stands_once(build):
    engine = listed(build())
    run(engine, *(new(name, SELL, 5, 100) for name in (1, 2, 3)), replace(2, 6, 100))
    assert engine.depth(1, 9) == ([], [(100, 16, 3)])
    answer = run(engine, new(9, BUY, 16, 100))
    assert [report.cl_ord_id for report in answer[2::2]] == [1, 3, 2]
    assert engine.depth(1, 9) == ([], [])


@every_build
def test_a_replace_that_changes_nothing_keeps_the_place(build):
    engine = listed(build())
    run(engine, new(1, SELL, 5, 100), new(2, SELL, 5, 100), replace(1, 5, 100))
    assert [report.cl_ord_id for report in run(engine, new(9, BUY, 10, 100))[2::2]] == [1, 2]


def _rest(name, side, quantity, away):
    return new(name, side, quantity, 99 - away if side == BUY else 101 + away, instrument=1 + name % 2)


def _take(side, quantity, instrument):
    return new(99, side, quantity, 102 if side == BUY else 98, tif=IOC, instrument=instrument)


names, sides, quantities, instruments = st.integers(1, 30), st.sampled_from((BUY, SELL)), st.integers(1, 5), (1, 2)
rests = st.builds(_rest, names, sides, quantities, st.integers(0, 1))
cancels = st.builds(cancel, names)
moves = st.builds(replace, names, quantities, st.sampled_from((98, 99, 101, 102)), flags=st.sampled_from((0, 2, 3)))
takes = st.builds(_take, sides, st.integers(1, 12), st.sampled_from(instruments))
#: Two books of few prices, so that queues are long and most orders leave from the middle.
crowds = st.lists(st.one_of(rests, rests, rests, rests, moves, cancels, cancels, takes), min_size=30, max_size=150)


@needs_kernel
@given(crowds)
@settings(max_examples=60)
@pytest.mark.ci
def test_crowded_queues_equal_the_reference(records):
    engine, reference = listed(MatchingEngine(), 2), listed(ReferenceEngine(), 2)
    assert reports(engine.execute(batch(*records), 0)) == reports(reference.execute(batch(*records), 0))
    engine.check()
    assert all(engine.depth(number, 9) == reference.depth(number, 9) for number in instruments)
    assert engine.state_hash() == reference.state_hash()


wide_prices = st.one_of(
    st.integers(1, MAX_INT64),
    st.integers(0, 62).map(lambda bit: 1 << bit),
    st.builds(lambda bit, less: max(1, (1 << bit) - less), st.integers(1, 63), st.integers(1, 3)),
)
wide_orders = st.builds(
    lambda name, side, price: new(name, side, 1, price if side == SELL else max(1, price >> 1)),
    st.integers(1, 60), sides, wide_prices,
)  # fmt: skip


@needs_kernel
@given(st.lists(st.one_of(wide_orders, wide_orders, wide_orders, st.builds(cancel, st.integers(1, 60))), max_size=120))
@settings(max_examples=60)
def test_levels_at_any_price_equal_the_reference(records):
    engine, reference = listed(MatchingEngine()), listed(ReferenceEngine())
    assert engine.execute(batch(*records), 0) == reference.execute(batch(*records), 0)
    engine.check()
    assert engine.depth(1, 200) == reference.depth(1, 200)


@every_build
def test_a_level_may_hold_more_than_a_64_bit_number(build):
    engine = listed(build())
    run(engine, *(new(name, SELL, MAX_INT64, 7) for name in range(1, 6)))
    assert engine.depth(1, 1)[1] == [(7, 5 * MAX_INT64, 5)]
    run(engine, new(9, BUY, 3, 7), cancel(2), reduce(3, 5), replace(4, 11, 7))
    left = (MAX_INT64 - 3) + (MAX_INT64 - 5) + 11 + MAX_INT64
    assert engine.depth(1, 1)[1] == [(7, left, 4)]
    assert engine.quote(1, BUY, MAX_INT64).amount == 7 * MAX_INT64
    engine.check()


@every_build
def test_totals_do_not_drift(build):
    """Halves of a quantity that are taken off one by one leave the exact total."""
    engine = listed(build())
    run(engine, new(1, SELL, 2**40 + 1, 7))
    for _ in range(40):
        run(engine, reduce(1, 2**31 + 7))
    assert engine.depth(1, 1)[1] == [(7, 2**40 + 1 - 40 * (2**31 + 7), 1)]
    engine.check()


@needs_kernel
def test_an_account_with_few_orders_cancels_them_at_once():
    """However many others there are."""
    engine = listed(MatchingEngine())
    engine.execute(batch(*(new(name, BUY, 5, name, account=2) for name in range(1, 500)), new(1, BUY, 5, 600)), 0)
    for canceled in (1, 0):
        steps, answer = in_steps(engine, batch(COMMAND.pack(CommandType.CANCEL_ALL, 0, 0, 0, 0, 1, *(5 * (0,)))), 10)
        assert reports(answer)[-1].cum_qty == canceled
        assert steps < 4


@needs_kernel
def test_a_mass_cancel_skips_the_instruments_in_which_the_account_has_no_orders():
    engine = listed(MatchingEngine(), 70)
    engine.execute(batch(*(new(name, BUY, 5, name, account=2) for name in range(1, 1000))), 0)
    run(engine, *(new(number, BUY, 5, 100, instrument=number) for number in (70, 2, 66)))
    steps, answer = in_steps(engine, batch(COMMAND.pack(CommandType.CANCEL_ALL, 0, 0, 0, 0, 1, *(5 * (0,)))), 10)
    assert [report.cl_ord_id for report in reports(answer)] == [2, 66, 70, 0]
    assert steps < 10


@needs_kernel
def test_what_comes_and_goes_leaves_no_room_taken():
    engine, chance, sizes = listed(MatchingEngine()), random.Random(5), []
    run(engine, new(1, SELL, 5, 10**6), new(2, BUY, 5, 1))
    for name in range(3, 20_003, 200):
        visits = []
        for n in range(name, name + 200):
            price, own = chance.randint(10, 10**5), {"account": 3 + n % 5}
            attributes = terms(display=1, end=10**9) if n % 3 else terms(stop=10**7, end=10**9)
            visits += [attributes + new(n, BUY, 5, price, kind=2 if n % 3 else 4, tif=TimeInForce.GTD, **own)]
            visits += [replace(n, 5, price + 1, **own), new(n, SELL, 5, price, tif=IOC), cancel(n, **own)]
        engine.execute(batch(*visits), 0)
        sizes.append(engine.bytes_to_copy())
    engine.check()
    assert (engine.totals()[0], engine.depth(1, 9)) == (2, ([(1, 5, 1)], [(10**6, 5, 1)]))
    assert sizes[0] == sizes[-1]


@needs_kernel
def test_an_engine_starts_with_small_tables():
    tracemalloc.start()
    try:
        engine = listed(MatchingEngine())
        sizes = sorted(trace.size for trace in tracemalloc.take_snapshot().traces)
    finally:
        tracemalloc.stop()
    # The largest block is for reports, and takes no memory until they are written.
    assert sum(sizes[:-1]) < 50_000
    engine.check()


@needs_kernel
@pytest.mark.parametrize("other_balances", range(16))
def test_the_unit_that_takes_the_most_rows_finds_room_however_full_the_pool_is(other_balances):
    """One fill opens four balances: one for each side, and one for each side's fee."""
    venue = Venue(MatchingEngine)
    assert not venue.name(AssetNaming(1, ACME, USD, FEES, 500, is_fee_received=True))
    venue.give(BUYER, USD, 10**7)
    venue.give(SELLER, ACME, 10**5)
    for account in range(100, 100 + other_balances):
        venue.give(account, USD, 1)
    venue.send(new(1, SELL, 10**4, 100, account=SELLER), new(1, BUY, 10**4, 100, account=BUYER))
    assert len(venue.engine.all_balances()) == other_balances + 2 + 4


@needs_kernel
@pytest.mark.parametrize("orders", range(16))
def test_a_clone_and_a_restored_engine_grow_by_themselves(orders):
    """Each order takes rows from most pools."""
    stops = [
        terms(stop=name, trail=types.Trail.TICKS, end=10**9 + name)
        + new(name, BUY, 1, 0, kind=types.OrdType.STOP, tif=TimeInForce.GTD, account=name)
        for name in range(1, 101)
    ]
    engine, loaded = listed(MatchingEngine()), MatchingEngine()
    run(engine, new(1, SELL, 1, 100), new(2, BUY, 1, 100), *stops[:orders])
    loaded.restore(engine.snapshot())
    engines = engine.clone(), loaded, engine
    for each in engines:
        each.check()
        run(each, *stops[orders:])
        each.check()
    assert {(each.totals()[0], each.state_hash()) for each in engines} == {(100, engine.state_hash())}


@needs_kernel
def test_the_size_of_a_copy_is_what_a_snapshot_takes():
    engine = listed(MatchingEngine())
    for start in range(1, 20_000, 1000):
        engine.execute(batch(*(new(name, SELL, 1, name % 500 + 1) for name in range(start, start + 1000))), 0)
    tracemalloc.start()
    try:
        frozen = engine.snapshot()
        taken = tracemalloc.get_traced_memory()[0]
    finally:
        tracemalloc.stop()
    assert 0.9 < engine.bytes_to_copy() / taken < 1.1
    assert next(frozen)


@needs_kernel
@pytest.mark.parametrize("distance", [1, 4_096, 2**32, 2**44])
def test_very_many_names_are_told_apart(distance):
    """Some have equal hash codes, and the index grows meanwhile."""
    engine, chance = listed(MatchingEngine(distance)), random.Random(distance)
    names = [(account, number * distance) for number in range(1, 2_001) for account in (0, 1, 2**16, 2**31, 2**32 - 1)]
    for start in range(0, len(names), 1000):
        engine.execute(batch(*(new(n, SELL, 1, 9, account=a) for a, n in names[start : start + 1000])), 0)
    ids = chance.sample(range(1, len(names) + 1), len(names))
    for start in range(0, len(ids), 1000):
        some = ids[start : start + 1000]
        answer = engine.execute(batch(*(cancel(names[n - 1][1], account=names[n - 1][0]) for n in some)), 0)
        assert [report.order_id for report in reports(answer)] == some
    engine.check()


@needs_kernel
def test_a_large_command_is_executed_in_steps_and_answered_in_chunks():
    engine, whole = listed(MatchingEngine()), listed(MatchingEngine())
    makers = [new(name, SELL, 1, 100 + name % 50, account=name % 7) for name in range(1, 7_001)]
    for start in range(0, len(makers), 1_000):
        for each in (engine, whole):
            each.execute(batch(*makers[start : start + 1_000]), 0)
    sweep = batch(cancel(99), new(8_000, BUY, 6_999, 200), new(8_001, BUY, 6, 200))
    steps = 0
    execution = engine.begin(sweep, 5)
    with limited_work(100):
        while (chunks := execution.step()) is None:
            steps += 1
    assert 6_999 // 100 <= steps <= 2 * 6_999 // 100
    assert b"".join(chunks) == whole.execute(sweep, 5)
    assert len(chunks) == 3
    assert max(map(len, chunks)) <= 2**20
    count = ANSWER_HEADER.unpack_from(chunks[0])[3]
    assert count == 3 + 2 * 6_999 == (sum(map(len, chunks)) - ANSWER_HEADER.size) / REPORT.size
    engine.check()
    assert engine.state_hash() == whole.state_hash()


@needs_kernel
def test_a_replaced_order_may_sweep_in_steps():
    engine, whole = listed(MatchingEngine()), listed(MatchingEngine())
    makers = [new(name, SELL, 2, 100 + name % 9) for name in range(1, 400)]
    for each in (engine, whole):
        each.execute(batch(*makers, new(900, BUY, 1_000, 50, account=2)), 0)
    crossing = batch(replace(900, 700, 104, account=2, cl_ord_id=901), cancel(901, account=2))
    steps, answer = in_steps(engine, crossing, 7)
    assert steps > 200 / 7
    assert answer == whole.execute(crossing, 0)
    engine.check()


@needs_kernel
@pytest.mark.parametrize(("levels", "flags"), [(1, 4), (1000, 0)], ids=["orders", "levels"])
@pytest.mark.parametrize("quantity", [1000, 1001], ids=["filled", "unfilled"])
def test_the_check_before_a_fill_or_kill_order_may_pause_anywhere(levels, flags, quantity):
    """One such order can look at a whole book, and would keep all other threads waiting."""
    engine, whole = listed(MatchingEngine()), listed(MatchingEngine())
    # Single orders are looked at only if one of the same account may be among them.
    own = [new(2, SELL, 1, 1_500, account=2)] if flags else []
    makers = batch(*(new(name, SELL, 1, 100 + name % levels) for name in range(1, 1001)), *own)
    order = batch(new(1, BUY, quantity, 2000, tif=TimeInForce.FOK, flags=flags, account=2), cancel(1))
    for each in (engine, whole):
        each.execute(makers, 0)
    steps, answer = in_steps(engine, order, 100)
    assert steps >= 10 if quantity > 1000 else steps >= 20
    assert answer == whole.execute(order, 0)
    engine.check()


@every_build
def test_small_and_malformed_batches_take_one_step(build):
    engine = listed(build())
    assert engine.begin(batch(new(1, BUY, 5, 100)), 3).step() == (
        listed(build()).execute(batch(new(1, BUY, 5, 100)), 3),
    )
    assert engine.begin(b"", 3).step() == (listed(build()).execute(b"", 3),)


@needs_kernel
def test_no_answer_and_no_state_depends_on_the_seed():
    chance = random.Random(9)
    records = [
        COMMAND.pack(chance.choice((68, 68, 70, 71)), chance.choice((1, 2)), 0x12, 0, chance.choice((0, 1)),
                     chance.randint(1, 3), 0, chance.randint(1, 40), chance.randint(1, 40), chance.randint(90, 110), 5)
        for _ in range(600)
    ]  # fmt: skip
    outcomes = set()
    for seed in (0, 1, 2**63 - 1, 2**70 + 5):
        engine = listed(MatchingEngine(seed))
        outcomes.add((engine.execute(batch(*records), 1), engine.state_hash(), b"".join(engine.snapshot())))
        engine.check()
    assert len(outcomes) == 1


@needs_kernel
def test_the_own_reports_of_a_large_answer_are_picked_out_of_all_chunks():
    engine = listed(MatchingEngine())
    engine.execute(rules_batch((types.Rule.ANONYMOUS, 1)), 0)
    for start in range(1, 9001, 1000):
        engine.execute(batch(*(new(name, SELL, 1, 100, account=2) for name in range(start, start + 1000))), 0)
    execution, pauses = engine.begin(batch(new(1, BUY, 9000, 100), new(2, BUY, 1, 99)), 0), 0
    with limited_work(10**6):
        while (chunks := execution.step()) is None:
            pauses += 1
    # A pause behind each chunk: together they may take as long as an election.
    assert pauses == len(execution.reports) - 1 > 1
    own = reports(b"".join(chunks))
    assert own == [report for report in reports(b"".join(execution.reports)) if report.account == 1]
    assert [report.cum_qty for report in own] == [*range(9001), 0]


@needs_kernel
@pytest.mark.parametrize(
    ("limit", "instrument", "steps"), [(types.Limit.MAX_POSITION, 1, 30 / 5), (types.Limit.MAX_ORDERS, 0, 1)]
)
def test_a_limit_counts_the_open_orders_in_steps(limit, instrument, steps):
    """A count of a million orders in one piece would hold the node for a tenth of a second."""
    engine = listed(MatchingEngine())
    run(engine, *(new(name, SELL, 1, 100, account=1 + name % 2) for name in range(1, 61)))
    # 30 orders, of which each has a lot: one more is too much.
    packed = limits_batch(2, (limit, 30), instrument=instrument)
    assert in_steps(engine, packed, 5)[0] >= steps
    engine.check()
    reasons = {types.Limit.MAX_POSITION: Reason.POSITION_OUT_OF_LIMITS, types.Limit.MAX_ORDERS: Reason.TOO_MANY_ORDERS}
    orders = new(99, SELL, 1, 100, account=2), cancel(1, account=2), new(99, SELL, 1, 100, account=2)
    assert [report.reason for report in run(engine, *orders)] == [reasons[limit], 0, 0]


@needs_kernel
def test_the_kernel_takes_over_in_the_steps_of_the_next_batch():
    engine = listed(MatchingEngine(level=2))
    run(engine, *(new(name, SELL, 1, 100) for name in range(1, 61)), cancel(99))
    engine.execute(limits_batch(1, (types.Limit.MAX_POSITION, 60), instrument=1), 0)
    engine.raise_level(KERNEL_LEVEL)
    assert not engine.is_on_kernel
    steps, answer = in_steps(engine, batch(new(99, SELL, 1, 100)), 5)
    assert (steps > 1, engine.is_on_kernel) == (True, True)
    assert [report.reason for report in reports(answer)] == [Reason.POSITION_OUT_OF_LIMITS]
    assert engine.reasons() == {Reason.UNKNOWN_ORDER: 1, Reason.POSITION_OUT_OF_LIMITS: 1}
    engine.check()


@needs_kernel
@pytest.mark.parametrize(("lot", "passes"), [(5, 2), (7, 1)], ids=["possible", "impossible"])
def test_an_instrument_is_changed_in_steps(lot, passes):
    """All positions are looked at before any of them changes."""
    engine = listed(MatchingEngine())
    engine.execute(rules_batch((types.Rule.POSITIONS, 1)), 0)
    # The oldest positions are looked at last.
    run(engine, new(1, SELL, 5, 100, account=9000), new(1, BUY, 5, 100, account=9001))
    for start in range(1, 5000, 1000):
        offers = (new(1, SELL, 35, 100, account=account) for account in range(start, start + 1000))
        engine.execute(batch(*offers, new(2, BUY, 35_000, 100, account=0)), 0)
    before = engine.state_hash()
    steps, answer = in_steps(engine, instrument_batch(b"S1", reserved=types.Listing.CHANGE, lot=lot), 5)
    assert steps > passes * 2
    assert instrument_answer(answer) == ((2, 0) if passes == 2 else (0, Reason.UNITS_DO_NOT_FIT))
    assert (engine.state_hash() == before) is (passes == 1)
    assert engine.position(60, passes).sold == 35 // (lot if passes == 2 else 1)


@needs_kernel
def test_an_auction_ends_without_a_look_at_all_orders():
    """Each volatility auction would take as long as the book is large, although nearly no order is only for one."""
    engine, begin = listed(MatchingEngine()), (types.Rule.PHASE, types.Phase.CONTINUOUS)
    engine.execute(rules_batch((types.Rule.PHASE, types.Phase.PRE_OPEN)), 0)
    run(engine, *(new(name, SELL, 1, 100, tif=TimeInForce.DAY) for name in range(1, 61)))
    assert in_steps(engine, rules_batch(begin), 5)[0] < 5
    engine.execute(rules_batch((types.Rule.PHASE, types.Phase.PRE_OPEN)), 0)
    run(engine, new(61, SELL, 1, 100, tif=TimeInForce.AT_THE_OPENING))
    steps, answer = in_steps(engine, rules_batch(begin), 5)
    assert (steps > 60 / 5, [report.cl_ord_id for report in reports(answer)]) == (True, [61])
    engine.check()


@every_build
def test_phases_begin_by_their_times_and_then_by_their_instruments(build):
    engine, times = listed(build(), instruments=20), [9 - number % 3 for number in range(1, 21)]
    for number, time in enumerate(times, 1):
        opening = (types.Rule.PHASE, types.Phase.PRE_OPEN), (types.Rule.CONTINUOUS_AT, time)
        engine.execute(rules_batch(*opening, instrument=number), 0)
        run(engine, new(number, SELL, 1, 100, instrument=number), new(-number % 99, BUY, 1, 100, instrument=number))
    assert in_steps(engine, batch(), 1, time=9)[0] >= 20
    trades = REPORT.iter_unpack(b"".join(engine.take_notices())[ANSWER_HEADER.size :])
    assert [trade[5] for trade in trades][::2] == sorted(range(1, 21), key=lambda number: times[number - 1])


@every_build
def test_the_next_end_is_the_earliest_phase_of_any_instrument(build):
    engine, chance = listed(build(), 6), random.Random(1)
    for time in range(1, 300):
        begins = (types.Rule.CONTINUOUS_AT, chance.choice([0, 400, 400, 500, 600]))
        engine.execute(rules_batch(begins, instrument=chance.randint(1, 6)), time)
        times = [engine.rule(number, types.Rule.CONTINUOUS_AT) for number in range(1, 7)]
        assert engine.next_end() == min(filter(None, times), default=0)


@every_build
def test_reasons_are_counted(build):
    engine = listed(build())
    run(engine, cancel(1), new(1, SELL, 1, 100), new(2, BUY, 2, 100, tif=IOC), cancel(1))
    assert engine.reasons() == {Reason.UNKNOWN_ORDER: 2, Reason.IOC_REMAINDER: 1}
