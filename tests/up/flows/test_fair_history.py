"""On candles of a fair walk, nothing that a bot sees or places earns it money."""

import itertools
import json
import math
import random
from collections import defaultdict
from datetime import UTC, datetime, timedelta
from statistics import fmean, stdev
from urllib.request import urlopen

import pytest
from tests.up.flows.live_venue import LiveVenue

from matchengine import BUY, SELL
from matchengine.testing import Venue
from matchengine.up.flows.candle_file import FileCandle
from matchengine.up.flows.candle_path import CLOSE, CandlePaths
from tiers import nightly

START = datetime(2030, 1, 7, tzinfo=UTC)
PAST = 200
#: The standard deviation of a candle's body.
SIGMA = 5000
MAX_T = 4
#: The distances of a stop and of its take-profit.
BRACKETS = ((100, 500), (500, 2000), (2000, 300))
TRAIL = 1000


def fair_candles(count):
    """Of a Brownian motion, whose extremes between two steps are drawn too.  The volume grows with the range."""
    chance = random.Random(1)
    steps = 50
    variance = SIGMA**2 / steps
    price = 6_000_000
    for minute in range(count):
        first = high = low = price
        for _ in range(steps):
            step = chance.gauss(0, math.sqrt(variance))
            up, down = (math.sqrt(step**2 + 2 * variance * chance.expovariate(1)) for _ in range(2))
            high = max(high, price + (step + up) / 2)
            low = min(low, price + (step - down) / 2)
            price += step
        yield FileCandle(
            1_709_251_200_000 + minute * 60_000, *(round(each) for each in (first, high, low, price, high - low))
        )


def sign(number):
    return (number > 0) - (number < 0)


def bets(before, candle, elapsed):
    """The position that each strategy takes until the close, after the share ``elapsed`` of the candle."""
    first, high, low, last = map(float, (candle.open, candle.high, candle.low, candle.close))
    move = sign(last - first)
    return {
        "dip": -move,
        "early dip": -move * (elapsed < 1 / 3),
        "deep dip": -move * (abs(last - first) > SIGMA * math.sqrt(elapsed)),
        "breakout": (last > float(before.high)) - (last < float(before.low)),
        "place in the range": sign(2 * last - high - low),
        "volume spike": move * (float(candle.volume) > elapsed * float(before.volume) / 2),
    }


def bets_on_book(book, last):
    bids, asks = (sum(float(level.quantity) for level in side[:3]) for side in (book.bids, book.asks))
    reach = float(book.asks[-1].price) + float(book.bids[-1].price) - 2 * last
    return {"imbalance": sign(bids - asks), "reach of the book": sign(reach)}


def place_exits(client, last, position, ids):
    """The orders that end a position of 1 or -1; returns the strategy of each order's id."""
    order = ("ACME", SELL if position > 0 else BUY, "0.001")
    trailing_id = next(ids)
    strategies = {trailing_id: "trailing stop"}
    client.market_order(*order, trail=str(TRAIL), cl_ord_id=trailing_id)
    for stop, profit in BRACKETS:
        limit_id, stop_id = next(ids), next(ids)
        client.new_order(*order, f"{last + position * profit:.0f}", cl_ord_id=limit_id)
        client.market_order(*order, stop_price=f"{last - position * stop:.0f}", partner=limit_id, cl_ord_id=stop_id)
        strategies[limit_id] = strategies[stop_id] = f"stop {stop}, take-profit {profit}"
    return strategies


def t_values(profits):
    """Of each strategy's profit before fees and spread.  A loss counts too, since the opposite strategy gains it."""
    return {name: abs(fmean(each)) / stdev(each) * math.sqrt(len(each)) for name, each in profits.items() if any(each)}


