"""Holds and settlement, in examples that were worked out by hand, and where other exchanges have gone wrong.

Amounts of USD are in cents, so ``10_01`` is 10.01.
"""

import pytest
from exchange_tools import BUY, IOC, SELL, cancel, instrument_batch, market, new, reduce, replace, terms
from implementations import every_build
from money_tools import ACME, BUYER, FEES, OTHER, SELLER, USD, Venue, deposit, post, reserve, transfer, void

from matchengine.exchange.codec import Attributes, shortfall
from matchengine.exchange.levels import LIMITED_AMOUNTS
from matchengine.exchange.money_codec import AssetNaming, MoneyOutcome, pack_asset
from matchengine.exchange.types import (
    MAX_AMOUNT_UNITS,
    AttributeFlag,
    ExecType,
    OrdType,
    Phase,
    Reason,
    Rule,
    TimeInForce,
)


def sell(venue, *offers):
    """The seller gets shares, and offers each (quantity, price)."""
    venue.give(SELLER, ACME, sum(quantity for quantity, _ in offers))
    return venue.send(*(new(len(venue.journal) + n, SELL, *offer, account=SELLER) for n, offer in enumerate(offers)))


def print_at(venue, price):
    """Others trade one share."""
    sell(venue, (1, price))
    venue.give(OTHER, USD, 2 * price)
    return venue.send(new(1, BUY, 1, price, account=OTHER))


def stop_buy(cl_ord_id, quantity, stop):
    return terms(stop=stop) + new(cl_ord_id, BUY, quantity, 0, kind=OrdType.STOP)


def costs(told):
    """(quantity, what it has cost with the fee) of the buyer's fills."""
    fills = [each for each in told if (each.account, each.exec_type) == (BUYER, ExecType.TRADE)]
    return [(each.last_qty, each.settlement.paid + each.settlement.fee) for each in fills]


@pytest.fixture
def partly_filled(venue):
    """With 2,000.00, a buy of 100 at 10.00 has met 40 at 9.90."""
    venue.give(BUYER, USD, 2000_00)
    sell(venue, (40, 9_90))
    venue.send(new(1, BUY, 100, 10_00))
    return venue


# --- worked examples -----------------------------------------------------------------------


def test_a_buy_holds_its_limit_and_the_highest_fee(venue):
    venue.give(BUYER, USD, 2000_00)
    (accepted,) = venue.send(new(1, BUY, 100, 10_00))
    assert venue.has(BUYER) == (accepted.balance.free, accepted.balance.locked) == (999_50, 1000_50)


def test_a_fill_pays_both_sides_and_frees_the_price_improvement(partly_filled):
    venue = partly_filled
    assert costs(venue.told) == [(40, 396_20)]
    assert [venue.has(each) for each in (BUYER, SELLER, FEES)] == [(1003_50, 600_30), (395_92, 0), (28, 0)]
    assert [venue.has(each, ACME) for each in (BUYER, SELLER)] == [(40, 0), (0, 0)]


def test_an_amendment_needs_the_difference(partly_filled):
    (refused,) = partly_filled.send(replace(1, 100, 30_00))
    assert shortfall(refused) == (1800_90, 1603_80)
    partly_filled.send(replace(1, 100, 9_50))
    assert partly_filled.has(BUYER) == (1033_52, 570_28)


def test_the_fee_of_an_order_is_rounded_once_however_it_is_split(venue):
    venue.give(BUYER, USD, 30_02)
    venue.send(new(1, BUY, 3, 10_00))
    assert costs(sell(venue, *[(1, 10_00)] * 3)) == [(1, 10_00), (1, 10_00), (1, 10_01)]
    assert venue.has(BUYER) == (1, 0)


def test_a_market_buy_takes_whole_lots_while_its_money_lasts(venue):
    venue.give(BUYER, USD, 100_00)
    sell(venue, (5, 9_00), (20, 12_00))
    told = venue.send(market(1, BUY, 10))
    assert costs(told) == [(5, 45_02), (4, 48_03)]
    assert (told[-1].exec_type, told[-1].reason) == (ExecType.CANCELED, Reason.INSUFFICIENT_FUNDS)
    assert venue.has(BUYER) == (6_95, 0)


