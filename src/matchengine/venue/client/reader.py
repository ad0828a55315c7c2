"""The client that reads the exchange: its state, its feeds and its journal."""

from __future__ import annotations

import copy
from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from contextlib import aclosing
from types import TracebackType
from typing import ParamSpec, Self, Unpack

from matchengine import compat
from matchengine.replication.client.channel_pool import Channels, ClusterIdentity, TlsPath
from matchengine.replication.client.known_nodes import KnownNodes
from matchengine.replication.client.leader_finder import parse_addresses
from matchengine.replication.client.session import TIMEOUT_S
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1 import journal_pb2, trading_time_pb2
from matchengine.v1.exchange_pb2_grpc import FeedsStub
from matchengine.v1.trading_time_pb2_grpc import TradingTimeStub
from matchengine.venue.client.arguments import (
    Duration,
    PageArguments,
    ReportArguments,
    Time,
    decimal_text,
    set_client_id,
    time_ns,
)
from matchengine.venue.client.drop_copy import LogEntries, drop_copy
from matchengine.venue.client.exchange_reads import ExchangeReads, is_current
from matchengine.venue.client.feed_batches import ReportBatch, TradeBatch
from matchengine.venue.client.feeds import (
    FeedNodes,
    SharedReports,
    report_batches,
    reports,
    statuses,
    trade_batches,
    trades,
)
from matchengine.venue.client.journal_queries import NEVER, AnyPage, JournalQueries, next_after, no_longer_kept
from matchengine.venue.client.landmarks import Landmark
from matchengine.venue.client.live_books import LiveBook, LiveQueues
from matchengine.venue.client.order_tracker import OrderTracker, changes_order
from matchengine.venue.client.packed_pages import open_rows
from matchengine.venue.client.statements import Period, StatementLine, statement

P = ParamSpec("P")


