"""The results of a backtest and its reports, compared with the balances that the venue itself has."""

import csv
import json
from datetime import UTC, datetime, timedelta
from decimal import Decimal

import pytest
from msgspec.structs import replace

from matchengine.bot_testing.backtest.inputs import Inputs
from matchengine.bot_testing.backtest.report import Report, as_text
from matchengine.bot_testing.backtest.report_data import as_json, fills_csv
from matchengine.bot_testing.backtest.report_page import as_html
from matchengine.bot_testing.backtest.results import Conduct, collect
from matchengine.bot_testing.bot_start.confinement import Connections
from matchengine.bot_testing.embedded import request_log
from matchengine.testing import Venue
from signed_requests import rest_request

KEEP_HISTORY = "venue = { journal_size = 0, journal_days = 0 }"
START = datetime(2024, 3, 1, tzinfo=UTC)


def post(venue, path, **parameters):
    rest_request("POST", path, venue.keys["alice"], **parameters).send(venue.url.removeprefix("http://"))


def minute_with(venue, **prices):
    for symbol, price in prices.items():
        venue.move_price(symbol, price)
    return venue.advance(minutes=1)


def results_of(venue, began):
    conduct = Conduct(Connections(), [], [], 0)
    return collect(venue, "alice", began=began, ending="the files have ended", conduct=conduct, played={})


def report_of(results):
    return Report(results, [], Inputs("1.0", "python <b>.py", 1, 0, None, []))


@pytest.fixture(scope="module")
def spot():
    """ETH has a price only in BTC."""
    with Venue('extends = "binance"', 'accounts.alice.funds.USDT = "100000"', KEEP_HISTORY, clock_start=START) as venue:
        began = minute_with(venue, BTCUSDT="60000", ETHBTC="0.05")
        post(venue, "/api/v3/order", symbol="BTCUSDT", side="BUY", type="MARKET", quantity="1")
        post(venue, "/api/v3/order", symbol="ETHBTC", side="BUY", type="MARKET", quantity="2")
        post(venue, "/api/v3/order", symbol="BTCUSDT", side="BUY", type="<script>")
        minute_with(venue, BTCUSDT="64000", ETHBTC="0.051")
        minute_with(venue, BTCUSDT="58000")
        minute_with(venue, BTCUSDT="63000")
        venue.advance(days=366)
        return results_of(venue, began), {asset: each.total for asset, each in venue.balances("alice").items()}


def test_a_year_in_two_pairs_equals_the_balances_at_the_last_prices(spot):
    results, held = spot

    def equity_at(price):
        return held["USDT"] + (held["BTC"] + held["ETH"] * Decimal("0.051")) * price

    report = as_json(report_of(results))
    assert report["initial_equity"] == "100000"
    assert Decimal(report["final_equity"]) == equity_at(63000)
    assert report["buy_and_hold"] == {"final_equity": "106050", "profit": "6050", "return": "0.0605"}
    assert results.drawdown.peak == (START + timedelta(minutes=2), equity_at(64000))
    assert results.drawdown.trough == (START + timedelta(minutes=3), equity_at(58000))
    assert {results.drawdown.peak, results.drawdown.trough} <= {*results.equity}
    bitcoin, ether = results.fills
    assert results.fees == bitcoin.fee * bitcoin.price + ether.fee * ether.price * 60000 > 0
    assert "106,050.00 USDT (+6,050.00 USDT, +6.05%)" in as_text(report_of(results))


def test_a_bots_text_stays_text(spot):
    results, _ = spot
    results = replace(
        results, connections=Connections(blocked=["<img>\x1b"]), fills=[replace(results.fills[0], cl_ord_id="=1+1")]
    )
    page = as_html(report_of(results))
    assert "&lt;script&gt;" in page
    assert page.count("<script") == 2, "its own data and code"
    assert "<b>" not in page
    assert "<img" not in page
    assert "<img>\\x1b" in as_text(report_of(results))
    (row,) = csv.DictReader(fills_csv(results).splitlines())
    assert (row["side"], row["quantity"], row["cl_ord_id"]) == ("BUY", "1", "'=1+1")


def test_funding_a_liquidation_and_an_open_short_equal_the_wallet():
    with Venue('extends = "binance_futures"', clock_start=START) as venue:
        began = minute_with(venue, BTCUSDT="60000", ETHUSDT="3000")
        opening = venue.wallet("alice").balance
        post(venue, "/fapi/v1/marginType", symbol="BTCUSDT", marginType="ISOLATED")
        post(venue, "/fapi/v1/leverage", symbol="BTCUSDT", leverage=50)
        post(venue, "/fapi/v1/order", symbol="BTCUSDT", side="BUY", type="MARKET", quantity="0.5")
        orders = [{"symbol": "ETHUSDT", "side": "SELL", "type": "MARKET", "quantity": each} for each in ("1", "0.0001")]
        post(venue, "/fapi/v1/batchOrders", batchOrders=json.dumps(orders))
        before_funding = venue.wallet("alice").balance
        venue.advance(hours=8)
        funding = venue.wallet("alice").balance - before_funding
        minute_with(venue, BTCUSDT="58000", ETHUSDT="2900")
        wallet = venue.wallet("alice")
        in_spot = venue.balances("alice")["USDT"].total
        results = results_of(venue, began)

    assert results.equity[0].value == in_spot + opening
    assert results.equity[-1].value == in_spot + wallet.balance + wallet.unrealized_profit
    assert results.funding == funding < 0
    realized = sum(fill.realized_profit for fill in results.fills)
    assert wallet.balance == opening + realized + funding - results.fees - results.liquidation_fees
    assert results.liquidations == 1
    assert '"kinds":"bl"' in as_html(report_of(results))
    assert [each.count for each in results.refusals] == [1], "one order of the batch"


def test_a_run_without_time_or_prices_counts_more_refusals_than_the_log_keeps(monkeypatch):
    monkeypatch.setattr(request_log, "_MAX_KEPT", 2)
    with Venue() as venue:
        for price in ("1.001", "1.002", "1.003"):
            terms = {"type": "LIMIT", "timeInForce": "GTC", "quantity": "10", "price": price}
            post(venue, "/api/v3/order", symbol="BTCUSDT", side="BUY", **terms)
        results = results_of(venue, venue.now())

    (refusal,) = as_json(report_of(results))["refusals"]
    assert (refusal["count"], refusal["reason"]) == (3, "Filter failure: PRICE_FILTER")
    assert "price=1.001" in refusal["example"]
    assert as_json(report_of(results))["profit"] == "0"
    assert "10 BTC, for which no market has a price in USDT" in as_html(report_of(results))
