"""Each doubt appears where it applies, and not in the run that differs only in that."""

from decimal import Decimal
from itertools import groupby
from pathlib import Path

import pytest
from tests.bot_testing.backtest.played_by_hand import FIRST_MS, backtest, write_candles

from matchengine.bot_testing.backtest.report import as_text
from matchengine.bot_testing.backtest.report_data import as_json
from matchengine.bot_testing.backtest.report_page import as_html
from matchengine.up.venue_file.model import FuturesSettings

pytestmark = pytest.mark.ci

STILL = (60_000, 60_010, 59_990, 60_000, 10)
HOUR_MS = 3_600_000
with_and_without = pytest.mark.parametrize("applies", [True, False])


@pytest.fixture(autouse=True)
def in_own_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def counts(report):
    return {doubt.kind: doubt.count for doubt in report.doubts}


def test_a_large_fill_stands_under_the_result_in_every_form():
    with backtest(write_candles("BTCUSDT.csv", [STILL] * 3 + [(*STILL[:4], 0.3)] * 2)) as run:
        run.order("BUY", "0.03")
        run.wait(minutes=1)
        run.order("BUY", "0.09")
        report = run.report()
    (doubt,) = as_json(report)["doubts"]
    assert (doubt["kind"], doubt["count"], float(doubt["share_of_turnover"])) == ("volume", 1, pytest.approx(0.75))
    for text in as_text(report), as_html(report):
        assert text.index("Result") < text.index("1 fill in BTCUSDT (75% of the turnover)") < text.index("Largest draw")


@pytest.mark.parametrize(("fills", "price", "doubts"), [("touch", 59_990, {"touch": 1}), ("touch", 59_995, {})])
def test_a_fill_at_a_touch(fills, price, doubts):
    with backtest(write_candles("BTCUSDT.csv", [STILL] * 5), fills=fills) as run:
        run.order("BUY", "0.01", price)
        run.wait(minutes=1)
        report = run.report()
    assert (len(report.results.fills), counts(report)) == (1, doubts)


@with_and_without
def test_a_fill_in_a_gap(applies):
    with backtest(write_candles("BTCUSDT.csv", [STILL] * 3 + [None] + [STILL] * 3)) as run:
        run.wait(minutes=1 if applies else 2)
        run.order("BUY", "0.01")
        run.wait(minutes=1)
        report = run.report()
    assert counts(report) == ({"gap": 1} if applies else {})
    assert report.inputs.markets[0].missing_candles == 1


@pytest.mark.parametrize(("is_futures", "maker", "taker"), [(False, "0.1", "0.1"), (True, "0.02", "0.05")])
def test_the_inputs_state_the_fees_and_an_assumed_funding_without_a_doubt(is_futures, maker, taker):
    with backtest(write_candles("BTCUSDT.csv", [STILL] * 5), is_futures=is_futures) as run:
        report = run.report()
    text = " ".join(as_text(report).split())
    assert f"maker's fee {maker}%, taker's fee {taker}%" in text
    assert ("a constant funding rate is assumed" in text, counts(report)) == (is_futures, {})
    assert Decimal(as_json(report)["inputs"]["markets"][0]["taker_fee"]) == Decimal(taker) / 100


@pytest.mark.parametrize(("is_futures", "symbol", "taker"), [(False, "BTCUSDT", "0.1"), (True, "BTCUSDT-PERP", "0.05")])
def test_the_inputs_state_the_accounts_own_fees(is_futures, symbol, taker):
    with backtest(write_candles("BTCUSDT.csv", [STILL] * 5), is_futures=is_futures) as run:
        run.venue.client("alice").set_fees(1, symbol, maker_fee=70)
        report = run.report()
    assert f"maker's fee 0.007%, taker's fee {taker}%" in " ".join(as_text(report).split())


