"""The median price of an instrument's latest trades is replicated state."""

import pytest
from exchange_tools import BUY, SELL, instrument_batch, listed, new, run
from implementations import BUILDS

from matchengine.exchange.levels import MEDIAN_PRICES
from matchengine.exchange.recent_trades import median_price
from matchengine.exchange.types import Listing

each_build = pytest.mark.parametrize("build", BUILDS.values(), ids=BUILDS)


def trade(engine, price, quantity=1, times=1):
    for _ in range(times):
        run(engine, *(new(cl_ord_id=1, side=s, price=price, quantity=quantity, account=s) for s in (SELL, BUY)))


def restored(build, engine):
    copy = build()
    copy.restore(engine.snapshot())
    return copy


@each_build
def test_the_median_weighs_the_last_hundred_trades(build):
    engine = listed(build(), 1)
    trade(engine, 50, 1000)
    trade(engine, 70, times=99)
    engine = restored(build, engine)
    assert engine.median_price(1) == 50
    trade(engine, 90)
    assert engine.median_price(1) == 70


@each_build
def test_there_is_no_median_while_trades_from_below_the_level_would_count(build):
    engine = listed(build(level=MEDIAN_PRICES - 1), 1)
    trade(engine, 50)
    engine.raise_level(MEDIAN_PRICES)
    trade(engine, 70, times=99)
    engine = restored(build, engine)
    assert engine.median_price(1) == 0
    trade(engine, 70)
    assert engine.median_price(1) == 70


@each_build
def test_the_median_outlasts_other_units_and_a_delisting_which_keeps_one_trade(build):
    engine = build()
    engine.execute(instrument_batch(b"S1", tick=10), 0)
    trade(engine, 50, 3)
    trade(engine, 70)
    for listing in Listing.CHANGE, Listing.DELIST:
        engine.execute(instrument_batch(b"S1", reserved=listing, tick=1), 0)
        assert restored(build, engine).median_price(2) == 500
    assert [len(engine._books.recent_trades(number)) for number in (1, 2)] == [1, 1]


def test_busted_trades_do_not_count():
    trades = [(1, 50, 9), (2, 60, 2), (3, 70, 1)]
    assert [median_price(trades, busted.__contains__) for busted in ((), (1,), (1, 2, 3))] == [50, 60, 70]
