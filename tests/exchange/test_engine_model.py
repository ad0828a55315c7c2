"""The engine and the reference, held equal on reports, levels and state hash after every command."""

from __future__ import annotations

import random
from itertools import chain

import pytest
from exchange_tools import (
    ANSWER_HEADER,
    BATCH_HEADER,
    COMMAND,
    TERMS,
    batch,
    instrument_batch,
    listed,
    reports,
)
from hypothesis import example, given, settings
from hypothesis import strategies as st
from kernel_builds import BUILDS, limited_work
from random_batches import SPECIAL, random_rules, random_special_order
from trade_rules import TradeRules

from matchengine.exchange.base_engine import NEWEST_LEVEL
from matchengine.exchange.layout import NewerLayoutError
from matchengine.exchange.reference_book import ReferenceEngine
from matchengine.exchange.types import A_DAY, MAX_INT64, CommandType, ExecType, OrdStatus, Rule

PRICES = st.integers(95, 105)
QUANTITIES = st.integers(1, 12)
NAMES = st.integers(1, 12)
ACCOUNTS = st.integers(1, 2)
every_build = pytest.mark.parametrize("build", BUILDS.values(), ids=BUILDS)
LIVE = (OrdStatus.NEW, OrdStatus.PARTIALLY_FILLED)


def _record(kind, side=0, how=0, flags=0, instrument=0, account=1, invalid=0, name=0, orig=0, price=0, quantity=0):
    return COMMAND.pack(kind, side, how, flags, instrument, account, invalid, name, orig, price, quantity)


new_orders = st.builds(
    _record,
    st.just(CommandType.NEW),
    side=st.sampled_from((1, 2)),
    how=st.sampled_from((0x12, 0x12, 0x12, 0x32, 0x42)),
    flags=st.sampled_from((0, 0, 0, 0, 4, 8, 12, 16, 32, 40)),
    instrument=st.sampled_from((1, 1, 1, 2)),
    account=ACCOUNTS,
    name=NAMES,
    price=PRICES,
    quantity=QUANTITIES,
)
market_orders = st.builds(
    _record,
    st.just(CommandType.NEW),
    side=st.sampled_from((1, 2)),
    how=st.sampled_from((0x11, 0x31, 0x41)),
    flags=st.sampled_from((0, 0, 4, 16)),
    instrument=st.sampled_from((1, 2)),
    account=ACCOUNTS,
    name=NAMES,
    quantity=QUANTITIES,
)
amends = st.builds(
    _record,
    st.sampled_from((CommandType.CANCEL, CommandType.REDUCE, CommandType.REPLACE, CommandType.REPLACE)),
    account=ACCOUNTS,
    orig=NAMES,
    price=PRICES,
    quantity=QUANTITIES,
)
replaces = st.builds(
    _record,
    st.just(CommandType.REPLACE),
    flags=st.one_of(st.integers(0, 3), st.integers(0, 63)),
    instrument=st.sampled_from((0, 0, 1, 2)),
    account=ACCOUNTS,
    name=st.one_of(st.just(0), NAMES),
    orig=NAMES,
    price=PRICES,
    quantity=QUANTITIES,
)
partial_replaces = st.one_of(
    st.builds(
        _record, st.just(CommandType.REPLACE), flags=st.just(64), account=ACCOUNTS, orig=NAMES, quantity=QUANTITIES
    ),
    st.builds(_record, st.just(CommandType.REPLACE), flags=st.just(128), account=ACCOUNTS, orig=NAMES, price=PRICES),
)
special_orders = st.builds(
    lambda seed, how, account: random_special_order(random.Random(seed), account, how),
    st.integers(0, 2**32),
    st.sampled_from(SPECIAL),
    ACCOUNTS,
)
mass_cancels = st.builds(
    _record,
    st.just(CommandType.CANCEL_ALL),
    side=st.sampled_from((0, 0, 1, 2, 3)),
    instrument=st.sampled_from((0, 0, 1, 2, 3)),
    account=ACCOUNTS,
)
odd_terms = st.builds(
    lambda trail, peg, numbers, partner, command: (
        TERMS.pack(CommandType.TERMS, trail, *peg, *numbers, partner) + command
    ),
    st.sampled_from((0, 0, 1, 2, 3, 255)),
    st.sampled_from(
        (
            *((0, 0), (0, 0), (0, 1), (2, -1), (4, 0), (5, 2**31 - 1), (5, -(2**31)), (3, 0)),
            *((8, 0), (10, 0), (12, 100), (12, 101), (13, -100), (13, -101), (14, 0), (138, 0)),
        )
    ),
    st.lists(st.sampled_from((-(2**63), -1, 0, 1, MAX_INT64)), min_size=4, max_size=4),
    st.sampled_from((0, 1, 2, 2**64 - 1)),
    st.one_of(new_orders, amends, mass_cancels),
)
rules = st.builds(lambda seed: random_rules(random.Random(seed)), st.integers(0, 2**32))
#: Without the one that hides the maker's side of a trade from the taker.
told_rules = rules.filter(lambda packed: Rule.ANONYMOUS not in packed[BATCH_HEADER.size + 1 :: COMMAND.size])
EDGES = st.sampled_from((-(2**63), -1, 0, 1, 100, MAX_INT64 - 1, MAX_INT64))
odd_commands = st.builds(
    _record,
    st.sampled_from((*CommandType, 0, 255)),
    side=st.sampled_from((0, 1, 2, 3)),
    how=st.sampled_from((0, 0x11, 0x12, 0x13, 0x32, 0x22, 0xFF)),
    flags=st.sampled_from((0, 0, 1, 2, 3, 4, 255)),
    instrument=st.sampled_from((0, 1, 2, 3, 2**32 - 1)),
    account=st.sampled_from((0, 1, 2, 2**32 - 1)),
    invalid=st.sampled_from((0, 0, 0, 11, 24, 65, 99, 300, 2**32 - 1)),
    name=st.sampled_from((0, 1, 2, 3, 2**64 - 1)),
    orig=st.sampled_from((0, 1, 2, 3, 2**64 - 1)),
    price=EDGES,
    quantity=EDGES,
)
commands = st.one_of(
    *(new_orders, new_orders, special_orders, special_orders, amends, amends, replaces, partial_replaces),
    *(market_orders, mass_cancels, odd_commands, odd_terms),
)
#: Without terms that belong to no command: those belong to the next one, which may be in another batch.
whole_commands = commands.filter(lambda record: len(record) > COMMAND.size or record[0] != CommandType.TERMS)


