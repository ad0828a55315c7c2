"""A contract that takes its marks and its funding rates from files."""

import json
import random
from decimal import Decimal
from urllib.request import urlopen

import pytest

from matchengine import BUY, SELL
from matchengine.errors import InputError
from matchengine.testing import Venue
from matchengine.up.flows.candle_file import FileCandle
from matchengine.up.flows.funding_file import read_funding
from matchengine.up.flows.mark_path import MarkPath
from matchengine.up.venue_file.reading import read_venue

BTC = "BTCUSDT-PERP"
MARCH_MS = 1_709_251_200_000
MINUTE_MS = 60_000
HOUR_MS = 60 * MINUTE_MS
DAY = range(MARCH_MS, MARCH_MS + 24 * HOUR_MS)
HEADER = "calc_time,funding_interval_hours,last_funding_rate\n"
CALM = (62000, 62050, 61950, 62000)


def save(path, rows, length_ms=HOUR_MS):
    lines = (",".join(map(str, (MARCH_MS + at * length_ms, *row, 100))) for at, row in enumerate(rows))
    path.write_text("\n".join(lines))
    return path


def venue_with(clock_start="2024-03-01T01:00:00Z", **files):
    keys = ", ".join(f"{key} = '{path}'" for key, path in files.items())
    flow = f"contracts.BTCUSDT.flow = {{ {keys}, past = '1h' }}"
    return Venue('extends = "binance_futures"', flow, clock_start=clock_start)


def mark_candles(venue):
    with urlopen(f"{venue.url}/fapi/v1/markPriceKlines?symbol=BTCUSDT&interval=1h", timeout=30) as response:
        return [tuple(map(Decimal, row[1:5])) for row in json.load(response)]


def drawn(count, fraction=0):
    """Candles of which many open or close at an extreme, or have only one price."""
    chance = random.Random(count)
    walks = ([62000 + 10 * chance.randrange(3) + fraction for _ in range(3)] for _ in range(count))
    return [(walk[0], max(walk), min(walk), walk[-1]) for walk in walks]


def test_within_its_range_the_mark_tells_nothing_of_the_prices_to_come():
    chance = random.Random(1)
    seen = set()
    for _ in range(100):
        traded = FileCandle(0, 100, chance.choice((110, 130)), chance.choice((70, 90)), chance.randint(90, 110), 1)
        mark = FileCandle(0, 1003, chance.randint(1103, 1400), chance.randint(600, 903), chance.randint(903, 1103), 0)
        path = MarkPath([traded], mark, tick=10)
        moves = [path.marks_for(price) for price in (100, 110, 97, 90)]
        seen.add(tuple((marks[-1], *set(path.shown(marks))) for marks in moves))
    assert seen == {((1003, 1003), (1103, 1103), (973, 973), (903, 903))}


