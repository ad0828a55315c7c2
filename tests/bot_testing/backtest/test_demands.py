"""No route or stream tells a bot about the market without the report's knowledge."""

import pytest

from matchengine.bot_testing.backtest.demands import Subject, subjects_of
from matchengine.gateways.web.futures.operations import FUTURES_OPERATIONS
from matchengine.gateways.web.spot.operations import OPERATIONS

WITHOUT_MARKET_DATA = ("/ping", "/time", "/exchangeInfo", "/system/status", "/listenKey")


def test_each_route_with_market_data_has_subjects_also_by_websocket():
    for each in (*OPERATIONS, *FUTURES_OPERATIONS):
        route = f"{each.method} /{each.path}"
        has_market_data = not each.is_signed and not route.endswith(WITHOUT_MARKET_DATA)
        assert bool(subjects_of(route)) == has_market_data, route
        if each.name:
            assert subjects_of(each.name) == subjects_of(route), each.name


@pytest.mark.parametrize(
    ("streams", "subjects"),
    [
        ("x@markPrice@1s !markPrice@arr", {Subject.MARKS, Subject.INDEX, Subject.FUNDING}),
        ("x@kline_1m x_perpetual@continuousKline_1h", {Subject.CANDLES, Subject.VOLUME}),
        ("x@trade x@aggTrade", {Subject.TRADES}),
        ("x@depth x@depth5@100ms", {Subject.DEPTH}),
        ("x@bookTicker x@avgPrice", {Subject.PRICES}),
        ("x@ticker x@ticker_1h !miniTicker@arr", {Subject.PRICES, Subject.VOLUME}),
    ],
)
def test_the_subjects_of_streams(streams, subjects):
    for name in streams.split():
        assert set(subjects_of(name)) == subjects, name
