"""The advice for a bot without fills follows from evidence."""

import pytest
from tests.backtest.played_by_hand import backtest, walk, write_candles

from matchengine.backtest.advice import Evidence, without_fills
from matchengine.backtest.confinement import Connections
from matchengine.backtest.inside.link import Death
from matchengine.backtest.results import Conduct
from matchengine.embedded.request_log import SentRequest

DEATH = Death("trader", 0, "KeyError", "bot.py:7")


def advice(*, operation="GET /api/v3/klines", deaths=(), causes=(), doubts=(), has_orders=False, **connections):
    conduct = Conduct(Connections(**connections), deaths, [], 0)
    request = SentRequest(operation, {}, (), 200, 0, "", False)
    return without_fills(None, Evidence(conduct, [request], (), causes, {*doubts}, has_orders))


@pytest.mark.parametrize(
    ("evidence", "words"),
    [
        ({}, "longer run"),
        ({"doubts": ["allowed"]}, "longer run"),
        ({"listening": [8080]}, "port 8080; if it waits for webhooks"),
        ({"blocked": ["model.test:443"]}, "kept from model.test:443"),
        ({"deaths": [DEATH]}, "trader has died of KeyError"),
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
    died, past, blocked = advice(deaths=[DEATH], causes=["give it --past 2d"], blocked=["model.test:443"])
    assert "has died" in died
    assert "--past" in past
    assert "--allow" in blocked


def test_a_cancel_is_no_order(tmp_path):
    with backtest(write_candles(tmp_path / "BTCUSDT.csv", walk(5)), is_futures=True) as run:
        run.send("DELETE", "allOpenOrders", symbol="BTCUSDT")
        run.wait(seconds=1)
        assert not run.venue.has_taken_order()
        run.order("BUY", "0.01", "59000")
        run.wait(seconds=1)
        assert run.venue.has_taken_order()
