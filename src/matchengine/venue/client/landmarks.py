"""Whether a node still has the history that a subscriber has received.

Subscribers continue through a recovery from a lost majority, but that may drop the end of the log.  New entries then
get the same indexes and sequences, so a position alone cannot tell.  A landmark can: a node that has the last record
that was received, with the same time, also has everything before it.

Rules of this file.  Each check returns True or False, or None if the node no longer keeps what it would take to know.
A position may lie after its landmark, so a check also makes sure that no record has appeared between the two.  Errors
of the calls leave as AioRpcError.
"""

import asyncio
import zlib
from collections.abc import AsyncGenerator, Awaitable
from contextlib import aclosing
from typing import Any, Final

import grpc
import msgspec

from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.exchange_pb2_grpc import FeedsStub, MarketDataStub
from matchengine.v1.journal_pb2 import BatchesRequest, Paging, TradePage, TradeQuery
from matchengine.v1.journal_pb2_grpc import JournalStub
from matchengine.venue.client.exchange_reads import journal_status
from matchengine.venue.client.feed_batches import TradeBatch

#: The longest wait for a response, which may need a slow disk or a distant leader.  Callers leave a dead node sooner.
_RESPONSE_S: Final = 12
#: The answers about an instrument that was delisted.
_UNANSWERABLE: Final = (grpc.StatusCode.NOT_FOUND, grpc.StatusCode.FAILED_PRECONDITION)


class Landmark(msgspec.Struct, frozen=True, omit_defaults=True):
    """The last record of a feed up to some position, and its exchange time, which is 0 if there is no record.

    ``id`` is a log index, a trade id, or the sequence of a report.  Without ``is_last``, other records may follow it.

    The changes of a book have no ids.  There it stands for the first ``count`` changes after the sequence ``id``, the
    last of which has the ``checksum``.
    """

    id: int = 0
    time: int = 0
    is_last: bool = True
    count: int = 0
    checksum: int = 0


NO_LANDMARK: Final = Landmark()


async def has_batches(channel: grpc.aio.Channel, request: BatchesRequest, last: Landmark) -> bool | None:
    """Whether the log is as a drop copy that continues with ``request`` has received it."""
    end = await _if_known(
        MarketDataStub(channel).Instruments(pb.InstrumentsRequest(index_only=True), timeout=_RESPONSE_S)
    )
    if end is not None and end.index < request.after:
        return False

    async def has_any(after: int, until: int, time: int | None = None) -> bool | None:
        parts = {"commands": request.commands, "reports": request.reports, "updates": request.updates}
        call = JournalStub(channel).Batches(BatchesRequest(after=after, until=until, **parts))
        async with aclosing(_responses(call)) as responses:
            async for response in responses:
                if response.complete_since:
                    return None
                if any(time in (None, batch.exchange_time) for batch in response.batches):
                    return True
        return False

    if last.time and not (is_found := await _if_known(has_any(last.id - 1, last.id, last.time))):
        return is_found
    if not last.is_last or last.id >= request.after:
        return True
    has_others = await _if_known(has_any(last.id, request.after))
    return None if has_others is None else not has_others


async def has_reports(
    channel: grpc.aio.Channel, account: int, trader: str, position: int, last: Landmark
) -> bool | None:
    """Whether the reports of an account are as they were received, up to the sequence ``position``."""
    orders = pb.OpenOrdersRequest(account=account, trader=trader, after_order_id=2**64 - 1)
    if (await MarketDataStub(channel).OpenOrders(orders, timeout=_RESPONSE_S)).sequence < position:
        return False
    if not last.time:
        return True
    request = pb.ExecutionsRequest(account=account, trader=trader, first=last.id, limit=1, all=True)
    page = await _if_known(FeedsStub(channel).Executions(request, timeout=_RESPONSE_S))
    if page is None or not page.reports or page.reports[0].sequence != last.id:
        return None
    return bool(page.reports[0].exchange_time == last.time)


