"""A redemption is refused with nothing changed, or ends the asset's markets and pays each holder once."""

from decimal import Decimal

import compared_histories
import pytest
from exchange_tools import BUY, SELL, instrument_batch, new, reports, rules_batch, terms
from futures_tools import listing as contract_listing
from implementations import needs_kernel
from money_tools import ACME, BUYER, FEES, OTHER, SELLER, USD, deposit, reserve, transfer, void
from msgspec.structs import replace
from random_money import RedeemingMarket

from matchengine.exchange import levels, redemptions
from matchengine.exchange.codec import unpack_listed
from matchengine.exchange.fee_audit import check_fees
from matchengine.exchange.full_reports import unpack_full_reports
from matchengine.exchange.grants import Grants
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.money_audit import ImbalanceError, MoneyAudit
from matchengine.exchange.money_codec import AssetNaming, RedemptionTerms, pack_asset, pack_payout, pack_redemption
from matchengine.exchange.movements import movements
from matchengine.exchange.types import ExecType, Listing, MovementKind, OrdType, Phase, Reason, Rule
from tiers import ci

PAYER = 50
EUR = 3


def redemption(price="1", asset=ACME, currency=USD, payer=PAYER, accounts=()):
    return pack_redemption(RedemptionTerms(asset, int(Decimal(price) * 10**18), currency, payer), accounts)


def finish(venue):
    """Do what a leader does."""
    while venue.engine.unfinished_redemptions():
        for payout in venue.engine.payouts():
            venue.request(payout)


def audit(venue, journal=None):
    """Audit the whole journal, and compare it with the balances."""
    money = MoneyAudit(venue.engine.instrument_assets)
    money.feed(venue.journal if journal is None else journal, venue.engine.level)
    money.compare(venue.engine.all_balances())


@pytest.fixture
def held(venue):
    """Three accounts own 10, 3 and 1 shares, and the payer has 100.00."""
    venue.request(pack_asset("EUR", 2))
    for account, units in (SELLER, 10), (BUYER, 3), (OTHER, 1):
        venue.give(account, ACME, units)
    venue.give(PAYER, USD, 100_00)
    return venue


def dollars(venue):
    return [venue.has(account)[0] for account in (SELLER, BUYER, OTHER, PAYER)]


def test_one_entry_ends_the_market_and_pays_a_few_holders_also_a_frozen_one(held):
    held.freeze(OTHER)
    held.give(BUYER, USD, 10_00)
    held.send(new(1, SELL, 4, 2_00, account=SELLER), new(1, BUY, 2, 1_00))
    assert not held.request(redemption("1.50", accounts=held.engine.holders(ACME))).reason
    assert [each.reason for each in held.told if each.exec_type == ExecType.CANCELED] == [Reason.ASSET_RETIRED] * 2
    rows = [row for report in held.told for row in movements(report)]
    assert {(row.kind, row.source, row.number) for row in rows} == {(MovementKind.REDEMPTION, "ACME", ACME)}
    assert dollars(held) == [15_00, 14_50, 1_50, 79_00]
    assert held.engine.is_delisted(1)
    assert held.engine.asset_totals() == {ACME: 0, USD: 110_00, EUR: 0}
    done = held.engine.redemption(ACME)
    assert (done.is_finished, done.holders, done.units, done.paid) == (True, 3, 14, 21_00)
    audit(held)


@pytest.mark.parametrize(
    ("price", "expected"),
    [("0", [0, 0, 0, 100_00]), ("0.339", [3_39, 1_01, 33, 95_27]), ("0.000000000000000001", [0, 0, 0, 100_00])],
)
def test_each_payment_is_rounded_down_and_the_payer_keeps_the_rest(held, price, expected):
    held.request(redemption(price))
    finish(held)
    assert dollars(held) == expected
    assert held.engine.holders(ACME) == []
    audit(held)


