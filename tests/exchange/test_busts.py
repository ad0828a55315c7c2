"""A bust gives everything back, or changes nothing."""

import pytest
from exchange_tools import BUY, SELL, cancel, instrument_batch, market, new, terms
from implementations import every_build
from money_tools import ACME, BUYER, FEES, OTHER, SELLER, USD, Venue, deposit, reserve, transfer, void
from msgspec.structs import replace

from matchengine.exchange import busts
from matchengine.exchange.levels import FAIR_BUSTS
from matchengine.exchange.money_codec import AssetNaming, MoneyOutcome, pack_asset, pack_bust
from matchengine.exchange.queries import Position
from matchengine.exchange.types import ExecType, Listing, OrdStatus, Peg, Phase, Reason, Rule, TimeInForce

NO_POSITION = Position(0, 0, 0, 0, 0, 0, 0, 0, has_base_fees=True)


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
    assert venue.has(BUYER) == (1399_70, 600_30)


def test_a_trade_is_busted_once(venue, monkeypatch):
    trade(venue)
    venue.bust(1)
    venue.send(new(1, SELL, 40, 9_90, account=SELLER), new(1, BUY, 40, 10_00))
    venue.restart()
    assert venue.bust(1) == MoneyOutcome(Reason.ALREADY_BUSTED, 1)
    assert (venue.engine.is_busted(1), venue.engine.is_busted(2)) == (True, False)
    monkeypatch.setattr(busts, "MAX_BUSTS", 1)
    assert venue.bust(2).reason == Reason.TOO_MANY_BUSTS


def states(venue):
    """What the reports of the last bust say about the orders, by account."""
    told = (each for each in venue.told if each.exec_type == ExecType.TRADE_CANCEL)
    return {each.account: (each.ord_status, each.order_qty, each.cum_qty, each.leaves_qty) for each in told}


@pytest.mark.parametrize(
    ("ending", "state"),
    [
        (new(2, SELL, 60, 10_00, account=SELLER), (OrdStatus.FILLED, 100, 100, 0)),
        (new(2, SELL, 5, 10_00, account=SELLER) + cancel(1), (OrdStatus.CANCELED, 100, 45, 0)),
    ],
    ids=["filled", "cancelled"],
)
def test_the_report_says_how_an_order_has_ended(venue, ending, state):
    trade(venue, wanted=100)
    venue.give(SELLER, ACME, 60)
    outdated = venue.bust_command(1)
    venue.send(ending)
    before = venue.engine.state_hash()
    assert venue.request(outdated) == MoneyOutcome(Reason.ORDER_HAS_ENDED, 1)
    assert venue.engine.state_hash() == before
    assert not venue.bust(1).reason
    assert states(venue) == {BUYER: state, SELLER: (OrdStatus.FILLED, 40, 40, 0)}


def test_an_order_that_expires_just_before_the_bust_is_reported_as_expired(venue):
    venue.give(BUYER, USD, 2000_00)
    venue.give(SELLER, ACME, 40)
    venue.send(terms(end=50) + new(1, BUY, 100, 10_00, tif=TimeInForce.GTD))
    venue.send(new(1, SELL, 40, 9_90, account=SELLER))
    venue.execute(venue.bust_command(1), time=50)
    assert states(venue)[BUYER] == (OrdStatus.EXPIRED, 100, 40, 0)
    assert venue.has(BUYER) == (2000_00, 0)


def test_the_newest_orders_that_hold_what_is_needed_are_cancelled(venue):
    trade(venue)
    venue.give(BUYER, ACME, 10)
    venue.send(*(new(name, SELL, lots, 99_00) for name, lots in ((2, 10), (3, 30), (4, 5))), new(5, BUY, 1, 1_00))
    assert not venue.bust(1).reason
    assert [(each.exec_type, each.cl_ord_id) for each in venue.told[:2]] == [(ExecType.CANCELED, n) for n in (4, 3)]
    assert [each.cl_ord_id for each in venue.engine.open_orders(BUYER)] == [2, 5]
    assert (venue.has(BUYER, ACME), venue.has(SELLER, ACME)) == ((0, 10), (40, 0))


