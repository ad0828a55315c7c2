"""Log entries as the keys and values of Kafka's records; docs/specifications/exports.md describes them.

Rules of this file.  The records of a topic and their order depend on the log alone, not on where a portion of it ends.
"""

import heapq
from collections.abc import Iterator, Sequence
from itertools import chain
from operator import attrgetter
from typing import Any, Final

import msgspec

from matchengine.exchange.full_reports import ReportType
from matchengine.exchange.types import Side
from matchengine.export.rows import EXPORTED_COLUMNS, accepted_slices, movement_slices, stored_name, trade_slices
from matchengine.venue.client.columns import CellType, Column
from matchengine.venue.client.drop_copy import LogEntries

#: The field that is the key, by the kind of row.
KEYS: Final = {"executions": "account", "trades": "symbol", "movements": "account", "futures": "account"}
type _Event = dict[str, Any]

_EXEC_TYPES: Final[dict[str, str]] = {ReportType.TRADE: "fill", ReportType.TRADE_CANCEL: "bust"}
_EXECUTION: Final = [
    Column("kind", CellType.WORD, lambda report: _EXEC_TYPES[report.exec_type]),
    *EXPORTED_COLUMNS["executions"],
]
_TRADE: Final = [Column("kind", CellType.WORD, lambda _: "trade"), *EXPORTED_COLUMNS["trades"]]
#: A bust changes no book, so its record is made of the report to the buyer.
_FROM_REPORT: Final[dict[str, Any]] = {
    "kind": lambda _: "bust",
    "price": attrgetter("last_px"),
    "quantity": attrgetter("last_qty"),
    "taker": lambda _: None,
}
_BUST: Final = [column._replace(read=_FROM_REPORT.get(column.name, column.read)) for column in _TRADE]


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
            self.time = reports[-1].exchange_time
            fills = [report for report in reports if report.exec_type in _EXEC_TYPES]
            busted = [report for report in fills if report.exec_type == ReportType.TRADE_CANCEL]
            busts += self._events(_BUST, [report for report in busted if report.side == Side.BUY])
            yield "executions", self._events(_EXECUTION, fills)
            if futures := [report for report in reports if report.futures is not None]:
                yield "futures", self._events(EXPORTED_COLUMNS["futures"], futures)
        trades = chain.from_iterable(self._events(_TRADE, rows) for rows in trade_slices(self._entries))
        yield "trades", iter(heapq.merge(trades, busts, key=lambda event: int(event["log_index"])))
        for movements in movement_slices(self._entries):
            yield "movements", self._events(EXPORTED_COLUMNS["movements"], movements)

    def _events(self, columns: Sequence[Column], rows: Sequence[Any]) -> Iterator[_Event]:
        names = [*map(stored_name, columns)]
        for values in zip(*(_cells(column, rows) for column in columns), strict=True):
            yield dict(zip(names, values, strict=True), generation=self._generation)


def _cells(column: Column, rows: Sequence[Any]) -> list[Any]:
    """Numbers of 64 bits become strings, because many parsers of JSON would round them."""
    values = column.values(rows)
    return [value and str(value) for value in values] if column.kind in (CellType.ID, CellType.TIME) else values
