"""Compares what the bots believe with the venue's record, which is every report of the accounts in their market.

Rules of this file.  It does no IO and reads no clock.  A book's update id is the number of reports in its market so
far, so the books come from the reports too, and from none of the feeds that gateways use for them.
"""

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from decimal import Decimal
from itertools import groupby
from operator import attrgetter
from typing import Final

from matchengine.tools.chaos.beliefs import (
    AccountUpdate,
    BalanceUpdate,
    Beliefs,
    BookBelief,
    BookSide,
    Cause,
    Confirmation,
    HeardStream,
    OrderUpdate,
    Rejection,
    SentRequest,
    StreamKind,
)
from matchengine.tools.chaos.executions import NS_IN_MS
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.typed_records import ReportType

#: A gateway translates a window to the leader's clock, and may be wrong by this much.
CLOCK_ERROR_MS: Final = 50
#: A stream has to send each event or to end within this time after the event happened.  That is twice the time for
#: which a gateway waits for the cluster, because the gateway may be paused, and the machine busy.
MAX_LAG_MS: Final = 20_000
#: A gateway whose connections have died has to pass an order within this time of a working cluster.  It may wait for
#: the cluster twice, because the leadership may move to a node whose dead connection it has not tried yet.
MAX_OUTAGE_MS: Final = 25_000
#: The market is never quiet for longer while the cluster works.
_MAX_QUIET_MS: Final = 5_000
#: The values of OrdStatus for a new and a partly filled order.
OPEN_STATUSES: Final = ("0", "1")


def false_beliefs(beliefs: Beliefs, record: Iterable[pb.Report]) -> list[str]:
    """One line for each rule that the gateways have broken, with its first case."""
    reports = sorted((report for report in record if report.symbol), key=attrgetter("index", "sequence"))
    histories = _histories_for(beliefs.streams, reports)
    cases_by_rule = {
        "executed after its window": _late_executions(beliefs.requests, reports),
        "executed twice": _doubled_orders(reports),
        "wrong answer about an order": _wrong_answers(beliefs, reports),
        "wrong confirmation": _wrong_confirmations(beliefs.confirmations, reports),
        "undeserved rejection": _undeserved_rejections(beliefs),
        "cancel overtook its order": _overtaken_orders(beliefs.missed_cancels, reports),
        "no order passed": _outages(beliefs, reports),
        "stale stream": _stale_streams(beliefs.streams, reports, histories),
        "wrong orders or balances": _wrong_updates(beliefs.streams, histories),
        "wrong book": _wrong_books(beliefs.books, reports),
    }
    lines = []
    for rule, found in cases_by_rule.items():
        if cases := list(found):
            line = f"{rule}: {cases[0]}"
            if len(cases) > 1:
                line += f" (and {len(cases) - 1:,} more)"
            lines.append(line)
    return lines


def _time_ms(report: pb.Report) -> int:
    return report.exchange_time // NS_IN_MS


# --- requests ------------------------------------------------------------------------------


def _with_true_times(requests: Iterable[SentRequest], reports: Iterable[pb.Report]) -> Iterator[tuple[pb.Report, int]]:
    """Each report with the earliest time at which it can have been executed.

    A stamp from a clock that is behind would hide a delay.  But nothing is executed before the bots have sent the
    orders that precede it in the log.
    """
    orders_sent_ms = _orders_sent_ms(requests)
    earliest_ms = 0
    for report in reports:
        earliest_ms = max(earliest_ms, _time_ms(report), orders_sent_ms.get(report.text_id, 0))
        yield report, earliest_ms


def _orders_sent_ms(requests: Iterable[SentRequest]) -> dict[str, int]:
    return {request.client_id: request.sent_ms for request in requests if not request.is_cancel}


