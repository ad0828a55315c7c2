"""Random histories: all ways to execute one give the same bytes, and every state keeps the invariants."""

import random
from collections import Counter

import pytest
from futures_tools import random_history, seeds
from implementations import ReferenceEngine, limited_work, restored

from matchengine.exchange.codec import (
    ANSWER_HEADER_BYTES,
    BATCH_HEADER_BYTES,
    COMMAND_BYTES,
    batch_header,
    pack_batch,
    split_commands,
    unpack_answer,
)
from matchengine.exchange.full_reports import unpack_full_reports
from matchengine.exchange.layout import KIND_ORDERS, KIND_RULES, KIND_TEXT_ORDERS
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.types import ExecType, FuturesEvent, FuturesFlag, Reason, Side


def outcome(engine, step):
    answer = engine.execute(step.batch, step.time, 7)
    parts = engine.take_notices(), engine.take_full_reports(), engine.take_updates()
    return answer, *map(b"".join, parts), engine.take_sequences()


def what_happened(report):
    if report.exec_type == ExecType.MOVEMENT:
        return FuturesEvent(report.ord_status).name if report.futures else "movement"
    is_liquidation = report.futures and report.futures.flags & FuturesFlag.LIQUIDATION
    return "liquidation" if is_liquidation else f"{ExecType(report.exec_type).name} {Reason(report.reason).name}"


def check_reports(reports, sequences):
    for report in reports:
        if report.sequence:
            sequences[report.account] += 1
            assert report.sequence == sequences[report.account]
        if report.exec_type == ExecType.TRADE and report.futures and report.futures.flags & FuturesFlag.REDUCE_ONLY:
            direction = 1 if report.side == Side.BUY else -1
            assert report.futures.position * direction <= 0, "a reduce-only order has opened a position"


@seeds(3, 12)
def test_kernel_reference_book_and_a_restored_replica_agree(seed):
    engine, reference = MatchingEngine(1, is_recorded=True), ReferenceEngine(2, is_recorded=True)
    replica, unrecorded = MatchingEngine(3, is_recorded=True), MatchingEngine(4)
    chance, sequences = random.Random(seed), Counter()
    for step in random_history(seed, engine, 100):
        expected = outcome(engine, step)
        assert outcome(reference, step) == expected
        with limited_work(chance.choice((1, 300, 8192))):
            assert outcome(replica, step) == expected
        assert outcome(unrecorded, step)[:2] == expected[:2]
        check_reports(unpack_full_reports(expected[2]), sequences)
        engine.check()
        if chance.random() < 0.1:
            replica = restored(replica, is_recorded=True)
    assert len({each.state_hash() for each in (engine, reference, replica, unrecorded)}) == 1
    assert b"".join(engine.snapshot()) == b"".join(replica.snapshot())


@seeds(2, 6)
def test_the_result_does_not_depend_on_the_batching(seed):
    engine, single = MatchingEngine(1), MatchingEngine(2)
    for step in random_history(seed, engine, 100):
        answer = engine.execute(step.batch, step.time)
        header = batch_header(step.batch)
        if header.kind not in (KIND_ORDERS, KIND_TEXT_ORDERS, KIND_RULES):
            assert single.execute(step.batch, step.time) == answer
            continue
        end = BATCH_HEADER_BYTES + header.count * COMMAND_BYTES
        single.execute(pack_batch(b"", KIND_TEXT_ORDERS) + step.batch[end:], step.time)
        kind = KIND_RULES if header.kind == KIND_RULES else KIND_ORDERS
        reports = [*unpack_answer(answer)]
        for position, (_, records) in enumerate(split_commands(step.batch[BATCH_HEADER_BYTES:end])):
            alone = single.execute(pack_batch(records, kind), step.time)[ANSWER_HEADER_BYTES:]
            together = [each.pack() for each in reports if each.command == position]
            assert alone == b"".join(each[:4] + bytes(4) + each[8:] for each in together)
    assert single.state_hash() == engine.state_hash()


@pytest.mark.ci
def test_the_histories_reach_every_stage():
    seen = Counter()
    for seed in range(20):
        engine = MatchingEngine(seed, is_recorded=True)
        for step in random_history(seed, engine):
            seen.update(map(what_happened, unpack_full_reports(outcome(engine, step)[2])))
    expected = {
        *FuturesEvent.__members__,
        "liquidation",
        "TRIGGERED NONE",
        "EXPIRED NONE",
        "EXPIRED LIQUIDATED",
        "EXPIRED POSITION_CLOSED",
        "EXPIRED NOTHING_TO_REDUCE",
        "EXPIRED INSUFFICIENT_MARGIN",
        "REPLACED NOTHING_TO_REDUCE",
        "CANCELED NOTHING_TO_REDUCE",
        "CANCELED LIQUIDATED",
        "REJECTED BEYOND_BRACKET",
        "CANCEL_REJECTED INSUFFICIENT_MARGIN",
    }
    assert not expected - set(seen)


@seeds(1, 4)
def test_a_changed_byte_in_a_batch_never_breaks_the_state(seed):
    engine, chance = MatchingEngine(seed, is_recorded=True), random.Random(seed)
    for place, step in enumerate(random_history(seed, engine, 200)):
        batch = bytearray(step.batch)
        # The history needs its contracts.
        for _ in range(chance.randrange(3) if place > 5 else 0):
            batch[chance.randrange(1, len(batch))] = chance.choice((0, 1, 2, 70, 84, 255, chance.randrange(256)))
        engine.execute(bytes(batch), step.time)
        engine.check()
    assert restored(engine).state_hash() == engine.state_hash()


def restore_damaged_snapshots(seed):
    """Returns how many of 40 were refused."""
    engine, chance = MatchingEngine(seed), random.Random(seed)
    history = random_history(seed, engine, 80)
    for _, step in zip(range(80), history, strict=False):
        engine.execute(step.batch, step.time)
    *others, futures = engine.snapshot()
    later = [step for step in history if engine.execute(step.batch, step.time)]
    refused = 0
    for _ in range(40):
        damaged = bytearray(futures)
        damaged[chance.randrange(len(damaged) // 16) * 16 + chance.choice((0, 0, 3, 15))] ^= 1 << chance.randrange(8)
        again = MatchingEngine(seed)
        try:
            again.restore([*others, bytes(damaged)])
        except ValueError:
            refused += 1
            continue
        for step in later:
            again.execute(step.batch, step.time)
        again.check()
    return refused


@seeds(1, 2)
def test_a_damaged_snapshot_is_refused_or_is_a_state_that_goes_on(seed):
    assert 0 < restore_damaged_snapshots(seed) < 40


@pytest.mark.nightly
@pytest.mark.parametrize(
    "check",
    [
        test_kernel_reference_book_and_a_restored_replica_agree,
        test_the_result_does_not_depend_on_the_batching,
        test_a_changed_byte_in_a_batch_never_breaks_the_state,
        restore_damaged_snapshots,
    ],
)
def test_with_fresh_seeds(search, check):
    for seed in search(seconds=45, at_least=10):
        check(seed)
