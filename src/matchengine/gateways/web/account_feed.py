"""Follows the reports of an account for the user data stream."""

from __future__ import annotations

from contextlib import aclosing

from matchengine.gateways.web.market_feeds import now_ms
from matchengine.gateways.web.order_answers import execution_report
from matchengine.gateways.web.shared_feed import NOT_BEGUN, SharedFeed
from matchengine.venue.client.reader import ExchangeReader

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
                now, reports = now_ms(), (report for report in batch.rows() if report.order_id)
                self.publish_all(EVENTS, (execution_report(report, self._quote, now) for report in reports))
                self.advance(batch.sequence)
