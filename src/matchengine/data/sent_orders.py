"""Sends a table of orders to a running exchange."""

from collections.abc import Mapping
from typing import Final

import pyarrow as pa

from matchengine.data.tables import column_table, joined
from matchengine.readers.recordings.order_file import (
    ATTRIBUTES,
    COLUMNS,
    ORIGINS,
    REPLACE_TERMS,
    command_of,
    contradiction,
)
from matchengine.sync import ExchangeClient
from matchengine.util.column_names import leave_out
from matchengine.venue.client.columns import ANSWER_COLUMNS

#: Commands that are sent at once.
_BATCH: Final = 1000


def send_orders(client: ExchangeClient, orders: pa.Table, symbol: str, *, account: int = 1) -> pa.Table:
    """Send a table of orders to an instrument, and return the exchange's reports as a table.

    Raises ValueError, before anything is sent, if a row is for another symbol or account, or is inconsistent.
    """
    _check_columns(orders, {"symbol": symbol, "account": account})
    _check_rows(orders)
    tables = [column_table(ANSWER_COLUMNS, [])]
    for batch in orders.to_batches(max_chunksize=_BATCH):
        commands = [command_of(row, symbol, account) for row in batch.to_pylist()]
        tables.append(column_table(ANSWER_COLUMNS, client.send(commands)))
    return joined(tables)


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