def test_money_that_is_held_in_another_instrument_is_taken_back(venue):
    trade(venue)
    venue.execute(instrument_batch(b"BOLT"))
    venue.name(AssetNaming(2, venue.request(pack_asset("BOLT", 0)).number, USD, FEES))
    venue.send(new(2, BUY, 1, 395_92, account=SELLER, instrument=2))
    assert venue.has(SELLER) == (0, 395_92)
    assert not venue.bust(1, cover=OTHER).reason
    assert (venue.has(SELLER), venue.has(BUYER)) == ((0, 0), (2000_00, 0))


def test_a_trade_that_a_cancellation_causes_is_taken_into_account(venue):
    trade(venue)
    venue.fund(deposit(OTHER, ACME, 1), deposit(7, USD, 20_00))
    venue.send(new(2, BUY, 39, 10_00, account=SELLER), new(1, BUY, 1, 1_00, account=7))
    venue.send(new(1, SELL, 1, 30_00, account=OTHER))
    # These two meet when the midpoint falls, because the seller's bid is cancelled.
    midpoint = terms(peg=Peg.FLOATING_MIDPOINT)
    venue.send(midpoint + new(2, SELL, 1, 15_00), midpoint + new(2, BUY, 1, 16_00, account=7))
    assert venue.bust(1) == MoneyOutcome(Reason.INSUFFICIENT_FUNDS, 1, BUYER, ACME, 40, 39)
    assert venue.has(7, ACME) == (1, 0)


def test_a_refused_bust_cancels_nothing_and_voids_no_withdrawal(venue):
    trade(venue)
    venue.send(new(2, SELL, 30, 20_00))
    venue.fund(reserve(BUYER, ACME, 1))
    before = venue.engine.state_hash()
    short = MoneyOutcome(Reason.INSUFFICIENT_FUNDS, 1, BUYER, ACME, 40, 39)
    assert venue.bust(1) == venue.bust(1, cover=BUYER) == short
    assert venue.bust(1, cover=OTHER) == MoneyOutcome(Reason.INSUFFICIENT_FUNDS, 1, OTHER, ACME, 1, 0)
    assert venue.engine.state_hash() == before
    venue.fund(void(1))
    assert not venue.bust(1).reason


@pytest.mark.parametrize("lots", [1, 25, 40])
@pytest.mark.parametrize("way_out", [reserve, lambda account, *funds: transfer(account, 7, *funds)])
def test_the_cover_gets_the_price_of_the_lots_that_the_buyer_keeps(venue, way_out, lots):
    trade(venue)
    venue.fund(way_out(BUYER, ACME, lots))
    venue.give(OTHER, ACME, 40)
    assert not venue.bust(1, cover=OTHER).reason
    assert (venue.has(OTHER, ACME), venue.has(OTHER)) == ((40 - lots, 0), (lots * 9_90, 0))
    assert (venue.has(BUYER), venue.has(SELLER, ACME)) == ((2000_00 - lots * 9_90, 0), (40, 0))


def test_the_cover_buys_whole_lots_from_a_seller_and_pays_for_the_fee_account(venue):
    trade(venue)
    venue.fund(transfer(SELLER, 7, USD, 1_00), transfer(FEES, 7, USD, 28))
    venue.give(0, USD, 10_17)
    assert venue.bust(1, cover=0) == MoneyOutcome(Reason.INSUFFICIENT_FUNDS, 1, 0, USD, 20, 19)
    venue.give(0, USD, 1)
    assert not venue.bust(1, cover=0).reason
    assert venue.has(0) == venue.has(FEES) == (0, 0)
    assert (venue.has(0, ACME), venue.has(SELLER, ACME), venue.has(SELLER)) == ((1, 0), (39, 0), (8_90, 0))


@pytest.mark.parametrize(("spent", "lots", "paid"), [(16, 1, 9_90), (396_16, 40, 396_16)])
def test_the_cover_buys_whole_lots_for_a_rebate_and_pays_what_the_last_lot_leaves(venue, spent, lots, paid):
    venue.rules((Rule.MAKER_FEE, -400))
    trade(venue)
    assert venue.has(SELLER) == (396_16, 0)
    venue.fund(transfer(SELLER, 7, USD, spent))
    venue.give(OTHER, USD, 1000_00)
    assert not venue.bust(1, cover=OTHER).reason
    assert (venue.has(OTHER, ACME), venue.has(OTHER)) == ((lots, 0), (1000_00 - paid, 0))