@pytest.mark.parametrize(
    ("seconds", "other", "dip", "doubts"),
    [
        (20, "traded", 1000, {"several_markets": 2}),
        (20, "read", 1000, {"several_markets": 1}),
        (20, "traded", 10, {}),
        (20, "", 1000, {}),
        (0, "traded", 1000, {}),
    ],
)
def test_several_markets_inside_one_candle(seconds, other, dip, doubts):
    rows = [STILL] * 2 + [(60_000, 60_000, 60_000 - dip, 60_000, 10)] + [STILL] * 2
    with backtest(write_candles("BTCUSDT.csv", rows), write_candles("ETHUSDT.csv", rows)) as run:
        run.wait(seconds=seconds)
        if other == "traded":
            run.order("BUY", "0.01", symbol="ETHUSDT")
        elif other == "read":
            run.read("ticker/bookTicker")
        run.order("BUY", "0.01")
        run.wait(seconds=60 - seconds)
        assert counts(run.report()) == {}, "so far it is a savings plan"
        run.order("SELL", "0.009")
        assert counts(run.report()) == doubts


@pytest.mark.parametrize("is_futures", [False, True])
@pytest.mark.parametrize(
    ("candle", "exit_price", "amounts"),
    [
        ((59_410, 61_000, 59_000, 61_000), 59_400, ["108"]),
        ((60_590, 61_000, 59_000, 59_000), 60_600, ["108"]),
        ((60_000, 61_000, 59_500, 60_000), 60_600, []),
        ((60_610, 61_000, 59_000, 59_000), 60_600, []),
    ],
    ids=["stop first", "target first", "only the target", "target at the open"],
)
def test_a_candle_that_reaches_a_stop_and_its_target(is_futures, candle, exit_price, amounts):
    with backtest(write_candles("BTCUSDT.csv", [STILL] * 3 + [(*candle, 50), STILL]), is_futures=is_futures) as run:
        sell = {"symbol": "BTCUSDT", "side": "SELL"}
        if is_futures:
            run.order("BUY", "0.09")
            closing = sell | {"algoType": "CONDITIONAL", "closePosition": "true"}
            run.send("POST", "algoOrder", type="STOP_MARKET", triggerPrice=59_400, **closing)
            run.send("POST", "algoOrder", type="TAKE_PROFIT_MARKET", triggerPrice=60_600, **closing)
        else:
            run.order("BUY", "0.1")
            target = {"aboveType": "LIMIT_MAKER", "abovePrice": 60_600}
            stop = {"belowType": "STOP_LOSS", "belowStopPrice": 59_400}
            run.send("POST", "orderList/oco", quantity="0.09", **sell, **target, **stop)
        run.wait(minutes=2)
        report = run.report()
    assert abs(report.results.fills[-1].price - exit_price) < 20
    assert [(each["kind"], each["amount"]) for each in as_json(report)["doubts"]] == [
        ("stop_or_target", amount) for amount in amounts
    ]


def test_the_real_move_after_an_early_fill_is_no_doubt():
    rows = [STILL] * 2 + [(60_000, 61_000, 60_000, 61_000, 10)] + [STILL] * 2
    with backtest(write_candles("BTCUSDT.csv", rows), write_candles("ETHUSDT.csv", rows)) as run:
        run.wait(seconds=5)
        run.read("ticker/price")
        run.order("BUY", "0.1")
        run.wait(seconds=55)
        run.order("SELL", "0.09")
        assert counts(run.report()) == {}


def test_a_spike_of_volume_that_the_open_candle_hides():
    rows = [STILL] * 22 + [(*STILL[:4], 100)] * 4 + [STILL]
    with backtest(write_candles("BTCUSDT.csv", rows, minutes=15), past_s=21 * 900) as run:

        def doubts_after_look(minute, interval="15m", **terms):
            run.wait(minutes=minute)
            run.read("klines", symbol="BTCUSDT", interval=interval, limit=2, **terms)
            run.wait(minutes=15 - minute)
            return counts(run.report())

        assert doubts_after_look(14) == {}, "there is no spike yet"
        assert doubts_after_look(1) == {}
        assert doubts_after_look(14, "1h") == {}
        assert doubts_after_look(14, endTime=FIRST_MS + HOUR_MS) == {}
        assert doubts_after_look(14) == {"open_volume": 1}
        run.demands.note_streams(["btcusdt@kline_15m"])
        assert counts(run.report()) == {"open_volume": 4}


