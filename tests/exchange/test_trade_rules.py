"""No trade is beyond a limit, passes over an order that comes first, or is one that its owner prevents."""

from random import Random

import pytest
from exchange_tools import BUY, SELL, batch, listed, market, new, rules_batch
from implementations import every_build
from random_batches import Market
from trade_rules import TradeRules, executed

from matchengine.exchange.levels import NEWEST_LEVEL
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.types import OrderFlag, Rule
from tiers import ci


def _trade(engine, seed):
    flow, rules = Market(Random(seed)), TradeRules(listed(engine, 2))
    # At level 1, an iceberg of an extreme quantity would trade for ever.
    if engine.level != 1:
        flow.vary()
    flow.most, flow.setting_share, flow.texts, flow.odd_share = 1, 0.1, {}, 0
    for time in range(0, 200 * flow.pace, flow.pace):
        flow.follow(engine, time)
        packed = flow.batch()
        rules.check(packed, *executed(engine, packed, time))


@pytest.mark.parametrize("seed", [*range(4), *ci(range(4, 24))])
@every_build
def test_the_rules_hold(build, seed):
    _trade(build(is_recorded=True), seed)


@pytest.mark.parametrize("seed", range(2 * NEWEST_LEVEL))
def test_they_hold_at_lower_levels(seed):
    _trade(MatchingEngine(level=NEWEST_LEVEL - 1 - seed % NEWEST_LEVEL, is_recorded=True), seed)


# --- the check itself ----------------------------------------------------------------------


def _offered():
    """An engine with offers of account 1 at 100, 100 and 150, and the rules that follow it."""
    engine = listed(MatchingEngine(is_recorded=True))
    rules = TradeRules(engine)
    for name, price in enumerate((100, 100, 150), 1):
        rules.check(packed := batch(new(name, SELL, 1, price)), *executed(engine, packed))
    return engine, rules


@pytest.mark.parametrize(
    ("tamper", "fault"),
    [
        (lambda reports, updates: ([reports[0]._replace(price=149), *reports[1:]], updates), "beyond the limit"),
        (lambda reports, updates: (reports, updates[::-1]), "a better price waits"),
        (lambda reports, updates: (reports, updates[1:]), "an earlier order waits"),
        (lambda reports, updates: (reports, updates[:-1]), "the feed is not the book"),
    ],
)
def test_a_wrong_report_or_update_is_noticed(tamper, fault):
    engine, rules = _offered()
    with pytest.raises(AssertionError, match=fault):
        rules.check(packed := batch(new(9, BUY, 3, 150)), *tamper(*executed(engine, packed)))


@pytest.mark.parametrize(
    ("flags", "settings", "fault"),
    [
        (OrderFlag.SELF_TRADE, [], "a self-trade"),
        (0, [(Rule.STATIC_BAND, 5), (Rule.REFERENCE_PRICE, 100)], "outside the static band"),
        (0, [(Rule.MAX_AMOUNT, 300)], "beyond the largest amount"),
    ],
)
def test_a_choice_or_rule_without_effect_is_noticed(flags, settings, fault):
    engine, rules = _offered()
    told = executed(engine, batch(market(9, BUY, 3)))
    engine.execute(rules_batch(*settings), 0)
    with pytest.raises(AssertionError, match=fault):
        rules.check(batch(market(9, BUY, 3, flags=flags)), *told)
