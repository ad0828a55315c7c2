"""Connections for market streams: ``/ws/…`` with plain events, ``/stream?streams=…`` with named ones."""

import asyncio
import re
from collections.abc import Sequence
from functools import partial
from http import HTTPStatus
from typing import Any, Final, NamedTuple

import msgspec

from matchengine.errors import BusyError, GapError, MatchEngineError, RefusedError
from matchengine.gateways.web.market.candles import interval_start
from matchengine.gateways.web.market.market_data import MarketData
from matchengine.gateways.web.market.market_feeds import KLINE, interval_of
from matchengine.gateways.web.market.stream_names import StreamName, parse_binance_stream, parse_stream
from matchengine.gateways.web.market.ticker_feed import TICKER_STREAMS
from matchengine.gateways.web.server.api_errors import ApiError
from matchengine.gateways.web.server.binance_sockets import SocketRules
from matchengine.gateways.web.server.connection import POLICY_VIOLATION, WebConnection, parse_request
from matchengine.gateways.web.server.lacking import STREAM_METHODS, lacking
from matchengine.gateways.web.server.outcome import STOPPED, api_error_of
from matchengine.gateways.web.server.shared_feed import NO_CLUSTER, SharedFeed, StreamEvents, Subscriber
from matchengine.replication.client.nodes.refusals import UnauthenticatedError

#: Streams of one connection.
_MAX_STREAMS: Final = 200
#: Under Binance's rules, the connection is read on while this many requests wait.
_MAX_WAITING: Final = 32
#: The ids that Binance takes, besides null.  A number with decimals arrives here as a text with a point.
_BINANCE_ID: Final = re.compile(r"[\w-]{1,36}", re.ASCII)
#: The codes of the errors for a stream that does not exist, and for a market that does not.
NO_SUCH_STREAM: Final = (2, -1121)
SILENT_STREAM: Final = "a stream stays silent, as at Binance"


class _Subscription(NamedTuple):
    feed: SharedFeed
    stream: str
    subscriber: Subscriber

    def end(self) -> None:
        self.feed.unsubscribe(self.stream, self.subscriber)