@pytest.mark.ci
@pytest.mark.parametrize("minutes", [60, 15])
def test_the_mark_candles_are_those_of_the_file_and_begin_with_only_the_open(tmp_path, minutes):
    marks = drawn(13, Decimal("3.12345678"))
    candles = save(tmp_path / "last", drawn(14 * 60 // minutes), minutes * MINUTE_MS)
    with venue_with(candles=candles, marks=save(tmp_path / "marks", marks)) as venue:
        for _ in range(6):
            venue.advance(minutes=20)
        venue.advance(hours=9)
        assert mark_candles(venue) == [*marks[:12], (marks[12][0],) * 4]
        assert Decimal(venue.reader(1).contracts(BTC).contracts[0].mark_price) == marks[12][0]


@pytest.mark.ci
@pytest.mark.parametrize(("last_low", "mark_low"), [(50000, 61000), (61000, 50000)])
def test_only_a_wick_of_the_mark_liquidates_and_triggers_its_stops(tmp_path, last_low, mark_low):
    files = {
        key: save(tmp_path / key, [CALM] * 3 + [(62000, 62050, low, 62000), CALM])
        for key, low in (("candles", last_low), ("marks", mark_low))
    }
    with venue_with(**files) as venue:
        venue.client("bob").market_order(BTC, BUY, "2", cl_ord_id=1)
        venue.client("alice").market_order(BTC, SELL, "0.1", stop_price="56025", by_mark=True, cl_ord_id=1)
        venue.advance(hours=4)
        has_wick = mark_low < last_low
        assert bool(venue.liquidations("bob")) == has_wick
        # The mark has its low when the last price has.
        assert [fill.price for fill in venue.fills("alice")] == ([61000] if has_wick else [])


@pytest.mark.ci
def test_each_funding_has_its_rate_which_is_not_shown_hours_ahead(tmp_path):
    rates = ["0.0002", "0.00058", "-0.0003"]
    funding = tmp_path / "funding"
    funding.write_text(HEADER + "".join(f"{MARCH_MS + at * 8 * HOUR_MS + at},8,{rates[at]}\n" for at in range(3)))
    with venue_with("2030-01-07T03:00:00Z", candles=save(tmp_path / "last", [CALM] * 20), funding=funding) as venue:
        venue.advance(hours=4)
        assert Decimal(venue.reader(1).contracts(BTC).contracts[0].funding_rate) == Decimal(rates[0])
        venue.advance(hours=10)
        paid = venue.reader(1).contracts(BTC, with_fundings=True).contracts[0].fundings
        assert [Decimal(each.funding_rate) for each in paid[-2:]] == [*map(Decimal, rates[1:])]


@pytest.mark.ci
def test_without_the_files_the_start_says_once_what_it_assumes(tmp_path, caplog):
    with venue_with(candles=save(tmp_path / "last", [CALM] * 3)) as venue:
        venue.advance(hours=1)
    assert caplog.text.count("the mark follows the last price") == caplog.text.count("rate is constant") == 1


def rates_in(path, text=None):
    if text is not None:
        path.write_text(text)
    events = []
    return read_funding((path,), 8, DAY, events.append), " ".join(event.text for event in events)


@pytest.mark.parametrize(
    "text",
    [
        f"{HEADER}{MARCH_MS + 7},8,-5.8E-7\n",
        f"[[{MARCH_MS},-5.8e-7,0,0,0,0]]",
        f'[{{"symbol": "BTCUSDT", "fundingTime": {MARCH_MS}, "fundingRate": "-0.00000058"}}]',
    ],
)
def test_rates_are_read_from_binances_files_and_freqtrades(tmp_path, text):
    rates, said = rates_in(tmp_path / "rates", text)
    assert rates == {MARCH_MS: -58}
    assert "nothing is paid at 2 fundings without a rate, first 2024-03-01 08:00" in said


@pytest.mark.ci
def test_rates_between_fundings_in_a_feather_file_are_added_up(tmp_path):
    pa = pytest.importorskip("pyarrow")
    dates = pa.array([MARCH_MS + 4 * HOUR_MS, MARCH_MS + 8 * HOUR_MS], pa.timestamp("ms", "UTC"))
    table = pa.table({"date": dates, "open": [0.0001, 0.0002], "close": [0, 0]})
    with pa.ipc.new_file(tmp_path / "rates", table.schema) as writer:
        writer.write_table(table)
    rates, said = rates_in(tmp_path / "rates")
    assert rates == {MARCH_MS + 8 * HOUR_MS: 30_000}
    assert "funding_hours is 8" in said


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        (f"{HEADER}{MARCH_MS},8,62000", "line 2.*is not a funding rate"),
        (f"{HEADER}{MARCH_MS},8,0.001\n{MARCH_MS},8,0.002", "line 3.*another rate"),
        (f"{HEADER}{DAY.stop},8,0.001", "no funding rate for the time of the candles"),
        (f"{MARCH_MS},8,0.001", "has no header"),
    ],
)
def test_a_wrong_file_of_rates_is_refused(tmp_path, text, cause):
    with pytest.raises(InputError, match=cause):
        rates_in(tmp_path / "rates", text)


@pytest.mark.parametrize(
    ("table", "cause"),
    [("[contracts.BTCUSDT]\nfunding_rate = '0'", "remove one"), ("[instruments.A]\ntick = '1'", "only for the flow")],
)
def test_files_of_rates_that_would_not_count_are_refused(tmp_path, table, cause):
    text = f"extends = 'binance_futures'\n{table}\nflow = {{ candles = 'a', funding = 'b' }}"
    with pytest.raises(InputError, match=cause):
        read_venue(tmp_path / "venue.toml", text)
