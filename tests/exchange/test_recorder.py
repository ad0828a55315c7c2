"""Full reports by example, at the bounds of their numbers, and through snapshots."""

from __future__ import annotations

import random

import pytest
from exchange_tools import (
    BUY,
    SELL,
    batch,
    cancel,
    instrument_batch,
    listed,
    market,
    new,
    reduce,
    replace,
    rules_batch,
    terms,
    text_batch,
)
from kernel_builds import BUILDS

from matchengine.exchange import client_ids
from matchengine.exchange.client_ids import number_of
from matchengine.exchange.codec import Attributes
from matchengine.exchange.full_reports import ORDER_STATUS, WAITS, count_full_reports, unpack_full_reports
from matchengine.exchange.layout import MAX_ACCOUNTS
from matchengine.exchange.matching_engine import IS_COMPILED, MatchingEngine
from matchengine.exchange.recorder import RecordedOrder
from matchengine.exchange.snapshot import encode_endings, encode_head, encode_header, encode_orders, encode_sequences
from matchengine.exchange.types import A_DAY, MAX_INT64, Listing, OrderFlag, OrdType, Rule, SelfTrade, TimeInForce

OLDEST, DECREMENT = (each * OrderFlag.SELF_TRADE for each in (SelfTrade.CANCEL_OLDEST, SelfTrade.DECREMENT))
POST_ONLY, KEEP_PRICE = OrderFlag.POST_ONLY, OrderFlag.KEEP_PRICE
compiled = pytest.mark.skipif(not IS_COMPILED, reason="so many orders take plain Python too long")


@pytest.fixture(params=BUILDS)
def build(request):
    return BUILDS[request.param]


@pytest.fixture
def engine(build):
    return listed(build(is_recorded=True))


def fulls(engine, *commands, time=5):
    engine.execute(batch(*commands), time)
    return taken(engine)


def taken(engine):
    return list(unpack_full_reports(b"".join(engine.take_full_reports())))


def restored(engine, **options):
    again = type(engine)(7, **options)
    again.restore(engine.snapshot())
    return again


def test_an_order_has_the_quantity_that_it_had_last(engine):
    commands = (
        new(1, SELL, 10, 100),
        new(2, BUY, 3, 100, account=2),
        reduce(1, 1),
        new(3, BUY, 2, 100, flags=DECREMENT),
    )
    told = [(chr(each.exec_type), each.order_qty) for each in fulls(engine, *commands, cancel(1)) if each.order_id == 1]
    assert told == [("0", 10), ("F", 10), ("5", 9), ("D", 7), ("4", 7)]


def test_an_order_that_is_replaced_below_its_fills_has_those_as_its_quantity(engine):
    last = fulls(engine, new(1, SELL, 10, 100), new(2, BUY, 3, 100), replace(1, 2, 100))[-1]
    assert (chr(last.ord_status), last.order_qty, last.cum_notional) == ("2", 3, 300)


@pytest.mark.parametrize(
    ("order", "amendment", "flags"),
    [
        (new(1, BUY, 5, 9, flags=POST_ONLY), reduce(1, 1), POST_ONLY),
        (new(1, BUY, 5, 9, flags=POST_ONLY), replace(1, 4, 0, flags=KEEP_PRICE | OLDEST), POST_ONLY | OLDEST),
        (new(1, BUY, 5, 9, flags=POST_ONLY | OLDEST), replace(1, 4, 8), 0),
        (new(1, BUY, 5, 9, flags=OLDEST), replace(1, 4, 8, flags=POST_ONLY), POST_ONLY),
        (terms(stop=9) + new(1, BUY, 5, 9, kind=4, flags=OLDEST), replace(1, 4, 8), WAITS | OLDEST),
        (terms(stop=9) + new(1, BUY, 5, 9, kind=4, flags=OLDEST), replace(1, 4, 8, flags=DECREMENT), WAITS | DECREMENT),
        (terms(peg=10) + new(1, BUY, 5, 9, flags=OLDEST), replace(1, 4, 0, flags=KEEP_PRICE), 0),
    ],
)
def test_an_amendment_changes_the_choices_that_hold_for_it(engine, order, amendment, flags):
    told = fulls(engine, order, amendment, cancel(1))
    assert [(chr(each.exec_type), each.flags) for each in told[1:]] == [("5", flags), ("4", flags)]


