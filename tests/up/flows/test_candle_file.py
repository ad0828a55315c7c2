"""Files of candles, as Binance publishes them and as people save them."""

import gzip
import io
import json
import sys
import zipfile
from datetime import UTC, datetime, timedelta

import pyarrow as pa
import pytest
from pyarrow import parquet

from matchengine.errors import InputError
from matchengine.gateways.web.market.recorded_sums import CandleSums
from matchengine.up.flows import candle_formats, candle_rows
from matchengine.up.flows.candle_file import CandleFile, FileCandle, read_candles
from matchengine.up.venue_file.model import CandleFlow, InstrumentEntry
from matchengine.up.venue_file.reading import read_venue

INSTRUMENT = InstrumentEntry("ACME", "0.05", "0.001", {}, {"low_price": "1", "high_price": "9000"}, None, None)
#: Over midnight from the 12th to the 13th, so that the order of day and month shows.  One hour is missing.
TIMES = [datetime(2024, 3, 12, 22, tzinfo=UTC) + timedelta(hours=hours) for hours in (0, 1, 3)]
VALUES = ["100.5,102,99.95,101,12.345", "101,101,98,98.5,0", "98.5,1200,98.5,1100.25,7.5"]
TICKS = [(2010, 2040, 1999, 2020, 12_345), (2020, 2020, 1960, 1970, 0), (1970, 24_000, 1970, 22_005, 7500)]
CLEAN = CandleFile(
    "1h", [FileCandle(int(time.timestamp()) * 1000, *row) for time, row in zip(TIMES, TICKS, strict=True)]
)
HEADER = "time,open,high,low,close,volume\n"


def rows(spell=lambda time: f"{time:%Y-%m-%d %H:%M}", end=""):
    return "".join(f"{spell(time)},{values}{end}\n" for time, values in zip(TIMES, VALUES, strict=True))


def binance(per_second):
    return rows(lambda time: int(time.timestamp()) * per_second, ",1,2.5,3,4.5,5.5,0")


def zipped(text):
    with zipfile.ZipFile(packed := io.BytesIO(), "w", zipfile.ZIP_DEFLATED) as archive:
        archive.writestr("ACME-1h-2024-03.csv", text)
    return packed.getvalue()


def german(text, separator):
    return text.replace(",", separator).replace(".", ",")


def numbers():
    return [
        [int(time.timestamp()) * 1000, *map(float, values.split(","))]
        for time, values in zip(TIMES, VALUES, strict=True)
    ]


def arrow(new_writer, time_name="date", kind="float64"):
    _, *values = zip(*numbers(), strict=True)
    columns = [pa.array(TIMES, pa.timestamp("ns", "Asia/Tokyo")), *(pa.array(each, kind) for each in values)]
    table = pa.table(columns, [time_name, "open", "high", "low", "close", "volume"])
    with new_writer(packed := io.BytesIO(), table.schema) as writer:
        writer.write_table(table)
    return packed.getvalue()


@pytest.fixture
def events():
    return []


@pytest.fixture
def read(tmp_path, events):
    def read(content):
        (path := tmp_path / "candles.csv").write_bytes(content.encode() if isinstance(content, str) else content)
        return read_candles(CandleFlow((path,), 0, 0), INSTRUMENT, events.append)

    return read