def _check_levels(engine, reference):
    for number in (1, 2):
        depth = engine.depth(number, 1000)
        assert depth == reference.depth(number, 1000)
        bids, asks = depth
        is_apart = not bids or not asks or bids[0][0] < asks[0][0]
        assert is_apart or engine.rule(number, Rule.PHASE), "a crossed book"


def _restored(engines):
    """New engines of the same builds, all from the one snapshot that the old ones write."""
    (snapshot,) = {b"".join(engine.snapshot()) for engine in engines}
    restored = [type(engine)(seed=5, is_recorded=True) for engine in engines]
    for engine in restored:
        engine.restore([snapshot])
    return restored


@given(
    st.one_of(
        st.lists(commands, max_size=20), st.lists(st.one_of(rules, *(9 * (commands,))), min_size=40, max_size=120)
    ),
    st.data(),
)
@settings(max_examples=80)
def test_all_builds_equal_the_reference_after_every_command(records, data):
    """Byte for byte, at each level, also in their snapshots, from which they go on now and then.

    No trade is beyond a limit, passes over an order that comes first, or is one that its owner prevents.  The
    updates of the feed lead to the books.
    """
    level = data.draw(st.integers(0, NEWEST_LEVEL))
    engines = [listed(build(level=level, is_recorded=True), 2) for build in BUILDS.values()]
    reference = listed(ReferenceEngine(level), 2)
    trade_rules = TradeRules(reference)
    pauses = data.draw(st.sets(st.integers(0, 120), max_size=6))
    pace = data.draw(st.sampled_from((1, A_DAY // 5)))
    for number, record in enumerate(records):
        if number in pauses:
            engines = _restored(engines)
        # Rules come as whole batches.
        packed = record if len(record) % COMMAND.size else batch(record)
        answer, told, updates = trade_rules.execute(packed, number * pace)
        assert [engine.execute(packed, number * pace) for engine in engines] == [answer] * len(engines)
        for engine in engines:
            assert b"".join(engine.take_notices())[ANSWER_HEADER.size :] == told
        assert [b"".join(engine.take_updates()) for engine in engines] == [updates] * len(engines)
        state = reference.state_hash()
        for engine in engines:
            engine.check()
            assert engine.state_hash() == state
            _check_levels(engine, reference)


def _steps(engine, packed, work):
    """Execute in steps of ``work`` commands and fills; every step but the last one leaves something to do."""
    execution = engine.begin(packed, 0)
    with limited_work(type(engine), work):
        while (chunks := execution.step()) is None:
            pass
    return b"".join(chunks)


@pytest.mark.long
@every_build
@given(st.lists(st.one_of(new_orders, amends, commands), min_size=20, max_size=120), st.data())
@settings(max_examples=60)
def test_engine_equals_reference_batch_by_batch(build, records, data):
    """In steps of every size, and with the books written and read back in between."""
    engine, reference = listed(build(), 2), listed(ReferenceEngine(), 2)
    start = 0
    while start < len(records):
        end = start + data.draw(st.integers(5, 40))
        packed = batch(*records[start:end])
        assert reports(_steps(engine, packed, data.draw(st.integers(1, 9)))) == reports(reference.execute(packed, 0))
        engine.check()
        if data.draw(st.booleans()):
            engine, restored = build(data.draw(st.integers(0, 2**63 - 1))), engine
            engine.restore(restored.snapshot())
            engine.check()
        start = end
    _check_levels(engine, reference)
    assert engine.state_hash() == reference.state_hash()


@pytest.mark.long(every=2)
@every_build
@given(st.lists(whole_commands, max_size=80), st.data())
@settings(max_examples=60)
def test_state_hash_and_reports_do_not_depend_on_batches(build, records, data):
    one, many = listed(build(), 2), listed(build(), 2)
    at_once = reports(one.execute(batch(*records), 7))
    in_parts, start = [], 0
    while start < len(records):
        size = data.draw(st.integers(1, 20))
        part = reports(many.execute(batch(*records[start : start + size]), 7))
        in_parts += [report._replace(command=report.command + start) for report in part]
        start += size
    assert at_once == in_parts
    assert one.state_hash() == many.state_hash()


@pytest.mark.long(every=2)
@every_build
@given(st.lists(commands, max_size=60), st.lists(commands, max_size=40), st.integers(1, 70))
@settings(max_examples=60)
def test_a_restored_engine_behaves_the_same(build, before, after, chunk):
    engine = listed(build(), 2)
    engine.execute(batch(*before), 12345)
    frozen, at_freezing = engine.snapshot(), engine.state_hash()
    later = engine.execute(batch(*after), 0)
    content = b"".join(frozen)
    other = build()
    other.restore(content[at : at + chunk] for at in range(0, len(content), chunk))
    assert other.state_hash() == at_freezing
    assert other.time == 12345
    assert other.execute(batch(*after), 0) == later
    assert other.state_hash() == engine.state_hash()


@every_build
@given(st.lists(st.one_of(told_rules, *(9 * (commands,))), max_size=80))
@settings(max_examples=60)
def test_every_report_keeps_the_rules_of_fix(build, records):
    """Live: quantity = leaves + cum, unless amended; ended: leaves 0; cum never falls; nothing is lost."""
    engine = listed(build(), 2)
    submitted, cum, ended = {}, {}, set()
    traded = {}
    # Rules come as whole batches.
    answers = [engine.execute(record if len(record) % COMMAND.size else batch(record), 0) for record in records]
    for report in chain.from_iterable(map(reports, answers)):
        order = report.order_id
        if not order or report.exec_type == ExecType.CANCEL_REJECTED:
            continue
        assert order not in ended
        assert report.cum_qty >= cum.get(order, 0)
        cum[order] = report.cum_qty
        if report.exec_type in (ExecType.NEW, ExecType.REPLACED, ExecType.RESTATED):
            submitted[order] = report.leaves_qty + report.cum_qty
        if report.exec_type == ExecType.TRADE:
            traded.setdefault(report.trade_id, []).append((report.last_px, report.last_qty))
        if report.ord_status in LIVE:
            assert report.leaves_qty == submitted[order] - report.cum_qty > 0
            assert (report.ord_status == OrdStatus.NEW) is (report.cum_qty == 0)
        else:
            assert report.leaves_qty == 0
            ended.add(order)
    assert all(len(sides) == 2 and sides[0] == sides[1] for sides in traded.values())
    for order in submitted.keys() - ended:
        assert engine.order_by_id(order).leaves_qty == submitted[order] - cum[order]
    assert engine.totals()[0] == len(submitted.keys() - ended)


almost_batches = st.builds(
    lambda version, kind, reserved, count, body: BATCH_HEADER.pack(version, kind, reserved, count) + body,
    st.sampled_from((0, 1, 1, 1, 2)),
    st.integers(0, 3),
    st.sampled_from((0, 0, 0, 1)),
    st.integers(0, 3),
    st.one_of(
        st.binary(max_size=60),
        st.binary(min_size=COMMAND.size, max_size=COMMAND.size),
        st.builds(lambda tail: instrument_batch()[BATCH_HEADER.size :] + tail, st.binary(max_size=2)),
    ),
)


@pytest.mark.long(every=2)
@every_build
@given(st.one_of(st.binary(max_size=300), almost_batches), st.integers(-(2**70), 2**70))
@example(b"", 0)
@settings(max_examples=250)
def test_arbitrary_bytes_are_answered(build, content, stamp):
    engine, reference = listed(build()), listed(ReferenceEngine())
    try:
        answer = engine.execute(content, stamp)
    except NewerLayoutError:
        assert content[0] > 1
        assert engine.time == 0
        return
    assert answer == reference.execute(content, stamp)


@every_build
@given(st.lists(st.binary(min_size=COMMAND.size, max_size=COMMAND.size), max_size=8))
@settings(max_examples=120)
def test_arbitrary_records_are_answered(build, records):
    engine, reference = listed(build()), listed(ReferenceEngine())
    assert engine.execute(batch(*records), 0) == reference.execute(batch(*records), 0)


@every_build
@given(st.integers(0, 255), st.integers(0, 255), st.integers(-2, 2), st.integers(-2, 2), st.binary(max_size=34))
@settings(max_examples=120)
def test_arbitrary_definitions_are_answered(build, price_decimals, quantity_decimals, tick, lot, symbol):
    packed = instrument_batch(symbol, price_decimals, quantity_decimals, tick, lot)
    engine, reference = build(), ReferenceEngine()
    for _ in range(2):
        assert engine.execute(packed, 0) == reference.execute(packed, 0)
    assert engine.state_hash() == reference.state_hash()
