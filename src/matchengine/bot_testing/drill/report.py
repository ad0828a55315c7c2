"""The result of a drill, for programs and for people.  Times are in seconds since the epoch."""

from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Final

import msgspec

from matchengine.bot_testing.drill.verdicts import DrillVerdict, MistakeKind
from matchengine.bot_testing.embedded.faults.kinds import DrillFault, DrillFaultKind
from matchengine.bot_testing.embedded.faults.traffic import BotRequest
from matchengine.util.printable import printable

#: The text has this many requests of a mistake, and JSON all.
_SHOWN: Final = 4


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
        heading = f"{self.kind}: {self.text}"
        if isinstance(self, BotSuspicion):
            heading = f"suspicious, {heading}"
        yield heading
        yield from (f"  {_request_text(request)}" for request in self.requests[:_SHOWN])
        if len(self.requests) > _SHOWN:
            yield f"  and {len(self.requests) - _SHOWN} more"
        if self.fault:
            yield f"  fault: {self.fault}"
        yield f"  remedy: {self.remedy}"
        if isinstance(self, BotSuspicion):
            yield f"  if the bot is right: --accept {self.kind}"


class BotSuspicion(BotMistake, frozen=True):
    """What may be a mistake, but has an innocent reading too."""


class FaultOutcome(msgspec.Struct):
    """When a fault has struck, or else why not."""

    fault: DrillFault
    struck_s: float = 0
    missed: str = "the drill has ended before"
    #: The bot does not use what the fault would strike, so it need not meet it.
    is_skipped: bool = False
    ended_s: float = 0
    #: When the bot had recovered, or its time for that was over; 0 if the drill has ended before.
    watched_s: float = 0


class DrillReport(msgspec.Struct, frozen=True):
    """``requests`` are counted by the proxy, ``orders`` and ``fills`` in the journal."""

    verdict: DrillVerdict
    seed: int
    requests: int
    orders: int
    fills: int
    faults: list[FaultOutcome]
    mistakes: list[BotMistake]
    suspicions: list[BotSuspicion]
    #: The suspicions whose kinds the owner has accepted.
    accepted: list[BotSuspicion]
    #: What the drill has checked, in words.
    checked: list[str]
    #: The options for expectations that the owner has not stated, and that were therefore not checked.
    not_given: list[str]
    #: The copy in which the bot has run; empty if its owner has started it.
    bot_directory: str = ""

    def text(self) -> str:
        """For the terminal; the verdict is the last line."""
        lines = [line for finding in (*self.mistakes, *self.suspicions) for line in (*finding.lines(), "")]
        lines += [f"accepted, {each.kind}: {each.text}" for each in self.accepted]
        if self.verdict is DrillVerdict.PASSED:
            lines.append(f"checked: {'; '.join(self.checked)}")
            if self.not_given:
                lines.append(f"not checked, because not given: {', '.join(self.not_given)}")
        if self.orders:
            lines += [_absence_text(each) for each in self.faults if not each.watched_s]
        else:
            lines.append("the bot never traded: the exchange has accepted no order of its account")
        found = f"mistakes {len(self.mistakes)}"
        if self.suspicions:
            found += f", suspicions {len(self.suspicions)}"
        due = [each for each in self.faults if not each.is_skipped]
        faults = f"faults {sum(bool(each.struck_s) for each in due)} of {len(due)}"
        counts = f"requests {self.requests}, orders {self.orders}, fills {self.fills}"
        lines.append(f"{self.verdict}: {found}, {faults}, {counts}, seed {self.seed}")
        return "\n".join(map(printable, lines))


def time_of_day(time_s: float) -> str:
    """In UTC, with milliseconds."""
    return datetime.fromtimestamp(time_s, UTC).time().isoformat("milliseconds")


def _absence_text(outcome: FaultOutcome) -> str:
    if outcome.struck_s:
        return f"{outcome.fault.kind} struck, but the drill has ended before the bot's reaction"
    return f"{outcome.fault.kind} {'was skipped' if outcome.is_skipped else 'never struck'}: {outcome.missed}"


def _request_text(request: BotRequest) -> str:
    outcome = f"status {400 if request.is_ahead else request.status} {request.error}".strip()
    if request.retry_after_s:
        outcome = f"status 429, retry after {request.retry_after_s} s"
    elif request.is_dropped:
        outcome = "never reached the exchange"
    elif request.order_ids:
        outcome = f"order {', '.join(map(str, request.order_ids))}"
    loss = f", answer lost at {time_of_day(request.lost_s)}" if request.lost_s else ""
    return f"{time_of_day(request.arrived_s)} {' '.join((request.operation, *request.client_ids))}: {outcome}{loss}"
