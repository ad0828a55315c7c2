"""The Feeds service: books, trades and reports as streams, from any node."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import TYPE_CHECKING, Any, Final

from google.protobuf.message import DecodeError

from matchengine.errors import MatchEngineError
from matchengine.replication.server.checks import require_level, unparsable
from matchengine.replication.server.errors import abort, streaming, unary
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.exchange_pb2_grpc import FeedsServicer, add_FeedsServicer_to_server
from matchengine.venue.feeds.feeds import first_behind, has_ended
from matchengine.venue.server.account_reports import ReportSource
from matchengine.venue.server.accounts import require_account
from matchengine.venue.server.book_changes import BookChanges, R
from matchengine.venue.server.executions import Executions
from matchengine.venue.server.instrument_status import InstrumentStatuses, wire_instrument, with_phase_changes
from matchengine.venue.server.many_reports import ManyReportsStream
from matchengine.venue.server.market_data import find_instrument
from matchengine.venue.server.node_exchange import engine_of, recorded_exchange_of
from matchengine.venue.server.order_changes import OrderChanges
from matchengine.venue.server.price_level_changes import PriceLevelChanges
from matchengine.venue.server.subscribers import LEVELS_S, ORDERS_S, REPORTS_S, TRADES_S, Subscribers, rest
from matchengine.venue.server.trade_stream import RecentTrades, TradeStream

if TYPE_CHECKING:
    import grpc

    from matchengine.exchange.instruments import Instrument
    from matchengine.replication.host.raft_node import RaftNode
    from matchengine.venue.exchange_machine import RecordedExchange
    from matchengine.venue.feeds.feed import Feed
    from matchengine.venue.feeds.feeds import Feeds

SERVICE: Final = "matchengine.v1.Feeds"


class FeedsService(FeedsServicer):
    """See ``proto/matchengine/v1/exchange.proto``."""

    def __init__(self, node: RaftNode, exchange: RecordedExchange) -> None:
        self._node = node
        self._exchange = exchange
        self._subscribers = Subscribers(node, exchange)
        self._levels = PriceLevelChanges(node, self._subscribers)
        self._orders = OrderChanges(node, self._subscribers)
        self._trades = RecentTrades()
        self._reports = ReportSource(node, self._subscribers)
        self._executions = Executions(node, self._subscribers, exchange.history)
        self._statuses = InstrumentStatuses(node)

    @streaming
    async def Book(self, request: pb.BookRequest, send: Callable[[pb.BookResponse], Awaitable[None]]) -> None:
        """A book by price."""
        await self._follow_book(self._levels, request, send, LEVELS_S)

    @streaming
    async def BookByOrder(
        self, request: pb.BookByOrderRequest, send: Callable[[pb.BookByOrderResponse], Awaitable[None]]
    ) -> None:
        """A book by order."""
        await self._follow_book(self._orders, request, send, ORDERS_S)

    async def _follow_book(
        self,
        changes: BookChanges[Any, Any, R],
        request: pb.BookRequest | pb.BookByOrderRequest,
        send: Callable[[R], Awaitable[None]],
        longest_rest_s: float,
    ) -> None:
        instrument = await self._instrument(request.symbol, request.after if request.HasField("after") else None)
        books = self._subscribers.books
        async with self._subscribers.follow(books, instrument.number) as feed:
            if request.HasField("after"):
                sequence = request.after
                await self._subscribers.reach_back(books, feed, sequence)
            else:
                sequence = await self._send_all(await changes.whole(instrument), send)
            while not self._has_seen_all(instrument, sequence):
                await self._subscribers.updates(feed, sequence)
                previous = sequence
                sequence = await self._send_all(await changes.since(sequence, feed, instrument), send)
                await rest(feed, previous, sequence, longest_rest_s)

    @streaming
    async def Trades(self, request: pb.TradesRequest, send: Callable[[pb.TradesResponse], Awaitable[None]]) -> None:
        """The trades of an instrument."""
        after = request.after if request.HasField("after") else None
        instrument = await self._instrument(request.symbol, after)
        description = wire_instrument(engine_of(self._node), instrument) if request.packed else None
        stream = TradeStream(self._subscribers, self._trades, instrument, description, send)
        async with self._subscribers.follow(self._subscribers.books, instrument.number) as feed:
            sequence = await self._start(self._subscribers.books, feed, after)
            await send(pb.TradesResponse(sequence=sequence))
            while not self._has_seen_all(instrument, sequence):
                if not await self._subscribers.updates(feed, sequence):
                    await send(pb.TradesResponse(sequence=sequence))
                previous, sequence = sequence, await stream.send_updates(feed, sequence)
                await rest(feed, previous, sequence, TRADES_S)

    @streaming
    async def Reports(self, request: pb.ReportsRequest, send: Callable[[pb.ReportsResponse], Awaitable[None]]) -> None:
        """The reports of an account."""
        await self._require()
        await self._node.read_index()
        async with self._reports.begin(request) as account:
            # Otherwise the client is ahead of this node, or there is a gap, of which it is told below.
            if account.is_known:
                await send(account.stand(pb.ReportsResponse()))
            while True:
                await self._subscribers.updates(account.feed, account.sequence)
                previous = account.sequence
                async for response in account.updates(pb.ReportsResponse, is_packed=request.packed):
                    if response.HasField("packed"):
                        account.share.count_packed(sum(len(part.records) for part in response.packed.parts))
                    await send(response)
                    await account.share.wait()
                await rest(account.feed, previous, account.sequence, REPORTS_S)

    async def ManyReports(
        self, _requests: object, context: grpc.aio.ServicerContext[pb.ManyReportsRequest, pb.ManyReportsResponse]
    ) -> None:
        """The reports of many accounts."""
        try:
            await self._require()
            await ManyReportsStream(self._reports, self._subscribers, context).run()
        except MatchEngineError as error:
            await abort(context, error)
        except DecodeError:
            await abort(context, unparsable())

    @unary
    async def Executions(self, request: pb.ExecutionsRequest) -> pb.ExecutionsResponse:
        """What an account has traded."""
        await self._require()
        index = await self._node.read_index()
        require_account(self._node, request.account, request.trader)
        page = await self._executions.page(request, index)
        # The log has gone on meanwhile, perhaps with a revocation.
        require_account(self._node, request.account, request.trader)
        return page

    @unary
    async def Parties(self, request: pb.PartiesRequest) -> pb.PartiesResponse:
        """Who has traded with whom."""
        return await self._executions.parties(request.trade_id, await self._node.read_index())

    @streaming
    async def InstrumentStatus(
        self, request: pb.InstrumentStatusRequest, send: Callable[[pb.InstrumentStatusResponse], Awaitable[None]]
    ) -> None:
        """The status of an instrument, again after each change."""
        instrument = await self._instrument(request.symbol)
        async with self._subscribers.counted():
            status, mark = await self._statuses.now(instrument)
            after = request.after if request.HasField("after") else status.index
            while True:
                for response in with_phase_changes(status, self._exchange.phases, after):
                    await send(response)
                    after = response.sequence
                if status.instrument.delisted:
                    return
                status, mark = await self._statuses.change(instrument, mark)

    async def _send_all(self, responses: Iterable[R], send: Callable[[R], Awaitable[None]]) -> int:
        """Send responses about a book, each when there is time for it; returns the sequence of the last one."""
        sequence = 0
        for response in responses:
            await send(response)
            await self._subscribers.share.wait()
            sequence = response.sequence
        return sequence

    # --- where a stream begins -------------------------------------------------------------

    async def _require(self) -> None:
        await require_level(self._node, "feeds", machine=1)

    async def _instrument(self, symbol: str, after: int | None = None) -> Instrument:
        """The instrument with a symbol; a delisted one as long as it has something behind the sequence ``after``."""
        await self._require()
        await self._node.read_index()
        engine = engine_of(self._node)
        found = None if after is None else first_behind(engine, symbol, after)
        return found or find_instrument(engine, symbol)

    def _has_seen_all(self, instrument: Instrument, sequence: int) -> bool:
        """Whether there will be nothing more; the client then finds out whether its symbol is listed again."""
        return has_ended(engine_of(self._node), instrument.number, sequence)

    async def _start(self, feeds: Feeds, feed: Feed, after: int | None) -> int:
        """The sequence from which a stream goes on: ``after``, or that of now."""
        if after is None:
            return feed.sequence
        await self._subscribers.reach_back(feeds, feed, after)
        return after


def add_feeds(node: RaftNode, server: grpc.aio.Server) -> Sequence[str]:
    """Serve feeds, if the node's exchange can be followed."""
    exchange = recorded_exchange_of(node)
    if exchange is None:
        return ()
    add_FeedsServicer_to_server(FeedsService(node, exchange), server)
    return (SERVICE,)
