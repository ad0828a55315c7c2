"""What the proxy does to a bot's requests and connections, by REST and WebSocket alike, and its record of them."""

import asyncio
import math
import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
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


@dataclass
class _StreamFault:
    """A fault that breaks the bot's streams, once.  It waits for a fill of one of the kinds in ``aim``."""

    fault: DrillFault
    aim: Collection[str]
    #: When it broke the streams; 0 while it waits.
    struck_s: float = 0


@dataclass
class _RequestFault:
    """A fault that acts on the bot's requests.  A loss waits for a request of one of the kinds in ``aim``, if any."""

    fault: DrillFault
    aim: Collection[str]
    #: When the first request that it struck arrived; 0 until then.
    struck_s: float = 0
    #: The request whose response it loses.
    victim: BotRequest | None = None
    #: When it met its first query of an order; 0 until then.
    first_query_s: float = 0

    def meet(self, request: BotRequest) -> bool:
        """Note an arriving request, and return whether the fault applies to it."""
        fault = self.fault
        if fault.kind in RACES:
            return False
        if fault.kind is DrillFaultKind.UNKNOWN_ORDER and request.is_query:
            if fault.is_loss and not self.victim:
                return False
            self.first_query_s = self.first_query_s or request.arrived_s
            return request.arrived_s - self.first_query_s < fault.duration_s
        if fault.is_loss:
            if self.victim or not self._is_target(request):
                return False
            self.victim = request
        elif fault.kind is DrillFaultKind.UNKNOWN_ORDER:
            return False
        elif request.timestamp or fault.kind is not DrillFaultKind.CLOCK_OFFSET:
            self.struck_s = self.struck_s or request.arrived_s
        return True

    def _is_target(self, request: BotRequest) -> bool:
        if self.aim:
            return (request.is_order or request.is_cancel) and request.kind in self.aim
        return request.is_cancel if self.fault.kind is DrillFaultKind.LOST_CANCEL else request.is_order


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
        self._hold_s = hold_s
        self._fill_target = fill_target
        #: Keeps later requests from overtaking the one that waits for a fill.
        self._entrance = asyncio.Lock()
        self._is_recording = is_recording
        #: The fault in force, with its progress.
        self._present: _StreamFault | _RequestFault | None = None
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
        self._present = _StreamFault(fault, aim) if fault.kind in _BREAKS else _RequestFault(fault, aim)
        if not aim:
            self.stop_aiming()

    def stop_aiming(self) -> None:
        """Let the present fault strike at its first chance."""
        present = self._present
        if present is None:
            return
        present.aim = ()
        if isinstance(present, _StreamFault) and not present.struck_s:
            self._break_streams(present)

    def _break_streams(self, present: _StreamFault) -> None:
        present.struck_s = time.time()
        self._changed.set()
        if present.fault.kind is DrillFaultKind.DROPPED_STREAMS:
            self.cut_all()
        for connection in self.connections:
            if connection.is_socket:
                connection.fall_silent()

    @property
    def struck_s(self) -> float:
        """When the present fault first struck; 0 until then.  For a request, this is its arrival."""
        return self._present.struck_s if self._present else 0

    @property
    def has_victim(self) -> bool:
        """Whether the present fault has chosen the request that it will leave without a response."""
        return isinstance(self._present, _RequestFault) and self._present.victim is not None

    def end(self) -> None:
        """Treat requests normally again, and send the events that were held back.  Silent WebSockets stay silent."""
        self._present = None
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
        await self.until(lambda: not self.has_victim)
        is_awaited = isinstance(self._present, _StreamFault) and fill in self._present.aim
        if is_awaited and not connection.closed_s:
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
            present = self._present
            if isinstance(present, _RequestFault) and present.meet(request):
                await self._disturb(request, call, connection, present)
            else:
                await self._pass_on(request, call, connection)
        finally:
            self._changed.set()

    async def _disturb(
        self, request: BotRequest, call: BotCall, connection: BotConnection, present: _RequestFault
    ) -> None:
        if present.struck_s:
            self._changed.set()
        fault = present.fault
        if fault.kind is DrillFaultKind.RATE_LIMIT:
            await self._limit(request, call, connection, fault.duration_s)
        elif fault.kind is DrillFaultKind.CLOCK_OFFSET:
            await self._lag(request, call, connection, fault.duration_s)
        elif fault.kind is DrillFaultKind.UNKNOWN_ORDER and request.is_query:
            await self._deny(request, call)
        elif fault.is_loss:
            await self._lose(request, call, connection, present)
        else:
            await self._pass_on(request, call, connection, fault.duration_s)

    async def _race(self, request: BotRequest, call: BotCall) -> None:
        """Fill an order of the request, if the present fault is a race that has not struck yet."""
        present = self._present
        if present is None or present.fault.kind not in RACES or self._fill_target is None:
            return
        if present.struck_s or not request.changes_orders:
            return
        is_partial = present.fault.kind is DrillFaultKind.PARTIAL_FILL_BEFORE_CANCEL
        has_filled = await self._fill_target(request, call.api_key, is_partial=is_partial)
        if has_filled and self._present and self._present.fault is present.fault:
            self._present.struck_s = request.arrived_s

    async def finish_race(self) -> None:
        """Wait for a fill that is under way."""
        async with self._entrance:
            pass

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

    async def _lose(
        self, request: BotRequest, call: BotCall, connection: BotConnection, present: _RequestFault
    ) -> None:
        fault = present.fault
        if fault.kind is DrillFaultKind.LOST_REQUEST:
            request.is_dropped = True
        else:
            response = await self._forward(request, call, connection)
            if request.status != 200:
                present.victim = None  # the next request takes its place
                await self._deliver(request, call, connection, response)
                return
        await asyncio.sleep(self._hold_s)
        request.lost_s = connection.closed_s or time.time()
        present.struck_s = request.arrived_s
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