def test_the_payer_needs_no_money_for_its_own_units(held):
    held.give(PAYER, ACME, 1000)
    held.send(new(1, SELL, 600, 2_00, account=PAYER))
    assert not held.request(redemption("7")).reason
    finish(held)
    assert (dollars(held), held.has(PAYER, ACME)) == ([70_00, 21_00, 7_00, 2_00], (0, 0))
    audit(held)


def test_a_lapse_needs_no_payer_that_could_pay(held):
    held.freeze(77)
    assert not held.request(redemption("0", payer=77)).reason
    finish(held)
    assert held.engine.asset_totals()[ACME] == 0


def test_an_account_is_paid_once_however_often_it_is_named_and_across_restarts(held):
    held.request(redemption(accounts=[SELLER, SELLER, 12345]))
    assert dollars(held) == [10_00, 0, 0, 86_00]
    for accounts in [SELLER], [BUYER, SELLER], [BUYER, OTHER, PAYER], [OTHER]:
        held.restart()
        held.request(pack_payout(ACME, accounts))
    assert dollars(held) == [10_00, 3_00, 1_00, 86_00]
    assert held.engine.redemption(ACME).is_finished


@pytest.mark.parametrize("is_finished", [False, True])
def test_a_repetition_moves_nothing_and_other_terms_are_refused(held, is_finished):
    assert not held.request(redemption()).is_repeat
    if is_finished:
        finish(held)
    before = held.engine.state_hash()
    again = held.request(redemption())
    assert (again.reason, again.is_repeat) == (Reason.NONE, True)
    for other in redemption("2"), redemption(currency=EUR), redemption(payer=OTHER):
        assert held.request(other).reason == Reason.OTHER_TERMS
    assert held.engine.state_hash() == before


@pytest.mark.parametrize(
    ("prepare", "packed", "reason"),
    [
        (None, redemption("7.15"), Reason.INSUFFICIENT_FUNDS),
        (None, redemption("9" * 20), Reason.INSUFFICIENT_FUNDS),
        (lambda venue: venue.send(new(1, BUY, 90, 1_00, account=PAYER)), redemption(), Reason.INSUFFICIENT_FUNDS),
        (lambda venue: venue.freeze(PAYER), redemption(), Reason.ACCOUNT_FROZEN),
        (lambda venue: venue.fund(reserve(OTHER, ACME, 1)), redemption(), Reason.WITHDRAWALS_ARE_OPEN),
        (None, redemption("0", asset=USD, currency=EUR), Reason.ASSET_IN_USE),
        (
            lambda venue: venue.execute(contract_listing("A-PERP", "1", "1", asset=EUR)),
            redemption(asset=EUR),
            Reason.ASSET_IN_USE,
        ),
        (lambda venue: venue.request(redemption(asset=EUR)), redemption("0", currency=EUR), Reason.ASSET_RETIRED),
        (None, redemption(currency=ACME), Reason.INVALID_ASSET),
        (None, redemption(asset=9), Reason.UNKNOWN_ASSET),
        (None, redemption(currency=9), Reason.UNKNOWN_ASSET),
        (None, pack_payout(ACME, [SELLER]), Reason.UNKNOWN_ASSET),
    ],
    ids=lambda value: value.name if isinstance(value, Reason) else "",
)
def test_a_refusal_changes_nothing(held, prepare, packed, reason):
    held.send(new(1, SELL, 1, 2_00, account=SELLER))
    if prepare:
        prepare(held)
    held.restart()
    before = held.engine.state_hash()
    assert held.request(packed).reason == reason
    assert (held.engine.state_hash(), [each.exec_type for each in held.told]) == (before, [ExecType.REJECTED])


def test_a_withdrawal_that_has_ended_is_no_obstacle(held):
    held.fund(reserve(OTHER, ACME, 1))
    held.fund(void(1))
    assert not held.request(redemption()).reason


