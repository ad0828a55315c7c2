"""The kinds of faults, and their strengths."""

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
    LOST_REQUEST = "lost-request"
    UNKNOWN_ORDER = "unknown-order"
    REQUEST_WEIGHT = "request-weight"
    FILL_BEFORE_CANCEL = "fill-before-cancel"
    PARTIAL_FILL_BEFORE_CANCEL = "partial-fill-before-cancel"


#: The faults in which the market reaches an order before its cancel or amendment does.
RACES: Final = (DrillFaultKind.FILL_BEFORE_CANCEL, DrillFaultKind.PARTIAL_FILL_BEFORE_CANCEL)
#: The faults that the proxy injects, and their usual ``duration_s``.
PROXY_FAULTS: Final = {
    DrillFaultKind.LOST_ANSWER: 0,
    DrillFaultKind.LOST_REQUEST: 0,
    DrillFaultKind.LOST_CANCEL: 0,
    DrillFaultKind.UNKNOWN_ORDER: 2,
    DrillFaultKind.SLOW_ANSWERS: 2,
    DrillFaultKind.RATE_LIMIT: 5,
    DrillFaultKind.DROPPED_STREAMS: 0,
    DrillFaultKind.SILENT_STREAMS: 0,
    DrillFaultKind.CLOCK_OFFSET: 2,
    **dict.fromkeys(RACES, 0),
}
_LOSSES: Final = (DrillFaultKind.LOST_ANSWER, DrillFaultKind.LOST_REQUEST, DrillFaultKind.LOST_CANCEL)
_WITH_ERROR: Final = (*_LOSSES, DrillFaultKind.UNKNOWN_ORDER)
#: The gateway keeps the true time.  A bot that corrects its clock by more is outside the usual ``recvWindow`` there.
_MAX_OFFSET_S: Final = 4
_MAX_DURATION_S: Final = 86_400


class DrillFault(msgspec.Struct, frozen=True, omit_defaults=True):
    """A fault, and the calm time after it."""

    kind: DrillFaultKind
    calm_s: float
    #: Also how late slow answers are, and by how much the clocks differ.
    duration_s: float = 0
    #: A lost answer is replaced by the error -1007.  Otherwise its connection is cut.  An unknown order loses its
    #: answer only with this error.
    has_error: bool = False
    #: How far a price gap goes.
    percent: int = 0

    @property
    def is_loss(self) -> bool:
        """Whether it leaves the bot in doubt about the outcome of one request."""
        return self.kind in _LOSSES or self.has_error

    def __str__(self) -> str:
        loss = "the bot gets the code -1007" if self.has_error else "its connection is cut"
        unknown = f"queries say for {self.duration_s} s that an order does not exist"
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
            DrillFaultKind.LOST_REQUEST: f"a request never reaches the exchange, and {loss}",
            DrillFaultKind.UNKNOWN_ORDER: f"an order is executed, {loss}, and {unknown}" if self.has_error else unknown,
            DrillFaultKind.REQUEST_WEIGHT: f"for {self.duration_s} s, the bot's undisturbed requests are weighed",
            DrillFaultKind.FILL_BEFORE_CANCEL: "an order fills just before its cancel or amendment",
            DrillFaultKind.PARTIAL_FILL_BEFORE_CANCEL: "half of an order fills just before its cancel or amendment",
        }[self.kind]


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
    if has_error and kind not in _WITH_ERROR:
        raise ValueError(f"error: only {', '.join(_WITH_ERROR)} can be answered with an error, and not {kind}")
    return DrillFault(kind, 0, seconds or PROXY_FAULTS[kind], has_error)