def profits_at_a_venue(directory, count):
    path = directory / "candles.csv"
    path.write_text("".join(",".join(map(str, candle)) + "\n" for candle in fair_candles(PAST + count)))
    file = f"instruments.ACME = {{ tick = '1', lot = '0.001', flow = {{ candles = '{path}', past = '{PAST}m' }} }}"
    chance = random.Random(2)
    profits = defaultdict(list)
    ids = itertools.count(1)
    next_report = 1
    with Venue(file, clock_start=START) as venue:
        client = venue.client(1)
        reader = venue.reader(1)
        for minute in range(count):
            seconds = chance.randrange(55)
            venue.advance(to=START + timedelta(minutes=minute, seconds=seconds))
            before, candle = reader.candles("ACME", "1m", since=START + timedelta(minutes=minute - 1)).candles
            last = float(candle.close)
            positions = bets(before, candle, seconds / 55) | bets_on_book(reader.depth("ACME"), last)
            position = chance.choice((-1, 1))
            strategies = place_exits(client, last, position, ids)
            venue.advance(to=START + timedelta(minutes=minute, seconds=59))
            client.cancel_all("ACME")
            close = float(reader.instrument_status("ACME").last_price)
            page = reader.executions(first=next_report)
            next_report = page.next
            exits = {strategies[each.cl_ord_id]: float(each.last_px) for each in page.reports}
            assert exits or abs(close - last) < 500
            for name in set(strategies.values()):
                profits[name].append(position * (exits.get(name, close) - last))
            for name, held in positions.items():
                profits[name].append(held * (close - last))
    return profits


def profits_on_paths(count):
    """The same by arithmetic, without a book and a trailing stop."""
    candles = list(fair_candles(PAST + count))
    paths = CandlePaths(candles, 1)
    chance = random.Random(2)
    profits = defaultdict(list)
    for at, candle in enumerate(candles[PAST:], PAST):
        path = paths.price_path(at)
        moment = chance.randrange(CLOSE)
        seen = [candle.open, *path.prices(0, moment)]
        last = seen[-1]
        volume = paths.volume_path(at, 1).lots_at(moment)
        unfinished = candle._replace(high=max(seen), low=min(seen), close=last, volume=volume)
        for name, held in bets(candles[at - 1], unfinished, moment / CLOSE).items():
            profits[name].append(held * (candle.close - last))
        coming = path.prices(moment, CLOSE)
        for stop, profit in BRACKETS:
            end = next((price for price in coming if not -stop < price - last < profit), candle.close)
            profits[stop, profit].append(min(max(end - last, -stop), profit))
    return profits


@pytest.mark.parametrize("count", [300, pytest.param(2000, marks=pytest.mark.ci)])
def test_no_strategy_gains_on_the_paths(count):
    found = t_values(profits_on_paths(count))
    assert max(found.values()) < MAX_T, found


@pytest.mark.timeout(1800)
@pytest.mark.parametrize("count", [pytest.param(60, marks=pytest.mark.ci), *nightly([2000])])
def test_no_strategy_gains_at_a_venue(tmp_path, count):
    found = t_values(profits_at_a_venue(tmp_path, count))
    assert max(found.values()) < MAX_T, found


def coarse_candles(count):
    """Of trades at a bid and an ask that are one tick apart, around a fair value that seldom leaves them."""
    chance = random.Random(1)
    value = 700.5
    for minute in range(count):
        prices = [math.floor(value := value + chance.gauss(0, 0.1)) + chance.randrange(2) for _ in range(40)]
        yield FileCandle(1_709_251_200_000 + minute * 60_000, prices[0], max(prices), min(prices), prices[-1], 1000)


