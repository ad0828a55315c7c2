"""What clients hear of an account: the reports behind a sequence, a slice at a time."""

from functools import partial
from typing import TYPE_CHECKING, Final

from matchengine.exchange.client_ids import FIRST_TEXT
from matchengine.exchange.codec import REPORT_BYTES
from matchengine.exchange.decimals import format_quantity
from matchengine.exchange.full_reports import MIN_FULL_BYTES, unpack_full_report
from matchengine.exchange.types import Rule
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.feeds.feeds import FeedGap, Lots, earlier_positions, next_reports
from matchengine.venue.journal.loops import loops
from matchengine.venue.journal.records import Step
from matchengine.venue.server.accounts import require_account
from matchengine.venue.server.instrument_status import wire_instrument
from matchengine.venue.server.packed_reports import named_in, set_packed
from matchengine.venue.server.subscribers import UPDATES_PER_SLICE, Feed, FeedKind, Subscribers
from matchengine.venue.typed_records import Assets, add_reports, full_row, full_rows

if TYPE_CHECKING:
    from matchengine.exchange.matching_engine import MatchingEngine

#: An account with more new reports than this has a program that sends thousands of orders together, and does not wait
#: for their reports.
_MAX_TO_TRADE: Final = 512


class AccountReports:
    """The reports of one account for one client, which has heard everything up to ``sequence``.

    It is made behind a linearizable read, and raises ForbiddenError for the account of somebody else.  Fewer than
    ``least_packed`` reports are typed, unless the client takes full ones.
    """

    def __init__(self, subscribers: Subscribers, request: pb.ReportsRequest, least_packed: int = 0) -> None:
        self._subscribers = subscribers
        self._account = request.account
        self._is_packed, self._is_full = request.packed, request.packed and request.full
        self._least_packed = least_packed
        #: For whom a gateway follows the account, or ``""``.
        self._trader = request.trader
        self.require_grant()
        self.feed: Feed = (FeedKind.ACCOUNT, request.account)
        self.sequence = request.after if request.HasField("after") else subscribers.sequence_of(self.feed)
        #: Whether the client has had a response.
        self.has_begun = False
        #: Where the work for the last responses counts.
        self.share = subscribers.traders_share

    @property
    def unread(self) -> int:
        """How many reports the client has not heard; below 0 if it is ahead of this node."""
        return self._subscribers.sequence_of(self.feed) - self.sequence

    @property
    def is_late(self) -> bool:
        """Whether the client has more to hear than a trader waits for."""
        return self.unread > _MAX_TO_TRADE

    @property
    def max_bytes(self) -> int:
        """The size of the records that fill a message."""
        if self._is_full:
            return self._subscribers.read_bytes
        # Python takes steps for each of these.
        return UPDATES_PER_SLICE * MIN_FULL_BYTES * (2 if self._is_packed else 1)

    def require_grant(self) -> None:
        """Raise ForbiddenError if the account was revoked."""
        require_account(self._subscribers.node, self._account, self._trader)

    def take_latest(self) -> Step | None:
        """The next reports, if the client keeps up and they are in memory; otherwise see :meth:`next_responses`.

        Raises ForbiddenError if the account was revoked.
        """
        self.require_grant()
        unread, sequence, view = self.unread, self.sequence, self._subscribers.exchange.journal.view
        if not (self.has_begun and 0 < unread <= _MAX_TO_TRADE):
            return None
        found = next_reports(view, self._account, sequence, sequence + unread, self.max_bytes, in_memory=True)
        if not isinstance(found, Step):
            return None
        self.sequence = found.sequence
        return found

    async def next_responses(self) -> list[pb.ReportsResponse]:
        """The next slice of reports, or a gap; at first and without reports, a response with the positions.

        Raises ForbiddenError if the account was revoked.
        """
        subscribers, unread = self._subscribers, self.unread
        self.share = subscribers.share if self.is_late else subscribers.traders_share
        found, last = None, self.sequence + unread
        held: Lots | None = self._held() if unread == 0 or not self.has_begun else None
        if unread > 0:
            found = await subscribers.read(self.share, next_reports, self._account, self.sequence, last, self.max_bytes)
        if isinstance(found, FeedGap):
            self.sequence, held, last = found.sequence, self._held(), subscribers.sequence_of(self.feed)
        if held and self.sequence < last:
            read = subscribers.exchange.journal.read
            held = await self.share.on_thread(
                partial(read, earlier_positions, self._account, self.sequence, last, held)
            )
            await subscribers.readable()
        # After the waits, in which the journal may have got reports from behind a revocation.
        self.require_grant()
        if unread < 0:
            return []
        responses = []
        with self.share.working():
            if isinstance(found, FeedGap):
                responses.append(response := self._stand(held or {}))
                response.gap, response.complete_since = True, found.complete_since
            elif held is not None:
                responses.append(self._stand(held))
            if isinstance(found, Step):
                responses.append(self.response_with(found))
                self.sequence = found.sequence
        self.has_begun = True
        return responses

    def _held(self) -> Lots:
        """The account's positions of now, in the instruments that book them."""
        engine = self._subscribers.engine
        positions = engine.positions(self._account).items()
        return {number: held.bought - held.sold for number, held in positions if engine.rule(number, Rule.POSITIONS)}

    def _stand(self, held: Lots) -> pb.ReportsResponse:
        """A response with the client's sequence, and the positions there."""
        response = pb.ReportsResponse(sequence=self.sequence)
        for number, lots in held.items():
            instrument = self._subscribers.engine.instruments[number - 1]
            response.positions.add(symbol=instrument.symbol, quantity=format_quantity(instrument, lots))
        return response

    def response_with(self, step: Step) -> pb.ReportsResponse:
        """Reports in the form that the client has asked for."""
        engine, response = self._subscribers.engine, pb.ReportsResponse(sequence=step.sequence)
        if self._is_full:
            set_packed(response.packed, step.records, engine)
            return response
        instruments, assets = named_in(engine, step.records)
        if self._is_packed and step.sequence - step.previous >= self._least_packed:
            response.packed.instruments.extend([wire_instrument(engine, each) for each in instruments])
            _add_parts(response.packed, step.records, engine, assets)
        else:
            add_reports(response.reports, full_rows(step.records, instruments, assets))
        return response


def _add_parts(packed: pb.PackedReports, records: bytes, engine: MatchingEngine, assets: Assets) -> None:
    """Add full reports in the form that has the 88 bytes of each, and their texts and positions beside them."""
    parts: dict[tuple[int, int], list[bytes]] = {}
    for place, record in enumerate(loops.split(records)):
        report = unpack_full_report(record)
        parts.setdefault((report.index, report.exchange_time), []).append(record[:REPORT_BYTES])
        has_text = report.cl_ord_id >= FIRST_TEXT or report.orig_cl_ord_id >= FIRST_TEXT
        if has_text or report.position is not None:
            row = full_row(report, engine.instrument(report.instrument), assets)
            if has_text:
                packed.texts[row.cl_ord_id], packed.texts[row.orig_cl_ord_id] = row.text_id, row.orig_text_id
            if row.position:
                packed.positions[place] = row.position
    for (index, time), reports in parts.items():
        packed.parts.add(index=index, exchange_time=time, records=b"".join(reports))
