"""Responses of the feeds of trades and reports, which are translated only when they are read.

Nodes send packed records, and older ones typed messages.  Both look the same here.  Packed records that do not fit
together raise ValueError.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Sequence
from functools import cached_property

from matchengine.exchange.codec import REPORT_BYTES, unpack_reports
from matchengine.exchange.instruments import Instrument
from matchengine.exchange.layout import TRADE
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.typed_records import AnyReport, ReportNames, TradeRow, fill_in_report, report_rows, trade_rows


class TradeBatch:
    """A ``TradesResponse`` with ``count`` trades; those up to the id ``known`` are left out."""

    def __init__(self, response: pb.TradesResponse, known: int = 0) -> None:
        self.sequence = response.sequence
        self.gap = response.gap
        self.more = response.more
        self._response = response
        packed = response.packed
        if len(packed) % TRADE.size or (response.trades if response.HasField("instrument") else packed):
            raise ValueError(f"packed: {len(packed)} bytes are not the trades of the response's instrument")
        ids = memoryview(packed).cast("Q")[:: TRADE.size // 8] if packed else [t.trade_id for t in response.trades]
        self._first = bisect_right(ids, known)
        self.count = len(ids) - self._first
        #: The id of the last trade that is known with this batch.
        self.last_id = ids[-1] if self.count else known

    @cached_property
    def trades(self) -> list[TradeRow]:
        """The trades, the oldest first."""
        response = self._response
        if response.HasField("instrument"):
            return trade_rows(response.packed[self._first * TRADE.size :], _instrument(response.instrument))
        return [
            TradeRow(trade.trade_id, trade.price, trade.quantity, trade.taker_side, trade.index, trade.exchange_time)
            for trade in response.trades[self._first :]
        ]


class ReportBatch:
    """A ``ReportsResponse``."""

    def __init__(self, response: pb.ReportsResponse) -> None:
        self.sequence = response.sequence
        self.gap = response.gap
        self.positions: Sequence[pb.Position] = response.positions
        self._response = response

    @property
    def count(self) -> int:
        """The number of reports; it does not translate them."""
        response = self._response
        return len(response.reports) + sum(len(part.records) for part in response.packed.parts) // REPORT_BYTES

    @property
    def reports(self) -> Sequence[pb.Report]:
        """The reports, the oldest first."""
        response = self._response
        if response.HasField("packed"):
            try:
                _add_reports(response, response.packed)
            except (ValueError, LookupError) as error:
                raise ValueError(f"packed: the reports do not fit their texts and positions: {error!r}") from error
            response.ClearField("packed")
        return response.reports

    def rows(self) -> Sequence[AnyReport]:
        """What the reports say about orders, for a program that reads very many: packed ones do not become messages."""
        typed = self._response.reports
        if not self._response.HasField("packed"):
            return typed
        packed = self._response.packed
        try:
            return [*typed, *report_rows(packed.parts, map(_instrument, packed.instruments), _texts(packed))]
        except (ValueError, LookupError) as error:
            raise ValueError(f"packed: the reports do not fit their texts and instruments: {error!r}") from error


def _add_reports(response: pb.ReportsResponse, packed: pb.PackedReports) -> None:
    instruments, texts = {each.instrument: _instrument(each) for each in packed.instruments}, _texts(packed)
    names, add = ReportNames(instruments.get, lambda _account, number: texts[number]), response.reports.add
    for part in packed.parts:
        index, time = part.index, part.exchange_time
        for report in unpack_reports(part.records):
            fill_in_report(add(index=index, exchange_time=time), report, names)
    for place, position in packed.positions.items():
        response.reports[place].position = position


def _texts(packed: pb.PackedReports) -> dict[int, str]:
    texts = packed.texts
    return {number: texts[number] for number in texts}


def _instrument(definition: pb.Instrument) -> Instrument:
    """The sizes have all decimals of the instrument."""
    sizes = (definition.tick_size, definition.lot_size)
    decimals = (len(size.partition(".")[2]) for size in sizes)
    return Instrument(
        definition.instrument, definition.symbol, *decimals, *(int(size.replace(".", "")) for size in sizes)
    )
