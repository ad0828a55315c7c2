"""Orders whose prices follow the book: what they cost, what is told of them, and how they are kept."""

import pytest
from exchange_tools import BUY, IOC, SELL, batch, cancel, limits_batch, lines, listed, new, reports, run, terms
from implementations import every_build, in_steps, needs_kernel

from matchengine.exchange.layout import BOOK_UPDATE, COMMAND
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.queries import OpenOrder
from matchengine.exchange.snapshot import UNSEEN
from matchengine.exchange.types import CommandType, Limit, OrderFlag, Peg, SelfTrade, TimeInForce, UpdateAction


def floating(name, side, quantity, peg=Peg.FLOATING_PRIMARY, offset=0, price=0, **more):
    return terms(peg=peg, offset=offset) + new(name, side, quantity, price, **more)


@needs_kernel
def test_many_of_them_are_no_more_work_than_one():
    """Neither when the best price moves nor when an order looks for a counterpart."""
    steps = []
    for count in (1, 600):
        engine = listed(MatchingEngine())
        run(engine, new(1, BUY, 1, 100), new(2, SELL, 1, 200))
        engine.execute(batch(*(floating(10 + n, BUY, 1, price=100 + n % 90) for n in range(count))), 0)
        steps.append(in_steps(engine, batch(new(3, BUY, 1, 150), cancel(3), new(4, SELL, 1, 100, tif=IOC)), 1)[0])
        assert (len(engine.open_orders(1)), engine.depth(1, 9)) == (count + 1, ([], [(200, 1, 1)]))
        engine.check()
    assert steps[0] == steps[1]


@needs_kernel
def test_while_best_prices_stay_they_are_no_work():
    """However many different offsets they have."""
    engine = listed(MatchingEngine())
    run(engine, new(1, BUY, 1, 1000), new(2, SELL, 1, 2000))
    for peg in (Peg.FLOATING_PRIMARY, Peg.FLOATING_MIDPOINT):
        names = range(1000 * peg, 1000 * peg + 201)
        engine.execute(batch(*(floating(n, BUY, 1, peg, n % 1000 - 100) for n in names)), 0)
    assert in_steps(engine, batch(new(3, SELL, 1, 1000), new(4, BUY, 1, 900)), 10)[0] > 1
    assert in_steps(engine, batch(new(5, BUY, 1, 900), new(6, SELL, 1, 2100), cancel(5)), 10)[0] == 1


@every_build
def test_a_trade_is_told_without_the_order_that_nobody_has_seen(build):
    engine = listed(build(is_recorded=True))
    run(engine, new(1, BUY, 5, 100), new(2, SELL, 5, 110))
    engine.take_updates()
    run(engine, floating(3, BUY, 5, Peg.FLOATING_MIDPOINT), new(4, SELL, 2, 105))
    (update,) = BOOK_UPDATE.iter_unpack(b"".join(engine.take_updates()))
    assert update == (UpdateAction.UNSEEN, BUY, 0, 1, 0, 105, 2, 1)


@every_build
def test_an_open_one_tells_what_it_follows(build):
    engine = listed(build())
    run(engine, floating(3, SELL, 5, Peg.FLOATING_MARKET, -7, price=90))
    assert engine.order(1, 3) == OpenOrder(1, 1, 3, 1, SELL, 90, 5, 0, 0, Peg.FLOATING_MARKET, -7)


@every_build
def test_a_change_moves_its_limit_and_its_place(build):
    engine = listed(build())
    run(engine, new(1, BUY, 5, 100), floating(3, BUY, 5, price=100), floating(4, BUY, 5, price=100))
    change = COMMAND.pack(CommandType.REPLACE, 0, 0, OrderFlag.KEEP_PRICE, 0, 1, 0, 0, 3, 0, 6)
    run(engine, change, cancel(1), new(1, BUY, 1, 100))
    told = run(engine, new(9, SELL, 7, 100, account=2))
    assert [report.cl_ord_id for report in told[2::2]] == [1, 4, 3]