def test_rejections_have_no_sequence_and_tell_of_their_order(engine):
    fulls(engine, terms(display=2) + new(1, BUY, 5, 9), time=3)
    twice, refused, unknown = fulls(engine, terms(least=1) + new(1, SELL, 7, 9, tif=3), reduce(1, 0), cancel(2))
    assert (twice.sequence, refused.sequence, unknown.sequence) == (0, 0, 0)
    assert (twice.order_qty, twice.time_in_force, twice.attributes) == (7, 3, Attributes(min_quantity=1))
    assert (refused.order_qty, refused.entry_time, refused.attributes) == (5, 3, Attributes(display_quantity=2))
    assert (unknown.order_qty, unknown.ord_type, unknown.attributes) == (0, 0, None)
    engine.execute(b"\1nonsense", 6, 77)
    assert [(chr(each.exec_type), each.index) for each in taken(engine)] == [("8", 77)]


def trade(engine, price, quantity, instrument):
    """The taker's fill and the maker's."""
    sell = new(1, SELL, quantity, price, instrument=instrument)
    return fulls(engine, sell, market(1, BUY, quantity, account=2, instrument=instrument))[2:]


def test_the_greatest_amounts_are_exact(engine):
    engine.execute(rules_batch((Rule.POSITIONS, 1), (Rule.TAKER_FEE, 999_999), (Rule.MAKER_FEE, 1)), 0)
    taker, maker = trade(engine, MAX_INT64, MAX_INT64, 1)
    assert taker.cum_notional == maker.cum_notional == MAX_INT64**2
    assert taker.fee == engine.position(2, 1).fees == (MAX_INT64**2 * 999_999 + 999_999) // 10**6
    assert maker.fee == engine.position(1, 1).fees == MAX_INT64**2 // 10**6 + 1


def test_lots_may_become_so_small_that_a_position_needs_more_than_128_bits(engine):
    engine.execute(instrument_batch(b"S1", lot=10**18, reserved=Listing.CHANGE), 0)
    engine.execute(rules_batch((Rule.POSITIONS, 1), instrument=2), 0)
    trade(engine, 1, MAX_INT64, 2)
    engine.execute(instrument_batch(b"S1", quantity_decimals=6, reserved=Listing.CHANGE), 0)
    assert [each.position for each in trade(engine, 1, 1, 3)] == [MAX_INT64 * 10**24 + 1, -MAX_INT64 * 10**24 - 1]


def test_the_text_of_an_old_order_is_there_when_a_batch_with_many_others_ends_it(engine, monkeypatch):
    monkeypatch.setattr(client_ids, "REMEMBERED", 8)
    engine.execute(text_batch([(1, "old")], new(number_of("old"), SELL, 1, 9)), 1)
    for round_ in range(3):
        texts = [f"{round_}-{number}" for number in range(8)]
        price = 9 if round_ == 2 else 1
        orders = (new(number_of(text), BUY, 1, price, tif=TimeInForce.IOC, account=2) for text in texts)
        engine.execute(text_batch([(2, text) for text in texts], *orders), 1)
    assert {each.text_id for each in taken(engine)} == {"old", *texts}


def test_an_open_order_has_a_status_without_any_journal(engine):
    engine.execute(text_batch([(1, "mine")], new(number_of("mine"), SELL, 5, 9), new(1, BUY, 2, 9)), 3)
    status = restored(engine, is_recorded=True).order_status(engine.order_by_id(1), 12)
    assert (status.exec_type, chr(status.ord_status), status.text_id, status.index) == (ORDER_STATUS, "1", "mine", 12)
    assert (status.order_qty, status.leaves_qty, status.cum_notional, status.entry_time) == (5, 3, 18, 3)
    with pytest.raises(RuntimeError, match="is_recorded"):
        restored(engine).order_status(engine.order_by_id(1))


