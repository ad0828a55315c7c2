"""The minutes of a contract's mark, in a file that its flow writes and the gateway reads.

The exchange keeps no history of a mark.  The file has a record for each minute in which the mark was set, in the order
of their times.  A part of a record at its end, as after a crash, does not count.
"""

import os
import struct
from bisect import bisect_left
from collections.abc import Iterable, Sequence
from decimal import Decimal
from pathlib import Path
from typing import BinaryIO, Final, NamedTuple
from urllib.parse import quote

from matchengine.util.times import MINUTE_MS

_RECORD: Final = struct.Struct("<5qB")


class _Minute(NamedTuple):
    """The prices count in the last of their ``decimals``."""

    time_ms: int
    open: int
    high: int
    low: int
    close: int
    decimals: int


class MarkHistory:
    """The file of the contract ``symbol`` in a venue's ``directory``."""

    def __init__(self, directory: Path, symbol: str) -> None:
        self.path = directory / f"{quote(symbol, safe='')}.marks"

    def add(self, time_ms: int, marks: Sequence[int], decimals: int) -> None:
        """Note that the mark has taken these prices in turn."""
        self.add_all([(time_ms, marks)], decimals)

    def add_all(self, moves: Iterable[tuple[int, Sequence[int]]], decimals: int) -> None:
        """:meth:`add` for each time and its marks."""
        with self.path.open("r+b" if self.path.exists() else "w+b") as file:
            count = _count(file)
            last = _read(file, count - 1) if count else None
            file.seek(count * _RECORD.size)
            for time_ms, marks in moves:
                minute = _Minute(time_ms - time_ms % MINUTE_MS, marks[0], max(marks), min(marks), marks[-1], decimals)
                if last and last.time_ms >= minute.time_ms:
                    minute = _joined([last, minute])
                    file.seek(-_RECORD.size, os.SEEK_CUR)
                file.write(_RECORD.pack(*minute))
                last = minute

    def candles(self, spans_ms: Sequence[range]) -> list[list[str] | None]:
        """The open, high, low and close of each span; None for a span before the first record."""
        if not self.path.exists():
            return [None] * len(spans_ms)
        with self.path.open("rb") as file:
            positions = range(_count(file))
            return [_prices(file, positions, span_ms) for span_ms in spans_ms]


def _prices(file: BinaryIO, positions: range, span_ms: range) -> list[str] | None:
    def time_at(position: int) -> int:
        return _read(file, position).time_ms

    start = bisect_left(positions, span_ms.start, key=time_at)
    end = bisect_left(positions, span_ms.stop, key=time_at)
    if not end:
        return None
    if start < end:
        candle = _joined([_read(file, position) for position in range(start, end)])
        prices = [candle.open, candle.high, candle.low, candle.close]
    else:
        candle = _read(file, end - 1)
        prices = [candle.close] * 4
    return [f"{Decimal(price).scaleb(-candle.decimals):f}" for price in prices]


def _count(file: BinaryIO) -> int:
    return file.seek(0, os.SEEK_END) // _RECORD.size


def _read(file: BinaryIO, position: int) -> _Minute:
    file.seek(position * _RECORD.size)
    return _Minute(*_RECORD.unpack(file.read(_RECORD.size)))


def _joined(minutes: Sequence[_Minute]) -> _Minute:
    high = max(each.high for each in minutes)
    low = min(each.low for each in minutes)
    return minutes[0]._replace(high=high, low=low, close=minutes[-1].close)
