"""A static band without a reference price finds its own."""

from exchange_tools import BUY, SELL, batch, instrument_batch, new, rules_batch
from implementations import every_build

from matchengine.exchange import levels
from matchengine.exchange.types import Phase, Rule


def market(build, **options):
    engine = build(**options)
    engine.execute(instrument_batch(b"ACME"), 0)
    return engine


def trade(engine, price):
    engine.execute(batch(new(price, SELL, 1, price, account=2), new(price, BUY, 1, price)), 0)


@every_build
def test_it_takes_the_last_price_also_when_its_reference_is_removed(build):
    engine = market(build)
    trade(engine, 100)
    engine.execute(rules_batch((Rule.STATIC_BAND, 5)), 0)
    trade(engine, 104)
    assert engine.rule(1, Rule.REFERENCE_PRICE) == 100
    engine.execute(rules_batch((Rule.REFERENCE_PRICE, 0)), 0)
    trade(engine, 110)
    assert engine.rule(1, Rule.REFERENCE_PRICE) == 104
    assert engine.rule(1, Rule.PHASE) == Phase.VOLATILITY_AUCTION


@every_build
def test_it_takes_the_first_trade_and_stops_the_rest_of_that_sweep(build):
    engine = market(build)
    engine.execute(rules_batch((Rule.STATIC_BAND, 5)), 0)
    asks = [new(price, SELL, 1, price, account=2) for price in (100, 105, 900)]
    engine.execute(batch(*asks, new(1, BUY, 3, 900)), 0)
    assert engine.rule(1, Rule.REFERENCE_PRICE) == 100
    assert engine.last_price(1) == 105
    assert engine.rule(1, Rule.PHASE) == Phase.VOLATILITY_AUCTION


@every_build
def test_it_takes_the_last_price_when_the_level_rises(build):
    engine = market(build, level=levels.ADOPTED_REFERENCES - 1)
    engine.execute(rules_batch((Rule.STATIC_BAND, 5)), 0)
    trade(engine, 100)
    trade(engine, 900)
    assert engine.rule(1, Rule.REFERENCE_PRICE) == 0
    engine.raise_level(levels.ADOPTED_REFERENCES)
    assert engine.rule(1, Rule.REFERENCE_PRICE) == 900
