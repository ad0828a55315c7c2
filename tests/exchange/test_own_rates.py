"""An account's own fee rates.  The instrument has a maker rate of 0.02 %, and a taker and maximum rate of 0.05 %."""

import pytest
from exchange_tools import BUY, SELL, batch, instrument_batch, limits_batch, listed, market, new, rules_batch, terms
from implementations import every_build
from money_tools import ACME, BUYER, FEES, OTHER, SELLER, USD, Venue

from matchengine.exchange.levels import ACCOUNT_FEES
from matchengine.exchange.money_codec import AssetNaming
from matchengine.exchange.types import (
    NO_OWN_RATE,
    WHOLE_RATE,
    AttributeFlag,
    ExecType,
    Limit,
    Listing,
    Phase,
    Reason,
    Rule,
    TimeInForce,
)

MAKER, TAKER = Limit.MAKER_FEE, Limit.TAKER_FEE
#: A hundred shares at 100.00, in cents.  A rate of n millionths costs n cents.
PRICE, NOTIONAL = 10_000, 1_000_000


def set_rate(venue, account, limit, rate, instrument=1):
    """Returns the reason of a rejection, or 0."""
    venue.execute(limits_batch(account, (limit, rate), instrument=instrument))
    return sum(report.reason for report in venue.told)


def fees(told):
    return [report.settlement.fee for report in told if report.exec_type == ExecType.TRADE]


def offer(venue, quantity=100, price=PRICE, name=1):
    venue.give(SELLER, ACME, quantity)
    venue.send(new(name, SELL, quantity, price, account=SELLER))


def trade(venue, buyer=BUYER):
    """The fees of the buyer, who takes, and of the seller."""
    offer(venue)
    venue.give(buyer, USD, NOTIONAL + 500)
    return fees(venue.send(new(1, BUY, 100, PRICE, account=buyer)))


def test_each_rate_replaces_the_instruments_until_it_is_removed(venue):
    set_rate(venue, BUYER, TAKER, 0)
    set_rate(venue, SELLER, MAKER, 70)
    venue.restart()
    assert [venue.engine.fee_rates(account, 1) for account in (BUYER, SELLER, OTHER)] == [
        (200, 0),
        (70, 500),
        (200, 500),
    ]
    assert trade(venue) == [0, 70]
    assert trade(venue, OTHER) == [500, 70]
    set_rate(venue, BUYER, TAKER, NO_OWN_RATE)
    assert venue.engine.position(BUYER, 1).taker_fee is None
    assert trade(venue) == [500, 70]


@pytest.mark.parametrize(
    ("limit", "rate", "instrument"),
    [(TAKER, 501, 1), (MAKER, 501, 1), (TAKER, -1, 1), (MAKER, -WHOLE_RATE - 1, 1), (MAKER, 2**32, 1), (MAKER, 0, 0)],
)
def test_a_rate_that_the_instrument_could_not_have_is_rejected(venue, limit, rate, instrument):
    assert set_rate(venue, BUYER, limit, rate, instrument) == Reason.INVALID_LIMIT
    assert venue.engine.position(BUYER, 1) is None


@every_build
def test_own_rates_come_with_their_level(build):
    venue = Venue(build, level=ACCOUNT_FEES - 1)
    assert set_rate(venue, BUYER, MAKER, 0) == set_rate(venue, BUYER, MAKER, NO_OWN_RATE) == Reason.INVALID_LIMIT
    venue.rules((Rule.POSITIONS, 1))
    trade(venue)
    venue.restart()
    venue.engine.raise_level(ACCOUNT_FEES)
    assert not set_rate(venue, BUYER, TAKER, 10)
    venue.restart()
    assert trade(venue) == [10, 200]


@pytest.mark.parametrize(("taker_rate", "rebate"), [(500, 300), (100, 100), (0, 0)])
def test_a_rebate_is_capped_by_the_rate_of_the_taker(venue, taker_rate, rebate):
    venue.give(FEES, USD, 1000)
    set_rate(venue, SELLER, MAKER, -300)
    set_rate(venue, BUYER, TAKER, taker_rate)
    assert trade(venue) == [taker_rate, -rebate]
    assert venue.has(FEES) == (1000 + taker_rate - rebate, 0)


def test_the_instruments_rebate_is_capped_by_an_own_taker_rate(venue):
    venue.give(FEES, USD, 1000)
    venue.rules((Rule.MAKER_FEE, -300))
    set_rate(venue, BUYER, TAKER, 40)
    assert trade(venue) == [40, -40]


def test_an_auction_charges_maker_rates_and_pays_no_rebate(venue):
    venue.give(FEES, USD, 1000)
    set_rate(venue, SELLER, MAKER, -300)
    set_rate(venue, BUYER, MAKER, 30)
    set_rate(venue, BUYER, TAKER, 400)
    venue.rules((Rule.PHASE, Phase.OPENING_AUCTION))
    trade(venue)
    venue.rules((Rule.PHASE, Phase.CONTINUOUS))
    assert fees(venue.told) == [30, 0]