class ExchangeReader:
    """Linearizable reads and feeds, without a session.  An async context manager.

    It finds the cluster's non-voters and reads there, or at the leader while none of them is current.  With a single
    address, or without ``prefer_nonvoters``, it reads at ``addresses``, and at other members only while those fail.
    Concurrent reads share messages.

    With ``max_unread_bytes``, nodes send about so much of each feed ahead of what the program has read, instead of
    megabytes.  A program that hangs then costs them nothing, but a feed carries only so much in each round trip.

    ``background`` has no effect.

    A gateway names the ``trader`` for whom it reads.  Reads of the account raise ForbiddenError unless it is granted to
    the caller and to that trader.
    """

    def __init__(
        self,
        addresses: str | Sequence[str],
        *,
        account: int = 1,
        timeout_s: float = TIMEOUT_S,
        tls: TlsPath = "",
        max_unread_bytes: int | None = None,
        background: bool = False,
        trader: str = "",
        cluster: ClusterIdentity | None = None,
        prefer_nonvoters: bool = True,
    ) -> None:
        self.account = account
        self.trader = trader
        self._timeout_s = timeout_s
        compat.no_effect("background=", is_used=background)
        self._channels = Channels(tls, max_unread_bytes, cluster=cluster)
        self._read_nodes = KnownNodes(
            parse_addresses(addresses), self._channels, is_current if prefer_nonvoters else None
        )
        # A gateway follows many accounts, which should not all be served by one node.
        self._nodes = FeedNodes(self._read_nodes, timeout_s, turn=account)
        self._reads = ExchangeReads(self._read_nodes, timeout_s)

    @property
    def _journal(self) -> JournalQueries:
        return JournalQueries(self._reads)

    @property
    def cluster(self) -> ClusterIdentity:
        """The cluster to which this client keeps.  Store its ``id`` with a position in a feed or in the journal."""
        return self._channels.cluster

    @property
    def read_index(self) -> int:
        """The newest log entry that a read on these connections has seen, also one of :meth:`for_account`."""
        return self._read_nodes.indexes[self.cluster.id]

    def for_account(self, account: int, trader: str = "", *, first: str = "") -> Self:
        """A reader of another account on the same connections.  It ends with this one, and is not to be closed.

        Its reads begin their turn with the node at the address ``first``.  The leader is the quickest to tell what a
        command has just done: the other nodes learn up to 10 ms later that it is committed.
        """
        reader = copy.copy(self)
        reader.account, reader.trader = account, trader
        reader._reads = self._reads.beginning_at(first)  # noqa: SLF001 - of this class
        return reader

    async def close(self) -> None:
        """End the connections."""
        await self._read_nodes.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.close()

    async def depth(self, symbol: str, levels: int = 0) -> pb.DepthResponse:
        """The book's best ``levels`` levels a side; 0 means all, up to 1,000."""
        request = pb.DepthRequest(symbol=symbol, levels=levels)
        return await self._reads.read(lambda stub: stub.Depth(request, timeout=self._timeout_s))

    async def order(self, *, order_id: int = 0, cl_ord_id: int | str = 0) -> pb.OrderResponse:
        """An order, by the exchange's id or by the account's id: open, or with the status in which it ended.

        An id that was replaced finds the order as it is now, with its new ``cl_ord_id``.  ``last_report`` has its
        quantity, average price and attributes.  Without a status, it has not existed since ``known_since``: no node
        keeps what was before.
        """
        request = pb.OrderRequest(order_id=order_id, account=self.account, trader=self.trader)
        set_client_id(request, "", cl_ord_id)

        def forgotten(order: pb.OrderResponse) -> int:
            # From the first nanosecond on, nothing is missing.
            return 0 if order.found or order.ord_status or order.known_since == 1 else order.known_since

        found: pb.OrderResponse = await self._reads.read_remembered(
            lambda stub: stub.Order(request, timeout=self._timeout_s), forgotten
        )
        # Nodes of an older program report the state in which the order has lost the id, with this status.
        return await self.order(order_id=found.order_id) if found.ord_status == "5" and not order_id else found

    async def open_orders(self) -> list[pb.OrderResponse]:
        """The account's open orders, oldest first."""
        return [order async for page in self.order_pages() for order in page.orders]

    async def last_report(self) -> int:
        """The account's sequence now: how many reports :meth:`reports` would have, if it began with the first."""
        request = pb.OpenOrdersRequest(account=self.account, trader=self.trader, after_order_id=2**64 - 1)
        page: pb.OpenOrdersResponse = await self._reads.read(
            lambda stub: stub.OpenOrders(request, timeout=self._timeout_s)
        )
        return page.sequence

    async def order_pages(self, *, after: int = 0, packed: bool = False) -> AsyncGenerator[pb.OpenOrdersResponse]:
        """The open orders with ids above ``after``, in pages of at most 1,000; each is read when it is needed.

        With ``packed``, a page may have records instead of messages; :func:`.packed_pages.open_rows` reads both forms.
        """
        request = pb.OpenOrdersRequest(account=self.account, trader=self.trader, after_order_id=after, packed=packed)
        while True:
            page: pb.OpenOrdersResponse = await self._reads.read(
                lambda stub: stub.OpenOrders(request, timeout=self._timeout_s)
            )
            yield page
            if not page.more:
                return
            request.after_order_id = open_rows(page)[-1].order_id

    async def executions(self, *, first: int = 1, limit: int = 0, all_reports: bool = False) -> pb.ExecutionsResponse:
        """What the account has traded, from its report ``first`` on: a page of at most ``limit`` trades.

        With ``all_reports`` it has all reports about the account's orders.  The next page begins with ``next``.
        ``known_from`` and ``complete_since`` are above 0 if some are missing because no node keeps them.
        """
        request = pb.ExecutionsRequest(
            account=self.account, trader=self.trader, first=first, limit=limit, all=all_reports
        )

        return await self._reads.read_remembered(
            lambda stub: stub.Executions(request, timeout=self._timeout_s), lambda page: page.known_from, FeedsStub
        )

    async def parties(self, trade_id: int) -> pb.PartiesResponse:
        """Both reports of a trade, with the accounts that have traded; none if no node keeps it.

        ``complete_since`` is set if there has been such a trade.  With certificates, only administrators may ask.
        """
        request = pb.PartiesRequest(trade_id=trade_id)

        def lacking(found: pb.PartiesResponse) -> int:
            # A node without a journal does not tell a trade that it has dropped from one that has never been.
            return 0 if found.reports else found.complete_since or NEVER

        return await self._reads.read_remembered(
            lambda stub: stub.Parties(request, timeout=self._timeout_s), lacking, FeedsStub
        )

    async def gateway_sessions(self) -> pb.GatewaySessionsResponse:
        """All sessions between gateways and their clients."""
        return await self._reads.read(
            lambda stub: stub.GatewaySessions(pb.GatewaySessionsRequest(), timeout=self._timeout_s)
        )

    async def quote(self, symbol: str, side: pb.Side, quantity: str) -> pb.QuoteResponse:
        """The price of buying or selling ``quantity`` now."""
        request = pb.QuoteRequest(symbol=symbol, side=side, quantity=decimal_text("quantity", quantity))
        return await self._reads.read(lambda stub: stub.Quote(request, timeout=self._timeout_s))

    async def instruments(self, *, with_sequences: bool = False) -> pb.InstrumentsResponse:
        """All instruments.  Their ``sequences`` show in one read which books have changed since an earlier one."""
        request = pb.InstrumentsRequest(with_sequences=with_sequences)
        return await self._reads.read(lambda stub: stub.Instruments(request, timeout=self._timeout_s))

    async def instrument_status(self, symbol: str) -> pb.InstrumentStatusResponse:
        """Phase and rules of an instrument and, while orders are collected, what an auction would do now."""
        request = pb.InstrumentStatusRequest(symbol=symbol)
        return await self._reads.read(lambda stub: stub.InstrumentStatus(request, timeout=self._timeout_s))

    async def account_status(self) -> pb.AccountResponse:
        """The account's limits and positions."""
        request = pb.AccountRequest(account=self.account, trader=self.trader)
        return await self._reads.read(lambda stub: stub.Account(request, timeout=self._timeout_s))

    async def grants(self, trader: str = "") -> pb.GrantsResponse:
        """Which accounts a trader may act for, or all traders."""
        request = pb.GrantsRequest(trader=trader)
        return await self._reads.read(lambda stub: stub.Grants(request, timeout=self._timeout_s))

    async def calendars(self, name: str = "") -> trading_time_pb2.CalendarsResponse:
        """One calendar with its next instants, or all of them, each with the first."""
        request = trading_time_pb2.CalendarsRequest(name=name)
        return await self._reads.read(lambda stub: stub.Calendars(request, timeout=self._timeout_s), TradingTimeStub)

    async def exchange_time(self) -> trading_time_pb2.ExchangeTimeResponse:
        """The time of the exchange, and how far it is ``ahead`` of the nodes' clocks."""
        request = trading_time_pb2.ExchangeTimeRequest()
        return await self._reads.read(lambda stub: stub.ExchangeTime(request, timeout=self._timeout_s), TradingTimeStub)

    async def assets(self) -> list[pb.Asset]:
        """All assets, with their decimals."""
        found = await self._reads.read(lambda stub: stub.Assets(pb.AssetsRequest(), timeout=self._timeout_s))
        return list(found.assets)

    async def balances(self) -> pb.BalancesResponse:
        """What the account owns, free and locked; :meth:`reports` behind its ``sequence`` have every change."""
        request = pb.AccountRequest(account=self.account, trader=self.trader)
        return await self._reads.read(lambda stub: stub.Balances(request, timeout=self._timeout_s))

    async def all_balances(self, asset: str = "", *, first_account: int = 0) -> AsyncGenerator[pb.Balance]:
        """What all accounts own, of all assets or of one.  With certificates, only funders and administrators may ask.

        They are read from ``first_account`` on in pages, between which money may move.
        """
        request = pb.AllBalancesRequest(asset=asset, first_account=first_account)
        while True:
            page: pb.BalancesResponse = await self._reads.read(
                lambda stub: stub.AllBalances(request, timeout=self._timeout_s)
            )
            for balance in page.balances:
                yield balance
            if not page.HasField("next_account"):
                return
            request.first_account = page.next_account

    async def funding_status(self, source: str = "") -> pb.FundingStatusResponse:
        """The ``totals`` of assets, and the ``next_numbers`` and open ``withdrawals`` of all sources or of one."""
        request = pb.FundingStatusRequest(source=source)
        return await self._reads.read(lambda stub: stub.FundingStatus(request, timeout=self._timeout_s))

    # --- the journal -----------------------------------------------------------------------

    async def past_reports(self, **query: Unpack[ReportArguments]) -> journal_pb2.ReportPage:
        """A page of the reports about the account's orders; with ``executions=True``, of its fills.

        :meth:`pages` has all pages.  A query that names a beginning or an id is answered in full, or raises GapError.
        Any other returns what is kept, with ``complete_since`` if that is not all; GapError if nothing of it is kept.
        """
        return await self._journal.reports(self.account, self.trader, **query)

    async def past_orders(self, **query: Unpack[ReportArguments]) -> journal_pb2.ReportPage:
        """The last report about each order, open or not, by id; times are those of entry.  As :meth:`past_reports`."""
        return await self._journal.orders(self.account, self.trader, **query)

    async def past_movements(
        self, *, asset: str = "", all_accounts: bool = False, **page: Unpack[PageArguments]
    ) -> journal_pb2.MovementPage:
        """A page of the changes of the account's balances, in all assets or in one.  As :meth:`past_reports`.

        With certificates, ``all_accounts`` is for funders and administrators.
        """
        return await self._journal.movements(self.account, self.trader, asset, all_accounts=all_accounts, **page)

    async def statement(
        self, *, since: Time | None = None, until: Time | None = None, asset: str = ""
    ) -> list[StatementLine]:
        """The account's opening balance, the sums of its movements by kind, and its closing balance, for each asset.

        The period is from ``since`` on, by default the beginning, and before ``until``.  An asset with neither a
        balance nor a movement in it has no line.  GapError if a part of the period is no longer kept.  RefusedError if
        a movement has the time of a clock that was ahead, and it is unknown whether it happened before ``until``.
        """
        since_ns, until_ns = time_ns("since", since or 0), None if until is None else time_ns("until", until)
        assets, present = await self.assets(), await self.balances()
        period = Period(since_ns, until_ns, (await self.exchange_time()).cluster_time)
        return await statement(self.account, assets, present, self.past_movements, period, asset)

    async def past_trades(
        self, symbol: str, *, first_trade_id: int = 0, **page: Unpack[PageArguments]
    ) -> journal_pb2.TradePage:
        """A page of the trades of an instrument.  As :meth:`past_reports`."""
        return await self._journal.trades(symbol, first_trade_id, **page)

    async def candles(
        self, symbol: str, interval: Duration, *, origin: Time | None = None, **page: Unpack[PageArguments]
    ) -> journal_pb2.CandlePage:
        """A candle for each ``interval``, such as ``"5m"``, that has trades.  As :meth:`past_reports`.

        Candles begin at ``origin`` and at every multiple of the interval from there.  By default that is the epoch, or
        for whole weeks a Monday.  ``since`` and ``until`` are compared with their beginnings.
        """
        return await self._journal.candles(symbol, interval, origin, **page)

    async def daily_statistics(
        self, symbol: str, *, origin: Time | None = None, **page: Unpack[PageArguments]
    ) -> journal_pb2.CandlePage:
        """The :meth:`candles` of whole days, which begin at midnight (UTC) or at the time of day of ``origin``."""
        return await self.candles(symbol, "1d", origin=origin, **page)

    @staticmethod
    async def pages(
        query: Callable[P, Awaitable[AnyPage]], *args: P.args, **kwargs: P.kwargs
    ) -> AsyncGenerator[AnyPage]:
        """All pages of a query: ``async for page in reader.pages(reader.past_trades, "ACME", since=noon)``.

        Each is read when it is needed.  ``limit`` is the size of a page.  A query without a beginning continues after
        a gap; the page that passes it has ``complete_since``.
        """
        while True:
            page = await query(*args, **kwargs)
            yield page
            if not page.more:
                return
            kwargs["after"] = next_after(kwargs.get("after"), page)

    def drop_copy(
        self,
        *,
        after: int = 0,
        until: int | None = None,
        commands: bool = False,
        reports: bool = True,
        updates: bool = False,
        gaps: bool = False,
        landmark: Landmark | None = None,
    ) -> AsyncGenerator[LogEntries]:
        """Everything that happens in all accounts, once and in order, from the log entry behind the index ``after``.

        It ends with the index ``until``, or else goes on, with an element every few seconds if nothing happens.
        GapError if no node keeps what comes next; with ``gaps``, an element with ``complete_since`` stands for those
        entries instead.  With certificates, only administrators may ask.

        HistoryChangedError if it reconnects to a cluster that has lost what it has delivered.  To extend that check to
        an earlier drop copy of the same parts, pass the ``landmark`` of the element whose ``index`` is ``after``.
        """
        request = journal_pb2.BatchesRequest(
            after=after, until=until, commands=commands, reports=reports, updates=updates
        )
        return drop_copy(self._nodes, request, has_gaps=gaps, landmark=landmark)

    async def journal_status(self, *, required: bool = False) -> dict[str, journal_pb2.JournalStatus]:
        """What each node keeps, by its address; without those that do not answer or have no journal.

        With ``required``, one that has none is a RefusedError: its feeds have no full reports.
        """
        return await self._journal.statuses(required=required)

    # --- feeds -----------------------------------------------------------------------------

    def follow(self, symbol: str) -> LiveBook:
        """A book that follows the exchange; see :class:`matchengine.venue.client.live_books.LiveBook`."""
        return LiveBook(self._nodes, symbol)

    def follow_by_order(self, symbol: str) -> LiveQueues:
        """The same with each order of the book; see :class:`matchengine.venue.client.live_books.LiveQueues`."""
        return LiveQueues(self._nodes, symbol)

    def trades(self, symbol: str, *, after: int | None = None) -> AsyncGenerator[pb.Trade]:
        """The trades of an instrument, each once: ``async for trade in reader.trades("ACME")``.

        They begin after the sequence in ``after``, or now.  GapError if no node keeps what came next, and
        HistoryChangedError if the cluster has lost what was delivered.
        """
        return trades(self._nodes, symbol, after)

    def reports(self, *, after: int | None = None) -> AsyncGenerator[pb.Report]:
        """All reports of the account's orders, also those that others' orders caused; otherwise as :meth:`trades`."""
        return reports(self._nodes, self.account, after, self.trader)

    async def movements(
        self, *, asset: str = "", after: int | None = None, all_accounts: bool = False
    ) -> AsyncGenerator[journal_pb2.Movement]:
        """Each change of the account's balances, in all assets or in one; otherwise as :meth:`reports`.

        Those of one report have its sequence.  With ``all_accounts`` they come from :meth:`drop_copy`, and ``after`` is
        a log index.
        """
        # It refuses an unknown asset, and nodes that have none.
        now = (await self.past_movements(asset=asset, since=NEVER, all_accounts=all_accounts)).index
        stream: AsyncGenerator[LogEntries | ReportBatch]
        if all_accounts:
            stream = self.drop_copy(after=now if after is None else after)
        else:
            stream = report_batches(self._nodes, self.account, after, self.trader)
        async with aclosing(stream) as batches:
            async for batch in batches:
                if batch.complete_since:
                    raise no_longer_kept(f"movements of account {self.account}", batch.complete_since)
                for row in batch.movements():
                    if asset in ("", row.asset):
                        yield row

    def trade_batches(self, symbol: str, *, after: int | None = 0) -> AsyncGenerator[TradeBatch]:
        """The trades after the sequence in ``after`` as the nodes send them; each batch has its last sequence.

        With None they begin now.  What no node keeps is left out; the batch after it has ``gap``.  A batch
        is translated when its ``trades`` are read.
        """
        return trade_batches(self._nodes, symbol, after)

    def report_batches(self, *, after: int = 0) -> AsyncGenerator[ReportBatch]:
        """The reports of the account's orders, as :meth:`trade_batches`."""
        return report_batches(self._nodes, self.account, after, self.trader)

    def shared_reports(self, leader: Callable[[], str]) -> SharedReports:
        """Reports of many accounts through one stream, which costs far less than :meth:`report_batches` for each.

        ``leader()`` is the address of the leader, which sends them soonest, or ``""``.
        """
        return SharedReports(self._nodes, leader)

    def follow_status(self, symbol: str, *, after: int | None = None) -> AsyncGenerator[pb.InstrumentStatusResponse]:
        """As :meth:`instrument_status`, again after each change, and every few seconds.

        ``phase_changes`` has each phase once that has begun after the ``sequence`` that is given as ``after``, by
        default from now on.  ``gap`` is set if no node knows all of them.
        """
        return statuses(self._nodes, symbol, after)

    async def follow_orders(self) -> AsyncGenerator[pb.OrderResponse]:
        """Each open order of the account, then each order again after every change.

        ``found`` is false when an order has ended.  The ``last_report`` of a change has the order's quantity, average
        price and attributes.
        """
        after: int | None = None
        tracker = OrderTracker()
        async for page in self.order_pages():
            # Reports tell how an order stands, not what has changed, so it does no harm to read some of them twice.
            after = page.sequence if after is None else after
            for order in page.orders:
                tracker.add(order)
                yield order
        async with aclosing(self.reports(after=after)) as reports:
            async for report in reports:
                if changes_order(report):
                    yield tracker.order_after(report)

    async def follow_positions(self) -> AsyncGenerator[dict[str, str]]:
        """What the account has bought less sold, by symbol, again after each change.

        Only instruments with the rule ``positions`` are published.
        """
        positions: dict[str, str] | None = None
        async with aclosing(report_batches(self._nodes, self.account, None, self.trader)) as batches:
            async for batch in batches:
                changed = {report.symbol: report.position for report in batch.reports if report.position}
                standing = {position.symbol: position.quantity for position in batch.positions}
                found = {**(positions or {}), **changed} if batch.reports else standing
                if found != positions:
                    positions = found
                    yield dict(found)
