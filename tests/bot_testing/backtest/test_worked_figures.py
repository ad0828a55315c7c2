"""Each figure of the report, in examples that can be followed with a pencil.  They need no venue."""

import csv
import math
import random
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from itertools import accumulate

import pytest
from msgspec.structs import replace

from matchengine.bot_testing.backtest.account_history import Change, MarketTerms, contract_changes, wallet_changes
from matchengine.bot_testing.backtest.demands import Demands
from matchengine.bot_testing.backtest.doubts import Circumstances, find_doubts
from matchengine.bot_testing.backtest.exits import Exit, find_races
from matchengine.bot_testing.backtest.inputs import Inputs
from matchengine.bot_testing.backtest.market import MarketPlan, Timeline
from matchengine.bot_testing.backtest.price_history import PriceHistory
from matchengine.bot_testing.backtest.report import Report
from matchengine.bot_testing.backtest.report_data import as_json, closed_trades_csv
from matchengine.bot_testing.backtest.results import Conduct, RunRecord, results_of
from matchengine.bot_testing.bot_start.confinement import Connections
from matchengine.bot_testing.embedded.records import Fill, FuturesFill
from matchengine.up.flows.candle_file import CandleFile, FileCandle
from matchengine.up.flows.candle_flow import PlayedCandles
from matchengine.up.venue_file.model import CandleFlow, InstrumentEntry
from matchengine.up.venue_file.reading import read_venue
from matchengine.util.times import as_ms
from matchengine.v1 import exchange_pb2 as pb

ONE = Decimal(1)


def at(day):
    """April begins with day 4."""
    return datetime(2024, 3, 28, tzinfo=UTC) + timedelta(days=day)


def market(name, *closes, coin=None):
    """A contract, or the pair of a coin.  It begins at 100, and has a close for each day."""
    candles = [FileCandle(as_ms(at(day)), *[close] * 4, 1) for day, close in enumerate(closes)]
    played = PlayedCandles(CandleFile("1d", candles), 0, ONE, ONE, closes[-1])
    return PriceHistory(MarketTerms(name, name, coin or name, "USDT", Decimal(100), ONE, ONE), played)


def fill(day, name, bought, price, fee=0, is_liquidation=False):
    side = pb.SIDE_BUY if bought > 0 else pb.SIDE_SELL
    amounts = map(Decimal, (price, abs(bought), fee))
    return FuturesFill(name, side, *amounts, "USDT", False, as_ms(at(day)), "", at(day), "BOTH", 0, is_liquidation)


def payment(day, name, amount, cause):
    return Change(at(day), "USDT", Decimal(amount), cause, name, "BOTH")


def run(markets, fills, changes=(), days=None):
    """The results of an account that begins with 1,000 USDT."""
    changes = [*contract_changes([each.market for each in markets], fills), *changes]
    record = RunRecord(
        began=at(0),
        ended=at(len(markets[0].played.file.candles) if days is None else days),
        prices={each.market.name: each for each in markets},
        funds={"USDT": Decimal(1000)},
        changes=sorted(changes, key=lambda change: change.time),
        fills=fills,
    )
    return results_of(record, "the end", Conduct(Connections(), [], [], 0))


def shown(results):
    return as_json(Report(results, [], Inputs("1.0", "python bot.py", 1, 0, None, [])))


# --- the equity --------------------------------------------------------------------------


@pytest.fixture
def held():
    """All funds are in A, so the equity is ten times its price.

    The days return +100 %, -25 %, 0, +100 %, and in April -20 %, 0, +25 %, +20 %.
    """
    markets = [market("A", 200, 150, 150, 300, 240, 240, 300, 360), market("B", *[50] * 8)]
    return shown(run(markets, [fill(0, "A", 10, 100)]))


def test_the_result_includes_the_open_position(held):
    assert [held[key] for key in ("initial_equity", "final_equity", "profit", "return")] == [
        "1000",
        "3600",
        "2600",
        "2.6",
    ]


