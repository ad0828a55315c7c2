"""Follows the reports of accounts for a product's user data streams, all through one stream of a node."""

from abc import abstractmethod
from collections.abc import Callable, Sequence
from contextlib import aclosing
from functools import partial

from matchengine.gateways.web.server.server import Server
from matchengine.gateways.web.server.shared_feed import NOT_BEGUN, SharedFeed, SharedFeeds, StreamEvents
from matchengine.venue.client.feeds import SharedReports
from matchengine.venue.client.reader import ExchangeReader
from matchengine.venue.typed_records import ReportRow

_INTERRUPTIONS = "interruptions"


class AllReports(SharedFeed):
    """The stream that the feeds of all accounts share.  Its subscribers hear only of its interruptions."""

    def __init__(self, reports: SharedReports) -> None:
        super().__init__()
        self.reports = reports

    def __str__(self) -> str:
        return "feed of all accounts"

    async def follow(self) -> None:
        """See :class:`SharedFeed`."""
        await self.reports.run()


def all_reports_of(server: Server) -> SharedFeeds[None, AllReports]:
    """The shared stream of one product, which runs while a feed needs it."""
    return SharedFeeds(lambda _key: AllReports(server.accounts_reader.shared_reports(lambda: server.orders.leader)), 1)


class ReportFeed(SharedFeed):
    """The reports of ``reader``'s account from now on."""

    def __init__(self, reader: ExchangeReader, all_reports: Callable[[], AllReports]) -> None:
        super().__init__(NOT_BEGUN)
        self._reader = reader
        self._all_reports = all_reports

    def __str__(self) -> str:
        return f"feed of account {self._reader.account}"

    @abstractmethod
    async def tell(self, reports: Sequence[ReportRow]) -> None:
        """Publish the events of the next reports."""

    async def newest(self) -> int:
        """See :class:`SharedFeed`."""
        return await self._reader.last_report()

    async def follow(self) -> None:
        """See :class:`SharedFeed`."""
        # A node ends the shared stream for one account that is not granted to the gateway.  Each feed then begins
        # again, and this read keeps that account out.
        newest = await self.newest()
        if self.sequence == NOT_BEGUN:
            self.advance(newest)
        shared = self._all_reports()
        reader = self._reader
        on_interruption = partial(self._on_interruption, shared)
        shared.subscribe(_INTERRUPTIONS, on_interruption)
        try:
            async with aclosing(shared.reports.batches(reader.account, self.sequence, reader.trader)) as batches:
                async for batch in batches:
                    if batch.gap:
                        self.tell_gap(batch.complete_since)
                    await self.tell([*batch.rows()])
                    self.advance(batch.sequence)
        finally:
            shared.unsubscribe(_INTERRUPTIONS, on_interruption)

    def _on_interruption(self, shared: AllReports, events: StreamEvents) -> None:
        # The grant that is missing is probably that of another account.
        if events.gap != shared.not_granted:
            self.interrupt(events.gap)
        self.follow_again()
