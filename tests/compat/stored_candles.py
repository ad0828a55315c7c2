"""What a release stores of a contract that follows files of candles, marks and funding rates.

The venue stops inside a candle.  The path there is random, so the questions are about whole candles.
"""

import stored_venue
from exchange_under_test import Exchange, must
from stored_answers import END_OF_READING
from surface_of_backtests import FIRST_CANDLE_S, write_candles

VENUE = """\
extends = "binance_futures"

[venue]
port = 0
web = "127.0.0.1:0"
test = true
clock_start = 2024-03-01T07:58:00Z
clock_speed = 0
max_client_connections = 500

[contracts.BTCUSDT.flow]
candles = "candles.csv"
marks = "marks.csv"
funding = "funding.csv"
past = "2m"
seed = 7
fills = "through"
spread = 1

[accounts.alice]
hedge_mode = true
leverage = 7
margin_type = "isolated"
"""


def advance(exchange, seconds):
    must(exchange.run(f"test advance --seconds {seconds} --file up-candles.toml"))


def write(folder):
    (folder / "up-candles.toml").write_text(VENUE)
    write_candles(folder / "candles.csv", 50_000)
    write_candles(folder / "marks.csv", 50_002)
    (folder / "funding.csv").write_text("time,funding_rate\n2024-03-01 08:00,0.0003\n")
    with Exchange(folder) as exchange:
        stored_venue.start(exchange, "candles")
        advance(exchange, 90)


def directory_of_up(exchange):
    """The files play on from their bookmarks, through the funding time."""
    stored_venue.start(exchange, "candles")
    yield END_OF_READING, exchange
    advance(exchange, 160)
    query = f"symbol=BTCUSDT&startTime={FIRST_CANDLE_S * 1000}&limit=6"
    for route in ("klines", "markPriceKlines"):
        _, candles = exchange.request(f"GET /fapi/v1/{route} {query}&interval=1m")
        yield route, [candle[:6] for candle in candles]
    _, fundings = exchange.request(f"GET /fapi/v1/fundingRate {query}")
    yield "funding rates", [funding["fundingRate"] for funding in fundings]
    yield "wallet", must(exchange.call("futures wallet --json")).last


KINDS = {"directory with candles": directory_of_up}