def _late_executions(requests: Sequence[SentRequest], reports: Iterable[pb.Report]) -> Iterator[str]:
    attempts = defaultdict[tuple[str, bool], list[SentRequest]](list)
    for request in requests:
        attempts[request.client_id, request.is_cancel].append(request)
    for report, executed_ms in _with_true_times(requests, reports):
        # A cancel with a reason is the exchange's own, as for a trade with oneself.
        is_cancel = report.exec_type == ReportType.CANCELED and not report.reason
        if not is_cancel and report.exec_type != ReportType.NEW:
            continue
        client_id = report.orig_text_id or report.text_id
        deadlines = [each.deadline_ms for each in attempts[client_id, is_cancel] if each.sent_ms <= executed_ms]
        if deadlines and (late_ms := executed_ms - max(deadlines)) > CLOCK_ERROR_MS:
            subject = "the cancel of order" if is_cancel else "order"
            yield f"{subject} {client_id} was {late_ms:,} ms late"


def _order_ids(reports: Iterable[pb.Report]) -> dict[str, list[int]]:
    """The ids of the orders that the exchange has accepted under each client id."""
    order_ids: dict[str, list[int]] = {}
    for report in reports:
        if report.exec_type == ReportType.NEW and report.text_id:
            order_ids.setdefault(report.text_id, []).append(report.order_id)
    return order_ids


def _doubled_orders(reports: Iterable[pb.Report]) -> Iterator[str]:
    for client_id, order_ids in _order_ids(reports).items():
        if len(order_ids) > 1:
            yield f"order {client_id} exists with the ids {order_ids}"


def _wrong_answers(beliefs: Beliefs, reports: Iterable[pb.Report]) -> Iterator[str]:
    entered = _order_ids(reports).keys()
    for client_id in entered:
        if client_id in beliefs.denied:
            yield f"order {client_id} exists, and its bot was told: {beliefs.denied[client_id]}"
        if client_id in beliefs.flaws:
            yield f"order {client_id} exists, and deserves the rejection {beliefs.flaws[client_id].name}"
    for client_id in sorted(beliefs.accepted - entered):
        yield f"order {client_id} was confirmed, and does not exist"


def _wrong_confirmations(confirmations: Iterable[Confirmation], reports: Iterable[pb.Report]) -> Iterator[str]:
    """An order gets the same response each time, and not the response to another order."""
    order_ids = _order_ids(reports)
    for client_id, of_order in groupby(sorted(confirmations), attrgetter("client_id")):
        first, *others = of_order
        if others:
            yield f"the same request got {first} and {others[0]}"
        elif first.order_id not in order_ids.get(client_id, ()):
            yield f"order {client_id} does not have the id {first.order_id}"


def _undeserved_rejections(beliefs: Beliefs) -> Iterator[str]:
    for rejection in beliefs.rejections:
        if not _is_deserved(rejection, beliefs.flaws):
            subject = "the cancel of order" if rejection.is_cancel else "order"
            yield f"{subject} {rejection.client_id} got: {rejection.text}"


def _is_deserved(rejection: Rejection, flaws: Mapping[str, Cause]) -> bool:
    if rejection.cause is Cause.LATE:
        return True  # a gateway that doubts a clock may end any window early
    if rejection.is_cancel:
        return rejection.cause is Cause.NOT_OPEN  # the rule for missed cancels compares this with the record
    if rejection.cause is Cause.STRICT_LIMIT:
        return rejection.is_strict
    return rejection.cause is flaws.get(rejection.client_id)


def _overtaken_orders(missed_cancels: Mapping[str, int], reports: Iterable[pb.Report]) -> Iterator[str]:
    """A cancel may miss only an order that never existed, or that something else had ended."""
    overtaken = set()
    for report in reports:
        client_id = report.orig_text_id or report.text_id
        if client_id not in missed_cancels:
            continue
        if report.ord_status in OPEN_STATUSES:
            overtaken.add(client_id)
        elif _time_ms(report) <= missed_cancels[client_id]:
            overtaken.discard(client_id)
    for client_id in sorted(overtaken):
        yield f"order {client_id} stayed open, and the cancel that followed it found no such order"


