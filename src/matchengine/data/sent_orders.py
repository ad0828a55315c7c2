"""Sends a table of orders to a running exchange."""

from collections.abc import Container, Iterator, Mapping
from typing import Final

import pyarrow as pa

from matchengine.book.recorded_book import RECORDING_COLUMNS, RestingOrder
from matchengine.data.tables import column_table, joined
from matchengine.exchange.decimals import parse_price, parse_quantity
from matchengine.exchange.full_reports import ReportType
from matchengine.exchange.instruments import Instrument
from matchengine.readers.recordings.order_file import (
    ATTRIBUTES,
    COLUMNS,
    ORIGINS,
    REPLACE_TERMS,
    command_of,
    contradiction,
)
from matchengine.readers.recordings.recorded_commands import RecordedCommands
from matchengine.sync import ExchangeClient, ExchangeReader, reader_of
from matchengine.util.column_names import leave_out
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.columns import ANSWER_COLUMNS
from matchengine.venue.client.feed_batches import instrument_of

#: Commands that are sent at once.
_BATCH: Final = 1000


def send_orders(client: ExchangeClient, orders: pa.Table, symbol: str, *, account: int = 1) -> pa.Table:
    """Send a table of orders to an instrument, and return the exchange's reports as a table.

    A recording of market data needs ``account`` for itself.  Its orders lose their recorded fills even if other orders
    get them, and a ``clear`` cancels the account's orders with numbers as ids in this instrument.

    Raises ValueError, before anything is sent, if a row is for another symbol or account, or is inconsistent.
    """
    _check_columns(orders, {"symbol": symbol, "account": account})
    _check_rows(orders)
    is_recording = set(RECORDING_COLUMNS) <= set(orders.column_names)
    recording = _continued_recording(client, symbol, account) if is_recording else None
    tables = [column_table(ANSWER_COLUMNS, [])]
    for batch in orders.to_batches(max_chunksize=_BATCH):
        rows = batch.to_pylist()
        if recording:
            commands, added = recording.for_rows(rows)
            reports = [each for each in client.send(commands) if not _is_needless(each, added)]
        else:
            reports = client.send([command_of(row, symbol, account) for row in rows])
        tables.append(column_table(ANSWER_COLUMNS, reports))
    return joined(tables)


def _is_needless(report: pb.Report, added: Container[int]) -> bool:
    return report.exec_type == ReportType.CANCEL_REJECTED and report.command in added


def _continued_recording(client: ExchangeClient, symbol: str, account: int) -> RecordedCommands:
    """Begin with the orders that earlier tables have left at the exchange, whichever program has sent those."""
    with reader_of(client, account) as reader:
        instrument = instrument_of(reader.instrument_status(symbol).instrument)
        return RecordedCommands(instrument, account, _earlier_orders(reader, instrument))


def _earlier_orders(reader: ExchangeReader, instrument: Instrument) -> Iterator[RestingOrder]:
    """The account's limit orders with numbers as ids, by priority."""
    orders = [each for each in reader.open_orders() if each.symbol == instrument.symbol and _may_be_recorded(each)]
    if not orders:
        return
    book = next(reader.follow_by_order(instrument.symbol))
    places = {order.order_id: place for place, order in enumerate(book.bids + book.asks)}
    for order in sorted(orders, key=lambda each: places.get(each.order_id, len(places))):
        ticks, _ = parse_price(instrument, order.price)
        lots, _ = parse_quantity(instrument, order.leaves_qty)
        yield RestingOrder(order.cl_ord_id, order.side, ticks, lots)


def _may_be_recorded(order: pb.OrderResponse) -> bool:
    return bool(order.price) and not (order.text_id or order.stop_price or order.peg)


def _check_columns(orders: pa.Table, destination: Mapping[str, object]) -> None:
    for name, column in zip(orders.column_names, orders.columns, strict=True):
        if name in destination:
            for value in column.drop_null().unique().to_pylist():
                if value != destination[name]:
                    raise ValueError(
                        f"orders: a row has the {name} {value!r}, but they are sent with {destination[name]!r}; "
                        "filter the table, or drop the column"
                    )
        elif name not in (*COLUMNS, *ATTRIBUTES, *REPLACE_TERMS, *ORIGINS) and column.null_count < len(column):
            leave_out(name, column.drop_null()[0], "orders")


def _check_rows(orders: pa.Table) -> None:
    names = ("action", "side", "price", "quantity", "time_in_force", *ATTRIBUTES, *REPLACE_TERMS)
    # Most rows have the same values as another.
    for row in orders.group_by([name for name in names if name in orders.column_names]).aggregate([]).to_pylist():
        if problem := contradiction(row):
            raise ValueError(f"orders: {', '.join(f'{name} {value}' for name, value in row.items())}: {problem}")
