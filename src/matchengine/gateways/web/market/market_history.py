"""Recent trades, candles and sums of trades, from queries of the journal that all requests and streams share.

Rules of this file.  What lies before the second of a market's last trade counts as final.  The nodes add up the past
once a minute, the rest in ever shorter pieces, and the last second once for each last trade.  A market's last trades
are read again unless it still has the same sequence.  Only after a repair of the exchange's time can a shared answer
lack trades, for up to a minute.
"""

import asyncio
import time
from collections import defaultdict
from collections.abc import Awaitable, Callable, Coroutine, Mapping, Sequence
from contextlib import aclosing, suppress
from functools import partial
from itertools import pairwise
from typing import Any, Final, NamedTuple

from matchengine.errors import GapError
from matchengine.gateways.web.market.candles import (
    DAY_MS,
    INTERVALS,
    MONTH,
    SECOND_MS,
    first_start,
    flat,
    interval_start,
    joined,
    next_start,
)
from matchengine.gateways.web.server.distant_past import DistantPast
from matchengine.gateways.web.server.numbers import NS_IN_MS, milliseconds, milliseconds_up
from matchengine.replication.client.nodes.refusals import UnknownNameError
from matchengine.util.shielding import shielded
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.journal_pb2 import Candle
from matchengine.venue.client.journal_queries import MAX_PAGE_ROWS, NEVER, no_longer_kept
from matchengine.venue.client.reader import ExchangeReader

#: An answer is shared for this time at most, so that it does not outlive the retention.
SHARED_S: Final = 60.0
#: Of the shared answers of one kind together.
_MAX_ROWS: Final = 20_000
#: Sums of one kind that the nodes work on, however many clients ask for different ones.
_SUMS_AT_ONCE: Final = 4
#: Reads of the last trades that the nodes work on at a time; they cost little.
_READS_AT_ONCE: Final = 128
#: A sum is divided at the last multiple of each before the last trade, so that the nodes seldom add up long pieces.
_PIECES_MS: Final = (60 * SECOND_MS, 10 * SECOND_MS, SECOND_MS)


class _SharedQueries:
    """Runs each query once for all callers with the same arguments.  Its rows must be final."""

    def __init__(self, at_once: int) -> None:
        self._answers: dict[object, asyncio.Task[Sequence[Any]]] = {}
        self._rows = 0
        self._since_s = time.monotonic()
        self._room = asyncio.Semaphore(at_once)

    async def ask[T](self, query: Callable[..., Coroutine[Any, Any, Sequence[T]]], *arguments: Any) -> Sequence[T]:
        """The answer of ``query(*arguments)``."""
        if self._rows > _MAX_ROWS or time.monotonic() - self._since_s > SHARED_S:
            self._answers = {}
            self._rows = 0
            self._since_s = time.monotonic()
        key = (query, *arguments)
        if key not in self._answers:
            # The caller itself waits for room, so that no query is left in the queue when its callers have gone.
            await self._room.acquire()
            self._begin(key, partial(query, *arguments))
        try:
            return await shielded(self._answers[key])
        except GapError as error:
            # The traceback of a shared error would grow with each caller.
            raise error.with_traceback(None) from None

    def _begin[T](self, key: object, query: Callable[[], Coroutine[Any, Any, Sequence[T]]]) -> None:
        """Run a query in the room that was taken for it, unless another caller has begun it meanwhile."""
        if key in self._answers:
            self._room.release()
        else:
            self._answers[key] = task = asyncio.create_task(query())
            task.add_done_callback(partial(self._note, key))

    def _note(self, key: object, task: asyncio.Task[Sequence[Any]]) -> None:
        self._room.release()
        if task.cancelled() or not isinstance(task.exception(), GapError | None):
            self._answers.pop(key, None)
        else:
            self._rows += 1 if task.exception() else 1 + len(task.result())