class MarketStreams(WebConnection):
    """A client of market streams; ``names`` are those in its address."""

    def __init__(
        self,
        client: str,
        market_data: MarketData,
        names: Sequence[str],
        *,
        is_combined: bool,
        rules: SocketRules | None = None,
    ) -> None:
        super().__init__(client, market_data.server.backlog, rules)
        self._market_data = market_data
        # Some clients put a number there, and subscribe later.
        self._first = [name for name in names if not name.isdigit()]
        self._is_combined = is_combined
        #: None for a silent stream: Binance confirms any name.
        self._subscriptions: dict[str, _Subscription | None] = {}
        self._turn = asyncio.Lock()

    async def enter(self) -> None:
        """See :class:`WebConnection`."""
        try:
            await self._subscribe_all(self._first)
        except (ApiError, MatchEngineError) as error:
            if _may_pass(error):
                # Clients do not ask again for the streams of an address, but they connect again.
                self.close(error.text if isinstance(error, ApiError) else NO_CLUSTER)
            else:
                self._tell_error(error, None)

    async def received(self, text: str) -> None:
        """See :class:`WebConnection`."""
        try:
            request = parse_request(text)
        except ApiError as error:
            self.tell({"error": {"code": 3, "msg": error.text}})
            if self._rules:
                self.close("Invalid request", POLICY_VIOLATION)
            return
        answering = self.begin(self._answer(request))
        # Messages that wait unread behind a slow subscription would seem to have come at once.
        if self._rules is None or len(self._tasks) > _MAX_WAITING:
            await answering

    async def _answer(self, request: dict[str, Any]) -> None:
        try:
            async with self._turn:
                if self._rules and not _BINANCE_ID.fullmatch(str(request.get("id"))):
                    raise ApiError(2, "Invalid request: request ID must be an unsigned integer")
                result = await self._execute(str(request.get("method")), request.get("params", []))
        except (ApiError, MatchEngineError) as error:
            self._tell_error(error, request.get("id"))
        except asyncio.CancelledError:
            self._tell_error(STOPPED, request.get("id"))
            raise
        else:
            self.tell({"result": result, "id": request.get("id")})

    def _tell_error(self, error: ApiError | MatchEngineError, name: object) -> None:
        told = api_error_of(error)
        if not isinstance(error, ApiError | GapError):
            told = ApiError(1, str(error), detail=told.detail)
        self.tell({"error": told.body(), "id": name})

    async def _execute(self, method: str, names: Any) -> Any:
        if method in STREAM_METHODS:
            raise lacking(f"the method {method}", "connect to /stream for combined events, and to /ws for plain ones")
        if not isinstance(names, list) or not all(isinstance(name, str) for name in names):
            raise ApiError(2, "Invalid request: params is not a list of streams")
        match method:
            case "SUBSCRIBE":
                await self._subscribe_all(names)
            case "UNSUBSCRIBE":
                for name in names:
                    if subscription := self._subscriptions.pop(name, None):
                        subscription.end()
            case "LIST_SUBSCRIPTIONS":
                return list(self._subscriptions)
            case _:
                raise ApiError(2, f"Invalid request: unknown method {method[:40]!r}")
        return None

    async def _subscribe_all(self, names: Sequence[str]) -> None:
        """Subscribe to all streams that there are, and raise the error of the first that there is not."""
        wrong: ApiError | RefusedError | None = None
        with self._market_data.server.limiter.admitted(self.client, len(names)):
            for name in names:
                try:
                    await self._subscribe(name)
                except (ApiError, RefusedError) as error:
                    if _may_pass(error):
                        raise
                    wrong = wrong or error
        if wrong is not None:
            try:
                raise wrong
            finally:
                del wrong  # its traceback refers to this frame

    async def _subscribe(self, name: str) -> None:
        if name in self._subscriptions:
            return
        if len(self._subscriptions) >= _MAX_STREAMS:
            raise lacking(f"more than {_MAX_STREAMS} streams on one connection", "open another connection")
        try:
            feed, stream = await self._find(name)
        except ApiError as error:
            if self._rules is None or error.code not in NO_SUCH_STREAM:
                raise
            why = (error.detail or error.text).removeprefix("Invalid request: ")
            self._market_data.server.note_withheld(error.code, f"{SILENT_STREAM}: {why}")
            self._subscriptions[name] = None
            return
        await feed.prepare(stream)
        opening = f'{{"stream":{msgspec.json.encode(name).decode()},"data":' if self._is_combined else ""
        # Each is an object of its own: acme@depth and acme@depth@100ms are one stream, and may end one by one.
        subscriber = partial(self._push_events, opening)
        feed.subscribe(stream, subscriber)
        self._subscriptions[name] = _Subscription(feed, stream, subscriber)

    async def _find(self, name: str) -> tuple[SharedFeed, str]:
        """The feed of a stream, and the name that the stream has there."""
        wanted = self._parse(name)
        return await feed_of(self._market_data, wanted), wanted.stream

    def _parse(self, name: str) -> StreamName:
        return parse_binance_stream(name) if self._rules else parse_stream(name)

    def _push_events(self, opening: str, events: StreamEvents) -> None:
        if events.gap:
            # Binance has no event for a gap, but its clients expect one between two connections.
            self.close(events.gap)
        else:
            self.push(events.frames(opening))

    def leave(self) -> None:
        """See :class:`WebConnection`."""
        for answering in self._tasks:
            answering.cancel()
        for subscription in filter(None, self._subscriptions.values()):
            subscription.end()
        self._subscriptions.clear()


async def feed_of(market_data: MarketData, wanted: StreamName) -> SharedFeed:
    """The feed that has a stream of books or trades; ApiError if its market is not listed."""
    if not wanted.symbol:
        return market_data.all_markets.get(None)
    symbol = await market_data.symbol_of_stream(wanted.symbol)
    if wanted.stream in TICKER_STREAMS:
        return market_data.tickers.get(symbol)
    if wanted.stream.startswith(KLINE):
        # The client has to hear of it if the journal cannot give the present candle.
        history = market_data.history
        interval = interval_of(wanted.stream)
        now = market_data.server.clock.now_ms()
        await history.kept_candles(await history.last_trade(symbol), interval, interval_start(interval, now), now, 1)
    return market_data.books.get(symbol) if wanted.is_of_book else market_data.trades.get(symbol)


def _may_pass(error: ApiError | MatchEngineError) -> bool:
    """Whether the same request may succeed later."""
    if isinstance(error, ApiError):
        return error.status in (HTTPStatus.SERVICE_UNAVAILABLE, HTTPStatus.TOO_MANY_REQUESTS)
    return isinstance(error, BusyError | UnauthenticatedError) or not isinstance(error, RefusedError)