SAVED = {
    "spot": zipped(binance(1000)),
    "spot in microseconds": zipped(binance(10**6)),
    "futures": "open_time,open,high,low,close,volume,close_time,quote_volume,count,a,b,ignore\n" + binance(1000),
    "seconds": rows(lambda time: int(time.timestamp())),
    "newest first": HEADER + "".join(reversed(rows().splitlines(keepends=True))),
    "overlapping downloads": HEADER + rows() + rows(),
    "joined files": "".join(f"Prices\n{HEADER}{row}\n" for row in rows().splitlines()),
    "joined files with marks": "".join(f"\ufeff{HEADER}{row}\r\n" for row in rows().splitlines()),
    "joined Unicode text": b"".join(f"{HEADER}{row}\n".encode("utf-16") for row in rows().splitlines()),
    "joined files with marks and no header": "".join(f"\ufeff{row}\n" for row in binance(1000).splitlines()),
    "joined futures": binance(1000) + "open_time,open,high,low,close,volume,close_time,a,b,c,d,e\n" + binance(10**6),
    "a title and other columns": "Prices of ACME\n\nDate,OPEN,High,Low,Close,Vol.,Adj Close\n" + rows(end=",5"),
    "another order": "".join(",".join(reversed(line.split(","))) + "\n" for line in (HEADER + rows()).splitlines()),
    "semicolons": "\ufeff" + german(HEADER + rows(), ";").replace("\n", "\r\n"),
    "semicolons without a header": german(binance(1000), ";"),
    "Unicode text": german(HEADER + rows(), "\t").encode("utf-16"),
    "two columns for the time": "<DATE>," + HEADER + rows(lambda time: f"{time:%Y.%m.%d,%H:%M:%S}"),
    "days of a spreadsheet": HEADER + rows(lambda time: f"{time.timestamp() / 86_400 + 25_569:.8f}"),
    "pandas": HEADER.removeprefix("time") + rows(),
    "yfinance": "Price,Open,High,Low,Close,Volume\nTicker" + ",7203.T" * 5 + "\nDate,,,,,\n" + rows(),
    "yfinance by ticker": "Ticker" + ",SPY" * 5 + "\nPrice,Open,High,Low,Close,Volume\nDate,,,,,\n" + rows(),
    "yfinance without an index": HEADER + ",SPY" * 5 + "\n" + rows(),
    "Yahoo": HEADER + rows().replace("99.95", "99.949997") + "2024-03-13 02:00" + ",null" * 5,
    "many decimals": HEADER + rows().replace("98.5,0", "98.5,1.2345678901234567e-05"),
    "CryptoDataDownload": "https://example.com\nUnix,Open,High,Low,Close,Volume BTC,Volume USDT\n" + rows(end=",9"),
    "JSON": json.dumps(numbers()),
    "packed JSON": gzip.compress(json.dumps(numbers(), indent=1).encode()),
    "JSON with names": json.dumps([dict(zip(HEADER.strip().split(","), row, strict=True)) for row in numbers()]),
    "Feather": arrow(pa.ipc.new_file),
    "Parquet": arrow(parquet.ParquetWriter),
    "Parquet with an index": arrow(parquet.ParquetWriter, "__index_level_0__", "float32"),
    "an offset": HEADER + rows(lambda time: f"{time + timedelta(hours=2):%Y-%m-%dT%H:%M:%S}+02:00"),
    **{
        form: HEADER + rows(lambda time, form=form: time.strftime(form))
        for form in ("%d.%m.%Y %H:%M", "%d/%m/%Y %H:%M", "%m/%d/%y %I:%M %p", "%d %b %Y %H:%M", '"%B %d, %Y %H:%M"')
    },
}


@pytest.mark.parametrize("form", SAVED)
def test_each_form_gives_the_same_candles(read, form):
    assert read(SAVED[form]) == CLEAN


WITH_SUMS = rows(lambda time: int(time.timestamp()) * 1000, ",1,250.5,30,1.5,120.25,0")
NAMES_OF_SUMS = (
    "close_time,Quote asset volume,Number of trades,Taker buy base asset volume,Taker buy quote asset volume"
)


@pytest.mark.parametrize(
    "content",
    [
        zipped(WITH_SUMS),
        f"{HEADER.strip()},close_time,quote_volume,count,taker_buy_volume,taker_buy_quote_volume,ignore\n{WITH_SUMS}",
        german(f"{HEADER.strip()},{NAMES_OF_SUMS},ignore\n{WITH_SUMS}", ";"),
        json.dumps([line.split(",") for line in WITH_SUMS.split()]),
    ],
)
def test_binances_further_columns_are_read(read, events, content):
    file = read(content)
    assert file.candles == CLEAN.candles
    assert {*map(CandleSums.unpack, file.sums)} == {(0, 250_50000000, 30, 1_50000000, 120_25000000)}
    assert events == []


def test_one_row_without_them_leaves_all_out(read, events):
    assert read(WITH_SUMS.replace(",30,", ",,", 1)) == CLEAN
    assert "ignored the taker volume and the number of trades, which line 1 lacks" in events[0].text


