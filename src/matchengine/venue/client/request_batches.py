"""The table of a gateway's batch, which gives each request its own key and deadline, and the outcome of each."""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence

from matchengine.errors import MatchEngineError
from matchengine.exchange.codec import shortfall, unpack_report
from matchengine.exchange.types import Reason
from matchengine.replication.sessions.request_table import NO_OWNER, all_executed
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.machine_pb2 import SESSION_STATUS_LATE, SESSION_STATUS_OK
from matchengine.venue.client.feed_batches import instrument_of
from matchengine.venue.client.gathering import Caller, GatheredBatch, too_late
from matchengine.venue.client.order_wire import GatewayBatch, RequestBatch
from matchengine.venue.journal.loops import loops
from matchengine.venue.typed_records import ReportRow, full_rows, shortfall_text


class KeyUsedError(MatchEngineError):
    """A request was not executed, because the cluster knows its key or may have forgotten it."""


def with_table(batch: GatewayBatch, callers: Sequence[Caller]) -> RequestBatch:
    """A batch with the commands of these callers, who all have a key or all have none."""
    table = pb.RequestTable(sizes=[len(caller.commands) for caller in callers])
    if keys := [caller.key for caller in callers if caller.key is not None]:
        table.keys[:] = [key.name for key in keys]
        table.made_times[:] = [key.made_time for key in keys]
        table.owners[:] = [caller.commands[0].account if caller.commands else NO_OWNER for caller in callers]
    return RequestBatch(batch, table, [caller.window_end_ns for caller in callers])


class RequestOutcomes:
    """Gives each caller of a batch with a table its outcome."""

    def __init__(self, batch: GatheredBatch) -> None:
        self._batch = batch
        self._has_begun = False

    def take(self, response: pb.SubmitResponse) -> None:
        """Take the next slice of the answer."""
        batch = self._batch
        if not (self._has_begun or response.outdated):
            self._has_begun = True
            self._refuse(response.statuses)
        if not response.HasField("full_reports"):
            batch.take(response, is_full=True)
            return
        # Callers without a key have come through the methods of ExchangeClient, which return whole messages.  No
        # response of the web gateway has balances.
        has_keys = batch.callers[0].key is not None
        rows = _rows_in(response.full_reports, with_balances=not has_keys)
        batch.deliver(rows if has_keys else [row.message() for row in rows], has_more=response.more)

    def _refuse(self, statuses: bytes) -> None:
        """Take the callers out of the batch whose requests were not executed."""
        if statuses == all_executed(len(statuses)):
            return
        executed: deque[Caller] = deque()
        for caller, status in zip(self._batch.callers, statuses, strict=True):
            if status == SESSION_STATUS_OK:
                executed.append(caller)
            else:
                caller.fail(too_late() if status == SESSION_STATUS_LATE else KeyUsedError())
        self._batch.callers = executed


def _rows_in(packed: pb.PackedReports, *, with_balances: bool) -> list[ReportRow]:
    """The reports of an answer.  Unlike those of a feed, they may be rejections for funds, which get their text."""
    assets = {each.asset: each for each in packed.assets}
    rows = full_rows(packed.full, map(instrument_of, packed.instruments), assets, with_balances=with_balances)
    reason = Reason.INSUFFICIENT_FUNDS.name
    if any(row.reason == reason for row in rows):
        for row, record in zip(rows, loops.split(packed.full), strict=True):
            if row.reason == reason:
                row.text = _shortfall_text(record, packed)
    return rows


def _shortfall_text(record: bytes, packed: pb.PackedReports) -> str:
    report = unpack_report(record)
    if (lacking := shortfall(report)) is None:
        return ""
    named = next(each.assets for each in packed.instruments if each.instrument == report.instrument)
    symbol = named.quote if report.side == pb.SIDE_BUY else named.base
    return shortfall_text(next(each for each in packed.assets if each.symbol == symbol), *lacking)
