"""Instruments that are changed and delisted: what they take along, and what they refuse."""

import pytest
from exchange_tools import (
    BUY,
    SELL,
    instrument_answer,
    instrument_batch,
    limits_batch,
    listed,
    new,
    reports,
    rules_batch,
    run,
    terms,
)
from implementations import BUILDS, every_build

from matchengine.exchange.layout import BATCH_HEADER, COMMAND, KIND_RULES, VERSION
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.queries import DaySummary, Position
from matchengine.exchange.types import CommandType, Limit, Listing, OrdType, Phase, Reason, Rule


@pytest.fixture(params=BUILDS.values(), ids=BUILDS)
def engine(request):
    return listed(request.param(), 2)


def relist(engine, listing, symbol=b"S1", **sizes):
    return instrument_answer(engine.execute(instrument_batch(symbol, reserved=listing, **sizes), 0))


def cancel_for_all(engine, instrument=1, side=0):
    record = COMMAND.pack(CommandType.CANCEL_ALL, side, 0, 0, instrument, *(6 * (0,)))
    return reports(engine.execute(BATCH_HEADER.pack(VERSION, KIND_RULES, 0, 1) + record, 0))


def trade(engine, quantity=6, price=100, **more):
    """Account 1 buys from account 2."""
    run(engine, new(1, SELL, quantity, price, account=2, **more), new(1, BUY, quantity, price, **more))


@every_build
def test_a_change_takes_everything_along_in_the_new_sizes(build):
    engine = listed(build())
    engine.execute(rules_batch((Rule.POSITIONS, 1), (Rule.TAKER_FEE, 10_000), (Rule.HIGH_PRICE, 120)), 0)
    engine.execute(rules_batch((Rule.MAX_AMOUNT, 2000), (Rule.MIN_QUANTITY, 2), (Rule.PRICE_DIGITS, 3)), 0)
    engine.execute(limits_batch(1, (Limit.MAX_POSITION, 9), (Limit.MAX_ORDER_AMOUNT, 999), instrument=1), 0)
    trade(engine)
    sequence = engine.book_sequence(1)
    # A tick of 0.01 becomes one of 0.005, and a lot of 1 becomes one of 0.1.
    assert relist(engine, Listing.CHANGE, price_decimals=3, tick=5, quantity_decimals=1) == (2, Reason.NONE)
    assert engine.position(1, 1) is None
    assert engine.position(1, 2) == Position(60, 60 * 200, 0, 0, 120, 0, 999 * 20, 90, has_base_fees=True)
    assert [engine.rule(2, rule) for rule in (Rule.HIGH_PRICE, Rule.MAX_AMOUNT, Rule.MIN_QUANTITY)] == [240, 40_000, 20]
    assert (engine.rule(2, Rule.PRICE_DIGITS), engine.rule(2, Rule.TAKER_FEE)) == (3, 10_000)
    assert (engine.last_price(2), engine.day_statistics(2)) == (200, DaySummary(200, 200, 200, 60))
    assert engine.book_sequence(2) == sequence
    assert engine.find_instrument("S1").number == 2
    assert [report.reason for report in run(engine, new(9, BUY, 31, 200, instrument=2))] == [
        Reason.POSITION_OUT_OF_LIMITS
    ]


def test_the_old_number_is_refused_by_name(engine):
    assert relist(engine, Listing.CHANGE, tick=5) == (3, Reason.NONE)
    (ordered,) = run(engine, new(1, BUY, 5, 100))
    (ruled,) = reports(engine.execute(rules_batch((Rule.PHASE, Phase.CONTINUOUS)), 0))
    (limited,) = reports(engine.execute(limits_batch(1, (Limit.MAX_POSITION, 1), instrument=1), 0))
    (canceled,) = run(engine, COMMAND.pack(CommandType.CANCEL_ALL, 0, 0, 0, 1, 1, *(5 * (0,))))
    assert {each.reason for each in (ordered, ruled, limited, canceled)} == {Reason.INSTRUMENT_DELISTED}
    assert [report.reason for report in run(engine, new(1, BUY, 5, 100, instrument=3))] == [Reason.NONE]


