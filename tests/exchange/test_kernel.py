"""The kernel's contract: places in a queue, memory in proportion to open orders, steps, and consistency."""

from __future__ import annotations

import random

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
)
from hypothesis import given, settings
from hypothesis import strategies as st
from kernel_builds import BUILDS, KERNEL, PLAIN, limited_work
from librt.vecs import vec
from mypy_extensions import i32, i64, u8

from matchengine.exchange import types
from matchengine.exchange.layout import ANSWER_HEADER, COMMAND, KIND_RULES, MAX_ACCOUNTS, REPORT
from matchengine.exchange.reference_book import ReferenceEngine
from matchengine.exchange.snapshot import AUCTION_ONLY, ORDER, STEP, UNSEEN
from matchengine.exchange.types import MAX_INT64, CommandType, ExecType, OrdStatus, Reason, TimeInForce

every_build = pytest.mark.parametrize("build", BUILDS.values(), ids=BUILDS)


def _slots(engine):
    """(orders, levels, inner nodes) that there is room for."""
    books = engine._kernel._books
    return books.orders.slots, books.levels.slots, books.levels.nodes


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


@pytest.mark.long(every=2)
@every_build
@given(crowds)
@settings(max_examples=60)
def test_crowded_queues_equal_the_reference(build, records):
    engine, reference = listed(build(), 2), listed(ReferenceEngine(), 2)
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


@every_build
@given(st.lists(st.one_of(wide_orders, wide_orders, wide_orders, st.builds(cancel, st.integers(1, 60))), max_size=120))
@settings(max_examples=60)
def test_levels_at_any_price_equal_the_reference(build, records):
    engine, reference = listed(build()), listed(ReferenceEngine())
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


@every_build
def test_an_account_without_orders_cancels_them_at_once(build):
    """However many others there are."""
    engine = listed(build())
    engine.execute(batch(*(new(name, BUY, 5, name, account=2) for name in range(1, 500)), new(1, BUY, 5, 600)), 0)
    cancellation = batch(COMMAND.pack(CommandType.CANCEL_ALL, 0, 0, 0, 0, 1, *(5 * (0,))))
    for canceled in (1, 0):
        execution, steps = engine.begin(cancellation, 0), 1
        with limited_work(build, 10):
            while (chunks := execution.step()) is None:
                steps += 1
        assert reports(b"".join(chunks))[-1].cum_qty == canceled
        assert steps < 4


@every_build
def test_what_comes_and_goes_leaves_no_room_taken(build):
    engine = listed(build())
    run(engine, new(1, SELL, 5, 10**6), new(2, BUY, 5, 1))
    chance = random.Random(5)
    for name in range(3, 4_003, 200):
        visits = []
        for n in range(name, name + 200):
            price, account = chance.randint(10, 10**5), chance.randint(1, 10**9)
            visits += [new(n, SELL, 5, price, account=account), replace(n, 5, price + 1, account=account)]
            visits.append(new(n, BUY, 5, price + 1, account=2, tif=IOC) if n % 2 else cancel(n, account=account))
        engine.execute(batch(*visits), 0)
    engine.check()
    assert engine.depth(1, 9) == ([(1, 5, 1)], [(10**6, 5, 1)])
    orders, levels, nodes = _slots(engine)
    assert orders <= 5
    assert levels <= 5
    assert nodes <= 3


def _level_bytes(engine):
    """The size of all arrays of the price levels."""
    arrays = vars(engine._kernel._books.levels).values()
    sizes = {vec[i64]: 8, vec[i32]: 4, vec[u8]: 1}
    return sum(size * len(each) for each in arrays for kind, size in sizes.items() if isinstance(each, kind))


