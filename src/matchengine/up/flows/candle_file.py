"""Makes one series of candles from files, as exchanges, data vendors, bots and spreadsheets write them.

Rules of this file.  Neither the order of the files nor the order of their rows matters.  Whatever is rounded, moved,
skipped or ignored is told in one warning.
"""

import glob
import os
from collections import Counter
from collections.abc import Iterable, Sequence
from datetime import timedelta
from decimal import Decimal
from itertools import pairwise
from pathlib import Path
from typing import Final, NamedTuple

from msgspec.structs import replace

from matchengine.errors import InputError
from matchengine.exchange.decimals import MIN_MARK_DECIMALS
from matchengine.gateways.web.market.candles import INTERVALS, MONTH
from matchengine.gateways.web.market.recorded_sums import CandleSums
from matchengine.up.flows.candle_rows import CandleRows, NotedRows
from matchengine.up.flows.events import OnEvent, VenueEvent
from matchengine.up.venue_file.model import CandleFlow, InstrumentEntry, name_of_files

_NAMES: Final = {length_ms: name for name, length_ms in INTERVALS.items() if name != MONTH}


class FileCandle(NamedTuple):
    """Prices are in ticks, and the volume is in lots."""

    time_ms: int
    open: int
    high: int
    low: int
    close: int
    volume: int


class CandleFile(NamedTuple):
    """Candles in the order of their times, which are whole intervals apart.  ``interval`` is a name such as 1m."""

    interval: str
    candles: list[FileCandle]
    #: The packed :class:`CandleSums` of each candle, apart from its volume; empty unless every candle has them.
    sums: Sequence[bytes] = ()


def read_candles(
    flow: CandleFlow, instrument: InstrumentEntry, on_event: OnEvent, *, has_volumes: bool = True
) -> CandleFile:
    """The candles in a flow's files; InputError names the file, the line, the column, the value and the cause."""
    rows = CandleRows(matching_files(flow.paths), instrument, on_event, has_volumes=has_volumes)
    return _series(flow.name, rows, on_event)


def read_marks(flow: CandleFlow, contract: InstrumentEntry, on_event: OnEvent) -> CandleFile:
    """The candles of a contract's mark, whose prices count in :func:`mark_unit`."""
    unrounded = replace(contract, tick=f"{mark_unit(contract):f}", rules={})
    rows = CandleRows(matching_files(flow.marks), unrounded, on_event, has_volumes=False)
    return _series(name_of_files(flow.marks), rows, on_event)


def mark_unit(contract: InstrumentEntry) -> Decimal:
    """The last decimal of a contract's mark."""
    _, _, decimals = contract.tick.partition(".")
    return Decimal(1).scaleb(-max(len(decimals), MIN_MARK_DECIMALS))


def matching_files(patterns: Iterable[Path]) -> list[Path]:
    """The files that these paths mean, each once."""
    return [*dict.fromkeys(path for pattern in patterns for path in _matching(pattern))]


def _series(name: str, rows: CandleRows, on_event: OnEvent) -> CandleFile:
    _require_one_interval(rows)
    numbers = _in_order(rows, range(len(rows.times_ms)))
    if len(numbers) < 2:
        raise InputError(f"{name}: has {len(numbers)} candles; at least 2 are needed to determine their interval")
    length_ms = _length_ms(rows, numbers)
    candles, sums, step_notes = _whole_intervals_apart(rows, numbers, length_ms)
    if notes := rows.notes() + step_notes + _gap_notes(rows, length_ms) + _sum_notes(rows, numbers):
        on_event(VenueEvent("warning", f"{name}: {'; '.join(notes)}"))
    return CandleFile(_NAMES[length_ms], candles, sums if all(sums) else ())


def _sum_notes(rows: CandleRows, numbers: Sequence[int]) -> list[str]:
    lacking = [number for number in numbers if not rows.sums[number]]
    if len(lacking) in (0, len(numbers)):
        return []
    return [f"ignored the taker volume and the number of trades, which {rows.place(lacking[0])} lacks"]


def _matching(path: Path) -> list[Path]:
    """The files that a path means.  Its name is a pattern, unless a file has just that name."""
    if os.path.lexists(path) or glob.escape(path.name) == path.name:
        return [path]
    # Path.glob would also find the hidden files that macOS keeps beside a user's.
    names = glob.glob(path.name, root_dir=path.parent)
    if not names:
        raise InputError(f"{path}: no file matches this pattern")
    return [path.parent / name for name in sorted(names)]