async def has_trades(channel: grpc.aio.Channel, symbol: str, position: int, last: Landmark) -> bool | None:
    """Whether the trades of an instrument are as they were received, up to the sequence ``position``."""
    if (end := await _end_of_book(channel, symbol)) is not None and end < position:
        return False
    if not last.time:
        return True
    query = TradeQuery(symbol=symbol, first_trade_id=last.id, from_time=last.time, to_time=last.time + 1)
    if (page := await _if_known(_first_trade(channel, query))) is None:
        return None
    if [trade.trade_id for trade in page.trades] != [last.id]:
        return False
    return await _if_known(_sends_next_trade(channel, symbol, position, last.id)) if last.is_last else True


async def _sends_next_trade(channel: grpc.aio.Channel, symbol: str, position: int, last_id: int) -> bool | None:
    """Whether the feed after ``position`` begins with the next trade.  The journal does not tell a trade's sequence."""
    page = await _first_trade(channel, TradeQuery(symbol=symbol, first_trade_id=last_id + 1))
    if page is not None and not page.trades:
        return True
    if page is None or (end := await _end_of_book(channel, symbol)) is None:
        return None
    call = FeedsStub(channel).Trades(pb.TradesRequest(symbol=symbol, after=position, packed=True))
    async with aclosing(_responses(call)) as responses:
        async for response in responses:
            batch = TradeBatch(response, last_id)
            if batch.gap:
                break
            if batch.count:
                return bool(batch.trades[0].trade_id == page.trades[0].trade_id)
            if batch.sequence >= end:
                return False
    return None


async def _first_trade(channel: grpc.aio.Channel, query: TradeQuery) -> TradePage | None:
    """A page with the first trade that matches, if any does; None if the node may lack it."""
    query.paging.CopyFrom(Paging(limit=1))
    while True:
        page: TradePage = await JournalStub(channel).Trades(query, timeout=_RESPONSE_S)
        if page.complete_since:
            return None
        if page.trades or not page.more:
            return page
        query.paging.after = page.next


def book_landmark(parts: list[pb.BookByOrderResponse]) -> Landmark | None:
    """The landmark of the responses that make up one change of a book; None if they have no updates."""
    if not (count := sum(len(part.updates) for part in parts)):
        return None
    last = next(part for part in reversed(parts) if part.updates)
    return Landmark(last.previous, last.exchange_time, count=count, checksum=_checksum(last.updates[-1]))


async def has_book_changes(channel: grpc.aio.Channel, symbol: str, position: int, last: Landmark) -> bool | None:
    """Whether the changes of a book are as they were received, up to the sequence ``position``."""
    if (end := await _end_of_book(channel, symbol)) is None:
        return None
    if end < position or not last.count:
        return end >= position
    call = FeedsStub(channel).BookByOrder(pb.BookByOrderRequest(symbol=symbol, after=last.id, every_change=True))
    remaining = last.count
    async with aclosing(_responses(call)) as responses:
        async for response in responses:
            if response.whole:
                # Either the node lacks these changes, or none of its changes begins at that sequence.
                status = await journal_status(JournalStub(channel), _RESPONSE_S)
                return False if status.is_on_disk and not status.complete_since else None
            if remaining <= len(response.updates):
                return _checksum(response.updates[remaining - 1]) == last.checksum
            if response.sequence >= position and not response.more:
                return False
            remaining -= len(response.updates)
    return None


def _checksum(update: pb.BookUpdate) -> int:
    return zlib.crc32(f"{update.action} {update.side} {update.order_id} {update.price} {update.quantity}".encode())


async def _end_of_book(channel: grpc.aio.Channel, symbol: str) -> int | None:
    depth = await _if_known(
        MarketDataStub(channel).Depth(pb.DepthRequest(symbol=symbol, levels=1), timeout=_RESPONSE_S)
    )
    return None if depth is None else int(depth.sequence)


async def _if_known[T](answer: Awaitable[T]) -> T | None:
    try:
        return await answer
    except grpc.aio.AioRpcError as error:
        if error.code() in _UNANSWERABLE:
            return None
        raise


async def _responses(call: Any) -> AsyncGenerator[Any]:
    try:
        while True:
            async with asyncio.timeout(_RESPONSE_S):
                response = await call.read()
            if response is grpc.aio.EOF:
                return
            yield response
    except TimeoutError:
        nothing = grpc.aio.Metadata()
        raise grpc.aio.AioRpcError(grpc.StatusCode.DEADLINE_EXCEEDED, nothing, nothing, "it hangs") from None
    finally:
        call.cancel()