def test_levels_take_45_bytes_an_order_at_most_however_orders_have_shared_them():
    engine, count = listed(BUILDS["plain"]()), 240
    empty = _level_bytes(engine)
    names = random.Random(1).sample(range(count), count)
    run(engine, *(new(1 + name, SELL, 5, 100 + name // 2) for name in names))
    for sharing in (3, 1):
        run(engine, *(replace(1 + name, 5, 100 + name // sharing) for name in names))
        engine.check()
    assert len(engine.depth(1, count)[1]) == count
    assert 40 * count < _level_bytes(engine) - empty <= 45 * count


@every_build
def test_a_large_command_is_executed_in_steps_and_answered_in_chunks(build):
    engine, whole = listed(build()), listed(build())
    makers = [new(name, SELL, 1, 100 + name % 50, account=name % 7) for name in range(1, 7_001)]
    for start in range(0, len(makers), 1_000):
        for each in (engine, whole):
            each.execute(batch(*makers[start : start + 1_000]), 0)
    sweep = batch(cancel(99), new(8_000, BUY, 6_999, 200), new(8_001, BUY, 6, 200))
    steps = 0
    execution = engine.begin(sweep, 5)
    with limited_work(type(engine), 100):
        while (chunks := execution.step()) is None:
            steps += 1
    # Every step makes a hundred fills at one level, or fewer where it reaches new ones.
    assert 6_999 // 100 <= steps <= (6_999 + 51 * 7 + 3 * 8) // 100 + 1
    assert b"".join(chunks) == whole.execute(sweep, 5)
    assert len(chunks) == 3
    assert max(map(len, chunks)) <= 2**20
    count = ANSWER_HEADER.unpack_from(chunks[0])[3]
    assert count == 3 + 2 * 6_999 == (sum(map(len, chunks)) - ANSWER_HEADER.size) / REPORT.size
    engine.check()
    assert engine.state_hash() == whole.state_hash()


@every_build
def test_a_replaced_order_may_sweep_in_steps(build):
    engine, whole = listed(build()), listed(build())
    makers = [new(name, SELL, 2, 100 + name % 9) for name in range(1, 400)]
    for each in (engine, whole):
        each.execute(batch(*makers, new(900, BUY, 1_000, 50, account=2)), 0)
    crossing = batch(replace(900, 700, 104, account=2, cl_ord_id=901), cancel(901, account=2))
    execution = engine.begin(crossing, 0)
    with limited_work(type(engine), 7):
        while (chunks := execution.step()) is None:
            pass
    assert b"".join(chunks) == whole.execute(crossing, 0)
    engine.check()


def _steps(engine, packed, work):
    """How many steps of ``work`` a batch takes, and its answer."""
    execution, steps = engine.begin(packed, 0), 1
    with limited_work(type(engine), work):
        while (chunks := execution.step()) is None:
            steps += 1
    return steps, b"".join(chunks)


@every_build
@pytest.mark.parametrize(("levels", "flags"), [(1, 4), (1000, 0)], ids=["orders", "levels"])
@pytest.mark.parametrize("quantity", [1000, 1001], ids=["filled", "unfilled"])
def test_the_check_before_a_fill_or_kill_order_may_pause_anywhere(build, levels, flags, quantity):
    """One such order can look at a whole book, and would keep all other threads waiting."""
    engine, whole = listed(build()), listed(build())
    # Single orders are looked at only if one of the same account may be among them.
    own = [new(2, SELL, 1, 1_500, account=2)] if flags else []
    makers = batch(*(new(name, SELL, 1, 100 + name % levels) for name in range(1, 1001)), *own)
    order = batch(new(1, BUY, quantity, 2000, tif=TimeInForce.FOK, flags=flags, account=2), cancel(1))
    for each in (engine, whole):
        each.execute(makers, 0)
    steps, answer = _steps(engine, order, 100)
    assert steps >= 10 if quantity > 1000 else steps >= 20
    assert answer == whole.execute(order, 0)
    engine.check()


@every_build
def test_a_step_does_less_where_fills_are_booked(build):
    """That takes longer than the fill itself."""
    steps = {}
    for is_booked in (False, True):
        engine = listed(build())
        if is_booked:
            engine.execute(rules_batch((types.Rule.POSITIONS, 1)), 0)
        engine.execute(batch(*(new(name, SELL, 1, 100) for name in range(1, 1001))), 0)
        steps[is_booked], _ = _steps(engine, batch(new(1, BUY, 1000, 100, account=2)), 600)
    assert steps[True] >= 2 * steps[False]


@every_build
def test_small_and_malformed_batches_take_one_step(build):
    engine = listed(build())
    assert engine.begin(batch(new(1, BUY, 5, 100)), 3).step() == (
        listed(build()).execute(batch(new(1, BUY, 5, 100)), 3),
    )
    assert engine.begin(b"", 3).step() == (listed(build()).execute(b"", 3),)


@every_build
def test_no_answer_and_no_state_depends_on_the_seed(build):
    chance = random.Random(9)
    records = [
        COMMAND.pack(chance.choice((68, 68, 70, 71)), chance.choice((1, 2)), 0x12, 0, chance.choice((0, 1)),
                     chance.randint(1, 3), 0, chance.randint(1, 40), chance.randint(1, 40), chance.randint(90, 110), 5)
        for _ in range(600)
    ]  # fmt: skip
    outcomes = set()
    for seed in (0, 1, 2**63 - 1, 2**70 + 5):
        engine = listed(build(seed))
        outcomes.add((engine.execute(batch(*records), 1), engine.state_hash(), b"".join(engine.snapshot())))
        engine.check()
    assert len(outcomes) == 1


@given(crowds)
@settings(max_examples=30)
def test_names_of_one_hash_code_are_told_apart(records):
    """Even if all orders are in one chain of the hash table, they are found by account and id."""
    build = PLAIN["matchengine.exchange.matching_engine"].MatchingEngine
    others = [record[:8] + b"\2\0\0\0" + record[12:] for record in records]
    names = PLAIN[f"{KERNEL}.names"].Names
    kept, names.code = names.code, lambda *_: 5
    try:
        engine, reference = listed(build(), 2), listed(ReferenceEngine(), 2)
        mixed = batch(*(record for pair in zip(records, others, strict=True) for record in pair))
        assert reports(engine.execute(mixed, 0)) == reports(reference.execute(mixed, 0))
        engine.check()
    finally:
        names.code = kept


def _chains(index):
    """The number of orders in each bucket."""
    lengths = []
    for head in index.named:
        n, length = head, 0
        while n:
            n, length = index.next_named(n), length + 1
        lengths.append(length)
    return lengths


def _named(names, accounts=(1,)):
    """The index by name with an order for each of ``names`` of each account."""
    engine = listed(PLAIN["matchengine.exchange.matching_engine"].MatchingEngine(seed=77))
    records = [new(name, SELL, 5, 100, account=account) for name in names for account in accounts]
    for start in range(0, len(records), 1_000):
        engine.execute(batch(*records[start : start + 1_000]), 0)
    index = engine._kernel._books.names.index
    assert index.count == len(names) * len(accounts)
    return index


def test_orders_that_a_client_counts_are_neighbours_in_the_index():
    index = _named(range(4_096, 8_192))
    assert set(_chains(index)) == {1}
    lines = [index.named[at : at + 16] for at in range(0, 4_096, 16)]
    assert all(max(line) - min(line) == 15 for line in lines)


@pytest.mark.parametrize("step", [2, 1_000, 4_096, 4_097, 2**20, 2**30, 2**44])
def test_no_distance_between_names_makes_long_chains(step):
    index = _named(range(step, 2_001 * step, step))
    assert max(_chains(index)) <= 9
    assert max(_chains(_named(range(step, 201 * step, step), accounts=range(1, 11)))) <= 9


def test_codes_are_those_of_the_vocabulary():
    codes = PLAIN[f"{KERNEL}.codes"]
    vocabulary = (
        types.CommandType,
        types.Side,
        types.OrdType,
        types.TimeInForce,
        types.OrderFlag,
        types.UpdateAction,
        types.Phase,
        types.Rule,
        types.Limit,
    )
    for enum in vocabulary:
        assert all(getattr(codes, member.name) == member for member in enum)
    for reason in Reason:
        assert getattr(codes, reason.name, reason) == reason
    assert sum(1 << reason for reason in types.GATEWAY_REASONS) == codes.REASONS
    assert {name: getattr(codes, name) for name in types.SelfTrade.__members__ if name != "ALLOWED"} == {
        each.name: each for each in types.SelfTrade if each
    }
    assert sum(1 << phase for phase in types.Phase if phase != types.Phase.DELISTED) == codes.PHASES
    for unit, mask in (
        (types.Unit.TICKS, codes.RULES_IN_TICKS),
        (types.Unit.LOTS, codes.RULES_IN_LOTS),
        (types.Unit.AMOUNT, codes.RULES_IN_AMOUNTS),
    ):
        assert getattr(codes, unit.name) == unit
        assert sum(1 << rule for rule, its in types.RULE_UNITS.items() if its == unit) == mask
    assert (KIND_RULES, AUCTION_ONLY) == (codes.KIND_RULES, codes.AUCTION_ONLY)
    assert codes.SELF_TRADES == 7 * codes.SELF_TRADE
    assert PLAIN[f"{KERNEL}.sequences"].MAX_ACCOUNTS == MAX_ACCOUNTS
    words = {
        "ACCEPTED": (ExecType.NEW, OrdStatus.NEW),
        "TRADED_PART": (ExecType.TRADE, OrdStatus.PARTIALLY_FILLED),
        "TRADED_FULL": (ExecType.TRADE, OrdStatus.FILLED),
        "CANCELED": (ExecType.CANCELED, OrdStatus.CANCELED),
        "REPLACED_NEW": (ExecType.REPLACED, OrdStatus.NEW),
        "REPLACED_PART": (ExecType.REPLACED, OrdStatus.PARTIALLY_FILLED),
        "REPLACED_FULL": (ExecType.REPLACED, OrdStatus.FILLED),
        "REJECTED": (ExecType.REJECTED, OrdStatus.REJECTED),
        "AMEND_REJECTED": (ExecType.CANCEL_REJECTED, OrdStatus.REJECTED),
        "AMEND_REJECTED_NEW": (ExecType.CANCEL_REJECTED, OrdStatus.NEW),
        "AMEND_REJECTED_PART": (ExecType.CANCEL_REJECTED, OrdStatus.PARTIALLY_FILLED),
    }
    assert {name: getattr(codes, name) for name in words} == {
        n: kind | status << 8 for n, (kind, status) in words.items()
    }
    assert (COMMAND.size, ORDER.size, MAX_INT64) == (codes.COMMAND_SIZE, codes.ORDER_SIZE, codes.MAX_INT64)
    assert types.LENIENT_CHANGES == codes.LENIENT_CHANGES
    assert types.REPORTED_ADMISSIONS == codes.REPORTED_ADMISSIONS
    assert (types.MAX_PARTS, types.MAX_SHARES) == (codes.MAX_PARTS, codes.MAX_SHARES)
    assert {codes.PEG_MIDPOINT, codes.PEG_MARKET, codes.PEG_PRIMARY} == {
        peg % codes.FLOATING for peg in types.Peg if peg
    }
    assert (types.FLOATING, types.MAX_FLOATING_OFFSET) == (codes.FLOATING, codes.MAX_FLOATING_OFFSET)
    assert (UNSEEN.size, STEP.size) == (codes.UNSEEN_SIZE, codes.STEP_SIZE)
    assert PLAIN[f"{KERNEL}.price_steps"].MAX_RANGES == types.MAX_RANGES


@every_build
def test_the_own_reports_of_a_large_answer_are_picked_out_of_all_chunks(build):
    engine = listed(build())
    engine.execute(rules_batch((types.Rule.ANONYMOUS, 1)), 0)
    for start in range(1, 9001, 1000):
        engine.execute(batch(*(new(name, SELL, 1, 100, account=2) for name in range(start, start + 1000))), 0)
    execution = engine.begin(batch(new(1, BUY, 9000, 100), new(2, BUY, 1, 99)), 0)
    picking = 0
    while (chunks := execution.step()) is None:
        picking += len(execution.reports) > 0
    # A pause behind each chunk: together they may take as long as an election.
    assert picking == len(execution.reports) - 1 > 1
    own = reports(b"".join(chunks))
    assert own == [report for report in reports(b"".join(execution.reports)) if report.account == 1]
    assert [report.cum_qty for report in own] == [*range(9001), 0]


@every_build
@pytest.mark.parametrize(
    ("limit", "instrument"), [(types.Limit.MAX_POSITION, 1), (types.Limit.MAX_ORDERS, 0)], ids=["position", "orders"]
)
def test_a_limit_counts_the_open_orders_in_steps(build, limit, instrument):
    """A count of a million orders in one piece would hold the node for a tenth of a second."""
    engine = listed(build())
    run(engine, *(new(name, SELL, 1, 100, account=1 + name % 2) for name in range(1, 61)))
    # 30 orders, of which each has a lot: one more is too much.
    packed = limits_batch(2, (limit, 30), instrument=instrument)
    assert _steps(engine, packed, 5)[0] > 60 / 5
    engine.check()
    reasons = {types.Limit.MAX_POSITION: Reason.POSITION_OUT_OF_LIMITS, types.Limit.MAX_ORDERS: Reason.TOO_MANY_ORDERS}
    orders = new(99, SELL, 1, 100, account=2), cancel(1, account=2), new(99, SELL, 1, 100, account=2)
    assert [report.reason for report in run(engine, *orders)] == [reasons[limit], 0, 0]


@every_build
def test_a_level_that_counts_open_orders_does_it_in_the_steps_of_the_next_batch(build):
    engine = listed(build(level=2))
    run(engine, *(new(name, SELL, 1, 100) for name in range(1, 61)))
    engine.execute(limits_batch(1, (types.Limit.MAX_POSITION, 60), instrument=1), 0)
    engine.raise_level(3)
    restored = build()
    restored.restore(engine.snapshot())
    for each in (engine, restored):
        steps, answer = _steps(each, batch(new(99, SELL, 1, 100)), 5)
        assert steps > 60 / 5
        assert [report.reason for report in reports(answer)] == [Reason.POSITION_OUT_OF_LIMITS]
        each.check()


@every_build
@pytest.mark.parametrize(("lot", "passes"), [(5, 2), (7, 1)], ids=["possible", "impossible"])
def test_an_instrument_is_changed_in_steps(build, lot, passes):
    """All positions are looked at before any of them changes."""
    engine = listed(build())
    engine.execute(rules_batch((types.Rule.POSITIONS, 1)), 0)
    run(engine, *(new(name, SELL, 35, 100, account=name) for name in range(1, 61)), new(1, BUY, 2100, 100, account=61))
    run(engine, new(1, SELL, 5, 100, account=62), new(1, BUY, 5, 100, account=63))
    before = engine.state_hash()
    steps, answer = _steps(engine, instrument_batch(b"S1", reserved=types.Listing.CHANGE, lot=lot), 5)
    assert steps > passes * 60 / 5
    assert instrument_answer(answer) == ((2, 0) if passes == 2 else (0, Reason.UNITS_DO_NOT_FIT))
    assert (engine.state_hash() == before) is (passes == 1)
    assert engine.position(60, passes).sold == 35 // (lot if passes == 2 else 1)


@every_build
def test_an_auction_ends_without_a_look_at_all_orders(build):
    """Each volatility auction would take as long as the book is large, although nearly no order is only for one."""
    engine, begin = listed(build()), (types.Rule.PHASE, types.Phase.CONTINUOUS)
    engine.execute(rules_batch((types.Rule.PHASE, types.Phase.PRE_OPEN)), 0)
    run(engine, *(new(name, SELL, 1, 100, tif=TimeInForce.DAY) for name in range(1, 61)))
    assert _steps(engine, rules_batch(begin), 5)[0] < 5
    engine.execute(rules_batch((types.Rule.PHASE, types.Phase.PRE_OPEN)), 0)
    run(engine, new(61, SELL, 1, 100, tif=TimeInForce.AT_THE_OPENING))
    steps, answer = _steps(engine, rules_batch(begin), 5)
    assert (steps > 60 / 5, [report.cl_ord_id for report in reports(answer)]) == (True, [61])
    engine.check()


def test_phases_that_begin_together_are_found_without_a_search_for_each(monkeypatch):
    """4,096 instruments opened in 85 ms, and a step took 18 ms, because each search looked at all of them."""
    rules, searches = PLAIN[f"{KERNEL}.instrument_rules"].InstrumentRules, []
    monkeypatch.setattr(rules, "find_next", lambda self, find=rules.find_next: searches.append(find(self)))
    engine = listed(BUILDS["plain"](), instruments=20)
    for number in range(1, 21):
        opening = (types.Rule.PHASE, types.Phase.PRE_OPEN), (types.Rule.CONTINUOUS_AT, 9)
        engine.execute(rules_batch(*opening, instrument=number), 0)
        run(engine, new(number, SELL, 1, 100, instrument=number), new(-number % 99, BUY, 1, 100, instrument=number))
    searches.clear()
    engine.execute(batch(), 9)
    trades = REPORT.iter_unpack(b"".join(engine.take_notices())[ANSWER_HEADER.size :])
    assert [trade[5] for trade in trades][::2] == [*range(1, 21)]
    assert len(searches) == 1


@pytest.mark.parametrize("seed", range(3))
def test_the_next_phase_is_that_of_the_first_instrument_with_the_earliest_time(seed):
    chance, rules = random.Random(seed), PLAIN[f"{KERNEL}.instrument_rules"].InstrumentRules(False)
    for _ in range(6):
        rules.open_book()
    for time in range(1, 300):
        instrument = chance.randint(1, 6)
        rules.set(instrument, types.Rule.CONTINUOUS_AT, chance.choice([0, 400, 400, 500, 600]))
        rules.plan(instrument, time)
        due = min(((at, number) for number in range(1, 7) if (at := rules.get(number, types.Rule.DUE))), default=(0, 0))
        assert (rules.next_due, rules.due(MAX_INT64)) == due


def test_orders_are_copied_for_a_snapshot_one_array_at_a_time():
    """Of a million day orders, each array of terms is as long as any other."""
    engine = listed(BUILDS["plain"]())
    run(engine, new(1, SELL, 1, 100, tif=TimeInForce.DAY))
    frozen, terms = engine._kernel.freeze(), engine._kernel._books.terms
    kinds = type(terms.display), type(terms.partner)

    def arrays():
        return [each for part in (frozen, *frozen.queues) for each in vars(part).values() if isinstance(each, kinds)]

    live = kept = arrays()
    assert engine.bytes_to_copy() == sum(memoryview(array).nbytes for array in live)
    while frozen.copy_next():
        before, kept = kept, arrays()
        assert sum(one is not other for one, other in zip(before, kept, strict=True)) == 1
    assert all(one is not other for one, other in zip(live, kept, strict=True))


@every_build
def test_positions_are_copied_for_a_snapshot_with_pauses(build):
    """A copy of a million positions in one piece would keep all other threads waiting."""
    engine = listed(build())
    engine.execute(rules_batch((types.Rule.POSITIONS, 1)), 0)
    run(engine, *(new(name, SELL, 1, 100, account=name) for name in range(1, 700)), new(1, BUY, 699, 100, account=700))
    frozen, calls = engine._kernel.freeze_positions(), 1
    snapshot = b"".join(engine.snapshot())
    while frozen.copy_next():
        calls += 1
    assert calls == 4
    assert frozen.next_block() in snapshot


@pytest.mark.skipif("compiled" not in BUILDS, reason="the kernel is not compiled")
def test_compiled_no_index_counts_from_the_end():
    """``setup.py`` takes that out of mypyc's code.  The code of another version may look different."""
    with pytest.raises(IndexError):
        BUILDS["compiled"]()._kernel.best(-1)


@every_build
def test_reasons_are_counted(build):
    engine = listed(build())
    run(engine, cancel(1), new(1, SELL, 1, 100), new(2, BUY, 2, 100, tif=IOC), cancel(1))
    assert engine.reasons() == {Reason.UNKNOWN_ORDER: 2, Reason.IOC_REMAINDER: 1}
