"""Books, trades and the status of instruments for one FIX client, while it is connected.

Rules of this file.  The next change of a book is sent when the client has read the last one, so a slow client gets
fewer and larger changes.  Market data is never sent again: a client that has missed some subscribes again.
"""

import asyncio
import logging
import math
import time
from collections.abc import AsyncGenerator, Awaitable, Callable, Coroutine, Iterable, Iterator
from contextlib import aclosing, contextmanager, suppress
from functools import partial
from typing import Final, NamedTuple

from matchengine.errors import GapError, RefusedError
from matchengine.gateways.fix import market_entries as market
from matchengine.gateways.fix.codec import Message
from matchengine.gateways.fix.fix_session import BUSINESS_REJECT, FixSession, business_reject
from matchengine.gateways.fix.market_entries import MarketEntries
from matchengine.gateways.fix.messages import REQUEST_IDS
from matchengine.gateways.fix.orders import is_offered
from matchengine.gateways.fix.reports import Body
from matchengine.gateways.fix.tags import Tag
from matchengine.gateways.fix.times import format_time, parse_time
from matchengine.replication.client.nodes.refusals import UnknownNameError
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import ExchangeReader

logger = logging.getLogger(__name__)

_STATUS_REQUEST: Final = "e"
_STATUS: Final = "f"
_SESSION_REQUEST: Final = "g"
#: By the type of a request for a status: that of its answer, and what makes the fields.
_STATUSES: Final = {_STATUS_REQUEST: (_STATUS, market.security_status), _SESSION_REQUEST: ("h", market.session_status)}
_SNAPSHOT: Final = "W"
_CHANGES: Final = "X"
_REFUSED: Final = "Y"

#: SubscriptionRequestType (263): a snapshot only, with updates from then on, or their end.
_ONCE: Final = "0"
_END: Final = "2"
#: MDUpdateType (265).
_INCREMENTAL: Final = "1"

#: MDReqRejReason (281).
_UNKNOWN_SYMBOL: Final = 0
_DUPLICATE: Final = 1
_TOO_SLOW: Final = 2
_UNSUPPORTED_TYPE: Final = 8

#: Streams from the nodes for one client: the book and the trades of 100 instruments.
_MAX_STREAMS: Final = 200
#: The types of entries that come through one stream.
_PARTS: Final = (market.OF_BOOK, {market.TRADE}, market.OF_DAY)
#: A book by order counts as this many streams, because the gateway keeps all of its orders.
_BY_ORDER_STREAMS: Final = 20
#: Price levels or orders of a side.
_MAX_LEVELS: Final = 1_000
#: How long :meth:`MarketData.catch_up` waits for a client that does not read.
_CATCH_UP_S: Final = 5.0

#: The type of a request, and the id that the client has given it.
type _RequestName = tuple[str, str]
type _Publisher = Callable[[], Awaitable[None]]


class _Wish(NamedTuple):
    """The market data that a client has requested for one of its symbols."""

    name: str
    symbol: str
    types: frozenset[str]
    levels: int
    is_incremental: bool
    is_by_order: bool


class _Subscription(NamedTuple):
    """What runs for a request, and for how many streams it counts."""

    tasks: set[asyncio.Task[None]]
    streams: int


class _Progress:
    """How far a stream has been sent; ``newest()`` reads how far the exchange is, in the same terms."""

    def __init__(self, newest: Callable[[], Awaitable[tuple[float, ...]]], *sent: float) -> None:
        self._newest, self._sent = newest, sent
        self._has_moved = asyncio.Event()

    def note(self, *sent: float) -> None:
        """The stream has been sent up to here."""
        self._sent = sent
        self._has_moved.set()

    async def catch_up(self) -> None:
        """Wait until the stream has been sent as far as the exchange is now."""
        newest = await self._newest()
        while self._sent < newest:
            self._has_moved.clear()
            await self._has_moved.wait()


