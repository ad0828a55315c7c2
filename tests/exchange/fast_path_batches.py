"""Random batches for the fast path: mostly plain commands, and everything at which it hands over to the typed kernel.

As a program, it compares the kernel with and without the fast path for so many seeds: fast_path_batches.py SEEDS
"""

from __future__ import annotations

import random
import sys
from collections import Counter
from unittest.mock import patch

from exchange_tools import (
    batch,
    cancel,
    limits_batch,
    listed,
    market,
    new,
    reduce,
    replace,
    rules_batch,
    terms,
)
from random_batches import executed

from matchengine.exchange import matching_engine
from matchengine.exchange.base_engine import NEWEST_LEVEL
from matchengine.exchange.layout import COMMAND
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.types import A_DAY, MAX_INT64, Limit, OrdType, Phase, Rule, TimeInForce

INSTRUMENTS = 3
#: The smallest and the largest numbers, whose sums exceed 64 bits.
EXTREMES = (1, 2, 3, 2**31, 2**32, MAX_INT64 // 3, MAX_INT64 // 2 + 1, MAX_INT64 - 1, MAX_INT64)
#: For each field of a command, values at the borders of what is valid and of what it can hold.
HOSTILE = (
    (0, 68, 70, 71, 82, 84, 102, 113, 255),
    (0, 1, 2, 3, 255),
    (0, 0x02, 0x10, 0x11, 0x12, 0x13, 0x1F, 0x21, 0x31, 0x32, 0x42, 0x92, 0xFF),
    (0, 1, 2, 3, 4, 32, 64, 128, 255),
    (0, 1, 2, INSTRUMENTS, INSTRUMENTS + 1, 2**30, 2**31 - 1, 2**31, 2**32 - 1),
    (0, 2**31, 2**32 - 1),
    (1, 11, 65, 2**31, 2**32 - 1),
    *2 * [(0, 1, 2**63, 2**64 - 1)],
    *2 * [(-MAX_INT64 - 1, -1, 0, 1, MAX_INT64)],
)
RULES = (
    (Rule.PHASE, Phase.HALTED), (Rule.PHASE, Phase.PRE_OPEN), (Rule.MAX_QUANTITY, 5), (Rule.PRO_RATA, 1),
    (Rule.PRICE_STEP, 2), (Rule.BAND, 1), (Rule.POSITIONS, 1),
)  # fmt: skip


class PlainFlow:
    """The batches of one seed, which also chooses how many accounts, names and prices there are."""

    def __init__(self, chance):
        self.chance, pick = chance, chance.choice
        self.accounts = pick(((1,), (0, 1, 2**32 - 1), [chance.getrandbits(32) for _ in range(150)]))
        self.prices = pick((range(98, 103), range(80, 121), range(1, 4000, 61), range(7, 9000, 1024), EXTREMES))
        self.quantities = pick((range(1, 13), range(1, 13), (1, 1, 1, 2, 40), EXTREMES))
        self.name_bits = pick((5, 9, 64))
        #: How far prices reach into the other side, as a part of all prices.
        self.overlap = pick((0.05, 0.5))
        self.names = [(1, 1)]
        self.undo = []

    def batch(self, most=150):
        """A packed batch.  Now and then it sets a rule or a limit, which a later one takes back."""
        chance = self.chance
        if self.undo and chance.random() < 0.4:
            return self.undo.pop()
        if chance.random() < 0.1:
            (rule, value), instrument = chance.choice(RULES), chance.randint(1, INSTRUMENTS)
            self.undo.append(rules_batch((rule, 0), instrument=instrument))
            return rules_batch((rule, value), instrument=instrument)
        if chance.random() < 0.005:
            return limits_batch(self.names[-1][0], (Limit.MAX_ORDER_QUANTITY, 3), instrument=1)
        return batch(*(self._command() for _ in range(chance.randint(1, most))))

    def _command(self):
        chance, kind = self.chance, self.chance.random()
        if kind < 0.001:
            # While it waits, there is no fast path, so it is cancelled soon.
            stop = terms(stop=chance.choice(self.prices)) + new(77, chance.randint(1, 2), 1, 0, kind=OrdType.STOP)
            return stop + b"".join(self._order() for _ in range(20)) + cancel(77)
        if kind < 0.015:
            return terms(display=chance.choice((0, 1, 3))) + self._order()
        record = self._order() if kind < 0.55 else self._amendment()
        if chance.random() < 0.08:
            fields, place = list(COMMAND.unpack(record)), chance.randrange(len(HOSTILE))
            fields[place] = chance.choice(HOSTILE[place])
            return COMMAND.pack(*fields)
        return record

    def _order(self):
        chance, pick = self.chance, self.chance.choice
        account, name, side = pick(self.accounts), chance.getrandbits(self.name_bits), chance.randint(1, 2)
        self.names.append((account, name))
        given = {"account": account, "instrument": pick((1, 1, 1, 2, INSTRUMENTS))}
        if chance.random() < 0.04:
            return market(name, side, pick(self.quantities), tif=pick((TimeInForce.GTC, TimeInForce.IOC)), **given)
        place = int(chance.random() * (0.5 + self.overlap) * len(self.prices))
        price = self.prices[place if side == 1 else -1 - place]
        tif = TimeInForce.IOC if chance.random() < 0.15 else TimeInForce.GTC
        return new(name, side, pick(self.quantities), price, tif=tif, **given)

    def _amendment(self):
        chance, pick, kind = self.chance, self.chance.choice, self.chance.random()
        account, name = pick(self.names[-pick((3, 30, 300)) :])
        given = {"account": account, "instrument": pick((0, 0, 0, 1))}
        if kind < 0.5:
            return cancel(name, cl_ord_id=pick((0, 5)), **given)
        if kind < 0.6:
            return reduce(name, pick(self.quantities), **given)
        other = pick((0, 0, name, chance.getrandbits(self.name_bits), pick(self.names)[1]))
        self.names.append((account, other or name))
        flags = chance.randint(0, 3)
        return replace(name, pick(self.quantities), pick(self.prices), flags=flags, cl_ord_id=other, **given)


class WithoutFastPath(MatchingEngine):
    def _new_kernel(self, level):
        with patch.object(matching_engine, "_FAST_PATH", None):
            return super()._new_kernel(level)


def counting(counts):
    """Lets new kernels count the commands that the fast path executes, and the takers that it hands over."""
    run = matching_engine._FAST_PATH

    def counted(books):
        before = books.position
        run(books)
        counts["commands"] += books.position - before
        counts["takers"] += books.taker != 0

    return patch.object(matching_engine, "_FAST_PATH", counted)


def told(engine, packed, time, work):
    """Everything that an engine tells after a batch."""
    answer = executed(engine, packed, time, work)
    engine.check()
    others = (engine.take_notices(), engine.take_updates(), engine.snapshot())
    depths = [engine.depth(number, 99) for number in range(1, INSTRUMENTS + 1)]
    return answer, [b"".join(chunks) for chunks in others], depths, engine.reasons()


def compare_builds(seed, other=WithoutFastPath, batches=30):
    """AssertionError unless the kernel with the fast path tells the same as ``other``; returns the counts."""
    chance, counts = random.Random(seed), Counter()
    # Not level 1, where an iceberg of an extreme quantity may trade in 2^63 parts.
    flow, level = PlainFlow(chance), chance.choice((0, *range(2, NEWEST_LEVEL), NEWEST_LEVEL, NEWEST_LEVEL))
    with counting(counts):
        builds = (MatchingEngine, other)
        engines = [listed(build(seed, level=level, is_recorded=seed % 4 != 0), INSTRUMENTS) for build in builds]
        for number in range(batches):
            packed, work = flow.batch(), chance.choice((1, 5, 30, 10_000, 10_000))
            one, two = (told(engine, packed, number * A_DAY // 7, work) for engine in engines)
            assert one == two, f"seed {seed}, batch {number}"
            counts["records"] += len(packed) // COMMAND.size
            is_restored = chance.random() < 0.05
            for engine in engines:
                if number == 5:
                    engine.raise_level(NEWEST_LEVEL)
                if is_restored:
                    engine.restore(engine.snapshot())
    return counts


if __name__ == "__main__":
    print(dict(sum(map(compare_builds, range(int(sys.argv[1]))), Counter())))
