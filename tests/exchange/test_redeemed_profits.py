"""A redemption folds the positions in its markets into sums, and leaves little behind."""

import pytest
from exchange_tools import BUY, SELL, instrument_batch, limits_batch, new
from implementations import BUILDS, every_build, needs_kernel
from money_tools import ACME, BUYER, FEES, OTHER, SELLER, USD, Venue, transfer

from matchengine.exchange import redemptions
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.money_codec import AssetNaming, RedemptionTerms, pack_asset, pack_redemption
from matchengine.exchange.queries import RedeemedProfit
from matchengine.exchange.types import Limit, Listing, Rule

PAYER = 50
CENT = 10**16
FUNDS = 1_000_000


def funded(build, *traders):
    venue = Venue(build)
    venue.rules((Rule.POSITIONS, 1))
    for account in PAYER, *traders:
        venue.give(account, USD, FUNDS)
    return venue


def add_market(venue, symbol, base, quote=USD, **fees):
    venue.execute(instrument_batch(symbol))
    number = len(venue.engine.instruments)
    assert not venue.name(AssetNaming(number, base, quote, FEES, **fees))
    venue.rules((Rule.POSITIONS, 1), instrument=number)
    return number


def trade(venue, seller, buyer, quantity, price, instrument=1):
    before = venue.engine.totals()[2]
    venue.send(*(new(1, side, quantity, price, account=account, instrument=instrument)
                 for side, account in ((SELL, seller), (BUY, buyer))))  # fmt: skip
    assert venue.engine.totals()[2] == before + 1


def decide(venue, asset, price, currency=USD):
    assert not venue.request(pack_redemption(RedemptionTerms(asset, price, currency, PAYER))).reason


def redeem(venue, asset, price, currency=USD):
    decide(venue, asset, price, currency)
    while venue.engine.unfinished_redemptions():
        venue.execute(next(venue.engine.payouts()))


def profit(venue, account):
    return sum(each.cash + each.worth for each in venue.engine.redeemed_profits(account))


@every_build
@pytest.mark.parametrize("cents", [0, 50, 100])
def test_the_profits_in_both_shares_are_what_accounts_have_gained_who_minted_pairs(build, cents):
    venue = funded(build, BUYER, SELLER, OTHER)
    no = venue.request(pack_asset("NO", 0)).number
    second = add_market(venue, b"NO", no)
    for asset in ACME, no:
        venue.give(SELLER, asset, 1000)
    trade(venue, SELLER, BUYER, 700, 60)
    trade(venue, SELLER, OTHER, 200, 45, second)
    trade(venue, BUYER, OTHER, 300, 70)
    redeem(venue, ACME, cents * CENT)
    redeem(venue, no, (100 - cents) * CENT)
    paid_for_pairs = {SELLER: 1000 * 100}
    for account in BUYER, SELLER, OTHER:
        assert profit(venue, account) == venue.has(account)[0] - FUNDS - paid_for_pairs.get(account, 0) != 0
        assert (len(venue.engine.redeemed_profits(account)), venue.engine.positions(account)) == (1, {})


@every_build
def test_every_market_of_the_asset_counts_with_its_own_quote_and_fees(build):
    venue = funded(build, BUYER)
    eur = venue.request(pack_asset("EUR", 3)).number
    in_eur = add_market(venue, b"ACME-EUR", ACME, eur, is_fee_received=True)
    venue.rules((Rule.TAKER_FEE, 10_000), instrument=in_eur)
    venue.give(BUYER, eur, FUNDS)
    venue.give(SELLER, ACME, 1000)
    venue.execute(limits_batch(OTHER, (Limit.MAX_POSITION, 5), instrument=1))
    trade(venue, SELLER, BUYER, 100, 200)
    trade(venue, SELLER, BUYER, 500, 100, in_eur)
    venue.execute(instrument_batch(b"ACME", reserved=Listing.CHANGE, lot=10))
    venue.execute(instrument_batch(b"ACME-EUR", reserved=Listing.DELIST))
    venue.restart()
    redeem(venue, ACME, 300 * CENT)
    venue.restart()
    assert {*venue.engine.redeemed_profits(BUYER)} == {
        RedeemedProfit(USD, USD, cash=-20_010, worth=100 * 300),
        RedeemedProfit(eur, USD, cash=-500_000, worth=495 * 300),
    }
    assert venue.engine.redeemed_profits(OTHER) == []
    assert not any(map(venue.engine.positions, (BUYER, SELLER, OTHER)))


def test_an_entry_folds_a_limited_number_of_positions_in_both_books_and_after_restores(monkeypatch):
    monkeypatch.setattr(redemptions, "POSITIONS_PER_ENTRY", 3)
    buyers = [17, 11, 15, 12, 19, 13, 14]
    histories = set()
    for build, is_restored in ((build, each) for build in BUILDS.values() for each in (False, True)):
        venue = funded(build, *buyers)
        venue.give(SELLER, ACME, 100)
        for buyer in buyers:
            trade(venue, SELLER, buyer, 2, buyer)
        decide(venue, ACME, 100 * CENT)
        left, hashes = [], []
        while venue.engine.unfinished_redemptions():
            assert [each.symbol for each in venue.engine.listed_assets()] == ["ACME", "USD"]
            left.append(sum(len(venue.engine.positions(account)) for account in (SELLER, *buyers)))
            if is_restored:
                venue.restart()
            hashes.append(venue.engine.state_hash())
            venue.execute(next(venue.engine.payouts()))
        assert left == [5, 2, 0]
        assert [profit(venue, each) for each in buyers] == [venue.has(each)[0] - FUNDS for each in buyers]
        venue.restart()
        assert [each.symbol for each in venue.engine.listed_assets()] == ["USD"]
        histories.add((*hashes, venue.engine.state_hash()))
    assert len(histories) == 1


@every_build
def test_a_profit_of_any_size_survives_a_snapshot(build):
    venue = funded(build, BUYER)
    venue.give(SELLER, ACME, 10**5)
    trade(venue, SELLER, BUYER, 10**5, 1)
    # The payer owns all shares, so that it can afford any price.
    venue.fund(transfer(BUYER, PAYER, ACME, 10**5))
    redeem(venue, ACME, 10**36)
    venue.restart()
    assert [venue.engine.redeemed_profits(each)[0].worth for each in (BUYER, SELLER)] == [10**25, -(10**25)]


@needs_kernel
def test_a_redeemed_market_keeps_little_however_many_have_traded_there():
    buyers = range(100, 120)
    venue = funded(MatchingEngine, *buyers)
    sizes = []
    for number in range(4):
        asset = venue.request(pack_asset(f"Q{number}", 0)).number
        instrument = add_market(venue, b"Q%d" % number, asset)
        venue.give(SELLER, asset, len(buyers))
        orders = [new(1, BUY, 1, 100, account=each, instrument=instrument) for each in buyers]
        venue.send(new(1, SELL, len(buyers), 100, account=SELLER, instrument=instrument), *orders)
        redeem(venue, asset, 0)
        sizes.append((venue.engine.bytes_to_copy(), len(b"".join(venue.engine.snapshot()))))
    memory, snapshot = (after - before for before, after in zip(*sizes[-2:], strict=True))
    assert 0 < memory < 512
    assert 0 < snapshot < 512