class MarketData:
    """The subscriptions on one connection of ``session``.

    ``start(run)`` makes a task of what runs for the client.  ``until_read()`` waits until the client has read enough to
    get more.
    """

    def __init__(
        self,
        session: FixSession,
        reader: ExchangeReader,
        start: Callable[[Coroutine[None, None, None]], asyncio.Task[None]],
        until_read: Callable[[], Awaitable[None]],
        on_change: Callable[[], None],
    ) -> None:
        self._session = session
        self._reader = reader
        self._start = start
        self._until_read = until_read
        self._on_change = on_change
        self._subscriptions: dict[_RequestName, _Subscription] = {}
        #: One for each stream that is followed.
        self._catch_ups: set[_Publisher] = set()

    def close(self) -> None:
        """End all subscriptions."""
        for name in list(self._subscriptions):
            self._end(name)

    async def catch_up(self) -> None:
        """Return when the subscriptions have been sent all that the exchange has done before this call."""
        with suppress(TimeoutError):
            async with asyncio.timeout(_CATCH_UP_S):
                for catch_up in [*self._catch_ups]:
                    with suppress(RefusedError):  # its subscription ends for the same reason
                        await catch_up()

    @contextmanager
    def _caught_up_by(self, catch_up: _Publisher) -> Iterator[None]:
        self._catch_ups.add(catch_up)
        try:
            yield
        finally:
            self._catch_ups.remove(catch_up)

    @contextmanager
    def _tracked(self, progress: _Progress) -> Iterator[_Progress]:
        with self._caught_up_by(progress.catch_up):
            try:
                yield progress
            finally:
                progress.note(math.inf)  # nobody waits for a subscription that has ended

    def receive(self, request: Message) -> None:
        """Take a MarketDataRequest, a SecurityStatusRequest or a TradingSessionStatusRequest."""
        if request.get(Tag.PossDupFlag) == "Y" and parse_time(request.get(Tag.OrigSendingTime)) < self._session.began:
            return  # it was for an earlier connection, and must not end or refuse what the client has requested since
        if request.get(Tag.SubscriptionRequestType) == _END:
            self._end(_name_of(request))
        elif _name_of(request) in self._subscriptions:
            self._refuse(request, _DUPLICATE, "the id of this request is in use")
        elif request.type in _STATUSES:
            symbol = request.get(Tag.Symbol if request.type == _STATUS_REQUEST else 336)
            publish = partial(self._publish_status, request, symbol) if symbol else partial(self._follow_all, request)
            self._begin(request, [publish], 1)
        else:
            self._begin_market_data(request)

    def _begin_market_data(self, request: Message) -> None:
        wishes, is_once = _wishes_of(request), request.get(Tag.SubscriptionRequestType) == _ONCE
        if not (wishes and wishes[0].types):
            self._refuse(request, _UNKNOWN_SYMBOL, "NoMDEntryTypes(267) and NoRelatedSym(146) have to be above 0")
        elif unknown := wishes[0].types - market.OFFERED[request.begin]:
            offered = ", ".join(sorted(market.OFFERED[request.begin]))
            self._refuse(request, _UNSUPPORTED_TYPE, f"MDEntryType(269) {min(unknown)} is not one of {offered}")
        elif is_once and market.TRADE in wishes[0].types:
            self._refuse(request, _UNSUPPORTED_TYPE, "trades need a subscription: SubscriptionRequestType(263) 1")
        else:
            publish = self._publish_once if is_once else partial(self._subscribe, request)
            parts = 1 if is_once else sum(not wishes[0].types.isdisjoint(part) for part in _PARTS)
            streams = parts + (_BY_ORDER_STREAMS - 1) * wishes[0].is_by_order
            self._begin(request, [partial(publish, wish) for wish in wishes], streams * len(wishes))

    async def _subscribe(self, request: Message, wish: _Wish) -> None:
        """Fix where the trades begin before anything is sent: to the client, any message confirms the subscription."""
        publishers: list[_Publisher] = []
        if wish.types & market.OF_BOOK:
            publishers.append(partial(self._publish_books, wish))
        if market.TRADE in wish.types:
            publishers.append(partial(self._publish_trades, wish, await self._reader.depth(wish.symbol, 1)))
        if wish.types & market.OF_DAY:
            publishers.append(partial(self._publish_days, wish))
        self._subscriptions[_name_of(request)].tasks.update(self._run(request, publishers))

    async def _follow_all(self, request: Message) -> None:
        """Publish the status of each instrument that is listed now."""
        listed = await self._reader.instruments(listed_only=True)
        symbols = [each.symbol for each in listed.instruments if is_offered(each)]
        if not symbols:
            self._refuse(request, None, "no instrument is listed")
            return
        if request.get(Tag.SubscriptionRequestType) == _ONCE:
            for symbol in symbols:
                await self._publish_status(request, symbol)
                await self._until_read()
            return
        if not self._has_room(len(symbols) - 1):
            self._refuse(
                request, _TOO_SLOW, f"a client can follow {_MAX_STREAMS} streams; name a TradingSessionID(336)"
            )
            return
        tasks = self._subscriptions[_name_of(request)].tasks
        tasks.update(self._run(request, [partial(self._publish_status, request, symbol) for symbol in symbols]))
        self._subscriptions[_name_of(request)] = _Subscription(tasks, len(symbols))

    def _has_room(self, streams: int) -> bool:
        return streams + sum(each.streams for each in self._subscriptions.values()) <= _MAX_STREAMS

    def _begin(self, request: Message, publishers: Iterable[_Publisher], streams: int) -> None:
        if not self._has_room(streams):
            self._refuse(request, _TOO_SLOW, f"a client can follow {_MAX_STREAMS} streams")
        else:
            self._subscriptions[_name_of(request)] = _Subscription(self._run(request, publishers), streams)

    def _run(self, request: Message, publishers: Iterable[_Publisher]) -> set[asyncio.Task[None]]:
        return {self._start(self._guard(request, publish)) for publish in publishers}

    def _end(self, name: _RequestName) -> None:
        if name in self._subscriptions:
            for task in self._subscriptions.pop(name).tasks:
                task.cancel()

    async def _guard(self, request: Message, publish: _Publisher) -> None:
        """End a request, and tell the client why, if one of its symbols cannot be followed."""
        name = _name_of(request)
        try:
            await publish()
        except RefusedError as error:
            self._refuse(request, self._reason_for(error), str(error))
            self._end(name)
        else:
            # It was a snapshot only, or the beginning of a subscription.
            tasks = self._subscriptions[name].tasks
            tasks.difference_update([asyncio.current_task()])
            if not tasks:
                del self._subscriptions[name]

    def _reason_for(self, error: RefusedError) -> int | None:
        """MDReqRejReason (281), if one applies.  A symbol is unknown only if a node has said so."""
        if isinstance(error, GapError):
            return _TOO_SLOW
        if isinstance(error, UnknownNameError):
            return _UNKNOWN_SYMBOL
        logger.error("%(client)s: no market data: %(error)s", {"client": self._session.peer_id, "error": error})
        return None

    def _refuse(self, request: Message, reason: int | None, text: str) -> None:
        if request.type not in _STATUSES:
            code: Body = [] if reason is None else [(281, reason)]
            self._send(_REFUSED, [(262, request.get(262)), *code, (58, text)])
        elif request.type == _STATUS_REQUEST and reason == _UNKNOWN_SYMBOL:
            names = [(tag, request.get(tag)) for tag in (324, 55)]
            self._send(_STATUS, [*names, (326, market.UNKNOWN_STATUS), (58, text)])
        else:
            self._send(BUSINESS_REJECT, business_reject(request, 0, text))

    def _send(self, kind: str, body: Body) -> None:
        self._session.send(kind, body, time.time_ns())
        self._on_change()

    # --- what happens ----------------------------------------------------------------------------

    async def _books(self, wish: _Wish) -> AsyncGenerator[tuple[int, MarketEntries]]:
        """The sequence of a book and what the client wants to know of it, again after each change."""
        if wish.is_by_order:
            async with aclosing(aiter(self._reader.follow_by_order(wish.symbol))) as all_queues:
                async for queues in all_queues:
                    yield queues.sequence, market.queues_of(*queues.best(wish.levels), wish.types)
        else:
            async with aclosing(aiter(self._reader.follow(wish.symbol))) as books:
                async for book in books:
                    yield book.sequence, market.book_of(*book.best(wish.levels), wish.types)

    async def _publish_once(self, wish: _Wish) -> None:
        now: MarketEntries = {}
        if wish.types & market.OF_BOOK:
            async with aclosing(self._books(wish)) as books:
                now |= (await anext(books))[1]
        if wish.types & market.OF_DAY:
            now |= market.day_of(await self._reader.instrument_status(wish.symbol), wish.types)
        self._send(_SNAPSHOT, market.snapshot(wish.name, wish.symbol, now))

    def _send_state(self, wish: _Wish, before: MarketEntries | None, now: MarketEntries) -> None:
        """Send a state or its changes; ``before`` is what the client has, or None if it needs a snapshot."""
        if before is None:
            self._send(_SNAPSHOT, market.snapshot(wish.name, wish.symbol, now))
        elif changes := market.difference(before, now, wish.symbol):
            self._send(_CHANGES, [(262, wish.name), *changes])

    async def _publish_books(self, wish: _Wish) -> None:
        async def newest() -> tuple[int]:
            return ((await self._reader.depth(wish.symbol, 1)).sequence,)

        before = None
        with self._tracked(_Progress(newest)) as progress:
            async with aclosing(self._books(wish)) as books:
                async for sequence, now in books:
                    self._send_state(wish, before, now)
                    before = now if wish.is_incremental else None
                    progress.note(sequence)
                    await self._until_read()

    async def _publish_trades(self, wish: _Wish, after: pb.DepthResponse) -> None:
        async def newest() -> tuple[int, ...]:
            last = (await self._reader.past_trades(wish.symbol, limit=1, newest=True)).trades
            return (last[0].index, last[0].trade_id) if last else ()

        with self._tracked(_Progress(newest, after.index, math.inf)) as progress:
            async with aclosing(self._reader.trades(wish.symbol, after=after.sequence)) as trades:
                async for trade in trades:
                    date, _, clock = format_time(trade.exchange_time).partition("-")
                    entry: Body = [(279, market.NEW), (269, market.TRADE), (278, trade.trade_id), (55, wish.symbol)]
                    entry += [(270, trade.price), (271, trade.quantity), (272, date), (273, clock)]
                    self._send(_CHANGES, [(262, wish.name), (268, 1), *entry])
                    progress.note(trade.index, trade.trade_id)
                    await self._until_read()

    async def _publish_days(self, wish: _Wish) -> None:
        # Only changes, because a client replaces its book by a snapshot.
        before: MarketEntries = {}

        def send(status: pb.InstrumentStatusResponse) -> bool:
            nonlocal before
            self._send_state(wish, before, now := market.day_of(status, wish.types))
            before = now
            return False

        await self._follow_status(wish.symbol, send)

    async def _publish_status(self, request: Message, symbol: str) -> None:
        (kind, fields_of), id_tag = _STATUSES[request.type], REQUEST_IDS[request.type]
        before: Body = []

        def send(status: pb.InstrumentStatusResponse) -> bool:
            nonlocal before
            # Nodes repeat the status to show that they are alive.
            if (now := fields_of(status)) != before:
                self._send(kind, [(id_tag, request.get(id_tag)), *now])
            before = now
            return request.get(Tag.SubscriptionRequestType) == _ONCE or status.instrument.delisted

        try:
            await self._follow_status(symbol, send)
        except RefusedError:
            # Nodes tell of a delisting only those who are subscribed at that moment.
            named = (await self._reader.instruments(symbol=symbol)).instruments
            if not (named and named[-1].delisted):
                raise
            rules = pb.InstrumentRules(phase=pb.PHASE_DELISTED)
            send(pb.InstrumentStatusResponse(instrument=named[-1], rules=rules))

    async def _follow_status(self, symbol: str, send: Callable[[pb.InstrumentStatusResponse], bool]) -> None:
        """``send`` each status until it returns True.  A read can be ahead of the stream, which looks now and then."""
        index, has_ended = 0, False

        def take(status: pb.InstrumentStatusResponse) -> None:
            nonlocal index, has_ended
            if status.index >= index and not has_ended:
                index, has_ended = status.index, send(status)

        async def catch_up() -> None:
            take(await self._reader.instrument_status(symbol))

        try:
            with self._caught_up_by(catch_up):
                async with aclosing(self._reader.follow_status(symbol)) as statuses:
                    async for status in statuses:
                        take(status)
                        if has_ended:
                            return
                        await self._until_read()
        finally:
            has_ended = True  # a read that is still in flight must send nothing


def _name_of(request: Message) -> _RequestName:
    return request.type, request.get(REQUEST_IDS[request.type])


def _wishes_of(request: Message) -> list[_Wish]:
    """What a MarketDataRequest asks for, by symbol."""
    types = frozenset(request.all(269))
    depth = int(request.get(264))
    levels = depth if 0 < depth < _MAX_LEVELS else _MAX_LEVELS
    is_incremental, is_by_order = request.get(265) == _INCREMENTAL, request.get(266) == "N"
    name = request.get(REQUEST_IDS[request.type])
    return [_Wish(name, symbol, types, levels, is_incremental, is_by_order) for symbol in request.all(Tag.Symbol)]
