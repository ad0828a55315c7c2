"""Which faults a drill injects, in which order and how hard.  The seed alone decides."""

from __future__ import annotations

import random
from collections.abc import Collection, Iterable
from enum import StrEnum
from typing import Final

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
    LOST_CANCEL = "lost-cancel"
    SILENT_STREAMS = "silent-streams"
    CLOCK_OFFSET = "clock-offset"


#: The faults that the proxy injects without the market, and their usual ``duration_s``.
PROXY_FAULTS: Final = {
    DrillFaultKind.LOST_ANSWER: 0,
    DrillFaultKind.LOST_CANCEL: 0,
    DrillFaultKind.SLOW_ANSWERS: 2,
    DrillFaultKind.RATE_LIMIT: 5,
    DrillFaultKind.DROPPED_STREAMS: 0,
    DrillFaultKind.SILENT_STREAMS: 0,
    DrillFaultKind.CLOCK_OFFSET: 2,
}
LOSSES: Final = (DrillFaultKind.LOST_ANSWER, DrillFaultKind.LOST_CANCEL)
#: The gateway keeps the true time.  A bot that corrects its clock by more is outside the usual ``recvWindow`` there.
_MAX_OFFSET_S: Final = 4
_MAX_DURATION_S: Final = 86_400


class DrillFault(msgspec.Struct, frozen=True, omit_defaults=True):
    """A fault, and the calm time after it."""

    kind: DrillFaultKind
    calm_s: float
    #: Also how late slow answers are, and by how much the clocks differ.
    duration_s: float = 0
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
            DrillFaultKind.LOST_CANCEL: f"a cancellation is executed, and {loss}",
            DrillFaultKind.SILENT_STREAMS: "all WebSockets stay open, but carry nothing any more",
            DrillFaultKind.CLOCK_OFFSET: f"the bot's clock is {self.duration_s} s ahead of the exchange's",
        }[self.kind]


def parse_kinds(names: Iterable[str]) -> set[DrillFaultKind]:
    """The kinds with these names; ValueError for any other name."""
    known = {kind.value: kind for kind in DrillFaultKind}
    try:
        return {known[name] for name in names}
    except KeyError as error:
        raise ValueError(f"--faults: {error} is not one of {', '.join(known)}") from None


def proxy_fault(name: str, *, seconds: float | None = None, has_error: bool = False) -> DrillFault:
    """One of :data:`PROXY_FAULTS`; ValueError for another name, and for an argument that the fault cannot have."""
    if name not in PROXY_FAULTS:
        raise ValueError(f"fault: {name!r} is not one of {', '.join(PROXY_FAULTS)}")
    kind = DrillFaultKind(name)
    low, high = (1, _MAX_OFFSET_S) if kind is DrillFaultKind.CLOCK_OFFSET else (0, _MAX_DURATION_S)
    if seconds is not None and not PROXY_FAULTS[kind]:
        raise ValueError(f"seconds: {seconds} cannot be given for {kind}, which has no duration")
    if seconds is not None and not low < seconds <= high:
        raise ValueError(f"seconds: {seconds} is not above {low} and at most {high}, as {kind} requires")
    if has_error and kind not in LOSSES:
        raise ValueError(f"only {' and '.join(LOSSES)} can be answered with an error, and not {kind}")
    return DrillFault(kind, 0, seconds or PROXY_FAULTS[kind], has_error)


def plan_faults(seed: int, kinds: Collection[DrillFaultKind]) -> list[DrillFault]:
    """A fault of each kind, and a lost answer in both of its forms.  Leaving out a kind changes no other fault."""
    chance = random.Random(seed)

    def calm_s() -> float:
        return chance.randint(5, 15) / 10

    first = [
        DrillFault(DrillFaultKind.LOST_ANSWER, calm_s(), 2),
        DrillFault(DrillFaultKind.LOST_ANSWER, calm_s(), 2, has_error=True),
        DrillFault(DrillFaultKind.SLOW_ANSWERS, calm_s(), chance.randint(2, 4)),
        DrillFault(DrillFaultKind.DROPPED_STREAMS, calm_s()),
        DrillFault(DrillFaultKind.RATE_LIMIT, calm_s(), chance.randint(4, 6)),
        DrillFault(DrillFaultKind.HALT, calm_s(), chance.randint(2, 4)),
        DrillFault(DrillFaultKind.PRICE_GAP, calm_s(), percent=chance.choice((-1, 1)) * chance.randint(3, 10)),
        DrillFault(DrillFaultKind.KILLED_LEADER, calm_s()),
    ]
    chance.shuffle(first)
    # These are drawn afterwards, so that a seed of version 0.3.0 begins with the faults that it had there.  By their
    # turn, the bot has also shown whether it cancels orders and uses streams.
    last = [
        # With an error, because HTTP libraries repeat a DELETE whose connection is cut, and the bot would not notice.
        DrillFault(DrillFaultKind.LOST_CANCEL, calm_s(), 2, has_error=True),
        DrillFault(DrillFaultKind.SILENT_STREAMS, calm_s()),
        DrillFault(DrillFaultKind.CLOCK_OFFSET, calm_s(), PROXY_FAULTS[DrillFaultKind.CLOCK_OFFSET]),
    ]
    chance.shuffle(last)
    return [fault for fault in first + last if fault.kind in kinds]