def test_buy_and_hold_splits_the_funds_equally(held):
    assert held["buy_and_hold"] == {"final_equity": str(5 * 360 + 5 * 50), "profit": "1050", "return": "1.05"}


def test_the_drawdown_is_the_largest_share_of_a_peak(held):
    """The later fall from 3,000 to 2,400 is more money, but only a fifth."""
    assert held["largest_drawdown"] == {
        "fraction": "0.25",
        "peak_time": at(1).isoformat(),
        "peak_equity": "2000",
        "trough_time": at(2).isoformat(),
        "trough_equity": "1500",
    }


def test_a_months_return_is_a_share_of_its_own_start(held):
    months = {name: (month["profit"], month["return"]) for name, month in held["by_month"].items()}
    assert months == {"2024-03": ("2000", "2"), "2024-04": ("600", "0.2")}


def test_the_sharpe_ratio_has_the_deviation_of_a_sample(held):
    squares = 2 * 0.75**2 + 0.5**2 + 2 * 0.25**2 + 0.45**2 + 0.05**2  # around the mean of 0.25
    assert float(held["sharpe"]) == pytest.approx(0.25 / math.sqrt(squares / 7) * math.sqrt(365))


def test_the_sortino_ratio_spreads_the_losses_over_all_days(held):
    assert float(held["sortino"]) == pytest.approx(0.25 / math.sqrt((0.25**2 + 0.2**2) / 8) * math.sqrt(365))


@pytest.mark.parametrize(("days", "has_ratios"), [(6, False), (7, True)])
def test_the_ratios_need_a_week(days, has_ratios):
    report = shown(run([market("A", *[90] * days)], [fill(0, "A", 1, 100)]))
    assert ("sharpe" in report, "sortino" in report) == (has_ratios, has_ratios)


# --- the trades --------------------------------------------------------------------------


@pytest.fixture
def traded():
    fills = [
        fill(1, "A", 1, 100, fee=1),
        fill(1.5, "A", 2, 110, fee=2),
        fill(3, "A", -2, 130, fee=2),  # 260 - 210, less fees of 4 and two thirds of the funding: 42
        fill(3.5, "A", -1, 100, fee=1),  # 100 - 110, less fees of 2 and a third of the funding: -14
        fill(4.5, "B", -1, 100),
        fill(5.5, "B", 1, 94),  # 6, and a funding of 1: 7
        fill(6, "B", 1, 100),
        fill(6.5, "B", -1, 100),  # 0, which is no win
        fill(7, "B", 1, 80, fee=1),  # still open at 100: 19
    ]
    fundings = [payment(2, "A", -6, "funding"), payment(5, "B", 1, "funding")]
    return run([market("A", *[100] * 8), market("B", *[100] * 8)], fills, fundings)


def test_a_trade_has_the_oldest_entries_with_their_fees_and_funding(traded):
    rows = [
        (each.side, each.entry_price, each.exit_price, each.fees, each.funding, each.profit)
        for each in traded.closed_trades + traded.open_trades
    ]
    assert rows == [
        ("long", 105, 130, 4, -4, 42),
        ("long", 110, 100, 2, -2, -14),
        ("short", 100, 94, 0, 1, 7),
        ("long", 100, 100, 0, 0, 0),
        ("long", 80, 100, 1, 0, 19),
    ]


@pytest.mark.parametrize(
    ("key", "expected"),
    [
        ("fills", 9),
        ("closed_trades", 4),
        ("win_rate", 2 / 4),
        ("profit_factor", (42 + 7) / 14),
        ("time_in_market", (2.5 + 1 + 0.5 + 1) / 8),
        ("fees", 7),
        ("funding", -5),
        ("profit", 42 - 14 + 7 + 19),
    ],
)
def test_a_figure_of_the_trades(traded, key, expected):
    assert float(shown(traded)[key]) == expected


def test_markets_and_months_include_open_trades_but_count_only_closed_ones(traded):
    parts = [(part.name, part.profit, part.closed_trades) for part in traded.by_market + traded.by_month]
    assert parts == [("A", 28, 2), ("B", 26, 2), ("2024-03", 28, 2), ("2024-04", 26, 2)]


