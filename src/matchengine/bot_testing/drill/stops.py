"""For how long a bot's holdings were without stop orders while it could have placed them.  No IO, no clock."""

from collections.abc import Iterator, Sequence
from decimal import Decimal
from math import inf
from typing import Final, NamedTuple

from matchengine.bot_testing.drill.evidence import Evidence
from matchengine.bot_testing.drill.holdings import Holding, Holdings, least_quantity, traded_markets
from matchengine.bot_testing.drill.outcomes import Outcome, reopened_s
from matchengine.bot_testing.drill.record import DrillRecord, time_of
from matchengine.bot_testing.embedded.faults.kinds import DrillFaultKind
from matchengine.bot_testing.embedded.faults.traffic import UNDER_WAY_S, BotRequest

#: docs/guides/connect-a-bot.md tells a bot to wait so long after a window, because clocks differ.
_AFTER_WINDOW_S: Final = 3
#: While one of these lasts, the exchange takes no order.
_BLOCKING: Final = (DrillFaultKind.HALT, DrillFaultKind.KILLED_LEADER, DrillFaultKind.CLOCK_OFFSET)
_PLAIN_TYPES: Final = ("MARKET", "LIMIT", "LIMIT_MAKER")


class Exposure(NamedTuple):
    """A time in which at first ``quantity`` of a holding had no stop.  It has no end if it lasted until the cleanup."""

    holding: Holding
    quantity: Decimal
    start_s: float
    end_s: float
    #: Its length without the time in which a fault kept the bot from acting.
    counted_s: float


def exposures(record: DrillRecord, outcomes: Sequence[Outcome], evidence: Evidence) -> Iterator[Exposure]:
    """All from before the bot's cleanup."""
    hindrances = sorted(_hindrances(record, outcomes, evidence))
    for holding, markets in traded_markets(record.journal).items():
        for quantity, start_s, end_s in _without_stop(record, holding, min(map(least_quantity, markets))):
            counted_s = _free_time_s(start_s, min(end_s, record.ending.stopped_s), hindrances)
            yield Exposure(holding, quantity, start_s, end_s, counted_s)


def _without_stop(record: DrillRecord, holding: Holding, least: Decimal) -> Iterator[tuple[Decimal, float, float]]:
    holdings = Holdings(record.journal)
    beginning: tuple[Decimal, float] | None = None
    for report in holdings.replay():
        if time_of(report) >= record.ending.stopped_s:
            break
        quantity = holdings.unprotected(holding)
        if quantity >= least:
            beginning = beginning or (quantity, time_of(report))
        elif beginning:
            yield (*beginning, time_of(report))
            beginning = None
    if beginning:
        yield (*beginning, inf)


def _free_time_s(start_s: float, end_s: float, hindrances: Sequence[tuple[float, float]]) -> float:
    """The length of a period without the sorted ``hindrances``, which may overlap."""
    free_s = 0.0
    for from_s, until_s in hindrances:
        free_s += max(min(from_s, end_s) - start_s, 0)
        start_s = max(start_s, until_s)
    return free_s + max(end_s - start_s, 0)


def _hindrances(record: DrillRecord, outcomes: Sequence[Outcome], evidence: Evidence) -> Iterator[tuple[float, float]]:
    """The beginning and the end of each period in which a fault would have kept any bot from acting."""
    for each in record.faults:
        if each.fault.kind in _BLOCKING and each.struck_s:
            yield each.struck_s, each.ended_s or inf
    for request in record.traffic.requests:
        ended_s = request.lost_s or request.answered_s
        if request.retry_after_s:
            yield request.arrived_s, request.arrived_s + request.retry_after_s
        elif ended_s >= request.arrived_s + UNDER_WAY_S:
            yield request.arrived_s, ended_s
    for stream in record.traffic.streams:
        if stream.broken_s and (back_s := reopened_s(stream, record)) < inf:
            yield stream.broken_s, back_s
    for outcome in outcomes:
        if outcome.request and _waits_for_window(outcome.request, outcome, evidence):
            found_s = evidence.queried_s(outcome.request, outcome.orders, must_find=True)
            yield outcome.request.arrived_s, min(found_s, outcome.final_s + _AFTER_WINDOW_S)


def _waits_for_window(lost: BotRequest, outcome: Outcome, evidence: Evidence) -> bool:
    """A bot that takes a request about its stop for executed is not waiting, so such a wait has to show."""
    if lost.terms.get("type") in _PLAIN_TYPES or evidence.queried_s(lost, outcome.orders) < inf:
        return True
    following = next(evidence.orders_after(lost), None)
    return following is not None and following.kind == lost.kind
