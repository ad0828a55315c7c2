"""Compares what the bots believe with the venue's record, which is every report of the accounts in their market.

Rules of this file.  It does no IO and reads no clock.  A book's update id is the number of reports in its market so
far, so the books come from the reports too, and from none of the feeds that gateways use for them.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from decimal import Decimal
from itertools import groupby, pairwise
from operator import attrgetter
from typing import Final

from matchengine.tools.chaos.beliefs import (
    AccountUpdate,
    BalanceUpdate,
    Beliefs,
    BookBelief,
    BookSide,
    HeardStream,
    OrderUpdate,
    SentRequest,
    StreamKind,
)
from matchengine.tools.chaos.executions import NS_IN_MS
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.typed_records import ReportType

#: A gateway translates a window to the leader's clock, and may be wrong by this much.
CLOCK_ERROR_MS: Final = 50
#: A stream has to send an event or to end within this time after something has happened.  That is twice the time for
#: which a gateway waits for the cluster, because the gateway may be paused, and the machine busy.
MAX_SILENCE_MS: Final = 20_000
#: The values of OrdStatus for a new and a partly filled order.
OPEN_STATUSES: Final = ("0", "1")


def false_beliefs(beliefs: Beliefs, record: Iterable[pb.Report]) -> list[str]:
    """One line for each rule that the gateways have broken, with its first case."""
    reports = sorted((report for report in record if report.symbol), key=attrgetter("index", "sequence"))
    cases_by_rule = {
        "executed after its window": _late_executions(beliefs.requests, reports),
        "wrong answer about an order": _wrong_answers(beliefs, reports),
        "silent stream": _silences(beliefs.streams, reports),
        "wrong orders or balances": _wrong_updates(beliefs.streams, reports),
        "wrong book": _wrong_books(beliefs.books, reports),
    }
    lines = []
    for rule, found in cases_by_rule.items():
        if cases := list(found):
            lines.append(f"{rule}: {cases[0]}" + f" (and {len(cases) - 1:,} more)" * (len(cases) > 1))
    return lines


def _time_ms(report: pb.Report) -> int:
    return report.exchange_time // NS_IN_MS


# --- requests ------------------------------------------------------------------------------


def _late_executions(requests: Iterable[SentRequest], reports: Iterable[pb.Report]) -> Iterator[str]:
    attempts = defaultdict[tuple[str, bool], list[SentRequest]](list)
    for request in requests:
        attempts[request.client_id, request.is_cancel].append(request)
    for report in reports:
        # A cancel with a reason is the exchange's own, as for a trade with oneself.
        is_cancel = report.exec_type == ReportType.CANCELED and not report.reason
        if not is_cancel and report.exec_type != ReportType.NEW:
            continue
        client_id = report.orig_text_id or report.text_id
        executed_ms = _time_ms(report)
        deadlines = [each.deadline_ms for each in attempts[client_id, is_cancel] if each.sent_ms <= executed_ms]
        if deadlines and (late_ms := executed_ms - max(deadlines)) > CLOCK_ERROR_MS:
            yield f"{'the cancel of ' * is_cancel}order {client_id} was {late_ms:,} ms late"


def _wrong_answers(beliefs: Beliefs, reports: Iterable[pb.Report]) -> Iterator[str]:
    entered = set()
    for report in reports:
        if report.exec_type == ReportType.NEW and report.text_id:
            if report.text_id in beliefs.denied:
                yield f"order {report.text_id} exists, and its bot was told: {beliefs.denied[report.text_id]}"
            if report.text_id in entered:
                yield f"order {report.text_id} was sent once, and exists twice"
            entered.add(report.text_id)
    for client_id in sorted(beliefs.accepted - entered):
        yield f"order {client_id} was confirmed, and does not exist"


# --- streams -------------------------------------------------------------------------------


def _silences(streams: Iterable[HeardStream], reports: Sequence[pb.Report]) -> Iterator[str]:
    of_book = [*map(_time_ms, reports)]
    of_account = defaultdict[int, list[int]](list)
    for report in reports:
        of_account[report.account].append(_time_ms(report))
    for stream in streams:
        happened = of_book if stream.kind is StreamKind.DEPTH else of_account[stream.account]
        for since_ms, until_ms in pairwise((stream.opened_ms, *stream.heard_ms, stream.ended_ms)):
            first = bisect_right(happened, since_ms)
            if first < len(happened) and (silent_ms := until_ms - happened[first]) > MAX_SILENCE_MS:
                yield f"{stream} stayed open and said nothing for {silent_ms:,} ms after an event"


def _wrong_updates(streams: Iterable[HeardStream], reports: Sequence[pb.Report]) -> Iterator[str]:
    """A bot has the right orders and balances if it got each of their states, in order, from its subscription on."""
    histories: dict[tuple[int, StreamKind], _AccountHistory] = {}
    for stream in streams:
        if stream.updates:
            key = (stream.account, stream.kind)
            if key not in histories:
                own = (report for report in reports if report.account == stream.account)
                histories[key] = _AccountHistory(own, has_balances=stream.kind is StreamKind.USER_DATA)
            if misfit := histories[key].misfit_of(stream):
                yield f"{stream} {misfit}"


class _AccountHistory:
    """All updates that a stream would have sent if it had always been open."""

    def __init__(self, reports: Iterable[pb.Report], *, has_balances: bool) -> None:
        self._updates: list[AccountUpdate] = []
        self._times_ms: list[int] = []
        for report in reports:
            is_open = report.ord_status in OPEN_STATUSES
            updates: list[AccountUpdate] = [OrderUpdate(report.order_id, Decimal(report.cum_qty or 0), is_open)]
            if has_balances:
                updates += (BalanceUpdate(it.asset, Decimal(it.free), Decimal(it.locked)) for it in report.balances)
            self._updates += updates
            self._times_ms += [_time_ms(report)] * len(updates)

    def misfit_of(self, stream: HeardStream) -> str:
        first = stream.updates[0]
        if first not in self._updates:
            return f"began with {first}, which never was"
        # A stream may begin earlier than it has to.
        start = min(self._updates.index(first), bisect_right(self._times_ms, stream.opened_ms))
        for place, update in enumerate(stream.updates, start):
            right = self._updates[place] if place < len(self._updates) else "nothing"
            if update != right:
                return f"sent {update} where the record has {right}"
        return ""


# --- books ---------------------------------------------------------------------------------


def _wrong_books(books: Iterable[BookBelief], reports: Iterable[pb.Report]) -> Iterator[str]:
    unchecked = defaultdict[int, list[BookBelief]](list)
    for book in books:
        unchecked[book.update_id].append(book)
    for update_id, orders in _open_orders(reports):
        if update_id not in unchecked:
            continue
        bids = _side_of(orders, pb.SIDE_BUY)
        asks = _side_of(orders, pb.SIDE_SELL)
        for book in unchecked.pop(update_id):
            if wrong := (book.bids ^ bids) | (book.asks ^ asks):
                prices = {price for price, _ in wrong}
                where = f"{len(prices)} prices from {min(prices)} on"
                yield f"at update id {update_id}, the book of account {book.account} differs at {where}"
    for update_id in sorted(unchecked):
        yield f"no book had the update id {update_id}"


def _open_orders(reports: Iterable[pb.Report]) -> Iterator[tuple[int, Iterable[pb.Report]]]:
    """The update id and the last report of each open order, at the start and after each log entry."""
    orders: dict[int, pb.Report] = {}
    update_id = 0
    yield update_id, ()
    for _, of_entry in groupby(reports, attrgetter("index")):
        for report in of_entry:
            update_id += 1
            if report.ord_status in OPEN_STATUSES:
                orders[report.order_id] = report
            else:
                orders.pop(report.order_id, None)
        yield update_id, orders.values()


def _side_of(orders: Iterable[pb.Report], side: pb.Side) -> BookSide:
    levels = defaultdict[Decimal, Decimal](Decimal)
    for order in orders:
        if order.side == side:
            levels[Decimal(order.price)] += Decimal(order.leaves_qty)
    return frozenset(levels.items())
