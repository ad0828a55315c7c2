"""The records and the messages of the exchange as tables.

Rules of this file.  Prices and quantities are decimals with as many places as the exchange has sent, never floats.  A
column whose numbers fit no decimal type together has their texts.  A field without a value, such as the price of a
market order, is null.
"""

from collections.abc import Iterable, Mapping, Sequence
from functools import reduce
from typing import Any, Final

import pyarrow as pa
import pyarrow.compute as pc

from matchengine.sync import ExchangeReader
from matchengine.v1 import exchange_pb2 as pb
from matchengine.v1.journal_pb2 import Candle
from matchengine.venue.client.columns import (
    BUSTED,
    CANDLE_COLUMNS,
    REPORT_COLUMNS,
    TRADE_COLUMNS,
    CellType,
    Column,
    Rows,
)
from matchengine.venue.decoder.cells import Cells, Texts
from matchengine.venue.decoder.loops import loops
from matchengine.venue.decoder.rows import PackedRows

#: Digits of a decimal column.  They are enough for 20 digits before the point, and 18 after it.
DIGITS: Final = 38
#: Of a column whose numbers do not fit these.  Arrow has no wider type.
_WIDE_DIGITS: Final = 76
_TIME: Final = pa.timestamp("ns", "UTC")
_TYPES: Final = {
    CellType.TIME: _TIME,
    CellType.ID: pa.uint64(),
    CellType.ACCOUNT: pa.uint32(),
    CellType.COUNT: pa.int64(),
    CellType.WORD: pa.string(),
    CellType.TEXT: pa.string(),
    CellType.FLAG: pa.bool_(),
}
_ACTIONS: Final = {
    pb.UPDATE_ACTION_ADDED: "added",
    pb.UPDATE_ACTION_DELETED: "deleted",
    pb.UPDATE_ACTION_TRADED: "traded",
    pb.UPDATE_ACTION_REDUCED: "reduced",
}
_SIDES: Final = {pb.SIDE_UNSPECIFIED: None, pb.SIDE_BUY: "buy", pb.SIDE_SELL: "sell"}


def column_table(columns: Mapping[str, Column], rows: Rows) -> pa.Table:
    """These columns of the rows."""
    if isinstance(rows, PackedRows):
        return pa.table({name: _from_cells(column.kind, rows.cells(name)) for name, column in columns.items()})
    return pa.table({name: _from_values(column.kind, column.values(rows)) for name, column in columns.items()})


def _from_values(kind: CellType, values: list[Any]) -> pa.Array:
    return decimals(values) if kind is CellType.DECIMAL else pa.array(values, _TYPES[kind])


def _from_cells(kind: CellType, cells: Cells) -> pa.Array:
    """An array on the decoder's own buffers, except that flags become bits, and decimal strings numbers."""
    count = len(cells.present)
    validity = _bits(cells.present) if 0 in cells.present else None
    if not isinstance(cells, Texts):
        data = _bits(cells.data) if kind is CellType.FLAG else pa.py_buffer(cells.data)
        return pa.Array.from_buffers(_TYPES[kind], count, [validity, data])
    texts = pa.Array.from_buffers(pa.string(), count, [validity, pa.py_buffer(cells.offsets), pa.py_buffer(cells.data)])
    if kind is not CellType.DECIMAL:
        return texts
    whole_digits, places = loops.extent(cells)
    return texts.cast(_decimal(whole_digits + places, places))


def _bits(flags: bytes) -> pa.Buffer:
    return pa.Array.from_buffers(pa.uint8(), len(flags), [None, pa.py_buffer(flags)]).cast(pa.bool_()).buffers()[1]


def trade_table(trades: Rows) -> pa.Table:
    """One row for each trade of a feed; ``taker`` is the side that came last, and null in an auction."""
    return with_unknown_busts(column_table(TRADE_COLUMNS, trades))


def with_unknown_busts(table: pa.Table) -> pa.Table:
    """Rows of a feed with the columns of the journal's.  ``busted`` is null, because a bust may come after the row."""
    return table.append_column(BUSTED.name, pa.nulls(table.num_rows, _TYPES[BUSTED.kind]))


def report_table(reports: Rows) -> pa.Table:
    """One row for each report, with the codes of FIX in ``exec_type`` and ``ord_status``."""
    return column_table(REPORT_COLUMNS, reports)


def candle_table(candles: Sequence[Candle]) -> pa.Table:
    """One row for each candle; ``time`` is its beginning."""
    return column_table(CANDLE_COLUMNS, list(candles))


def level_table(bids: Sequence[pb.Level], asks: Sequence[pb.Level]) -> pa.Table:
    """One row for each price level, in the given order, the bids first."""
    levels = [*bids, *asks]
    return pa.table(
        {
            "side": pa.array(["buy"] * len(bids) + ["sell"] * len(asks), pa.string()),
            "price": decimals([level.price for level in levels]),
            "quantity": decimals([level.quantity for level in levels]),
            "orders": pa.array([level.orders for level in levels], pa.uint32()),
        }
    )


