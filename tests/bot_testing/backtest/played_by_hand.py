"""A backtest whose bot is the test itself, so that it needs no process."""

import random
from contextlib import contextmanager
from pathlib import Path

from matchengine.bot_testing.backtest.demands import Demands
from matchengine.bot_testing.backtest.doubts import Circumstances, find_doubts
from matchengine.bot_testing.backtest.inputs import inputs_of
from matchengine.bot_testing.backtest.market import market_of_candles
from matchengine.bot_testing.backtest.report import Report
from matchengine.bot_testing.backtest.results import Conduct, collect
from matchengine.bot_testing.backtest.stepped_venue import SteppedVenue
from matchengine.bot_testing.bot_start.confinement import Connections
from matchengine.util.times import as_ms, from_ms
from signed_requests import rest_request

#: 2024-03-01.
FIRST_MS = 1_709_251_200_000


def write_candles(name, rows, minutes=1, first_ms=FIRST_MS):
    """Rows are open, high, low, close and volume.  None is a gap."""
    lines = [f"{first_ms + at * minutes * 60_000},{','.join(map(str, row))}\n" for at, row in enumerate(rows) if row]
    Path(name).write_text("".join(lines))
    return Path(name)


def walk(count, price=60_000, step=40, volume=500, seed=1):
    chance = random.Random(seed)
    rows = []
    for _ in range(count):
        path = [price, *(price := price + chance.randint(-step, step) for _ in range(4))]
        rows.append((path[0], max(path), min(path), price, volume))
    return rows


class Hand:
    def __init__(self, market, venue):
        self.market = market
        self.venue = venue
        self._prefix = "/fapi/v1/" if market.file.contract_asset else "/api/v3/"
        self._now_ms = market.start_ms
        self.demands = Demands(market, lambda: self._now_ms)
        venue.tell_requests(self.demands.note_request)

    def wait(self, **duration):
        self._now_ms = as_ms(self.venue.advance(**duration))

    def send(self, method, path, **terms):
        response = rest_request(method, self._prefix + path, self.venue.keys["alice"], **terms).send(self.venue.url)
        assert response.status == 200, response.body
        return response.body

    def read(self, path, **terms):
        response = rest_request("GET", self._prefix + path, None, **terms).send(self.venue.url)
        assert response.status == 200, response.body
        return response.body

    def order(self, side, quantity, price=None, symbol="BTCUSDT", **terms):
        kind = {"type": "LIMIT", "timeInForce": "GTC", "price": price} if price else {"type": "MARKET"}
        return self.send("POST", "order", symbol=symbol, side=side, quantity=quantity, **kind | terms)

    def report(self, *, has_ended_early=False, blocked=(), listening=(), **circumstances):
        conduct = Conduct(Connections(blocked=blocked, listening=listening), [], [], 0)
        began = from_ms(self.market.start_ms)
        played = self.venue.played_candles()
        results = collect(self.venue, "alice", began=began, ending="the end", conduct=conduct, played=played)
        doubts = find_doubts(
            results, Circumstances(self.market, self.demands, has_ended_early, self.venue.troubles, **circumstances)
        )
        return Report(results, doubts, inputs_of(results, self.market, ["python", "bot.py"], 1, 0))


@contextmanager
def backtest(*paths, past_s=120, **options):
    usual = {"marks": (), "funding": (), "is_futures": False, "funds": {}, "seed": 1}
    market = market_of_candles(paths, past_s=past_s, on_warning=lambda _: None, **usual | options)
    with SteppedVenue.of(market.file, market.start_ms) as venue:
        yield Hand(market, venue)
