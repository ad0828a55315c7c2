"""What the page reads to tell a trader what has become of orders.  See docs/specifications/page-routes.md."""

from collections.abc import Iterable, Sequence
from functools import partial
from typing import Any, Final

from matchengine.gateways.web.desk.desk import Desk
from matchengine.gateways.web.server.call import Call
from matchengine.gateways.web.server.operations import LIST_WEIGHT, ApiOperation
from matchengine.gateways.web.server.order_states import is_about_order, order_state
from matchengine.gateways.web.server.paging import in_time
from matchengine.venue.client.packed_pages import each_page_row
from matchengine.venue.typed_records import ReportRow

_ORDERS: Final = 50
_REPORTS: Final = 200


def _states(desk: Desk, reports: Iterable[ReportRow]) -> list[dict[str, Any]]:
    return [*map(partial(order_state, as_binance=desk.server.as_binance), filter(is_about_order, reports))]


async def orders(desk: Desk, call: Call) -> list[dict[str, Any]]:
    """The states of the account's latest orders in a pair or a contract, including conditional orders."""
    symbol = call.parameters.text("symbol")
    async with in_time():
        page = await desk.server.reader_of(call).past_orders(symbol=symbol, limit=_ORDERS, newest=True, packed=True)
    return _states(desk, each_page_row(page))


async def reports(desk: Desk, call: Call) -> list[dict[str, Any]]:
    """The states in the account's latest reports, for a page that has missed their events."""
    reader = desk.server.reader_of(call)
    async with in_time():
        page = await reader.past_reports(limit=_REPORTS, newest=True, packed=True, skip_expired=True)
    return _states(desk, each_page_row(page))


async def restrictions(desk: Desk, call: Call) -> dict[str, bool]:
    """Whether the account is blocked or frozen, of which no event tells."""
    account = await desk.server.reader_of(call).account_status(omit_settled=True, omit_positions=True)
    return {"blocked": bool(account.limits.blocked), "frozen": account.frozen}


ORDER_OPERATIONS: Final[Sequence[ApiOperation[Desk]]] = (
    ApiOperation("GET", "/orders", "", orders, is_signed=True, weight=LIST_WEIGHT),
    ApiOperation("GET", "/reports", "", reports, is_signed=True, weight=LIST_WEIGHT),
    ApiOperation("GET", "/restrictions", "", restrictions, is_signed=True),
)