@every_build
def test_below_its_level_a_bust_takes_only_what_is_free_and_a_cover_gets_nothing(build):
    venue = Venue(build, level=FAIR_BUSTS - 1)
    trade(venue)
    venue.send(new(2, SELL, 1, 20_00))
    assert venue.bust(1) == MoneyOutcome(Reason.INSUFFICIENT_FUNDS, 1, BUYER, ACME, 40, 39)
    assert venue.request(pack_bust(venue.fills(1), None, venue.fills(1))).reason == Reason.INVALID_TRADE
    venue.give(OTHER, ACME, 1)
    assert not venue.bust(1, cover=OTHER).reason
    assert (venue.has(OTHER), venue.has(BUYER), venue.has(BUYER, ACME)) == ((0, 0), (2000_00, 0), (0, 1))


def test_fees_come_from_the_present_fee_account_after_a_change_of_tick(venue):
    trade(venue)
    venue.execute(instrument_batch(b"ACME", tick=5, reserved=Listing.CHANGE))
    assert not venue.name(AssetNaming(2, ACME, USD, 7, 500))
    venue.fund(transfer(FEES, 7, USD, 28))
    assert not venue.bust(1).reason
    assert (venue.has(7), venue.has(BUYER)) == ((0, 0), (2000_00, 0))


def test_a_symbol_that_is_listed_again_with_other_assets_pays_no_old_fees(venue):
    before = trade(venue)
    venue.execute(instrument_batch(b"ACME", reserved=Listing.DELIST))
    venue.execute(instrument_batch(b"ACME"))
    assert not venue.name(AssetNaming(2, ACME, venue.request(pack_asset("EUR", 2)).number, 7))
    assert not venue.bust(1).reason
    assert venue.engine.all_balances() == before


def test_a_seller_that_has_no_shares_left_can_cover_the_buyer(venue):
    venue.fund(deposit(BUYER, USD, 200_00), deposit(SELLER, ACME, 10), deposit(SELLER, USD, 1_00))
    venue.send(new(1, SELL, 10, 10_00, account=SELLER), new(1, BUY, 10, 10_00))
    venue.fund(transfer(BUYER, OTHER, ACME, 3))
    assert not venue.bust(1, cover=SELLER).reason
    assert [venue.has(SELLER, ACME), venue.has(SELLER), venue.has(BUYER)] == [(7, 0), (31_00, 0), (170_00, 0)]


def test_an_order_that_holds_nothing_is_not_cancelled(venue):
    venue.fund(deposit(BUYER, USD, 200_00), deposit(SELLER, ACME, 10), deposit(SELLER, USD, 50_00))
    venue.send(new(1, SELL, 10, 10_00, account=SELLER), new(1, BUY, 10, 10_00), new(2, BUY, 10, 9_00, account=SELLER))
    venue.rules((Rule.PHASE, Phase.CLOSING_AUCTION))
    venue.send(market(3, BUY, 2, account=SELLER))
    assert not venue.bust(1).reason
    assert [order.cl_ord_id for order in venue.engine.open_orders(SELLER)] == [3]


def test_a_frozen_party_gives_back_but_a_frozen_account_covers_nothing(venue):
    before = trade(venue)
    for account in BUYER, SELLER, OTHER:
        venue.freeze(account)
    assert venue.bust(1, cover=OTHER) == MoneyOutcome(Reason.ACCOUNT_FROZEN, account=OTHER)
    assert not venue.bust(1).reason
    assert venue.engine.all_balances() == before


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
    assert venue.engine.position(BUYER, 2) == replace(NO_POSITION, bought=1, bought_amount=9_90, quote_fees=4)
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
        [buy, sell, replace(sell, order_id=9)],
        [buy, sell, replace(sell, ord_status=0)],
        *([replace(buy, **change), sell] for change in wrong),
        *([replace(buy, **change), replace(sell, **change)] for change in wrong_in_both),
    ):
        assert venue.request(pack_bust(fills)).reason == Reason.INVALID_TRADE, fills
    assert not venue.bust(1).reason
