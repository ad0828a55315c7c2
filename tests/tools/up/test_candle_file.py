"""Files of candles, as Binance publishes them and as people save them."""

import io
import zipfile
from datetime import UTC, datetime, timedelta

import pytest

from matchengine.errors import InputError
from matchengine.tools.up import candle_file
from matchengine.tools.up.candle_file import CandleFile, FileCandle, read_candles
from matchengine.tools.venue_file.model import InstrumentEntry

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


@pytest.fixture
def read(tmp_path):
    def read(content):
        (path := tmp_path / "candles.csv").write_bytes(content.encode() if isinstance(content, str) else content)
        return read_candles(path, INSTRUMENT, print)

    return read


SAVED = {
    "spot": zipped(binance(1000)),
    "spot in microseconds": zipped(binance(10**6)),
    "futures": "open_time,open,high,low,close,volume,close_time,quote_volume,count,a,b,ignore\n" + binance(1000),
    "seconds": rows(lambda time: int(time.timestamp())),
    "newest first": HEADER + "".join(reversed(rows().splitlines(keepends=True))),
    "overlapping downloads": HEADER + rows() + rows(),
    "a title and other columns": "Prices of ACME\n\nDate,OPEN,High,Low,Close,Vol.,Adj Close\n" + rows(end=",5"),
    "another order": "".join(",".join(reversed(line.split(","))) + "\n" for line in (HEADER + rows()).splitlines()),
    "semicolons": "\ufeff" + german(HEADER + rows(), ";").replace("\n", "\r\n"),
    "semicolons without a header": german(binance(1000), ";"),
    "Unicode text": german(HEADER + rows(), "\t").encode("utf-16"),
    "two columns for the time": "<DATE>," + HEADER + rows(lambda time: f"{time:%Y.%m.%d,%H:%M:%S}"),
    "days of a spreadsheet": HEADER + rows(lambda time: f"{time.timestamp() / 86_400 + 25_569:.8f}"),
    "an offset": HEADER + rows(lambda time: f"{time + timedelta(hours=2):%Y-%m-%dT%H:%M:%S}+02:00"),
    **{
        form: HEADER + rows(lambda time, form=form: time.strftime(form))
        for form in ("%d.%m.%Y %H:%M", "%d/%m/%Y %H:%M", "%m/%d/%y %I:%M %p", "%d %b %Y %H:%M", '"%B %d, %Y %H:%M"')
    },
}


@pytest.mark.parametrize("form", SAVED)
def test_each_form_gives_the_same_candles(read, form):
    assert read(SAVED[form]) == CLEAN


@pytest.mark.parametrize("header", ["time,open,high,low,close\n", ""])
def test_the_volume_is_optional(read, header):
    assert [each.volume for each in read(header + "2024-01-01,2,2,2,2\n2024-01-02,2,2,2,2\n").candles] == [0, 0]


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("99.95", "99.97", "line 2: low '99.97' is not a multiple of the tick 0.05 of ACME; give the instrument a"),
        ("99.95", "0.5", "line 2: low '0.5' is below the low_price 1 of ACME"),
        ("1200", "9001", "line 4: high '9001' is above the high_price 9000 of ACME"),
        ("99.95", "-5", "line 2: low '-5' is not above 0"),
        ("99.95", "", "line 2: low '' is not a number"),
        ("7.5", "-1", "line 4: volume '-1' is below 0"),
        ("102", "100", "line 2: open 100.50, high 100.00, low 99.95, close 101.00: the open and the close are not"),
        ("03-13", "02-30", "line 4: time '2024-02-30 01:00' is not a date and time that exists"),
        ("2024-03-13 01:00", "Total", "line 4: time 'Total' is not a time such as"),
        ("2024-03-13 01:00", "1.71029E+12", "line 4: time '1.71029E+12' may have been rounded by a spreadsheet"),
        ("23:00", "22:00", "line 3: this candle has the time of line 2, but other values"),
        ("23:00", "22:07", "line 3: the time is 420 s after line 2, which is not one of the intervals 1s, 1m"),
        ("01:00", "01:30", "line 4: the time is 9000 s after line 3, which is not a multiple of the interval 1h"),
        ("time,", "when,", "line 1: the header has no column for the time; name it one of open_time"),
        ("close", "price", "line 1: there is no column close"),
        (rows(), "", "has 0 candles"),
        (rows(), "01/02/2024,2,2,2,2,2\n01/03/2024,2,2,2,2,2\n", "the dates may have the day or the month first"),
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
    monkeypatch.setattr(candle_file, limit, 1000)
    with pytest.raises(InputError, match=message):
        read(zipped("no candle\n" * 1001))
