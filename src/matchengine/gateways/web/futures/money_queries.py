"""Methods that read what has changed an account's futures wallet: fills, income, transfers and moved margin."""

from collections.abc import Iterator
from decimal import Decimal
from functools import partial
from typing import Any, Final

from matchengine.gateways.web.futures.futures import Futures
from matchengine.gateways.web.futures.history import chosen_symbol, read_history
from matchengine.gateways.web.futures.order_answers import POSITION_SIDE_NAMES, own_trade, terms_of
from matchengine.gateways.web.futures.setting_methods import TRANSFER_TYPES, is_transfer_inwards
from matchengine.gateways.web.market.markets import futures_name
from matchengine.gateways.web.server.call import Call
from matchengine.gateways.web.server.numbers import EXACT, fixed, milliseconds
from matchengine.gateways.web.server.paging import MAX_ROWS, first_id
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.journal_queries import MAX_PAGE_ROWS
from matchengine.venue.typed_records import ReportRow

_OF_EVENTS: Final[dict[int, str]] = {
    pb.FUTURES_EVENT_TRANSFER: "TRANSFER",
    pb.FUTURES_EVENT_FUNDING: "FUNDING_FEE",
    pb.FUTURES_EVENT_FEE: "COMMISSION_REBATE",
    pb.FUTURES_EVENT_INSURANCE_CLEAR: "INSURANCE_CLEAR",
}
_OF_FILLS: Final = ("REALIZED_PNL", "COMMISSION")


async def own_trades(futures: Futures, call: Call) -> list[dict[str, Any]]:
    """The fills of the account in a contract, from an id or a time on, or the latest."""
    first = first_id(call.parameters, "fromId")
    query = partial(
        futures.server.reader_of(call).past_reports,
        symbol=await chosen_symbol(futures, call, is_required=True),
        order_id=call.parameters.number("orderId", 0, low=1),
        first_trade_id=first,
        executions=True,
    )
    return await read_history(futures, call, query, lambda fill: [own_trade(fill)], first=first, is_bounded=True)


def _incomes(report: ReportRow) -> dict[str, Decimal]:
    terms = terms_of(report)
    if terms.event in _OF_EVENTS:
        return {_OF_EVENTS[terms.event]: Decimal(terms.amount)}
    if report.trade_id:
        return {"REALIZED_PNL": Decimal(terms.amount or 0), "COMMISSION": EXACT.minus(Decimal(report.fee or 0))}
    return {}


async def income(futures: Futures, call: Call) -> list[dict[str, Any]]:
    """Everything that has changed the wallet, or one type of it.  The amounts add up to the wallet."""
    parameters = call.parameters
    wanted = parameters.optional("incomeType")
    query = partial(
        futures.server.reader_of(call).past_reports,
        symbol=await chosen_symbol(futures, call),
        executions=wanted in _OF_FILLS,
        events=bool(wanted) and wanted not in _OF_FILLS,
    )

    def rows_of(report: ReportRow) -> Iterator[dict[str, Any]]:
        for kind, amount in _incomes(report).items():
            if amount and wanted in ("", kind):
                yield {
                    "symbol": futures_name(report.symbol),
                    "incomeType": kind,
                    "income": fixed(amount),
                    "asset": terms_of(report).asset,
                    "info": str(report.trade_id or kind),
                    "time": milliseconds(report.exchange_time),
                    "tranId": report.sequence,
                    "tradeId": str(report.trade_id or ""),
                }

    limit = parameters.limit(100, MAX_ROWS)
    skipped = (parameters.number("page", 1, low=1, high=MAX_PAGE_ROWS // limit) - 1) * limit
    rows = await read_history(futures, call, query, rows_of, limit=skipped + limit)
    # Without a beginning, the pages go back in time.
    return rows[skipped:] if parameters.has("startTime") else rows[: max(len(rows) - skipped, 0)]


async def margin_moves(futures: Futures, call: Call) -> list[dict[str, Any]]:
    """The margin that the account has added to isolated positions in a contract, or taken back."""
    wanted = call.parameters.number("type", 0, low=1, high=2)
    symbol = await chosen_symbol(futures, call, is_required=True)
    query = partial(futures.server.reader_of(call).past_reports, symbol=symbol, events=True)

    def rows_of(report: ReportRow) -> Iterator[dict[str, Any]]:
        terms = terms_of(report)
        kind = 2 if terms.amount.startswith("-") else 1
        if terms.event == pb.FUTURES_EVENT_MARGIN_MOVED and wanted in (0, kind):
            yield {
                "symbol": futures_name(report.symbol),
                "type": kind,
                "deltaType": "USER_ADJUST",
                "amount": terms.amount.removeprefix("-"),
                "asset": terms.asset,
                "time": milliseconds(report.exchange_time),
                "positionSide": POSITION_SIDE_NAMES[terms.position_side],
            }

    return await read_history(futures, call, query, rows_of)


async def transfers(futures: Futures, call: Call) -> dict[str, Any]:
    """A page of the transfers into the futures wallet, or out of it, the newest first."""
    parameters = call.parameters
    is_inwards = is_transfer_inwards(parameters, TRANSFER_TYPES)
    size = parameters.number("size", 10, low=1, high=100)
    skipped = (parameters.number("current", 1, low=1) - 1) * size

    def rows_of(report: ReportRow) -> Iterator[dict[str, Any]]:
        terms = terms_of(report)
        if terms.event == pb.FUTURES_EVENT_TRANSFER and terms.amount.startswith("-") != is_inwards:
            yield {
                "asset": terms.asset,
                "amount": terms.amount.removeprefix("-"),
                "type": parameters.text("type"),
                "status": "CONFIRMED",
                "tranId": report.sequence,
                "timestamp": milliseconds(report.exchange_time),
            }

    query = partial(futures.server.reader_of(call).past_reports, events=True)
    rows = await read_history(futures, call, query, rows_of, limit=MAX_PAGE_ROWS)
    rows.reverse()
    return {"total": len(rows), "rows": rows[skipped : skipped + size]}
