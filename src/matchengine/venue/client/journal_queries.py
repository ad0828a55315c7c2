"""Queries of the journal, from the node that keeps most of what they ask for.

Nodes are always asked for packed records, so that the node that matches translates nothing.

Rules of this file.  The first page is empty only if no row exists.  A page lacks rows only if the query has named
neither a beginning nor an id, and then it has ``complete_since``.  Everything else is a GapError, unless the caller
has passed ``skip_expired`` and the journal has lost nothing within its retention.
"""

from typing import Any, Final

from matchengine.errors import GapError
from matchengine.exchange.client_ids import FIRST_TEXT
from matchengine.util.times import SECOND_NS, from_ms
from matchengine.v1 import journal_pb2 as pb
from matchengine.v1.journal_pb2_grpc import JournalStub
from matchengine.venue.client.arguments import Duration, PageArguments, ReportArguments, Time, duration_ns, time_ns
from matchengine.venue.client.exchange_reads import ExchangeReads, journal_status
from matchengine.venue.client.history_pages import unpack_movements, unpack_reports, unpack_trades

MAX_PAGE_ROWS: Final = 10_000
#: Longer than for other reads, because a node may have to read a slow disk.
_QUERY_S: Final = 5.0
#: Later than any time in the protocol.
NEVER: Final = 2**63
_WEEK_NS: Final = 7 * 86_400 * SECOND_NS
#: The epoch was a Thursday.
_MONDAY_NS: Final = 4 * 86_400 * SECOND_NS
#: The arguments that are passed on as the fields of their names.
_FILTERS: Final = ReportArguments.__optional_keys__ - PageArguments.__optional_keys__


class _Continuation(bytes):
    """The ``next`` of a page, which names no beginning: the caller has all earlier pages of the query."""


def next_after[AnyPage: (pb.ReportPage, pb.MovementPage, pb.TradePage, pb.CandlePage)](
    after: object, page: AnyPage
) -> bytes:
    """The argument ``after`` for the page that follows ``page``, which was read with this ``after``."""
    return page.next if after and not isinstance(after, _Continuation) else _Continuation(page.next)


