"""Closed and open trades, and the figures that are made of them."""

import csv
import math
import random
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from pathlib import Path

import pytest
from tests.bot_testing.backtest.played_by_hand import FIRST_MS, backtest, walk, write_candles

from matchengine.bot_testing.backtest.report_data import as_json, closed_trades_csv
from matchengine.up.venue_file.model import FuturesSettings


@pytest.fixture(autouse=True)
def in_own_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def flat(*prices):
    return [(price, price, price, price, 500) for price in prices]


def assert_that_all_adds_up(report):
    results = report.results
    profit = pytest.approx(results.equity[-1].value - results.equity[0].value, abs=Decimal("0.000001"))
    trades = results.closed_trades + results.open_trades
    assert sum(trade.profit for trade in trades) == profit
    assert sum(part.profit for part in results.by_market) == profit
    assert sum(part.profit for part in results.by_month) == profit
    assert sum(trade.funding for trade in trades) == pytest.approx(results.funding, abs=Decimal("0.000001"))
    fees = results.fees + results.liquidation_fees
    assert sum(trade.fees for trade in trades) == pytest.approx(fees, abs=Decimal("0.000001"))


def test_an_order_closes_the_oldest_entries_and_may_turn_the_position():
    with backtest(
        write_candles("BTCUSDT.csv", flat(*[50_000] * 3, 60_000, 55_000, 54_000, 54_000)), is_futures=True
    ) as run:
        for side, quantity in ("BUY", "0.2"), ("BUY", "0.1"), ("SELL", "0.4"):
            run.order(side, quantity)
            run.wait(minutes=1)
        report = run.report()
    bought, _, sold = (fill for fill in report.results.fills if fill.quantity)
    second = report.results.fills[1]
    (row,) = csv.DictReader(closed_trades_csv(report.results).lstrip("\ufeff").splitlines())
    fees = bought.fee + second.fee + sold.fee * 3 / 4
    assert Decimal(row["profit"]) == sold.price * Decimal("0.3") - bought.price / 5 - second.price / 10 - fees
    assert (row["side"], row["quantity"], row["opened"][11:16], row["closed"][11:16]) == (
        "long",
        "0.3",
        "00:02",
        "00:04",
    )
    (short,) = as_json(report)["open_trades"]
    assert (short["side"], short["quantity"], short["exit_price"], short["closed"]) == ("short", "0.1", "54000", None)
    assert_that_all_adds_up(report)


def test_holdings_have_the_files_price_after_the_bot_has_bought_the_whole_book():
    with backtest(write_candles("BTCUSDT.csv", flat(*[60_000] * 5)), funds={"USDT": "1000000"}) as run:
        run.order("BUY", "8")
        report = run.report()
    assert report.results.fills[-1].price > 60_050
    assert as_json(report)["markets"]["BTCUSDT"]["last_price"] == "60000"
    assert Decimal(as_json(report)["profit"]) < -report.results.fees / 2


def test_dust_is_no_position():
    with backtest(write_candles("BTCUSDT.csv", flat(*[60_000] * 8))) as run:
        run.wait(minutes=1)
        run.order("BUY", "0.01234")
        run.wait(minutes=1)
        run.order("SELL", "0.01232")
        run.wait(minutes=2)
        results = run.report().results
    assert (results.figures.time_in_market, results.positions, len(results.open_trades)) == (0.25, [], 1)


@pytest.mark.ci
@pytest.mark.parametrize("seed", range(2))
def test_a_triangle_with_coins_from_the_start_adds_up(seed):
    chance = random.Random(seed)
    ether = [[Decimal(price) / 10**5 for price in row[:4]] + [500] for row in walk(40, 5000, 5, seed=seed)]
    files = (
        write_candles("BTCUSDT.csv", walk(40, seed=seed)),
        write_candles("ETHUSDT.csv", walk(40, 3000, 3, seed=seed + 9)),
        write_candles("ETHBTC.csv", ether),
    )
    with backtest(*files, funds={"USDT": "5000000", "BTC": "50", "ETH": "300"}) as run:
        for _ in range(60):
            # More than a level of the book holds, so that many orders have several fills.
            symbol, most = chance.choice([("BTCUSDT", 300), ("ETHUSDT", 4000), ("ETHBTC", 2000)])
            run.order(chance.choice(("BUY", "SELL")), f"{chance.randint(10, most) / 100:.2f}", symbol=symbol)
            run.wait(seconds=chance.randint(0, 60))
        report = run.report()
    assert len(report.results.fills) > 60
    assert_that_all_adds_up(report)


