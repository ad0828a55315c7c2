"""What clients hear of accounts: reports behind a sequence, in slices."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager
from functools import partial
from typing import TYPE_CHECKING

from matchengine.exchange.codec import REPORT_BYTES, client_ids_beside_texts, report_instruments
from matchengine.exchange.decimals import format_quantity
from matchengine.util.answers import pieces
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.server.accounts import require_account
from matchengine.venue.server.instrument_status import wire_instrument
from matchengine.venue.server.node_exchange import engine_of
from matchengine.venue.server.subscribers import READ_BYTES, UPDATES_PER_SLICE, Subscribers
from matchengine.venue.server.translation import Translator

if TYPE_CHECKING:
    from matchengine.exchange.matching_engine import MatchingEngine
    from matchengine.replication.host.raft_node import RaftNode
    from matchengine.v1 import exchange_pb2 as pb
    from matchengine.venue.feeds.feed import Feed, Span
    from matchengine.venue.feeds.positions import AccountPositions


class ReportSource:
    """Begins the reports of accounts for clients."""

    def __init__(self, node: RaftNode, subscribers: Subscribers) -> None:
        self.node = node
        self.subscribers = subscribers
        self.translator = Translator(node)

    @asynccontextmanager
    async def begin(self, request: pb.ReportsRequest) -> AsyncIterator[AccountReports]:
        """The reports that are asked for, behind a linearizable read.

        Raises ForbiddenError for the account of somebody else.
        """
        require_account(self.node, request.account, request.trader)
        accounts = self.subscribers.accounts
        async with self.subscribers.follow(accounts, request.account) as feed:
            sequence = feed.sequence
            if request.HasField("after"):
                sequence = request.after
                await self.subscribers.reach_back(accounts, feed, sequence)
            positions = await self.subscribers.positions(feed, sequence)
            # The log has gone on meanwhile, perhaps with a revocation.
            require_account(self.node, request.account, request.trader)
            yield AccountReports(self, feed, positions, request)


class AccountReports:
    """The reports of one account for one client, which has heard everything up to the sequence of ``positions``."""

    def __init__(
        self, source: ReportSource, feed: Feed, positions: AccountPositions, request: pb.ReportsRequest
    ) -> None:
        self.feed = feed
        #: Whether the client takes packed reports.
        self.takes_packed = request.packed
        #: For whom a gateway follows the account, or ``""``.
        self.trader = request.trader
        self._source = source
        self._positions = positions
        #: Where the work for the last updates counts.
        self.share = source.subscribers.share

    @property
    def sequence(self) -> int:
        """How far the client has heard."""
        return self._positions.sequence

    @property
    def is_known(self) -> bool:
        """Whether this node knows the positions at that sequence."""
        return not self._positions.are_outdated

    def require_grant(self) -> None:
        """Raise ForbiddenError if the account was revoked."""
        require_account(self._source.node, self.feed.number, self.trader)

    def stand(self, response: pb.ReportsResponse, *, gap: bool = False) -> pb.ReportsResponse:
        """Publish the sequence and the positions there, in ``response``."""
        self._source.translator.add_positions(response, self._positions)
        response.gap = gap
        return response

    async def updates(
        self, new_response: Callable[[], pb.ReportsResponse], *, is_packed: bool = False
    ) -> AsyncIterator[pb.ReportsResponse]:
        """All that is new, in slices; without updates, how the account stands, if that is known.

        Raises ForbiddenError if the account was revoked.
        """
        subscribers, feed = self._source.subscribers, self.feed
        if self._positions.are_outdated:
            self._positions = await subscribers.positions(feed, self.sequence)
        self.share = subscribers.share_of(feed, self.sequence)
        # After the wait, in which the feed may have got reports from behind a revocation.
        self.require_grant()
        spans = feed.since(self.sequence, READ_BYTES)
        if spans is None:
            self._positions = await subscribers.positions(feed, feed.start)
            if self._positions.are_outdated:
                # The feed has moved on meanwhile.  Where it ends, the positions are always known.
                self._positions = await subscribers.when_current(
                    subscribers.accounts, lambda: subscribers.positions_now(feed)
                )
        if not spans:
            if self.is_known:  # otherwise the client is ahead of this node
                yield self.stand(new_response(), gap=spans is None)
            return
        most = subscribers.packed_per_slice if is_packed else UPDATES_PER_SLICE
        updates = self._pieces(spans, most)
        while self.sequence < spans[-1].sequence:
            response, first = new_response(), self.sequence
            with self.share.working():
                add = self._filler(response, is_packed=is_packed)
                for data, span in updates:
                    add(data, span)
                    if self.sequence - first >= most:
                        break
            response.sequence = self.sequence
            yield response

    def _pieces(self, spans: list[Span], most: int) -> Iterator[tuple[bytes, Span]]:
        """The reports that the client has not heard, at most ``most`` at a time."""
        for span in spans:
            for data in pieces(span.records, most * REPORT_BYTES, (self.sequence - span.previous) * REPORT_BYTES):
                yield data, span

    def _filler(self, response: pb.ReportsResponse, *, is_packed: bool) -> Callable[[bytes, Span], None]:
        """A function that adds the next reports to a response, and takes the positions behind them."""
        source, positions = self._source, self._positions
        if is_packed:
            return ReportPacker(response.packed, engine_of(source.node), self.feed.number, positions).add
        return partial(source.translator.add_own_reports, response, positions=positions)


# --- packed reports ------------------------------------------------------------------------
# The reports of an account as records, with what a client needs to translate them.
#
# Rules of this file.  The records come from the account's feed, so they hold neither rejections nor anything of another
# account.  Python takes no step for a report, unless it has a position or a client id that is a text.


class ReportPacker:
    """Fills one message with reports of ``account``; ``positions`` are those before them, and go behind them."""

    def __init__(
        self, packed: pb.PackedReports, engine: MatchingEngine, account: int, positions: AccountPositions
    ) -> None:
        self._packed = packed
        self._engine = engine
        self._account = account
        self._positions = positions
        self._first = positions.sequence
        self._instruments = set[int]()

    def add(self, reports: bytes, span: Span) -> None:
        """Add the next reports, which are from ``span``."""
        self._packed.parts.add(index=span.index, exchange_time=span.time, records=reports)
        self._add_instruments(reports)
        self._add_texts(reports)
        self._add_positions(reports)

    def _add_instruments(self, reports: bytes) -> None:
        for number in report_instruments(reports) - self._instruments:
            self._instruments.add(number)
            if (instrument := self._engine.instrument(number)) is not None:
                self._packed.instruments.append(wire_instrument(self._engine, instrument))

    def _add_texts(self, reports: bytes) -> None:
        account, text, texts = self._account, self._engine.client_ids.text, self._packed.texts
        for number in client_ids_beside_texts(reports):
            texts[number] = text(account, number)

    def _add_positions(self, reports: bytes) -> None:
        before = self._positions.sequence - self._first
        for place, number, lots in self._positions.take_all(reports):
            if (instrument := self._engine.instrument(number)) is not None:
                self._packed.positions[before + place] = format_quantity(instrument, lots)
