"""Fees, and funds where they meet the other rules: auctions, pro rata, fill or kill, OCO legs.  USD is in cents."""

import pytest
from exchange_tools import BUY, SELL, instrument_batch, market, new, replace, reports, rules_batch, terms
from implementations import every_build
from money_tools import ACME, BUYER, FEES, OTHER, SELLER, USD, Venue

from matchengine.exchange.codec import CommandRecord
from matchengine.exchange.levels import PROFIT_TOTALS, RUNNING_FEES
from matchengine.exchange.money_codec import AssetNaming
from matchengine.exchange.types import (
    AttributeFlag,
    CommandType,
    ExecType,
    OrderFlag,
    OrdType,
    Peg,
    Phase,
    Reason,
    Rule,
    TimeInForce,
)


def offer(venue, *offers):
    """The seller gets shares, and offers each (quantity, price)."""
    venue.give(SELLER, ACME, sum(quantity for quantity, _ in offers))
    venue.send(*(new(number, SELL, *each, account=SELLER) for number, each in enumerate(offers, 1)))


def of_buyer(venue):
    """(kind, reason, traded, left) of the buyer's last reports, but for acceptances."""
    told = (each for each in venue.told if each.account == BUYER and each.exec_type != ExecType.NEW)
    return [(each.exec_type, each.reason, each.last_qty, each.leaves_qty) for each in told]


def fees(venue):
    return [each.settlement.fee for each in venue.told if each.settlement]


@pytest.mark.parametrize(("maker_rate", "paid"), [(-250, [50, -25]), (-900, [50, -50])])
def test_a_rebate_comes_out_of_the_takers_fee(venue, maker_rate, paid):
    venue.rules((Rule.MAKER_FEE, maker_rate), (Rule.POSITIONS, 1))
    venue.give(BUYER, USD, 2000_00)
    offer(venue, (100, 10_01))
    venue.send(new(1, BUY, 100, 10_01))
    assert fees(venue) == paid
    assert venue.has(FEES) == (sum(paid), 0)
    assert [venue.engine.position(account, 1).quote_fees for account in (BUYER, SELLER)] == paid


def test_an_auction_pays_no_rebate(venue):
    venue.rules((Rule.MAKER_FEE, -250), (Rule.PHASE, Phase.PRE_OPEN))
    venue.give(BUYER, USD, 2000_00)
    offer(venue, (100, 10_00))
    venue.send(new(1, BUY, 100, 10_00))
    venue.rules((Rule.PHASE, Phase.CONTINUOUS))
    assert fees(venue) == [0, 0]


def test_a_rate_has_to_fit_the_mode(venue):
    def reasons(*rules):
        return [report.reason for report in reports(venue.execute(rules_batch(*rules)))]

    assert reasons((Rule.TAKER_FEE, 501), (Rule.MAKER_FEE, 501), (Rule.TAKER_FEE, -1)) == 3 * [Reason.INVALID_RULE]
    assert not venue.name(AssetNaming(1, ACME, USD, FEES, is_fee_received=True))
    assert reasons((Rule.TAKER_FEE, 501)) == []
    assert reasons((Rule.MAKER_FEE, -1)) == [Reason.INVALID_RULE]


def test_a_market_buy_counts_at_each_price_of_an_auction_for_what_it_can_pay(venue):
    venue.rules((Rule.PHASE, Phase.OPENING_AUCTION))
    venue.give(BUYER, USD, 100_00)
    offer(venue, (8, 10_00), (50, 20_00))
    venue.send(market(1, BUY, 30))
    # It can pay for exactly the 8 from 11.11 to 12.49.
    assert (venue.has(BUYER), venue.engine.auction_result(1).price) == ((100_00, 0), 11_80)
    venue.restart()
    venue.rules((Rule.PHASE, Phase.CONTINUOUS))
    assert of_buyer(venue) == [
        (ExecType.RESTATED, Reason.INSUFFICIENT_FUNDS, 0, 8),
        (ExecType.TRADE, Reason.AUCTION, 8, 0),
    ]
    assert (venue.engine.last_price(1), venue.has(BUYER)) == (11_80, (5_58, 0))