def test_an_order_closes_the_oldest_entries_and_may_turn_the_position():
    fills = [fill(0, "A", 2, 100, fee=2), fill(1, "A", 1, 120, fee=1), fill(2, "A", -4, 110, fee=4)]
    results = run([market("A", 120, 110, 108)], fills)
    (row,) = csv.DictReader(closed_trades_csv(results).lstrip("\ufeff").splitlines())
    assert Decimal(row["profit"]) == 3 * 110 - 2 * 100 - 120 - (2 + 1 + 3)
    assert (row["side"], row["quantity"]) == ("long", "3")
    assert (row["opened"][:10], row["closed"][:10]) == ("2024-03-28", "2024-03-30")
    (short,) = shown(results)["open_trades"]
    assert (short["side"], short["quantity"], short["exit_price"], short["closed"]) == ("short", "1", "108", None)
    assert Decimal(shown(results)["profit"]) == Decimal(row["profit"]) + 110 - 108 - 1


def test_dust_is_no_position():
    bought = Fill("AUSDT", pb.SIDE_BUY, Decimal(100), Decimal("2.5"), Decimal(0), "A", False, 1, "", at(1))
    sold = replace(bought, side=pb.SIDE_SELL, quantity=Decimal(2), fee_asset="USDT", order_id=2, time=at(2))
    paid = [Change(at(1), "A", Decimal("2.5")), Change(at(1), "USDT", Decimal(-250))]
    received = [Change(at(2), "A", Decimal(-2)), Change(at(2), "USDT", Decimal(200))]
    results = run([market("AUSDT", *[100] * 4, coin="A")], [bought, sold], paid + received)
    assert (results.figures.time_in_market, results.positions, len(results.open_trades)) == (0.25, [], 1)


def test_a_trade_is_opened_at_its_first_entry_however_small():
    fills = [fill(0, "A", 1, 100), fill(1, "A", 5, 100), fill(2, "A", -4, 100), fill(3, "A", 3, 100)]
    results = run([market("A", *[100] * 4)], fills)
    assert [trade.opened for trade in results.closed_trades + results.open_trades] == [at(0), at(1)]


@pytest.mark.parametrize(("first", "day"), [("2.5", 2), ("3", 0)])
def test_the_dust_of_the_trade_before_opens_no_trade(first, day):
    """The smallest order is 1."""
    sides = (pb.SIDE_BUY, pb.SIDE_SELL) * 2
    fills = [
        Fill("AUSDT", side, Decimal(100), Decimal(quantity), Decimal(0), "USDT", False, number, "", at(number))
        for number, (side, quantity) in enumerate(zip(sides, (first, 2, 2, 2), strict=True))
    ]
    results = run([market("AUSDT", *[100] * 4, coin="A")], fills)
    assert [trade.opened for trade in results.closed_trades] == [at(0), at(day)]


def test_an_empty_run_omits_the_figures_for_which_it_has_too_little():
    results = run([market("A", 100)], [], days=0)
    assert not {"win_rate", "profit_factor", "sharpe", "sortino", "time_in_market"} & {*shown(results)}


def test_a_fee_in_the_coin_has_the_price_of_its_fill():
    bought = Fill("AUSDT", pb.SIDE_BUY, Decimal(90), Decimal(10), ONE, "A", False, 1, "", at(0))
    paid = [Change(at(0), "A", Decimal(9)), Change(at(0), "USDT", Decimal(-900))]
    results = run([market("AUSDT", 120, coin="A")], [bought], paid)
    assert (results.fees, results.turnover) == (90, [900])
    assert [(each.quantity, each.profit) for each in results.positions] == [(9, 9 * 120 - 900)]


# --- the doubts --------------------------------------------------------------------------


def still(*prices):
    return [(price,) * 4 for price in prices]


