"""An account's user data stream in futures.  The name of a stream is a listen key, and after an ``@`` its events."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

from matchengine.gateways.web.futures.listen_keys import ListenKeys, page_listen_key
from matchengine.gateways.web.futures.user_events import events_of, finished_conditional_id
from matchengine.gateways.web.market.market_data import MarketData
from matchengine.gateways.web.server.binance_ids import shown_report
from matchengine.gateways.web.server.report_feeds import AllReports, ReportFeed
from matchengine.gateways.web.server.signatures import ApiKey
from matchengine.venue.client.complete_reports import state_of
from matchengine.venue.client.reader import ExchangeReader
from matchengine.venue.typed_records import ReportRow, ReportType

#: Between two looks for listen keys that have expired.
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
            self.end_expired_streams()

    def end_expired_streams(self) -> None:
        """Tell ``listenKeyExpired`` for each key that is no longer valid.  As at Binance, its connection stays open."""
        for stream in self.streams:
            listen_key = stream.partition("@")[0]
            if self._listen_keys.find(listen_key) is None:
                self._tell_expiry(stream, listen_key)
                del self._subscribers[stream]

    def end_streams_of(self, key: ApiKey) -> None:
        """End the streams of a bot that has closed its listen key."""
        self.end_expired_streams()
        for stream in self.streams:
            listen_key = stream.partition("@")[0]
            if self._listen_keys.find(listen_key) == key and listen_key != page_listen_key(key):
                self._tell_expiry(stream, listen_key)
                # The bot will get the same permanent key again, and would keep a connection that has become silent.
                self.interrupt("the listen key was closed", stream)

    def _tell_expiry(self, stream: str, listen_key: str) -> None:
        now_ms = self._market_data.server.clock.now_ms()
        self.publish_all(stream, [{"e": "listenKeyExpired", "E": now_ms, "listenKey": listen_key}])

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
            if self._listen_keys.key_of(listen_key) is not None:
                names = chosen.split("/")
                self.publish_all(stream, (event for event in events if not chosen or event["e"] in names))

    async def _finished_conditionals(self, reports: Sequence[ReportRow]) -> dict[int, ReportRow]:
        known = {report.order_id: report for report in reports if report.exec_type == ReportType.TRIGGERED}
        for order_id in filter(None, map(finished_conditional_id, reports)):
            if order_id not in known and (found := await self._reader.order(order_id=order_id)).order_id:
                known[order_id] = state_of(found)
        return known
