"""A bust gives everything back, or changes nothing."""

from __future__ import annotations

import pytest
from exchange_tools import BUY, SELL, cancel, instrument_batch, new
from money_tools import ACME, BUYER, FEES, OTHER, SELLER, USD, transfer
from msgspec.structs import replace

from matchengine.exchange import busts
from matchengine.exchange.money_codec import AssetNaming, MoneyOutcome, pack_bust
from matchengine.exchange.queries import Position
from matchengine.exchange.types import ExecType, Listing, OrdStatus, Reason, Rule

NO_POSITION = Position(0, 0, 0, 0, 0, 0, 0, 0)


def trade(venue, wanted=40):
    """The buyer takes 40 at 9.90."""
    venue.give(BUYER, USD, 2000_00)
    venue.give(SELLER, ACME, 40)
    before = venue.engine.all_balances()
    venue.send(new(1, SELL, 40, 9_90, account=SELLER), new(1, BUY, wanted, 10_00))
    return before


@pytest.mark.parametrize(("maker_fee", "is_fee_received"), [(200, False), (-400, False), (200, True), (0, False)])
def test_a_bust_restores_balances_and_positions(venue, maker_fee, is_fee_received):
    venue.name(AssetNaming(1, ACME, USD, FEES, 500, is_fee_received))
    venue.rules((Rule.MAKER_FEE, maker_fee), (Rule.POSITIONS, 1))
    before = trade(venue)
    sequence = venue.engine.book_sequence(1)
    assert venue.bust(1) == MoneyOutcome(Reason.NONE, 1)
    assert venue.engine.all_balances() == before
    assert venue.engine.position(BUYER, 1) == venue.engine.position(SELLER, 1) == NO_POSITION
    assert (venue.engine.last_price(1), venue.engine.book_sequence(1)) == (9_90, sequence)


def test_both_parties_are_told_and_their_orders_stay(venue):
    trade(venue, wanted=100)
    venue.bust(1)
    told = [each for each in venue.told if each.exec_type == ExecType.TRADE_CANCEL]
    assert [(each.account, each.order_id, each.ord_status, each.leaves_qty, each.settlement.fee) for each in told] == [
        (SELLER, 1, OrdStatus.FILLED, 0, -8),
        (BUYER, 2, OrdStatus.PARTIALLY_FILLED, 60, -20),
    ]
    assert {(each.trade_id, each.last_px, each.last_qty) for each in told} == {(1, 9_90, 40)}
    assert [each.sequence for each in told] == [venue.engine.account_sequence(each.account) for each in told]
    assert venue.has(BUYER) == (1399_40, 600_60)


def test_a_trade_is_busted_once(venue, monkeypatch):
    trade(venue)
    venue.bust(1)
    venue.send(new(1, SELL, 40, 9_90, account=SELLER), new(1, BUY, 40, 10_00))
    venue.restart()
    assert venue.bust(1) == MoneyOutcome(Reason.ALREADY_BUSTED, 1)
    assert (venue.engine.is_busted(1), venue.engine.is_busted(2)) == (True, False)
    monkeypatch.setattr(busts, "MAX_BUSTS", 1)
    assert venue.bust(2).reason == Reason.TOO_MANY_BUSTS


def test_a_bust_takes_nothing_that_an_order_holds(venue):
    trade(venue)
    venue.send(new(2, SELL, 1, 20_00))
    before = venue.engine.state_hash()
    assert (
        venue.bust(1) == venue.bust(1, cover=BUYER) == MoneyOutcome(Reason.INSUFFICIENT_FUNDS, 1, BUYER, ACME, 40, 39)
    )
    assert venue.bust(1, cover=OTHER) == MoneyOutcome(Reason.INSUFFICIENT_FUNDS, 1, OTHER, ACME, 1, 0)
    assert venue.engine.state_hash() == before
    venue.send(cancel(2))
    assert not venue.bust(1).reason


def test_one_cover_pays_for_a_party_and_for_the_fee_account(venue):
    trade(venue)
    venue.fund(transfer(SELLER, 7, USD, 100), transfer(FEES, 7, USD, 28))
    venue.give(0, USD, 127)
    assert venue.bust(1, cover=0) == MoneyOutcome(Reason.INSUFFICIENT_FUNDS, 1, 0, USD, 20, 19)
    venue.give(0, USD, 1)
    assert not venue.bust(1, cover=0).reason
    assert venue.has(0) == venue.has(SELLER) == venue.has(FEES) == (0, 0)