def test_a_buy_by_amount_pays_its_fee_out_of_the_coins(venue):
    venue.execute(instrument_batch(b"BTC", price_decimals=2, quantity_decimals=5))
    btc, usdt = (venue.request(pack_asset(symbol, 8)).number for symbol in ("BTC", "USDT"))
    venue.name(AssetNaming(2, btc, usdt, FEES, is_fee_received=True))
    venue.rules((Rule.TAKER_FEE, 1000), instrument=2)
    venue.give(BUYER, usdt, 100 * 10**8)
    venue.give(SELLER, btc, 10**8)
    venue.send(new(1, SELL, 10**5, 30_000_00, account=SELLER, instrument=2))
    venue.send(Attributes(flags=AttributeFlag.BY_AMOUNT).pack() + market(1, BUY, 100 * 10**7, instrument=2))
    assert [venue.has(BUYER, usdt), venue.has(BUYER, btc), venue.has(FEES, btc)] == [(10**7, 0), (332_667, 0), (333, 0)]


def limited_buy(amount, price):
    return terms(flags=AttributeFlag.BY_AMOUNT) + new(1, BUY, amount, price, tif=IOC)


def test_a_buy_by_amount_with_a_limit_can_spend_a_whole_balance(venue):
    """A hold for its 9 lots at the limit would be 108.06."""
    venue.give(BUYER, USD, 100_00)
    sell(venue, (5, 10_00), (20, 11_00))
    told = venue.send(limited_buy(100_00, 12_00))
    assert costs(told) == [(5, 50_03), (4, 44_02)]
    assert venue.has(BUYER) == (5_95, 0)


def test_a_buy_by_amount_with_a_limit_needs_funds_for_its_lots_at_the_best_ask(venue):
    venue.give(BUYER, USD, 99_99)
    sell(venue, (20, 10_00))
    (rejected,) = venue.send(limited_buy(100_00, 12_00))
    assert rejected.reason == Reason.INSUFFICIENT_FUNDS
    assert venue.has(BUYER) == (99_99, 0)


def test_a_buy_by_amount_with_a_limit_ends_with_its_money(venue):
    venue.give(BUYER, USD, 100_05)
    sell(venue, (1, 10_00), (20, 12_00))
    told = venue.send(limited_buy(109_00, 12_00))
    assert costs(told) == [(1, 10_01), (7, 84_04)]
    assert told[-1].reason == Reason.INSUFFICIENT_FUNDS
    assert venue.has(BUYER) == (6_00, 0)


def test_a_buy_by_amount_with_a_limit_has_the_risk_limits_of_a_limit_order(venue):
    venue.give(BUYER, USD, 100_00)
    sell(venue, (2, 10_00), (20, 11_00))
    venue.rules((Rule.COLLAR, 50), (Rule.MAX_AMOUNT, 55_00))
    assert venue.send(limited_buy(53_00, 11_01))[0].reason == Reason.AMOUNT_OUT_OF_LIMITS
    assert costs(venue.send(limited_buy(53_00, 11_00))) == [(2, 20_01), (3, 33_02)]


@every_build
def test_an_amount_has_no_limit_below_its_level(build):
    venue = Venue(build, level=LIMITED_AMOUNTS - 1)
    venue.give(BUYER, USD, 100_00)
    sell(venue, (20, 10_00))
    assert venue.send(limited_buy(50_00, 12_00))[0].reason == Reason.TERMS_NOT_ALLOWED


def test_a_stop_buy_holds_at_its_stop_price_and_buys_what_it_can_pay(venue):
    venue.give(BUYER, USD, 110_06)
    sell(venue, (20, 12_00))
    venue.send(stop_buy(1, 10, 11_00))
    assert venue.has(BUYER) == (0, 110_06)
    assert costs(print_at(venue, 11_00)) == [(9, 108_05)]
    assert venue.has(BUYER) == (2_01, 0)


