"""Reads the lists of an account's past.  The journal cannot select their rows, so each is made of whole pages."""

from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable
from contextlib import aclosing
from functools import partial
from typing import Final

from matchengine.gateways.web.futures.futures import Futures
from matchengine.gateways.web.futures.refusals import MAX_PERIOD_NS
from matchengine.gateways.web.server.call import Call
from matchengine.gateways.web.server.long_lists import list_in_parts
from matchengine.gateways.web.server.numbers import NS_IN_MS
from matchengine.gateways.web.server.paging import DEFAULT_ROWS, MAX_ROWS, in_time, period, skips_expired
from matchengine.v1.journal_pb2 import ReportPage
from matchengine.venue.client.journal_queries import MAX_PAGE_ROWS, next_after
from matchengine.venue.client.packed_pages import each_page_row
from matchengine.venue.typed_records import ReportRow

#: If the newest reports have too few rows, this many times as many are read.
_GROWTH: Final = 8


async def chosen_symbol(futures: Futures, call: Call, *, is_required: bool = False) -> str:
    """The exchange's symbol of the contract that a request names, or ``""``."""
    name = call.parameters.text("symbol") if is_required else call.parameters.optional("symbol")
    return name and await futures.market_data.listed(name)


async def read_history[T](
    futures: Futures,
    call: Call,
    query: Callable[..., Awaitable[ReportPage]],
    rows_of: Callable[[ReportRow], Iterable[T]],
    *,
    first: int = 0,
    limit: int = 0,
    is_bounded: bool = False,
) -> list[T]:
    """The rows of a query from its ``first`` id or from ``startTime`` on, or else the newest; the oldest first.

    A list that ``is_bounded`` covers at most 7 days at Binance, also without an ``endTime``.
    """
    query = partial(query, skip_expired=skips_expired(futures.server, call))
    limit = limit or call.parameters.limit(DEFAULT_ROWS, MAX_ROWS)
    clock = futures.server.clock
    since, until = period(call.parameters, clock)
    has_max_period = is_bounded and futures.server.as_binance
    if has_max_period and since and until is None:
        until = since + MAX_PERIOD_NS + NS_IN_MS

    async def rows_in(reports: list[ReportRow], oldest_ns: int = 0) -> list[T]:
        own = (each for each in reports if each.futures is not None and each.exchange_time >= oldest_ns)
        return await list_in_parts(row for report in own for row in rows_of(report))

    async def newest() -> list[T]:
        oldest_ns = (until or clock.now_ms() * NS_IN_MS) - MAX_PERIOD_NS if futures.server.as_binance else 0
        size = min(limit, MAX_PAGE_ROWS)
        while True:
            newest_page = await query(until=until, limit=size, newest=True, packed=True)
            reports = await list_in_parts(each_page_row(newest_page))
            rows = await rows_in(reports, oldest_ns)
            if len(reports) < size or len(rows) >= limit:
                return rows[-limit:]
            if size == MAX_PAGE_ROWS:
                # The newest reports come in one page only, so earlier rows have to be read from the beginning.
                pages = _pages(query, since, until)
                return [row async for page in pages for row in await rows_in(page, oldest_ns)][-limit:]
            size = min(size * _GROWTH, MAX_PAGE_ROWS)

    async def oldest() -> list[T]:
        rows: list[T] = []
        async with aclosing(_pages(query, since, until)) as all_pages:
            async for page in all_pages:
                rows += await rows_in(page)
                if len(rows) >= limit:
                    break
        return rows[:limit]

    if since is not None and since == until:
        return []
    async with in_time():
        return await (newest() if since is None and not first else oldest())


async def _pages(
    query: Callable[..., Awaitable[ReportPage]], since: int | None, until: int | None
) -> AsyncGenerator[list[ReportRow]]:
    """All reports of a query, page by page, the oldest first."""
    after = b""
    while True:
        page = await query(since=since, until=until, limit=MAX_ROWS, after=after, packed=True)
        yield await list_in_parts(each_page_row(page))
        if not page.more:
            return
        after = next_after(after, page)
