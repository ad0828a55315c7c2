"""Follows the reports of an account for the user data stream."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import aclosing
from typing import Any

from matchengine.gateways.web.balances import balance_events
from matchengine.gateways.web.market_feeds import now_ms
from matchengine.gateways.web.order_answers import execution_report
from matchengine.gateways.web.shared_feed import NOT_BEGUN, SharedFeed
from matchengine.venue.client.order_tracker import changes_order
from matchengine.venue.client.reader import ExchangeReader
from matchengine.venue.typed_records import AnyReport

#: The only stream.
EVENTS = "events"


class AccountFeed(SharedFeed):
    """The reports of ``reader``'s account from now on.  For ``quote``, see :func:`markets.market_of`."""

    def __init__(self, reader: ExchangeReader, quote: str) -> None:
        super().__init__(NOT_BEGUN)
        self._reader = reader
        self._quote = quote

    def __str__(self) -> str:
        return f"feed of account {self._reader.account}"

    async def newest(self) -> int:
        """See :class:`SharedFeed`."""
        return await self._reader.last_report()

    async def follow(self) -> None:
        """See :class:`SharedFeed`."""
        if self.sequence == NOT_BEGUN:
            self.advance(await self.newest())
        async with aclosing(self._reader.report_batches(after=self.sequence)) as batches:
            async for batch in batches:
                if batch.gap:
                    self.tell_gap(batch.complete_since)
                self.publish_all(EVENTS, self._events(batch.rows(), now_ms()))
                self.advance(batch.sequence)

    def _events(self, reports: Iterable[AnyReport], time_ms: int) -> Iterator[dict[str, Any]]:
        for report in reports:
            if changes_order(report):
                yield execution_report(report, self._quote, time_ms)
            yield from balance_events(report, time_ms)
