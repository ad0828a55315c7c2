"""Fees, and funds where they meet the other rules: auctions, pro rata, fill or kill, OCO legs.  USD is in cents."""

from __future__ import annotations

import pytest
from exchange_tools import BUY, SELL, market, new, reports, rules_batch, terms
from money_tools import ACME, BUYER, FEES, OTHER, SELLER, USD

from matchengine.exchange.codec import CommandRecord
from matchengine.exchange.money_codec import AssetNaming
from matchengine.exchange.types import CommandType, ExecType, OrdType, Peg, Phase, Reason, Rule, TimeInForce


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


@pytest.mark.parametrize(("maker_rate", "paid"), [(-250, [51, -25]), (-900, [51, -51])])
def test_a_rebate_is_rounded_down_and_comes_out_of_the_takers_fee(venue, maker_rate, paid):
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


def test_a_market_buy_in_an_auction_is_cut_to_its_funds_and_the_price_is_found_again(venue):
    venue.rules((Rule.PHASE, Phase.OPENING_AUCTION))
    venue.give(BUYER, USD, 100_00)
    offer(venue, (8, 10_00), (50, 20_00))
    venue.send(market(1, BUY, 30))
    assert (venue.has(BUYER), venue.engine.auction_result(1).price) == ((100_00, 0), 20_00)
    venue.restart()
    venue.rules((Rule.PHASE, Phase.CONTINUOUS))
    assert of_buyer(venue) == [
        (ExecType.RESTATED, Reason.INSUFFICIENT_FUNDS, 0, 4),
        (ExecType.TRADE, Reason.AUCTION, 4, 0),
    ]
    assert (venue.engine.last_price(1), venue.has(BUYER)) == (10_00, (59_99, 0))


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
    assert of_buyer(venue) == [(ExecType.TRADE, 0, 5, 5), (ExecType.CANCELED, Reason.INSUFFICIENT_FUNDS, 0, 0)]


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
    assert venue.has(BUYER) == (49_95, 50_05)


def test_in_a_mass_cancel_oco_legs_hold_until_the_first_of_them_ends(venue):
    venue.give(OTHER, ACME, 12)
    stop = terms(stop=9_00, partner=2) + new(3, SELL, 10, 0, kind=OrdType.STOP, account=OTHER)
    venue.send(new(1, SELL, 2, 11_00, account=OTHER), new(2, SELL, 10, 12_00, account=OTHER), stop)
    told = venue.send(CommandRecord(CommandType.CANCEL_ALL, account=OTHER).pack())
    assert [(each.cl_ord_id, each.balance.locked) for each in told[:-1]] == [(1, 10), (2, 0), (3, 0)]
