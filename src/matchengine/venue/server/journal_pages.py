"""Queries of the journal: from their messages to the store's, and from its packed rows to pages."""

import asyncio
import time
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import groupby
from operator import attrgetter, itemgetter
from typing import TYPE_CHECKING, Any, Concatenate, Final

from matchengine.errors import InputError, RefusedError
from matchengine.exchange.client_ids import MAX_TEXT_ID, number_of
from matchengine.exchange.full_reports import FullReport
from matchengine.exchange.layout import TRADE
from matchengine.exchange.money_codec import MAX_NAME_BYTES
from matchengine.exchange.types import ExecType, FuturesFlag
from matchengine.replication.ingress.request_errors import InvalidArgumentError, NotFoundError
from matchengine.replication.server.checks import require_at_most
from matchengine.util.times import SECOND_NS
from matchengine.v1 import journal_pb2 as pb
from matchengine.venue.journal import queries, trade_queries
from matchengine.venue.journal.pages import Page, Paging, ReportQuery, TradeQuery
from matchengine.venue.journal.records import ANY, Search
from matchengine.venue.journal.view import JournalView
from matchengine.venue.server.balances import wire_asset
from matchengine.venue.server.candle_views import wire_candle
from matchengine.venue.server.instrument_status import wire_instrument
from matchengine.venue.server.market_data import find_definition, instruments_with
from matchengine.venue.server.packed_reports import named_in, set_packed
from matchengine.venue.server.translation import REPORTS_AT_ONCE
from matchengine.venue.server.work_share import TRADERS_SHARE, WorkShare
from matchengine.venue.typed_movements import numbers_in, symbols_of, wire_movements
from matchengine.venue.typed_records import add_reports, add_trades, full_rows, trade_rows

if TYPE_CHECKING:
    from google.protobuf.internal.containers import RepeatedCompositeFieldContainer

    from matchengine.exchange.instruments import Instrument
    from matchengine.replication.host.raft_node import RaftNode
    from matchengine.v1.exchange_pb2 import PackedReports, Report
    from matchengine.venue.exchange_machine import RecordedExchange

type ReportReader = Callable[[JournalView, ReportQuery, Paging, int], Search[Page[bytes]]]

#: Rows in a page if the request does not say; and at most, which are about 2 MB.
_USUAL_ROWS: Final = 1000
MAX_ROWS: Final = 10_000
#: A token begins with the identity of the cluster, in hexadecimal digits.
_NO_CLUSTER: Final = b"0" * 16
_TOKEN_BYTES: Final = 32
#: After so much processor time, a search lets other queries and the orders have their turn.
_TURN_S: Final = 0.1


def _is_second_leg(first: FullReport) -> bool:
    return first.attributes is not None and bool(first.attributes.oco_leg)


def _has_flag(flag: FuturesFlag, first: FullReport) -> bool:
    return first.futures is not None and bool(first.futures.flags & flag)


_ORDER_KINDS: Final[dict[int, Callable[[FullReport], bool]]] = {
    pb.ORDER_KIND_SECOND_LEG: _is_second_leg,
    pb.ORDER_KIND_CONDITIONAL: partial(_has_flag, FuturesFlag.CONDITIONAL),
    pb.ORDER_KIND_LIQUIDATION: partial(_has_flag, FuturesFlag.LIQUIDATION),
}


def page_limit(limit: int, unit: str) -> int:
    """The number of rows that a request asks for; InvalidArgumentError for too many."""
    require_at_most("limit", limit, MAX_ROWS, unit)
    return limit or _USUAL_ROWS


