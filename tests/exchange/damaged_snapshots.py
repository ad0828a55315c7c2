"""Snapshots of random histories in which a number is changed, and what an engine makes of them."""

from functools import cache
from random import Random

from exchange_tools import batch, market, rules_batch
from random_batches import random_batch
from random_histories import Batch, events
from random_money import MoneyMarket

from matchengine.exchange.levels import KERNEL_LEVEL, NEWEST_LEVEL
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.types import A_DAY, MAX_INT64, Phase, Rule, Side

_NUMBERS = (0, 0, 1, 2, 3, 8, 9, 100, -1, -2, -100, 2**31, 2**32, MAX_INT64, -MAX_INT64, -MAX_INT64 - 1)


@cache
def sound_snapshot(seed):
    """A short one, at a level of the kernel."""
    level = NEWEST_LEVEL if seed % 3 else KERNEL_LEVEL
    engine = MatchingEngine(level=level)
    for event in events(seed, engine, level, 12, market_type=MoneyMarket):
        if isinstance(event, Batch) and engine.totals()[0] < 12:
            engine.execute(event.packed, event.time)
    return b"".join(engine.snapshot())


def damaged_snapshot(seed, kinds=24):
    """One of so many ``kinds`` of snapshots; most changes leave its form intact, and so reach the checks of values."""
    chance = Random(seed)
    data = bytearray(sound_snapshot(seed % kinds))
    for _ in range(chance.choice((1, 1, 1, 2))):
        # Most fields begin with a byte that is not 0, behind one that is.
        starts = [at for at in range(10, len(data) - 8) if data[at] and data[at - 1] in (0, 255)]
        at, other = chance.choice(starts), chance.choice(starts)
        if chance.random() < 0.3:
            at = chance.randrange(10, len(data) - 8)
        size = chance.choice((1, 4, 8, 8))
        old, elsewhere = (int.from_bytes(data[start : start + size], "little") for start in (at, other))
        new = chance.choice((old + 1, old - 1, -old, -1 - old, elsewhere, *chance.sample(_NUMBERS, 2)))
        data[at : at + size] = (new % 256**size).to_bytes(size, "little")
    return bytes(data)


def outcome(build, snapshot):
    """None if the snapshot is refused; otherwise all that is told while orders trade, end and are snapshotted again."""
    engine = build(is_recorded=True)
    try:
        engine.restore([snapshot])
    except ValueError:
        return None
    engine.check()
    told, time = [_own_snapshot(engine)], engine.time
    numbers = [each.number for each in engine.instruments[:3]]
    batches = [
        # First, because a damaged price may have reached a stop, and no rule says at which command that is noticed.
        *((rules_batch((Rule.PHASE, Phase.CONTINUOUS), instrument=number), time) for number in numbers),
        (random_batch(Random(len(snapshot)), 8), time),
        (batch(*(market(99, side, 25, instrument=number) for number in numbers for side in Side)), time),
        (batch(), time + 2 * A_DAY),
    ]
    # At level 1, an iceberg may have more parts than any machine can trade.
    for packed, stamp in batches if engine.level != 1 else ():
        told += [engine.execute(packed, stamp), b"".join(engine.take_full_reports()), b"".join(engine.take_updates())]
        engine.check()
    return [*told, _own_snapshot(engine)]


def _own_snapshot(engine):
    """Only the bytes of others may be refused.  Some tables are taken in any order, so only these come back equal."""
    own, again = b"".join(engine.snapshot()), type(engine)()
    try:
        again.restore([own])
    except ValueError as error:
        raise AssertionError(f"the engine refuses its own snapshot: {error}") from error
    assert b"".join(again.snapshot()) == own
    return own
