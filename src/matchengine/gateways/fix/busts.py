"""What the ExecutionReport of a busted trade says: the fill that it cancels, and the order of that fill.

Rules of this file.  A bust leaves the order as it is, so the report repeats the state of the order's last report before
the bust.  That comes from the journal, so every gateway says the same, also when it sends old reports.
"""

from contextlib import aclosing
from typing import Final

from matchengine.errors import GapError
from matchengine.exchange.full_reports import ReportStatus
from matchengine.gateways.fix.reports import exec_id
from matchengine.venue.client.complete_reports import state_of
from matchengine.venue.client.exchange import ExchangeReader
from matchengine.venue.client.order_tracker import changes_order, client_id
from matchengine.venue.client.packed_pages import page_rows
from matchengine.venue.typed_records import ReportRow

_OF_THE_BUST: Final = (
    "exec_type", "account", "sequence", "exchange_time", "reason", "symbol", "side", "order_id", "trade_id", "last_px",
    "last_qty",
)  # fmt: skip


async def read_bust(reader: ExchangeReader, bust: ReportRow) -> tuple[ReportRow, str]:
    """A bust with the state of its order and the fee of its fill, and the ExecID of that fill.

    If no node keeps the fill, the id is that of the trade, and the order is as it is now, or else has only this fill.
    """
    try:
        fill, report = await _fill_and_order(reader, bust)
        name = exec_id(fill)
    except GapError:
        fill, name = ReportRow(), str(bust.trade_id)
        found = await reader.order(order_id=bust.order_id)
        report = state_of(found) if found.order_id else _only_fill(bust)
    report.fee, report.fee_asset, report.liquidity = fill.fee, fill.fee_asset, fill.liquidity
    for field in _OF_THE_BUST:
        setattr(report, field, getattr(bust, field))
    return report, name


async def _fill_and_order(reader: ExchangeReader, bust: ReportRow) -> tuple[ReportRow, ReportRow]:
    fills = await reader.past_reports(order_id=bust.order_id, first_trade_id=bust.trade_id, executions=True, limit=1)
    fill = order = page_rows(fills)[0]
    async with aclosing(reader.pages(reader.past_reports, order_id=bust.order_id, since=fill.exchange_time)) as pages:
        async for page in pages:
            for each in page_rows(page):
                if order.sequence < each.sequence < bust.sequence and changes_order(each):
                    order = each
    return fill, order


def _only_fill(bust: ReportRow) -> ReportRow:
    lots, filled = bust.last_qty, ReportStatus.FILLED
    return ReportRow(
        text_id=client_id(bust), ord_status=filled, order_qty=lots, cum_qty=lots, leaves_qty="0", avg_px=bust.last_px
    )
