"""Log entries as rows, and the columns that all targets make of them.

Rules of this file.  Rows come in slices of bounded size, because one log entry may have millions.
"""

from collections.abc import Iterator
from typing import Final

from matchengine.exchange.types import UpdateAction
from matchengine.v1.journal_pb2 import JournalBatch
from matchengine.venue.client.columns import (
    FUTURES_COLUMNS,
    MOVEMENT_COLUMNS,
    REPORT_COLUMNS,
    TRADE_COLUMNS,
    CellType,
    Column,
)
from matchengine.venue.client.drop_copy import LogEntries
from matchengine.venue.decoder.futures import FuturesRows, futures_in
from matchengine.venue.decoder.movements import MovementRows
from matchengine.venue.decoder.reports import ReportRows
from matchengine.venue.decoder.trades import UpdateRows
from matchengine.venue.journal.loops import loops
from matchengine.venue.typed_movements import symbols_of

#: Packed bytes.  As the values of an exporter, they take about ten times as much.
_SLICE_BYTES: Final = 2 * 2**20
_TRADES: Final = (UpdateAction.TRADED, UpdateAction.CROSSED, UpdateAction.UNSEEN)
_CHANGES: Final = (UpdateAction.ADDED, UpdateAction.DELETED, UpdateAction.TRADED, UpdateAction.REDUCED)

_PLACE: Final = {"time": REPORT_COLUMNS["time"], "log_index": Column("log_index", CellType.ID)}
ALL_REPORT_COLUMNS: Final = {**_PLACE, **REPORT_COLUMNS}
ALL_MOVEMENT_COLUMNS: Final = {**_PLACE, **MOVEMENT_COLUMNS}
ALL_FUTURES_COLUMNS: Final = {**_PLACE, **FUTURES_COLUMNS}
ALL_TRADE_COLUMNS: Final = {**_PLACE, "symbol": REPORT_COLUMNS["symbol"], **TRADE_COLUMNS}
ALL_BOOK_COLUMNS: Final = {
    **_PLACE,
    "symbol": REPORT_COLUMNS["symbol"],
    "action": Column("action", CellType.WORD),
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


def report_slices(entries: LogEntries) -> Iterator[ReportRows]:
    """The reports of all accounts, with rejections."""
    for records in _packed_reports(entries):
        yield ReportRows(records, entries.instruments, entries.assets)


def accepted_slices(entries: LogEntries) -> Iterator[ReportRows]:
    """The reports without rejections."""
    for reports in report_slices(entries):
        if accepted := reports.accepted():
            yield accepted


def movement_slices(entries: LogEntries) -> Iterator[MovementRows]:
    """The changes of all balances."""
    for records in _packed_reports(entries):
        if movements := loops.movements(records):
            yield MovementRows(movements, symbols_of(entries.instruments), entries.assets)


def futures_slices(entries: LogEntries) -> Iterator[FuturesRows]:
    """The reports about contracts and futures wallets."""
    for records in _packed_reports(entries):
        if rows := futures_in(records, entries.instruments, entries.assets):
            yield rows


def trade_slices(entries: LogEntries) -> Iterator[UpdateRows]:
    """The trades of all instruments."""
    return _update_slices(entries, _TRADES)


def book_slices(entries: LogEntries) -> Iterator[UpdateRows]:
    """Each change of an order in a book."""
    return _update_slices(entries, _CHANGES)


def _update_slices(entries: LogEntries, actions: tuple[UpdateAction, ...]) -> Iterator[UpdateRows]:
    for batches in _slices(entries, "updates"):
        updates = UpdateRows(batches, entries.instruments)
        if rows := updates.where(updates.among("action", actions)):
            yield rows


def _packed_reports(entries: LogEntries) -> Iterator[bytes]:
    for batches in _slices(entries, "reports"):
        yield b"".join([batch.reports for batch in batches])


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