@pytest.mark.ci
@pytest.mark.parametrize("margin_type", ["cross", "isolated"])
@pytest.mark.parametrize("is_hedged", [False, True])
def test_shorts_funding_and_a_liquidation_add_up(is_hedged, margin_type):
    chance = random.Random(1)
    rows = walk(40)
    last = rows[-1][3]
    crash = [(last, last, last // 2, last // 2, 500), *flat(*[last // 2] * 3)]
    files = write_candles("BTCUSDT.csv", rows + crash, 60), write_candles("ETHUSDT.csv", walk(44, 3000, 3), 60)
    settings = FuturesSettings(is_hedged, 20, margin_type)
    with backtest(*files, past_s=3600, is_futures=True, settings=settings) as run:
        for _ in range(19):
            symbol, unit = chance.choice([("BTCUSDT", 0.002), ("ETHUSDT", 0.05)])
            opening, closing, position_side = chance.choice([("BUY", "SELL", "LONG"), ("SELL", "BUY", "SHORT")])
            terms = {"symbol": symbol} | ({"positionSide": position_side} if is_hedged else {})
            for side, units in (opening, chance.randint(5, 9)), (closing, chance.randint(1, 5)):
                run.order(side, f"{units * unit:.3f}", **terms)
                run.wait(hours=1)
        run.order("BUY", "1", **{"positionSide": "LONG"} if is_hedged else {})
        run.wait(hours=4)
        report = run.report()
    assert report.results.liquidations
    assert report.results.funding
    assert {trade.side for trade in report.results.closed_trades} == {"long", "short"}
    assert_that_all_adds_up(report)


@pytest.mark.ci
def test_the_figures_equal_a_calculation_from_the_closes():
    pandas = pytest.importorskip("pandas")
    rows = walk(4 * 13, step=400)
    first = datetime(2024, 3, 25, tzinfo=UTC)
    with backtest(
        write_candles("BTCUSDT.csv", rows, 360, FIRST_MS + 24 * 86_400_000), past_s=6 * 3600, is_futures=False
    ) as run:
        for _ in range(10):
            run.order("BUY", "0.1")
            run.wait(hours=18)
            run.order("SELL", "0.0999")
            run.wait(hours=12)
        report = run.report()
    fills = report.results.fills
    buys, sells = fills[::2], fills[1::2]
    profits = pandas.Series(
        [float(s.price * s.quantity - s.fee - b.price * b.quantity) for b, s in zip(buys, sells, strict=True)]
    )

    def equity_at(day):
        midnight = first + timedelta(days=day)
        earlier = [fill for fill in fills if fill.time < midnight]
        held = len(earlier) % 2 * (0.0999 * rows[4 * day - 1][3] - 0.1 * float(earlier[-1].price))
        return 10_000 + profits[: len(earlier) // 2].sum() + held

    returns = pandas.Series([equity_at(day) for day in range(1, 13)]).pct_change().dropna()
    expected = {
        "win_rate": (profits > 0).mean(),
        "profit_factor": profits.clip(lower=0).sum() / -profits.clip(upper=0).sum(),
        "sharpe": returns.mean() / returns.std() * math.sqrt(365),
        "sortino": returns.mean() / (returns.clip(upper=0) ** 2).mean() ** 0.5 * math.sqrt(365),
        "time_in_market": 0.6,
    }
    found = as_json(report)
    assert {name: float(found[name]) for name in expected} == pytest.approx(expected, rel=1e-6)
    assert [*found["by_month"]] == ["2024-03", "2024-04"]
    assert float(found["by_month"]["2024-03"]["profit"]) == pytest.approx(equity_at(7) - 10_000)
    assert_that_all_adds_up(report)


def test_a_short_run_omits_the_figures_for_which_it_has_too_little():
    with backtest(write_candles(Path("BTCUSDT.csv"), flat(*[60_000] * 5))) as run:
        assert not {"win_rate", "profit_factor", "sharpe", "sortino", "time_in_market"} & {*as_json(run.report())}
