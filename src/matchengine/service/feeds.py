"""The Feeds service: books, trades and reports as streams, from any node."""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import TYPE_CHECKING, Any, Final, TypeVar

from google.protobuf.message import DecodeError

from matchengine.answers import pieces
from matchengine.errors import MatchEngineError
from matchengine.exchange.decimals import format_price, format_quantity
from matchengine.exchange.layout import BOOK_UPDATE
from matchengine.exchange.types import Side, UpdateAction
from matchengine.feeds.succession import first_behind, has_ended
from matchengine.service.account_reports import ReportSource
from matchengine.service.book_changes import BookChanges, R
from matchengine.service.errors import abort, streaming, unary
from matchengine.service.executions import Executions
from matchengine.service.followers import READ_BYTES, UPDATES_PER_SLICE, Followers
from matchengine.service.grants import require_account
from matchengine.service.instrument_status import InstrumentStatuses, with_phase_changes
from matchengine.service.level_changes import LevelChanges
from matchengine.service.level_checks import require_level
from matchengine.service.many_reports import ManyReportsStream
from matchengine.service.market_data import find_instrument
from matchengine.service.node_exchange import engine_of, recorded_exchange_of
from matchengine.service.order_changes import OrderChanges
from matchengine.service.strict import unparsable
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.exchange_pb2_grpc import FeedsServicer, add_FeedsServicer_to_server

if TYPE_CHECKING:
    import grpc

    from matchengine.exchange.instruments import Instrument
    from matchengine.exchange_machine import RecordedExchange
    from matchengine.feeds.feed import Feed, Span
    from matchengine.feeds.feeds import Feeds
    from matchengine.runtime.raft_node import RaftNode

SERVICE: Final = "matchengine.v1.Feeds"
_TRADES: Final = re.compile(b"[%c%c%c]" % (UpdateAction.TRADED, UpdateAction.CROSSED, UpdateAction.UNSEEN))
M = TypeVar("M")


