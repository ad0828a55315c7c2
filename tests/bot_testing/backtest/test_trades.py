"""The trades in the report add up to what a venue has booked.  ``test_worked_figures.py`` has their arithmetic."""

import math
import random
from datetime import UTC, datetime, timedelta
from decimal import Decimal

import pytest
from tests.bot_testing.backtest.played_by_hand import FIRST_MS, backtest, walk, write_candles

from matchengine.bot_testing.backtest.report_data import as_json
from matchengine.up.venue_file.model import FuturesSettings
from tiers import nightly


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


def test_holdings_have_the_files_price_after_the_bot_has_bought_the_whole_book():
    with backtest(write_candles("BTCUSDT.csv", flat(*[60_000] * 5)), funds={"USDT": "1000000"}) as run:
        run.order("BUY", "8")
        report = run.report()
    assert report.results.fills[-1].price > 60_050
    assert as_json(report)["markets"]["BTCUSDT"]["last_price"] == "60000"
    assert Decimal(as_json(report)["profit"]) < -report.results.fees / 2


@pytest.mark.ci
@pytest.mark.parametrize("seed", [0, *nightly([1])])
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
@pytest.mark.parametrize(
    ("is_hedged", "margin_type"),
    [(True, "isolated"), *nightly([(False, "isolated"), (False, "cross"), (True, "cross")])],
)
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


@pytest.mark.nightly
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
