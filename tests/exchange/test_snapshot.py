"""Snapshots: everything that decides the next fill is in them, and rubbish is refused."""

import os
import struct
import subprocess
import sys
from pathlib import Path

import pytest
from exchange_tools import (
    BUY,
    SELL,
    batch,
    cancel,
    instrument_batch,
    listed,
    new,
    reduce,
    replace,
    reports,
    rules_batch,
    terms,
)
from hypothesis import given, settings
from hypothesis import strategies as st
from implementations import BUILDS, every_build, needs_kernel, restored

from matchengine.exchange.layout import COMMAND
from matchengine.exchange.levels import NEWEST_LEVEL
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.snapshot import (
    _COUNTERS,
    _HEADER,
    ACCOUNT,
    ORDER,
    RULE,
    TO_NEAREST,
    order_layout,
)
from matchengine.exchange.types import CommandType, ExecType, OrdType, Phase, Rule, TimeInForce

SOURCE = Path(__file__).resolve().parents[2] / "src"


def _small(build=MatchingEngine):
    engine = listed(build(), 2)
    engine.execute(batch(new(1, SELL, 5, 100), new(2, SELL, 5, 100), new(3, BUY, 4, 99), new(4, BUY, 2, 100)), 77)
    return engine


SMALL = b"".join(_small().snapshot())


def pack(*fields):
    """The record of an order that has paid no fee."""
    return order_layout(NEWEST_LEVEL).pack(*fields, TO_NEAREST)


def _restore(build, content):
    engine = build()
    engine.restore([content])
    return engine


@every_build
def test_the_queue_order_survives_even_where_ids_tell_another(build):
    engine = listed(build())
    engine.execute(batch(new(1, SELL, 5, 100), new(2, SELL, 5, 100), new(3, SELL, 5, 100), replace(1, 6, 100)), 0)
    copy = _restore(build, b"".join(engine.snapshot()))
    answer = reports(copy.execute(batch(new(9, BUY, 15, 100)), 0))
    assert [report.cl_ord_id for report in answer[2::2]] == [2, 3, 1]


@every_build
def test_counters_and_time_survive(build):
    copy = _restore(build, SMALL)
    assert copy.time == 77
    ack, taker, _ = reports(copy.execute(batch(new(9, BUY, 1, 100)), 0))
    assert (ack.order_id, taker.trade_id) == (5, 2)


@needs_kernel
@pytest.mark.parametrize("count", [4095, 4096, 4097, 8192])
def test_blocks_of_orders_may_be_full(count):
    engine = listed(MatchingEngine(), 2)
    for start in range(1, count + 1, 1000):
        names = range(start, min(start + 1000, count + 1))
        engine.execute(batch(*(new(name, SELL, 1, 1 + name % 7) for name in names)), 0)
    snapshot = b"".join(engine.snapshot())
    for build in BUILDS.values():
        copy = _restore(build, snapshot)
        assert b"".join(copy.snapshot()) == snapshot
        assert sum(level[2] for level in copy.depth(1, 9)[1]) == count


@pytest.mark.parametrize(
    ("old", "new_bytes"),
    [
        ((1, 1, 5), (1, 0, 5)),  # cl_ord_id 0
        ((2, 2, 5), (1, 2, 5)),  # an order id twice
        ((2, 2, 5), (2, 1, 5)),  # a cl_ord_id twice
        ((2, 2, 5), (9, 2, 5)),  # an order id not given yet
        ((2, 2, 5), (2, 2, 0)),  # leaves 0
        ((2, 2, 5), (2, 2, -5)),
    ],
)
@every_build
def test_an_impossible_order_is_refused(build, old, new_bytes):
    engine = listed(build())
    engine.execute(batch(new(1, SELL, 5, 100), new(2, SELL, 5, 100)), 0)
    content = b"".join(engine.snapshot())
    before, after = (ORDER.pack(number, name, 1, 100, leaves, 0) for number, name, leaves in (old, new_bytes))
    assert content.count(before) == 1
    with pytest.raises(ValueError, match="snapshot: "):
        _restore(build, content.replace(before, after))


