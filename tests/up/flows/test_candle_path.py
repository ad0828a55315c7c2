"""The rules of the path inside a candle, for candles of any shape."""

import random

import pytest

from matchengine.up.flows.candle_file import FileCandle
from matchengine.up.flows.candle_path import CLOSE, CandlePaths, outline


def odd_candles(wicks):
    chance = random.Random(1)
    candles = []
    for at in range(70):
        first = chance.choice((1000, 10**17))
        close = first + chance.choice((0, 1, -1, 90, -90))
        high = max(first, close) + chance.choice(wicks)
        low = min(first, close) - chance.choice(wicks)
        candles.append(FileCandle(at * 60_000, first, high, low, close, 5000))
    return candles


@pytest.mark.parametrize("wicks", [(0, 0, 1, 5), (0, 1, 400)])
def test_a_path_has_the_prices_of_its_candle(wicks):
    candles = odd_candles(wicks)
    paths = CandlePaths(candles, 1)
    for at, candle in enumerate(candles):
        path = paths.price_path(at)
        prices = path.prices(0, CLOSE)
        assert (max(prices), min(prices), prices[-1]) == (candle.high, candle.low, candle.close)
        assert set(path.outline(0, CLOSE)) == set(outline(prices))
        assert path.prices(16, 17)[-1] == path.price_at(17)


def test_later_candles_do_not_change_a_path():
    candles = odd_candles((3, 20))
    whole, cut = (CandlePaths(each, 1).price_path(40) for each in (candles, candles[:41]))
    assert whole.prices(0, CLOSE) == cut.prices(0, CLOSE)


def test_the_volume_so_far_does_not_tell_of_a_spike():
    *earlier, candle = odd_candles((3, 20))
    seen = []
    for volume in 6000, 900_000:
        path = CandlePaths([*earlier, candle._replace(volume=volume)], 1).volume_path(len(earlier), 2)
        assert path.lots_at(CLOSE) == volume
        seen.append([path.lots_at(moment) for moment in range(CLOSE)])
    assert seen[0] == seen[1] == sorted(set(seen[0]))


@pytest.mark.ci
@pytest.mark.parametrize("wicks", [(0, 0, 1, 5), (0, 1, 400)])
def test_the_outline_of_a_part_of_a_path_misses_none_of_its_prices(wicks):
    candles = odd_candles(wicks)
    paths = CandlePaths(candles, 1)
    for path in map(paths.price_path, range(len(candles))):
        for moments in ((0, 7), (7, 8), (8, 31), (31, CLOSE)):
            assert path.outline(*moments) == outline(path.prices(*moments))
