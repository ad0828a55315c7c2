"""The reports of a response.  Sessions keep only the first 88 bytes of each, and the journal has the full ones."""

import asyncio
from collections.abc import Iterator, Sequence
from itertools import islice
from typing import TYPE_CHECKING

from matchengine.exchange.client_ids import FIRST_TEXT
from matchengine.exchange.codec import REPORT_BYTES, ReportRecord, exec_types, report_accounts, shortfall, unpack_report
from matchengine.exchange.full_reports import FullReport, unpack_full_report
from matchengine.exchange.types import ExecType, Reason, Side
from matchengine.replication.admission.caller import CALLER
from matchengine.util.answers import Answer, pieces
from matchengine.venue.journal import cursors
from matchengine.venue.journal.loops import loops
from matchengine.venue.server.packed_reports import set_packed
from matchengine.venue.server.translation import REPORTS_AT_ONCE
from matchengine.venue.typed_records import add_balances, add_fee, instrument_in, shortfall_text, translate

if TYPE_CHECKING:
    from matchengine.exchange.matching_engine import MatchingEngine
    from matchengine.exchange.queries import Asset
    from matchengine.v1 import exchange_pb2 as pb
    from matchengine.venue.journal.journal import Journal
    from matchengine.venue.journal.records import ExecutedBatch


class AnswerReports:
    """Translates the answer to the batch at a ``place`` of the log entry ``index``, from its first report to its last.

    With ``is_full`` they are full reports, as far as the journal has them and the caller may read their accounts.  Of
    the others, only the fills get something from the journal: their fee and liquidity.
    """

    def __init__(
        self, engine: MatchingEngine, journal: Journal | None, index: int, place: int, *, is_full: bool
    ) -> None:
        self._engine = engine
        #: None when the batch has been looked up.
        self._journal = journal
        self._index = index
        self._place = place
        self._is_full = is_full
        #: The full reports that have not been passed: the rest of one chunk from ``_at`` on, and the later chunks.
        self._chunk: bytes | None = b""
        self._at = 0
        self._chunks: Iterator[bytes] = iter(())

    async def add(self, response: pb.SubmitResponse, records: Answer) -> None:
        """Add the next packed reports to a response."""
        for data in pieces(records, REPORTS_AT_ONCE * REPORT_BYTES):
            if response.reports:
                await asyncio.sleep(0)  # a sweep through a large book must not cost the leader its heartbeats
            if self._is_full or ExecType.TRADE in exec_types(data):
                await self._look_up()
            self.add_now(response, data)

    async def add_packed(self, response: pb.SubmitResponse, records: bytes) -> None:
        """The same, but as the full reports that the kernel wrote if the caller may get them all."""
        if records and self._is_full and self._engine.grants.allow_all(CALLER.get(), report_accounts(records)):
            await self._look_up()
            if full := self._full_forms(records):
                set_packed(response.full_reports, full, self._engine)
                return
        await self.add(response, records)

    def add_now(self, response: pb.SubmitResponse, records: bytes) -> None:
        """The same without a pause, and without looking the batch up."""
        engine, caller, trade = self._engine, CALLER.get(), ExecType.TRADE
        for at in range(0, len(records), REPORT_BYTES):
            # Each is made in its place: protobuf would copy a finished one by writing and parsing it.
            typed = response.reports.add()
            full = self._find(records[at : at + REPORT_BYTES]) if self._is_full or records[at] == trade else None
            # A repeated request gets its stored answer, which may be about an account that is not granted now.
            is_shown = full is not None and self._is_full and engine.grants.allow(caller, full.account)
            report = full if is_shown and full else unpack_report(records, at)
            instrument = instrument_in(report, engine.instrument)
            translate(typed, report, instrument, self._asset)
            if isinstance(report, FullReport):
                add_balances(typed, report, self._asset)
            if not is_shown and (report.cl_ord_id >= FIRST_TEXT or report.orig_cl_ord_id >= FIRST_TEXT):
                typed.text_id = engine.text_id(report.account, report.cl_ord_id)
                typed.orig_text_id = engine.text_id(report.account, report.orig_cl_ord_id)
            if not is_shown and full is not None and instrument is not None:
                add_fee(typed, full, instrument, self._asset)
            if report.reason and (lacking := shortfall(report)) and (asset := self._paid_with(report)):
                typed.text = shortfall_text(asset, *lacking)

    def add_sequences(self, response: pb.SubmitResponse) -> None:
        """Give each report of a brief answer the sequence at which the feed of its account ends now."""
        engine, caller = self._engine, CALLER.get()
        for report in response.reports:
            # A gateway may read all accounts, but the trader for whom it acts may get no further reports.
            if report.reason != Reason.ACCOUNT_NOT_GRANTED.name and engine.grants.allow(caller, report.account):
                report.sequence = engine.account_sequence(report.account)

    async def _look_up(self) -> None:
        """Find the batch in the journal, once."""
        if self._journal is None:
            return
        batches = await self._batches(self._journal)
        self._journal = None
        # The journal lacks the commands of the entry that were not executed, so it may be an earlier batch.
        own = [batch for batch in reversed(batches) if batch.index == self._index]
        # A generator that refers to self would form a cycle, which keeps the reports until the next full collection.
        self._chunks = (chunk for batch in own for chunk in batch.reports)

    async def _batches(self, journal: Journal) -> Sequence[ExecutedBatch]:
        """Those from the beginning of the entry up to the place of this batch."""
        index = self._index
        for table in reversed(journal.view.tables):
            if table.summary.after < index:
                return [*islice(table.batches(index - 1), self._place + 1)]
        # The request is a late repetition.
        found = await asyncio.to_thread(journal.read, cursors.batches_after, index - 1, index, 0)
        return found.batches[: self._place + 1] if found else ()

    def _find(self, record: bytes) -> FullReport | None:
        full = self._full_forms(record)
        return unpack_full_report(full) if full else None

    def _full_forms(self, records: bytes) -> bytes:
        """Those of the next reports; empty unless the journal has them all."""
        found = []
        while self._chunk is not None:
            full, count, self._at = loops.completed(self._chunk, self._at, records)
            found.append(full)
            records = records[count * REPORT_BYTES :]
            if not records:
                return b"".join(found)
            self._chunk = next(self._chunks, None)
            self._at = 0
        return b""

    def _asset(self, number: int) -> Asset:
        return self._engine.assets[number - 1]

    def _paid_with(self, order: ReportRecord) -> Asset | None:
        if order.reason != Reason.INSUFFICIENT_FUNDS:
            return self._engine.futures.any_contract().asset
        assets = self._engine.instrument_assets(order.instrument)
        return None if assets is None else self._asset(assets.quote if order.side == Side.BUY else assets.base)