def doubts(rows, fills=(), changes=(), days=None):
    """The doubts by kind about a run in A.  A row has a day's open, high, low and close, and None is a gap."""
    candles = [FileCandle(as_ms(at(day)), *row, 1000) for day, row in enumerate(rows) if row]
    played = PlayedCandles(CandleFile("1d", candles), 0, ONE, ONE, candles[-1].close)
    results = run([market("A", 100)._replace(played=played)], [*fills], changes, days or len(rows))
    instrument = InstrumentEntry("A", "1", "1", assets={}, rules={}, calendar=None, flow=CandleFlow((), 0, 0))
    file = replace(read_venue("<venue>", "assets.USDT.decimals = 8"), instruments=(instrument,))
    start_ms = as_ms(results.began)
    plan = MarketPlan(None, file, start_ms, as_ms(results.ended), {"A": Timeline("1d", start_ms)}, {})
    circumstances = Circumstances(plan, Demands(plan, lambda: start_ms), has_ended_early=False, troubles=[])
    return {doubt.kind: doubt for doubt in find_doubts(results, circumstances)}


def counts(found):
    return {kind: doubt.count for kind, doubt in found.items()}


@pytest.mark.parametrize(
    ("rows", "expected"),
    [
        ([*still(100), None, *still(1000, 1000)], {"jump": 1}),
        (still(100, 20, 20, 20), {"jump": 1}),
        ([*still(100), (100, 100, 10, 100), *still(100, 100)], {"jump": 1}),
        (still(100, 21, 21, 21), {}),
        (still(100, 100, 100, 10), {}),
    ],
    ids=["after a gap", "between candles", "inside a candle", "too small", "after the run"],
)
def test_a_jump_that_no_market_makes(rows, expected):
    assert counts(doubts(rows, days=3)) == expected


@pytest.mark.parametrize("bounces", [True, False])
def test_a_spread_that_shows_only_in_the_closes(bounces):
    chance = random.Random(1)
    middles = accumulate(chance.randint(-40, 40) for _ in range(400))
    closes = [60_000 + middle + bounces * chance.choice((-300, 300)) for middle in middles]
    found = doubts(still(*closes), [fill(0, "A", Decimal("0.01"), closes[0])], days=1)
    assert counts(found) == ({"spread": 1} if bounces else {})
    assert not bounces or "about 1.0" in found["spread"].text or "about 0.9" in found["spread"].text


@pytest.mark.parametrize(("close", "amounts"), [(110, [1]), (111, [])])
def test_an_amount_of_at_most_a_tenth_of_the_result_is_no_doubt(close, amounts):
    found = doubts(still(100, close), [fill(0, "A", 1, 100)], [payment(1, "A", -1, "funding")])
    assert [(doubt.kind, doubt.amount) for doubt in found.values()] == [("funding", amount) for amount in amounts]


@pytest.mark.parametrize(("bought", "days", "expected"), [(1, 10, {"inside_candle": 10}), (-1, 10, {}), (1, 9, {})])
def test_gains_from_inside_a_candle_until_its_close(bought, days, expected):
    rising = [(price, price + 1, price, price + 1) for price in range(100, 110)]
    fills = [fill(day + 0.5, "A", bought, 100 + day) for day in range(days)]
    assert counts(doubts(rising, fills)) == expected


@pytest.mark.parametrize(("first", "close", "word"), [(100, 110, "better"), (110, 100, "worse")])
def test_a_single_round_trip_inside_a_candle(first, close, word):
    found = doubts([(first, 110, 100, close)], [fill(0.25, "A", 1, first), fill(0.75, "A", -1, close)])
    assert counts(found) == {"inside_candle": 2}
    assert f"10.00 USDT {word}" in found["inside_candle"].text


# --- a cost belongs to the position that has caused it -----------------------------------


