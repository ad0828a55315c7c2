"""The one adapter for reports that are not full.

They come from nodes without a journal, and in the answer to a retry that the leader's journal no longer has.
A report about an order is full if it has an ``order_qty``.
"""

import asyncio
import logging
from collections import defaultdict
from collections.abc import Sequence
from decimal import Decimal, localcontext
from typing import Final

from matchengine.errors import MatchEngineError
from matchengine.exchange.client_ids import number_of
from matchengine.exchange.full_reports import REJECTIONS, ReportStatus, ReportType
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.journal_queries import JournalQueries, next_after
from matchengine.venue.typed_records import ORDER_STATE, ReportRow, row_of

logger = logging.getLogger(__name__)

#: Digits of a sum of quantities or notionals; Decimal would round to 28.
_DIGITS: Final = 100

#: The attributes that an ``OrderResponse`` and a ``Report`` share.
ATTRIBUTES: Final = (
    *("time_in_force", "expire_time", "display_quantity", "peg", "peg_offset"),
    *("stop_price", "trail", "take_profit", "activation_price"),
)
#: What a report has from its ``NewOrder``, and what it has from the previous report of its order.
_TERMS: Final = (*ATTRIBUTES, "ord_type", "post_only", "self_trade", "min_quantity", "floating", "partner")
_INHERITED: Final = (*_TERMS, "by_amount", "entry_time", "order_qty", "cum_notional")


def report_of(order: pb.OrderResponse) -> pb.Report:
    """The last report about an order.

    If the node has sent none, it is made of what the book knows, without ``exec_type``, times and average price.
    """
    if order.HasField("last_report"):
        return order.last_report
    report = _copy(order, (*ORDER_STATE, *ATTRIBUTES, "self_trade"))
    report.waiting = bool(order.stop_price or order.trail)
    if order.found and order.leaves_qty:
        report.order_qty = _sum(order.leaves_qty, order.cum_qty)
    return report


def state_of(order: pb.OrderResponse) -> ReportRow:
    """The same as a row."""
    return row_of(report_of(order))


def inherit(report: pb.Report, previous: ReportRow | pb.Report) -> None:
    """Complete a report from the previous report of its order."""
    report.MergeFrom(_copy(previous, _INHERITED))
    report.waiting = previous.waiting and report.exec_type != ReportType.TRIGGERED
    # The exchange may make an order smaller.  Only a report that ends its remainder does not show the quantity.
    if report.leaves_qty.strip("0.") or report.ord_status == ReportStatus.FILLED:
        report.order_qty = _sum(report.leaves_qty, report.cum_qty)
    if report.trade_id and (previous.cum_notional or not previous.cum_qty.strip("0.")):
        with localcontext(prec=_DIGITS):
            report.cum_notional = _sum(previous.cum_notional, Decimal(report.last_px) * Decimal(report.last_qty))


def add_log_position(response: pb.SubmitResponse) -> None:
    """Give the reports of an answer its index and time, which :func:`complete` needs."""
    for report in response.reports:
        if not report.index:
            report.index, report.exchange_time = response.index, response.exchange_time


def is_short(report: ReportRow | pb.Report) -> bool:
    """Whether a report of an answer lacks the state of its order."""
    return not report.order_qty and bool(report.order_id) and report.exec_type not in REJECTIONS


async def complete(
    reports: Sequence[pb.Report], commands: Sequence[pb.Command], journal: JournalQueries, deadline_s: float
) -> None:
    """Complete the reports of the commands' accounts: from the commands if they have entered the order, else by a read.

    Reports stay as they are if the journal does not answer in time: the commands have taken effect, and their caller
    must learn that.  A batch that only asks for the first answer to its key has no commands.
    """
    accounts = {command.account for command in commands} or {reports[0].account}
    latest, unknown = dict[int, pb.Report](), defaultdict[tuple[int, int], list[pb.Report]](list)
    for report in filter(is_short, reports):
        if report.account not in accounts:
            continue
        if previous := latest.get(report.order_id) or _as_entered(report, commands):
            inherit(report, previous)
            latest[report.order_id] = report
        # An amendment may have changed the attributes, and only the journal has the fee of a fill.
        if not previous or report.exec_type == ReportType.REPLACED or (report.trade_id and not report.liquidity):
            unknown[report.account, report.index].append(report)
    try:
        async with asyncio.timeout_at(deadline_s):
            for (account, _), some in unknown.items():
                await _read_journal(journal, account, some)
    except (MatchEngineError, TimeoutError) as error:
        logger.warning("an answer lacks what only the journal has: %(why)s", {"why": str(error) or "no answer"})


def _as_entered(report: pb.Report, commands: Sequence[pb.Command]) -> pb.Report | None:
    """The order before its first report, if this is that report."""
    command = commands[report.command] if report.command < len(commands) else pb.Command()
    if report.exec_type != ReportType.NEW or not command.HasField("new_order"):
        return None
    request = command.new_order
    order = _copy(request, _TERMS)
    order.entry_time, order.by_amount = report.exchange_time, bool(request.amount)
    order.waiting = request.ord_type in (pb.ORD_TYPE_STOP, pb.ORD_TYPE_STOP_LIMIT)
    order.partner = number_of(request.partner_text_id) or request.partner
    return order


async def _read_journal(journal: JournalQueries, account: int, reports: Sequence[pb.Report]) -> None:
    """Replace reports of one account and log entry by those of the journal."""
    wanted, index, time = {_event_of(report): report for report in reports}, reports[0].index, reports[0].exchange_time
    order_id = reports[0].order_id if all(report.order_id == reports[0].order_id for report in reports) else 0
    after = b""
    while True:
        page = await journal.reports(account, "", order_id=order_id, since=time, until=time + 1, after=after)
        for full in page.reports:
            if full.index == index and (report := wanted.get(_event_of(full))):
                full.command = report.command
                report.CopyFrom(full)
        if not page.more:
            return
        after = next_after(after, page)


def _event_of(report: pb.Report) -> object:
    """What distinguishes a report from the others of its log entry."""
    return report.order_id, report.exec_type, report.trade_id, report.leaves_qty, report.price, report.cl_ord_id


def _copy(source: object, fields: Sequence[str]) -> pb.Report:
    return pb.Report(**{field: getattr(source, field) for field in fields})


def _sum(first: str, second: str | Decimal) -> str:
    with localcontext(prec=_DIGITS):
        return f"{Decimal(first or 0) + Decimal(second or 0):f}"