def no_longer_kept(what: str, complete_since: int, *, has_loss: bool = False) -> GapError:
    """The error of every route for ``what`` is beyond the retention; its text serves where nothing is raised.

    The time is rounded up to a millisecond, so that a query from the time in the text is answered.  It is 0 if the
    node does not know it.
    """
    if not complete_since:
        return GapError(f"{what}: no longer kept")
    time = from_ms(-(-complete_since // 1_000_000))
    text = time.replace(tzinfo=None).isoformat(timespec="milliseconds").removesuffix(".000")
    loss = "; the journal has lost entries, which `matchengine cluster status` names" if has_loss else ""
    return GapError(f"{what}: no longer kept, complete since {text}Z{loss}", complete_since)


class JournalQueries:
    """The queries of :class:`matchengine.ExchangeReader`, which describes them."""

    def __init__(self, reads: ExchangeReads) -> None:
        self._reads = reads

    async def reports(self, account: int, trader: str, *, packed: bool = False, **arguments: Any) -> pb.ReportPage:
        """A page of reports."""
        query = _report_query(account, trader, **arguments)
        what = _describe("executions" if query.executions else "reports", query)
        page: pb.ReportPage = await self._page("Reports", query, what, arguments)
        if not packed:
            await unpack_reports(page)
        return page

    async def orders(self, account: int, trader: str, *, packed: bool = False, **arguments: Any) -> pb.ReportPage:
        """A page of the last reports of orders."""
        query = _report_query(account, trader, **arguments)
        page: pb.ReportPage = await self._page("Orders", query, _describe("orders", query), arguments)
        if not packed:
            await unpack_reports(page)
        return page

    async def movements(
        self, account: int, trader: str, asset: str, *, all_accounts: bool, packed: bool, **arguments: Any
    ) -> pb.MovementPage:
        """A page of movements."""
        query = pb.MovementQuery(
            trader=trader, all_accounts=all_accounts, asset=asset, packed=True, **_range(**arguments)
        )
        query.account = 0 if all_accounts else account
        what = f"movements of {_owner(query)}"
        page: pb.MovementPage = await self._page("Movements", query, what, arguments)
        if not packed:
            await unpack_movements(page)
        return page

    async def trades(self, symbol: str, first_trade_id: int, *, packed: bool, **arguments: Any) -> pb.TradePage:
        """A page of trades."""
        query = pb.TradeQuery(symbol=symbol, first_trade_id=first_trade_id, packed=True, **_range(**arguments))
        page: pb.TradePage = await self._page("Trades", query, f"trades of {symbol}", arguments)
        if not packed:
            await unpack_trades(page)
        return page

    async def candles(self, symbol: str, interval: Duration, origin: Time | None, **arguments: Any) -> pb.CandlePage:
        """A page of candles."""
        interval_ns = duration_ns("interval", interval)
        if not 0 < interval_ns < NEVER or interval_ns % SECOND_NS:
            raise ValueError(f"interval: {interval_ns} ns are not a whole number of seconds, from 1 on")
        if origin is None:
            origin = 0 if interval_ns % _WEEK_NS else _MONDAY_NS
        origin_ns = time_ns("origin", origin) % interval_ns
        query = pb.CandleQuery(symbol=symbol, interval=interval_ns, origin=origin_ns, **_range(**arguments))
        page: pb.CandlePage = await self._page("Candles", query, f"candles of {symbol}", arguments)
        return page

    async def statuses(self) -> dict[str, pb.JournalStatus]:
        """The status of each node that answers."""
        return await self._reads.read_each(journal_status, JournalStub)

    async def _page(self, method: str, query: Any, what: str, arguments: dict[str, Any]) -> Any:
        """The next page that has rows, or else the last one."""
        is_first = not isinstance(arguments.get("after"), _Continuation)
        must_be_whole = _names_beginning(query) or (is_first and bool(query.paging.after))
        complete_since, has_loss = 0, False
        while True:
            page = await self._reads.read_remembered(
                lambda stub: getattr(stub, method)(query, timeout=self._reads.timeout_s),
                lambda page: page.complete_since,
                JournalStub,
                _QUERY_S,
            )
            page.complete_since = complete_since = max(complete_since, page.complete_since)
            page.has_loss = has_loss = has_loss or page.has_loss
            has_rows = _has_rows(page)
            is_empty = is_first and not (has_rows or page.more)
            may_skip = arguments.get("skip_expired") and not has_loss
            if complete_since and (must_be_whole or is_empty) and not may_skip:
                raise no_longer_kept(what, complete_since, has_loss=has_loss)
            if has_rows or not page.more:
                return page
            # A node bounds its work for a page, and may not have come to the first row.
            query.paging.after = page.next


def _has_rows(page: pb.ReportPage | pb.MovementPage | pb.TradePage | pb.CandlePage) -> bool:
    match page:
        case pb.ReportPage():
            return bool(page.reports or page.packed.full)
        case pb.MovementPage():
            return bool(page.movements or page.packed.records)
        case pb.TradePage():
            return bool(page.trades or page.packed)
        case pb.CandlePage():
            return bool(page.candles)


def _names_beginning(query: Any) -> bool:
    fields = ("from_time", "order_id", "client_id", "first_order_id", "first_trade_id")
    return any(getattr(query, field, 0) for field in fields)


def _range(
    *,
    since: Time | None = None,
    until: Time | None = None,
    limit: int = 0,
    after: bytes = b"",
    newest: bool = False,
    skip_expired: bool = False,  # noqa: ARG001 - it is not sent to the node
) -> dict[str, Any]:
    """The fields that all queries have."""
    if not 0 <= limit <= MAX_PAGE_ROWS:
        raise ValueError(f"limit: {limit} is not from 0 to {MAX_PAGE_ROWS}; pages() reads any number of rows")
    from_time, to_time = _bound("since", since), _bound("until", until)
    if to_time and to_time < from_time:
        raise ValueError(f"until: {until} is before since, {since}")
    return {"from_time": from_time, "to_time": to_time, "paging": pb.Paging(limit=limit, after=after, newest=newest)}


def _bound(field: str, time: Time | None) -> int:
    """In the protocol 0 is no bound.  What is beyond its times becomes the first or the last of them."""
    return 0 if time is None else max(1, min(time_ns(field, time), NEVER - 1))


def _report_query(account: int, trader: str, *, cl_ord_id: int | str = 0, **arguments: Any) -> pb.ReportQuery:
    filters = {name: arguments.pop(name) for name in _FILTERS.intersection(arguments)}
    return pb.ReportQuery(
        account=0 if filters.get("all_accounts") else account,
        trader=trader,
        packed=True,
        client_id=str(cl_ord_id or ""),
        # In decimal digits, the number of a text would be another text.
        cl_ord_id=cl_ord_id if isinstance(cl_ord_id, int) and FIRST_TEXT <= cl_ord_id < 2**64 else 0,
        **filters,
        **_range(**arguments),
    )


def _owner(query: pb.ReportQuery | pb.MovementQuery) -> str:
    return "all accounts" if query.all_accounts else f"account {query.account}"


def _describe(rows: str, query: pb.ReportQuery) -> str:
    owner = _owner(query)
    if order := query.order_id or query.client_id:
        return f"order {order} of {owner}" if rows == "orders" else f"{rows} of order {order} of {owner}"
    return f"{rows} of {owner}"