def test_the_fee_account_may_be_a_party(venue):
    venue.name(AssetNaming(1, ACME, USD, SELLER, 500))
    before = trade(venue)
    assert not venue.bust(1).reason
    assert venue.engine.all_balances() == before


def test_an_account_that_has_traded_with_itself_gains_nothing_from_a_cover(venue):
    venue.give(BUYER, USD, 396_40)
    venue.give(BUYER, ACME, 40)
    venue.send(new(1, SELL, 40, 9_90), new(2, BUY, 40, 9_90))
    venue.fund(transfer(BUYER, OTHER, USD, 396_12), transfer(BUYER, OTHER, ACME, 40))
    assert not venue.bust(1, cover=OTHER).reason
    assert [venue.has(BUYER), venue.has(BUYER, ACME), venue.has(OTHER)] == [(28, 0), (0, 0), (396_12, 0)]


def test_the_greatest_amounts_can_be_busted(venue):
    most = 9 * 10**18
    venue.execute(instrument_batch(b"HUGE", price_decimals=2, tick=10**18))
    venue.name(AssetNaming(2, ACME, USD, FEES))
    venue.give(BUYER, USD, 11 * most * 10**18)
    venue.give(BUYER, ACME, 11)
    before = venue.engine.all_balances()
    venue.send(new(1, BUY, 11, most, instrument=2), new(2, SELL, 11, most, instrument=2))
    assert not venue.request(pack_bust(venue.fills(1)[::-1])).reason
    assert venue.engine.all_balances() == before


def test_a_trade_from_before_the_assets_moves_only_positions(venue):
    venue.execute(instrument_batch(b"BOLT"))
    venue.rules((Rule.POSITIONS, 1), (Rule.TAKER_FEE, 500), instrument=2)
    venue.send(new(1, SELL, 40, 9_90, account=SELLER, instrument=2), new(1, BUY, 40, 10_00, instrument=2))
    assert not venue.name(AssetNaming(2, ACME, USD, FEES, 500))
    assert not venue.bust(1).reason
    assert [(each.account, each.fee, each.position, each.balance) for each in venue.told] == [
        (BUYER, 20, 0, None),
        (SELLER, 0, 0, None),
    ]
    assert venue.engine.position(BUYER, 2) == NO_POSITION


def test_a_position_is_corrected_in_the_units_of_today(venue):
    venue.rules((Rule.POSITIONS, 1))
    trade(venue)
    venue.give(SELLER, ACME, 10)
    venue.send(new(1, SELL, 10, 9_90, account=SELLER), new(1, BUY, 5, 9_90), new(2, BUY, 5, 9_90))
    venue.execute(instrument_batch(b"ACME", lot=10, reserved=Listing.CHANGE))
    assert venue.bust(2).reason == Reason.UNITS_DO_NOT_FIT
    assert not venue.bust(1).reason
    assert venue.engine.position(BUYER, 2) == replace(NO_POSITION, bought=1, bought_amount=9_90, quote_fees=6)
    assert venue.has(BUYER, ACME) == (10, 0)


def test_reports_that_are_not_those_of_one_trade_are_refused(venue):
    trade(venue)
    buy, sell = venue.fills(1)
    settled = buy.settlement
    wrong = [
        {"side": SELL},
        {"last_qty": 41},
        {"account": 1234},
        {"order_id": 2**64 - 1},
        {"text_id": "x" * 37},
        {"settlement": None},
        {"balance": None},
        {"fee": 2**100, "position": 0},
        {"settlement": replace(settled, paid=settled.paid + 1)},
        {"settlement": replace(settled, received_asset=USD)},
        {"settlement": replace(settled, fee_asset=3)},
        {"settlement": replace(settled, fee=-(2**127))},
    ]
    wrong_in_both = [{"trade_id": 2}, {"trade_id": 0}, {"instrument": 2}, {"exec_type": ExecType.NEW}]
    for fills in (
        [],
        [buy],
        [buy, sell, sell],
        *([replace(buy, **change), sell] for change in wrong),
        *([replace(buy, **change), replace(sell, **change)] for change in wrong_in_both),
    ):
        assert venue.request(pack_bust(fills)).reason == Reason.INVALID_TRADE, fills
    assert not venue.bust(1).reason
