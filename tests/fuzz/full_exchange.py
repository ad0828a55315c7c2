"""Batches of every kind and snapshots with every part, at an exchange with rules, limits and all types of orders."""

from __future__ import annotations

from random import Random

from exchange_tools import listed
from random_batches import random_batch, random_unseen_batch

from matchengine.cli.entry_text import entry_text
from matchengine.exchange import layout
from matchengine.exchange.client_ids import FIRST_TEXT, pack_text
from matchengine.exchange.codec import Attributes
from matchengine.exchange.full_reports import count_full_reports
from matchengine.exchange.gateway_sessions import (
    GatewaySession,
    SessionAction,
    SessionChange,
    pack_changes,
    pack_ordered_changes,
)
from matchengine.exchange.grants import pack_grants, pack_traders
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.recorder import RecordedOrder, Recorder
from matchengine.exchange.recording import BestRecorder
from matchengine.replication.raft.types import Entry
from matchengine.replication.sessions import command_envelope
from matchengine.venue.typed_records import full_rows

_TIME = 100
_ORDER = layout.COMMAND.pack(ord("D"), 1, 18, 0, 1, 1, 0, FIRST_TEXT, 0, 90, 10)
_STORE = SessionChange(SessionAction.STORE, "desk", GatewaySession(1, 2, 3, 1, 1))
_SETTINGS = (
    pack_grants("tom", [(1, 2), (7, 7)], is_grant=True),
    pack_changes([SessionChange(SessionAction.CLAIM, "desk")]),
    layout.BATCH_HEADER.pack(1, layout.KIND_TEXT_ORDERS, 0, 1) + _ORDER + pack_text(1, "first"),
)
BATCHES = (
    *_SETTINGS,
    layout.BATCH_HEADER.pack(1, layout.KIND_SESSION_ORDERS, 0, 1)
    + _ORDER
    + pack_ordered_changes([(0, 1, _STORE)])
    + pack_text(1, "second"),
    pack_traders([("tom", 1)], _SETTINGS[2]),
    *(make(Random(seed), 6) for make in (random_batch, random_unseen_batch) for seed in range(12)),
)


def _snapshot(seed: int, level: int) -> bytes:
    engine, chance = listed(MatchingEngine(level=level, is_recorded=True), 2), Random(seed)
    for batch in (*_SETTINGS, *(make(chance, 6) for make in (random_batch, random_unseen_batch) * 8)):
        engine.execute(batch, _TIME)
    return b"".join(engine.snapshot())


_NEWEST = MatchingEngine().level
SNAPSHOTS = (*(_snapshot(seed, _NEWEST) for seed in range(6)), *(_snapshot(level, level) for level in range(_NEWEST)))


def _restored(snapshot: bytes) -> MatchingEngine:
    engine = MatchingEngine(is_recorded=True)
    engine.restore([snapshot])
    return engine


def _execute(engine: MatchingEngine, batch: bytes) -> bytes:
    """The full reports of a batch, which can be read."""
    engine.execute(batch, _TIME + 1)
    records = b"".join(engine.take_full_reports())
    full_rows(records, engine.instruments)
    return records


_INSTRUMENTS = _restored(SNAPSHOTS[0]).instruments
FULL_REPORTS = tuple(filter(None, (_execute(_restored(SNAPSHOTS[0]), batch) for batch in BATCHES[2:12])))
RECORDED_ORDERS = (
    RecordedOrder(1, 5, 9, 9, 2, 1).pack()
    + RecordedOrder(2, 5, 0, 0, 2, 6, 32, None, Attributes(expire_time=7)).pack(),
    RecordedOrder(2**40, 9, 9, 11, 4, 0, 5, 2**125, Attributes(stop_price=3)).pack(),
)


def _restore_own(engine: MatchingEngine, snapshot: bytes) -> None:
    """Only the bytes of others may be refused."""
    try:
        engine.restore([snapshot])
    except ValueError as error:
        raise AssertionError(f"the engine refuses its own snapshot: {error}") from error


def run_snapshot(data: bytes) -> None:
    """Some tables are taken in any order, so it is the engine's own snapshot that has to come back unchanged."""
    engine, again = MatchingEngine(is_recorded=True), MatchingEngine(is_recorded=True)
    engine.restore([data])
    own = b"".join(engine.snapshot())
    _restore_own(again, own)
    assert b"".join(again.snapshot()) == own
    for batch in BATCHES[::4]:
        _execute(engine, batch)
    _restore_own(again, b"".join(engine.snapshot()))


def run_batch(data: bytes) -> None:
    """As a trader and as an administrator; the state must then be one that a node can restore."""
    entry_text(Entry(1, 1, data=command_envelope(1, 1, 0, data)))
    engine = _restored(SNAPSHOTS[0])
    for batch in (engine.grants.screened(data, "trader tom", engine.level), data):
        _execute(engine, batch)
    MatchingEngine(is_recorded=True).restore(engine.snapshot())


def run_recorded_orders(data: bytes) -> None:
    """Both recorders take the same bytes, and make the same of them."""
    outcomes = []
    for recorder in (Recorder(1), BestRecorder(1)):
        try:
            outcomes.append((recorder.load_orders(data), list(recorder.freeze())))
        except ValueError as error:
            outcomes.append(str(error))
    assert outcomes[0] == outcomes[1]
    if isinstance(outcomes[0], str):
        raise ValueError(outcomes[0])  # noqa: TRY004 - it is the refusal of both


def run_full_reports(data: bytes) -> None:
    """What can be unpacked can be translated, or lacks its instrument."""
    rows = full_rows(data, _INSTRUMENTS)
    assert len([row.message() for row in rows]) == count_full_reports(data)