class LastTrade(NamedTuple):
    """A market as a request finds it.  Without a kept trade, ``trade`` has only the last price, if there is one."""

    symbol: str
    trade: pb.Trade
    complete_since: int = 0

    def is_since(self, since_ms: int) -> bool:
        """Whether the market has traded from a time on; GapError if the journal cannot tell."""
        if since_ms * NS_IN_MS < self.complete_since:
            raise no_longer_kept(f"trades of {self.symbol}", self.complete_since)
        return bool(self.trade.trade_id) and milliseconds(self.trade.exchange_time) >= since_ms


class MarketHistory:
    """Reads what the markets have traded.  A ``sequence`` is the market's present one, or None if it is not known.

    Binance always has a current candle.  So ``as_binance`` makes one of the remaining trades if its first have expired.
    ``distant_pasts`` has the candles before the first trade of some markets.
    """

    def __init__(
        self,
        reader: ExchangeReader,
        *,
        as_binance: bool = False,
        distant_pasts: Mapping[str, DistantPast] | None = None,
    ) -> None:
        self.as_binance = as_binance
        self._reader = reader
        self._distant_pasts = distant_pasts or {}
        self.forget()

    def forget(self) -> None:
        """Share no earlier answer."""
        # Apart, because clients choose the times of lists, and must not displace or delay what tickers need.
        self._lists = _SharedQueries(_SUMS_AT_ONCE)
        self._sums = _SharedQueries(_SUMS_AT_ONCE)
        self._trades = _SharedQueries(_READS_AT_ONCE)

    async def last_trades(self, symbol: str, limit: int, sequence: int | None, first_id: int = 0) -> Sequence[pb.Trade]:
        """The last ``limit`` trades from ``first_id`` on, the oldest first."""
        if sequence is None:
            return await self._read_trades(symbol, limit, first_id)
        return await self._trades.ask(self._read_trades, symbol, limit, first_id, None, sequence)

    async def last_trade(self, symbol: str, sequence: int | None = None) -> LastTrade:
        """The trade up to which the other methods add up."""
        try:
            trades = await self.last_trades(symbol, 1, sequence)
        except GapError as error:
            try:
                price = (await self._reader.instrument_status(symbol)).last_price
            except UnknownNameError:  # a delisted market has no status that could tell whether it has ever traded
                return LastTrade(symbol, pb.Trade(), error.complete_since)
            return LastTrade(symbol, pb.Trade(price=price), error.complete_since if price else 0)
        return LastTrade(symbol, trades[0] if trades else pb.Trade())

    async def window(self, last: LastTrade, since_ms: int, *, is_chosen: bool = False) -> Candle:
        """The trades from a whole second on, added up.  The window begins later if the journal does.

        ``is_chosen`` says that a client has chosen the window, so that it waits with the lists.
        """
        queries = self._lists if is_chosen else self._sums

        async def read(start_ms: int) -> Candle:
            pieces = await self._sum(queries, last, start_ms) if last.is_since(start_ms) else []
            return joined(start_ms, pieces) if pieces else flat(start_ms, last.trade.price or "0")

        return await where_kept(read, "1s", since_ms, None)

    async def day(self, symbol: str, since_ms: int, sequence: int | None) -> tuple[Candle, pb.Trade]:
        """The :meth:`window` of a ticker, and the market's last trade."""
        last = await self.last_trade(symbol, sequence)
        return await self.window(last, since_ms), last.trade

    async def candles(self, last: LastTrade, interval: str, since_ms: int, until_ms: int, limit: int) -> list[Candle]:
        """The first ``limit`` candles that begin between two times, both included; GapError unless all are kept whole.

        Intervals without a trade have the price before them, as at Binance, but no candle precedes the first trade.
        """
        since_ms, traded, price = (
            first_start(interval, since_ms),
            defaultdict[int, list[Candle]](list),
            last.trade.price,
        )
        if last.is_since(since_ms):
            for piece in await self._pieces(last, interval, since_ms, until_ms, limit):
                traded[interval_start(interval, milliseconds(piece.time))].append(piece)
            price = "" if since_ms in traded else (await self.trade_before(last.symbol, since_ms)).price
        start = since_ms if price else min(traded, default=until_ms + 1)
        found = list[Candle]()
        while start <= until_ms and len(found) < limit:
            match traded.get(start):
                case None:
                    found.append(flat(start, price))
                case [whole] if whole.time == start * NS_IN_MS:
                    found.append(whole)
                case pieces:
                    found.append(joined(start, pieces))
            start = next_start(interval, start)
            price = found[-1].close
        return found

    async def kept_candles(
        self, last: LastTrade, interval: str, since_ms: int, until_ms: int, limit: int
    ) -> list[Candle]:
        """The candles of a period, from the first that is kept whole; GapError if there is none.

        With ``as_binance``, they begin with the candle in which the journal begins, and there may be none.
        """
        since_ms = first_start(interval, since_ms)
        read = partial(self.candles, last, interval, until_ms=until_ms, limit=limit)
        if not self.as_binance:
            return await where_kept(read, interval, since_ms, until_ms)
        cut: list[Candle] = []
        while since_ms <= until_ms:
            try:
                return [*cut, *await read(since_ms)][:limit]
            except GapError as error:
                start_ms = max(since_ms, interval_start(interval, milliseconds(error.complete_since)))
            since_ms = next_start(interval, start_ms)
            cut = await self._remains(last, start_ms, since_ms) if start_ms <= until_ms else []
        return cut

    async def _remains(self, last: LastTrade, start_ms: int, end_ms: int) -> list[Candle]:
        """One candle of the trades that are kept of an interval, or none if its price is not known."""

        async def read(since_ms: int) -> Sequence[Candle]:
            return await self._lists.ask(self._read_one, last.symbol, since_ms, end_ms, 0) if since_ms < end_ms else []

        if milliseconds(last.trade.exchange_time) >= end_ms:
            pieces = await where_kept(read, "1s", start_ms, None)
        else:
            pieces = [await self.window(last, start_ms)] if last.trade.price else []
        return [joined(start_ms, pieces)] if pieces else []

    async def _pieces(self, last: LastTrade, interval: str, since_ms: int, until_ms: int, limit: int) -> list[Candle]:
        """The trades of these candles, in sums of which each lies within one interval."""
        length_ms, most = _pieces_of(interval, limit)
        newest_ms = interval_start(interval, milliseconds(last.trade.exchange_time))
        pieces = list[Candle]()
        if since_ms < (end_ms := min(newest_ms, first_start(interval, until_ms + 1))):
            pieces += await self._lists.ask(self._read, last.symbol, since_ms, end_ms, length_ms, most)
        if newest_ms <= until_ms and len(pieces) < most:
            pieces += await self._sum(self._sums, last, newest_ms)
        return pieces

    async def _sum(self, queries: _SharedQueries, last: LastTrade, since_ms: int) -> list[Candle]:
        """The trades from a time on: those before the second of the last one, in pieces, and those in that second."""
        last_ms = milliseconds(last.trade.exchange_time)
        read = partial(queries.ask, self._read_one, last.symbol)
        starts = sorted({since_ms, *(max(since_ms, last_ms - last_ms % length) for length in _PIECES_MS)})
        found = [piece for start_ms, end_ms in pairwise(starts) for piece in await read(start_ms, end_ms, 0)]
        return [*found, *await read(starts[-1], starts[-1] + SECOND_MS, last.trade.trade_id)]

    async def trade_before(self, symbol: str, time_ms: int, last_id: int = 0) -> pb.Trade:
        """The last trade before a time, as of the trade ``last_id`` if given; empty if no such trade is kept.

        A trade of a distant past has only a price.
        """
        with suppress(GapError):
            if trades := await self._lists.ask(self._read_trades, symbol, 1, 0, time_ms * NS_IN_MS, last_id):
                return trades[0]
        past = self._distant_pasts.get(symbol)
        return pb.Trade(price=past.price_before(time_ms) if past else "")

    # --- for charts ------------------------------------------------------------------------

    async def require_kept(self, symbol: str, since_ms: int) -> None:
        """Raise GapError if a time is beyond the retention."""
        await self._lists.ask(self._read_first_trade, symbol, since_ms)

    async def sums_since(
        self, symbol: str, interval: str, since_ms: int, limit: int, last: pb.Trade
    ) -> Sequence[Candle] | None:
        """All trades from a time on, at least up to ``last``, in sums within intervals; None beyond ``limit``."""
        length_ms, most = _pieces_of(interval, limit)
        sums = await self._lists.ask(self._read_to_end, symbol, since_ms, length_ms, most, last.SerializeToString())
        return sums if len(sums) < most else None

    async def has_only_grown(self, symbol: str, known: pb.Trade) -> bool:
        """Whether the journal still has a trade, and no later trade has an earlier time."""
        read = partial(self._reader.past_trades, symbol, first_trade_id=known.trade_id, limit=1)
        first, backdated = await asyncio.gather(read(), read(until=known.exchange_time))
        return known in first.trades and not backdated.trades

    # --- queries ---------------------------------------------------------------------------

    async def _read(self, symbol: str, since_ms: int, end_ms: int, length_ms: int, most: int) -> list[Candle]:
        traded = await self._read_journal(symbol, since_ms, end_ms, length_ms, most)
        past = self._distant_pasts.get(symbol)
        distant = past.candles(since_ms, end_ms, length_ms, most) if past else []
        if distant and traded and distant[-1].time == traded[0].time:
            traded[0] = joined(milliseconds(traded[0].time), [distant.pop(), traded[0]])
        return [*distant, *traded][:most]

    async def _read_journal(self, symbol: str, since_ms: int, end_ms: int, length_ms: int, most: int) -> list[Candle]:
        since = since_ms * NS_IN_MS
        found = list[Candle]()
        pages = self._reader.pages(
            self._reader.candles,
            symbol,
            length_ms * NS_IN_MS,
            origin=since,
            since=since,
            until=end_ms * NS_IN_MS,
            limit=min(most, MAX_PAGE_ROWS),
        )
        async with aclosing(pages):
            async for page in pages:
                found += page.candles
                if len(found) >= most:
                    break
        return found

    async def _read_one(self, symbol: str, since_ms: int, end_ms: int, _last_id: int) -> list[Candle]:
        """One candle, or none.  It is shared only among the callers that know the same last trade."""
        return await self._read(symbol, since_ms, end_ms, end_ms - since_ms, 1)

    async def _read_trades(
        self, symbol: str, limit: int, first_id: int, until: int | None = None, _version: int = 0
    ) -> list[pb.Trade]:
        """The last trades before a time.  Only callers that know the same sequence or last trade share them."""
        page = await self._reader.past_trades(symbol, first_trade_id=first_id, until=until, limit=limit, newest=True)
        return [*page.trades]

    async def _read_first_trade(self, symbol: str, since_ms: int) -> list[pb.Trade]:
        return [*(await self._reader.past_trades(symbol, since=since_ms * NS_IN_MS, limit=1)).trades]

    async def _read_to_end(self, symbol: str, since_ms: int, length_ms: int, most: int, _last: bytes) -> list[Candle]:
        """Candles from a time on.  They are shared only among the callers that know the same last trade."""
        return await self._read(symbol, since_ms, milliseconds(NEVER), length_ms, most)


def _pieces_of(interval: str, limit: int) -> tuple[int, int]:
    """The length and the maximum number of the sums that make ``limit`` candles."""
    # Months differ in length, so they are made of days.
    return (DAY_MS, 31 * limit) if interval == MONTH else (INTERVALS[interval], limit)


async def where_kept[T](read: Callable[[int], Awaitable[T]], interval: str, since_ms: int, until_ms: int | None) -> T:
    """``read(since_ms)``, or else from the first interval that is kept whole, if that begins up to ``until_ms``."""
    while True:
        try:
            return await read(since_ms)
        except GapError as error:
            kept_ms = first_start(interval, milliseconds_up(error.complete_since))
            if kept_ms <= since_ms or (until_ms is not None and kept_ms > until_ms):
                raise
            since_ms = kept_ms