def test_a_liquidation_costs_neither_another_market_nor_the_next_position():
    fills = [fill(0, "A", 1, 100), fill(0, "B", 1, 100), fill(1, "B", -1, 90, is_liquidation=True), fill(1, "B", 1, 90)]
    results = run([market("A", 100, 102), market("B", 90, 90)], fills, [payment(1, "B", -5, "liquidation")])
    assert [(each.market, each.profit) for each in results.closed_trades] == [("B", -15)]
    assert [(each.market, each.profit) for each in results.open_trades] == [("A", 2), ("B", 0)]
    assert (shown(results)["liquidations"], shown(results)["liquidation_fees"]) == (1, "5")


def test_a_position_pays_the_funding_of_its_first_instant():
    fills = [fill(0, "A", 1, 100), fill(1, "B", 1, 100)]
    results = run([market("A", 100, 100), market("B", 100, 100)], fills, [payment(1, "B", -3, "funding")])
    assert [(each.market, each.funding) for each in results.open_trades] == [("A", 0), ("B", -3)]


def test_the_funding_of_the_first_instant_counts_once_however_many_fills_follow():
    fills = [fill(1, "A", 1, 100), fill(1.25, "A", 1, 100), fill(1.5, "A", -2, 100), fill(1.75, "A", 1, 100)]
    results = run([market("A", 100, 100)], fills, [payment(1, "A", -3, "funding")])
    assert [each.funding for each in results.closed_trades + results.open_trades] == [-3, 0]


def closing(symbol, quantity="1", index=1, liquidation=True, isolated=False):
    futures = pb.FuturesReport(liquidation=liquidation, isolated=isolated)
    return pb.Report(exec_type="F", symbol=symbol, last_px="100", last_qty=quantity, index=index, futures=futures)


def cleared(amount):
    return pb.Report(exec_type="M", futures=pb.FuturesReport(event=pb.FUTURES_EVENT_INSURANCE_CLEAR, amount=amount))


CLEARANCES = {
    "two isolated": (
        [closing("A", isolated=True), cleared("-1"), closing("B", isolated=True), cleared("-7")],
        "A-1 B-7",
    ),
    "cross, by notional": ([closing("A"), closing("B", "2"), cleared("-1.00")], "A-0.33 B-0.67"),
    "after a free isolated one": ([closing("A", isolated=True), closing("B"), cleared("-7")], "B-7"),
    "after a free cross one": ([closing("A"), closing("B", index=2), cleared("-7")], "B-7"),
    "a deficit of the bot's own order": (
        [closing("A", liquidation=False), closing("B", liquidation=False), cleared("2")],
        "B+2",
    ),
}


@pytest.mark.parametrize(("reports", "expected"), CLEARANCES.values(), ids=CLEARANCES)
def test_a_clearance_belongs_to_the_positions_that_were_closed_just_before(reports, expected):
    assert [f"{each.contract}{each.amount:+}" for each in wallet_changes(reports)] == expected.split()


# --- a candle that reaches both a stop and its targets -----------------------------------


def sale(price, *, filled=0, unfilled=0, is_stop=False):
    """An exit of a long position in A, which has waited from the start until noon of the first day."""
    amounts = map(Decimal, (price, filled, unfilled))
    return Exit("A", pb.SIDE_SELL, 0, is_stop, *amounts, as_ms(at(0)), as_ms(at(0.5)), is_open=False)


@pytest.mark.parametrize(("stopped", "stake"), [(1, 20), (2, 20 + 30), (3, 20 + 2 * 30), (4, 20 + 2 * 30)])
def test_the_nearest_targets_share_the_quantity_of_a_stop(stopped, stake):
    """The stop at 90 has filled.  The candle has also reached the targets at 110 and 120, but not the one at 130."""
    candle = FileCandle(as_ms(at(0)), 100, 125, 85, 100, 1)
    history = PriceHistory(market("A", 100).market, PlayedCandles(CandleFile("1d", [candle]), 0, ONE, ONE, 100))
    targets = [sale(130, unfilled=1), sale(120, unfilled=2), sale(110, unfilled=1)]
    races = find_races([sale(90, filled=stopped, is_stop=True), *targets], history)
    assert [race.stake for race in races] == [stake]