def _in_order(rows: CandleRows, numbers: Iterable[int]) -> list[int]:
    """The numbers of rows by time, without duplicates: downloads often overlap."""
    times_ms = rows.times_ms
    ordered: list[int] = []
    for number in sorted(numbers, key=times_ms.__getitem__):
        if not ordered or times_ms[number] != times_ms[ordered[-1]]:
            ordered.append(number)
        elif any(column[number] != column[ordered[-1]] for column in rows.columns):
            raise rows.error(number, f"this candle has the time of {rows.place(ordered[-1])}, but other values")
    return ordered


def _require_one_interval(rows: CandleRows) -> None:
    """Otherwise a file of hours among files of minutes would pass for minutes with gaps."""
    paths: dict[int, Path] = {}
    for file in rows.files:
        if len(numbers := _in_order(rows, file.numbers)) > 1:
            paths.setdefault(_length_ms(rows, numbers), file.path)
    if len(paths) > 1:
        (first_ms, first), (other_ms, other), *_ = paths.items()
        raise InputError(
            f"{other}: has {_NAMES[other_ms]} candles, but {first} has {_NAMES[first_ms]} candles; "
            "use files of one interval"
        )


def _length_ms(rows: CandleRows, numbers: Sequence[int]) -> int:
    """The smallest distance between two candles if it divides all others, and else the most frequent one."""
    times_ms = rows.times_ms
    counts = Counter(times_ms[later] - times_ms[earlier] for earlier, later in pairwise(numbers))
    smallest = min(counts)
    if smallest in _NAMES and not any(distance % smallest for distance in counts):
        return smallest
    usual = max(sorted(counts), key=counts.__getitem__)
    if usual not in _NAMES:
        earlier, later = next(pair for pair in pairwise(numbers) if times_ms[pair[1]] - times_ms[pair[0]] == usual)
        cause = f"the time is {usual / 1000:.15g} s after {rows.place(earlier)}"
        raise rows.error(later, f"{cause}, which is not one of the intervals {', '.join(_NAMES.values())}")
    return usual


def _whole_intervals_apart(
    rows: CandleRows, numbers: Sequence[int], length_ms: int
) -> tuple[list[FileCandle], list[bytes], list[str]]:
    """The candles, their sums, and notes.  Those out of step with most others move, as in summer time."""
    times_ms = rows.times_ms
    opens, highs, lows, closes, volumes = rows.columns
    [(phase_ms, _)] = Counter(times_ms[number] % length_ms for number in numbers).most_common(1)
    candles: list[FileCandle] = []
    sums: list[bytes] = []
    moved = NotedRows()
    merged = NotedRows()
    for number in numbers:
        time_ms = times_ms[number]
        if late_ms := (time_ms - phase_ms) % length_ms:
            time_ms += -late_ms if 2 * late_ms <= length_ms else length_ms - late_ms
            moved.add(rows.place(number))
        candle = FileCandle(time_ms, opens[number], highs[number], lows[number], closes[number], volumes[number])
        packed = rows.sums[number]
        if candles and candles[-1].time_ms == time_ms:
            candle = merge_candles(candles.pop(), candle)
            packed = _merge_sums(sums.pop(), packed)
            merged.add(rows.place(number))
        candles.append(candle)
        sums.append(packed)
    notes = moved.notes("moved", f"to the nearest start of a {_NAMES[length_ms]} candle")
    return candles, sums, notes + merged.notes("merged", "into the candle before")


def _gap_notes(rows: CandleRows, length_ms: int) -> list[str]:
    """A note on the longest time that lies between files, since a download may be missing."""
    times_by_path = {file.path: rows.times_ms[file.numbers.start : file.numbers.stop] for file in rows.files}
    spans = [(min(times), max(times) + length_ms, path) for path, times in times_by_path.items() if times]
    (_, covered_ms, earlier), *others = sorted(spans)
    gaps = []
    for start_ms, end_ms, path in others:
        if start_ms - covered_ms >= length_ms:
            gaps.append((start_ms - covered_ms, earlier, path))
        covered_ms, earlier = max((covered_ms, earlier), (end_ms, path))
    if not gaps:
        return []
    gap_ms, earlier, later = max(gaps)
    gap = str(timedelta(milliseconds=gap_ms)).removesuffix(", 0:00:00")
    count = f", the longest of {len(gaps):,} gaps between files" if len(gaps) > 1 else ""
    return [f"found no candles for {gap} between {earlier} and {later}{count}"]


def _merge_sums(earlier: bytes, later: bytes) -> bytes:
    return CandleSums.unpack(earlier).plus(CandleSums.unpack(later)).pack() if earlier and later else b""


def merge_candles(earlier: FileCandle, later: FileCandle) -> FileCandle:
    """One candle for the time of both."""
    return earlier._replace(
        high=max(earlier.high, later.high),
        low=min(earlier.low, later.low),
        close=later.close,
        volume=earlier.volume + later.volume,
    )
