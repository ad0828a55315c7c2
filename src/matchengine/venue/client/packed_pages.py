"""The reports in pages, whether or not the node has packed them.

Programs poll their open orders and their latest fills, and get mostly the same records each time.  So the translations
of the latest records are kept, which saves a gateway a fifth of its time for 150 open orders.  Callers share these
rows, and must not change them.
"""

from collections.abc import Iterator
from functools import lru_cache
from heapq import merge
from itertools import chain, repeat
from operator import attrgetter
from typing import Final

from msgspec.structs import replace

from matchengine.exchange.full_reports import ReportType, unpack_full_report
from matchengine.exchange.instruments import Instrument
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.journal_pb2 import ReportPage
from matchengine.venue.client.complete_reports import state_of
from matchengine.venue.client.feed_batches import names_in
from matchengine.venue.journal.loops import loops
from matchengine.venue.typed_records import Assets, ReportRow, full_row, row_of

#: A row with its record takes up to 3 KB.
_KEPT_ROWS: Final = 16_384


def page_rows(page: ReportPage) -> list[ReportRow]:
    """The reports of a page of the journal."""
    return [*each_page_row(page)]


def each_page_row(page: ReportPage) -> Iterator[ReportRow]:
    """The same, translated on demand."""
    rows = _rows(page.packed)
    if busted := set(page.busted_trade_ids):
        fill = ReportType.TRADE  # the report of the bust has the same trade id
        rows = (replace(row, busted=True) if row.trade_id in busted and row.exec_type == fill else row for row in rows)
    return chain(map(row_of, page.reports), rows)


def open_rows(page: pb.OpenOrdersResponse) -> list[ReportRow]:
    """The state of each order in a page of open orders, the oldest first."""
    return [*each_open_row(page)]


def each_open_row(page: pb.OpenOrdersResponse) -> Iterator[ReportRow]:
    """The same, translated on demand."""
    rows = _rows(page.packed)
    return iter(merge(map(state_of, page.orders), rows, key=attrgetter("order_id"))) if page.orders else rows


def orders_in(page: pb.OpenOrdersResponse, symbol: str) -> pb.OpenOrdersResponse:
    """The part of a page of open orders that is in one instrument.  The page itself does not change."""
    numbers = {each.instrument for each in page.packed.instruments if each.symbol == symbol}
    if len(numbers) == len(page.packed.instruments) and all(order.symbol == symbol for order in page.orders):
        return page
    part = pb.OpenOrdersResponse()
    part.CopyFrom(page)
    part.ClearField("orders")
    part.orders.extend(order for order in page.orders if order.symbol == symbol)
    if records := loops.split(page.packed.full):
        part.packed.full = b"".join([each for each in records if unpack_full_report(each).instrument in numbers])
    return part


def _rows(packed: pb.PackedReports) -> Iterator[ReportRow]:
    # The same record means something else with other instruments, as in another cluster.
    without_records = pb.PackedReports()
    without_records.CopyFrom(packed)  # three times as fast as to copy the instruments and the assets
    without_records.ClearField("full")
    return map(_row, loops.split(packed.full), repeat(_shared(without_records.SerializeToString())))


@lru_cache(maxsize=16)
def _shared(names: bytes) -> bytes:
    """The first object with these bytes.  Each row would compare a copy with it, and keep that copy in memory."""
    return names


@lru_cache(maxsize=_KEPT_ROWS)
def _row(record: bytes, names: bytes) -> ReportRow:
    report, (instruments, assets) = unpack_full_report(record), _parse_names(names)
    return full_row(report, instruments.get(report.instrument), assets)


@lru_cache(maxsize=16)
def _parse_names(names: bytes) -> tuple[dict[int, Instrument], Assets]:
    return names_in(pb.PackedReports.FromString(names))
