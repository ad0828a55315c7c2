"""Candles with one date in the files have one date at the venue."""

from decimal import Decimal

import pytest

from matchengine.bot_testing.embedded.venue import embed_venue
from matchengine.errors import InputError
from matchengine.up.venue_file.reading import read_venue
from matchengine.venue.client.exchange import ExchangeReader

MARCH_MS = 1_709_251_200_000
HOUR_MS = 3_600_000


async def hours_shown(directory, files, start, advance_h=0, keys=""):
    """The hour of its file at which each market is, and the warnings.  A candle's price is 100 plus its hour."""
    lines = [f"venue = {{ test = true, clock_start = 2024-03-{start}:00:00Z{keys} }}"]
    for symbol, (hours, past) in files.items():
        rows = (f"{MARCH_MS + hour * HOUR_MS}{f',{100 + hour}' * 4},100\n" for hour in hours)
        (directory / f"{symbol}.csv").write_text("".join(rows))
        lines.append(f'instruments.{symbol}.flow = {{ candles = "{symbol}.csv", past = "{past}" }}')
    events = []
    file = read_venue(directory / "venue.toml", "\n".join(lines))
    async with embed_venue(file, directory / "data", events.append) as venue, ExchangeReader(venue.address) as reader:
        await venue.advance_to(venue.clock.now_ns() + advance_h * HOUR_MS * 10**6)
        hours = [Decimal((await reader.instrument_status(symbol)).last_price) - 100 for symbol in files]
    return hours, " ".join(event.text for event in events if event.event == "warning")


@pytest.mark.ci
@pytest.mark.parametrize("other", [(range(3, 20), "1h"), (range(20), "4h"), (range(4, 20, 4), "0s")])
async def test_the_venue_opens_where_every_file_has_its_past(tmp_path, other):
    hours, said = await hours_shown(tmp_path, {"A": (range(20), "1h"), "B": other}, "09T01", 3)
    assert hours in ([7, 7], [8, 8])
    assert "A.csv: all files share one calendar, so the venue opens at 2024-03-01 04:00" in said


async def test_a_restart_in_a_gap_of_one_file_keeps_the_files_together(tmp_path):
    files = {"A": ([0, 1, *range(6, 20)], "0s"), "B": (range(20), "0s")}
    assert await hours_shown(tmp_path, files, "01T00", 4) == ([1, 4], "")
    assert await hours_shown(tmp_path, files, "05T07") == ([1, 4], "")
    assert await hours_shown(tmp_path, files, "06T02", 3) == ([7, 7], "")


@pytest.mark.ci
async def test_files_that_release_0_6_0_has_shifted_apart_come_together(tmp_path):
    files = dict.fromkeys("AB", (range(20), "0s"))
    await hours_shown(tmp_path, files, "01T00")
    (tmp_path / "data" / "A.candle").write_text(f"{MARCH_MS} 0 {MARCH_MS} 1 25")
    (tmp_path / "data" / "B.candle").write_text(f"{MARCH_MS} {-5 * HOUR_MS} {MARCH_MS + 5 * HOUR_MS} 1 25")
    hours, said = await hours_shown(tmp_path, files, "01T00", 1)
    assert hours == [6, 6]
    assert "A.csv: skips to 2024-03-01 05:00" in said


@pytest.mark.parametrize(
    "hours",
    [
        {"A": range(5), "B": range(5, 10)},
        {"B": range(50, 55), "A": range(5)},
        {"A": range(5), "LONG": range(60), "B": range(50, 55)},
    ],
    ids=["one after the other", "days apart", "beside one that overlaps both"],
)
async def test_files_without_a_common_date_are_refused(tmp_path, hours):
    files = {symbol: (each, "1h") for symbol, each in hours.items()}
    cause = r"B\.csv: begins at 2024-03-0. 0.:00, but .*A\.csv ends at 2024-03-01 05:00, so they have no date in common"
    with pytest.raises(InputError, match=f"{cause}; use files of the same dates, or .* mixed_dates = true in"):
        await hours_shown(tmp_path, files, "09T00")


async def test_one_common_candle_is_enough(tmp_path):
    hours, _ = await hours_shown(tmp_path, {"A": (range(5), "0s"), "B": (range(4, 10), "0s")}, "09T00")
    assert hours == [4, 4]


@pytest.mark.ci
async def test_with_mixed_dates_files_without_a_common_date_both_play(tmp_path):
    files = {"A": (range(5), "1h"), "B": (range(50, 55), "1h")}
    hours, said = await hours_shown(tmp_path, files, "09T00", keys=", mixed_dates = true")
    assert hours == [1, 51]
    assert "B.csv: has no date in common" in said
