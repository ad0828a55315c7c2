"""The test venue of a backtest, in which nothing that a bot sees depends on real time."""

from __future__ import annotations

import logging
import socket
from collections.abc import Callable, Iterator
from contextlib import AsyncExitStack, contextmanager
from datetime import datetime
from typing import Final

from aiohttp import web

from matchengine.backtest.messages import MAX_REQUEST_BYTES, Messages
from matchengine.embedded.request_log import SentRequest
from matchengine.flows.candle_flow import CANDLES_ENDED, PlayedCandles
from matchengine.flows.events import VenueEvent
from matchengine.testing.venue import Venue

_SILENT: Final = logging.Logger(__name__, logging.CRITICAL)  # noqa: LOG001 - it must reach no handler


class SteppedVenue(Venue):
    """Its streams have events only in :meth:`step`, and for the bot's own orders.  ``on_progress`` gets warnings."""

    def open(self) -> None:
        """See :class:`Venue`."""
        #: What the flows have reported while they played.
        self.troubles: list[str] = []
        super().open()
        self._venue.gateway.step_streams()
        self._venue.gateway.server.count_new_names()

    def accept_any_key(self, account: str) -> None:
        """Let every API key that the venue does not know mean this account."""
        self._venue.foreign_keys.accept_for(self.keys[account], self._venue.file.up.keys)

    def asked_streams(self) -> set[str]:
        """The streams to which the bot has subscribed, whether or not they exist."""
        return self._venue.asked_streams()

    def tell_requests(self, on_request: Callable[[SentRequest], None]) -> None:
        """Call a function in the venue's thread with each request of the bot."""
        self._venue.tell_requests(on_request)

    def played_candles(self) -> dict[str, PlayedCandles]:
        """What each market that follows files has played, by its symbol."""
        return self._call(self._venue.played_candles())

    def has_taken_order(self) -> bool:
        """Whether the venue has accepted an order or a cancel of the bot."""
        return self._venue.has_traded

    @contextmanager
    def serving(self, messages: Messages) -> Iterator[int]:
        """Answer chat messages in the venue's thread during the block, which gets the port."""
        stack = AsyncExitStack()
        try:
            yield self._call(self._answer_messages(messages, stack))
        finally:
            self._call(stack.aclose())

    async def _answer_messages(self, messages: Messages, stack: AsyncExitStack) -> int:
        application = web.Application(client_max_size=MAX_REQUEST_BYTES)
        application.router.add_route("*", "/{path:.*}", messages.answer)
        # Without a log, because the paths contain tokens.
        runner = web.AppRunner(application, access_log=None, logger=_SILENT, shutdown_timeout=0)
        await runner.setup()
        stack.push_async_callback(runner.cleanup)
        listener = socket.create_server(("127.0.0.1", 0))
        await web.SockSite(runner, listener).start()
        return int(listener.getsockname()[1])

    def step(self, to: datetime) -> set[str]:
        """Advance to a time and return the :meth:`streams`, with one call into the venue's thread."""
        return self._call(self._step(to))

    async def _step(self, to: datetime) -> set[str]:
        await self._venue.controls.advance(to=to)
        return await self._venue.streams()

    def _tell(self, started_s: float, event: VenueEvent) -> None:
        if event.event == "starting":
            super()._tell(started_s, event)
        elif CANDLES_ENDED not in event.text:  # a backtest ends with its candles
            self.on_progress(event.text)
            if event.event == "flow":
                self.troubles.append(event.text)
