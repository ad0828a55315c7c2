"""How long the statistics of a trading day last, and what a day order tells of its end."""

import pytest
from exchange_tools import instrument_batch
from implementations import BUILDS, every_build, restored
from worked_examples import Market

from matchengine.exchange.levels import TRADING_DAYS
from matchengine.exchange.types import A_DAY, Listing, TimeInForce

TRADE = ("A sells 5 at 101", "B buys 5 at 101")
HOUR = A_DAY // 24


def volume_after(market, *commands):
    for command in commands:
        market.execute(command)
    volume = market.engine.day_statistics(1).volume
    assert restored(market.engine).day_statistics(1).volume == volume
    return volume


@pytest.fixture(params=BUILDS.values(), ids=BUILDS)
def sydney(request):
    """It has opened at 23:00, and closes at 05:00."""
    market = Market(request.param())
    assert volume_after(market, "rule continuous at 23:00", "rule closed at 05:00", "at 23:30", *TRADE) == 5
    return market


def test_statistics_pass_midnight_and_last_until_the_next_opening(sydney):
    assert volume_after(sydney, "at 00:30", *TRADE) == 10
    assert volume_after(sydney, "at 22:59") == 10
    assert volume_after(sydney, "at 23:00") == 0


def test_they_end_with_a_day_that_has_passed_in_a_halt(sydney):
    assert volume_after(sydney, "halted begins", "at 04:59") == 5
    assert volume_after(sydney, "at 05:00") == 0


def test_a_new_close_does_not_bring_back_yesterday(sydney):
    assert volume_after(sydney, "at 00:30", "rule closed at 00:00") == 5
    assert volume_after(sydney, "at 00:10", "rule closed at 05:00") == 0


def test_delisting_ends_them(sydney):
    sydney.execute("at 00:30")
    sydney.engine.execute(instrument_batch(b"S1", reserved=Listing.DELIST), 0)
    assert volume_after(sydney) == 0


def test_a_day_order_tells_the_close_as_it_is_now(sydney):
    sydney.execute("A buys 5 at 99, day")
    sydney.execute("rule closed at 06:00")
    order = restored(sydney.engine).order(ord("A"), 1)
    assert (order.time_in_force, order.expire_time) == (TimeInForce.DAY, A_DAY + 6 * HOUR)


@every_build
def test_the_new_level_changes_neither_old_day_orders_nor_statistics_that_have_ended(build):
    market = Market(build(level=TRADING_DAYS - 1))
    volume_after(market, "at 23:00", *TRADE, "rule closed at 05:00", "at 01:00", "C buys 5 at 99, day")
    market.engine.raise_level(TRADING_DAYS)
    assert volume_after(market, "D buys 5 at 99, day") == 0
    assert market.execute("at 05:00") == ["D expired"]
    assert market.execute("at 24:00") == ["C expired"]


@every_build
def test_what_an_expiry_would_trigger_does_not_put_off_the_close(build):
    market = Market(build())
    book = ("A buys 5 at 100, day", "B sells 1 at 101, until 17:00", "B2 sells 1 at 104", "B3 sells 9 at 120")
    pegs = ("C buys 5, pegged to the midpoint, floating", "D sells 3, pegged to the midpoint, floating")
    volume_after(market, "rule closed at 17:00", "rule band 5", *book, *pegs, "E buys 5, stop 102")
    assert market.execute("at 17:01") == ["B expired", "A expired"]
    assert market.book() == "asks 104: B2 1; 120: B3 9 | closed"