def test_the_currency_of_an_unfinished_redemption_cannot_be_redeemed(held):
    held.request(redemption())
    of_dollars = redemption("0", asset=USD, currency=EUR)
    assert held.request(of_dollars).reason == Reason.ASSET_IN_USE
    finish(held)
    assert not held.request(of_dollars).reason


@pytest.mark.parametrize("is_finished", [False, True])
def test_nothing_else_can_move_or_list_a_retired_asset(held, is_finished):
    held.give(BUYER, USD, 10_00)
    held.send(new(1, SELL, 1, 2_00, account=SELLER), new(1, BUY, 1, 2_00))
    held.execute(instrument_batch(b"NEXT"))
    held.request(redemption())
    if is_finished:
        finish(held)
    moves = deposit(BUYER, ACME, 1, 1), transfer(BUYER, OTHER, ACME, 1, 2), reserve(BUYER, ACME, 1, 3)
    assert held.reasons(*moves, deposit(BUYER, USD, 1, 4)) == [*3 * [Reason.ASSET_RETIRED], Reason.NONE]
    assert held.bust(1).reason == Reason.ASSET_RETIRED
    assert held.name(AssetNaming(2, ACME, USD, FEES, 0)) == Reason.ASSET_RETIRED
    assert held.name(AssetNaming(2, EUR, ACME, FEES, 0)) == Reason.ASSET_RETIRED
    assert unpack_listed(held.execute(contract_listing("A-PERP", "1", "1", asset=ACME))) == (0, Reason.ASSET_RETIRED)


def test_deep_books_are_halted_at_once_and_cancelled_over_several_entries(held, monkeypatch):
    monkeypatch.setattr(redemptions, "ORDERS_PER_ENTRY", 3)
    held.execute(instrument_batch(b"EURO"))
    held.name(AssetNaming(2, ACME, EUR, FEES, 0))
    held.send(*(new(name, SELL, 1, 2_00, account=SELLER, instrument=1 + name % 2) for name in range(1, 9)))
    held.send(new(1, SELL, 3, 3_00), terms(stop=1_00, partner=1) + new(2, SELL, 3, 0, kind=OrdType.STOP))
    held.request(redemption(accounts=[OTHER]))
    assert [held.engine.rule(number, Rule.PHASE) for number in (1, 2)] == [Phase.HALTED] * 2
    resumed = reports(held.execute(rules_batch((Rule.PHASE, Phase.CONTINUOUS))))
    assert [each.reason for each in resumed] == [Reason.ASSET_RETIRED]
    counts = []
    while not held.engine.is_delisted(2):
        counts.append(held.engine.totals()[0])
        assert dollars(held) == [0, 0, 0, 86_00]
        held.restart()
        (payout,) = held.engine.payouts()
        held.request(payout)
    assert counts == [7, 4, 1]
    finish(held)
    assert dollars(held) == [10_00, 3_00, 1_00, 86_00]
    audit(held)


def test_an_auction_that_is_due_trades_first_and_one_that_is_not_never_trades(held):
    held.give(BUYER, USD, 20_00)
    held.rules((Rule.AUCTION_TIME, 10), (Rule.PHASE, Phase.VOLATILITY_AUCTION))
    held.send(new(1, SELL, 2, 9_00, account=SELLER), new(1, BUY, 2, 9_00))
    early = type(held.engine)(is_recorded=True)
    early.restore(held.engine.snapshot())
    early.execute(redemption(), 5)
    assert ExecType.TRADE not in [each.exec_type for each in unpack_full_reports(b"".join(early.take_full_reports()))]
    held.rules((Rule.MAKER_FEE, 500))
    held.execute(redemption(), 20)
    assert [each.exec_type for each in held.told].count(ExecType.TRADE) == 2
    check_fees(redemption(), held.told, held.engine.fee_rates)
    finish(held)
    audit(held)


