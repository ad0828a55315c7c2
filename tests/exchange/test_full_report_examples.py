"""Full reports by example, at the bounds of their numbers, and through snapshots."""

import random
import struct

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
from implementations import BUILDS, needs_kernel, restored

from matchengine.exchange.client_ids import number_of
from matchengine.exchange.codec import Attributes
from matchengine.exchange.full_reports import ORDER_STATUS, WAITS, count_full_reports, unpack_full_reports
from matchengine.exchange.layout import BOOK_UPDATE
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.types import A_DAY, MAX_INT64, Listing, OrderFlag, OrdType, Rule, SelfTrade, TimeInForce

OLDEST, DECREMENT = (each * OrderFlag.SELF_TRADE for each in (SelfTrade.CANCEL_OLDEST, SelfTrade.DECREMENT))
POST_ONLY, KEEP_PRICE = OrderFlag.POST_ONLY, OrderFlag.KEEP_PRICE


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


def test_an_open_order_has_a_status_without_any_journal(engine):
    engine.execute(text_batch([(1, "mine")], new(number_of("mine"), SELL, 5, 9), new(1, BUY, 2, 9)), 3)
    status = restored(engine, is_recorded=True).order_status(engine.order_by_id(1), 12)
    assert (status.exec_type, chr(status.ord_status), status.text_id, status.index) == (ORDER_STATUS, "1", "mine", 12)
    assert (status.order_qty, status.leaves_qty, status.cum_notional, status.entry_time) == (5, 3, 18, 3)
    assert restored(engine).order_status(engine.order_by_id(1), 12) == status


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


def test_engines_that_record_and_others_have_the_same_snapshots(build, engine):
    other = listed(build())
    for each in (engine, other):
        each.execute(batch(*ORDERS), 5)
    assert b"".join(engine.snapshot()) == b"".join(other.snapshot())
    assert (other.take_full_reports(), other.take_updates(), other.take_sequences()) == ((), (), [])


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


#: order id, quantity, entry time, time of the last report, parts, order type, time in force, flags
FIRST, SECOND = (struct.pack("<QqqqBBBB", number, 5, 5, 5, 0, OrdType.LIMIT, TimeInForce.GTC, 0) for number in (1, 2))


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
        block(FIRST + SECOND[:8] + b"\6" + SECOND[9:]) + block(b""),
        b"\xff" * 4,
    ],
    ids=range(12),
)
def test_damaged_records_are_refused_and_change_nothing(engine, ending):
    fulls(engine, new(1, BUY, 5, 9), new(2, BUY, 5, 9))
    whole = b"".join(engine.snapshot())
    no_contracts = bytes(16)
    sound = block(FIRST + SECOND) + block(b"") + no_contracts
    assert whole.endswith(sound)
    with pytest.raises(ValueError, match="snapshot: "):
        engine.restore([whole.removesuffix(sound) + ending + no_contracts])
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


@needs_kernel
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


@needs_kernel
def test_the_full_reports_of_very_many_fills_come_in_chunks():
    engine = listed(MatchingEngine(is_recorded=True))
    for start in range(1, 30_000, 1000):
        engine.execute(batch(*(new(name, SELL, 1, 9) for name in range(start, start + 1000))), 1)
    engine.execute(batch(market(1, BUY, 30_000, account=2)), 1)
    chunks, updates = engine.take_full_reports(), engine.take_updates()
    assert all(0 < len(chunk) <= 2**20 for chunk in chunks + updates)
    assert sum(map(count_full_reports, chunks)) == 60_001
    assert sum(map(len, updates)) == 30_000 * BOOK_UPDATE.size
    assert list(unpack_full_reports(chunks[-1]))[-2].cum_notional == 9 * 30_000
