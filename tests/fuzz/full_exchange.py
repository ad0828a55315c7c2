"""Batches of every kind and snapshots with every part, at an exchange with rules, limits and all types of orders."""

from __future__ import annotations

from random import Random

from exchange_tools import listed
from random_batches import random_batch, random_unseen_batch

from matchengine.cli.entry_text import entry_text
from matchengine.exchange import layout
from matchengine.exchange.client_ids import FIRST_TEXT, pack_text
from matchengine.exchange.gateway_sessions import (
    GatewaySession,
    SessionAction,
    SessionChange,
    pack_changes,
    pack_ordered_changes,
)
from matchengine.exchange.grants import pack_grants, pack_traders
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.replication.raft.types import Entry
from matchengine.replication.sessions import command_envelope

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
    engine, chance = listed(MatchingEngine(level=level), 2), Random(seed)
    for batch in (*_SETTINGS, *(make(chance, 6) for make in (random_batch, random_unseen_batch) * 8)):
        engine.execute(batch, _TIME)
    return b"".join(engine.snapshot())


_NEWEST = MatchingEngine().level
SNAPSHOTS = (*(_snapshot(seed, _NEWEST) for seed in range(6)), *(_snapshot(level, level) for level in range(_NEWEST)))


def _restore_own(engine: MatchingEngine, snapshot: bytes) -> None:
    """Only the bytes of others may be refused."""
    try:
        engine.restore([snapshot])
    except ValueError as error:
        raise AssertionError(f"the engine refuses its own snapshot: {error}") from error


def run_snapshot(data: bytes) -> None:
    """Some tables are taken in any order, so it is the engine's own snapshot that has to come back unchanged."""
    engine, again = MatchingEngine(), MatchingEngine()
    engine.restore([data])
    own = b"".join(engine.snapshot())
    _restore_own(again, own)
    assert b"".join(again.snapshot()) == own
    for batch in BATCHES[::4]:
        engine.execute(batch, _TIME + 1)
    _restore_own(again, b"".join(engine.snapshot()))


def run_batch(data: bytes) -> None:
    """As a trader and as an administrator; the state must then be one that a node can restore."""
    entry_text(Entry(1, 1, data=command_envelope(1, 1, 0, data)))
    engine = MatchingEngine()
    engine.restore([SNAPSHOTS[0]])
    for batch in (engine.grants.screened(data, "trader tom", engine.level), data):
        engine.execute(batch, _TIME + 1)
    MatchingEngine().restore(engine.snapshot())
