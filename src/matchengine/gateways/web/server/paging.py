"""Which rows of a list a request asks for, by Binance's conventions, and the pages of the journal that have them."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import asynccontextmanager
from functools import partial
from typing import Any, Final, Unpack

from matchengine.errors import GapError
from matchengine.gateways.web.server.api_errors import NO_SUCH_ORDER, TIMEOUT, ApiError
from matchengine.gateways.web.server.call import Call
from matchengine.gateways.web.server.clocks import GatewayClock
from matchengine.gateways.web.server.long_lists import list_in_parts
from matchengine.gateways.web.server.numbers import NS_IN_MS, milliseconds
from matchengine.gateways.web.server.order_session import TIMEOUT_S
from matchengine.gateways.web.server.order_terms import Target
from matchengine.gateways.web.server.page_limits import is_page
from matchengine.gateways.web.server.parameters import Parameters
from matchengine.gateways.web.server.server import Server
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.journal_pb2 import ReportPage
from matchengine.venue.client.arguments import ReportArguments
from matchengine.venue.client.journal_queries import no_longer_kept
from matchengine.venue.client.reader import ExchangeReader

DEFAULT_ROWS: Final = 500
MAX_ROWS: Final = 1000


def first_id(parameters: Parameters, name: str) -> int:
    """The id from which rows are wanted, or 0 without one.  Ids begin at 1, and clients say 0 for the oldest."""
    return max(parameters.number(name), 1) if parameters.has(name) else 0


def period(parameters: Parameters, clock: GatewayClock) -> tuple[int | None, int | None]:
    """The nanoseconds from which on and before which rows are wanted, or None for a bound that is missing."""
    since = parameters.time_ns("startTime") if parameters.has("startTime") else None
    if not parameters.has("endTime"):
        return since, None
    end_ms = clock.end_in_market_ms(milliseconds(parameters.time_ns("endTime")))
    # Rows have milliseconds, so the end includes all of its own.
    return since, max((end_ms + 1) * NS_IN_MS, since or 0)


def skips_expired(server: Server, call: Call) -> bool:
    """Whether rows beyond the retention count as absent, as at Binance.  The page tells people why rows are missing."""
    return server.as_binance and not is_page(call.client)


async def not_known(server: Server, call: Call, target: Target, found: pb.OrderResponse, what: str) -> Exception:
    """The error of a query that has ``found`` nothing, or not ``what`` it asks for."""
    # From the first nanosecond on, nothing is missing.
    if not found.order_id and found.known_since > 1:
        if not skips_expired(server, call):
            return no_longer_kept(str(target), found.known_since)
        # A damaged journal may lack an order of a moment ago, which the client would place again.  Then this raises.
        client_id = "" if target.number else target.client_id
        await server.reader_of(call).past_orders(order_id=target.number, cl_ord_id=client_id, skip_expired=True)
    return target.not_there(NO_SUCH_ORDER, what)


@asynccontextmanager
async def in_time() -> AsyncIterator[None]:
    """Bounds the time of many reads; ApiError when it is over."""
    try:
        async with asyncio.timeout(TIMEOUT_S):
            yield
    except TimeoutError:
        raise ApiError(*TIMEOUT) from None


async def past_orders_of_kind(reader: ExchangeReader, only: int, **query: Unpack[ReportArguments]) -> ReportPage:
    """A page of packed orders, which may have ``only`` those of an ``OrderKind``.  It raises as if it had all."""
    query["packed"] = True
    try:
        return await reader.past_orders(**query | ReportArguments(kind=only))
    except GapError:
        if query.get("since") is not None or query.get("first_order_id"):
            raise
    # Without a beginning, a list is an error only if no order of any kind is left.
    await reader.past_orders(**query | ReportArguments(limit=1))
    return ReportPage()


async def read_rows[T](
    server: Server, call: Call, query: Callable[..., Awaitable[Any]], rows_of: Callable[[Any], Iterable[T]], first: int
) -> list[T]:
    """The rows of a query from its ``first`` id or from ``startTime`` on, or else the newest; the oldest first."""
    query = partial(query, skip_expired=skips_expired(server, call))
    limit = call.parameters.limit(DEFAULT_ROWS, MAX_ROWS)
    since, until = period(call.parameters, server.clock)
    if since is not None and since == until:
        return []
    rows: list[T] = []
    after = b""
    is_newest = since is None and not first
    async with in_time():
        # A node may end a page early, and clients take a short list for the last one.
        while True:
            page = await query(since=since, until=until, limit=limit - len(rows), after=after, newest=is_newest)
            rows += await list_in_parts(rows_of(page))
            if is_newest or not page.more or len(rows) >= limit:
                return rows
            after = page.next
