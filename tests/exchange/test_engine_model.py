"""What holds for any commands, on the kernel and on the reference book."""

import random
from itertools import chain

import pytest
from exchange_tools import (
    BATCH_HEADER,
    COMMAND,
    batch,
    instrument_batch,
    listed,
    reports,
)
from hypothesis import example, given, settings
from hypothesis import strategies as st
from implementations import ReferenceEngine, every_build
from random_batches import Market, random_command

from matchengine.exchange.layout import TERMS, NewerLayoutError
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.types import MAX_INT64, CommandType, ExecType, OrdStatus, Rule

PRICES = st.integers(95, 105)
QUANTITIES = st.integers(1, 12)
NAMES = st.integers(1, 12)
ACCOUNTS = st.integers(1, 2)
LIVE = (OrdStatus.NEW, OrdStatus.PARTIALLY_FILLED)


def _record(kind, side=0, how=0, flags=0, instrument=0, account=1, invalid=0, name=0, orig=0, price=0, quantity=0):
    return COMMAND.pack(kind, side, how, flags, instrument, account, invalid, name, orig, price, quantity)


def _settings(seed):
    market = Market(random.Random(seed))
    return market.limits_batch() if seed % 4 == 3 else market.rules_batch()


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
special_orders = st.builds(lambda seed: random_command(random.Random(seed)), st.integers(0, 2**32))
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
rules = st.builds(_settings, st.integers(0, 2**32))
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
whole_commands = commands.filter(lambda records: records[-COMMAND.size] != CommandType.TERMS)


@every_build
@given(st.lists(whole_commands, max_size=80), st.data())
@settings(max_examples=60)
@pytest.mark.ci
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


@every_build
@given(st.lists(commands, max_size=60), st.lists(commands, max_size=40), st.integers(1, 70))
@settings(max_examples=60)
@pytest.mark.ci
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


@given(st.one_of(st.binary(max_size=300), almost_batches), st.integers(-(2**70), 2**70))
@example(b"", 0)
@settings(max_examples=250)
@pytest.mark.ci
def test_arbitrary_bytes_are_answered(content, stamp):
    engine, reference = listed(MatchingEngine()), listed(ReferenceEngine())
    try:
        answer = engine.execute(content, stamp)
    except NewerLayoutError:
        assert content[0] > 1
        assert engine.time == 0
        return
    assert answer == reference.execute(content, stamp)


@given(st.lists(st.binary(min_size=COMMAND.size, max_size=COMMAND.size), max_size=8))
@settings(max_examples=120)
def test_arbitrary_records_are_answered(records):
    engine, reference = listed(MatchingEngine()), listed(ReferenceEngine())
    assert engine.execute(batch(*records), 0) == reference.execute(batch(*records), 0)


@given(st.integers(0, 255), st.integers(0, 255), st.integers(-2, 2), st.integers(-2, 2), st.binary(max_size=34))
@settings(max_examples=120)
def test_arbitrary_definitions_are_answered(price_decimals, quantity_decimals, tick, lot, symbol):
    packed = instrument_batch(symbol, price_decimals, quantity_decimals, tick, lot)
    engine, reference = MatchingEngine(), ReferenceEngine()
    for _ in range(2):
        assert engine.execute(packed, 0) == reference.execute(packed, 0)
    assert engine.state_hash() == reference.state_hash()
