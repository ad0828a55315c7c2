"""Which faults a drill injects, in which order and how hard.  The seed alone decides."""

from __future__ import annotations

import random
from collections.abc import Collection, Iterable
from enum import StrEnum

import msgspec


class DrillFaultKind(StrEnum):
    """What real venues do to a bot."""

    LOST_ANSWER = "lost-answer"
    SLOW_ANSWERS = "slow-answers"
    DROPPED_STREAMS = "dropped-streams"
    RATE_LIMIT = "rate-limit"
    HALT = "halt"
    PRICE_GAP = "price-gap"
    KILLED_LEADER = "killed-leader"


class DrillFault(msgspec.Struct, frozen=True, omit_defaults=True):
    """A fault, and the calm time after it."""

    kind: DrillFaultKind
    calm_s: float
    duration_s: int = 0
    #: A lost answer is replaced by the error -1007.  Otherwise its connection is cut.
    has_error: bool = False
    #: How far a price gap goes.
    percent: int = 0

    def __str__(self) -> str:
        loss = "the bot gets status 503 with code -1007" if self.has_error else "its connection is cut"
        return {
            DrillFaultKind.LOST_ANSWER: f"an order is executed, and {loss}",
            DrillFaultKind.SLOW_ANSWERS: f"answers are {self.duration_s} s late",
            DrillFaultKind.DROPPED_STREAMS: "all connections are cut",
            DrillFaultKind.RATE_LIMIT: f"status 429, retry after {self.duration_s} s",
            DrillFaultKind.HALT: f"trading is halted for {self.duration_s} s",
            DrillFaultKind.PRICE_GAP: f"the price jumps by {self.percent:+} %",
            DrillFaultKind.KILLED_LEADER: "the leader of the cluster is killed",
        }[self.kind]


def parse_kinds(names: Iterable[str]) -> set[DrillFaultKind]:
    """The kinds with these names; ValueError for any other name."""
    known = {kind.value: kind for kind in DrillFaultKind}
    try:
        return {known[name] for name in names}
    except KeyError as error:
        raise ValueError(f"--faults: {error} is not one of {', '.join(known)}") from None


def plan_faults(seed: int, kinds: Collection[DrillFaultKind]) -> list[DrillFault]:
    """A fault of each kind, and a lost answer in both of its forms.  Leaving out a kind changes no other fault."""
    chance = random.Random(seed)

    def calm_s() -> float:
        return chance.randint(5, 15) / 10

    faults = [
        DrillFault(DrillFaultKind.LOST_ANSWER, calm_s(), 2),
        DrillFault(DrillFaultKind.LOST_ANSWER, calm_s(), 2, has_error=True),
        DrillFault(DrillFaultKind.SLOW_ANSWERS, calm_s(), chance.randint(2, 4)),
        DrillFault(DrillFaultKind.DROPPED_STREAMS, calm_s()),
        DrillFault(DrillFaultKind.RATE_LIMIT, calm_s(), chance.randint(4, 6)),
        DrillFault(DrillFaultKind.HALT, calm_s(), chance.randint(2, 4)),
        DrillFault(DrillFaultKind.PRICE_GAP, calm_s(), percent=chance.choice((-1, 1)) * chance.randint(3, 10)),
        DrillFault(DrillFaultKind.KILLED_LEADER, calm_s()),
    ]
    chance.shuffle(faults)
    return [fault for fault in faults if fault.kind in kinds]
