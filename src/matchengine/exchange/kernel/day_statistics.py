"""What has traded in each instrument today: the first, the highest and the lowest price, and the quantity."""

from __future__ import annotations

from typing import Final, final

from librt.strings import BytesWriter, write_i32_le, write_i64_le
from librt.vecs import append, vec
from mypy_extensions import i32, i64

from matchengine.exchange.kernel.codes import A_DAY, HALF, LOTS, MAX_INT64, TICKS
from matchengine.exchange.kernel.units import Units

#: Where the numbers of an instrument are, from FIELDS * instrument on.
DAY: Final = 0
OPEN: Final = 1
HIGH: Final = 2
LOW: Final = 3
VOLUME: Final = 4
FIELDS: Final = 5


@final
class DayStatistics:
    """Days end at midnight, UTC.  The numbers of an earlier day stay until their instrument trades again."""

    def __init__(self) -> None:
        self.values: vec[i64] = vec[i64]([0] * FIELDS)
        self.today: i64 = 0

    def open_book(self) -> None:
        """Make room for the next instrument."""
        count: i64 = 0
        while count < FIELDS:
            self.values = append(self.values, 0)
            count += 1

    def begin(self, time: i64) -> None:
        """Note the exchange's time."""
        self.today = time // A_DAY

    def add(self, instrument: i64, price: i64, quantity: i64) -> None:
        """Add trades at one price."""
        values, at = self.values, FIELDS * instrument
        if values[at + DAY] != self.today:
            values[at + DAY] = self.today
            values[at + OPEN] = 0
            values[at + VOLUME] = 0
        # No trade has the price 0, so this is the first one of the day.
        if values[at + OPEN] == 0:
            values[at + OPEN] = price
            values[at + HIGH] = price
            values[at + LOW] = price
        elif price > values[at + HIGH]:
            values[at + HIGH] = price
        elif price < values[at + LOW]:
            values[at + LOW] = price
        # The quantity of a day stays at the highest number that there is.
        volume = values[at + VOLUME]
        if (volume < HALF and quantity < HALF) or quantity <= MAX_INT64 - volume:
            values[at + VOLUME] = volume + quantity
        else:
            values[at + VOLUME] = MAX_INT64

    def forget(self) -> None:
        """Begin as on a day without trades."""
        at: i64 = 0
        end: i64 = len(self.values)
        while at < end:
            self.values[at] = 0
            at += 1

    def of_today(self, instrument: i64) -> tuple[int, int, int, int]:
        """Open, high, low and volume; all 0 without a trade."""
        at = FIELDS * instrument
        if self.values[at + DAY] != self.today:
            return 0, 0, 0, 0
        return (
            int(self.values[at + OPEN]),
            int(self.values[at + HIGH]),
            int(self.values[at + LOW]),
            int(self.values[at + VOLUME]),
        )

    def copy(self, instrument: i64, to: i64, units: Units) -> None:
        """Give another instrument the same numbers, in its units."""
        values, at, new = self.values, FIELDS * instrument, FIELDS * to
        values[new + DAY] = values[at + DAY]
        values[new + OPEN] = units.near(values[at + OPEN], TICKS)
        values[new + HIGH] = units.near(values[at + HIGH], TICKS)
        values[new + LOW] = units.near(values[at + LOW], TICKS)
        values[new + VOLUME] = units.near(values[at + VOLUME], LOTS)

    def pack(self) -> bytes:
        """The numbers of all instruments that have traded today, as snapshots have them."""
        out = BytesWriter()
        at: i64 = FIELDS
        end: i64 = len(self.values)
        while at < end:
            if self.values[at + OPEN] != 0 and self.values[at + DAY] == self.today:
                write_i32_le(out, i32(at // FIELDS))
                write_i64_le(out, self.values[at + OPEN])
                write_i64_le(out, self.values[at + HIGH])
                write_i64_le(out, self.values[at + LOW])
                write_i64_le(out, self.values[at + VOLUME])
            at += FIELDS
        return out.getvalue()

    def load(self, instrument: i64, opened: i64, high: i64, low: i64, volume: i64) -> None:
        """Set the numbers of an instrument for today."""
        at = FIELDS * instrument
        self.values[at + DAY] = self.today
        self.values[at + OPEN] = opened
        self.values[at + HIGH] = high
        self.values[at + LOW] = low
        self.values[at + VOLUME] = volume
