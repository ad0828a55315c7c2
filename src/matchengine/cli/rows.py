"""Rows of the journal as a table or as CSV, a page at a time."""

import csv
from collections.abc import Callable, Mapping, Sequence
from datetime import UTC, datetime
from typing import Any, Final

from matchengine.cli.exits import csv_output
from matchengine.cli.show import attributes, moment, status_words
from matchengine.util.printable import json_line, printable, spreadsheet_text
from matchengine.venue.client.columns import (
    BUSTED,
    CANDLE_COLUMNS,
    FUTURES_COLUMNS,
    REPORT_COLUMNS,
    TRADE_COLUMNS,
    CellType,
    Column,
    Rows,
)

#: How the values of some kinds are written.
type _Formats = Mapping[CellType, Callable[[Any], str]]

_NUMBERS: Final = (CellType.ID, CellType.ACCOUNT, CellType.COUNT, CellType.DECIMAL)

#: A client id is one cell, whether it is a number or a text.
_REPORT_CELLS: Final = {
    **REPORT_COLUMNS,
    "busted": BUSTED,
    "client_id": Column("client_id", CellType.TEXT, lambda report: report.text_id or str(report.cl_ord_id or "")),
    "orig_client_id": Column("orig_client_id", CellType.TEXT, lambda r: r.orig_text_id or str(r.orig_cl_ord_id or "")),
    "partner": Column("partner", CellType.TEXT),
    "status": Column("status", CellType.WORD, status_words),
    "attributes": Column("attributes", CellType.WORD, lambda report: ", ".join(attributes(report))),
}


def _pick(columns: Mapping[str, Column], names: str) -> list[Column]:
    return [columns[name] for name in names.split()]


REPORT_CSV: Final = _pick(
    _REPORT_CELLS,
    "time sequence account symbol side order_id client_id orig_client_id exec_type ord_status reason "
    "trade_id last_qty last_px fee liquidity position order_qty price leaves_qty cum_qty avg_px cum_notional "
    "entry_time ord_type time_in_force expire_time stop_price trail display_quantity min_quantity "
    "peg peg_offset floating post_only self_trade partner fee_asset take_profit by_amount activation_price busted",
)
ORDER_TABLE: Final = _pick(
    _REPORT_CELLS, "entry_time account order_id client_id symbol side order_qty price cum_qty avg_px status attributes"
)
TRADE_TABLE: Final = [
    *TRADE_COLUMNS.values(),
    Column("", CellType.WORD, lambda trade: "busted" if trade.busted else ""),
]
TRADE_CSV: Final = [*TRADE_COLUMNS.values(), BUSTED]
CANDLE_CSV: Final = list(CANDLE_COLUMNS.values())
CANDLE_TABLE: Final = _pick(CANDLE_COLUMNS, "time open high low close volume notional trades")
FUTURES_CSV: Final = list(FUTURES_COLUMNS.values())
FUTURES_TABLE: Final = _pick(
    FUTURES_COLUMNS, "time account kind symbol order_id side last_qty last_px position amount fee margin wallet"
)


class CsvRows:
    """Prints rows as CSV (RFC 4180), with a header.  Times are those of ISO 8601, in UTC and with nanoseconds."""

    def __init__(self, columns: Sequence[Column]) -> None:
        self._columns = columns
        self._header = [[column.name for column in columns]]

    def __call__(self, rows: Rows) -> None:
        """Print the next rows."""
        formats: _Formats = {CellType.TIME: _iso_time, CellType.TEXT: _as_text, CellType.FLAG: json_line}
        cells = [_cells(column, rows, formats) for column in self._columns]
        csv.writer(csv_output(), lineterminator="\n").writerows([*self._header, *zip(*cells, strict=True)])
        self._header = []


class TableRows:
    """Prints rows in aligned columns, with a header.  A column grows if a later page needs it."""

    def __init__(self, columns: Sequence[Column]) -> None:
        self._columns = columns
        self._widths = [len(column.name) for column in columns]
        self._header = [[column.name for column in columns]]

    def __call__(self, rows: Rows) -> None:
        """Print the next rows."""
        cells = [_cells(column, rows, {CellType.TIME: moment, CellType.TEXT: printable}) for column in self._columns]
        self._widths = [max([width, *map(len, each)]) for width, each in zip(self._widths, cells, strict=True)]
        line = "  ".join(
            f"{{:{'>' if column.kind in _NUMBERS else '<'}{width}}}"
            for column, width in zip(self._columns, self._widths, strict=True)
        )
        for row in (*self._header, *zip(*cells, strict=True)):
            print(line.format(*row).rstrip())
        self._header = []


def _cells(column: Column, rows: Rows, formats: _Formats) -> list[str]:
    text = formats.get(column.kind, str)
    return ["" if value is None else text(value) for value in column.values(rows)]


def _as_text(value: str | int) -> str:
    return spreadsheet_text(str(value))


def _iso_time(time_ns: int) -> str:
    seconds, rest = divmod(time_ns, 10**9)
    return f"{datetime.fromtimestamp(seconds, UTC):%Y-%m-%dT%H:%M:%S}.{rest:09}Z"