# --- snapshots -----------------------------------------------------------------------------

ORDERS = (
    new(1, SELL, 5, 100, flags=POST_ONLY),
    new(9, BUY, 2, 100, account=2),
    terms(display=2, end=77) + new(2, SELL, 9, 101, tif=TimeInForce.GTD),
    terms(stop=150, trail=2, partner=2) + new(3, SELL, 4, 0, kind=OrdType.STOP, flags=OLDEST),
    terms(peg=13, offset=-1) + new(4, BUY, 4, 0, tif=TimeInForce.DAY),
    new(5, BUY, 4, 90, tif=TimeInForce.AT_THE_CLOSE),
)
#: What the books know of them: quantity, type, time in force, flags and attributes.
SEEDED = [
    (5, OrdType.LIMIT, TimeInForce.GTC, 0, None),
    (9, OrdType.LIMIT, TimeInForce.GTD, 0, Attributes(display_quantity=2, expire_time=77)),
    (4, OrdType.STOP, TimeInForce.GTC, WAITS | OLDEST, Attributes(trail=2, stop_price=150, oco_leg=2)),
    (4, OrdType.LIMIT, TimeInForce.DAY, 0, Attributes(peg=13, peg_offset=-1)),
    (4, OrdType.LIMIT, TimeInForce.AT_THE_CLOSE, 0, None),
]


def check_seeded(engine):
    told = [engine.order_status(order) for order in engine.open_orders(1)]
    assert [(o.order_qty, o.ord_type, o.time_in_force, o.flags, o.attributes) for o in told] == SEEDED
    assert {(each.entry_time, each.exchange_time) for each in told} == {(0, 0)}
    fills = [each for each in fulls(engine, new(9, BUY, 4, 101, account=2)) if each.last_qty and each.account == 1]
    assert [(each.cl_ord_id, each.cum_notional) for each in fills] == [(1, None), (2, 101)]


def test_engines_that_record_and_others_restore_each_others_snapshots(build, engine):
    other = listed(build())
    for each in (engine, other):
        each.execute(batch(*ORDERS), 5)
    assert engine.state_hash() == other.state_hash()
    assert b"".join(restored(engine).snapshot()) == b"".join(other.snapshot())
    check_seeded(restored(other, is_recorded=True))


def test_below_level_7_a_snapshot_has_nothing_recorded_and_then_all_nodes_know_the_same(build):
    engine, other = listed(build(level=6, is_recorded=True)), listed(build(level=6))
    for each in (engine, other):
        each.execute(batch(*ORDERS), 5)
    assert b"".join(engine.snapshot()) == b"".join(other.snapshot())
    nodes = [engine, restored(engine, is_recorded=True), restored(engine, is_recorded=True)]
    for node in nodes:
        node.raise_level(7)
    # One takes a snapshot before its next batch, whose time would make a difference.
    assert b"".join(nodes[2].snapshot())
    check_seeded(restored(nodes[2], is_recorded=True))
    assert len({tuple(fulls(node, time=2 * A_DAY)) for node in nodes}) == 1


def test_a_frozen_snapshot_does_not_move(engine):
    fulls(engine, *ORDERS)
    frozen, expected = engine.snapshot(), b"".join(engine.snapshot())
    fulls(engine, market(8, BUY, 9), cancel(4))
    assert b"".join(frozen) == expected


FIRST, SECOND = (RecordedOrder(number, 5, 5, 5, OrdType.LIMIT, TimeInForce.GTC).pack() for number in (1, 2))


def block(records):
    return len(records).to_bytes(4, "little") + records


