"""What runs under the sanitizers.  As a program, it prints the fixed digest, and one for each seed on its input."""

import sys
from hashlib import sha256
from random import Random

from compared_histories import on_kernel
from damaged_snapshots import damaged_snapshot, outcome, sound_snapshot
from deep_books import deep_engine, good_and_bad_commands
from exchange_tools import batch
from large_history import large_history
from told_events import play

from matchengine.exchange.layout import COMMAND
from matchengine.exchange.matching_engine import IS_COMPILED, MatchingEngine
from matchengine.exchange.types import CommandType


def _random_records(seed):
    """The answers to records with a known type, and any bytes in some other places."""
    chance, engine = Random(seed), MatchingEngine(is_recorded=True)
    engine.restore([sound_snapshot(seed % 24)])
    for kind in (1, 3, 4) * 3:
        types = (CommandType.SET_RULE, CommandType.SET_LIMIT) if kind == 3 else list(CommandType)
        records = [bytearray(COMMAND.pack(chance.choice(types), 1, 0x12, 0, 1, 1, 0, 1, 1, 99, 5)) for _ in range(20)]
        for record in records:
            for at in chance.sample(range(1, COMMAND.size), chance.choice((1, 2, 5, COMMAND.size - 1))):
                record[at] = chance.getrandbits(8)
        texts = chance.randbytes(chance.choice((0, 0, 4, 6, 50))) if kind == 4 else b""
        yield engine.execute(bytes([1, kind]) + batch(*records)[2:] + texts, engine.time + 1)
        engine.check()
    yield b"".join(engine.snapshot())


def _digest(*told):
    return sha256(repr(told).encode()).hexdigest()[:16]


def fixed_digest():
    """The digest of what the kernel tells with thousands of orders, and when it forgets texts."""
    engine = MatchingEngine(is_recorded=True)
    return _digest(
        [play(engine, event, index) for index, event in enumerate(large_history())],
        [told for *_, told in on_kernel(0, batches=16, forgets_texts=True)],
    )


def digest_of(seed):
    """The digest of what the kernel tells in a history and in deep books, and about damaged or random bytes."""
    return _digest(
        [told for *_, told in on_kernel(seed)],
        [outcome(MatchingEngine, damaged_snapshot(number)) for number in range(20 * seed, 20 * seed + 20)],
        list(_random_records(seed)),
        deep_engine().execute(batch(*good_and_bad_commands(seed)), 0),
    )


if __name__ == "__main__":
    assert IS_COMPILED
    print(fixed_digest(), flush=True)
    for line in sys.stdin:
        print(digest_of(int(line)), flush=True)
