"""What the proxy does to a bot's requests and connections, by REST and WebSocket alike, and its record of them."""

from __future__ import annotations

import asyncio
import math
import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Final, NamedTuple, Protocol

from matchengine.bot_testing.embedded.faults.kinds import RACES, DrillFault, DrillFaultKind
from matchengine.bot_testing.embedded.faults.products import Product
from matchengine.bot_testing.embedded.faults.traffic import (
    UNDER_WAY_S,
    BotRequest,
    BotStream,
    BotTraffic,
    error_in,
    fill_in,
    news_of,
    order_ids_in,
)
from matchengine.gateways.web.server.api_errors import NO_SUCH_ORDER, TIMEOUT, ApiError
from matchengine.gateways.web.server.limits import too_many
from matchengine.gateways.web.server.numbers import NS_IN_MS
from matchengine.gateways.web.server.parameters import Parameters
from matchengine.gateways.web.server.signatures import require_recent

#: A limit ends this early, so that a timer which is a little fast does not break it.
_EARLY_S: Final = 0.1
_BREAKS: Final = (DrillFaultKind.DROPPED_STREAMS, DrillFaultKind.SILENT_STREAMS)


class BotConnection:
    """A connection of the bot's to the proxy."""

    def __init__(self, transport: asyncio.Transport) -> None:
        self.transport = transport
        self.is_socket = False
        #: When either side has closed it, or it has fallen silent; 0 while it carries messages.
        self.closed_s = 0.0
        #: Its present subscriptions, by name.
        self.streams: dict[str, BotStream] = {}

    def fall_silent(self) -> None:
        """Carry nothing from now on."""
        self.closed_s = self.closed_s or time.time()
        while self.streams:
            self.streams.popitem()[1].broken_s = self.closed_s


class BotCall(Protocol):
    """A request on its way through the proxy."""

    #: The key of the request or of its session, or "".
    api_key: str

    async def forward(self) -> tuple[int, object]:
        """The status and the decoded JSON of the gateway's answer; OSError if none comes."""

    def change_time(self, time_ms: int) -> None:
        """Replace the ``serverTime`` of that answer."""

    async def deliver(self) -> None:
        """Send that answer to the bot."""

    async def refuse(self, error: ApiError, retry_after_s: int = 0) -> None:
        """Send an error in its place."""


class TargetFiller(Protocol):
    """:func:`races.fill_target` for one venue."""

    async def __call__(self, request: BotRequest, api_key: str, *, is_partial: bool) -> bool:
        """Fill an order that the request is about to cancel or amend, and return whether there was one."""


class _Response(NamedTuple):
    """The gateway's decoded JSON, or None, and when it has come."""

    content: object
    read_s: float