@pytest.mark.parametrize(
    "ending",
    [
        b"",
        block(FIRST + SECOND),
        block(FIRST) + block(b""),
        block(SECOND + FIRST) + block(b""),
        block(FIRST + SECOND) + block(SECOND) + block(b""),
        block(FIRST + b"\3" + SECOND[1:]) + block(b""),
        block(FIRST + b"\xff" * 8 + SECOND[8:]) + block(b""),
        block(FIRST + SECOND[:-1]) + block(b""),
        block(FIRST + SECOND[:-1] + b"\x80") + block(b""),
        block(FIRST + SECOND[:32] + b"\4" + SECOND[33:]) + block(b""),
        b"\xff" * 4,
    ],
    ids=range(11),
)
def test_damaged_records_are_refused_and_change_nothing(engine, ending):
    fulls(engine, new(1, BUY, 5, 9), new(2, BUY, 5, 9))
    whole = b"".join(engine.snapshot())
    sound = block(FIRST + SECOND) + block(b"")
    assert whole.endswith(sound)
    with pytest.raises(ValueError, match="snapshot: "):
        engine.restore([whole.removesuffix(sound) + ending])
    assert b"".join(engine.snapshot()) == whole


def test_a_batch_that_was_left_unfinished_is_never_followed_by_a_wrong_record(engine):
    snapshot = b"".join(engine.snapshot())
    engine.begin(batch(new(1, BUY, 5, 9)), 1)
    for use in (engine.snapshot, lambda: fulls(engine)):
        with pytest.raises(RuntimeError, match="not sound"):
            use()
    engine.restore([snapshot])
    assert fulls(engine, new(1, BUY, 5, 9))[0].sequence == 1


# --- many orders ---------------------------------------------------------------------------


@compiled
def test_many_orders_come_and_go_in_any_order():
    engine, chance, names = listed(MatchingEngine(3, is_recorded=True)), random.Random(1), []
    for time in range(1, 41):
        added = range(1000 * time, 1000 * time + 400)
        gone = [names.pop(chance.randrange(len(names))) for _ in range(min(len(names), 250))]
        orders = [terms(display=name * (name % 2)) + new(name, BUY, name, 9, account=name % 999) for name in added]
        for each in fulls(engine, *orders, *(cancel(name, account=name % 999) for name in gone), time=time):
            name = each.cl_ord_id
            assert (each.order_qty, each.entry_time, bool(each.attributes)) == (name, name // 1000, name % 2 == 1)
        names += added
        if time == 35:
            engine = restored(engine, is_recorded=True)


def steps_of(engine, packed):
    execution, count = engine.begin(packed, 1), 1
    while execution.step() is None:
        count += 1
    return count


@compiled
def test_very_many_fills_are_recorded_in_steps_and_seeds_too():
    engines = [listed(MatchingEngine(level=6, is_recorded=each)) for each in (True, False)]
    for engine in engines:
        for start in range(1, 30_000, 1000):
            engine.execute(batch(*(new(name, SELL, 1, 9) for name in range(start, start + 1000))), 1)
        engine.raise_level(7)
    assert steps_of(engines[0], batch()) > 30_000 // 4096
    recorded, bare = (steps_of(engine, batch(market(1, BUY, 30_000, account=2))) for engine in engines)
    chunks = engines[0].take_full_reports()
    assert recorded - bare == 60_001 * 88 // 2**20
    assert max(map(len, chunks)) <= 2**20
    assert sum(map(count_full_reports, chunks)) == 60_001
    assert list(unpack_full_reports(chunks[-1]))[-2].cum_notional == 9 * 30_000


@compiled
@pytest.mark.long
def test_an_account_beyond_the_limit_has_no_position_as_in_the_books(build):
    known = dict.fromkeys(range(1, MAX_ACCOUNTS + 2), 1)
    head = encode_header(1, 0) + encode_head(0, 0, listed(MatchingEngine()).instruments)
    body = (encode_sequences([(0, 0)], known), *encode_orders([], 1), *encode_orders([], 1), *encode_endings([]))
    engine = MatchingEngine(is_recorded=True)
    engine.recorder_class = build.recorder_class
    engine.restore([head, *body])
    fulls(engine, new(1, SELL, 2, 9, account=MAX_ACCOUNTS + 1))
    engine.raise_level(2)
    engine.execute(rules_batch((Rule.POSITIONS, 1)), 0)
    assert [each.position for each in fulls(engine, new(1, BUY, 2, 9, account=MAX_ACCOUNTS))[1:]] == [2, None]
