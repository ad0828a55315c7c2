"""Fill or kill orders and minimum quantities: all or nothing, and no more work than necessary."""

import random

import pytest
from exchange_tools import (
    BUY,
    GTC,
    IOC,
    SELL,
    batch,
    limits_batch,
    lines,
    listed,
    new,
    reports,
    rules_batch,
    run,
    terms,
)
from implementations import ReferenceEngine, every_build, in_steps, needs_kernel

from matchengine.exchange.levels import NEWEST_LEVEL
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.types import MAX_INT64, Limit, OrderFlag, Rule, SelfTrade, TimeInForce

FOK, DAY = TimeInForce.FOK, TimeInForce.DAY
CANCEL_NEWEST = SelfTrade.CANCEL_NEWEST * OrderFlag.SELF_TRADE
#: Rules that decide who trades, or how far.
RULES = (
    *((Rule.PRO_RATA, 1), (Rule.TOP_ORDER, 1), (Rule.MIN_SHARE, 2)),
    *((Rule.BAND, 2), (Rule.COLLAR, 1), (Rule.PRICE_STEP, 2), (Rule.HIGH_PRICE, 104)),
)


def random_book(chance):
    """Batches that fill a small dense book with icebergs and orders that follow it."""
    pick, has_icebergs = chance.choice, chance.random() < 0.7
    yield batch(new(1, SELL, 1, 102), new(2, BUY, 1, 102))
    yield from (rules_batch(rule) for rule in RULES if chance.random() < 0.15)
    if chance.random() < 0.3:
        yield from (limits_batch(account, (Limit.GROUP, 5)) for account in (1, 2))
    sizes = range(1, 7) if chance.random() < 0.8 else (1, MAX_INT64 // 3, MAX_INT64 // 2, MAX_INT64)
    for name in range(10, 10 + chance.randint(2, 8)):
        account, quantity, side = pick((1, 2, 3, 4)), pick(sizes), pick((BUY, SELL, SELL))
        if chance.random() < 0.2:
            peg = terms(peg=pick((10, 12, 13)), offset=pick((0, 0, 1, -1)))
            yield batch(peg + new(name, side, quantity, pick((0, 100, 102, 104)), account=account))
        else:
            shown = pick((0, 0, -(-quantity // pick((1, 2, 3, 90))))) if has_icebergs else 0
            price = pick((98, 100) if side == BUY else (102, 104))
            yield batch(terms(display=shown) + new(name, side, quantity, price, account=account))


def random_demand(chance, name):
    """(an order that wants all or a part at once, how much)"""
    pick, quantity = chance.choice, chance.choice((*range(1, 15), MAX_INT64 // 2, MAX_INT64))
    least, price = chance.choice((quantity, quantity, chance.randint(1, quantity))), pick((102, 104, 106))
    flags = chance.randint(0, 4) * OrderFlag.SELF_TRADE
    if least == quantity:
        return batch(new(name, BUY, quantity, price, tif=FOK, flags=flags)), quantity
    return batch(terms(least=least) + new(name, BUY, quantity, price, tif=pick((GTC, IOC)), flags=flags)), least


@pytest.mark.parametrize("level", [NEWEST_LEVEL, 3, 4])
@pytest.mark.ci
def test_what_was_demanded_trades_or_nothing_does(level):
    fills, parts = 0, 0
    for seed in range(250):
        chance = random.Random(seed)
        engine, reference = listed(MatchingEngine(level=level)), listed(ReferenceEngine(level=level))
        for packed in random_book(chance):
            assert engine.execute(packed, 0) == reference.execute(packed, 0)
        for name in (50, 51, 52):
            packed, least = random_demand(chance, name)
            answer = engine.execute(packed, 0)
            assert answer == reference.execute(packed, 0)
            traded = sum(report.last_qty for report in reports(answer) if report.cl_ord_id == name)
            fills += traded >= least
            parts += 0 < traded < least
        engine.check()
    assert fills > 100
    # Level 3 is released, so what it does wrong stays.
    assert (parts > 0) == (level == 3)


@pytest.mark.parametrize(
    ("beside", "demand"),
    [
        (new(1, BUY, 1, 1, tif=DAY, account=3), {}),
        (terms(display=1) + new(1, SELL, 9, 1_000, account=3), {}),
        (new(1, BUY, 1, 1, account=3), {"flags": CANCEL_NEWEST}),
        (new(1, BUY, 1, 1), {"flags": CANCEL_NEWEST}),
    ],
    ids=["an order with terms", "an iceberg", "no own orders", "an own order"],
)
@needs_kernel
def test_an_order_that_wants_too_much_looks_at_prices_only(beside, demand):
    engine = listed(MatchingEngine())
    engine.execute(batch(*(new(name, SELL, 5, 100 + name % 2, account=2) for name in range(1, 1_000)), beside), 0)
    steps, answer = in_steps(engine, batch(new(9, BUY, 2**60, 2_000, tif=FOK, **demand)), 10)
    assert reports(answer)[-1].short().endswith("FOK_UNFILLED")
    assert steps <= 2


@every_build
def test_own_orders_do_not_count(build):
    engine = listed(build())
    run(engine, new(1, SELL, 1, 99), *(new(name, SELL, 5, 100 + name % 2, account=2) for name in range(2, 30)))
    avoid = SelfTrade.CANCEL_OLDEST * OrderFlag.SELF_TRADE
    assert "FOK_UNFILLED" in lines(engine, new(9, BUY, 28 * 5 + 1, 101, tif=FOK, flags=avoid))[-1]
    assert "FILLED #9 leaves=0" in lines(engine, new(9, BUY, 28 * 5, 101, tif=FOK, flags=avoid))[-2]
