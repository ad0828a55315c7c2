"""The rules of trades are not met by an exchange that breaks one of them."""

from __future__ import annotations

import random

import pytest
from exchange_tools import batch, listed
from random_batches import random_command, random_rules
from trade_rules import TradeRules

from matchengine.exchange.reference_book import ReferenceEngine
from matchengine.exchange.types import Side, UpdateAction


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
