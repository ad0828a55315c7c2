"""Packed responses of the feeds of trades and reports, which are translated only when they are read.

Packed records that do not fit together raise ValueError.
"""

from bisect import bisect_right
from collections.abc import Sequence
from functools import cached_property

from matchengine.exchange.full_reports import INDEX_AT, count_full_reports, unpack_full_report
from matchengine.exchange.instruments import Instrument
from matchengine.exchange.layout import TRADE
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.journal_pb2 import Movement
from matchengine.venue.decoder.trades import TradeRows
from matchengine.venue.journal.loops import loops
from matchengine.venue.typed_movements import symbols_of, wire_movements
from matchengine.venue.typed_records import Assets, ReportRow, TradeRow, add_reports, full_rows, trade_rows


def last_trade_index(response: pb.TradesResponse) -> int:
    """The log index of the last trade in a response, or 0 without one."""
    packed = response.packed
    if len(packed) < TRADE.size:
        return 0
    index: int = TRADE.unpack(packed[-TRADE.size :])[3]
    return index


def last_report_index(response: pb.ReportsResponse) -> int:
    """The log index of the last report in a response, or 0 without one."""
    packed = response.packed.full
    return report_index(loops.split(packed)[-1]) if packed else 0


def report_index(record: bytes) -> int:
    """The log index of a packed full report."""
    return int.from_bytes(record[INDEX_AT : INDEX_AT + 8], "little")


class TradeBatch:
    """A ``TradesResponse`` with ``count`` trades; those up to the id ``known`` are left out."""

    def __init__(self, response: pb.TradesResponse, known: int = 0) -> None:
        self.sequence = response.sequence
        self.gap = response.gap
        #: With ``gap``: the time from which on nothing is missing.
        self.complete_since = response.complete_since
        self.more = response.more
        self._response = response
        packed = response.packed
        if len(packed) % TRADE.size or (packed and not response.HasField("instrument")):
            raise ValueError(f"packed: {len(packed)} bytes are not the trades of the response's instrument")
        ids = memoryview(packed).cast("Q")[:: TRADE.size // 8]
        self.count = len(ids) - bisect_right(ids, known)
        #: The id of the last trade that is known with this batch.
        self.last_id = ids[-1] if self.count else known

    @property
    def last_time(self) -> int:
        """The exchange time of the last trade, or 0 without one; it does not translate them."""
        time: int = TRADE.unpack(self._response.packed[-TRADE.size :])[4] if self.count else 0
        return time

    @cached_property
    def trades(self) -> list[TradeRow]:
        """The trades, the oldest first."""
        return [trade for part in _new_trades(self) for trade in trade_rows(*part)]


def _new_trades(batch: TradeBatch) -> list[tuple[bytes, Instrument]]:
    """The batch's records with their instrument, if it has any."""
    response = batch._response  # noqa: SLF001 - this file's class
    return [(response.packed[-batch.count * TRADE.size :], instrument_of(response.instrument))] if batch.count else []


def packed_trades(batch: TradeBatch) -> TradeRows:
    """The trades of a batch, for the decoder."""
    return TradeRows(_new_trades(batch))


class ReportBatch:
    """A ``ReportsResponse``."""

    def __init__(self, response: pb.ReportsResponse) -> None:
        self.sequence = response.sequence
        self.gap = response.gap
        #: With ``gap``: the time from which on nothing is missing.
        self.complete_since = response.complete_since
        self.positions: Sequence[pb.Position] = response.positions
        self._response = response

    @property
    def count(self) -> int:
        """The number of reports; it does not translate them."""
        return count_full_reports(self._response.packed.full)

    @property
    def last_time(self) -> int:
        """The exchange time of the last report, or 0 without one; it does not translate them."""
        packed = self._response.packed.full
        return unpack_full_report(loops.split(packed)[-1]).exchange_time if packed else 0

    @cached_property
    def reports(self) -> Sequence[pb.Report]:
        """The reports, the oldest first."""
        reports = pb.ReportsResponse().reports
        add_reports(reports, self.rows())
        return reports

    def rows(self) -> Sequence[ReportRow]:
        """What the reports say about orders, for a program that reads very many: they do not become messages."""
        return _rows_in(self._response.packed)

    def movements(self) -> list[Movement]:
        """The changes of the account's balances."""
        packed = self._response.packed
        instruments, assets = names_in(packed)
        return wire_movements(loops.movements(packed.full), symbols_of(instruments), assets)


def packed_reports(batch: ReportBatch) -> pb.PackedReports:
    """The reports of a batch, for the decoder."""
    return batch._response.packed  # noqa: SLF001 - this file's class


class ReportRun:
    """The reports of several accounts in one response, which are translated together."""

    def __init__(self, packed: pb.PackedReports) -> None:
        self.packed = packed

    @cached_property
    def rows(self) -> list[ReportRow]:
        """All of them."""
        return _rows_in(self.packed)

    @cached_property
    def records(self) -> Sequence[bytes]:
        """All of them, still packed."""
        return loops.split(self.packed.full)


class RunBatch(ReportBatch):
    """The ``part`` of a run with the reports of one account, up to ``sequence``."""

    gap, complete_since, positions = False, 0, ()

    def __init__(self, run: ReportRun, part: slice, sequence: int) -> None:
        self.sequence = sequence
        self._run, self._part = run, part

    @property
    def count(self) -> int:
        """See :class:`ReportBatch`."""
        return len(self._run.records[self._part])

    @property
    def last_time(self) -> int:
        """See :class:`ReportBatch`."""
        return unpack_full_report(self._run.records[self._part][-1]).exchange_time

    def rows(self) -> Sequence[ReportRow]:
        """See :class:`ReportBatch`."""
        return self._run.rows[self._part]

    @cached_property
    def _response(self) -> pb.ReportsResponse:  # type: ignore[override]
        run = self._run.packed
        records = b"".join(self._run.records[self._part])
        return pb.ReportsResponse(packed=pb.PackedReports(full=records, instruments=run.instruments, assets=run.assets))


def _rows_in(packed: pb.PackedReports) -> list[ReportRow]:
    try:
        instruments, assets = names_in(packed)
        return full_rows(packed.full, instruments.values(), assets)
    except (ValueError, LookupError) as error:
        raise ValueError(f"packed: the reports do not fit their instruments and assets: {error!r}") from error


def names_in(packed: pb.PackedReports) -> tuple[dict[int, Instrument], Assets]:
    """The instruments and the assets that full reports name, by their numbers."""
    instruments = {each.instrument: instrument_of(each) for each in packed.instruments}
    return instruments, {each.asset: each for each in packed.assets}


def instrument_of(definition: pb.Instrument) -> Instrument:
    """The instrument in whose ticks and lots packed records are."""
    # The sizes have all decimals of the instrument.
    whole_tick, _, tick_decimals = definition.tick_size.partition(".")
    whole_lot, _, lot_decimals = definition.lot_size.partition(".")
    tick = int(whole_tick + tick_decimals)
    lot = int(whole_lot + lot_decimals)
    return Instrument(definition.instrument, definition.symbol, len(tick_decimals), len(lot_decimals), tick, lot)
