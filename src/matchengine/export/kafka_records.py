"""Log entries as the keys and values of Kafka's records; docs/specifications/exports.md describes them.

Rules of this file.  The records of a topic and their order depend on the log alone, not on where a portion of it ends.
"""

import heapq
from collections.abc import Iterator
from itertools import chain
from typing import Any, Final

import msgspec

from matchengine.exchange.full_reports import ReportType
from matchengine.exchange.types import ExecType, Side
from matchengine.export.rows import (
    EXPORTED_COLUMNS,
    accepted_slices,
    futures_slices,
    movement_slices,
    stored_name,
    trade_slices,
)
from matchengine.venue.client.columns import CellType, Column
from matchengine.venue.client.drop_copy import LogEntries
from matchengine.venue.decoder.reports import ReportRows
from matchengine.venue.decoder.rows import PackedRows
from matchengine.venue.decoder.trades import UpdateRows

#: The field that is the key, by the kind of row.
KEYS: Final = {"executions": "account", "trades": "symbol", "movements": "account", "futures": "account"}
type _Event = dict[str, Any]
#: The values of some events, by the name of their field.
type _Fields = dict[str, list[Any]]

_EXEC_TYPES: Final[dict[str, str]] = {ReportType.TRADE: "fill", ReportType.TRADE_CANCEL: "bust"}


class KafkaRecords:
    """Yields kind, key and value of the records of ``entries``; then ``time`` is that of the last report, or 0."""

    def __init__(self, entries: LogEntries, generation: int) -> None:
        self.time = 0
        self._entries = entries
        self._generation = generation

    def __iter__(self) -> Iterator[tuple[str, str, bytes]]:
        for kind, events in self._by_kind():
            for event in events:
                yield kind, str(event[KEYS[kind]]), msgspec.json.encode(event)

    def _by_kind(self) -> Iterator[tuple[str, Iterator[_Event]]]:
        busts: list[_Event] = []
        for reports in accepted_slices(self._entries):
            self.time = reports.last_time()
            busts += self._events(_busts(reports))
            yield "executions", self._events(_executions(reports))
        for futures in futures_slices(self._entries):
            yield "futures", self._events(_fields("futures", futures.accepted()))
        trades = chain.from_iterable(self._events(_trades(rows)) for rows in trade_slices(self._entries))
        yield "trades", iter(heapq.merge(trades, busts, key=lambda event: int(event["log_index"])))
        for movements in movement_slices(self._entries):
            yield "movements", self._events(_fields("movements", movements))

    def _events(self, fields: _Fields) -> Iterator[_Event]:
        for values in zip(*fields.values(), strict=True):
            yield dict(zip(fields, values, strict=True), generation=self._generation)


def _executions(reports: ReportRows) -> _Fields:
    rows = reports.where(reports.of_type(ExecType.TRADE, ExecType.TRADE_CANCEL))
    return {"kind": [_EXEC_TYPES[each] for each in rows.values("exec_type")], **_fields("executions", rows)}


def _trades(rows: UpdateRows) -> _Fields:
    return {"kind": ["trade"] * len(rows), **_fields("trades", rows)}


def _busts(reports: ReportRows) -> _Fields:
    """A bust changes no book, so its record is made of the report to the buyer."""
    rows = reports.where(reports.of_type(ExecType.TRADE_CANCEL) & reports.among("side", [Side.BUY]))
    own = {"price": rows.values("last_px"), "quantity": rows.values("last_qty"), "taker": [None] * len(rows)}
    return {"kind": ["bust"] * len(rows), **_fields("trades", rows, own)}


def _fields(kind: str, rows: PackedRows, given: _Fields | None = None) -> _Fields:
    """The columns of a kind of row, of which some may be ``given``."""
    given = given or {}
    return {
        stored_name(column): given[column.name] if column.name in given else _cells(column, rows)
        for column in EXPORTED_COLUMNS[kind]
    }


def _cells(column: Column, rows: PackedRows) -> list[Any]:
    """Numbers of 64 bits become strings, because many parsers of JSON would round them."""
    values = column.values(rows)
    return [value and str(value) for value in values] if column.kind in (CellType.ID, CellType.TIME) else values