def profits_at_the_best_prices(directory, candles, flow):
    """In ticks, of each fill until the close two minutes later.  The taker bets against the candle's move."""
    path = directory / "candles.csv"
    path.write_text("".join(",".join(map(str, candle)) + "\n" for candle in candles))
    file = f"instruments.ACME = {{ tick = '1', lot = '1', flow = {{ candles = '{path}', past = '{PAST}m', {flow} }} }}"
    chance = random.Random(2)
    with Venue(file, clock_start=START) as venue:
        maker, taker, reader = venue.client(1), venue.client(2), venue.reader(1)
        for minute in range(len(candles) - PAST - 2):
            venue.advance(to=START + timedelta(minutes=minute, seconds=chance.randrange(55)))
            maker.cancel_all("ACME")
            book = reader.depth("ACME")
            if move := sign(int(book.last_price) - candles[PAST + minute].open):
                taker.market_order("ACME", BUY if move < 0 else SELL, "1", cl_ord_id=minute + 1)
            side, best = chance.choice([(BUY, book.bids[0]), (SELL, book.asks[0])])
            maker.new_order("ACME", side, "1", best.price, cl_ord_id=minute + 1)
        fills = {"maker": venue.fills(1), "taker": venue.fills(2)}

    def profit(fill):
        later = candles[PAST + (fill.time - START) // timedelta(minutes=1) + 2].close
        return float(later - fill.price) * (1 if fill.side == BUY else -1)

    return {name: [*map(profit, own)] for name, own in fills.items()}


def signed_t(profits):
    return fmean(profits) / stdev(profits) * math.sqrt(len(profits))


@pytest.mark.ci
@pytest.mark.parametrize("candles", [fair_candles, coarse_candles])
def test_neither_a_maker_nor_a_taker_gains_under_a_backtests_rules(tmp_path, candles):
    profits = profits_at_the_best_prices(tmp_path, [*candles(PAST + 300)], "fills = 'through', spread = 1")
    assert max(map(signed_t, profits.values())) < MAX_T / 2, profits
    if candles is coarse_candles:
        assert fmean(profits["taker"]) > -0.75, "the taker pays no more than the real spread"


@pytest.mark.ci
def test_the_maker_exposes_fills_at_a_touch(tmp_path):
    profits = profits_at_the_best_prices(tmp_path, [*coarse_candles(PAST + 300)], "fills = 'touch', spread = 1")
    assert signed_t(profits["maker"]) > MAX_T / 2


ROUTES = ("depth", "trades", "aggTrades", "klines?interval=1m", "klines?interval=1h")
ROUTES += ("ticker/24hr", "ticker/price", "ticker/bookTicker")
SPOT_ROUTES = (*ROUTES, "avgPrice", "ticker", "ticker/tradingDay", "uiKlines?interval=1m")
CONTRACT_ROUTES = (*ROUTES, "premiumIndex", "markPriceKlines?interval=1m")


@pytest.mark.ci
@pytest.mark.parametrize(
    ("base", "table", "prefix", "routes", "is_live"),
    [
        ("binance", "instruments", "api/v3", SPOT_ROUTES, False),
        ("binance_futures", "contracts", "fapi/v1", CONTRACT_ROUTES, False),
        ("binance_futures", "contracts", "fapi/v1", CONTRACT_ROUTES, True),
    ],
    ids=["spot", "contract", "backstop"],
)
def test_files_that_are_equal_up_to_an_open_show_the_same_market_there(tmp_path, base, table, prefix, routes, is_live):
    kind = LiveVenue if is_live else Venue
    path = tmp_path / "candles.csv"
    flow = f"{table}.BTCUSDT.flow = {{ candles = '{path}', past = '2m' }}"

    def market_before(ending):
        rows = [*["60040,59960,60010,20"] * 4, ending]
        path.write_text("".join(f"{1_709_251_200_000 + at * 60_000},60000,{row}\n" for at, row in enumerate(rows)))
        seen = {}
        with kind(f"extends = '{base}'", flow, clock_start=START) as venue:
            venue.advance(minutes=2)
            for route in routes:
                name, _, query = route.partition("?")
                with urlopen(f"{venue.url}/{prefix}/{name}?symbol=BTCUSDT&{query}".rstrip("&")) as response:
                    seen[route] = json.load(response)
        return seen

    assert market_before("60001,60000,60001,2") == market_before("60005,51000,52000,900")


class TossedPath:
    """Straight lines through the four prices.  The order and the moments of the extremes are drawn."""

    def __init__(self, candle, *_):
        self.candle = candle
        chance = random.Random(candle.time_ms)
        moments = (0, *sorted(chance.sample(range(1, 60), 2)), 60)
        prices = (candle.open, *chance.sample((candle.low, candle.high), 2), candle.close)
        self.line = [candle.open]
        for (begin, first), (end, last) in itertools.pairwise(zip(moments, prices, strict=True)):
            self.line += [first + (last - first) * (step + 1) // (end - begin) for step in range(end - begin)]

    def price_at(self, moment):
        return self.line[moment]

    def prices(self, after, until):
        return self.line[after + 1 : until + 1]


def test_the_strategies_expose_a_tossed_coin(monkeypatch):
    monkeypatch.setattr("matchengine.up.flows.candle_path.PricePath", TossedPath)
    assert max(t_values(profits_on_paths(300)).values()) > MAX_T
