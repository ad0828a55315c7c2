"""Plays random histories to the kernel and to the reference book, which have to tell the same.

As a program, it does so for so many seeds: compared_histories.py SEEDS
"""

import sys
from functools import partial
from random import Random

from implementations import ReferenceEngine, limited_work
from random_histories import events
from random_money import MoneyMarket
from told_events import EndlessBatchError, described, difference, play

from matchengine.exchange.levels import KERNEL_LEVEL, NEWEST_LEVEL, SPENT_FUNDS
from matchengine.exchange.matching_engine import MatchingEngine

#: The first and the last level.  From below the kernel's, the reference book hands over to it on the way.
LEVELS = (
    *3 * [(NEWEST_LEVEL, NEWEST_LEVEL)],
    (NEWEST_LEVEL - 1, NEWEST_LEVEL - 1),
    (NEWEST_LEVEL - 1, NEWEST_LEVEL),
    (KERNEL_LEVEL, KERNEL_LEVEL),
    (KERNEL_LEVEL, NEWEST_LEVEL),
    (KERNEL_LEVEL - 1, KERNEL_LEVEL),
    (0, NEWEST_LEVEL),
    (3, NEWEST_LEVEL),
)
#: The units of work for one batch.  Without this bound, an endless batch would fill the memory and name no seed.
MAX_WORK = 500_000


def on_kernel(seed, **options):
    """Each event of a history with its index, and what the kernel tells at it, in steps of any size."""
    chance, (first, last) = Random(seed), LEVELS[seed % len(LEVELS)]
    engine = MatchingEngine(chance.getrandbits(64), level=first, is_recorded=True)
    recorded = []
    for index, event in enumerate(
        events(seed, engine, last, market_type=partial(MoneyMarket, recorded=recorded), **options), 1
    ):
        work = chance.choice((1, 2, 5, 30, 10_000))
        try:
            with limited_work(work):
                told = play(engine, event, index, is_few=chance.random() < 0.5, max_steps=MAX_WORK // work)
        except EndlessBatchError:
            # Below this level, a buy from its own account can make a fill for each lot.  The history ends there.
            if engine.level < SPENT_FUNDS:
                return
            raise
        # Rows are kept in pools, where not even a sanitizer notices the use of a free one.
        engine.check()
        recorded += filter(None, [told.get("full reports")])
        yield index, event, told


def compare(seed, **options):
    """AssertionError unless the reference book tells the same as the kernel; returns all that was told."""
    reference, history = ReferenceEngine(level=LEVELS[seed % len(LEVELS)][0], is_recorded=True), []
    for index, event, told in on_kernel(seed, **options):
        found = difference(told, play(reference, event, index))
        assert not found, f"seed {seed}, event {index}: {described(event)}\nkernel and reference differ in {found}"
        history.append(told)
    reference.check()
    return history


if __name__ == "__main__":
    print(sum(len(compare(seed)) for seed in range(int(sys.argv[1]))), "events are equal")