class JournalPages:
    """Answers queries, one at a time and on a thread unless they are short, after the linearizable read ``index``."""

    def __init__(self, node: RaftNode, exchange: RecordedExchange) -> None:
        self._node = node
        self._exchange = exchange
        self._engine = exchange.engine
        self.share = WorkShare()
        #: For short queries of an account's latest reports, which bots poll.
        self._traders_share = WorkShare(TRADERS_SHARE)
        self._long_search = asyncio.Lock()

    async def read[**P, R](
        self, reader: Callable[Concatenate[JournalView, P], R], *arguments: P.args, **options: P.kwargs
    ) -> R:
        """See :meth:`Journal.read`."""
        return await self._on_thread(partial(self._exchange.journal.read, reader, *arguments, **options))

    async def _search[**P, R](
        self, reader: Callable[Concatenate[JournalView, P], Search[R]], *arguments: P.args, **options: P.kwargs
    ) -> R:
        """See :meth:`Journal.search`.  It ends with its caller."""
        begin = partial(self._exchange.journal.search, reader, *arguments, **options)
        found = await self._on_thread(lambda: _take_turn(begin()))
        if found is not None:
            return found
        # One at a time, and from the beginning: a search that waits keeps the tables of its view in memory.
        async with self._long_search:
            search = begin()
            while (found := await self._on_thread(partial(_take_turn, search))) is None:
                pass
            return found

    async def _on_thread[R](self, work: Callable[[], R]) -> R:
        try:
            return await self.share.on_thread(work)
        except InputError as error:
            raise InvalidArgumentError(str(error)) from None

    def pack_reports(self, packed: PackedReports, rows: Sequence[bytes]) -> list[int]:
        """Put full reports into an empty message, and return the ids of their trades that have been busted."""
        set_packed(packed, b"".join(rows), self._engine)
        return [*filter(self._engine.is_busted, queries.trade_ids(rows))]

    async def add_reports(self, reports: RepeatedCompositeFieldContainer[Report], rows: Sequence[bytes]) -> None:
        """Add full reports to a message, and mark the fills that have been busted."""
        engine = self._engine

        def add(some: Sequence[bytes]) -> None:
            records = b"".join(some)
            add_reports(reports, full_rows(records, *named_in(engine, records)))
            for place, row in enumerate(some, -len(some)):
                if row[0] == ExecType.TRADE and engine.is_busted(reports[place].trade_id):
                    reports[place].busted = True

        await self._translate(rows, add)

    async def _translate[R](self, rows: Sequence[R], add: Callable[[Sequence[R]], object]) -> None:
        """Call ``add`` with some rows at a time, and let the node do other work in between."""
        for start in range(0, len(rows), REPORTS_AT_ONCE):
            if start:
                await asyncio.sleep(0)
            await self.share.wait()
            with self.share.working():
                add(rows[start : start + REPORTS_AT_ONCE])

    # --- reports and orders ----------------------------------------------------------------

    async def reports(self, request: pb.ReportQuery, reader: ReportReader, index: int) -> pb.ReportPage:
        """The page that ``reader`` finds, which is that of reports or of orders."""
        instruments = self._instruments(request.symbol) if request.symbol else None
        query = self._query(
            request,
            instruments=instruments,
            is_spot=instruments is not None and self._engine.futures.markets.keys().isdisjoint(instruments),
            order_id=request.order_id,
            cl_ord_id=request.cl_ord_id or _cl_ord_id(request.client_id),
            first_order_id=request.first_order_id,
            before_order_id=request.before_order_id,
            first_trade_id=request.first_trade_id,
            executions=request.executions,
            events=request.events,
            is_wanted=_ORDER_KINDS.get(request.kind),
        )
        _, orders, trades = self._engine.totals()
        search = query, self._paging(request.paging), self._exchange.index
        # Mostly a thread would cost more than the search.
        await self._traders_share.wait()
        with self._traders_share.working():
            view = self._exchange.journal.view
            found = queries.from_memory(view, query, lambda tables: queries.finish(reader(tables, *search)))
        if found is None:
            found = await self._search(reader, *search)
        # Nothing is lacking of an order or a trade that is yet to come.
        if max(query.order_id, query.first_order_id) > orders or query.first_trade_id > trades:
            found.complete_since = 0
        page = pb.ReportPage(index=index, **self._ends(found))
        if request.packed:
            page.busted_trade_ids.extend(self.pack_reports(page.packed, found.rows))
        else:
            await self.add_reports(page.reports, found.rows)
        return page

    async def movements(self, request: pb.MovementQuery, index: int) -> pb.MovementPage:
        """A page of movements."""
        query = self._query(request)
        engine = self._engine
        number = ANY
        if request.asset:
            if (asset := engine.find_asset(request.asset)) is None:
                raise NotFoundError(f"asset: {request.asset[: MAX_NAME_BYTES + 1]!r} does not exist")
            number = asset.number
        found = await self._search(queries.movements, query, self._paging(request.paging), self._exchange.index, number)
        page = pb.MovementPage(index=index, **self._ends(found))
        records = b"".join(found.rows)
        asset_numbers, instrument_numbers = numbers_in(records)
        assets = {number: engine.assets[number - 1] for number in sorted(asset_numbers)}
        instruments = {each.number: each for each in map(engine.instrument, instrument_numbers) if each}
        if request.packed:
            page.packed.records = records
            page.packed.assets.extend(map(wire_asset, assets.values()))
            page.packed.symbols.update({number: each.symbol for number, each in instruments.items()})
        else:
            symbol = symbols_of(instruments)
            await self._translate(
                found.rows, lambda some: page.movements.extend(wire_movements(b"".join(some), symbol, assets))
            )
        return page

    def _query(self, request: pb.ReportQuery | pb.MovementQuery, **filters: Any) -> ReportQuery:
        _check_times(request)
        account = None if request.all_accounts else request.account
        sequence = None if account is None else self._engine.account_sequence(account)
        return ReportQuery(
            account=account, sequence=sequence, from_time=request.from_time, to_time=request.to_time, **filters
        )

    # --- trades and candles ----------------------------------------------------------------

    async def trades(self, request: pb.TradeQuery, index: int) -> pb.TradePage:
        """A page of trades, each in the ticks and lots of its time."""
        instruments = self._instruments(request.symbol)
        search = self._trade_query(request, request.first_trade_id), self._paging(request.paging), self._exchange.index
        _, _, last_trade_id = self._engine.totals()
        await self.share.wait()
        with self.share.working():
            found = trade_queries.latest_trades(self._exchange.journal.view, *search)
        if found is None:
            found = await self._search(trade_queries.trades, *search)
        if request.first_trade_id > last_trade_id:
            found.complete_since = 0
        page = pb.TradePage(index=index, **self._ends(found))
        if request.packed:
            for number, records in _by_instrument(found.rows):
                page.packed.add(records=records, instrument=wire_instrument(self._engine, instruments[number]))
                trade_ids = memoryview(records).cast("Q")[:: TRADE.size // 8]
                page.busted_trade_ids.extend(filter(self._engine.is_busted, trade_ids))
            return page

        def add(rows: Sequence[tuple[int, bytes]]) -> None:
            for number, records in _by_instrument(rows):
                add_trades(page, trade_rows(records, instruments[number]))
            for trade in page.trades[-len(rows) :]:
                trade.busted = self._engine.is_busted(trade.trade_id)

        await self._translate(found.rows, add)
        return page

    async def candles(self, request: pb.CandleQuery, index: int) -> pb.CandlePage:
        """A page of candles."""
        if request.interval <= 0 or request.interval % SECOND_NS:
            raise InvalidArgumentError(f"interval: {request.interval} ns are not a whole number of seconds, from 1 on")
        instruments = self._instruments(request.symbol)
        search = self._trade_query(request), self._paging(request.paging), self._exchange.index
        found = await self._search(trade_queries.candles, *search, interval=request.interval, origin=request.origin)
        page = pb.CandlePage(index=index, **self._ends(found))
        intervals = [[*parts] for _, parts in groupby(found.rows, attrgetter("time"))]
        await self._translate(
            intervals, lambda some: page.candles.extend(wire_candle(each, instruments) for each in some)
        )
        return page

    def _trade_query(self, request: pb.TradeQuery | pb.CandleQuery, first_trade_id: int = 0) -> TradeQuery:
        _check_times(request)
        numbers = [*self._instruments(request.symbol)]
        return TradeQuery(
            instruments=numbers,
            sequence=self._engine.book_sequence(numbers[-1]),
            from_time=request.from_time,
            to_time=request.to_time,
            first_trade_id=first_trade_id,
        )

    # --- what all queries have -------------------------------------------------------------

    def _instruments(self, symbol: str) -> dict[int, Instrument]:
        """All that have had a symbol, in their order; NotFoundError if there is none."""
        find_definition(self._engine, symbol)
        return instruments_with(self._engine, symbol)

    def _paging(self, paging: pb.Paging) -> Paging:
        cluster, after = paging.after[: len(_NO_CLUSTER)], paging.after[len(_NO_CLUSTER) :]
        if paging.after and not (len(paging.after) == _TOKEN_BYTES and cluster.isalnum()):
            raise InvalidArgumentError(f"after: {len(paging.after)} bytes are not the field next of a page")
        # Positions stay valid when a cluster gets its first identity, or a new one in a recovery.
        if cluster not in (b"", _NO_CLUSTER, self._cluster) and cluster.decode() not in self._node.group.predecessors:
            raise RefusedError(
                f"after: this is a position in cluster {cluster.decode()}, and the node is of cluster "
                f"{self._node.cluster_id or 'without an identity'}; begin again without it"
            )
        return Paging(page_limit(paging.limit, "rows"), after, paging.newest)

    def _ends(self, page: Page[Any]) -> dict[str, Any]:
        """The fields that all pages have."""
        token = self._cluster + page.next if page.next else b""
        has_loss = bool(page.complete_since) and self._exchange.journal.view.has_loss
        return {"next": token, "more": page.more, "complete_since": page.complete_since, "has_loss": has_loss}

    @property
    def _cluster(self) -> bytes:
        return self._node.cluster_id.encode() or _NO_CLUSTER


def _take_turn[R](search: Iterator[R | None]) -> R | None:
    """The result of a search, or None if it needs another turn."""
    end = time.thread_time() + _TURN_S
    return next(found for found in search if found is not None or time.thread_time() >= end)


def _by_instrument(trades: Sequence[tuple[int, bytes]]) -> Iterator[tuple[int, bytes]]:
    """The number and the packed trades of each instrument."""
    for number, rows in groupby(trades, itemgetter(0)):
        yield number, b"".join([trade for _, trade in rows])


def _check_times(request: pb.ReportQuery | pb.MovementQuery | pb.TradeQuery | pb.CandleQuery) -> None:
    for field, value in (("from_time", request.from_time), ("to_time", request.to_time)):
        if value < 0:
            raise InvalidArgumentError(f"{field}: {value} is below 0; times are nanoseconds since the epoch")
    if 0 < request.to_time < request.from_time:
        raise InvalidArgumentError(f"to_time: {request.to_time} is before from_time, {request.from_time}")


def _cl_ord_id(client_id: str) -> int:
    number = number_of(client_id) if client_id else 0
    if client_id and not number:
        rule = f"a number above 0, or 1 to {MAX_TEXT_ID} printable ASCII characters without spaces"
        raise InvalidArgumentError(f"client_id: {client_id[: MAX_TEXT_ID + 1]!r} is not {rule}")
    return number
