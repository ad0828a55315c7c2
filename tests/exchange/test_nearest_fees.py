"""An order's total fee is the nearest unit, and the fee account never loses by a trade."""

from collections import Counter
from random import Random

import pytest
from exchange_tools import BUY, SELL, new
from implementations import BUILDS, every_build
from money_tools import ACME, BUYER, FEES, OTHER, SELLER, USD, Venue

from matchengine.exchange import levels
from matchengine.exchange.full_reports import Liquidity
from matchengine.exchange.money_audit import ImbalanceError, MoneyAudit
from matchengine.exchange.money_codec import AssetNaming
from matchengine.exchange.types import WHOLE_RATE, ExecType, OrdType, Phase, Rule, TimeInForce


def fills_in(told):
    return [each for each in told if each.exec_type == ExecType.TRADE]


@pytest.mark.parametrize(("price", "fee"), [(1, 0), (9_99, 0), (10_00, 1), (29_99, 1), (30_00, 2)])
def test_half_a_unit_goes_up(venue, price, fee):
    venue.give(SELLER, ACME, 1)
    venue.give(BUYER, USD, price + fee)
    told = venue.send(new(1, SELL, 1, price, account=SELLER), new(1, BUY, 1, price))
    assert fills_in(told)[0].settlement.fee == fee
    assert venue.has(BUYER) == (0, 0)


@pytest.mark.parametrize("kind", ["market", "fill or kill", "auction"])
def test_a_market_buy_needs_only_the_rounded_fee(venue, kind):
    venue.give(SELLER, ACME, 3)
    venue.give(BUYER, USD, 27_01)
    venue.send(new(1, SELL, 3, 9_00, account=SELLER))
    if kind == "auction":
        venue.rules((Rule.PHASE, Phase.OPENING_AUCTION))
    lasting = TimeInForce.FOK if kind == "fill or kill" else TimeInForce.GTC
    venue.send(new(1, BUY, 3, 0, kind=OrdType.MARKET, tif=lasting))
    venue.rules((Rule.PHASE, Phase.CONTINUOUS))
    assert venue.has(BUYER, ACME) == (3, 0)


@every_build
def test_an_order_from_a_lower_level_keeps_its_hold_and_its_rounding(build):
    venue = Venue(build, level=levels.NEAREST_FEES - 1)
    audit = MoneyAudit(venue.engine.instrument_assets)
    venue.give(SELLER, ACME, 2)
    venue.give(BUYER, USD, 2_01)
    venue.send(new(1, BUY, 2, 1_00))
    audit.feed(venue.journal, venue.engine.level)
    venue.engine.raise_level(levels.NEAREST_FEES)
    assert venue.has(BUYER) == (0, 2_01)
    told = venue.send(new(1, SELL, 2, 1_00, account=SELLER))
    audit.feed(told, venue.engine.level)
    assert [each.settlement.fee for each in fills_in(told)] == [0, 1]


@every_build
def test_the_audit_finds_a_rebate_that_an_earlier_fee_has_paid(build):
    venue = Venue(build, level=levels.NEAREST_FEES - 1)
    venue.rules((Rule.MAKER_FEE, -500))
    venue.give(SELLER, ACME, 3)
    venue.give(BUYER, USD, 50_00)
    venue.send(new(1, SELL, 3, 10_00, account=SELLER), new(1, BUY, 1, 10_00))
    venue.give(OTHER, ACME, 1)
    audit = MoneyAudit(venue.engine.instrument_assets)
    audit.feed(venue.journal, venue.engine.level)
    # This taker pays its whole fee in its first trade, and the old maker earns its first cent in the second.
    told = venue.send(new(1, SELL, 1, 1, account=OTHER), new(2, BUY, 2, 10_00))
    with pytest.raises(ImbalanceError, match="its rebate of 1 is more than the fee of 0"):
        audit.feed(told, levels.NEAREST_FEES)


def tiny_order(chance, number):
    side = chance.choice((BUY, SELL))
    account = chance.choice((BUYER, SELLER, OTHER))
    if chance.random() < 0.2:
        return new(number, side, chance.randint(1, 4), 0, kind=OrdType.MARKET, account=account)
    return new(number, side, chance.choice((1, 1, 1, 2, 30)), chance.randint(20, 26), account=account)


@pytest.mark.parametrize("seed", range(6))
def test_with_many_tiny_orders_the_fee_account_never_loses_by_a_trade(seed):
    chance = Random(seed)
    taker_rate = chance.choice((10_000, 15_000, 30_000))
    maker_rate = chance.choice((-taker_rate, -taker_rate // 2))
    batches = [[tiny_order(chance, 100 * place + number) for number in range(1, 51)] for place in range(12)]
    journals = []
    for build in BUILDS.values():
        venue = Venue(build)
        venue.name(AssetNaming(1, ACME, USD, FEES, taker_rate))
        venue.rules((Rule.MAKER_FEE, maker_rate), (Rule.TAKER_FEE, taker_rate))
        for account in BUYER, SELLER, OTHER, FEES:
            venue.give(account, ACME, 1000)
            venue.give(account, USD, 300_00)
        for commands in batches:
            venue.send(*commands)
        audit = MoneyAudit(venue.engine.instrument_assets)
        audit.feed(venue.journal, venue.engine.level)
        audit.compare(venue.engine.all_balances())
        journals.append(venue.journal)
    assert journals[0] == journals[-1]
    fills = fills_in(journals[0])
    collected = Counter()
    for fill in fills:
        collected[fill.trade_id] += fill.settlement.fee
    assert min(collected.values()) == 0
    assert sum(fill.settlement.fee < 0 for fill in fills) > 10
    paid = Counter()
    exact = Counter()
    for fill in fills:
        if fill.liquidity == Liquidity.TAKER:
            paid[fill.order_id] += fill.settlement.fee
            exact[fill.order_id] += fill.last_px * fill.last_qty * taker_rate
    assert paid == Counter({order: (each + WHOLE_RATE // 2) // WHOLE_RATE for order, each in exact.items()})