@every_build
def test_orders_out_of_place_are_refused(build):
    engine = listed(build())
    engine.execute(batch(new(1, BUY, 5, 99), new(2, SELL, 5, 101)), 0)
    content = b"".join(engine.snapshot())
    bid, ask = pack(1, 1, 1, -99, 5, 0, 0), pack(2, 2, 1, 101, 5, 0, 0)
    assert bid + ask in content
    for crossing in (ask + bid, bid + pack(2, 2, 1, 99, 5, 0, 0), bid + pack(2, 2, 1, 101, 5, 2**63 - 5, 0)):
        with pytest.raises(ValueError, match="snapshot: "):
            _restore(build, content.replace(bid + ask, crossing))


def _ruled():
    """A crossed book in an auction, two partners, and a timer."""
    engine = listed(MatchingEngine())
    engine.execute(rules_batch((Rule.PHASE, Phase.PRE_OPEN), (Rule.CONTINUOUS_AT, 500)), 100)
    stop = new(3, SELL, 5, 0, kind=OrdType.STOP)
    later = terms(end=300) + COMMAND.pack(CommandType.CANCEL_ALL, 0, 0, 0, 0, 7, *(5 * (0,)))
    opening = new(4, BUY, 5, 100, tif=TimeInForce.AT_THE_OPENING)
    engine.execute(
        batch(new(1, BUY, 5, 105), new(2, SELL, 5, 101), terms(stop=90, partner=2) + stop, opening, later), 100
    )
    return engine


RULED = b"".join(_ruled().snapshot())


@every_build
def test_what_is_ruled_planned_and_joined_survives(build):
    copy = _restore(build, RULED)
    copy.check()
    assert copy.state_hash() == _ruled().state_hash()
    assert copy.next_end() == 400
    copy.execute(batch(), 500)
    assert [order.cl_ord_id for order in copy.open_orders(1)] == []


@pytest.mark.parametrize(
    ("old", "damaged"),
    [
        (RULE.pack(1, Rule.PHASE, Phase.PRE_OPEN), RULE.pack(1, Rule.PHASE, 3)),
        (RULE.pack(1, Rule.PHASE, Phase.PRE_OPEN), RULE.pack(2, Rule.PHASE, Phase.PRE_OPEN)),
        (RULE.pack(1, Rule.PHASE, Phase.PRE_OPEN), RULE.pack(1, Rule.PHASE, 0)),
        (RULE.pack(1, Rule.PHASE, Phase.PRE_OPEN), RULE.pack(1, Rule.CONTINUOUS_AT, 500)),
        (RULE.pack(1, Rule.PHASE, Phase.PRE_OPEN), RULE.pack(1, Rule.LOW_PRICE, 1)),  # a crossed book
        (RULE.pack(1, Rule.DUE, 500), RULE.pack(1, Rule.DUE, -1)),
        (ACCOUNT.pack(7, 400), ACCOUNT.pack(8, 400)),
        (ACCOUNT.pack(7, 400), ACCOUNT.pack(7, 0)),
    ],
)
@every_build
def test_an_impossible_rule_or_timer_is_refused(build, old, damaged):
    assert RULED.count(old) == 1
    with pytest.raises(ValueError, match="snapshot: "):
        _restore(build, RULED.replace(old, damaged))


def _reached(build=MatchingEngine, level=NEWEST_LEVEL):
    """The last trade was at 95, before an auction that still goes on: it has reached the stops 95 and 96, not 94."""
    engine = listed(build(level=level))
    engine.execute(batch(new(1, BUY, 1, 95), new(2, SELL, 1, 95)), 0)
    engine.execute(rules_batch((Rule.PHASE, Phase.VOLATILITY_AUCTION)), 0)
    stops = (terms(stop=price) + new(price, SELL, 1, 0, kind=OrdType.STOP) for price in (94, 95, 96))
    engine.execute(batch(*stops, new(3, BUY, 9, 97), new(4, BUY, 1, 98), new(5, SELL, 1, 98)), 0)
    return engine


def _triggered(engine):
    """The stop prices of the orders that are triggered when continuous trading begins."""
    answer = reports(engine.execute(rules_batch((Rule.PHASE, Phase.CONTINUOUS)), 0))
    return [report.cl_ord_id for report in answer if report.exec_type == ExecType.TRIGGERED]


