"""The rules of trades are not met by an exchange that breaks one of them."""

from __future__ import annotations

import random

import pytest
from exchange_tools import batch, listed, new, rules_batch
from random_batches import random_command, random_rules
from trade_rules import TradeRules

from matchengine.exchange.reference_book import ReferenceEngine
from matchengine.exchange.types import MAX_INT64, OrdType, Rule, Side, UpdateAction


class NoLimits(ReferenceEngine):
    def _meets(self, instrument, side, price):
        return super()._meets(instrument, side, price and price + (1 if side == Side.BUY else -1))


class WorstFirst(ReferenceEngine):
    def _meets(self, instrument, side, price):
        return sorted(super()._meets(instrument, side, price), key=lambda order: (-order.rank[0], order.rank[1:]))


class NewestFirst(ReferenceEngine):
    def _meets(self, instrument, side, price):
        return sorted(super()._meets(instrument, side, price), key=lambda order: (*order.rank[:3], -order.place))


class NoPrevention(ReferenceEngine):
    def _take(self, command, taker, self_trade):
        return super()._take(command, taker, 0)


class SilentReductions(ReferenceEngine):
    def _update(self, action, *change):
        if action != UpdateAction.REDUCED:
            super()._update(action, *change)


class NoStaticBand(ReferenceEngine):
    def _band(self, instrument):
        return 0, MAX_INT64


class NoCeiling(ReferenceEngine):
    def _highest_price(self, order):
        return MAX_INT64


def trade(reference, seed):
    chance, rules = random.Random(seed), TradeRules(listed(reference, 2))
    for time in range(400):
        rules.execute(random_rules(chance) if chance.random() < 0.05 else batch(random_command(chance)), time)


@pytest.mark.parametrize(
    ("build", "fault"),
    [
        (NoLimits, "beyond the limit"),
        (WorstFirst, "a better price waits"),
        (NewestFirst, "an earlier order waits"),
        (NoPrevention, "a self-trade"),
        (SilentReductions, "the feed is not the book"),
    ],
)
def test_a_broken_rule_is_noticed(build, fault):
    with pytest.raises(AssertionError, match=fault):
        for seed in range(10):
            trade(build(), seed)


@pytest.mark.parametrize(
    ("build", "settings", "fault"),
    [
        (NoStaticBand, [(Rule.STATIC_BAND, 5), (Rule.REFERENCE_PRICE, 100)], "outside the static band"),
        (NoCeiling, [(Rule.MAX_AMOUNT, 200)], "beyond the largest amount"),
    ],
)
def test_a_market_order_that_goes_too_far_is_noticed(build, settings, fault):
    rules = TradeRules(listed(build(), 2))
    for packed in (rules_batch(*settings), batch(new(1, Side.SELL, 1, 100)), batch(new(2, Side.SELL, 1, 150))):
        rules.execute(packed, 0)
    with pytest.raises(AssertionError, match=fault):
        rules.execute(batch(new(3, Side.BUY, 2, 0, kind=OrdType.MARKET)), 0)