class FeedsService(FeedsServicer):
    """See ``proto/matchengine/v1/exchange.proto``."""

    def __init__(self, node: RaftNode, exchange: RecordedExchange) -> None:
        self._node = node
        self._exchange = exchange
        self._followers = Followers(node, exchange)
        self._levels = LevelChanges(node, self._followers)
        self._orders = OrderChanges(node, self._followers)
        self._reports = ReportSource(node, self._followers)
        self._executions = Executions(node, self._followers, exchange.history)
        self._statuses = InstrumentStatuses(node)

    @streaming
    async def Book(self, request: pb.BookRequest, send: Callable[[pb.BookResponse], Awaitable[None]]) -> None:
        """A book by price."""
        await self._follow_book(self._levels, request, send)

    @streaming
    async def BookByOrder(
        self, request: pb.BookByOrderRequest, send: Callable[[pb.BookByOrderResponse], Awaitable[None]]
    ) -> None:
        """A book by order."""
        await self._follow_book(self._orders, request, send)

    async def _follow_book(
        self,
        changes: BookChanges[Any, Any, R],
        request: pb.BookRequest | pb.BookByOrderRequest,
        send: Callable[[R], Awaitable[None]],
    ) -> None:
        instrument = await self._instrument(request.symbol, request.after if request.HasField("after") else None)
        books = self._followers.books
        async with self._followers.follow(books, instrument.number) as feed:
            if request.HasField("after"):
                sequence = request.after
                await self._followers.reach_back(books, feed, sequence)
            else:
                sequence = await self._send_all(await changes.whole(instrument), send)
            while not self._has_seen_all(instrument, sequence):
                await self._followers.news(feed, sequence)
                sequence = await self._send_all(await changes.since(sequence, feed, instrument), send)

    @streaming
    async def Trades(self, request: pb.TradesRequest, send: Callable[[pb.TradesResponse], Awaitable[None]]) -> None:
        """The trades of an instrument."""
        after = request.after if request.HasField("after") else None
        instrument = await self._instrument(request.symbol, after)
        async with self._followers.follow(self._followers.books, instrument.number) as feed:
            sequence = await self._start(self._followers.books, feed, after)
            await send(pb.TradesResponse(sequence=sequence))
            while not self._has_seen_all(instrument, sequence):
                if not await self._followers.news(feed, sequence):
                    await send(pb.TradesResponse(sequence=sequence))
                spans = feed.since(sequence, READ_BYTES)
                if spans is None:
                    # The feed may move on while this is sent, and the client must hear of that as well.
                    sequence = feed.start
                    await send(pb.TradesResponse(sequence=sequence, gap=True))
                elif spans:
                    await self._send_trades(spans, sequence, instrument, send)
                    sequence = spans[-1].sequence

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
                await self._followers.news(account.feed, account.sequence)
                async for response in account.news(pb.ReportsResponse):
                    await send(response)
                    await account.share.wait()

    async def ManyReports(
        self, _requests: object, context: grpc.aio.ServicerContext[pb.ManyReportsRequest, pb.ManyReportsResponse]
    ) -> None:
        """The reports of many accounts."""
        try:
            await self._require()
            await ManyReportsStream(self._reports, self._followers, context).run()
        except MatchEngineError as error:
            await abort(context, error)
        except DecodeError:
            await abort(context, unparsable())

    @unary
    async def Executions(self, request: pb.ExecutionsRequest) -> pb.ExecutionsResponse:
        """What an account has traded."""
        await self._require()
        index = await self._node.read_index()
        require_account(self._node, request.account)
        return await self._executions.page(request, index)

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
        async with self._followers.counted():
            status, mark = await self._statuses.now(instrument)
            after = request.after if request.HasField("after") else status.index
            while True:
                for response in with_phase_changes(status, self._exchange.phases, after):
                    await send(response)
                    after = response.sequence
                if status.instrument.delisted:
                    return
                status, mark = await self._statuses.change(instrument, mark)

    async def _send_trades(
        self,
        spans: list[Span],
        sequence: int,
        instrument: Instrument,
        send: Callable[[pb.TradesResponse], Awaitable[None]],
    ) -> None:
        """Send the trades of spans that begin at ``sequence``, in slices: one batch may have made a million of them."""
        response = pb.TradesResponse(sequence=sequence, more=True)
        for span in spans:
            for data in pieces(span.records, UPDATES_PER_SLICE * BOOK_UPDATE.size):
                with self._followers.share.working():
                    _add_trades(response, data, span, instrument)
                if len(response.trades) >= UPDATES_PER_SLICE:
                    await self._send(response, send)
                    response = pb.TradesResponse(sequence=sequence, more=True)
        response.sequence, response.more = spans[-1].sequence, False
        await self._send(response, send)

    async def _send_all(self, responses: Iterable[R], send: Callable[[R], Awaitable[None]]) -> int:
        """Send responses; returns the sequence of the last one."""
        sequence = 0
        for response in responses:
            await self._send(response, send)
            sequence = response.sequence
        return sequence

    async def _send(self, response: M, send: Callable[[M], Awaitable[None]]) -> None:
        """Send one of many responses about a book, and wait until there is time for the next one."""
        await send(response)
        await self._followers.share.wait()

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
        await self._followers.reach_back(feeds, feed, after)
        return after


def _add_trades(response: pb.TradesResponse, updates: bytes, span: Span, instrument: Instrument) -> None:
    add = response.trades.add
    # Few updates are trades, so only these are unpacked.  The action is the first byte of an update.
    for found in _TRADES.finditer(updates[:: BOOK_UPDATE.size]):
        start = found.start() * BOOK_UPDATE.size
        action, side, _, _, _, price, quantity, trade_id = BOOK_UPDATE.unpack_from(updates, start)
        add(
            trade_id=trade_id,
            price=format_price(instrument, price),
            quantity=format_quantity(instrument, quantity),
            taker_side=_taker_side(action, side),
            index=span.index,
            exchange_time=span.time,
        )


def _taker_side(action: int, side: int) -> pb.Side:
    """The update has the side of the order that was in the book.  In an auction, both were."""
    if action == UpdateAction.CROSSED:
        return pb.SIDE_UNSPECIFIED
    return pb.SIDE_SELL if side == Side.BUY else pb.SIDE_BUY


def add_feeds(node: RaftNode, server: grpc.aio.Server) -> Sequence[str]:
    """Serve feeds, if the node's exchange can be followed."""
    exchange = recorded_exchange_of(node)
    if exchange is None:
        return ()
    add_FeedsServicer_to_server(FeedsService(node, exchange), server)
    return (SERVICE,)