@pytest.mark.parametrize("is_restored", [True, False])
@every_build
def test_a_stop_that_was_reached_before_the_snapshot_is_triggered_behind_it(build, is_restored):
    engine = restored(_reached(build)) if is_restored else _reached(build)
    engine.check()
    assert engine.state_hash() == _reached().state_hash()
    assert [order.stop_price for order in engine.open_orders(1) if order.stop_price] == [94, 95, 96]
    assert _triggered(engine) == [95, 96]


def test_stops_that_level_3_has_left_waiting_are_kept_when_the_level_is_raised():
    assert _triggered(_reached(level=3)) == []
    for level in (4, NEWEST_LEVEL):
        raised = _reached(level=3)
        raised.raise_level(level)
        assert _triggered(raised) == [96, 95]


@pytest.mark.parametrize("stop", [-1, 0, 2**63 - 1])
@every_build
def test_an_impossible_stop_price_is_refused(build, stop):
    content = b"".join(_reached().snapshot())
    kept = (0).to_bytes(8, "little") + (96).to_bytes(8, "little") + bytes(20)
    assert content.count(kept) == 1
    with pytest.raises(ValueError, match="snapshot: "):
        _restore(build, content.replace(kept, kept[:8] + stop.to_bytes(8, "little", signed=True) + kept[16:]))


@pytest.mark.parametrize(
    "record",
    [
        (3, 3, 7, -90, 5, -1, 0),  # its OCO leg is of another account
        (3, 3, 1, 90, 5, -1, 0),  # or of the other side
        (3, 3, 1, -90, 5, -1, 6),  # it takes profit, and trails
        (3, 3, 1, -90, 5, -1, 4),  # not active, and without a distance
    ],
)
@every_build
def test_an_impossible_stop_is_refused(build, record):
    with pytest.raises(ValueError, match="snapshot: "):
        _restore(build, RULED.replace(pack(3, 3, 1, -90, 5, -1, 0), pack(*record)))


@pytest.mark.parametrize("partner", [0, 1, 2, 9])
@every_build
def test_an_impossible_partner_is_refused(build, partner):
    """Order 2 is joined with order 3."""
    joined = bytes(28) + (3).to_bytes(8, "little")
    assert RULED.count(joined) == 1
    with pytest.raises(ValueError, match="snapshot: "):
        _restore(build, RULED.replace(joined, bytes(28) + partner.to_bytes(8, "little")))


def _traded():
    engine = listed(MatchingEngine())
    engine.execute(rules_batch((Rule.POSITIONS, 1)), 0)
    engine.execute(batch(new(1, SELL, 77, 100, account=8), new(2, BUY, 77, 100, account=9)), 0)
    return b"".join(engine.snapshot())


@pytest.mark.parametrize(
    ("old", "damaged"),
    [
        (_COUNTERS.pack(2, 1, 1), _COUNTERS.pack(2**63 - 1, 1, 1)),
        (_COUNTERS.pack(2, 1, 1), _COUNTERS.pack(2, 2**63 - 1, 1)),
        (struct.pack("<qq", 4, 100), struct.pack("<qq", 2**63 - 1, 100)),
        (ACCOUNT.pack(8, 2), ACCOUNT.pack(8, 2**63 - 1)),
        ((77).to_bytes(24, "little"), (2**191).to_bytes(24, "little")),
    ],
    ids=["order id", "trade id", "sequence of a book", "sequence of an account", "position"],
)
@every_build
def test_a_number_that_the_next_order_would_overflow_is_refused(build, old, damaged):
    assert old in _traded()
    with pytest.raises(ValueError, match="snapshot: "):
        _restore(build, _traded().replace(old, damaged))


def test_replicas_agree_on_the_day_from_level_2_on():
    """Snapshots of level 1 have no statistics, so a node that was restored from one has missed trades."""
    engine, again = listed(MatchingEngine(level=1)), MatchingEngine()
    engine.execute(batch(new(1, SELL, 5, 100), new(2, BUY, 3, 100)), 77)
    again.restore(engine.snapshot())
    for each in (engine, again):
        each.raise_level(2)
        each.execute(batch(new(3, BUY, 1, 100)), 78)
        assert each.day_statistics(1).volume == 1
    assert b"".join(engine.snapshot()) == b"".join(again.snapshot())


