"""What a market's files say about its closed candles, in a file that its flow writes and the gateway reads.

A flow trades a candle's prices and volume, but not its thousands of trades.  The file has a record for each candle that
the flow has closed, in the order of their times.  A record has the totals so far, so any span costs two searches.  A
part of a record at the end, as after a crash, does not count.
"""

import os
import struct
from bisect import bisect_left
from collections.abc import Iterable, Sequence
from decimal import Decimal
from operator import add, sub
from pathlib import Path
from typing import Any, BinaryIO, Final, NamedTuple, Self
from urllib.parse import quote

from matchengine.gateways.web.server.numbers import EXACT, fixed

#: Amounts count in the last of Binance's decimals.
SUM_DECIMALS: Final = 8
_NUMBER_BYTES: Final = 16
_SPAN: Final = struct.Struct("<2q")
_MAX_REMEMBERED: Final = 50_000

# Columns of a row of ``klines``, which Binance sends as a list.
_START_MS: Final = 0
_VOLUME: Final = 5
_LAST_MS: Final = 6
_NOTIONAL: Final = 7
_TRADES: Final = 8
_TAKER_BUY_VOLUME: Final = 9
_TAKER_BUY_NOTIONAL: Final = 10


class CandleSums(NamedTuple):
    """The columns of Binance's candles that add up."""

    volume: int = 0
    notional: int = 0
    trades: int = 0
    taker_buy_volume: int = 0
    taker_buy_notional: int = 0

    def plus(self, other: CandleSums) -> CandleSums:
        """The sums of both."""
        return CandleSums(*map(add, self, other, strict=True))

    def pack(self) -> bytes:
        """As bytes, which take a third of the memory."""
        return b"".join(each.to_bytes(_NUMBER_BYTES, "little") for each in self)

    @classmethod
    def unpack(cls, packed: bytes) -> Self:
        """The reverse of :meth:`pack`."""
        starts = range(0, len(packed), _NUMBER_BYTES)
        return cls(*(int.from_bytes(packed[start : start + _NUMBER_BYTES], "little") for start in starts))

    @classmethod
    def total(cls, packed: Iterable[bytes]) -> Self:
        """The sums of many packed ones.  One addition adds all columns, since each has room for its total."""
        columns = sum(int.from_bytes(each, "little") for each in packed)
        return cls.unpack(columns.to_bytes(len(cls._fields) * _NUMBER_BYTES, "little"))


_RECORD_BYTES: Final = _SPAN.size + len(CandleSums().pack())


class ClosedCandle(NamedTuple):
    """The times are the venue's."""

    start_ms: int
    end_ms: int
    sums: CandleSums


class _Shown(NamedTuple):
    """Sums as responses have them."""

    volume: str
    notional: str
    trades: int
    taker_buy_volume: str
    taker_buy_notional: str


class RecordedSums:
    """The file of the market ``symbol`` in a venue's ``directory``."""

    def __init__(self, directory: Path, symbol: str) -> None:
        self.path = directory / f"{quote(symbol, safe='')}.sums"
        #: By start and end.  Clients poll the same closed candles again and again.
        self._shown: dict[tuple[int, int], _Shown | None] = {}

    def add(self, candles: Iterable[ClosedCandle]) -> None:
        """Append the candles that are later than the last record."""
        with self.path.open("r+b" if self.path.exists() else "w+b") as file:
            count = _count(file)
            last = _read(file, count - 1)
            file.seek(count * _RECORD_BYTES)
            for candle in candles:
                if candle.start_ms >= last.end_ms:
                    last = candle._replace(sums=last.sums.plus(candle.sums))
                    file.write(_SPAN.pack(last.start_ms, last.end_ms) + last.sums.pack())

    def in_rows(self, rows: list[list[Any]], now_ms: int) -> list[list[Any]]:
        """Rows of ``klines``, of which the closed ones have the recorded sums."""
        if not self.path.exists():
            return rows
        spans = [(row[_START_MS], row[_LAST_MS] + 1) for row in rows if row[_LAST_MS] < now_ms]
        closed = [_row_with(row, shown) for row, shown in zip(rows, self._of(spans), strict=False)]
        return closed + rows[len(closed) :]

    def put_into_events(self, events: Iterable[dict[str, Any]]) -> None:
        """Give the recorded sums to those events of a stream whose candles are closed."""
        candles = [event["k"] for event in events if event["k"]["x"]]
        if not (candles and self.path.exists()):
            return
        for candle, shown in zip(candles, self._of([(each["t"], each["T"] + 1) for each in candles]), strict=True):
            if shown and candle["n"]:
                candle.update(
                    v=shown.volume,
                    q=shown.notional,
                    n=shown.trades,
                    V=shown.taker_buy_volume,
                    Q=shown.taker_buy_notional,
                )

    def _of(self, spans_ms: Sequence[tuple[int, int]]) -> list[_Shown | None]:
        if len(self._shown) > _MAX_REMEMBERED:
            self._shown.clear()
        if unknown := [span for span in spans_ms if span not in self._shown]:
            with self.path.open("rb", buffering=0) as file:
                self._shown.update((span, _shown_in(file, *span)) for span in unknown)
        return [self._shown[span] for span in spans_ms]


def _row_with(row: list[Any], shown: _Shown | None) -> list[Any]:
    # A candle without a trade stays empty.
    if not (shown and row[_TRADES]):
        return row
    changed = row.copy()
    changed[_VOLUME] = shown.volume
    changed[_NOTIONAL] = shown.notional
    changed[_TRADES] = shown.trades
    changed[_TAKER_BUY_VOLUME] = shown.taker_buy_volume
    changed[_TAKER_BUY_NOTIONAL] = shown.taker_buy_notional
    return changed


def _shown_in(file: BinaryIO, start_ms: int, end_ms: int) -> _Shown | None:
    """None unless the span is made of whole candles of the files."""
    positions = range(_count(file))

    def last_before(time_ms: int) -> ClosedCandle:
        return _read(file, bisect_left(positions, time_ms, key=lambda position: _span_at(file, position)[0]) - 1)

    before = last_before(start_ms)
    last = last_before(end_ms)
    if last == before or before.end_ms > start_ms or last.end_ms > end_ms:
        return None
    sums = CandleSums(*map(sub, last.sums, before.sums, strict=True))
    return _Shown(
        volume=sum_text(sums.volume),
        notional=sum_text(sums.notional),
        trades=sums.trades,
        taker_buy_volume=sum_text(sums.taker_buy_volume),
        taker_buy_notional=sum_text(sums.taker_buy_notional),
    )


def sum_text(units: int) -> str:
    """An amount of :class:`CandleSums` as a decimal string."""
    return fixed(Decimal(units).scaleb(-SUM_DECIMALS, EXACT))


def _count(file: BinaryIO) -> int:
    return file.seek(0, os.SEEK_END) // _RECORD_BYTES


def _span_at(file: BinaryIO, position: int) -> tuple[int, int]:
    file.seek(position * _RECORD_BYTES)
    start_ms, end_ms = _SPAN.unpack(file.read(_SPAN.size))
    return start_ms, end_ms


def _read(file: BinaryIO, position: int) -> ClosedCandle:
    """Before the first record, all totals are 0."""
    if position < 0:
        return ClosedCandle(0, 0, CandleSums())
    start_ms, end_ms = _span_at(file, position)
    return ClosedCandle(start_ms, end_ms, CandleSums.unpack(file.read(_RECORD_BYTES - _SPAN.size)))
