"""Lets the feeds of one reader's accounts share a stream, so that a backend can follow thousands of its users.

Rules of this file.  One feed's trouble is no other's.  A feed that meets a gap or a refusal, or whose consumer falls
behind, continues on a stream of its own.  That stream asks all nodes about the gap, raises the precise error, and waits
for the consumer.  Once it is quiet, the feed returns.
"""

import asyncio
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing
from typing import Final

import grpc

from matchengine.errors import BusyError, HistoryChangedError, RefusedError
from matchengine.replication.client.commands.session import TIMEOUT_S
from matchengine.replication.client.reads.route import no_leader
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.cluster_pb2 import StatusRequest
from matchengine.v1.cluster_pb2_grpc import ClusterStub
from matchengine.venue.client.feed_batches import ReportBatch
from matchengine.venue.client.feeds import FeedNodes, FollowedAccount, SharedReports, report_batches
from matchengine.venue.client.landmarks import NO_LANDMARK, Landmark, has_reports

#: A shared stream cannot wait for one consumer, so a feed leaves it when this many reports are unread.
_MAX_UNREAD: Final = 1024


class _Feed(FollowedAccount):
    """One feed's part of the shared stream; ``on_end(feed)`` is called when it takes no more."""

    def __init__(self, account: int, after: int | None, trader: str, on_end: Callable[[_Feed], None]) -> None:
        super().__init__(account, after, trader)
        self.account = account
        self.trader = trader
        #: The last report that was received.
        self.last = NO_LANDMARK
        self._on_end = on_end
        self._unread = 0

    def request(self, number: int) -> pb.ManyReportsRequest:
        request = super().request(number)
        request.refuse_alone = True
        return request

    def receive(self, received: ReportBatch | BaseException | None) -> None:
        if isinstance(received, ReportBatch) and not received.gap and self._unread < _MAX_UNREAD:
            if count := received.count:
                self._unread += count
                self.last = Landmark(received.sequence, received.last_time)
            super().receive(received)
        else:
            self.end()

    def end(self, error: BaseException | None = None) -> None:
        """After the unread batches, raise ``error``, or let the feed continue on its own."""
        self._on_end(self)
        super().receive(error)

    async def next_batch(self) -> ReportBatch | None:
        batch = await super().next_batch()
        self._unread -= batch.count if batch else 0
        return batch


class _Pool:
    """One shared stream, which is open from the first feed to the last."""

    def __init__(self, nodes: FeedNodes) -> None:
        self._shared = SharedReports(nodes, no_leader)
        self._cluster_id = ""
        #: With their numbers in the stream.
        self.feeds: dict[_Feed, int] = {}
        self._running = asyncio.create_task(self._run())

    def add(self, account: int, after: int | None, trader: str) -> _Feed:
        feed = _Feed(account, after, trader, self.remove)
        self.feeds[feed] = self._shared.add(feed)
        return feed

    def remove(self, feed: _Feed) -> None:
        if feed not in self.feeds:
            return
        self._shared.remove(self.feeds.pop(feed))
        if not self.feeds:
            self._running.cancel()

    async def _run(self) -> None:
        try:
            await self._shared.run(self._has_history)
        except (Exception, asyncio.CancelledError) as error:  # noqa: BLE001 - the feeds raise it
            # A node of 0.11.0 ends the whole stream for one account that is not granted.
            may_concern_some = isinstance(error, RefusedError | HistoryChangedError) and not isinstance(
                error, BusyError
            )
            for feed in [*self.feeds]:
                feed.end(None if may_concern_some else error)

    async def _has_history(self, channel: grpc.aio.Channel) -> bool | None:
        """Whether a node has all that was received.  If in doubt, each feed checks its own history."""
        status = await ClusterStub(channel).Status(StatusRequest(), timeout=TIMEOUT_S)
        self._cluster_id = self._cluster_id or status.cluster_id
        if status.cluster_id not in ("", self._cluster_id):
            return False  # a recovery may have dropped the position of a feed that has had no report yet
        newest = max(self.feeds, key=lambda feed: feed.last.time)
        if not newest.last.time:
            return True
        return await has_reports(channel, newest.account, newest.trader, newest.last.id, newest.last)


class PooledReports:
    """The feeds of all accounts of a reader."""

    def __init__(self, nodes: FeedNodes) -> None:
        self._nodes = nodes
        self._pool: _Pool | None = None

    async def batches(self, account: int, after: int | None, trader: str) -> AsyncGenerator[ReportBatch]:
        """Like :func:`report_batches`, but without heartbeats."""
        last = NO_LANDMARK
        while True:
            for source in (self._shared_batches, self._own_batches):
                async with aclosing(source(account, after, trader, last)) as batches:
                    async for batch in batches:
                        after = batch.sequence
                        if batch.count or batch.gap or not last.time:
                            last = Landmark(after, batch.last_time)
                        yield batch

    async def _shared_batches(
        self, account: int, after: int | None, trader: str, _last: Landmark
    ) -> AsyncGenerator[ReportBatch]:
        if self._pool is None or not self._pool.feeds:
            self._pool = _Pool(self._nodes)
        pool = self._pool
        feed = pool.add(account, after, trader)
        try:
            while batch := await feed.next_batch():
                yield batch
        finally:
            pool.remove(feed)

    async def _own_batches(
        self, account: int, after: int | None, trader: str, last: Landmark
    ) -> AsyncGenerator[ReportBatch]:
        async with aclosing(report_batches(self._nodes, account, after, trader, last)) as batches:
            yield await anext(batches)  # it has no reports, even if many follow
            async for batch in batches:
                yield batch
                if not (batch.count or batch.gap):
                    return