@every_build
def test_a_frozen_snapshot_does_not_move(build):
    engine = _small(build)
    chunks = engine.snapshot()
    engine.execute(batch(cancel(1), reduce(2, 1), new(8, SELL, 1, 105)), 99)
    engine.execute(instrument_batch(b"LATER"), 0)
    assert b"".join(chunks) == SMALL


@needs_kernel
def test_chunks_are_small():
    engine = listed(MatchingEngine())
    for start in range(1, 30_000, 1000):
        engine.execute(batch(*(new(name, SELL, 1, name) for name in range(start, start + 1000))), 0)
    sizes = [len(chunk) for chunk in engine.snapshot()]
    assert max(sizes) <= 2**20
    assert sum(sizes) > 2**20
    copy = MatchingEngine()
    copy.restore(engine.snapshot())
    assert copy.state_hash() == engine.state_hash()


@every_build
def test_a_snapshot_cut_short_is_refused(build):
    for length in range(len(SMALL)):
        with pytest.raises(ValueError, match="snapshot: "):
            _restore(build, SMALL[:length])


DAMAGE = {
    "other magic": b"X" + SMALL[1:],
    "other format": _HEADER.pack(b"MEXCHNGE", NEWEST_LEVEL + 2, 77) + SMALL[_HEADER.size :],
    "negative time": _HEADER.pack(b"MEXCHNGE", 2, -1) + SMALL[_HEADER.size :],
    "goes on": SMALL + b"\0",
    "too many instruments": SMALL[: _HEADER.size] + _COUNTERS.pack(4, 1, 2**32 - 1) + b"\0" * 99,
    "last order id too low": SMALL[: _HEADER.size] + _COUNTERS.pack(2, 1, 2) + SMALL[_HEADER.size + _COUNTERS.size :],
}


@pytest.mark.parametrize("content", DAMAGE.values(), ids=DAMAGE.keys())
@every_build
def test_damage_is_refused_and_changes_nothing(build, content):
    engine = _small(build)
    with pytest.raises(ValueError, match="snapshot: "):
        engine.restore([content])
    assert engine.state_hash() == _small().state_hash()


@given(st.integers(0, len(SMALL) - 1), st.integers(1, 255))
@settings(max_examples=100)
@every_build
def test_a_changed_byte_is_refused_or_gives_a_sound_exchange(build, at, change):
    content = bytearray(SMALL)
    content[at] ^= change
    try:
        engine = _restore(build, bytes(content))
    except ValueError:
        return
    assert b"".join(engine.snapshot()) == bytes(content)
    for number in range(1, len(engine.instruments) + 1):
        bids, asks = engine.depth(number, 10)
        assert not bids or not asks or bids[0][0] < asks[0][0]


@given(st.lists(st.binary(max_size=40), max_size=6))
@every_build
def test_rubbish_is_refused(build, chunks):
    with pytest.raises(ValueError, match="snapshot: "):
        build().restore(chunks)


@pytest.mark.ci
def test_the_state_hash_does_not_depend_on_the_process():
    """Nothing may follow from the order of a set or the hash of a string."""
    program = (
        "from exchange_tools import *\n"
        "from matchengine.exchange.matching_engine import MatchingEngine\n"
        "engine = listed(MatchingEngine(kernel=False), 9)\n"
        "places = [{'instrument': 1 + n % 9, 'account': n % 4} for n in range(500)]\n"
        "orders = [new(n, 1 + n % 2, 1 + n % 7, 99 + n % 5, **places[n]) for n in range(1, 500)]\n"
        "answer = engine.execute(batch(*orders), 5)\n"
        "import hashlib\n"
        "print(engine.state_hash().hex(), hashlib.sha256(answer).hexdigest())\n"
    )
    path = os.pathsep.join((str(SOURCE), str(Path(__file__).parent)))
    outputs = {
        subprocess.run(
            [sys.executable, "-c", program],
            env={"PYTHONHASHSEED": seed, "PYTHONPATH": path},
            capture_output=True,
            text=True,
            check=True,
        ).stdout
        for seed in ("0", "1", "4242")
    }
    assert len(outputs) == 1