def test_a_far_ask_does_not_cancel_a_market_buy_in_an_auction(venue):
    venue.rules((Rule.PHASE, Phase.OPENING_AUCTION))
    venue.give(BUYER, USD, 1100_00)
    offer(venue, (9, 100_00), (1, 5000_00))
    venue.send(market(1, BUY, 10))
    venue.rules((Rule.PHASE, Phase.CONTINUOUS))
    assert venue.has(BUYER, ACME) == (9, 0)


def test_only_lots_that_cannot_be_paid_at_a_higher_limit_give_way_to_it(venue):
    venue.rules((Rule.PHASE, Phase.OPENING_AUCTION))
    venue.give(BUYER, USD, 1000_50)
    venue.give(OTHER, USD, 1000_00)
    offer(venue, (1005, 1_00))
    venue.send(market(1, BUY, 1000), market(1, BUY, 5, account=OTHER), new(2, BUY, 5, 1_01, account=OTHER))
    venue.rules((Rule.PHASE, Phase.CONTINUOUS))
    assert [venue.has(BUYER, ACME), venue.has(OTHER, ACME)] == [(995, 0), (10, 0)]


def test_a_waiting_market_buy_cannot_be_amended_beyond_its_funds(venue):
    venue.rules((Rule.PHASE, Phase.OPENING_AUCTION))
    venue.give(BUYER, USD, 100_00)
    venue.send(market(1, BUY, 1))
    (refused,) = venue.send(replace(1, 1_000_000, 0, flags=OrderFlag.KEEP_PRICE))
    assert (refused.exec_type, refused.reason) == (ExecType.CANCEL_REJECTED, Reason.INSUFFICIENT_FUNDS)


def test_two_market_buys_in_an_auction_do_not_spend_the_same_money(venue):
    venue.rules((Rule.PHASE, Phase.OPENING_AUCTION))
    venue.give(BUYER, USD, 55_00)
    offer(venue, (50, 10_00))
    venue.send(market(1, BUY, 5), market(2, BUY, 5))
    venue.rules((Rule.PHASE, Phase.CONTINUOUS))
    assert of_buyer(venue) == [
        (ExecType.CANCELED, Reason.INSUFFICIENT_FUNDS, 0, 0),
        (ExecType.TRADE, Reason.AUCTION, 5, 0),
    ]


def test_a_market_buy_that_must_be_filled_does_not_run_out_of_money_halfway(venue):
    venue.give(BUYER, USD, 100_00)
    offer(venue, (5, 9_00), (20, 12_00))
    venue.send(market(1, BUY, 10, tif=TimeInForce.FOK))
    assert of_buyer(venue) == [(ExecType.CANCELED, Reason.FOK_UNFILLED, 0, 0)]
    venue.send(terms(least=5) + market(1, BUY, 10))
    assert of_buyer(venue) == [
        (ExecType.TRADE, 0, 5, 5),
        (ExecType.TRADE, 0, 4, 1),
        (ExecType.CANCELED, Reason.INSUFFICIENT_FUNDS, 0, 0),
    ]


def test_a_market_buy_that_must_be_filled_is_not_stopped_for_money_that_it_has(venue):
    venue.give(BUYER, USD, 1010_51)
    offer(venue, (9, 100_00), (1, 110_00))
    venue.send(market(1, BUY, 10, tif=TimeInForce.FOK))
    assert [venue.has(BUYER, ACME), venue.has(BUYER)] == [(10, 0), (0, 0)]


def test_a_buy_for_the_whole_balance_takes_its_fee_out_of_the_amount(venue):
    venue.give(BUYER, USD, 1000_00)
    offer(venue, (200, 10_00))
    venue.send(terms(flags=AttributeFlag.BY_AMOUNT) + market(1, BUY, 1000_00))
    assert [venue.has(BUYER, ACME), venue.has(BUYER)] == [(99, 0), (9_50, 0)]


def test_an_iceberg_does_not_multiply_a_fee_in_the_received_asset(venue):
    assert not venue.name(AssetNaming(1, ACME, USD, FEES, is_fee_received=True))
    venue.rules((Rule.TAKER_FEE, 6000))
    venue.give(BUYER, USD, 12_000_00)
    venue.give(SELLER, ACME, 100)
    venue.send(terms(display=1) + new(1, SELL, 100, 120_00, account=SELLER), new(1, BUY, 100, 120_00))
    assert [venue.has(BUYER, ACME), venue.has(FEES, ACME)] == [(99, 0), (1, 0)]


