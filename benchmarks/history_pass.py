"""Test venues that follow candles of one minute: history_pass.py history CANDLES, or history_pass.py polling STEPS

CANDLES is the length of a long advance, and STEPS the number of minutes in which a bot polls.
Prints this process's CPU time for one candle or one request, in ms by row, as JSON.
Earlier releases run this file too, so it uses only names that they have.
"""

import hmac
import json
import math
import sys
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from datetime import UTC, datetime, timedelta
from functools import partial
from http.client import HTTPConnection
from pathlib import Path
from random import Random
from statistics import median
from tempfile import TemporaryDirectory
from typing import Any
from urllib.parse import urlencode

from matchengine.testing import Venue

_BEGIN = datetime(2024, 3, 1, tzinfo=UTC)
_SYMBOL = "BTCUSDT"
#: The candles before a venue opens, of which the bot reads the last hundred.
_SHORT_PAST = 120
#: A past is this many times as long as an advance, so that the venue's start is a small part of it.
_PAST_FACTOR = 20
#: An advance has this many times as many candles as there are single steps.
_STEPS_DIVISOR = 4
#: The candles of the past for each step of a polling bot; 60 steps have 21 days, and so 500 hours.
_PAST_PER_STEP = 504
#: The distances of the grid's orders from the price.
_GRID = [sign * rung / 200 for rung in range(1, 11) for sign in (-1, 1)]


def write_walk(path: Path, minutes: int) -> None:
    """A random walk, with a deviation of 0.08 % in a minute."""
    random = Random(1)
    close = 60_000.0
    with path.open("w") as file:
        print("timestamp,open,high,low,close,volume", file=file)
        for minute in range(minutes):
            opening = close
            close *= math.exp(random.gauss(0, 0.0008))
            wick = opening * 0.0003
            prices = (opening, max(opening, close) + wick, min(opening, close) - wick, close)
            time_ms = int((_BEGIN + timedelta(minutes=minute)).timestamp()) * 1000
            print(time_ms, *(f"{each:.2f}" for each in prices), random.randint(5, 50), sep=",", file=file)


def _venue(walk: Path, past: int) -> Venue:
    return Venue(
        'extends = "binance"',
        'accounts.alice.funds = { USDT = "1000000", BTC = "10" }',
        f'instruments.{_SYMBOL}.flow = {{ candles = {json.dumps(str(walk))}, past = "{past}m" }}',
        clock_start=_BEGIN + timedelta(minutes=past),
    )


class _Trader:
    """Alice, on one HTTP connection."""

    def __init__(self, venue: Venue) -> None:
        self._key = venue.keys["alice"]
        self._http = HTTPConnection(venue.url.partition("//")[2])

    def close(self) -> None:
        self._http.close()

    def public(self, path: str, **parameters: Any) -> bytes:
        return self._send("GET", path, urlencode(parameters))

    def signed(self, method: str, path: str, **parameters: Any) -> bytes:
        query = urlencode({**parameters, "timestamp": int(time.time() * 1000)})
        signature = hmac.new(self._key.secret.encode(), query.encode(), "sha256").hexdigest()
        return self._send(method, path, f"{query}&signature={signature}")

    def _send(self, method: str, path: str, query: str) -> bytes:
        self._http.request(method, f"/api/v3/{path}?{query}", headers={"X-MBX-APIKEY": self._key.key})
        response = self._http.getresponse()
        if response.status != 200:
            raise RuntimeError(f"{method} {path}: {response.read()!r}")
        return response.read()


@contextmanager
def _trading(walk: Path, grid: list[float], past: int = _SHORT_PAST) -> Iterator[tuple[Venue, _Trader]]:
    """A new venue, in which the orders of ``grid`` rest."""
    with _venue(walk, past) as venue, closing(_Trader(venue)) as trader:
        middle = float(json.loads(trader.public("ticker/price", symbol=_SYMBOL))["price"])
        for distance in grid:
            terms = {"side": "SELL" if distance > 0 else "BUY", "price": f"{middle * (1 + distance):.2f}"}
            trader.signed("POST", "order", symbol=_SYMBOL, type="LIMIT", timeInForce="GTC", quantity="0.01", **terms)
        yield venue, trader


def history(walk: Path, candles: int) -> dict[str, float]:
    costs_ms = {}

    @contextmanager
    def measured(row: str, count: int) -> Iterator[None]:
        began_s = time.process_time()
        yield
        costs_ms[row] = 1000 * (time.process_time() - began_s) / count

    past = _PAST_FACTOR * candles
    steps = candles // _STEPS_DIVISOR
    write_walk(walk, _SHORT_PAST + past)
    with _venue(walk, _SHORT_PAST):
        pass  # the first venue imports modules
    with measured("past", past), _venue(walk, past):
        pass
    for row, grid in (("idle", []), ("grid", _GRID)):
        with _trading(walk, grid) as (venue, _), measured(row, candles):
            venue.advance(minutes=candles)
    with _trading(walk, _GRID) as (venue, _), measured("step", steps):
        for _ in range(steps):
            venue.advance(minutes=1)
    with _trading(walk, _GRID) as (venue, trader), measured("bot", steps):
        for _ in range(steps):
            venue.advance(minutes=1)
            trader.public("klines", symbol=_SYMBOL, interval="1m", limit=100)
            trader.signed("GET", "openOrders", symbol=_SYMBOL)
    return costs_ms


def polling(walk: Path, steps: int) -> dict[str, float]:
    past = _PAST_PER_STEP * steps
    write_walk(walk, past + steps + 1)
    with _trading(walk, _GRID, past) as (venue, trader):
        public = partial(trader.public, symbol=_SYMBOL)
        signed = partial(trader.signed, symbol=_SYMBOL)
        requests = {
            "ping": partial(trader.public, "ping"),
            "price": partial(public, "ticker/price"),
            "ticker of 24 hours": partial(public, "ticker/24hr"),
            "book": partial(public, "depth", limit=20),
            "500 candles of a minute": partial(public, "klines", interval="1m"),
            "500 candles of an hour": partial(public, "klines", interval="1h"),
            "account": partial(trader.signed, "GET", "account", omitZeroBalances="true"),
            "open orders": partial(signed, "GET", "openOrders"),
            "market order": partial(signed, "POST", "order", side="BUY", type="MARKET", quantity="0.001"),
        }
        samples_s = {row: [] for row in requests}
        for _ in range(steps):
            venue.advance(minutes=1)
            for row, send in requests.items():
                began_s = time.process_time()
                send()
                samples_s[row].append(time.process_time() - began_s)
    costs_ms = {row: 1000 * median(samples) for row, samples in samples_s.items()}
    return costs_ms | {"all": sum(costs_ms.values())}


if __name__ == "__main__":
    with TemporaryDirectory() as directory:
        measure = {"history": history, "polling": polling}[sys.argv[1]]
        print(json.dumps(measure(Path(directory, "walk.csv"), int(sys.argv[2]))))