def test_two_oco_legs_hold_the_larger_amount_until_one_trades(venue):
    venue.give(BUYER, USD, 110_06)
    venue.send(new(1, BUY, 10, 9_00), terms(stop=11_00, partner=1) + new(2, BUY, 10, 11_00, kind=OrdType.STOP_LIMIT))
    assert venue.has(BUYER) == (0, 110_06)
    sell(venue, (4, 9_00))
    assert venue.has(BUYER) == (110_06 - 36_01 - 54_02, 54_02)


@pytest.mark.parametrize("display", [0, 10])
def test_a_buy_in_an_auction_holds_its_hidden_part_too_and_is_a_maker(venue, display):
    print_at(venue, 10_20)
    venue.rules((Rule.PHASE, Phase.OPENING_AUCTION))
    venue.give(BUYER, USD, 1050_53)
    venue.send(terms(display=display) + new(1, BUY, 100, 10_50))
    assert venue.has(BUYER) == (0, 1050_53)
    sell(venue, (100, 10_20))
    venue.rules((Rule.PHASE, Phase.CONTINUOUS))
    assert [quantity for quantity, _ in costs(venue.told)] == ([10] * 10 if display else [100])
    assert venue.has(BUYER) == (1050_53 - 1020_20, 0)


def test_a_bust_needs_a_cover_if_the_seller_has_spent_the_money(partly_filled):
    venue = partly_filled
    venue.fund(transfer(SELLER, OTHER, USD, 95_92))
    assert venue.bust(1) == MoneyOutcome(Reason.INSUFFICIENT_FUNDS, 1, SELLER, USD, 395_92, 300_00)
    venue.give(OTHER, USD, 3_08)
    assert not venue.bust(1, cover=OTHER).reason
    assert [venue.has(each) for each in (SELLER, OTHER, FEES)] == [(3_08, 0), (0, 0), (0, 0)]
    assert [venue.has(BUYER), venue.has(BUYER, ACME)] == [(1003_50 + 396_20, 600_30), (0, 0)]


# --- mistakes that other exchanges have shipped ---------------------------------------------


def test_a_buy_needs_money_for_its_price_and_not_only_for_its_quantity(venue):
    venue.give(BUYER, USD, 100)
    (refused,) = venue.send(new(1, BUY, 100, 10_00))
    assert shortfall(refused) == (1000_50, 100)


def test_the_holds_in_several_instruments_add_up(venue):
    venue.execute(instrument_batch(b"BOLT"))
    venue.name(AssetNaming(2, venue.request(pack_asset("BOLT", 0)).number, USD, FEES))
    venue.give(BUYER, USD, 30_01)
    told = venue.send(new(1, BUY, 1, 10_00), new(2, BUY, 1, 20_00, instrument=2), new(3, BUY, 1, 1, instrument=2))
    assert [each.reason for each in told] == [0, 0, Reason.INSUFFICIENT_FUNDS]
    assert venue.has(BUYER) == (0, 30_01)


def test_a_sell_that_trades_as_it_comes_holds_only_the_shares_that_rest(venue):
    venue.give(BUYER, USD, 100_00)
    venue.send(new(1, BUY, 3, 10_00))
    sell(venue, (10, 9_00))
    assert [venue.has(SELLER, ACME), venue.has(SELLER)] == [(0, 7), (29_98, 0)]


def test_nothing_stays_locked_behind_orders_that_are_filled(partly_filled):
    sell(partly_filled, (60, 9_00))
    assert [locked for *_, locked, _ in partly_filled.engine.all_balances()] == [0] * 4


def test_a_withdrawal_that_fails_finds_its_whole_amount_locked(venue):
    venue.fund(deposit(BUYER, USD, 100_00), reserve(BUYER, USD, 60_00))
    sell(venue, (1, 10_00), (9, 20_00))
    assert costs(venue.send(market(1, BUY, 3))) == [(1, 10_01), (1, 20_01)]
    venue.fund(void(2))
    assert venue.has(BUYER) == (69_98, 0)