def test_the_hold_of_a_resting_buy_covers_a_rise_to_the_maximum(venue):
    set_rate(venue, BUYER, MAKER, 1)
    venue.give(BUYER, USD, NOTIONAL + 500)
    venue.send(new(1, BUY, 100, PRICE, account=BUYER))
    offer(venue, 10)
    # The exact fee is 0.1 cents.  That is carried over to the next fill, whose exact fee is 450.
    assert fees(venue.told)[1] == 0
    set_rate(venue, BUYER, MAKER, 500)
    assert venue.has(BUYER) == (50, 900_450)
    offer(venue, 90)
    assert fees(venue.told)[1] == 450
    assert venue.has(BUYER) == (50, 0)


def test_a_later_maximum_or_fee_mode_bounds_a_rate_and_keeps_it(venue):
    set_rate(venue, BUYER, TAKER, 400)
    set_rate(venue, SELLER, MAKER, -300)
    venue.rules((Rule.MAKER_FEE, 0), (Rule.TAKER_FEE, 0))
    assert not venue.name(AssetNaming(1, ACME, USD, FEES, 100))
    venue.restart()
    assert venue.engine.fee_rates(BUYER, 1).taker == 100
    assert trade(venue) == [100, -100]
    assert not venue.name(AssetNaming(1, ACME, USD, FEES, is_fee_received=True))
    venue.restart()
    assert set_rate(venue, OTHER, MAKER, -1) == Reason.INVALID_LIMIT
    # The buyer's 0.04 shares are rounded away.
    assert venue.engine.fee_rates(BUYER, 1).taker == 400
    assert trade(venue) == [0, 0]
    assert not venue.name(AssetNaming(1, ACME, USD, FEES, 500))
    assert trade(venue) == [400, -300]


BUYS = {
    "market": market(1, BUY, 100, account=BUYER),
    "fill or kill": market(1, BUY, 100, account=BUYER, tif=TimeInForce.FOK),
    "by amount": terms(flags=AttributeFlag.BY_AMOUNT) + market(1, BUY, NOTIONAL, account=BUYER),
}


@pytest.mark.parametrize("order", BUYS.values(), ids=BUYS)
def test_a_buy_without_a_hold_needs_only_its_own_fee(venue, order):
    set_rate(venue, BUYER, TAKER, 100)
    offer(venue)
    venue.give(BUYER, USD, NOTIONAL + 100)
    assert fees(venue.send(order)) == [100, 200]
    assert venue.has(BUYER) == (0, 0)


@pytest.mark.parametrize(("name", "shares"), [("market", 0), ("fill or kill", 0), ("by amount", 99)])
def test_a_buy_without_a_hold_needs_all_of_its_own_fee(venue, name, shares):
    venue.rules((Rule.TAKER_FEE, 0))
    set_rate(venue, BUYER, TAKER, 100)
    offer(venue)
    venue.give(BUYER, USD, NOTIONAL + 99)
    venue.send(BUYS[name])
    assert venue.has(BUYER, ACME) == (shares, 0)


def test_a_bust_refunds_the_fees_that_were_paid(venue):
    venue.rules((Rule.POSITIONS, 1))
    set_rate(venue, BUYER, TAKER, 100)
    set_rate(venue, SELLER, MAKER, -60)
    trade(venue)
    assert [venue.engine.position(account, 1).quote_fees for account in (BUYER, SELLER)] == [100, -60]
    set_rate(venue, BUYER, TAKER, 300)
    assert not venue.bust(1).reason
    assert [venue.has(account)[0] for account in (BUYER, SELLER, FEES)] == [NOTIONAL + 500, 0, 0]
    position = venue.engine.position(BUYER, 1)
    assert (position.quote_fees, position.taker_fee) == (0, 300)


def test_a_rate_follows_a_change_of_the_tick(venue):
    set_rate(venue, BUYER, TAKER, 100)
    venue.execute(instrument_batch(b"ACME", tick=5, reserved=Listing.CHANGE))
    assert venue.engine.fee_rates(BUYER, 2) == (200, 100)


@every_build
def test_without_assets_a_position_counts_the_own_fee(build):
    engine = listed(build())
    engine.execute(rules_batch((Rule.POSITIONS, 1), (Rule.MAKER_FEE, 200), (Rule.TAKER_FEE, 500)), 0)
    engine.execute(limits_batch(BUYER, (TAKER, 900), instrument=1), 0)
    engine.execute(limits_batch(SELLER, (MAKER, -1), instrument=1), 0)
    engine.execute(batch(new(1, SELL, 100, PRICE, account=SELLER), new(1, BUY, 100, PRICE, account=BUYER)), 0)
    assert [engine.position(account, 1).fees for account in (BUYER, SELLER)] == [900, 200]


@every_build
def test_a_snapshot_with_an_impossible_rate_is_refused(build):
    venue = Venue(build)
    set_rate(venue, BUYER, TAKER, 321)
    rate, damaged = (each.to_bytes(4, "little", signed=True) for each in (321, -321))
    with pytest.raises(ValueError, match="cannot have the fee rate -321"):
        build().restore([b"".join(venue.engine.snapshot()).replace(rate, damaged)])