@every_build
def test_fill_or_kill_counts_them(build):
    engine = listed(build())
    run(engine, new(1, SELL, 5, 101, account=2), new(2, BUY, 1, 90), floating(3, SELL, 5, offset=1))
    assert lines(engine, new(4, BUY, 11, 102, tif=TimeInForce.FOK))[-1].endswith("FOK_UNFILLED")
    # The order might meet the other one of its account first.
    prevented = new(4, BUY, 3, 102, tif=TimeInForce.FOK, flags=SelfTrade.CANCEL_NEWEST * OrderFlag.SELF_TRADE)
    assert lines(engine, prevented)[-1].endswith("FOK_UNFILLED")
    assert "FILLED #4 leaves=0 cum=10" in lines(engine, new(4, BUY, 10, 102, tif=TimeInForce.FOK))[-2]


@every_build
def test_they_end_with_the_others_of_an_account(build):
    engine = listed(build())
    run(
        engine, new(1, BUY, 5, 100), floating(2, BUY, 5), floating(3, SELL, 5, offset=-3), floating(4, BUY, 5, offset=2)
    )
    run(engine, floating(5, BUY, 5, account=2))
    told = reports(engine.execute(limits_batch(1, (Limit.BLOCKED, 1)), 0))
    assert [report.cl_ord_id for report in told[:-1]] == [1, 2, 4, 3]
    assert [order.cl_ord_id for order in engine.open_orders(2)] == [5]
    engine.check()


def _engine():
    engine = listed(MatchingEngine())
    run(engine, new(1, BUY, 5, 100), floating(2, BUY, 5, offset=3, price=108), floating(3, SELL, 4, offset=-100))
    return engine


SNAPSHOT = b"".join(_engine().snapshot())
RECORD = UNSEEN.pack(2, 2, 1, 1, 108, 0, 5, 0, 1, 5, 3, BUY, 0)


@every_build
def test_they_are_in_snapshots(build):
    copy = build()
    copy.restore([SNAPSHOT])
    copy.check()
    assert copy.state_hash() == _engine().state_hash()
    order = new(9, SELL, 9, 101, account=2)
    assert run(copy, order) == run(_engine(), order)


@pytest.mark.parametrize(
    "damaged",
    [
        (9, 2, 1, 1, 108, 0, 5, 0, 1, 5, 3, BUY, 0),  # an order id not given yet
        (3, 2, 1, 1, 108, 0, 5, 0, 1, 5, 3, BUY, 0),  # that of another order
        (2, 3, 1, 1, 108, 0, 5, 0, 1, 5, 3, BUY, 0),
        (2, 2, 1, 2, 108, 0, 5, 0, 1, 5, 3, BUY, 0),  # an instrument that is not there
        (2, 2, 1, 1, -1, 0, 5, 0, 1, 5, 3, BUY, 0),
        (2, 2, 1, 1, 108, 1, 5, 0, 1, 5, 3, BUY, 0),  # an iceberg
        (2, 2, 1, 1, 108, 0, 0, 0, 1, 5, 3, BUY, 0),
        (2, 2, 1, 1, 108, 0, 5, 0, 3, 5, 3, BUY, 0),  # a turn that has not been
        (2, 2, 1, 1, 108, 0, 5, 0, 1, 3, 3, BUY, 0),  # an unknown reference
        (2, 2, 1, 1, 108, 0, 5, 0, 1, 5, 101, BUY, 0),
        (2, 2, 1, 1, 108, 0, 5, 0, 1, 5, 3, 3, 0),
        (2, 2, 1, 1, 108, 0, 5, 0, 1, 5, 3, BUY, 5),
    ],
)
@every_build
def test_an_impossible_one_is_refused(build, damaged):
    assert SNAPSHOT.count(RECORD) == 1
    with pytest.raises(ValueError, match="snapshot: "):
        build().restore([SNAPSHOT.replace(RECORD, UNSEEN.pack(*damaged))])


def test_below_level_3_there_are_none():
    engine = listed(MatchingEngine(level=2))
    assert lines(engine, new(1, BUY, 5, 100), floating(2, BUY, 5))[-1].endswith("INVALID_PEG")
