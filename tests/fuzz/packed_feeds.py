"""What a client reads of the feeds of trades and reports."""

import msgspec
from google.protobuf.message import DecodeError

from matchengine.exchange.full_reports import MIN_FULL_BYTES, SIZE_AT, unpack_full_report
from matchengine.exchange.layout import TRADE
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.feed_batches import ReportBatch, TradeBatch

ALLOWED = (DecodeError, ValueError)
_ACME = pb.Instrument(instrument=1, symbol="ACME", tick_size="0.05", lot_size="10")
_TRADES = TRADE.pack(1, 100, 5, 7, 1000, 1) + TRADE.pack(2, 101, 1, 7, 1000, 0)
_EMPTY = unpack_full_report(bytes(SIZE_AT) + bytes([MIN_FULL_BYTES]) + bytes(MIN_FULL_BYTES - SIZE_AT - 1))
_FILL = msgspec.structs.replace(
    _EMPTY, exec_type=ord("F"), ord_status=ord("1"), instrument=1, order_id=3, trade_id=1, last_px=100, last_qty=5
)
_REPORTS = pb.PackedReports(full=_FILL.pack() * 2, instruments=[_ACME])
TRADES = (pb.TradesResponse(sequence=9, packed=_TRADES, instrument=_ACME).SerializeToString(),)
REPORTS = (pb.ReportsResponse(sequence=9, packed=_REPORTS).SerializeToString(),)


def run_trades(data: bytes) -> None:
    batch = TradeBatch(pb.TradesResponse.FromString(data), known=1)
    assert len(batch.trades) == batch.count


def run_reports(data: bytes) -> None:
    batch = ReportBatch(pb.ReportsResponse.FromString(data))
    assert batch.count == len(batch.rows()) == len(batch.reports)
