"""Tests of stop_bot.py.  The fixture ``binance`` comes with matchengine: run ``pytest`` in this directory."""

from decimal import Decimal

import pytest
from stop_bot import StopBot

from matchengine import BUY, SELL


@pytest.fixture
def bot(binance):
    binance.set_book("BTCUSDT", bids=[("59990", "2")], asks=[("60000", "2")])
    return StopBot(binance.ccxt("alice"))


def test_the_stop_protects_me(binance, bot):
    bot.enter()
    binance.move_price("BTCUSDT", "58000")
    binance.advance(hours=1)
    assert [(fill.side, fill.price) for fill in binance.fills("alice")] == [(BUY, 60000), (SELL, 58800)]
    assert binance.balances("alice")["BTC"].total == 0


def test_a_small_dip_leaves_the_position_open(binance, bot):
    bot.enter()
    binance.move_price("BTCUSDT", "58800.01")
    assert [fill.side for fill in binance.fills("alice")] == [BUY]


def test_a_gap_costs_more_than_the_stop_promises(binance, bot):
    bot.enter()
    binance.move_price("BTCUSDT", "54000", gap=True)
    assert [fill.price for fill in binance.fills("alice")] == [60000, 54000]


def test_a_wide_spread_keeps_the_bot_out(binance, bot):
    binance.set_book("BTCUSDT", bids=[("59000", "2")], asks=[("61000", "2")])
    bot.enter()
    assert binance.fills("alice") == []


def test_the_stop_counts_from_the_average_price_in_a_thin_book(binance, bot):
    binance.set_book("BTCUSDT", bids=[("59990", "2")], asks=[("60000", "0.25"), ("62000", "2")])
    bot.enter()
    assert [order.stop_price for order in binance.open_orders("alice")] == [59780]


def test_only_the_filled_part_gets_a_stop(binance, bot):
    bot.enter(limit=59000)
    binance.fill(bot.entry["id"], "0.2")
    bot.check()
    entry, stop = binance.open_orders("alice")
    assert (entry.remaining, stop.remaining) == (Decimal("0.3"), Decimal("0.1998"))


def test_an_entry_is_cancelled_after_an_hour(binance, bot):
    bot.enter(limit=59000)
    binance.advance(minutes=59)
    bot.check()
    assert len(binance.open_orders("alice")) == 1
    binance.advance(minutes=1)
    bot.check()
    assert binance.open_orders("alice") == []


def test_a_rising_hour_is_a_signal_once_it_is_over(binance, bot):
    binance.move_price("BTCUSDT", "60000")
    binance.move_price("BTCUSDT", "61000")
    bot.enter_if_rising()
    assert binance.fills("alice") == []
    binance.advance(hours=1)
    bot.enter_if_rising()
    assert [fill.side for fill in binance.fills("alice")] == [BUY]


def test_the_bot_survives_a_halt(binance, bot):
    binance.halt("BTCUSDT")
    bot.enter()
    assert binance.fills("alice") == []
    binance.resume("BTCUSDT")
    bot.enter()
    assert [fill.side for fill in binance.fills("alice")] == [BUY]


def test_a_lost_answer_does_not_buy_twice(binance, bot):
    binance.inject("lost-answer")
    bot.enter()
    assert [fill.quantity for fill in binance.fills("alice")] == [Decimal("0.5")]
    assert [order.side for order in binance.open_orders("alice")] == [SELL]
