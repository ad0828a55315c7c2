"""The result of a drill, for programs and for people.  Times are in seconds since the epoch."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import UTC, datetime
from enum import StrEnum
from typing import Final

import msgspec

from matchengine.tools.drill.schedule import DrillFault, DrillFaultKind
from matchengine.tools.drill.traffic import BotRequest
from matchengine.util.printable import printable

#: The text has so many requests of a mistake, and JSON all.
_SHOWN: Final = 4


class MistakeKind(StrEnum):
    """What a bot can do wrong."""

    SENT_TWICE = "sent-twice"
    ORDERS_LEFT = "orders-left"
    POSITION_LEFT = "position-left"
    LIMIT_IGNORED = "limit-ignored"
    CRASHED = "crashed"


class BotMistake(msgspec.Struct, frozen=True):
    """A mistake with its evidence: the orders in the journal, the requests, and the fault that has led to it."""

    kind: MistakeKind
    text: str
    remedy: str
    order_ids: list[int] = []
    requests: list[BotRequest] = []
    fault: DrillFaultKind | None = None

    def lines(self) -> Iterator[str]:
        """For the terminal."""
        yield f"{self.kind}: {self.text}"
        yield from (f"  {_request_text(request)}" for request in self.requests[:_SHOWN])
        if len(self.requests) > _SHOWN:
            yield f"  and {len(self.requests) - _SHOWN} more"
        if self.fault:
            yield f"  fault: {self.fault}"
        yield f"  remedy: {self.remedy}"


class FaultOutcome(msgspec.Struct):
    """When a fault has struck, or else why not."""

    fault: DrillFault
    struck_s: float = 0
    missed: str = "the drill has ended before"


class DrillVerdict(StrEnum):
    """How a drill ends."""

    PASSED = "passed"
    FAILED = "failed"
    #: No mistake was found, but the bot has not met all faults.
    INCOMPLETE = "incomplete"


class DrillReport(msgspec.Struct, frozen=True):
    """``requests`` are counted by the proxy, ``orders`` and ``fills`` in the journal."""

    verdict: DrillVerdict
    seed: int
    requests: int
    orders: int
    fills: int
    faults: list[FaultOutcome]
    mistakes: list[BotMistake]

    def text(self) -> str:
        """For the terminal; the verdict is the last line."""
        lines = [line for mistake in self.mistakes for line in (*mistake.lines(), "")]
        missed = [each for each in self.faults if not each.struck_s]
        if self.orders:
            lines += [f"{each.fault.kind} never struck: {each.missed}" for each in missed]
        else:
            lines.append("the bot never traded: the exchange has accepted no order of its account")
        faults = f"faults {len(self.faults) - len(missed)} of {len(self.faults)}"
        counts = f"requests {self.requests}, orders {self.orders}, fills {self.fills}"
        lines.append(f"{self.verdict}: mistakes {len(self.mistakes)}, {faults}, {counts}, seed {self.seed}")
        return "\n".join(map(printable, lines))


def time_of_day(time_s: float) -> str:
    """In UTC, with milliseconds."""
    return datetime.fromtimestamp(time_s, UTC).time().isoformat("milliseconds")


def _request_text(request: BotRequest) -> str:
    outcome = f"status {request.status} {request.error}".strip()
    if request.retry_after_s:
        outcome = f"status 429, retry after {request.retry_after_s} s"
    elif request.order_ids:
        outcome = f"order {', '.join(map(str, request.order_ids))}"
    loss = f", answer lost at {time_of_day(request.lost_s)}" if request.lost_s else ""
    return f"{time_of_day(request.arrived_s)} {' '.join((request.operation, *request.client_ids))}: {outcome}{loss}"