class Interference:
    """Passes requests on, except as the present fault demands.

    An answer is lost ``hold_s`` after its request was executed.  Without ``is_recording``, ``traffic`` stays empty.
    Without ``fill_target``, no race strikes.
    """

    def __init__(
        self, hold_s: float = 0, *, is_recording: bool = True, fill_target: TargetFiller | None = None
    ) -> None:
        self.traffic = BotTraffic()
        self.connections: set[BotConnection] = set()
        #: When the present fault has struck first; 0 until then.  For a request, this is its arrival.
        self.struck_s = 0.0
        self._hold_s = hold_s
        self._fill_target = fill_target
        #: Keeps later requests from overtaking the one that waits for a fill.
        self._entrance = asyncio.Lock()
        self._is_recording = is_recording
        self._fault: DrillFault | None = None
        #: A fault of the streams that waits for an event.
        self._waiting_break: DrillFault | None = None
        self._aim: Collection[str] = ()
        #: The request whose answer the present fault loses.
        self._victim: BotRequest | None = None
        #: When the present fault has met its first query of an order; 0 until then.
        self._queried_s = 0.0
        #: When the bot's last order has arrived.
        self._ordered_s = 0.0
        self._changed = asyncio.Event()

    async def until(self, condition: Callable[[], object]) -> None:
        """Wait for a condition on the traffic or the connections."""
        while not condition():
            self._changed.clear()
            await self._changed.wait()

    # --- faults ----------------------------------------------------------------------------

    def begin(self, fault: DrillFault, aim: Collection[str] = ()) -> None:
        """Put one of the ``PROXY_FAULTS`` in force, in place of the present one.

        With an ``aim``, a loss waits for a request of one of these kinds, and a fault of the streams for such a fill.
        """
        self.end()
        self._aim = aim
        if fault.kind in _BREAKS:
            self._waiting_break = fault
        else:
            self._fault = fault
        if not aim:
            self.stop_aiming()

    def stop_aiming(self) -> None:
        """Let the present fault strike at its first chance."""
        self._aim = ()
        if (fault := self._waiting_break) is None:
            return
        self._waiting_break = None
        self.struck_s = time.time()
        self._changed.set()
        if fault.kind is DrillFaultKind.DROPPED_STREAMS:
            self.cut_all()
        for connection in self.connections:
            if connection.is_socket:
                connection.fall_silent()

    @property
    def has_victim(self) -> bool:
        """Whether the present fault has chosen the request that it will leave without a response."""
        return self._victim is not None

    def end(self) -> None:
        """Treat requests normally again, and send the events that were held back.  Silent WebSockets stay silent."""
        self._fault = None
        self._waiting_break = None
        self._victim = None
        self._queried_s = 0
        self.struck_s = 0
        self._changed.set()

    @contextmanager
    def doing(self, fault: DrillFault, aim: Collection[str] = ()) -> Iterator[None]:
        """Keep a fault in force during the block."""
        self.begin(fault, aim)
        try:
            yield
        finally:
            self.end()

    # --- connections -----------------------------------------------------------------------

    def opened(self, connection: BotConnection, *, is_socket: bool) -> None:
        """Note a connection that is in use."""
        connection.is_socket = is_socket
        self.connections.add(connection)
        self._changed.set()

    async def before_streams(self, names: Sequence[str]) -> None:
        """A bot asks for these streams, and the gateway has yet to learn of it."""

    def subscribed(self, connection: BotConnection, product: Product, name: str) -> None:
        """Note a stream that the bot has opened."""
        stream = BotStream(name, time.time(), product=product)
        if self._is_recording and not connection.closed_s:
            connection.streams[name] = stream
            self.traffic.streams.append(stream)
            self._changed.set()

    def closed(self, connection: BotConnection) -> None:
        """Note the end of a connection.  Streams that the bot ends itself are not broken."""
        connection.streams.clear()
        connection.fall_silent()
        self.connections.discard(connection)

    def cut(self, connection: BotConnection) -> None:
        """Close a connection without a word."""
        connection.fall_silent()
        self.closed(connection)
        if not connection.transport.is_closing():
            connection.transport.abort()

    def cut_all(self) -> None:
        """Cut every connection."""
        for connection in [*self.connections]:
            self.cut(connection)

    async def admit_event(self, event: Mapping[str, object], connection: BotConnection) -> None:
        """Record an event of the user data stream.  While an answer is lost, it waits: it would tell the outcome."""
        fill = fill_in(event, follows_an_order=time.time() < self._ordered_s + UNDER_WAY_S)
        await self.until(lambda: not self._victim)
        if self._waiting_break and not connection.closed_s and fill in self._aim:
            self.stop_aiming()
        if not connection.closed_s:
            self._note(None, _Response(event, time.time()), fill)

    def _note(self, request: BotRequest | None, response: _Response, fill: str = "") -> None:
        if self._is_recording and (request is None or request.timestamp):
            self.traffic.news.append(news_of(request, response.content, response.read_s, time.time(), fill))

    # --- requests --------------------------------------------------------------------------

    def refused(self, request: BotRequest, status: int, error: object) -> None:
        """The gateway has refused what no fault meets: a handshake, a logon, a subscription or a malformed message."""

    def swallow(self, request: BotRequest) -> None:
        """Record an order or a cancel that the bot has sent into a silent WebSocket."""
        if self._is_recording and (request.is_order or request.is_cancel):
            request.is_dropped = True
            request.lost_s = request.arrived_s
            self.traffic.requests.append(request)
            self._changed.set()

    async def serve(self, request: BotRequest, call: BotCall, connection: BotConnection) -> None:
        """Record a request, and answer it or not."""
        if self._is_recording:
            self.traffic.requests.append(request)
        if request.is_order:
            self._ordered_s = request.arrived_s
        try:
            async with self._entrance:
                await self._race(request, call)
            match self._meet(request):
                case DrillFault(kind=DrillFaultKind.RATE_LIMIT) as fault:
                    await self._limit(request, call, connection, fault.duration_s)
                case DrillFault(kind=DrillFaultKind.CLOCK_OFFSET) as fault:
                    await self._lag(request, call, connection, fault.duration_s)
                case DrillFault(kind=DrillFaultKind.UNKNOWN_ORDER) if request.is_query:
                    await self._deny(request, call)
                case DrillFault(is_loss=True) as fault:
                    await self._lose(request, call, connection, fault)
                case fault:
                    await self._pass_on(request, call, connection, fault.duration_s if fault else 0)
        finally:
            self._changed.set()

    async def _race(self, request: BotRequest, call: BotCall) -> None:
        """Fill an order of the request, if the present fault is a race that has not struck yet."""
        fault = self._fault
        if fault is None or fault.kind not in RACES or self._fill_target is None:
            return
        if self.struck_s or not request.changes_orders:
            return
        is_partial = fault.kind is DrillFaultKind.PARTIAL_FILL_BEFORE_CANCEL
        has_filled = await self._fill_target(request, call.api_key, is_partial=is_partial)
        if has_filled and self._fault is fault:
            self.struck_s = request.arrived_s

    async def finish_race(self) -> None:
        """Wait for a fill that is under way."""
        async with self._entrance:
            pass

    def _meet(self, request: BotRequest) -> DrillFault | None:
        """The fault for a request that arrives."""
        if (fault := self._fault) is None or fault.kind in RACES:
            return None
        if fault.kind is DrillFaultKind.UNKNOWN_ORDER and request.is_query:
            if fault.is_loss and not self._victim:
                return None
            self._queried_s = self._queried_s or request.arrived_s
            return fault if request.arrived_s - self._queried_s < fault.duration_s else None
        if fault.is_loss:
            if self._victim or not self._is_wanted(request, fault):
                return None
            self._victim = request
        elif fault.kind is DrillFaultKind.UNKNOWN_ORDER:
            return None
        elif request.timestamp or fault.kind is not DrillFaultKind.CLOCK_OFFSET:
            self.struck_s = self.struck_s or request.arrived_s
            self._changed.set()
        return fault

    def _is_wanted(self, request: BotRequest, loss: DrillFault) -> bool:
        if self._aim:
            return (request.is_order or request.is_cancel) and request.kind in self._aim
        return request.is_cancel if loss.kind is DrillFaultKind.LOST_CANCEL else request.is_order

    async def _limit(self, request: BotRequest, call: BotCall, connection: BotConnection, duration_s: float) -> None:
        left_s = duration_s - (request.arrived_s - self.struck_s)
        if left_s < _EARLY_S and request.arrived_s != self.struck_s:
            await self._pass_on(request, call, connection)
        elif not connection.closed_s:
            request.retry_after_s = math.ceil(left_s)
            error = too_many(-1003, request.product.too_much_weight, request.retry_after_s * 1000)
            await call.refuse(error, request.retry_after_s)

    async def _lag(self, request: BotRequest, call: BotCall, connection: BotConnection, offset_s: float) -> None:
        """Answer as an exchange whose clock is behind.  Whether a request is too old is left to the gateway."""

        def now_ms() -> int:
            return time.time_ns() // NS_IN_MS - round(offset_s * 1000)

        try:
            if request.timestamp:
                parameters = Parameters({"timestamp": request.timestamp, "recvWindow": "60000"})
                require_recent(parameters, parameters.time_ns("timestamp"), now_ms())
        except ApiError as error:
            request.is_ahead, request.error = True, error.text
            await call.refuse(error)
            return
        response = await self._forward(request, call, connection)
        match response.content:
            case {"serverTime": _} | {"result": {"serverTime": _}}:
                call.change_time(now_ms())
        await self._deliver(request, call, connection, response)

    async def _lose(self, request: BotRequest, call: BotCall, connection: BotConnection, fault: DrillFault) -> None:
        if fault.kind is DrillFaultKind.LOST_REQUEST:
            request.is_dropped = True
        else:
            response = await self._forward(request, call, connection)
            if request.status != 200:
                if self._victim is request:
                    self._victim = None  # the next one takes its place
                await self._deliver(request, call, connection, response)
                return
        await asyncio.sleep(self._hold_s)
        request.lost_s = connection.closed_s or time.time()
        if self._victim is request:
            self.struck_s = request.arrived_s
        if fault.has_error:
            code, text, _ = TIMEOUT
            await call.refuse(ApiError(code, text, request.product.timeout_status))
        else:
            self.cut(connection)

    async def _pass_on(self, request: BotRequest, call: BotCall, connection: BotConnection, delay_s: float = 0) -> None:
        response = await self._forward(request, call, connection)
        await asyncio.sleep(delay_s)
        await self._deliver(request, call, connection, response)

    async def _forward(self, request: BotRequest, call: BotCall, connection: BotConnection) -> _Response:
        try:
            request.status, answer = await call.forward()
        except OSError:
            self.cut(connection)
            return _Response(None, time.time())
        if self._is_recording:
            request.order_ids = tuple(dict.fromkeys(order_ids_in(answer)))
            request.error = error_in(answer)
        return _Response(answer, time.time())

    async def _deny(self, request: BotRequest, call: BotCall) -> None:
        """Answer a query as a server of the exchange that has not heard of the order yet."""
        error = ApiError(*NO_SUCH_ORDER)
        request.status = error.status
        request.error = error.text
        request.answered_s = time.time()
        self._note(request, _Response(error.body(), request.answered_s))
        await call.refuse(error)

    async def _deliver(
        self, request: BotRequest, call: BotCall, connection: BotConnection, response: _Response
    ) -> None:
        if connection.closed_s:
            request.lost_s = connection.closed_s
        else:
            request.answered_s = time.time()
            self._note(request, response)
            await call.deliver()
