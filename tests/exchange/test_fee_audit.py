"""The audit of fees accepts what the exchange charges while rates change, and finds a fee at another rate."""

import random

import pytest
from exchange_tools import BUY, SELL, batch, new, rules_batch
from funded_flow import ACCOUNTS, SETUP, executed, funded_flow

from matchengine.exchange.codec import pack_batch, pack_setting
from matchengine.exchange.fee_audit import check_fees
from matchengine.exchange.fee_rates import FeeRates
from matchengine.exchange.layout import KIND_RULES
from matchengine.exchange.levels import NEWEST_LEVEL
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.money_audit import ImbalanceError, MoneyAudit
from matchengine.exchange.types import NO_OWN_RATE, CommandType, ExecType, Limit, Rule


def own_rate(account, limit, rate, instrument=1):
    return pack_batch(pack_setting(CommandType.SET_LIMIT, limit, rate, instrument, account), KIND_RULES)


@pytest.mark.parametrize("seed", range(6))
def test_it_accepts_the_exchange_while_rates_change_under_resting_orders(seed):
    engine = MatchingEngine(1, level=NEWEST_LEVEL, is_recorded=True)
    money = MoneyAudit(engine.instrument_assets)
    chance = random.Random(seed)
    fills_at_own_rates = 0
    for index, command in enumerate(funded_flow(seed), 1):
        limit = chance.choice((Limit.MAKER_FEE, Limit.TAKER_FEE))
        rate = chance.choice((NO_OWN_RATE, -3000, 0, 1, 3333))
        change = own_rate(chance.choice(ACCOUNTS), limit, rate, chance.choice((1, 2)))
        for each in change, command:
            reports = executed(engine, each, index)
            money.feed(reports, engine.level)
            check_fees(each, reports, engine.fee_rates)
            fills = [report for report in reports if report.exec_type == ExecType.TRADE]
            fills_at_own_rates += sum(engine.fee_rates(fill.account, fill.instrument).taker != 2111 for fill in fills)
    assert fills_at_own_rates


SALE = batch(new(1, SELL, 3, 100))


@pytest.fixture
def reports():
    """Account 1 takes 30,000 units from account 2.  It pays 30, and account 2 gets a rebate of 15."""
    engine = MatchingEngine(1, level=NEWEST_LEVEL, is_recorded=True)
    rates = own_rate(1, Limit.TAKER_FEE, 1000), own_rate(2, Limit.MAKER_FEE, -500)
    for command in (*SETUP, *rates, batch(new(1, BUY, 5, 100, account=2))):
        executed(engine, command, 1)
    return executed(engine, SALE, 1)


@pytest.mark.parametrize(
    ("rates", "said"),
    [
        (FeeRates(-500, 2111), "account 1: its fee is 30 of asset 1, but the account's rate is 2111 millionths of 300"),
        (FeeRates(-500, 966), "account 1: its fee is 30"),
        (FeeRates(-500, 1034), "account 1: its fee is 30"),
        (FeeRates(-466, 1000), "account 2: its fee is -15"),
        (FeeRates(0, 1000), "account 2: its fee is -15"),
    ],
)
def test_it_finds_a_fee_that_is_one_unit_from_the_rate(reports, rates, said):
    check_fees(SALE, reports, lambda *_: FeeRates(-500, 1000))
    for command in SALE, b"", rules_batch((Rule.BAND, 5)):
        with pytest.raises(ImbalanceError, match=said):
            check_fees(command, reports, lambda *_: rates)


@pytest.mark.parametrize("command", [own_rate(1, Limit.TAKER_FEE, 0), rules_batch((Rule.TAKER_FEE, 0)), SETUP[4]])
def test_fills_may_come_before_the_change_of_a_rate_in_their_batch(reports, command):
    check_fees(command, reports, lambda *_: FeeRates(0, 0))