@pytest.mark.parametrize("has_marks", [False, True])
def test_made_up_signals_of_a_contract(has_marks):
    candles = write_candles("BTCUSDT.csv", [STILL] * 5)
    with backtest(candles, is_futures=True, marks=[candles] * has_marks) as run:
        for route in "premiumIndex", "openInterest", "depth":
            run.read(route, symbol="BTCUSDT")
        assert {*counts(run.report())} == {"funding", "open_interest", "depth", "index" if has_marks else "marks"}


def test_a_bot_that_listens_and_never_trades():
    with backtest(write_candles("BTCUSDT.csv", [STILL] * 5)) as run:
        assert counts(run.report(listening=[8080])) == {"webhooks": 1}
        run.order("BUY", "0.01")
        assert counts(run.report(listening=[8080])) == {}


def test_children_that_may_have_looked_idle():
    with backtest(write_candles("BTCUSDT.csv", [STILL] * 5)) as run:
        assert counts(run.report(has_unwatched_children=True)) == {"children": 1}


@pytest.mark.parametrize(("seconds", "doubts"), [(59.95, {"inside_candle": 10}), (59.9, {})])
def test_a_fill_is_inside_a_candle_from_the_first_step_of_its_path(seconds, doubts):
    rising = [(price, price + 600, price, price + 600, 500) for price in range(60_000, 68_000, 600)]
    with backtest(
        write_candles("BTCUSDT.csv", rising, minutes=60),
        past_s=3600,
        funds={"USDT": "9000", "BTC": "0.001"},
    ) as run:
        run.wait(seconds=seconds)
        for _ in range(10):
            run.order("BUY", "0.01")
            run.wait(hours=1)
        assert counts(run.report()) == doubts


def test_requests_beyond_the_files():
    with backtest(write_candles("BTCUSDT.csv", [STILL] * 30, minutes=60), past_s=24 * 3600) as run:
        run.read("klines", symbol="BTCUSDT", interval="1h", limit=25)
        run.read("klines", symbol="BTCUSDT", interval="4h", startTime=0, limit=1)
        run.read("ticker/price")
        assert counts(run.report()) == {}
        run.read("klines", symbol="BTCUSDT", interval="1h", limit=26)
        run.read("klines", symbol="BTCUSDT", interval="1d", limit=11)
        run.read("klines", symbol="BTCUSDT", interval="4h", startTime=FIRST_MS)
        run.read("klines", symbol="BTCUSDT", interval="15m", limit=4)
        run.read("aggTrades", symbol="BTCUSDT")
        report = run.report()
    assert counts(report) == {"history": 3, "interval": 1, "trades": 1}
    assert "--past 10d" in report.doubts[0].remedy


def test_candles_from_files_without_a_volume():
    with backtest(write_candles("BTCUSDT.csv", [STILL[:4]] * 5)) as run:
        run.read("klines", symbol="BTCUSDT", interval="1m", limit=2)
        assert counts(run.report()) == {"columns": 1}


@pytest.mark.parametrize(
    ("hours", "doubts", "paid"),
    [(None, {"funding": 2}, "-1.2"), ((4, 8, 12, 16), {}, "-24"), ((8,), {"funding": 1}, "-6")],
)
def test_funding_is_paid_at_the_hours_of_its_file_or_called_an_assumption(hours, doubts, paid):
    rates = Path("BTCUSDT-rates.csv")
    rates.write_text("time,funding_rate\n" + "".join(f"{FIRST_MS + hour * HOUR_MS},0.001\n" for hour in hours or ()))
    candles = write_candles("BTCUSDT.csv", [STILL] * 20, minutes=60)
    with backtest(candles, past_s=3600, is_futures=True, funding=[rates] if hours else ()) as run:
        assert counts(run.report()) == {}
        run.order("BUY", "0.1")
        run.wait(hours=16)
        report = run.report()
    assert (counts(report), report.results.funding) == (doubts, Decimal(paid))
    assert len(report.results.fundings) == len(hours or "ab")


