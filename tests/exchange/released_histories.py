"""Digests of what an engine tells in random histories at released levels.

As a program, it prints those of the installed version.  Let the last release compute them:
released_histories.py > released_histories.txt
"""

from functools import partial
from hashlib import sha256

from random_histories import Batch, Restore, Rise, events
from random_money import RedeemingMarket

from matchengine.exchange.levels import BALANCES, FREEZES, FUNDING_GROUPS
from matchengine.exchange.matching_engine import MatchingEngine
from matchengine.exchange.money_codec import pack_freeze, pack_funding
from matchengine.exchange.types import MovementKind, Side

#: The number of histories, by their first and last level.
COUNTS = {
    (0, 0): 3,
    (1, 1): 5,
    (2, 2): 8,
    (3, 3): 8,
    (4, 4): 8,
    (5, 5): 8,
    (6, 6): 24,
    (0, 6): 8,
    (7, 7): 24,
    (6, 7): 8,
    (8, 8): 24,
    (7, 8): 8,
    (9, 9): 24,
    (8, 9): 8,
    (10, 10): 24,
    (9, 10): 8,
    (11, 11): 24,
    (10, 11): 8,
    (12, 12): 24,
    (11, 12): 8,
    (13, 13): 24,
    (12, 13): 8,
    (14, 14): 24,
    (13, 14): 8,
    (15, 15): 32,
    (14, 15): 8,
}
#: (first level, last level, seed)
HISTORIES = [
    (first, last, 1000 * first + 100 * last + number)
    for (first, last), count in COUNTS.items()
    for number in range(count)
]


class OperatedMarket(RedeemingMarket):
    """Operators also freeze and unfreeze accounts, and send fundings in groups."""

    def aside(self, engine, time):
        yield from super().aside(engine, time)
        if engine.level >= FREEZES and self.chance.random() < 0.2:
            yield pack_freeze(self.pick(self.accounts), is_frozen=self.chance.random() < 0.7), time
        if engine.level >= FUNDING_GROUPS and self.has_assets and self.chance.random() < 0.2:
            yield self._funding_group(engine), time

    def _funding_group(self, engine):
        kinds = (MovementKind.DEPOSIT, MovementKind.TRANSFER, MovementKind.WITHDRAWAL_RESERVED)
        side = self.pick(list(Side))
        requests = [self._request(engine, self.pick(self.accounts), side, self.pick(kinds)) for _ in range(3)]
        return pack_funding(requests, all_or_nothing=True)


def digest(build, first, last, seed):
    """The digest of all answers, notices, book updates, phases, snapshots and state hashes of a history."""
    engine, told = build(level=first, is_recorded=True), sha256()
    recorded = []
    options = {"market_type": partial(OperatedMarket, recorded=recorded)} if last >= BALANCES else {}
    for event in events(seed, engine, last, **options):
        if isinstance(event, Rise):
            engine.raise_level(event.level)
        elif isinstance(event, Batch):
            told.update(engine.execute(event.packed, event.time))
            told.update(b"".join(engine.take_notices() + engine.take_updates()))
            told.update(b"".join(b"%d %d" % phase for phase in engine.take_phases()))
            if engine.level >= BALANCES and (reports := b"".join(engine.take_full_reports())):
                recorded.append(reports)
                told.update(reports)
        else:
            snapshot = b"".join(engine.snapshot())
            told.update(snapshot + engine.state_hash())
            if isinstance(event, Restore):
                engine.restore([snapshot])
    return told.hexdigest()[:16]


if __name__ == "__main__":
    for history in HISTORIES:
        print(*history, digest(MatchingEngine, *history))