def test_a_number_that_would_have_a_fraction_stops_a_change(engine):
    engine.execute(rules_batch((Rule.POSITIONS, 1)), 0)
    trade(engine, quantity=15)
    before = engine.state_hash()
    assert relist(engine, Listing.CHANGE, lot=10) == (0, Reason.UNITS_DO_NOT_FIT)
    assert engine.state_hash() == before
    assert relist(engine, Listing.CHANGE, lot=5) == (3, Reason.NONE)


@every_build
def test_without_positions_the_last_price_is_rounded(build):
    engine = listed(build())
    trade(engine, price=103)
    assert relist(engine, Listing.CHANGE, tick=10) == (2, Reason.NONE)
    assert engine.last_price(2) == 10
    assert relist(engine, Listing.CHANGE, tick=10_000) == (3, Reason.NONE)
    assert engine.last_price(3) == 1


@pytest.mark.parametrize("listing", [Listing.CHANGE, Listing.DELIST])
def test_open_orders_stop_it_until_they_are_cancelled(engine, listing):
    run(engine, new(1, BUY, 5, 100), new(1, BUY, 5, 99, account=2), new(1, BUY, 5, 100, account=3, instrument=2))
    run(engine, terms(stop=120) + new(2, BUY, 5, 0, kind=OrdType.STOP))
    assert relist(engine, listing, tick=5) == (0, Reason.ORDERS_ARE_OPEN)
    assert [(each.account, each.cl_ord_id) for each in cancel_for_all(engine, side=SELL)] == []
    assert [(each.account, each.cl_ord_id) for each in cancel_for_all(engine)] == [(1, 1), (2, 1), (1, 2)]
    assert relist(engine, listing, tick=5)[1] == Reason.NONE
    assert engine.depth(2, 9)[0] == [(100, 5, 1)]


def test_a_symbol_is_listed_again_as_a_new_instrument(engine):
    engine.execute(rules_batch((Rule.POSITIONS, 1)), 0)
    trade(engine)
    assert relist(engine, Listing.ADD) == (0, Reason.DUPLICATE_INSTRUMENT)
    assert relist(engine, Listing.DELIST) == (1, Reason.NONE)
    assert relist(engine, Listing.DELIST) == (0, Reason.INSTRUMENT_DELISTED)
    assert relist(engine, Listing.CHANGE) == (0, Reason.INSTRUMENT_DELISTED)
    assert relist(engine, Listing.ADD) == (3, Reason.NONE)
    assert relist(engine, Listing.DELIST, b"NONE") == (0, Reason.UNKNOWN_INSTRUMENT)
    assert relist(engine, 3) == (0, Reason.INVALID_INSTRUMENT)
    trade(engine, instrument=3)


def test_operators_name_the_instrument_whose_orders_they_cancel(engine):
    assert [each.reason for each in cancel_for_all(engine, instrument=0)] == [Reason.UNKNOWN_INSTRUMENT]
    assert [each.reason for each in cancel_for_all(engine, instrument=3)] == [Reason.UNKNOWN_INSTRUMENT]


def test_below_level_3_there_are_only_new_instruments():
    engine = listed(MatchingEngine(level=2))
    assert relist(engine, Listing.CHANGE) == (0, Reason.INVALID_INSTRUMENT)
    assert relist(engine, Listing.DELIST) == (0, Reason.INVALID_INSTRUMENT)
    assert [each.reason for each in cancel_for_all(engine)] == [Reason.MALFORMED_BATCH]


@every_build
def test_a_snapshot_with_a_symbol_that_is_listed_twice_is_refused(build):
    engine = listed(build(), 2)
    damaged = b"".join(engine.snapshot()).replace(b"S2", b"S1")
    with pytest.raises(ValueError, match="instrument 1 has the symbol of a later one"):
        engine.restore([damaged])
