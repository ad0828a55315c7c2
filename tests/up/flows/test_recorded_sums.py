"""Closed candles have the taker volume and the number of trades of Binance's files."""

import json
from datetime import UTC, datetime
from urllib.request import urlopen

import pytest
from websockets.sync.client import connect

from matchengine.gateways.web.market.recorded_sums import CandleSums, ClosedCandle, RecordedSums
from matchengine.testing import Venue

START = datetime(2030, 1, 7, tzinfo=UTC)
PRODUCTS = {"api/v3": ("binance", "instruments"), "fapi/v1": ("binance_futures", "contracts")}


def open_venue(directory, api="api/v3", minutes=1):
    """Candle number ``at`` has 1,000 + ``at`` trades, and its takers have bought ``at`` of 20."""
    path = directory / "candles.csv"
    starts_ms = [1_709_251_200_000 + at * minutes * 60_000 for at in range(12)]
    rows = [
        f"{ms},60000,60050,59950,60000,20,0,1200000.5,{1000 + at},{at},{at * 60_000},0\n"
        for at, ms in enumerate(starts_ms)
    ]
    path.write_text("".join(rows))
    base, table = PRODUCTS[api]
    flow = f"{table}.BTCUSDT.flow = {{ candles = '{path}', past = '{5 * minutes}m' }}"
    return Venue(f"extends = '{base}'", flow, clock_start=START)


def sums_of(venue, interval, api="api/v3"):
    """The volume, the notional, the trades, and the takers' two volumes."""
    with urlopen(f"{venue.url}/{api}/klines?symbol=BTCUSDT&interval={interval}") as response:
        return [[float(each) for each in (row[5], *row[7:11])] for row in json.load(response)]


@pytest.mark.parametrize("api", PRODUCTS)
def test_closed_candles_have_them_and_an_open_one_has_not(tmp_path, api):
    with open_venue(tmp_path, api) as venue:
        venue.advance(minutes=1, seconds=58)
        *closed, unfinished = sums_of(venue, "1m", api)
        assert closed == [[20, 1_200_000.5, 1000 + at, at, at * 60_000] for at in range(6)]
        assert unfinished[2] < 1000
        five_minutes, unfinished = sums_of(venue, "5m", api)
        assert five_minutes == [100, 6_000_002.5, 5010, 10, 600_000]
        assert unfinished[2] < 1000


@pytest.mark.parametrize(("api", "path"), [("api/v3", "ws"), ("fapi/v1", "market/ws")])
def test_a_stream_has_them_at_the_close(tmp_path, api, path):
    with open_venue(tmp_path, api) as venue, connect(f"{venue.ws_url}/{path}/btcusdt@kline_1m") as socket:
        venue.wait_until(venue.streams)
        venue.advance(minutes=1)
        while not (candle := json.loads(socket.recv())["k"])["x"]:
            assert candle["n"] < 1000
    assert (candle["n"], candle["V"], candle["Q"]) == (1005, "5.00000000", "300000.00000000")


def test_a_part_of_a_candle_does_not_get_the_sums_of_the_whole(tmp_path):
    with open_venue(tmp_path, minutes=5) as venue:
        venue.advance(minutes=6)
        assert max(trades for _, _, trades, _, _ in sums_of(venue, "1m")) < 1000


def test_a_restart_continues_after_half_a_record_and_counts_no_candle_twice(tmp_path):
    first, second = (ClosedCandle(start_ms, start_ms + 60_000, CandleSums(trades=7)) for start_ms in (0, 60_000))
    sums = RecordedSums(tmp_path, "A/B")
    sums.add([first])
    sums.path.write_bytes(sums.path.read_bytes() + b"half")
    sums.add([first, second])
    (row,) = sums.in_rows([[0, "1", "1", "1", "1", "1", 179_999, "1", 4, "1", "1", "0"]], 180_000)
    assert row[8] == 14
