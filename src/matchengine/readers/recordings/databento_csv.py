"""Databento's CSV files, with pretty or raw prices and times.  ``databento_csv.pxd`` lets Cython compile it."""

import re
from collections.abc import Callable, Collection, Mapping
from decimal import Decimal
from functools import partial
from pathlib import Path
from typing import Final

from matchengine.errors import InputError
from matchengine.exchange.types import MAX_INT64
from matchengine.readers.recordings.databento_rows import (
    ORDER_BY_ORDER,
    RAW_DECIMALS,
    Recording,
    Row,
    parse_action,
    parse_side,
    parse_time,
)
from matchengine.readers.recordings.order_entry import MAX_ORDER_ID, MAX_SIZE
from matchengine.readers.table_cells import CellRows, NumberParser, TimeCells
from matchengine.readers.table_reader import TableReader, TableWithHeader
from matchengine.readers.table_text import TableText

_REQUIRED: Final = ("ts_recv", "ts_event", "instrument_id", "action", "side", "price", "size", "order_id", "sequence")
_COLUMNS: Final = (*_REQUIRED, "rtype", "flags", "publisher_id", "symbol")
#: Whole prices from here on are raw: this one means 0.001.
_MIN_RAW_PRICE: Final = 10**6
_NO_PRICE: Final = str(MAX_INT64)


def is_databento(text: TableText) -> bool:
    """Whether a file begins as one of Databento's CSV files, of any schema."""
    return text.mentions("ts_event")


class CsvRecording(Recording):
    """The rows of a CSV file; raises InputError.  A row is added with a code for its price."""

    def __init__(self, text: TableText, instrument_id: int | None) -> None:
        Recording.__init__(self, text.path, "line", instrument_id)
        self._symbols: dict[int, str] = {}
        #: By the text of a price.  The codes count from 0, which stands for no price.
        self._codes = {"": 0}
        self._codes_of_orders: set[int] = set()
        table = TableWithHeader.find(text, _REQUIRED)
        with table.cells(_COLUMNS, ignore=table.other_columns(_COLUMNS, re.compile(""))) as rows:
            self._read(table, rows)
        self.close()
        of_orders = [price for price, code in self._codes.items() if price and code in self._codes_of_orders]
        self.decimals, ticks = _price_ticks(self.path, of_orders)
        self._ticks = [ticks.get(Decimal(price or 0), 0) for price in self._codes]

    def _read(self, table: TableReader, rows: CellRows) -> None:
        places = rows.places
        schemas = rows.numbers("rtype", _or_zero(partial(_parse_schema, table)))
        flags = rows.numbers("flags", _or_zero(table.integer(0, 255)))
        publishers = rows.numbers("publisher_id", _or_zero(table.integer(0, MAX_INT64)))
        instruments = rows.numbers("instrument_id", table.integer(0, MAX_INT64))
        times = TimeCells("ts_recv", places["ts_recv"], NumberParser(parse_time, 0, MAX_INT64))
        sequences = rows.numbers("sequence", table.integer(0, MAX_INT64, is_id=True))
        actions = rows.numbers("action", parse_action)
        sides = rows.numbers("side", parse_side)
        prices = rows.numbers("price", partial(self._parse_price, table))
        sizes = rows.numbers("size", table.integer(0, MAX_SIZE))
        order_ids = rows.numbers("order_id", table.integer(0, MAX_ORDER_ID, is_id=True))
        event_place = places["ts_event"]
        event_text = ""
        event_time = 0
        last_instrument_id = -1
        while (cells := rows.next()) is not None:
            schemas.read(cells)
            instrument_id = instruments.read(cells)
            if instrument_id != last_instrument_id:
                self._symbols[instrument_id] = cells[places["symbol"]].strip()
                last_instrument_id = instrument_id
            if not self.wants(instrument_id):
                continue
            text = cells[event_place].strip()
            if text != event_text:
                event_text = text
                event_time += 1
            row = Row.__new__(Row)
            row.position = rows.line()
            row.flags = flags.read(cells)
            row.time_ns = times.read(cells)
            row.event_time = event_time
            row.sequence = sequences.read(cells)
            row.action = chr(actions.read(cells))
            row.side = chr(sides.read(cells))
            row.price = prices.read(cells)
            row.has_price = row.price != 0
            row.quantity = sizes.read(cells)
            row.order_id = order_ids.read(cells)
            if row.has_order():
                self._codes_of_orders.add(row.price)
            self.add(row, publishers.read(cells))

    def _parse_price(self, table: TableReader, text: str) -> int:
        price = "" if text in ("", _NO_PRICE) else table.decimal(text)
        return self._codes.setdefault(price, len(self._codes))

    def symbols(self) -> Mapping[int, str]:
        """See :class:`Recording`."""
        return self._symbols

    def ticks_of(self, price: int) -> int:
        """See :class:`Recording`."""
        return self._ticks[price]


def _or_zero(parse: Callable[[str], int]) -> Callable[[str], int]:
    """The parser for a column that may be empty or missing."""
    return lambda text: parse(text) if text else 0


def _parse_schema(table: TableReader, text: str) -> int:
    if table.number(text) != ORDER_BY_ORDER:
        raise ValueError(f"is not {ORDER_BY_ORDER}; only the schema mbo has single orders")
    return ORDER_BY_ORDER


def _price_ticks(path: Path, texts: Collection[str]) -> tuple[int, dict[Decimal, int]]:
    """The decimal places that the prices need, and each price as it is written in units of the last place."""
    prices = {Decimal(text): Decimal(text) for text in texts}
    highest = max(prices, key=abs, default=Decimal(_MIN_RAW_PRICE))
    are_whole = all(price == int(price) for price in prices)
    if are_whole and abs(highest) >= _MIN_RAW_PRICE:
        prices = {written: written.scaleb(-RAW_DECIMALS) for written in prices}
    elif not any("." in text for text in texts):
        raise InputError(f"{path}: price {highest} may be whole or count billionths; write prices with a decimal point")
    decimals = max((len(f"{price:f}".partition(".")[2].rstrip("0")) for price in prices.values()), default=0)
    ticks = {written: int(price.scaleb(decimals)) for written, price in prices.items()}
    if max(map(abs, ticks.values()), default=0) > MAX_INT64:
        raise InputError(f"{path}: price {highest} does not fit 64 bits with the column's {decimals} decimal places")
    return decimals, ticks
