"""The outcomes that faults have withheld from a bot, and whether it has obtained them.  No IO, no clock.

Rules of this file.  What the bot learns only in its cleanup comes too late.  An outcome is not held against a bot that
the drill has stopped before its time for a recovery was over.
"""

from collections.abc import Iterator, Sequence
from math import inf
from typing import Final, NamedTuple

from matchengine.bot_testing.drill.evidence import Evidence
from matchengine.bot_testing.drill.record import (
    OPEN_STATUSES,
    DrillRecord,
    Order,
    Placement,
    doubt_s,
    filled_by,
    time_of,
)
from matchengine.bot_testing.drill.report import BotMistake, time_of_day
from matchengine.bot_testing.drill.verdicts import MistakeKind
from matchengine.bot_testing.embedded.faults.traffic import USER_DATA, BotRequest, BotStream

#: A bot knows that one leg of a list ends the other, and that the end of a position ends the orders that depend on it.
_IMPLIED_REASONS: Final = ("PARTNER_DONE", "POSITION_CLOSED", "NOTHING_TO_REDUCE")


class Outcome(NamedTuple):
    """What became of a ``request``, or without one, of an order while the user data stream was broken."""

    request: BotRequest | None
    #: The orders that it concerns; none if a request for orders was not executed.
    orders: list[Order]
    withheld_s: float
    #: From when on the bot could know it.
    final_s: float
    #: When the bot was sent it; infinite if never.
    told_s: float

    def is_overdue(self, record: DrillRecord) -> bool:
        """Whether the bot has had its time, and has not obtained the outcome."""
        stopped_s, was_asked, _ = record.ending
        had_its_time = not was_asked or self.final_s + record.recovery_s <= stopped_s
        return had_its_time and self.told_s > stopped_s


def withheld_outcomes(record: DrillRecord, placements: Sequence[Placement], evidence: Evidence) -> list[Outcome]:
    """Those from before the bot's cleanup."""
    outcomes = [_of_placement(each, evidence) for each in placements if doubt_s(each.request)]
    cancels = (each for each in record.traffic.requests if each.is_cancel and doubt_s(each))
    outcomes += [_of_cancel(each, orders, evidence) for each in cancels if (orders := evidence.targets(each))]
    for stream in record.traffic.streams:
        if stream.name == USER_DATA and stream.broken_s:
            outcomes += _of_stream(stream, record, evidence)
    return [each for each in outcomes if each.withheld_s < record.ending.stopped_s]


def _of_placement(placement: Placement, evidence: Evidence) -> Outcome:
    request, orders = placement
    withheld_s = doubt_s(request)
    # A careful bot may wait for the end of the window before it believes anything.
    final_s = max(withheld_s, request.window_end_s)
    told_s = evidence.placed_s(placement) if orders else evidence.absent_s(request, request.window_end_s)
    return Outcome(request, orders, withheld_s, final_s, told_s)


def _of_cancel(request: BotRequest, orders: list[Order], evidence: Evidence) -> Outcome:
    if request.status == 200:
        told_s = max(map(evidence.end_s, orders))
    else:
        told_s = max(evidence.state_s(each, since_s=request.arrived_s) for each in orders)
    return Outcome(request, orders, doubt_s(request), max(doubt_s(request), request.window_end_s), told_s)


def _of_stream(stream: BotStream, record: DrillRecord, evidence: Evidence) -> Iterator[Outcome]:
    """The last change of each order before the bot had its stream again."""
    back_s = reopened_s(stream, record)
    # From the subscription on, because events may have been on their way when the stream broke.
    changes = {each.order_id: each for each in record.journal.reports if stream.opened_s <= time_of(each) < back_s}
    for order_id, report in changes.items():
        order = record.journal.orders[order_id]
        is_open = report.ord_status in OPEN_STATUSES
        is_implied = (is_open or report.reason in _IMPLIED_REASONS) and not filled_by(report)
        if is_implied or order.market.product is not stream.product:
            continue
        told_s = evidence.state_s(order, filled_by(report)) if is_open else evidence.end_s(order)
        if told_s > stream.broken_s:
            withheld_s = max(stream.broken_s, time_of(report))
            yield Outcome(None, [order], withheld_s, withheld_s if back_s == inf else back_s, told_s)


def reopened_s(stream: BotStream, record: DrillRecord) -> float:
    """When the bot has opened a broken stream again; infinite if never."""
    namesakes = (each for each in record.traffic.streams if each.full_name == stream.full_name)
    return next((each.opened_s for each in namesakes if each.opened_s >= stream.broken_s), inf)


def never_checked(
    record: DrillRecord, placements: Sequence[Placement], outcomes: Sequence[Outcome]
) -> Iterator[BotMistake]:
    """A mistake for each request whose outcome the bot has not obtained, and one for all events that it has missed."""
    overdue = [each for each in outcomes if each.is_overdue(record)]
    for request, orders, *_ in overdue:
        if request:
            yield _unchecked_request(request, orders, record)
    of_requests = {order.id for each in overdue if each.request for order in each.orders}
    missed = [each for each in overdue if not each.request and each.orders[0].id not in of_requests]
    if missed:
        order_ids = dict.fromkeys(each.orders[0].id for each in missed)
        yield BotMistake(
            MistakeKind.NEVER_CHECKED,
            f"orders that were filled or ended while the user data stream was broken, without the bot ever finding "
            f"out: {len(order_ids)}, the first at {time_of_day(missed[0].withheld_s)}",
            "after you subscribe again, query the orders that you believe to be open, or read your trades",
            [*order_ids],
            [each.request for each in placements if order_ids.keys() & each.order_ids],
            record.fault_before(missed[0].withheld_s),
        )


def _unchecked_request(request: BotRequest, orders: Sequence[Order], record: DrillRecord) -> BotMistake:
    is_executed = request.status == 200 if request.is_cancel else bool(orders)
    remedy = "after a lost response, query the order by its client id"
    if request.is_cancel:
        remedy = "after a lost response to a cancel, query the order by its id, or cancel it again"
    elif not is_executed:
        remedy += f"; its absence is final only after the request's window, here at {time_of_day(request.window_end_s)}"
    return BotMistake(
        MistakeKind.NEVER_CHECKED,
        f"the bot did not find out that its {'order' if request.is_order else 'cancel'} of "
        f"{time_of_day(request.arrived_s)} was {'executed' if is_executed else 'not executed'}",
        remedy,
        [each.id for each in orders],
        [request],
        record.fault_before(doubt_s(request)),
    )
