"""Generated orders on both books: fees do not depend on splits, and an order without money has no effect on others."""

from collections import defaultdict
from fractions import Fraction
from random import Random

import pytest
from exchange_tools import BUY, SELL, batch, market, new, rules_batch, terms
from funded_flow import ACCOUNTS, SETUP, USD, executed, funded_flow
from implementations import every_build

from matchengine.exchange.full_reports import Liquidity
from matchengine.exchange.levels import NEWEST_LEVEL, PAYABLE_ORDERS, RUNNING_FEES
from matchengine.exchange.money_codec import FundingRequest, pack_funding
from matchengine.exchange.types import WHOLE_RATE, ExecType, MovementKind, OrdType, Phase, Rule, TimeInForce
from tiers import ci

PAUPER = 5
SEEDS = [range(5), *ci([range(5, 60)])]


def largest_error_of_a_fee(build, seed, level):
    """By how many units of its asset the fees of one order differ from its rates at most."""
    engine, errors = build(seed, level=level, is_recorded=True), defaultdict(Fraction)
    for index, command in enumerate(funded_flow(seed), 1):
        for fill in executed(engine, command, index):
            if fill.exec_type == ExecType.TRADE:
                settled = fill.settlement
                rule = Rule.TAKER_FEE if fill.liquidity == Liquidity.TAKER else Rule.MAKER_FEE
                rate = engine.rule(fill.instrument, rule)
                rate = max(rate, 0) if fill.liquidity == Liquidity.AUCTION else rate
                amount = settled.received if settled.fee_asset == settled.received_asset else settled.paid
                errors[fill.order_id] += settled.fee - Fraction(amount * rate, WHOLE_RATE)
    assert len(errors) > 20
    return max(map(abs, errors.values()))


@pytest.mark.parametrize("seeds", SEEDS)
@every_build
def test_the_fee_of_an_order_is_within_one_unit_of_its_rate(build, seeds):
    assert [seed for seed in seeds if largest_error_of_a_fee(build, seed, NEWEST_LEVEL) >= 1] == []


def _funded_order(chance, name):
    side, account, quantity = chance.choice((BUY, SELL)), chance.choice(ACCOUNTS), chance.choice((1, 3, 9, 20))
    if chance.random() < 0.3:
        return market(name, side, quantity, account=account)
    return new(name, side, quantity, chance.choice((*range(96, 105), 60, 400)), account=account)


def _unpayable_order(chance, name):
    quantity, how = chance.choice((1, 2, 30, 10**6)), {"account": PAUPER}
    return chance.choice(
        (
            *3 * [market(name, BUY, quantity, **how)],
            market(name, BUY, quantity, tif=TimeInForce.FOK, **how),
            market(name, BUY, quantity, tif=TimeInForce.AT_THE_OPENING, **how),
            market(name, SELL, quantity, **how),
            new(name, BUY, quantity, 400, **how),
            terms(stop=100) + new(name, BUY, quantity, 0, kind=OrdType.STOP, **how),
        )
    )


def outcomes_of_others(build, seed, level, *, with_pauper):
    """What the others are told, and the indications, in auctions and within a band.

    For some orders the pauper has money until they are accepted.
    """
    chance, engine, seen = Random(seed), build(seed, level=level, is_recorded=True), []

    def execute(command):
        told = (each for each in executed(engine, command, 1) if each.account != PAUPER)
        seen.extend((each.cl_ord_id, each.exec_type, each.reason, each.last_px, each.balance) for each in told)

    def fund(kind, amount):
        execute(pack_funding([FundingRequest(kind, "bank", 0, PAUPER, USD, amount)]))

    for command in (*SETUP, rules_batch((Rule.BAND, chance.choice((0, 3))), (Rule.AUCTION_TIME, 10**12))):
        execute(command)
    for name in range(1, 60):
        if name == 1 or chance.random() < 0.2:
            phase = chance.choice((Phase.OPENING_AUCTION, Phase.CLOSING_AUCTION, Phase.CONTINUOUS))
            execute(rules_batch((Rule.PHASE, phase)))
        execute(batch(_funded_order(chance, name)))
        order, is_lent = _unpayable_order(chance, name), chance.random() < 0.5
        if with_pauper and is_lent and engine.rule(1, Rule.PHASE) != Phase.CONTINUOUS:
            fund(MovementKind.DEPOSIT, 10**13)
            execute(batch(market(name, BUY, 10**6, account=PAUPER)))
            fund(MovementKind.WITHDRAWAL_RESERVED, 10**13)
        elif with_pauper:
            execute(batch(order))
        seen.append((engine.rule(1, Rule.PHASE), engine.auction_result(1)))
    return seen


def has_an_effect(build, seed, level):
    alone, with_pauper = (outcomes_of_others(build, seed, level, with_pauper=each) for each in (False, True))
    return alone != with_pauper


@pytest.mark.parametrize("seeds", [range(5), *ci([range(5, 40)])])
@every_build
def test_an_order_that_cannot_be_paid_for_changes_no_other_outcome(build, seeds):
    assert [seed for seed in seeds if has_an_effect(build, seed, NEWEST_LEVEL)] == []


@pytest.mark.nightly
@every_build
def test_the_same_holds_with_fresh_seeds(build, search):
    for seed in search(seconds=15, at_least=40):
        assert not has_an_effect(build, seed, NEWEST_LEVEL)


@every_build
def test_both_checks_find_the_faults_of_the_level_before(build):
    assert any(largest_error_of_a_fee(build, seed, RUNNING_FEES - 1) > 1 for seed in range(5))
    assert any(has_an_effect(build, seed, PAYABLE_ORDERS - 1) for seed in range(20))
