"""What a client reads of the feeds of trades and reports."""

from __future__ import annotations

from google.protobuf.message import DecodeError

from matchengine.exchange.client_ids import FIRST_TEXT
from matchengine.exchange.layout import REPORT, TRADE
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.feed_batches import ReportBatch, TradeBatch

ALLOWED = (DecodeError, ValueError)
_ACME = pb.Instrument(instrument=1, symbol="ACME", tick_size="0.05", lot_size="10")
_TRADES = TRADE.pack(1, 100, 5, 7, 1000, 1) + TRADE.pack(2, 101, 1, 7, 1000, 0)
_FILL = REPORT.pack(ord("F"), ord("1"), 1, 0, 0, 1, 7, 3, FIRST_TEXT, 0, 1, 100, 100, 5, 5, 5)
_REPORTS = pb.PackedReports(
    parts=[pb.PackedReports.Part(index=7, exchange_time=1000, records=_FILL * 2)],
    instruments=[_ACME],
    texts={FIRST_TEXT: "first", 0: ""},
    positions={1: "50"},
)
TRADES = (pb.TradesResponse(sequence=9, packed=_TRADES, instrument=_ACME).SerializeToString(),)
REPORTS = (pb.ReportsResponse(sequence=9, packed=_REPORTS).SerializeToString(),)


def run_trades(data: bytes) -> None:
    batch = TradeBatch(pb.TradesResponse.FromString(data), known=1)
    assert len(batch.trades) == batch.count


def run_reports(data: bytes) -> None:
    batch = ReportBatch(pb.ReportsResponse.FromString(data))
    assert batch.count == len(batch.rows()) == len(batch.reports)
