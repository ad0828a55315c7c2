"""The advice for a bot without fills follows from evidence."""

from contextlib import suppress

import pytest
from tests.bot_testing.backtest.played_by_hand import backtest, walk, write_candles
from websockets.exceptions import ConnectionClosed
from websockets.sync.client import connect

from matchengine.bot_testing.backtest.advice import Evidence, causes, without_fills
from matchengine.bot_testing.backtest.inside.link import Death
from matchengine.bot_testing.backtest.results import Conduct
from matchengine.bot_testing.bot_start.confinement import Connections
from matchengine.bot_testing.embedded.request_log import SentRequest

DEATH = Death("trader", 0, "KeyError", "bot.py:7")


def advice(
    *,
    operation="GET /api/v3/klines",
    deaths=(),
    causes=(),
    doubts=(),
    has_orders=False,
    has_crashed=False,
    **connections,
):
    conduct = Conduct(Connections(**connections), deaths, [], 0)
    request = SentRequest(operation, {}, (), 200, 0, "", False)
    return without_fills(None, Evidence(conduct, [request], (), causes, {*doubts}, has_orders, has_crashed))


@pytest.mark.parametrize(
    ("evidence", "words"),
    [
        ({}, "longer run"),
        ({"doubts": ["allowed"]}, "longer run"),
        ({"listening": [8080]}, "port 8080; if it waits for webhooks"),
        ({"blocked": ["model.test:443"]}, "kept from model.test:443"),
        ({"deaths": [DEATH]}, "trader has died of KeyError"),
        ({"has_crashed": True, "operation": "GET /api/v3/exchangeInfo"}, "it has crashed"),
        ({"refused_programs": ["the shell command curl"]}, "could not start the shell command curl"),
        ({"refused_programs": ["the unguarded program lscpu (for a library)"]}, "longer run"),
        ({"operation": "POST /api/v3/order/test"}, "only test orders"),
        ({"doubts": ["early_end"]}, "ended without an order"),
        ({"doubts": ["columns"]}, "follow the doubts"),
        ({"has_orders": True, "listening": [8080]}, "has not passed them"),
    ],
)
def test_a_longer_run_is_advised_only_where_it_can_help(evidence, words):
    (text,) = advice(**evidence)
    assert words in text
    assert ("longer run" in text) == (words == "longer run")


def test_one_cause_hides_no_other():
    past, died, blocked = advice(deaths=[DEATH], causes=["give it --past 2d"], blocked=["model.test:443"])
    assert "has died" in died
    assert "--past" in past
    assert "--allow" in blocked


@pytest.mark.ci
def test_a_silent_stream_comes_before_a_more_frequent_refusal(tmp_path):
    with backtest(write_candles(tmp_path / "BTCUSDT.csv", walk(5)), is_futures=True) as run:
        for _ in range(2):
            with pytest.raises(AssertionError, match="-2011"):
                run.send("DELETE", "order", symbol="BTCUSDT", orderId=7)
        with connect(f"{run.venue.url.replace('http', 'ws')}/public/ws/btcusdt@kline_1m"):
            silent, refused = causes(run.market, [], [], run.venue.refusals(), run.demands)
    assert "'btcusdt@kline_1m' is under /market" in silent
    assert "-2011" in refused


@pytest.mark.ci
def test_a_connection_that_the_venue_closes_is_among_the_refusals(tmp_path):
    with backtest(write_candles(tmp_path / "BTCUSDT.csv", walk(5))) as run:
        with connect(f"{run.venue.url.replace('http', 'ws')}/ws") as stream, suppress(ConnectionClosed):
            for _ in range(6):
                stream.send('{"id": 1, "method": "LIST_SUBSCRIPTIONS"}')
                stream.recv(timeout=60)
        assert [each.reason for each in run.venue.refusals()] == ["the connection was closed: Too many requests"]


def test_a_cancel_is_no_order(tmp_path):
    with backtest(write_candles(tmp_path / "BTCUSDT.csv", walk(5)), is_futures=True) as run:
        run.send("DELETE", "allOpenOrders", symbol="BTCUSDT")
        run.wait(seconds=1)
        assert not run.venue.has_taken_order()
        run.order("BUY", "0.01", "59000")
        run.wait(seconds=1)
        assert run.venue.has_taken_order()
