"""An exchange with many instruments and assets, most of which belong to its past."""

import pytest
from exchange_tools import (
    BUY,
    SELL,
    amend,
    batch,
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
from implementations import every_build, in_steps, needs_kernel, restored
from money_tools import ACME, BUYER, OTHER, SELLER, USD, transfer

from matchengine.exchange import assets, instruments, levels
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.money_codec import pack_asset, unpack_outcomes
from matchengine.exchange.queries import Balance
from matchengine.exchange.types import CommandType, ExecType, Limit, Listing, OrdType, Reason, Rule


def define(engine, symbol, action=Listing.ADD):
    return instrument_answer(engine.execute(instrument_batch(symbol, reserved=action), 0))


def add_asset(engine, number):
    return unpack_outcomes(engine.execute(pack_asset(f"A{number}", 0), 0))[0].reason


@every_build
@pytest.mark.ci
def test_the_limits_rise_with_the_level(build):
    engine = listed(build(level=levels.MORE_LISTINGS - 1), 4096)
    assert not any(add_asset(engine, number) for number in range(4096))
    assert add_asset(engine, 4096) == Reason.TOO_MANY_ASSETS
    assert define(engine, b"MORE") == define(engine, b"S1", Listing.CHANGE) == (0, Reason.TOO_MANY_INSTRUMENTS)
    assert run(engine, new(1, BUY, 5, 100, instrument=4096))[0].order_id == 1
    engine.raise_level(levels.MORE_LISTINGS)
    assert add_asset(engine, 4096) == Reason.NONE
    assert define(engine, b"MORE") == (4097, Reason.NONE)
    assert restored(engine).state_hash() == engine.state_hash()


def test_the_newest_level_has_a_limit_too(monkeypatch):
    monkeypatch.setattr(instruments, "MAX_INSTRUMENTS", 2)
    assert define(listed(MatchingEngine(), 2), b"MORE") == (0, Reason.TOO_MANY_INSTRUMENTS)


@needs_kernel
@pytest.mark.nightly
def test_the_number_of_an_instrument_can_exceed_16_bits():
    last = 2**16 + 1
    engine = listed(MatchingEngine(), last)
    run(engine, new(1, BUY, 5, 100, instrument=last))
    assert max(map(len, engine.snapshot())) <= 2**20
    told = run(restored(engine), new(2, SELL, 5, 100, instrument=last))
    assert [each.instrument for each in told if each.exec_type == ExecType.TRADE] == [last, last]


@every_build
def test_delisted_instruments_add_no_work_to_a_mass_cancel(build):
    def steps_with(delisted):
        last = delisted + 2
        engine = listed(build(), last)
        for number in range(2, last):
            define(engine, b"S%d" % number, Listing.DELIST)
        for number in (1, last):
            stop = terms(stop=200) + new(1000 + number, BUY, 5, 200, kind=OrdType.STOP_LIMIT, instrument=number)
            run(engine, new(number, BUY, 5, 100, instrument=number), stop)
        steps, answer = in_steps(restored(engine), batch(amend(CommandType.CANCEL_ALL, 0)), 1)
        assert [each.instrument for each in reports(answer) if each.order_id] == [1, last, 1, last]
        return steps

    assert steps_with(100) == steps_with(0)


@every_build
def test_the_engine_knows_what_is_listed_and_what_has_had_a_symbol(build):
    engine = listed(build(), 3)
    engine.execute(rules_batch((Rule.PRICE_STEP, 5, 100)), 0)
    define(engine, b"S1", Listing.CHANGE)
    define(engine, b"S3", Listing.DELIST)
    for each in (engine, restored(engine)):
        each.check()
        assert [found.number for found in each.listed_instruments()] == [2, 4]
        assert [found.number for found in each.instruments_with_symbol("S1")] == [1, 4]
        assert (each.price_steps(1), each.price_steps(4)) == ([], [(100, 5)])


@every_build
def test_an_account_finds_its_own_positions(build):
    engine = listed(build(), 3)
    for account, number in ((1, 1), (2, 2), (1, 3)):
        engine.execute(limits_batch(account, (Limit.MAX_POSITION, 9), instrument=number), 0)
    define(engine, b"S1", Listing.CHANGE)
    for each in (engine, restored(engine)):
        assert [list(each.positions(account)) for account in (1, 2, 3, -1)] == [[3, 4], [2], [], []]


def test_an_account_finds_the_balances_that_it_still_has(venue):
    venue.give(SELLER, ACME, 5)
    venue.give(SELLER, USD, 7)
    venue.fund(transfer(SELLER, BUYER, USD, 7))
    venue.send(new(1, SELL, 5, 100, account=SELLER))
    for each in (venue.engine, restored(venue.engine)):
        found = [each.balances(account) for account in (SELLER, BUYER, OTHER)]
        assert found == [{ACME: Balance(0, 5)}, {USD: Balance(7, 0)}, {}]


def test_a_snapshot_has_nothing_that_was_added_after_its_start(venue):
    expected = b"".join(venue.engine.snapshot())
    chunks = venue.engine.snapshot()
    define(venue.engine, b"LATER")
    add_asset(venue.engine, 1)
    venue.give(BUYER, USD, 1)
    assert b"".join(chunks) == expected


def test_the_newest_level_has_more_assets(monkeypatch):
    assert assets.max_assets(levels.NEWEST_LEVEL) == 1_048_576
    monkeypatch.setattr(assets, "MAX_CONTRACT_ASSET", 2)
    engine = MatchingEngine(level=levels.MORE_ASSETS - 1)
    assert [add_asset(engine, number) for number in range(3)] == [0, 0, Reason.TOO_MANY_ASSETS]
    engine.raise_level(levels.MORE_ASSETS)
    assert add_asset(engine, 2) == Reason.NONE
    assert restored(engine).find_asset("A2").number == 3
