"""What the bots of both kinds of gateways have in common: their orders, and how they choose the next request."""

import asyncio
import contextlib
import time
from abc import ABC, abstractmethod
from collections.abc import Iterator
from itertools import count
from random import Random
from typing import Final

from matchengine.tools.chaos.belief_judge import CLOCK_ERROR_MS
from matchengine.tools.chaos.beliefs import (
    AccountUpdate,
    Beliefs,
    Cause,
    ConnectionDeath,
    HeardStream,
    OrderUpdate,
    Rejection,
    SentRequest,
    StreamKind,
)
from matchengine.tools.chaos.bot_market import price_text
from matchengine.tools.chaos.executions import NS_IN_MS
from matchengine.tools.chaos.pace import pace

#: Between two attempts to connect or to ask.
RETRY_S: Final = 0.3
#: The share of the confirmed orders that a bot sends again.
RESENT: Final = 0.15

_PAUSE_S: Final = (0.05, 0.35)
_CENTS: Final = (9_996, 10_004)
_MAX_OPEN: Final = 5
_MAX_IN_FLIGHT: Final = 24


def now_ms() -> int:
    """The time of the machine."""
    return time.time_ns() // NS_IN_MS


async def after_window(request: SentRequest) -> None:
    """Wait until "does not exist" is a final answer about the request."""
    await asyncio.sleep((request.deadline_ms + CLOCK_ERROR_MS + 1 - now_ms()) / 1000)


class Bot(ABC):
    """Trades for an account at a gateway, and notes in ``beliefs`` what it asks and what it is told."""

    def __init__(self, account: int, beliefs: Beliefs, chance: Random) -> None:
        self.account = account
        self._beliefs = beliefs
        self._chance = chance
        self._numbers = count(1)
        #: Their client ids by order id, from the streams alone.
        self._open_orders: dict[int, str] = {}
        self.open_streams: list[HeardStream] = []

    @property
    @abstractmethod
    def is_connected(self) -> bool:
        """Whether all its streams are open."""

    @abstractmethod
    async def listen(self) -> None:
        """Follow the streams, and open them again when they end, until cancelled."""

    @abstractmethod
    async def place(self, side: str, quantity: int, price: str) -> None:
        """Send an order to BUY or SELL, and find out whether it exists."""

    @abstractmethod
    async def cancel(self, client_id: str) -> None:
        """Send a cancel."""

    async def trade(self) -> None:
        """Send requests without waiting for earlier ones, until cancelled."""
        room = asyncio.Semaphore(_MAX_IN_FLIGHT)
        async with asyncio.TaskGroup() as requests:
            while await room.acquire():
                await pace(self._chance.uniform(*_PAUSE_S))
                requests.create_task(self._next_request()).add_done_callback(lambda _: room.release())

    async def expect_recovery(self, watch_s: float) -> None:
        """Note that the gateway's connections have just died, and give it this time to pass an order again."""
        died_ms = now_ms()
        await asyncio.sleep(watch_s)
        self._beliefs.deaths.append(ConnectionDeath(self.account, died_ms, now_ms()))

    async def _next_request(self) -> None:
        chance = self._chance
        if len(self._open_orders) > _MAX_OPEN:
            await self.cancel(self._open_orders.pop(min(self._open_orders)))
        else:
            await self.place(chance.choice(("BUY", "SELL")), chance.randint(1, 5), price_text(chance.randint(*_CENTS)))

    def _new_client_id(self, side: str) -> str:
        """A client id that begins with the side."""
        return f"{side}-{self.account}-{next(self._numbers)}"

    def _note_request(self, client_id: str, window_ms: int, *, is_cancel: bool) -> SentRequest:
        sent_ms = now_ms()
        request = SentRequest(client_id, is_cancel, sent_ms, sent_ms + window_ms)
        self._beliefs.requests.append(request)
        return request

    def _note_refused_cancel(self, client_id: str, cause: Cause, text: str) -> None:
        self._beliefs.rejections.append(Rejection(client_id, cause, text, is_cancel=True))
        if cause is Cause.NOT_OPEN:
            self._beliefs.missed_cancels.setdefault(client_id, now_ms())

    @contextlib.contextmanager
    def _stream(self, kind: StreamKind) -> Iterator[HeardStream]:
        """The block runs from the confirmation of a subscription until its end."""
        stream = HeardStream(kind, self.account, now_ms())
        self._beliefs.streams.append(stream)
        self.open_streams.append(stream)
        try:
            yield stream
        finally:
            self.open_streams.remove(stream)
            stream.ended_ms = now_ms()

    def _note_update(self, stream: HeardStream, update: AccountUpdate, client_id: str = "") -> None:
        stream.heard_ms.append(now_ms())
        stream.updates.append(update)
        if isinstance(update, OrderUpdate):
            if update.is_open:
                self._open_orders[update.order_id] = client_id
            else:
                self._open_orders.pop(update.order_id, None)
