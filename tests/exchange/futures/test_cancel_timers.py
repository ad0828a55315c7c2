"""An account's cancel timer in each contract."""

from functools import partial

import pytest
from futures_tools import AN_HOUR, BUY, SELL, START, Desk
from implementations import restored

from matchengine.exchange import levels
from matchengine.exchange.codec import pack_batch
from matchengine.exchange.layout import KIND_TIME
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.v1 import exchange_pb2 as pb


@pytest.fixture
def desk():
    desk = Desk()
    desk.list("D", "0.1", "0.001")
    for symbol in "CD":
        desk.set_mark("900", symbol=symbol)
    for account in 1, 2:
        desk.fund(account, "1000")
        for symbol in "CD":
            desk.order(account, BUY, "1", "900", symbol=symbol)
    desk.order(1, SELL, "1", stop_price="800")
    return desk


def set_timer(desk, symbol, hours, account=1, **terms):
    (report,) = desk.send(pb.Command(account=account, cancel_all={"symbol": symbol, "after": hours * AN_HOUR, **terms}))
    return report.reason


def canceled(rows):
    return [(row.account, row.symbol) for row in rows if row.order_id]


def test_a_timer_is_renewed_and_stopped_apart_from_all_others(desk):
    for symbol, hours in ("C", 1), ("D", 1), ("D", 3), ("", 0):
        assert not set_timer(desk, symbol, hours)
    set_timer(desk, "C", 2, account=2)
    set_timer(desk, "C", 0, account=2)
    assert [canceled(desk.wait(1)) for _ in range(4)] == [[(1, "C")], [], [(1, "D")], []]


def test_timers_are_in_the_snapshot_and_in_the_hash(desk):
    set_timer(desk, "D", 1, account=2)
    set_timer(desk, "D", 1)
    copy = restored(desk.engine)
    assert copy.state_hash() == desk.engine.state_hash()
    assert copy.next_end() == START + AN_HOUR
    assert canceled(desk.wait(1)) == [(1, "D"), (2, "D")]
    copy.execute(pack_batch(b""), desk.time)
    assert copy.state_hash() == desk.engine.state_hash()
    early, late = Desk(), Desk()
    set_timer(early, "C", 1)
    set_timer(late, "C", 2)
    assert early.engine.state_hash() != late.engine.state_hash()


def test_a_repair_of_time_keeps_the_delay(desk):
    desk.wait(50)
    set_timer(desk, "C", 1)
    desk.time = START
    desk.execute(pack_batch(b"", KIND_TIME))
    assert desk.engine.next_end() == START + AN_HOUR


def test_a_timer_needs_both_sides_a_possible_delay_and_its_level(desk):
    assert set_timer(desk, "C", 1, side=pb.SIDE_BUY) == "TERMS_NOT_ALLOWED"
    assert set_timer(desk, "C", -1) == set_timer(desk, "C", 2**63 // AN_HOUR) == "INVALID_EXPIRE_TIME"
    assert set_timer(Desk(build=partial(MatchingEngine, level=levels.FUTURES)), "C", 1) == "TERMS_NOT_ALLOWED"
