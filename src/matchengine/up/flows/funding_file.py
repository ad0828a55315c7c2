"""Reads a contract's funding rates, as Binance publishes them and as freqtrade stores them."""

import math
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from decimal import Decimal
from functools import partial
from pathlib import Path
from typing import Final

from matchengine.errors import InputError
from matchengine.exchange.futures.contracts import MAX_FUNDING_RATE, WHOLE_FUNDING_RATE
from matchengine.readers.table_reader import TableReader, TableWithHeader
from matchengine.readers.table_times import parse_time, resolve_times
from matchengine.up.flows.candle_file import matching_files
from matchengine.up.flows.candle_formats import read_as_csv
from matchengine.up.flows.events import OnEvent, VenueEvent
from matchengine.up.flows.file_dates import date_text
from matchengine.up.venue_file.model import name_of_files
from matchengine.util.times import MINUTE_MS

HOUR_MS: Final = 3_600_000
#: Binance pays most contracts this often.
USUAL_PERIOD_MS: Final = 8 * HOUR_MS
#: Binance's downloads, its API, and freqtrade, which stores a rate as the open of a candle.
_RATES: Final = ("last_funding_rate", "funding_rate", "open")
_TIMES: Final = ("calc_time", "funding_time", "timestamp", "date", "time")
_MAX_RATE: Final = Decimal(MAX_FUNDING_RATE) / WHOLE_FUNDING_RATE


def read_funding(paths: tuple[Path, ...], hours: int, span_ms: range, on_event: OnEvent) -> dict[int, int]:
    """The rates for fundings that are ``hours`` apart, by the files' time.  ``span_ms`` is the time of the candles.

    A rate between two fundings is added to the later one, since Binance changes the interval of some contracts.
    """
    name = name_of_files(paths)
    found = read_rates(paths)
    period_ms = hours * HOUR_MS
    rates = Counter[int]()
    for time_ms, rate in found.items():
        rates[time_ms + -time_ms % period_ms] += rate
    due = range(span_ms.start + -span_ms.start % period_ms, span_ms.stop, period_ms)
    missing = [time_ms for time_ms in due if time_ms not in rates]
    if due and len(missing) == len(due):
        span = f"{date_text(span_ms.start)} to {date_text(span_ms.stop)}"
        raise InputError(f"{name}: has no funding rate for the time of the candles, {span}")
    for time_ms in due:
        if abs(rates[time_ms]) > MAX_FUNDING_RATE:
            cause = f"the rates of the {hours} hours before {date_text(time_ms)} add up to more than {_MAX_RATE}"
            raise InputError(f"{name}: {cause}; lower the contract's funding_hours")
    notes = []
    if missing:
        notes.append(f"nothing is paid at {len(missing):,} fundings without a rate, first {date_text(missing[0])}")
    if any(rate and time_ms % period_ms for time_ms, rate in found.items()):
        notes.append(f"rates between two fundings are paid at the later one, because funding_hours is {hours}")
    if notes:
        on_event(VenueEvent("warning", f"{name}: {'; '.join(notes)}"))
    return dict(rates)


def read_rates(paths: Iterable[Path]) -> dict[int, int]:
    """The rates as the files have them, by their times."""
    found: dict[int, int] = {}
    for path in matching_files(paths):
        table = _open(path)
        for line, time_ms, rate in _rows(table):
            if found.setdefault(time_ms, rate) != rate:
                raise table.error(f"{date_text(time_ms)} has another rate in an earlier row or file", line)
    return found


def hours_for(rates: Mapping[int, int], usual_hours: int) -> int:
    """The longest period, of at most the usual one, with which each rate is paid at its own hour."""
    # freqtrade fills the hours between two fundings with zeros.
    return math.gcd(usual_hours, *(-(-time_ms // HOUR_MS) for time_ms, rate in rates.items() if rate))


def _open(path: Path) -> TableWithHeader:
    file = read_as_csv(path)
    for name in _RATES:
        with suppress(InputError):
            return file.with_header([name])
    raise InputError(f"{path}: has no header with a column for the funding rate; name it one of {', '.join(_RATES)}")


def _rows(table: TableWithHeader) -> Iterator[tuple[int, int, int]]:
    """The line, the time and the rate of each row."""
    time_name = next(filter(table.has_column, _TIMES), None)
    if time_name is None:
        raise table.error(f"the header has no column for the time; name it one of {', '.join(_TIMES)}")
    rate_name = next(filter(table.has_column, _RATES))
    cells = table.rows({time_name: parse_time, rate_name: partial(_rate, table)}, judge=lambda *_: None)
    rows = [(table.line, time, rate) for time, rate in cells]
    try:
        times_ms = resolve_times([time for _, time, _ in rows]) if rows else []
    except ValueError as error:
        raise InputError(f"{table.path}: {error}") from None
    for (line, _, rate), time_ms in zip(rows, times_ms, strict=True):
        # Binance's times are a few milliseconds late.
        yield line, round(time_ms / MINUTE_MS) * MINUTE_MS, rate


def _rate(table: TableReader, text: str) -> int:
    rate = table.number(text)
    if abs(rate) > _MAX_RATE:
        raise ValueError(f"is not a funding rate, which is a fraction from -{_MAX_RATE} to {_MAX_RATE}")
    return round(rate * WHOLE_FUNDING_RATE)
