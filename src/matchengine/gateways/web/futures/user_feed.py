"""An account's user data stream in futures.  The name of a stream is a listen key, and after an ``@`` its events."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from typing import Final

from matchengine.errors import MatchEngineError
from matchengine.gateways.web.futures.listen_keys import ListenKeys
from matchengine.gateways.web.futures.user_events import events_of, finished_conditional_id
from matchengine.gateways.web.market.market_data import MarketData
from matchengine.gateways.web.server.binance_ids import shown_report
from matchengine.gateways.web.server.report_feeds import AllReports, ReportFeed
from matchengine.venue.client.complete_reports import state_of
from matchengine.venue.client.reader import ExchangeReader
from matchengine.venue.typed_records import ReportRow, ReportType

#: Between two looks for listen keys that have expired, or were closed at another gateway.
_EXPIRY_CHECK_S: Final = 20.0


class UserFeed(ReportFeed):
    """The reports of ``reader``'s account about futures, which ``market_data`` learns before the subscribers do."""

    def __init__(
        self,
        reader: ExchangeReader,
        all_reports: Callable[[], AllReports],
        market_data: MarketData,
        listen_keys: ListenKeys,
    ) -> None:
        super().__init__(reader, all_reports)
        self._market_data = market_data
        self._listen_keys = listen_keys

    def jobs(self) -> list[Callable[[], Awaitable[None]]]:
        """See :class:`SharedFeed`."""
        return [self._watch_expiry]

    async def _watch_expiry(self) -> None:
        while True:
            await asyncio.sleep(_EXPIRY_CHECK_S)
            await self._end_invalid(self._listen_keys_in_use())

    async def end_expired_streams(self) -> None:
        """End the streams whose keys have expired, or were closed at this gateway."""
        doubtful = [each for each in self._listen_keys_in_use() if not self._listen_keys.seems_valid(each)]
        await self._end_invalid(doubtful)

    def _listen_keys_in_use(self) -> list[str]:
        return sorted({stream.partition("@")[0] for stream in self.streams})

    async def _end_invalid(self, listen_keys: Sequence[str]) -> None:
        # Without the nodes, nobody knows whether another gateway has renewed a key.  The next check asks again.
        with suppress(MatchEngineError):
            for listen_key in listen_keys:
                if await self._listen_keys.find(listen_key) is None:
                    self._end_streams(listen_key)

    def _end_streams(self, listen_key: str) -> None:
        """Send ``listenKeyExpired``.  As at Binance, the connections stay open."""
        event = {"e": "listenKeyExpired", "E": self._market_data.server.clock.now_ms(), "listenKey": listen_key}
        for stream in self.streams:
            if stream.startswith(listen_key):
                self.publish_all(stream, [event])
                del self._subscribers[stream]

    async def tell(self, reports: Sequence[ReportRow]) -> None:
        """See :class:`ReportFeed`."""
        own = [report for report in reports if report.futures is not None]
        conditionals = await self._finished_conditionals(own)
        if self._market_data.server.as_binance:
            own = [*map(shown_report, own)]
            conditionals = {order_id: shown_report(report) for order_id, report in conditionals.items()}
        events = [*events_of(own, conditionals)]
        for report in own:
            self._market_data.note_change(report)
        for stream in self.streams:
            listen_key, _, chosen = stream.partition("@")
            # A key whose time is up still gets events until it is told so: a test may advance by hours in one step.
            if not self._listen_keys.is_withdrawn(listen_key):
                names = chosen.split("/")
                self.publish_all(stream, (event for event in events if not chosen or event["e"] in names))

    async def _finished_conditionals(self, reports: Sequence[ReportRow]) -> dict[int, ReportRow]:
        known = {report.order_id: report for report in reports if report.exec_type == ReportType.TRIGGERED}
        for order_id in filter(None, map(finished_conditional_id, reports)):
            if order_id not in known and (found := await self._reader.order(order_id=order_id)).order_id:
                known[order_id] = state_of(found)
        return known
