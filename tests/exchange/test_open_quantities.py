"""What an account has open counts in the limit of its position, whatever happens to its orders."""

import pytest
from exchange_tools import BUY, IOC, SELL, batch, cancel, limits_batch, listed, new, reduce, replace, run, terms
from implementations import every_build, restored

from matchengine.exchange.levels import NEWEST_LEVEL
from matchengine.exchange.types import Limit, OrderFlag, OrdType, Reason, SelfTrade, TimeInForce

#: Account 2 sells 3 at 100, and account 1 has bids of 5 and 4.
BEFORE = (new(9, SELL, 3, 100, account=2), new(1, BUY, 5, 99), new(2, BUY, 4, 98))
TRADES = [SelfTrade.CANCEL_NEWEST, SelfTrade.CANCEL_OLDEST, SelfTrade.CANCEL_BOTH, SelfTrade.DECREMENT]
SCENES = {
    "a remainder is cancelled": [new(3, BUY, 7, 100, tif=IOC)],
    "nothing trades at once": [new(3, BUY, 7, 99, tif=IOC)],
    "all or nothing": [new(3, BUY, 7, 100, tif=TimeInForce.FOK)],
    "too little trades": [terms(least=4) + new(3, BUY, 7, 100)],
    "a remainder rests": [new(3, BUY, 7, 100)],
    "cancelled": [cancel(1)],
    "reduced": [reduce(1, 2)],
    "less at the same price": [replace(1, 2, 99)],
    "more at the same price": [replace(1, 9, 99)],
    "another price": [replace(1, 7, 100)],
    "less than has traded": [new(3, SELL, 2, 99, account=2), replace(1, 1, 99)],
    "an iceberg": [terms(display=2) + new(3, BUY, 9, 97), reduce(3, 8), replace(3, 5, 97)],
    "a stop price that is reached": [
        terms(stop=100) + new(3, BUY, 2, 0, kind=OrdType.STOP), new(4, BUY, 2, 100), cancel(1),
    ],
    "a stop price that waits": [
        terms(stop=150) + new(3, BUY, 2, 160, kind=OrdType.STOP_LIMIT), replace(3, 9, 160), replace(3, 4, 170),
    ],
    **{
        trade.name: [new(3, SELL, quantity, 98, flags=trade * OrderFlag.SELF_TRADE) for quantity in (2, 8)]
        for trade in TRADES
    },
}  # fmt: skip


@every_build
@pytest.mark.parametrize("scene", SCENES.values(), ids=SCENES)
def test_open_quantities_are_counted(build, scene):
    engine = listed(build())
    for account in (1, 2):
        engine.execute(limits_batch(account, (Limit.MAX_POSITION, 1000), instrument=1), 0)
    run(engine, *BEFORE)
    for command in scene:
        engine.execute(batch(command), 0)
        engine.check()
        position = engine.position(1, 1)
        room = 1000 - position.bought + position.sold
        room -= sum(order.leaves_qty for order in engine.open_orders(1) if order.side == BUY)
        told = run(engine, new(50, BUY, room + 1, 1), new(50, BUY, room, 1), cancel(50))
        assert [report.reason for report in told] == [Reason.POSITION_OUT_OF_LIMITS, 0, 0]


@every_build
@pytest.mark.parametrize(("first", "last"), [(2, 3), (3, 3), (2, NEWEST_LEVEL), (NEWEST_LEVEL, NEWEST_LEVEL)])
def test_orders_from_before_the_limit_and_before_level_3_count(build, first, last):
    engine = listed(build(level=first))
    run(engine, *BEFORE)
    engine.execute(limits_batch(1, (Limit.MAX_POSITION, 10), instrument=1), 0)
    if first == 2:
        assert [report.reason for report in run(engine, new(3, BUY, 10, 97), cancel(3))] == [0, 0]
    engine.raise_level(last)
    for each in (restored(engine), engine):
        told = run(each, new(3, BUY, 2, 97), new(3, BUY, 1, 97))
        assert [report.reason for report in told] == [Reason.POSITION_OUT_OF_LIMITS, 0]
