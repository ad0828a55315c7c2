"""Batches of every kind and snapshots with every part, at an exchange with rules, limits and all types of orders."""

from random import Random

from damaged_snapshots import outcome
from exchange_tools import listed
from implementations import BUILDS
from random_batches import random_batch

from matchengine.cli.entry_text import entry_text
from matchengine.exchange import layout
from matchengine.exchange.client_ids import FIRST_TEXT, pack_text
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
from matchengine.exchange.money_codec import RedemptionTerms, pack_payout, pack_redemption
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
    *(random_batch(Random(seed), 6) for seed in range(24)),
    pack_redemption(RedemptionTerms(1, 10**18, 2, 7), [1, 2]),
    pack_payout(1, [1, 2]),
)


def _snapshot(seed: int, level: int) -> bytes:
    engine, chance = listed(MatchingEngine(level=level, is_recorded=True), 2), Random(seed)
    for batch in (*_SETTINGS, *(random_batch(chance, 6) for _ in range(16))):
        engine.execute(batch, _TIME)
    return b"".join(engine.snapshot())


_NEWEST = MatchingEngine().level
SNAPSHOTS = (*(_snapshot(seed, _NEWEST) for seed in range(6)), *(_snapshot(level, level) for level in range(_NEWEST)))


def _restored(snapshot: bytes, build: type[MatchingEngine] = MatchingEngine) -> MatchingEngine:
    engine = build(is_recorded=True)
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


def run_snapshot(data: bytes) -> None:
    """The kernel and the reference book take the same bytes, restore the same state, and can trade on it."""
    restored = {told and told[0] for told in (outcome(build, data) for build in BUILDS.values())}
    assert len(restored) == 1
    if None in restored:
        raise ValueError("both refuse it")


def run_batch(data: bytes) -> None:
    """As a trader and as an administrator; both books must then have one state, which a node can restore."""
    entry_text(Entry(1, 1, data=command_envelope(1, 1, 0, data)))
    told = []
    for build in BUILDS.values():
        engine = _restored(SNAPSHOTS[0], build)
        reports = [_execute(engine, each) for each in (engine.grants.screened(data, "trader tom", engine.level), data)]
        engine.check()
        told.append((reports, b"".join(engine.snapshot())))
    assert told[0] == told[-1]
    _restored(told[0][1])


def run_full_reports(data: bytes) -> None:
    """What can be unpacked can be translated, or lacks its instrument."""
    rows = full_rows(data, _INSTRUMENTS)
    assert len([row.message() for row in rows]) == count_full_reports(data)
