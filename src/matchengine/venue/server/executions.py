"""Reads of past trades, from the history that also serves the feeds."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from matchengine.exchange.types import MAX_INT64
from matchengine.replication.server.checks import require_at_most
from matchengine.replication.server.pauses import paced
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.feeds.executions import StoredReport, read_page, reports_of_trade
from matchengine.venue.server.translation import REPORTS_AT_ONCE, Translator

if TYPE_CHECKING:
    from matchengine.replication.host.raft_node import RaftNode
    from matchengine.venue.feeds.feed import Feed
    from matchengine.venue.feeds.history import History
    from matchengine.venue.feeds.positions import AccountPositions
    from matchengine.venue.server.subscribers import Subscribers

#: Reports in a page if the request does not say; and at most, which are about 2 MB.
_USUAL: Final = 1000
MAX_REPORTS: Final = 10_000
#: What was found for a page is kept for the next ones: of so many accounts, for so many seconds behind the last page.
_ACCOUNTS: Final = 64
_KEPT_S: Final = 10.0


class Executions:
    """Reads pages, one at a time: to look through a full history takes most of a second."""

    def __init__(self, node: RaftNode, subscribers: Subscribers, history: History) -> None:
        self._node = node
        self._subscribers = subscribers
        self._history = history
        self._translator = Translator(node)
        self._reading = asyncio.Lock()
        #: What was last found for each account, with its positions behind the last page.
        self._found: dict[int, tuple[Feed, AccountPositions]] = {}
        self._forgetting: asyncio.TimerHandle | None = None

    async def page(self, request: pb.ExecutionsRequest, index: int) -> pb.ExecutionsResponse:
        """The answer to a request at this node, which has applied the log up to ``index``."""
        require_at_most("limit", request.limit, MAX_REPORTS, "reports")
        first, accounts = max(request.first, 1), self._subscribers.accounts
        async with self._reading:
            now, positions_now = await self._subscribers.when_current(accounts, lambda: self._now(request.account))
            feed, positions = await self._reaching_back(now, positions_now, first)
            await paced(positions.move(feed, max(first - 1, feed.start)))
            found = await paced(read_page(feed, first, request.limit or _USUAL, only_trades=not request.all))
            reports = await self._translated(found.executions, positions)
            # Reports that are not wanted have no trades, so the positions are the same behind them.
            positions.sequence = found.next - 1
            self._keep(feed, positions)
        return pb.ExecutionsResponse(
            reports=reports,
            next=found.next,
            more=found.next <= now.sequence,
            known_from=feed.start + 1 if feed.start >= first else 0,
            index=index,
        )

    def _now(self, account: int) -> tuple[Feed, AccountPositions]:
        feed = self._subscribers.accounts.detached(account)
        return feed, self._subscribers.positions_now(feed)

    async def _reaching_back(
        self, now: Feed, positions_now: AccountPositions, first: int
    ) -> tuple[Feed, AccountPositions]:
        """A feed with the sequence ``first``, or from where the history begins: an earlier one, or ``now`` extended."""
        # Taken out until the page is complete: a caller that gives up leaves positions that are half-way to it.
        feed, positions = self._found.pop(now.number, (now, positions_now))
        is_whole = feed.start < first or feed.position <= self._history.begin
        if positions.are_outdated or first > feed.sequence or not is_whole:
            feed, positions = now, positions_now
            await paced(self._subscribers.accounts.reach_back(feed, first - 1))
        return feed, positions

    def _keep(self, feed: Feed, positions: AccountPositions) -> None:
        """Keep what was found for a page for the next one."""
        self._found[feed.number] = feed, positions
        if len(self._found) > _ACCOUNTS:
            del self._found[next(iter(self._found))]
        if self._forgetting is not None:
            self._forgetting.cancel()
        self._forgetting = asyncio.get_running_loop().call_later(_KEPT_S, self._found.clear)

    async def parties(self, trade_id: int, index: int) -> pb.PartiesResponse:
        """Both reports of a trade, if this node knows it."""
        async with self._reading:
            found = await paced(reports_of_trade(self._history, trade_id)) if 0 < trade_id <= MAX_INT64 else []
        return pb.PartiesResponse(reports=await self._translated(found), index=index)

    async def _translated(
        self, executions: list[StoredReport], positions: AccountPositions | None = None
    ) -> list[pb.Report]:
        reports: list[pb.Report] = []
        for start in range(0, len(executions), REPORTS_AT_ONCE):
            for each in executions[start : start + REPORTS_AT_ONCE]:
                report = self._translator.report(each.report, positions)
                report.sequence, report.index, report.exchange_time = each.sequence, each.log_index, each.time
                reports.append(report)
            await asyncio.sleep(0)
        return reports
