"""What the proxy does to a bot's requests and connections, by REST and WebSocket alike, and its record of them."""

from __future__ import annotations

import asyncio
import math
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from typing import Final, Protocol

from matchengine.gateways.web.api_errors import TIMEOUT, ApiError
from matchengine.gateways.web.limits import too_many
from matchengine.tools.drill.schedule import DrillFault, DrillFaultKind
from matchengine.tools.drill.traffic import UNDER_WAY_S, BotRequest, BotTraffic, error_in, news_of, order_ids_in

#: A limit ends this early, so that a timer which is a little fast does not break it.
_EARLY_S: Final = 0.1


class BotConnection(Protocol):
    """A connection of the bot's to the proxy."""

    #: When either side has closed it; 0 while it is open.
    closed_s: float

    def cut(self) -> None:
        """Close it without a word."""


class BotCall(Protocol):
    """A request on its way through the proxy."""

    async def forward(self) -> tuple[int, object]:
        """The status and the decoded JSON of the gateway's answer; OSError if none comes."""

    async def deliver(self) -> None:
        """Send that answer to the bot."""

    async def refuse(self, error: ApiError, retry_after_s: int = 0) -> None:
        """Send an error in its place."""


class Interference:
    """Passes requests on, except as the present fault demands."""

    def __init__(self) -> None:
        self.traffic = BotTraffic()
        self.connections: set[BotConnection] = set()
        self._fault: DrillFault | None = None
        #: The first request that the fault has met.
        self._victim: BotRequest | None = None
        self._changed = asyncio.Event()

    async def until(self, condition: Callable[[], object]) -> None:
        """Wait for a condition on the traffic or the connections."""
        while not condition():
            self._changed.clear()
            await self._changed.wait()

    def opened(self, connection: BotConnection) -> None:
        """Note a connection that is in use."""
        self.connections.add(connection)
        self._changed.set()

    def closed(self, connection: BotConnection) -> None:
        """Note its end."""
        connection.closed_s = connection.closed_s or time.time()
        self.connections.discard(connection)

    def cut_all(self) -> None:
        """Cut every connection."""
        for connection in [*self.connections]:
            connection.cut()

    @contextmanager
    def doing(self, fault: DrillFault) -> Iterator[None]:
        """During the block, lose the answer to one order, or delay or refuse all requests."""
        self._fault = fault
        try:
            yield
        finally:
            self._fault = self._victim = None
            self._changed.set()

    @property
    def _is_losing(self) -> bool:
        return self._fault is not None and self._fault.kind is DrillFaultKind.LOST_ANSWER

    @property
    def struck_s(self) -> float:
        """When the request has arrived that the present fault has struck first; 0 until then."""
        if self._victim is None or (self._is_losing and not self._victim.lost_s):
            return 0
        return self._victim.arrived_s

    async def admit_event(self, event: Mapping[str, object]) -> None:
        """Record an event of the user data stream.  While an answer is lost, it waits: it would tell the outcome."""
        await self.until(lambda: not (self._is_losing and self._victim))
        self.traffic.events.append(news_of(event, time.time()))

    async def serve(self, request: BotRequest, call: BotCall, connection: BotConnection) -> None:
        """Record a request, and answer it or not."""
        self.traffic.requests.append(request)
        try:
            match self._meet(request):
                case DrillFault(kind=DrillFaultKind.RATE_LIMIT) as fault:
                    await self._limit(request, call, connection, fault.duration_s)
                case DrillFault(kind=DrillFaultKind.LOST_ANSWER) as fault:
                    await self._lose(request, call, connection, has_error=fault.has_error)
                case fault:
                    await _pass_on(request, call, connection, fault.duration_s if fault else 0)
        finally:
            self._changed.set()

    def _meet(self, request: BotRequest) -> DrillFault | None:
        """The fault for a request that arrives."""
        if self._fault is None or (self._is_losing and (self._victim or not request.is_order)):
            return None
        self._victim = self._victim or request
        self._changed.set()
        return self._fault

    async def _limit(self, request: BotRequest, call: BotCall, connection: BotConnection, duration_s: int) -> None:
        assert self._victim is not None
        left_s = duration_s - (request.arrived_s - self._victim.arrived_s)
        if left_s < _EARLY_S:
            await _pass_on(request, call, connection)
        elif not connection.closed_s:
            request.retry_after_s = math.ceil(left_s)
            error = too_many(-1003, "Too much request weight used.", request.retry_after_s * 1000)
            await call.refuse(error, request.retry_after_s)

    async def _lose(self, request: BotRequest, call: BotCall, connection: BotConnection, *, has_error: bool) -> None:
        await _forward(request, call, connection)
        if not request.has_placed:
            if self._victim is request:
                self._victim = None  # the next order takes its place
            await _deliver(request, call, connection)
            return
        await asyncio.sleep(UNDER_WAY_S)  # so that a retry can be told from an equal order that was under way
        request.lost_s = connection.closed_s or time.time()
        if has_error:
            await call.refuse(ApiError(*TIMEOUT))
        else:
            connection.cut()


async def _pass_on(request: BotRequest, call: BotCall, connection: BotConnection, delay_s: float = 0) -> None:
    await _forward(request, call, connection)
    await asyncio.sleep(delay_s)
    await _deliver(request, call, connection)


async def _forward(request: BotRequest, call: BotCall, connection: BotConnection) -> None:
    try:
        request.status, answer = await call.forward()
    except OSError:
        connection.cut()
    else:
        request.order_ids = tuple(dict.fromkeys(order_ids_in(answer)))
        request.error = error_in(answer)


async def _deliver(request: BotRequest, call: BotCall, connection: BotConnection) -> None:
    if connection.closed_s:
        request.lost_s = connection.closed_s
    else:
        request.answered_s = time.time()
        await call.deliver()