@pytest.mark.parametrize("header", ["time,open,high,low,close\n", ""])
def test_the_volume_is_optional(read, header):
    assert [each.volume for each in read(header + "2024-01-01,2,2,2,2\n2024-01-02,2,2,2,2\n").candles] == [0, 0]


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("99.95", "0.02", "line 2: low '0.02' is below half the tick 0.05"),
        ("99.95", "0.5", "line 2: low '0.5' is below the low_price 1 of ACME"),
        ("1200", "9001", "line 4: high '9001' is above the high_price 9000 of ACME"),
        ("99.95", "-5", "line 2: low '-5' is not above 0"),
        ("99.95", "", "line 2: low is missing"),
        ("7.5", "-1", "line 4: volume '-1' is below 0"),
        ("102", "100", "line 2: open 100.50, high 100.00, low 99.95, close 101.00: the open and the close are not"),
        ("03-13", "02-30", "line 4: time '2024-02-30 01:00' is not a date and time that exists"),
        ("2024-03-13 01:00", "Total", "line 4: time 'Total' is not a time such as"),
        ("2024-03-13 01:00", "1.71029E+12", "line 4: time '1.71029E+12' may have been rounded by a spreadsheet"),
        ("23:00", "22:00", "line 3: this candle has the time of line 2, but other values"),
        ("23:00", "22:07", "line 3: the time is 420 s after line 2, which is not one of the intervals 1s, 1m"),
        (HEADER + rows(), ",open,high,low,close\n0,2,2,2,2\n1,2,2,2,2\n", "line 2: time '0' may be the number of a"),
        (HEADER + rows(), "[[1704067200,2,2,2,2],[1704067260,2,2,true,2]]", "row 2: low 'True'"),
        (HEADER + rows(), "[[1704067200,2,2,2,2],5]", "row 2: '5'"),
        (HEADER + rows(), "[[1704067200,2,2", "is not JSON"),
        (HEADER + rows(), "ARROW1 and no more", "Feather"),
        (HEADER + rows(), "PAR1 and no more", "Parquet"),
        ("time,", "when,", "line 1: the header has no column for the time; name it one of open_time"),
        ("close", "price", "line 1: there is no column close"),
        (rows(), rows() + HEADER + "Total,2,2,2,2,2\n", "line 6: time 'Total'"),
        (rows(), rows() + "time,open,low,high,close,volume\n", "line 5: time 'time' is not a time"),
        (rows(), "", "has 0 candles"),
        (rows(), "01/02/2024,2,2,2,2,2\n01/03/2024,2,2,2,2,2\n", "the dates may have the day or the month first"),
        (rows(), "3/1/2024 0:00,2,2,2,2,2\n3/1/2024 0:01,2,2,2,2,2\n", "or the month first; write them as 2024-01-31"),
        (rows(), "13/02/2024,2,2,2,2,2\n02/14/2024,2,2,2,2,2\n", "some dates have the day first, and others the month"),
    ],
)
def test_a_mistake_is_named_with_its_place_and_cause(read, old, new, message):
    with pytest.raises(InputError, match=r"candles\.csv: ") as raised:
        read((HEADER + rows()).replace(old, new))
    assert message in str(raised.value)


@pytest.mark.parametrize(
    ("limit", "message"), [("MAX_LINES", "has more than 1,000 lines"), ("MAX_BYTES", "has more than 1,?000 bytes")]
)
def test_a_file_beyond_a_limit_is_refused_before_its_rows_are_read(read, monkeypatch, limit, message):
    monkeypatch.setattr(candle_formats, limit, 1000)
    with pytest.raises(InputError, match=message):
        read(zipped("no candle\n" * 1001))


def test_a_file_that_is_read_whole_gets_no_warning(read, events):
    read(HEADER + rows())
    assert events == []


def test_a_missing_volume_is_0_and_is_told(read, events):
    assert read(HEADER + rows().replace("98.5,0", "98.5,NaN")) == CLEAN
    assert "line 3" in events[0].text


