"""What the query of an open order tells of its terms."""

import pytest
from exchange_tools import BUY, SELL, batch, listed, new, rules_batch, run, terms
from implementations import every_build, restored

from matchengine.exchange.types import A_DAY, OrderFlag, OrdType, Phase, Rule, SelfTrade, TimeInForce, Trail

OPENING, CLOSE = TimeInForce.AT_THE_OPENING, TimeInForce.AT_THE_CLOSE


def told(engine, name):
    order = engine.order(1, name)
    return order.time_in_force, order.expire_time, order.display, order.trail, order.self_trade, order.partner


@every_build
def test_an_order_tells_the_terms_that_the_books_keep(build):
    engine = listed(build())
    run(engine, new(1, BUY, 1, 1000), new(2, SELL, 1, 1000))
    stop = {"kind": OrdType.STOP, "flags": SelfTrade.DECREMENT * OrderFlag.SELF_TRADE}
    orders = batch(
        new(3, BUY, 9, 900),
        terms(display=2) + new(4, BUY, 9, 900, tif=TimeInForce.DAY),
        terms(end=A_DAY + 7) + new(5, BUY, 9, 900, tif=TimeInForce.GTD),
        terms(end=3 * A_DAY) + new(6, BUY, 9, 900, tif=TimeInForce.GTD),
        terms(stop=25, trail=Trail.TICKS, partner=3) + new(7, BUY, 9, 0, **stop),
        terms(stop=150, trail=Trail.PERCENT) + new(8, SELL, 9, 0, kind=OrdType.STOP),
        new(9, BUY, 9, 900, tif=CLOSE),
    )
    engine.execute(orders, A_DAY + 1)
    assert [told(engine, name) for name in range(3, 10)] == [
        (TimeInForce.GTC, 0, 0, 0, 0, 7),
        (TimeInForce.DAY, 2 * A_DAY, 2, 0, 0, 0),
        (TimeInForce.GTD, A_DAY + 7, 0, 0, 0, 0),
        (TimeInForce.GTD, 3 * A_DAY, 0, 0, 0, 0),
        (TimeInForce.GTC, 0, 0, 25, SelfTrade.DECREMENT, 3),
        (TimeInForce.GTC, 0, 0, -150, 0, 0),
        (CLOSE, 0, 0, 0, 0, 0),
    ]
    assert restored(engine).open_orders(1) == engine.open_orders(1)


@pytest.mark.parametrize("level", [3, 5, 6])
@pytest.mark.parametrize(("phase", "auction"), [(Phase.PRE_OPEN, OPENING), (Phase.CLOSING_AUCTION, CLOSE)])
@every_build
def test_an_order_for_an_auction_tells_which(build, level, phase, auction):
    engine = listed(build(level=level))
    engine.execute(rules_batch((Rule.PHASE, phase)), 0)
    run(engine, new(1, BUY, 9, 900, tif=auction))
    assert told(engine, 1) == (auction, 0, 0, 0, 0, 0)
