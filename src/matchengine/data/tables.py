"""Tables of what a running exchange knows, and the conversion of its messages to columns.

Rules of this file.  Prices and quantities are decimals with as many places as the exchange has sent, never floats.  A
field without a value, such as the price of a market order, is null.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from contextlib import closing
from functools import reduce
from typing import TYPE_CHECKING, Final, cast

import pyarrow as pa

from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.typed_records import TradeRow

if TYPE_CHECKING:
    from collections.abc import Generator

    from matchengine.sync import ExchangeReader
    from matchengine.venue.client.feed_batches import TradeBatch

#: Digits of a decimal column.  Any price and quantity fits: 19 digits before the point, and up to 18 after it.
DIGITS: Final = 38
_TIME: Final = pa.timestamp("ns", "UTC")
_ACTIONS: Final = {
    pb.UPDATE_ACTION_ADDED: "added",
    pb.UPDATE_ACTION_DELETED: "deleted",
    pb.UPDATE_ACTION_TRADED: "traded",
    pb.UPDATE_ACTION_REDUCED: "reduced",
}
_SIDES: Final = {pb.SIDE_UNSPECIFIED: None, pb.SIDE_BUY: "buy", pb.SIDE_SELL: "sell"}


def trade_table(trades: Sequence[pb.Trade | TradeRow]) -> pa.Table:
    """One row for each trade; ``taker`` is the side that came last, and null in an auction."""
    return pa.table(
        {
            "time": pa.array([trade.exchange_time for trade in trades], _TIME),
            "trade_id": pa.array([trade.trade_id for trade in trades], pa.uint64()),
            "price": decimals([trade.price for trade in trades]),
            "quantity": decimals([trade.quantity for trade in trades]),
            "taker": _sides(trade.taker_side for trade in trades),
        }
    )


def report_table(reports: Sequence[pb.Report], first: int = 0) -> pa.Table:
    """One row for each report, with the codes of FIX in ``exec_type`` and ``ord_status``.

    ``first`` is the sequence of the first report if the reports do not say theirs.
    """
    texts = ("exec_type", "ord_status", "symbol", "text_id", "reason")
    numbers = ("order_id", "cl_ord_id", "orig_cl_ord_id", "trade_id")
    figures = ("price", "last_px", "last_qty", "leaves_qty", "cum_qty", "position")
    sequences = [report.sequence or first + place for place, report in enumerate(reports)]
    return pa.table(
        {
            "time": pa.array([report.exchange_time for report in reports], _TIME),
            "sequence": pa.array(sequences, pa.uint64()),
            "account": pa.array([report.account for report in reports], pa.uint32()),
            "side": _sides(report.side for report in reports),
            **{name: pa.array([getattr(report, name) or None for report in reports], pa.string()) for name in texts},
            **{name: pa.array([getattr(report, name) or None for report in reports], pa.uint64()) for name in numbers},
            **{name: decimals([getattr(report, name) for report in reports]) for name in figures},
        }
    )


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
    schema = reduce(_wider, (table.schema for table in tables))
    return pa.concat_tables([table.cast(schema) for table in tables])


def widened(table: pa.Table, other: pa.Schema) -> pa.Table:
    """The table with at least as many decimal places as the columns of the same names have in ``other``."""
    return table.cast(_wider(table.schema, other))


def _wider(schema: pa.Schema, other: pa.Schema) -> pa.Schema:
    for place, field in enumerate(schema):
        if pa.types.is_decimal(field.type) and field.name in other.names:
            scale = max(field.type.scale, other.field(field.name).type.scale)
            schema = schema.set(place, field.with_type(pa.decimal128(DIGITS, scale)))
    return schema


def decimals(texts: Sequence[str | None]) -> pa.Array:
    """Exact decimals with as many places as the longest; ArrowInvalid for a text that is not a number."""
    places = max((len(text.partition(".")[2]) for text in texts if text), default=0)
    return pa.array([text or None for text in texts], pa.string()).cast(pa.decimal128(DIGITS, places))


def _sides(sides: Iterable[pb.Side]) -> pa.Array:
    return pa.array([_SIDES[side] for side in sides], pa.string())


def trades(reader: ExchangeReader, symbol: str, *, after: int = 0) -> pa.Table:
    """The trades of an instrument until now, the oldest first.

    They begin after the sequence in ``after``, as far as the nodes remember.  ``matchengine archive`` keeps all.
    """
    now = reader.depth(symbol, 1).sequence
    tables = [trade_table([])]
    with closing(cast("Generator[TradeBatch]", reader.trade_batches(symbol, after=after))) as responses:
        while after < now:
            response = next(responses)
            tables.append(trade_table(response.trades))
            # With more, the sequence is the one before; trades of other commands may have the same.
            after = response.sequence
    return joined(tables)


def executions(reader: ExchangeReader, *, all_reports: bool = False) -> pa.Table:
    """What the reader's account has traded, the oldest first, as far as the nodes remember.

    With ``all_reports`` there is a row for each report about the account's orders.
    """
    tables, first, more = [report_table([])], 1, True
    while more:
        page = reader.executions(first=first, limit=10_000, all_reports=all_reports)
        tables.append(report_table(page.reports))
        first, more = page.next, page.more
    return joined(tables)


def book(reader: ExchangeReader, symbol: str, levels: int = 0) -> pa.Table:
    """The book now, best prices first, the bids before the asks; ``levels`` as in ``ExchangeReader.depth``."""
    depth = reader.depth(symbol, levels)
    return level_table(depth.bids, depth.asks)
