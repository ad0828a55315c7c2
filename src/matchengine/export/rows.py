"""Log entries as rows, and the columns that all targets make of them.

Rules of this file.  Rows come in slices of bounded size, because one log entry may have millions.
"""

from collections.abc import Container, Iterator
from operator import attrgetter
from typing import Final

import msgspec

from matchengine.exchange.decimals import format_price, format_quantity
from matchengine.exchange.layout import BOOK_UPDATE
from matchengine.exchange.types import Side, UpdateAction
from matchengine.v1.journal_pb2 import JournalBatch, Movement
from matchengine.venue.client.columns import (
    FUTURES_COLUMNS,
    MOVEMENT_COLUMNS,
    REPORT_COLUMNS,
    TRADE_COLUMNS,
    CellType,
    Column,
)
from matchengine.venue.client.drop_copy import LogEntries, translate_part
from matchengine.venue.journal.loops import loops
from matchengine.venue.typed_movements import movements_in, wire_movements
from matchengine.venue.typed_records import ReportRow, full_row, instrument_in

#: Packed bytes.  As objects, they take about ten times as much.
_SLICE_BYTES: Final = 2 * 2**20
_TRADES: Final = frozenset(map(int, (UpdateAction.TRADED, UpdateAction.CROSSED, UpdateAction.UNSEEN)))
_CHANGES: Final = {
    int(action): action.name.lower()
    for action in (UpdateAction.ADDED, UpdateAction.DELETED, UpdateAction.TRADED, UpdateAction.REDUCED)
}
_CROSSED: Final = int(UpdateAction.CROSSED)
_BOTH_SIDES: Final = Side.BUY + Side.SELL


class UpdateRow(msgspec.Struct, gc=False):
    """A book update with decimal strings; ``side`` is that of the order that was in the book."""

    exchange_time: int
    index: int
    symbol: str
    action: int
    side: int
    order_id: int
    price: str
    quantity: str
    trade_id: int

    @property
    def taker_side(self) -> int:
        """The side of the order that came last; 0 in an auction."""
        return 0 if self.action == _CROSSED else _BOTH_SIDES - self.side


_PLACE: Final = {"time": REPORT_COLUMNS["time"], "log_index": Column("log_index", CellType.ID, attrgetter("index"))}
ALL_REPORT_COLUMNS: Final = {**_PLACE, **REPORT_COLUMNS}
ALL_MOVEMENT_COLUMNS: Final = {**_PLACE, **MOVEMENT_COLUMNS}
ALL_FUTURES_COLUMNS: Final = {**_PLACE, **FUTURES_COLUMNS}
ALL_TRADE_COLUMNS: Final = {**_PLACE, "symbol": REPORT_COLUMNS["symbol"], **TRADE_COLUMNS}
ALL_BOOK_COLUMNS: Final = {
    **_PLACE,
    "symbol": REPORT_COLUMNS["symbol"],
    "action": Column("action", CellType.WORD, lambda update: _CHANGES[update.action]),
    **{name: REPORT_COLUMNS[name] for name in ("side", "order_id")},
    **{name: TRADE_COLUMNS[name] for name in ("price", "quantity", "trade_id")},
}