def test_a_redemption_is_not_for_traders_nor_for_lower_levels():
    older = MatchingEngine(level=levels.REDEMPTIONS - 1)
    for packed in redemption(), pack_payout(ACME, []):
        assert Grants().screened(packed, "trader ann", levels.REDEMPTIONS) == b""
        assert [report.reason for report in reports(older.execute(packed, 0))] == [Reason.MALFORMED_BATCH]


@pytest.mark.parametrize("packed", [redemption()[:-1], redemption() + b"\1", redemption()[:-16] + b"\xff" * 16])
def test_a_malformed_redemption_is_rejected(held, packed):
    assert [report.reason for report in reports(held.execute(packed))] == [Reason.MALFORMED_BATCH]


def test_a_snapshot_whose_pot_is_too_small_is_refused(held):
    held.request(redemption())
    price = (10**18).to_bytes(16, "little")
    damaged = b"".join(held.engine.snapshot()).replace(price, (2 * 10**18).to_bytes(16, "little"))
    with pytest.raises(ValueError, match="of asset 1 do not fit"):
        type(held.engine)().restore([damaged])


# --- the audit -----------------------------------------------------------------------------


def test_an_audit_can_begin_in_the_middle(held):
    held.request(redemption("0.339", accounts=[BUYER]))
    money = MoneyAudit(held.engine.instrument_assets)
    money.begin_with(held.engine.all_balances(), [], held.engine.level, held.engine.unfinished_redemptions())
    for account in OTHER, SELLER:
        assert money.totals[USD] + money.redemptions.in_pots(USD) == 100_00
        held.request(pack_payout(ACME, [account]))
        money.feed(held.told, held.engine.level)
    money.compare(held.engine.all_balances())
    assert (money.totals[USD], money.totals[ACME]) == (100_00, 0)


def paying(journal, account, change):
    """The journal with another last payment to an account, and the balance that goes with it."""
    place = max(at for at, each in enumerate(journal) if (each.account, each.balance.asset) == (account, USD))
    report = journal[place]
    movement = replace(report.movement, amount=report.movement.amount + change)
    balance = replace(report.balance, free=report.balance.free + change)
    return [*journal[:place], replace(report, movement=movement, balance=balance), *journal[place + 1 :]]


@pytest.mark.parametrize(
    ("account", "change", "text"),
    [(BUYER, -2, "account 1 was paid 99 for 3 units"), (BUYER, 400, "cannot pay"), (SELLER, -1, "is left in its pot")],
)
def test_the_audit_finds_a_wrong_payment(held, account, change, text):
    held.request(redemption("0.339", accounts=[BUYER, OTHER, SELLER]))
    with pytest.raises(ImbalanceError, match=text):
        audit(held, paying(held.journal, account, change))


# --- both books ----------------------------------------------------------------------------


@needs_kernel
@pytest.mark.parametrize("seeds", ci([range(11, 330, 11), range(12, 330, 11)]), ids=str)
def test_the_kernel_and_the_reference_book_redeem_alike(seeds, monkeypatch):
    monkeypatch.setattr(compared_histories, "MoneyMarket", RedeemingMarket)
    reasons = set()
    for seed in seeds:
        monkeypatch.setattr(redemptions, "ORDERS_PER_ENTRY", 1 + seed % 3)
        for told in compared_histories.compare(seed):
            reasons |= {each.reason for each in unpack_full_reports(told.get("full reports", b""))}
    assert Reason.ASSET_RETIRED in reasons


def test_a_market_leaves_the_list_when_its_redemption_has_finished_also_after_a_restart(held):
    def unredeemed():
        found = held.engine.unredeemed_instruments()
        held.restart()
        assert held.engine.unredeemed_instruments() == found
        return [each.number for each in found]

    held.execute(instrument_batch(b"PLAIN"))
    held.execute(instrument_batch(b"PLAIN", reserved=Listing.DELIST))
    held.request(redemption())
    assert unredeemed() == [1, 2]
    finish(held)
    assert unredeemed() == [2]