def test_one_warning_tells_what_was_rounded_and_skipped(read, events):
    text = rows().replace("99.95", "99.97").replace("102", "102.001").replace("7.5", "7.5004")
    assert read(HEADER + "2024-03-12 21:00" + ",null" * 5 + "\n" + text) == CLEAN
    (event,) = events
    assert event.event == "warning"
    assert all(part in event.text for part in ("99.97 to 99.95", "7.5004 to 7.500", "1 row", "line 2"))


@pytest.mark.parametrize(
    "name", ["Adj Close", "Volume USDT", "Vol.", "tick_volume", "Qty", "V", "close_time", "Local time", "High bid"]
)
@pytest.mark.parametrize("volume", ["volume", "remark"])
def test_a_column_that_looks_needed_is_read_or_named(read, events, volume, name):
    candles = read(f"time,open,high,low,close,{volume},{name}\n" + rows(end=",9")).candles
    is_read = candles[0].volume == 9000
    assert is_read or name in events[0].text


def test_binances_own_header_gives_no_warning(read, events):
    extras = "close_time,quote_volume,count,taker_buy_volume,taker_buy_quote_volume,ignore"
    assert read(f"open_time,open,high,low,close,volume,{extras}\n" + binance(1000)) == CLEAN
    assert not events


@pytest.mark.parametrize(
    ("names", "lots"),
    [
        ("Volume ACME,Volume BTC", 12_345),
        ("Volume BTC,Volume ACME", 9000),
        ("Volume USD,Volume ETH", 9000),
        ("volumefrom,volumeto", 12_345),
        ("Volume ETH,Volume BTC", 0),
        ("Volatility,Volume USD", 0),
    ],
)
def test_the_volume_is_that_of_the_base_asset_or_none(read, events, names, lots):
    assert read(f"time,open,high,low,close,{names}\n" + rows(end=",9")).candles[0].volume == lots
    assert "volume" in events[0].text


def test_candles_out_of_step_move_to_the_nearest_start_and_merge_there(read, events):
    times = ["00:00", "01:00", "02:00", "05:28:14", "06:28:14", "07:28:14", "07:45", "08:00", "09:00"]
    file = read("".join(f"2018-02-09 {time},{at},{at},{at},{at},1\n" for at, time in enumerate(times, 1)))
    assert file.interval == "1h"
    assert [each.time_ms % 86_400_000 / 3_600_000 for each in file.candles] == [0, 1, 2, 5, 6, 7, 8, 9]
    assert file.candles[-2][1:] == (140, 160, 140, 160, 2000)
    assert all(part in events[0].text for part in ("4 rows", "line 4", "1 row", "line 8"))


def test_days_stay_days_across_a_change_to_summer_time(read):
    days = ["07 00:00-05:00", "08 00:00-05:00", "11 00:00-04:00", "12 00:00-04:00", "13 00:00-04:00"]
    candles = read("".join(f"2024-03-{day},2,2,2,2\n" for day in days)).candles
    assert [(each.time_ms - candles[0].time_ms) / 86_400_000 for each in candles] == [0, 1, 4, 5, 6]


def test_without_pyarrow_the_error_tells_how_to_install_it(read, monkeypatch):
    monkeypatch.setitem(sys.modules, "pyarrow", None)
    with pytest.raises(InputError, match=r"Feather.*install.*pyarrow"):
        read(SAVED["Feather"])


def test_joined_zip_archives_are_refused_instead_of_read_in_part(read):
    with pytest.raises(InputError, match="several zip archives"):
        read(zipped(binance(1000)) * 2)


# --- several files -------------------------------------------------------------------------


def series(*hours, price=2):
    """Rows at these hours of 2024."""
    return "".join(f"{1_704_067_200 + round(hour * 3600)},{price},{price},{price},{price},1\n" for hour in hours)


@pytest.fixture
def read_files(tmp_path, monkeypatch, events):
    monkeypatch.chdir(tmp_path)

    def read_files(candles='"*.csv"', **files):
        for name, content in files.items():
            (tmp_path / f"{name}.csv").write_bytes(content.encode() if isinstance(content, str) else content)
        (instrument,) = read_venue("venue.toml", f"instruments.ACME.flow.candles = {candles}").instruments
        return read_candles(instrument.flow, INSTRUMENT, events.append)

    return read_files