def test_the_last_release_of_an_order_follows_its_trades(venue):
    venue.give(BUYER, USD, 100_05)
    sell(venue, (2, 9_00), (3, 9_50))
    told = [each for each in venue.send(new(1, BUY, 10, 10_00, tif=IOC)) if each.account == BUYER]
    assert [(each.balance.free, each.balance.locked) for each in told] == [
        (0, 100_05),
        (2_00, 80_04),
        (3_50, 50_03),
        (53_53, 0),
    ]


def test_no_deposit_wraps_a_balance_around(venue):
    amounts = 2**63, 2**63, 2**127 - 1, MAX_AMOUNT_UNITS - 2**64
    reasons = venue.reasons(*(deposit(BUYER, USD, amount) for amount in amounts))
    assert reasons == [0, 0, Reason.TOTAL_OUT_OF_LIMITS, Reason.TOTAL_OUT_OF_LIMITS]
    assert venue.has(BUYER) == (2**64, 0)


def test_equal_balances_have_equal_snapshots_whatever_was_touched_before(venue):
    other = Venue(type(venue.engine))
    for each in (venue, other):
        each.fund(deposit(5, USD, 9), deposit(4, USD, 9), deposit(4, ACME, 9), reserve(5, USD, 9), post(4))
    # Its tables are filled in another order, and lose the balance that is 0.
    other.restart()
    for each in (venue, other):
        each.fund(deposit(3, ACME, 1), deposit(5, USD, 1))
    assert b"".join(venue.engine.snapshot()) == b"".join(other.engine.snapshot())


def test_a_cancel_that_is_sent_before_the_order_is_confirmed_frees_its_hold(venue):
    venue.give(BUYER, USD, 10_01)
    told = venue.send(new(1, BUY, 1, 10_00), cancel(1))
    assert [each.balance.locked for each in told] == [10_01, 0]


def test_buys_without_a_price_are_not_for_free(venue):
    sell(venue, (5, 10_00))
    told = venue.send(market(1, BUY, 5), stop_buy(2, 5, 11_00))
    assert [shortfall(each) for each in told] == [(50_03, 0), (55_03, 0)]


def test_a_price_far_beyond_the_hold_makes_no_money(venue):
    venue.give(BUYER, USD, 11_01)
    sell(venue, (1, 500_00))
    venue.send(stop_buy(1, 1, 11_00))
    assert costs(print_at(venue, 11_00)) == []
    assert venue.has(BUYER) == (11_01, 0)


def test_a_lower_price_behind_a_partial_fill_strands_nothing(partly_filled):
    partly_filled.send(replace(1, 100, 5_00))
    sell(partly_filled, (60, 5_00))
    assert partly_filled.has(BUYER) == (2000_00 - 396_20 - 300_06, 0)


def test_an_order_lives_on_if_its_replacement_has_no_funds(partly_filled):
    venue = partly_filled
    before = venue.engine.state_hash()
    (refused,) = venue.send(replace(1, 1000, 10_00, cl_ord_id=2))
    assert (refused.reason, venue.engine.state_hash()) == (Reason.INSUFFICIENT_FUNDS, before)
    assert costs(sell(venue, (1, 10_00))) == [(1, 10_00)]


def test_money_can_be_spent_again_directly_behind_a_cancel(venue):
    venue.give(BUYER, USD, 10_01)
    venue.send(new(1, BUY, 1, 10_00))
    told = venue.send(cancel(1), new(2, BUY, 1, 10_00))
    assert [each.exec_type for each in told] == [ExecType.CANCELED, ExecType.NEW]


@pytest.mark.parametrize("side", [BUY, SELL])
@pytest.mark.parametrize(("commands", "time"), [([cancel(1)], 0), ([reduce(1, 5)], 0), ([], 99)])
def test_every_end_of_an_order_frees_its_hold(venue, side, commands, time):
    venue.fund(deposit(BUYER, USD, 50_05), deposit(BUYER, ACME, 5))
    before = venue.engine.all_balances()
    venue.send(terms(end=99) + new(1, side, 5, 10_00, tif=TimeInForce.GTD))
    assert venue.engine.all_balances() != before
    venue.send(*commands, time=time)
    assert venue.engine.all_balances() == before
