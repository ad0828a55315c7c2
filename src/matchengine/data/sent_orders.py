"""Sends a table of orders to a running exchange."""

from collections.abc import Callable, Container, Iterator, Mapping, Sequence
from typing import Any, Final
from weakref import WeakKeyDictionary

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
#: The ids of the orders that each client's recordings have left open.  The exchange cannot tell them from a user's.
_RECORDED: Final[WeakKeyDictionary[ExchangeClient, set[int]]] = WeakKeyDictionary()


def send_orders(client: ExchangeClient, orders: pa.Table, symbol: str, *, account: int = 1) -> pa.Table:
    """Send a table of orders to an instrument, and return the exchange's reports as a table.

    A recording of market data needs ``account`` for itself.  Its orders lose their recorded fills even if other orders
    get them, and a ``clear`` cancels the recorded orders that this client has sent before.

    Raises ValueError, before anything is sent, if a row is for another symbol or account, or is inconsistent, and if a
    ``clear`` would meet orders that may be your own.
    """
    _check_columns(orders, {"symbol": symbol, "account": account})
    _check_rows(orders)
    if set(RECORDING_COLUMNS) <= set(orders.column_names):
        with reader_of(client, account) as reader:
            return _send_recording(client, reader, orders, symbol, account)
    return _reports_of(orders, lambda rows: client.send([command_of(row, symbol, account) for row in rows]))


def _reports_of(orders: pa.Table, send: Callable[[list[dict[str, Any]]], Sequence[pb.Report]]) -> pa.Table:
    batches = orders.to_batches(max_chunksize=_BATCH)
    tables = [column_table(ANSWER_COLUMNS, send(batch.to_pylist())) for batch in batches]
    return joined([column_table(ANSWER_COLUMNS, []), *tables])


def _send_recording(
    client: ExchangeClient, reader: ExchangeReader, orders: pa.Table, symbol: str, account: int
) -> pa.Table:
    """Continue from the orders that earlier tables have left at the exchange, whichever program has sent those."""
    earlier = _possibly_recorded(reader, symbol)
    recorded = _RECORDED.setdefault(client, set())
    unknown = {each.order_id for each in earlier} - recorded
    if unknown and "clear" in orders["action"].unique().to_pylist():
        raise ValueError(
            f"account: the recording's clear would cancel open orders of account {account} in {symbol} that may be "
            f"your own ({len(unknown)} in all); give the recording another account, or cancel them first"
        )
    instrument = instrument_of(reader.instrument_status(symbol).instrument)
    recording = RecordedCommands(instrument, account, _by_priority(reader, instrument, earlier))

    def send(rows: list[dict[str, Any]]) -> list[pb.Report]:
        commands, added = recording.for_rows(rows)
        return [each for each in client.send(commands) if not _is_needless(each, added)]

    reports = _reports_of(orders, send)
    recorded.update({each.order_id for each in _possibly_recorded(reader, symbol)} - unknown)
    return reports


def _is_needless(report: pb.Report, added: Container[int]) -> bool:
    return report.exec_type == ReportType.CANCEL_REJECTED and report.command in added


def _possibly_recorded(reader: ExchangeReader, symbol: str) -> list[pb.OrderResponse]:
    """The account's limit orders with numbers as ids."""
    return [each for each in reader.open_orders(symbol) if _may_be_recorded(each)]


def _by_priority(
    reader: ExchangeReader, instrument: Instrument, orders: Sequence[pb.OrderResponse]
) -> Iterator[RestingOrder]:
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