def test_estimated_rules_and_a_liquidation_without_marks():
    rows = [(100.01, 100.01, 100, 100, 10**6)] * 3 + [(100, 100, 80, 80, 10**6)] * 2
    settings = FuturesSettings(leverage=50, margin_type="isolated")
    with backtest(write_candles("SOLUSDT.csv", rows), is_futures=True, settings=settings) as run:
        assert counts(run.report()) == {}
        run.order("BUY", "10", symbol="SOLUSDT")
        run.wait(minutes=2)
        assert counts(run.report()) == {"marks": 1, "ticks": 2, "brackets": 2}


def test_an_early_end_names_what_is_left_open():
    with backtest(write_candles("BTCUSDT.csv", [STILL] * 12)) as run:
        run.order("BUY", "0.1")
        run.order("SELL", "0.05", 70_000)
        run.wait(minutes=1)
        ending, blocked = run.report(has_ended_early=True, blocked=["example.com:443"]).doubts
    assert "after 10% of the run" in ending.text
    assert "It left long 0.0999 BTC, 1 open order." in ending.text
    assert "example.com:443" in blocked.text


DEEP = (*STILL[:4], 100_000)
RICH = {"USDT": "90000000"}


@pytest.mark.parametrize("is_futures", [False, True])
@pytest.mark.parametrize(("quantity", "doubts"), [(4, set()), (9, {"large_order"}), (50, {"large_order"})])
def test_a_market_order_fills_in_full_and_is_doubted_if_it_is_large(is_futures, quantity, doubts):
    with backtest(write_candles("BTCUSDT.csv", [DEEP] * 6), is_futures=is_futures, funds=RICH) as run:
        orders = [("BUY", quantity), ("SELL", 2 * quantity if is_futures else quantity - 1)]
        for side, size in orders:
            run.order(side, size)
            run.wait(minutes=1)
        report = run.report()
    fills = report.results.fills
    filled = [sum(each.quantity for each in own) for _, own in groupby(fills, lambda each: each.order_id)]
    assert filled == [size for _, size in orders]
    assert max(abs(each.price - 60_000) for each in fills) <= 61
    assert {*counts(report)} == doubts


def test_a_market_order_beyond_even_the_deep_book_is_doubted():
    rows = [(100, 101, 99, 100, 10**9)] * 5
    with backtest(write_candles("SOLUSDT.csv", rows), is_futures=True, funds=RICH) as run:
        run.send("POST", "leverage", symbol="SOLUSDT", leverage=5)
        run.order("BUY", 600_000, symbol="SOLUSDT")
        report = run.report()
    assert 500_000 < sum(each.quantity for each in report.results.fills) < 600_000
    assert counts(report)["unfilled"] == 1


def test_the_rest_of_an_amount_or_of_a_closing_order_is_no_lack_of_the_book():
    with backtest(write_candles("BTCUSDT.csv", [DEEP] * 5)) as run:
        run.send("POST", "order", symbol="BTCUSDT", side="BUY", type="MARKET", quoteOrderQty="1000.01")
        run.send("POST", "order", symbol="BTCUSDT", side="SELL", type="MARKET", quoteOrderQty="500.01")
        assert counts(run.report()) == {}
    with backtest(write_candles("BTCUSDT.csv", [DEEP] * 5), is_futures=True) as run:
        run.order("BUY", "0.01")
        run.order("SELL", "0.02", reduceOnly="true")
        assert counts(run.report()) == {}