@every_build
def test_a_position_sums_all_its_fees_in_the_base_asset_or_none(build):
    venue = Venue(build, level=PROFIT_TOTALS - 1)
    assert not venue.name(AssetNaming(1, ACME, USD, FEES, is_fee_received=True))
    venue.rules((Rule.TAKER_FEE, 1000), (Rule.POSITIONS, 1))
    for account in BUYER, OTHER:
        venue.give(account, USD, 100_00)
    offer(venue, (9000, 1))
    venue.send(new(1, BUY, 1000, 1, account=OTHER))
    venue.engine.raise_level(PROFIT_TOTALS)
    venue.send(new(2, BUY, 1000, 1, account=OTHER), new(1, BUY, 2000, 1), new(2, BUY, 3000, 1))
    venue.bust(3)
    venue.restart()
    positions = [venue.engine.position(account, 1) for account in (OTHER, BUYER)]
    assert [(each.has_base_fees, each.base_fees) for each in positions] == [(False, 0), (True, 3)]


def test_without_assets_fees_are_exact_and_a_bust_takes_them_back(venue):
    venue.execute(instrument_batch(b"BOLT"))
    venue.rules((Rule.POSITIONS, 1), (Rule.TAKER_FEE, 200), instrument=2)
    venue.send(new(1, SELL, 2, 1000, account=SELLER, instrument=2))
    venue.send(*(new(number, BUY, 1, 1000, instrument=2) for number in (1, 2)))
    assert [each.exact_fee for each in venue.fills(1)] == [200_000, 0]
    venue.restart()
    assert venue.engine.position(BUYER, 2).exact_fees == 400_000
    assert not venue.bust(1).reason
    assert venue.engine.position(BUYER, 2).exact_fees == 200_000


@every_build
def test_an_order_from_before_the_running_fees_keeps_its_hold_until_it_trades(build):
    venue = Venue(build, level=RUNNING_FEES - 1)
    venue.give(BUYER, USD, 100_10)
    venue.send(new(1, BUY, 10, 10_00))
    venue.engine.raise_level(RUNNING_FEES)
    venue.restart()
    assert venue.has(BUYER) == (0, 100_10)
    offer(venue, (2, 10_00))
    assert venue.has(BUYER) == (5, 80_04)


def test_pro_rata_shares_what_a_market_buy_can_pay(venue):
    venue.rules((Rule.PRO_RATA, 1))
    venue.give(BUYER, USD, 50_00)
    offer(venue, (1, 1_00), (30, 6_00), (10, 6_00))
    venue.send(market(1, BUY, 40))
    assert [traded for _, _, traded, _ in of_buyer(venue)] == [1, 6, 2, 0]
    assert of_buyer(venue)[-1][1] == Reason.INSUFFICIENT_FUNDS


def test_a_floating_buy_needs_a_limit(venue):
    venue.give(BUYER, USD, 100_00)
    floating = terms(peg=Peg.FLOATING_PRIMARY)
    venue.send(floating + new(1, BUY, 5, 0), floating + new(2, BUY, 5, 10_00))
    assert of_buyer(venue) == [(ExecType.REJECTED, Reason.PRICE_ZERO, 0, 0)]
    assert venue.has(BUYER) == (49_97, 50_03)


def test_in_a_mass_cancel_oco_legs_hold_until_the_first_of_them_ends(venue):
    venue.give(OTHER, ACME, 12)
    stop = terms(stop=9_00, partner=2) + new(3, SELL, 10, 0, kind=OrdType.STOP, account=OTHER)
    venue.send(new(1, SELL, 2, 11_00, account=OTHER), new(2, SELL, 10, 12_00, account=OTHER), stop)
    told = venue.send(CommandRecord(CommandType.CANCEL_ALL, account=OTHER).pack())
    assert [(each.cl_ord_id, each.balance.locked) for each in told[:-1]] == [(1, 10), (2, 0), (3, 0)]
