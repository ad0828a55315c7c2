"""The sessions of gateways: only the gateway that has claimed one last acts in it, and numbers go with their orders."""

import pytest
from exchange_tools import BUY, SELL, batch, cancel, listed, new, reports, terms
from hypothesis import given
from hypothesis import strategies as st
from implementations import ReferenceEngine, every_build

from matchengine.exchange.client_ids import number_of, pack_text
from matchengine.exchange.gateway_sessions import (
    MAX_GATEWAY_SESSIONS,
    GatewaySession,
    GatewaySessions,
    SessionAction,
    SessionChange,
    pack_changes,
    pack_ordered_changes,
    read_answer,
)
from matchengine.exchange.layout import ANSWER_HEADER, BATCH_HEADER, COMMAND, KIND_SESSION_ORDERS, VERSION
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.types import OrdType, Reason

CLAIM, STORE, FORGET = SessionAction


def store(name, epoch, *numbers):
    return SessionChange(STORE, name, GatewaySession(epoch, *numbers))


def change(engine, *changes):
    return read_answer(engine.execute(pack_changes(changes), 0))


def session_batch(changes, *commands, texts=b""):
    """Commands, and changes given as (first record, records, change)."""
    body = b"".join(commands)
    header = BATCH_HEADER.pack(VERSION, KIND_SESSION_ORDERS, 0, len(body) // COMMAND.size)
    return header + body + pack_ordered_changes(changes) + texts


def told(engine, content):
    return [report.short() for report in reports(engine.execute(content, 0))]


@every_build
def test_the_last_claim_counts(build):
    engine = build()
    assert change(engine, SessionChange(CLAIM, "A")) == [GatewaySession(1)]
    assert change(engine, store("A", 1, 5, 6, 4, 3)) == [GatewaySession(1, 5, 6, 4, 3)]
    assert change(engine, SessionChange(CLAIM, "A")) == [GatewaySession(2, 5, 6, 4, 3)]
    assert change(engine, store("A", 1, 9, 9, 9, 9)) == [GatewaySession(2, 5, 6, 4, 3)]
    assert change(engine, store("A", 3, 9, 9, 9, 9)) == [GatewaySession(2, 5, 6, 4, 3)]
    assert change(engine, SessionChange(FORGET, "A"), store("A", 2, 9), store("A", 0, 9)) == 3 * [GatewaySession()]


@every_build
def test_a_gateway_cannot_go_on_with_a_session_that_was_forgotten_and_claimed_again(build):
    engine = listed(build())
    ((epoch, *_),) = change(engine, SessionChange(CLAIM, "A"))
    change(engine, SessionChange(FORGET, "A"))
    (claimed,) = change(engine, SessionChange(CLAIM, "A"))
    assert change(engine, store("A", epoch, 9, 9, 9, 9)) == [claimed]
    assert told(engine, session_batch([(0, 1, store("A", epoch, 9))], ORDER)) == [
        "REJECTED REJECTED #1 leaves=0 cum=0 ACCOUNT_NOT_GRANTED"
    ]


@every_build
def test_orders_are_executed_if_and_only_if_their_numbers_are_stored(build):
    engine = listed(build())
    change(engine, SessionChange(CLAIM, "B"), SessionChange(CLAIM, "A"), SessionChange(CLAIM, "B"))
    stop = terms(stop=105) + new(3, BUY, 1, 106, kind=OrdType.STOP_LIMIT)
    orders = (new(1, BUY, 1, 100), new(2, BUY, 1, 100), stop, new(4, SELL, 1, 100), cancel(1))
    changes = [(1, 3, store("B", 1, 7)), (4, 1, store("A", 2, 8)), (5, 1, store("A", 9, 9))]
    assert told(engine, session_batch(changes, *orders)) == [
        "NEW NEW #1 leaves=1 cum=0",
        "REJECTED REJECTED #2 leaves=0 cum=0 ACCOUNT_NOT_GRANTED",
        "REJECTED REJECTED #3 leaves=0 cum=0 ACCOUNT_NOT_GRANTED",
        "NEW NEW #4 leaves=1 cum=0",
        "TRADE FILLED #4 leaves=0 cum=1 1@100",
        "TRADE FILLED #1 leaves=0 cum=1 1@100",
        "CANCEL_REJECTED REJECTED #0 leaves=0 cum=0 ACCOUNT_NOT_GRANTED",
    ]
    assert engine.gateway_sessions.all() == {"A": GatewaySession(2, 8), "B": GatewaySession(3)}


@every_build
def test_texts_follow_the_changes(build):
    engine = listed(build())
    change(engine, SessionChange(CLAIM, "A"))
    order = new(number_of("a-1"), BUY, 1, 100)
    content = session_batch([(0, 1, store("A", 1, 2))], order, texts=pack_text(1, "a-1"))
    assert len(told(engine, content)) == 1
    assert engine.text_id(1, number_of("a-1")) == "a-1"


ORDER = new(1, BUY, 1, 100)
GOOD = (0, 1, store("A", 1, 2))
MALFORMED = {
    "changes cut short": session_batch([GOOD], ORDER)[:-1],
    "no changes": session_batch([GOOD], ORDER)[: BATCH_HEADER.size + COMMAND.size],
    "records that are not there": session_batch([(1, 1, store("A", 1, 2))], ORDER),
    "records of another change": session_batch([GOOD, (0, 1, store("A", 1, 2))], ORDER),
    "a claim among orders": session_batch([GOOD, (0, 1, SessionChange(CLAIM, "A"))], ORDER),
    "texts that are none": session_batch([GOOD], ORDER, texts=b"x"),
    "a change too few": pack_changes([SessionChange(CLAIM, "A")])[:-1],
    "a change too many": pack_changes([SessionChange(CLAIM, "A")]) + b"x",
    "an unknown action": pack_changes([SessionChange(CLAIM, "A"), SessionChange(4, "A")]),
    "no name": pack_changes([SessionChange(CLAIM, "")]),
    "a name that is too long": pack_changes([SessionChange(CLAIM, 65 * "A")]),
    "a name that cannot be printed": pack_changes([SessionChange(CLAIM, "A\x01")]),
}


@pytest.mark.parametrize("content", MALFORMED.values(), ids=MALFORMED.keys())
@every_build
def test_a_malformed_batch_changes_nothing(build, content):
    engine = listed(build())
    change(engine, SessionChange(CLAIM, "A"))
    before = engine.state_hash()
    (report,) = reports(engine.execute(content, 0))
    assert Reason(report.reason) is Reason.MALFORMED_BATCH
    assert engine.state_hash() == before


@every_build
def test_below_level_4_there_are_none(build):
    engine = listed(build(level=3))
    for content in (pack_changes([SessionChange(CLAIM, "A")]), session_batch([], ORDER)):
        (report,) = reports(engine.execute(content, 0))
        assert Reason(report.reason) is Reason.MALFORMED_BATCH
    before = engine.state_hash()
    engine.raise_level(4)
    assert engine.state_hash() == before


@every_build
def test_from_level_7_on_a_session_knows_when_its_numbers_began(build):
    engine = listed(build(level=6))
    change(engine, SessionChange(CLAIM, "A"), SessionChange(CLAIM, "B"))
    dated = store("A", 1, 5, 6, 4, 3, 99)
    for content in (pack_changes([dated]), session_batch([(0, 1, dated)], ORDER)):
        (report,) = reports(engine.execute(content, 0))
        assert Reason(report.reason) is Reason.MALFORMED_BATCH
    engine.raise_level(7)
    engine.execute(session_batch([(0, 1, dated)], ORDER), 0)
    claimed = change(engine, SessionChange(CLAIM, "B"), SessionChange(CLAIM, "A"))
    assert claimed == [GatewaySession(3), GatewaySession(4, 5, 6, 4, 3, 99)]


def test_their_number_is_bounded():
    engine = MatchingEngine()
    for start in range(0, MAX_GATEWAY_SESSIONS, 512):
        change(engine, *(SessionChange(CLAIM, f"{start + n}") for n in range(512)))
    assert change(engine, SessionChange(CLAIM, "more"), SessionChange(CLAIM, "7")) == [
        GatewaySession(),
        GatewaySession(MAX_GATEWAY_SESSIONS + 1),
    ]
    change(engine, SessionChange(FORGET, "7"))
    assert change(engine, SessionChange(CLAIM, "more")) == [GatewaySession(MAX_GATEWAY_SESSIONS + 2)]
    copy = MatchingEngine()
    copy.restore(engine.snapshot())
    assert len(copy.gateway_sessions.all()) == MAX_GATEWAY_SESSIONS


numbers = st.tuples(*(7 * [st.integers(0, 3)])).map(GatewaySession._make)
changes = st.builds(SessionChange, st.sampled_from(SessionAction), st.sampled_from("AB"), numbers)


@given(st.lists(changes, max_size=12), st.lists(changes, max_size=3))
@pytest.mark.ci
def test_a_snapshot_goes_on_where_it_was_taken(before, after):
    engine, copy, reference = MatchingEngine(), MatchingEngine(), ReferenceEngine()
    for each in before:
        assert change(engine, each) == change(reference, each)
    copy.restore(engine.snapshot())
    assert engine.state_hash() == copy.state_hash() == reference.state_hash()
    assert change(copy, *after) == change(engine, *after)


@pytest.mark.parametrize(
    ("old", "damaged"),
    [
        (b"\x01B", b"\x01A"),
        (b"\x01B", b"\x01\x07"),
        (b"\x02\x01B", b"\x01\x01B"),
        (b"B\x02\0\0\0", b"B\0\0\0\0"),
        (b"B\x02\0\0\0", b"B\x03\0\0\0"),
    ],
)
def test_impossible_sessions_are_refused(old, damaged):
    engine = MatchingEngine()
    change(engine, SessionChange(CLAIM, "A"), SessionChange(CLAIM, "B"))
    content = b"".join(engine.snapshot())
    assert content.count(old) == 1
    with pytest.raises(ValueError, match="snapshot: "):
        MatchingEngine().restore([content.replace(old, damaged)])


def test_without_sessions_a_table_is_empty():
    assert GatewaySessions().all() == {}
    assert ANSWER_HEADER.unpack_from(MatchingEngine().execute(pack_changes([]), 0))[3] == 0
    assert reports(MatchingEngine().execute(batch(), 0)) == []