def _outages(beliefs: Beliefs, reports: Sequence[pb.Report]) -> Iterator[str]:
    orders_sent_ms = _orders_sent_ms(beliefs.requests)
    for death in beliefs.deaths:
        working_ms = 0
        previous_ms = death.died_ms
        for report in reports:
            now_ms = _time_ms(report)
            if not death.died_ms < now_ms <= death.watched_ms:
                continue
            if now_ms - previous_ms <= _MAX_QUIET_MS:
                working_ms += now_ms - previous_ms
            previous_ms = now_ms
            is_sent_later = orders_sent_ms.get(report.text_id, 0) > death.died_ms
            if is_sent_later and report.account == death.account:
                break
        if working_ms > MAX_OUTAGE_MS:
            gateway = f"the gateway of account {death.account}"
            yield f"after the connections of {gateway} had died, the cluster worked without it for {working_ms:,} ms"


# --- streams -------------------------------------------------------------------------------


class _AccountHistory:
    """All updates that a stream would have sent if it had always been open."""

    def __init__(self, reports: Iterable[pb.Report], *, has_balances: bool) -> None:
        self._updates: list[AccountUpdate] = []
        self.times_ms: list[int] = []
        for report in reports:
            is_open = report.ord_status in OPEN_STATUSES
            updates: list[AccountUpdate] = [OrderUpdate(report.order_id, Decimal(report.cum_qty or 0), is_open)]
            if has_balances:
                updates += (BalanceUpdate(it.asset, Decimal(it.free), Decimal(it.locked)) for it in report.balances)
            self._updates += updates
            self.times_ms += [_time_ms(report)] * len(updates)

    def start_of(self, stream: HeardStream) -> int:
        """The place of the stream's first update.  A stream may begin earlier than it has to."""
        latest = bisect_right(self.times_ms, stream.opened_ms)
        if stream.updates and stream.updates[0] in self._updates:
            return min(self._updates.index(stream.updates[0]), latest)
        return latest

    def misfit_of(self, stream: HeardStream) -> str:
        first = stream.updates[0]
        if first not in self._updates:
            return f"began with {first}, which never was"
        for place, update in enumerate(stream.updates, self.start_of(stream)):
            right = self._updates[place] if place < len(self._updates) else "nothing"
            if update != right:
                return f"sent {update} where the record has {right}"
        return ""


type _Histories = Mapping[tuple[int, StreamKind], _AccountHistory]


def _histories_for(streams: Iterable[HeardStream], reports: Sequence[pb.Report]) -> _Histories:
    histories: dict[tuple[int, StreamKind], _AccountHistory] = {}
    for account, kind in {(stream.account, stream.kind) for stream in streams if stream.kind is not StreamKind.DEPTH}:
        own = (report for report in reports if report.account == account)
        histories[account, kind] = _AccountHistory(own, has_balances=kind is StreamKind.USER_DATA)
    return histories


def _stale_streams(
    streams: Iterable[HeardStream], reports: Sequence[pb.Report], histories: _Histories
) -> Iterator[str]:
    of_book = [*map(_time_ms, reports)]
    for stream in streams:
        if stream.kind is StreamKind.DEPTH:
            lag_ms = _longest_lag_ms(stream, of_book, [0, *stream.update_ids])
        else:
            history = histories[stream.account, stream.kind]
            start = history.start_of(stream)
            lag_ms = _longest_lag_ms(stream, history.times_ms, range(start, start + len(stream.updates) + 1))
        if lag_ms > MAX_LAG_MS:
            yield f"{stream} stayed open while it was {lag_ms:,} ms behind"


def _longest_lag_ms(stream: HeardStream, happened_ms: Sequence[int], positions: Iterable[int]) -> int:
    """The greatest age of an event that the stream still owed, just before each of its messages and before its end.

    ``positions`` are the places in ``happened_ms`` that the stream had reached at those moments.
    """
    first_owed = bisect_right(happened_ms, stream.opened_ms)
    longest_ms = 0
    for position, now_ms in zip(positions, (*stream.heard_ms, stream.ended_ms), strict=True):
        owed = max(position, first_owed)
        if owed < len(happened_ms):
            longest_ms = max(longest_ms, now_ms - happened_ms[owed])
    return longest_ms


def _wrong_updates(streams: Iterable[HeardStream], histories: _Histories) -> Iterator[str]:
    """A bot has the right orders and balances if it got each of their states, in order, from its subscription on."""
    for stream in streams:
        if stream.updates and (misfit := histories[stream.account, stream.kind].misfit_of(stream)):
            yield f"{stream} {misfit}"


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
