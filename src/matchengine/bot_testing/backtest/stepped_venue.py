"""The test venue of a backtest, in which nothing that a bot sees depends on real time."""

from collections.abc import Callable, Coroutine, Iterator, Sequence
from contextlib import AsyncExitStack, contextmanager
from typing import Any, Self

from msgspec.structs import replace

from matchengine.bot_testing.backtest.messages import Messages
from matchengine.bot_testing.backtest.unused_markets import UnusedMarkets
from matchengine.bot_testing.embedded.request_log import SentRequest
from matchengine.bot_testing.venue import Venue
from matchengine.gateways.web.server.numbers import NS_IN_MS
from matchengine.up.flows.candle_flow import CANDLES_ENDED, FollowedCandles, PlayedCandles
from matchengine.up.flows.events import VenueEvent
from matchengine.up.venue_file.model import VenueFile


class SteppedVenue(Venue):
    """Its streams have events only in :meth:`step`, and for the bot's own orders.  ``on_progress`` gets warnings."""

    @classmethod
    def of(cls, file: VenueFile, start_ms: int) -> Self:
        """The venue of a file that is read already.  Its journal lasts for a run of any length."""
        venue = cls()
        up = replace(file.up, clock_start=start_ms * NS_IN_MS, clock_speed=0, journal_size=0, journal_days=0)
        venue._file = replace(file, up=up, is_for_backtest=True)
        return venue

    def open(self) -> None:
        """See :class:`Venue`."""
        #: What the flows have reported while they played.
        self.troubles: list[str] = []
        super().open()
        self._venue.gateway.step_streams()
        self._venue.gateway.server.count_new_names()
        self._venue.gateway.server.clock.has_stepped_clients = True

    def accept_any_key(self, account: str) -> None:
        """Let every API key that the venue does not know mean this account."""
        self._venue.foreign_keys.accept_for(self.keys[account], self._venue.file.up.keys)

    def asked_streams(self) -> set[str]:
        """The streams to which the bot has subscribed, whether or not they exist."""
        return self._venue.asked_streams()

    def tell_requests(self, on_request: Callable[[SentRequest], None]) -> None:
        """Call a function in the venue's thread with each request of the bot."""
        self._venue.tell_requests(on_request)

    def candle_flows(self) -> Sequence[FollowedCandles]:
        """The flows that follow files.  Their methods are for the venue's thread."""
        return self._venue.candle_flows()

    def played_candles(self) -> dict[str, PlayedCandles]:
        """What each market that follows files has played, by its symbol."""
        return self._call(self._played_candles())

    async def _played_candles(self) -> dict[str, PlayedCandles]:
        return {flow.symbol: flow.played() for flow in self._venue.candle_flows()}

    def has_taken_order(self) -> bool:
        """Whether the venue has accepted an order of the bot."""
        return self._venue.has_traded

    @contextmanager
    def serving(self, messages: Messages) -> Iterator[int]:
        """Answer chat messages in the venue's thread during the block, which gets the port."""
        stack = AsyncExitStack()
        try:
            yield self._call(messages.start(stack))
        finally:
            self._call(stack.aclose())

    def run[T](self, work: Coroutine[Any, Any, T]) -> T:
        """The result of a coroutine that runs in the venue's thread."""
        return self._call(work)

    async def step(self, time_ms: int) -> set[str]:
        """Advance to a time, and return the :meth:`streams`.  Only in the venue's thread."""
        venue = self._venue
        await venue.advances.run_whole(time_ms * NS_IN_MS)
        return await venue.streams()

    def rest_unused_markets(self) -> UnusedMarkets:
        """Let each market rest until the bot first asks for it."""
        venue = self._venue
        unused = UnusedMarkets(venue.candle_flows(), venue.clock)
        venue.before_serving(unused.before_request, unused.before_streams)
        return unused

    def _tell(self, started_s: float, event: VenueEvent) -> None:
        if event.event == "starting":
            super()._tell(started_s, event)
        elif CANDLES_ENDED not in event.text:  # a backtest ends with its candles
            self.on_progress(event.text)
            if event.event == "flow":
                self.troubles.append(event.text)