@pytest.mark.parametrize("candles", ['"*.csv"', '["c.csv", "a.csv", "b.csv"]', '["[bc].csv", "?.csv"]'])
def test_files_of_any_form_and_order_that_overlap_give_the_candles_of_one(read_files, events, tmp_path, candles):
    (tmp_path / "._a.csv").write_bytes(b"what macOS keeps beside a file")
    last = zipped(binance(10**6).splitlines()[2])
    first = binance(1000).splitlines()[0]
    assert read_files(candles, a=last, b=first, c=json.dumps(numbers()[:2])) == CLEAN
    assert [event.text.partition(": ")[2] for event in events] == [
        "found no candles for 1:00:00 between c.csv and a.csv"
    ]


def test_a_name_that_only_looks_like_a_pattern_is_that_file(read_files):
    assert read_files('"a[1].csv"', **{"a[1]": rows(), "a1": series(0, 1)}) == CLEAN


@pytest.mark.parametrize(
    ("second", "message"),
    [
        (series(2) + series(1, price=3), "b.csv: line 2: this candle has the time of line 2 of a.csv, but other"),
        (series(3, 3.25, 3.5), "b.csv: has 15m candles, but a.csv has 1h candles"),
        (series(24, 48), "b.csv: has 1d candles, but a.csv has 1h candles"),
        (series(3) + series(4, price=-1), "b.csv: line 2: open '-1' is not above 0"),
        ("[[1704067200,3,3,3,3]]", "b.csv: row 1: this candle has the time of line 1 of a.csv"),
        ("01/02/2024,2,2,2,2,2\n", "b.csv: line 1: from here on, the dates may have the day or the month first"),
    ],
)
def test_a_mistake_among_files_names_the_file(read_files, second, message):
    with pytest.raises(InputError) as raised:
        read_files(a=series(0, 1, 2), b=second)
    assert message in str(raised.value)


@pytest.mark.parametrize(
    ("candles", "message"),
    [
        ('["a.csv", "*.zip"]', "*.zip: no file matches"),
        ('["a.csv", "b.csv"]', "b.csv: cannot be read"),
        ("[]", "candles: is an empty list"),
        ('["a.csv", 5]', "candles: this is not a path in quotes, or a list"),
        ("5", "candles: 5 is not a path in quotes, or a list"),
    ],
)
def test_each_entry_of_a_list_must_lead_to_a_file(read_files, candles, message):
    with pytest.raises(InputError) as raised:
        read_files(candles, a=series(0, 1))
    assert message in str(raised.value)


def test_one_file_decides_the_order_of_day_and_month_for_all(read_files):
    days = {name: f"01/{day}/2024 00:00,2,2,2,2\n01/{day}/2024 01:00,2,2,2,2\n" for name, day in (("a", 12), ("b", 13))}
    candles = read_files(**days).candles
    assert [(each.time_ms - candles[0].time_ms) // 3_600_000 for each in candles] == [0, 1, 24, 25]


def test_one_warning_tells_of_all_files_and_of_a_missing_one(read_files, events):
    without_volume = series(52, 53).replace(",1\n", "\n")
    file = read_files(a=series(0, 1, 2, 3, price=2.01), b=series(1, 2, price=2.01), c=without_volume, d=series(55))
    assert len(file.candles) == 7
    (event,) = events
    assert event.text.count("rounded") == 1
    assert "minimum size (first in c.csv)" in event.text
    assert "no candles for 2 days between a.csv and c.csv, the longest of 2 gaps" in event.text


def test_progress_and_the_limit_count_the_candles_of_all_files(read_files, events, monkeypatch):
    monkeypatch.setattr(candle_rows, "_PROGRESS_ROWS", 3)
    monkeypatch.setattr(candle_rows, "MAX_CANDLES", 4)
    with pytest.raises(InputError, match=r"c\.csv: line 1: the files have more than 4 candles"):
        read_files(a=series(0, 1), b=series(2, 3), c=series(4, 5))
    assert [event.text for event in events] == ["reading b.csv: 3 candles"]