def order_table(response: pb.BookByOrderResponse) -> pa.Table:
    """One row for each change of a book.  Those of a whole book begin with ``cleared``, and add its orders."""
    orders = [(pb.SIDE_BUY, order) for order in response.bids] + [(pb.SIDE_SELL, order) for order in response.asks]
    changes: list[tuple[str, pb.Side, int, str, str, int]] = []
    if response.whole:
        changes.append(("cleared", pb.SIDE_UNSPECIFIED, 0, "", "", 0))
    changes += [("added", side, order.order_id, order.price, order.quantity, 0) for side, order in orders]
    changes += [
        (_ACTIONS[each.action], each.side, each.order_id, each.price, each.quantity, each.trade_id)
        for each in response.updates
    ]
    actions, sides, order_ids, prices, quantities, trade_ids = zip(*changes, strict=True) if changes else [()] * 6
    return pa.table(
        {
            "time": pa.array([response.exchange_time] * len(changes), _TIME),
            "sequence": pa.array([response.sequence] * len(changes), pa.uint64()),
            "action": pa.array(actions, pa.string()),
            "side": _sides(sides),
            "order_id": pa.array([number or None for number in order_ids], pa.uint64()),
            "price": decimals(prices),
            "quantity": decimals(quantities),
            "trade_id": pa.array([number or None for number in trade_ids], pa.uint64()),
        }
    )


def joined(tables: Sequence[pa.Table]) -> pa.Table:
    """All rows.  Decimals get the places of the table with the most, because a tick size may have changed."""
    # Some numbers may need more digits with those places, and then all tables do.
    while any(table.schema != tables[0].schema for table in tables):
        schema = reduce(_wider, (table.schema for table in tables))
        before, tables = tables, [widened(table, schema) for table in tables]
        if all(old.schema == new.schema for old, new in zip(before, tables, strict=True)):
            break
    return pa.concat_tables(tables)


def widened(table: pa.Table, other: pa.Schema) -> pa.Table:
    """The table with at least as many decimal places as the columns of the same names have in ``other``."""
    if table.schema == other:
        return table
    for place, field in enumerate(_wider(table.schema, other)):
        if field.type != table.field(place).type:
            table = table.set_column(place, field.name, _converted(table[place], field.type))
    return table


def _converted(column: pa.ChunkedArray, kind: pa.DataType) -> pa.ChunkedArray | pa.Array:
    """The decimals in this type, or in a wider one if they need that."""
    if pa.types.is_decimal(kind):
        whole = max((each.adjusted() + 1 for each in pc.min_max(column).as_py().values() if each), default=0)
        kind = _decimal(max(kind.precision, whole + kind.scale), kind.scale)
    if pa.types.is_decimal(kind):
        return column.cast(kind)
    # Arrow would write small numbers with an exponent.
    return pa.array([None if each is None else f"{each:f}" for each in column.to_pylist()], kind)


def _wider(schema: pa.Schema, other: pa.Schema) -> pa.Schema:
    for place, field in enumerate(schema):
        if pa.types.is_decimal(field.type) and field.name in other.names:
            wider = other.field(field.name).type
            if pa.types.is_decimal(wider):
                wider = _decimal(max(field.type.precision, wider.precision), max(field.type.scale, wider.scale))
            schema = schema.set(place, field.with_type(wider))
    return schema


def decimals(texts: Sequence[str | None]) -> pa.Array:
    """Exact decimals with as many places as the longest; ArrowInvalid for a text that is not a number."""
    parts = [text.partition(".") for text in set(texts) if text]
    places = max((len(fraction) for _, _, fraction in parts), default=0)
    digits = places + max((len(whole.lstrip("-0")) for whole, _, _ in parts), default=0)
    return pa.array([text or None for text in texts], pa.string()).cast(_decimal(digits, places))


def _decimal(digits: int, places: int) -> pa.DataType:
    if digits > _WIDE_DIGITS:
        return pa.string()
    # polars and DuckDB have no wide decimals, so these are used only where they are needed.
    return pa.decimal128(DIGITS, places) if digits <= DIGITS else pa.decimal256(_WIDE_DIGITS, places)


def _sides(sides: Iterable[pb.Side]) -> pa.Array:
    return pa.array([_SIDES[side] for side in sides], pa.string())


def book(reader: ExchangeReader, symbol: str, levels: int = 0) -> pa.Table:
    """Return the current book: bids, then asks, best price first.  See ``ExchangeReader.depth`` for ``levels``."""
    depth = reader.depth(symbol, levels)
    return level_table(depth.bids, depth.asks)