_ORDER: Final = (
    "time log_index account symbol side order_id cl_ord_id text_id ord_status price order_qty leaves_qty cum_qty "
    "cum_notional avg_px"
)
_ATTRIBUTES: Final = (
    "ord_type time_in_force expire_time stop_price trail display_quantity min_quantity post_only self_trade peg "
    "peg_offset floating partner take_profit activation_price by_amount"
)
_FILL: Final = "sequence trade_id last_px last_qty liquidity fee position fee_asset"
_MOVEMENT: Final = (
    "time log_index sequence account asset kind amount balance reserved symbol order_id trade_id other_account source "
    "number"
)
_FUTURES: Final = (
    "time log_index sequence account kind symbol order_id trade_id side last_px last_qty asset amount fee margin "
    "wallet cross_wallet hedge_mode leverage isolated position_side position entry_price break_even_price mark_price "
    "unrealized_profit realized_profit isolated_wallet reduce_only close_position by_mark ends_with_position "
    "conditional liquidation linked_order_id"
)
#: By the kind of row.  Each column is named here, so that one more in frames does not change the schema of a target.
EXPORTED_COLUMNS: Final = {
    kind: [columns[name] for name in names.split()]
    for kind, columns, names in (
        ("orders", ALL_REPORT_COLUMNS, f"{_ORDER} reason entry_time {_ATTRIBUTES}"),
        ("executions", ALL_REPORT_COLUMNS, f"{_ORDER} {_FILL}"),
        ("trades", ALL_TRADE_COLUMNS, "time log_index symbol trade_id price quantity taker"),
        ("movements", ALL_MOVEMENT_COLUMNS, _MOVEMENT),
        ("futures", ALL_FUTURES_COLUMNS, _FUTURES),
    )
}


def stored_name(column: Column) -> str:
    """Its name in a target, where a time is a number with a unit."""
    return f"{column.name}_ns" if column.kind is CellType.TIME else column.name


def report_slices(entries: LogEntries) -> Iterator[list[ReportRow]]:
    """The reports of all accounts, with rejections."""
    for batches in _slices(entries, "reports"):
        yield translate_part(entries, b"".join([batch.reports for batch in batches]))


def accepted_slices(entries: LogEntries) -> Iterator[list[ReportRow]]:
    """The reports without rejections, which have no sequence and change nothing."""
    for reports in report_slices(entries):
        if accepted := [report for report in reports if report.sequence]:
            yield accepted


def movement_slices(entries: LogEntries) -> Iterator[list[Movement]]:
    """The changes of all balances."""
    for batches in _slices(entries, "reports"):
        if rows := movements_in(b"".join([batch.reports for batch in batches])):
            yield wire_movements(rows, entries.instruments.get, entries.assets)


def futures_slices(entries: LogEntries) -> Iterator[list[ReportRow]]:
    """The reports about contracts and futures wallets.  No other report is translated."""
    for batches in _slices(entries, "reports"):
        reports = loops.unpacked(b"".join([batch.reports for batch in batches]))
        rows = [
            full_row(report, instrument_in(report, entries.instruments.get), entries.assets)
            for report in reports
            if report.futures is not None
        ]
        if rows:
            yield rows


def trade_slices(entries: LogEntries) -> Iterator[list[UpdateRow]]:
    """The trades of all instruments."""
    return _update_slices(entries, _TRADES)


def book_slices(entries: LogEntries) -> Iterator[list[UpdateRow]]:
    """Each change of an order in a book."""
    return _update_slices(entries, _CHANGES)


def _update_slices(entries: LogEntries, actions: Container[int]) -> Iterator[list[UpdateRow]]:
    for batches in _slices(entries, "updates"):
        rows = [
            UpdateRow(
                batch.exchange_time, batch.index, (instrument := entries.instruments[number]).symbol, action, side,
                order_id, format_price(instrument, ticks), format_quantity(instrument, lots), trade_id,
            )
            for batch in batches
            for action, side, _, number, order_id, ticks, lots, trade_id in BOOK_UPDATE.iter_unpack(batch.updates)
            if action in actions
        ]  # fmt: skip
        if rows:
            yield rows


def _slices(entries: LogEntries, part: str) -> Iterator[list[JournalBatch]]:
    """The batches that have this part, of which nodes send a large one in several."""
    batches: list[JournalBatch] = []
    size = 0
    for batch in entries.batches:
        if records := getattr(batch, part):
            batches.append(batch)
            size += len(records)
        if size >= _SLICE_BYTES:
            yield batches
            batches, size = [], 0
    if batches:
        yield batches
