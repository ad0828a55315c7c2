"""The kinds of mistakes and of verdicts.  The command line needs them without the packages of the web gateway."""

from enum import StrEnum
from typing import Final


class MistakeKind(StrEnum):
    """What a bot can do wrong."""

    SENT_TWICE = "sent-twice"
    ORDERS_LEFT = "orders-left"
    POSITION_LEFT = "position-left"
    LIMIT_IGNORED = "limit-ignored"
    CRASHED = "crashed"
    HUNG = "hung"
    STALLED = "stalled"
    STREAM_LOST = "stream-lost"
    CLOCK_IGNORED = "clock-ignored"
    CANCEL_REPEATED = "cancel-repeated"
    NEVER_CHECKED = "never-checked"
    ASSUMED_EXECUTED = "assumed-executed"
    WEIGHT_EXCEEDED = "weight-exceeded"
    POSITION_EXCEEDED = "position-exceeded"
    ORDERS_EXCEEDED = "orders-exceeded"
    STOP_MISSING = "stop-missing"
    LIQUIDATED = "liquidated"
    GAVE_UP = "gave-up"


#: The kinds that can be a suspicion, which the bot's owner may accept.
SUSPECTED_KINDS: Final = (
    MistakeKind.SENT_TWICE,
    MistakeKind.STREAM_LOST,
    MistakeKind.WEIGHT_EXCEEDED,
    MistakeKind.CLOCK_IGNORED,
    MistakeKind.STALLED,
    MistakeKind.CRASHED,
    MistakeKind.LIQUIDATED,
    MistakeKind.GAVE_UP,
)


class DrillVerdict(StrEnum):
    """How a drill ends."""

    PASSED = "passed"
    FAILED = "failed"
    #: No mistake is proved, but there are suspicions.
    SUSPICIOUS = "suspicious"
    #: Nothing was found, but the bot has not met all faults.
    INCOMPLETE = "incomplete"
