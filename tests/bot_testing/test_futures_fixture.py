"""The controls and views of the fixture ``binance_futures``."""

import json
from decimal import Decimal
from pathlib import Path

import pytest

from command_line import run_here
from matchengine import BUY, SELL
from matchengine.testing import Venue
from missing import require_packages

pytestmark = pytest.mark.ci

BTC = "BTCUSDT-PERP"


def open_isolated(venue, side=BUY, quantity="0.1"):
    """Alice's client, with a position at 10x near 60,000."""
    venue.move_price("BTCUSDT", 60_000)
    alice = venue.client("alice")
    alice.set_leverage(BTC, 10)
    alice.set_margin_type(BTC, isolated=True)
    alice.market_order(BTC, side, quantity, cl_ord_id="entry")
    return alice


def prices(fills):
    return [fill.price for fill in fills]


@pytest.mark.parametrize(("side", "goal"), [(BUY, 40_000), (SELL, 80_000)])
def test_a_move_liquidates_at_the_liquidation_price(binance_futures, side, goal):
    open_isolated(binance_futures, side)
    (position,) = binance_futures.positions("alice")
    assert (position.symbol, abs(position.quantity), position.is_isolated) == ("BTCUSDT", Decimal("0.1"), True)
    before = binance_futures.wallet("alice").balance
    binance_futures.move_price("BTCUSDT", goal)
    (liquidation,) = binance_futures.liquidations("alice")
    assert abs(liquidation.price - position.liquidation_price) < Decimal("0.1")
    assert binance_futures.positions("alice") == []
    assert binance_futures.wallet("alice").balance == before - position.isolated_wallet


@pytest.mark.binance_with('accounts.alice.futures = "1000000"')
def test_a_stop_closes_a_position_larger_than_the_book_at_its_trigger(binance_futures):
    alice = open_isolated(binance_futures)
    alice.new_order(BTC, BUY, "30", "59000", cl_ord_id="more")
    alice.market_order(BTC, SELL, "", stop_price="58000", close_position=True, cl_ord_id="stop")
    (stop,) = binance_futures.conditional_orders("alice")
    assert (stop.kind, stop.trigger_price, stop.quantity, stop.close_position) == ("STOP", 58_000, None, True)
    assert [order.cl_ord_id for order in binance_futures.open_orders("alice")] == ["more"]
    binance_futures.move_price("BTCUSDT", 40_000)
    assert set(prices(binance_futures.fills("alice")[1:])) == {59_000, 58_000}
    assert (binance_futures.positions("alice"), binance_futures.liquidations("alice")) == ([], [])


def test_a_move_finds_the_liquidation_price_of_a_position_that_opens_on_the_way(binance_futures):
    alice = open_isolated(binance_futures)
    alice.market_order(BTC, SELL, "0.1", cl_ord_id="exit")
    alice.new_order(BTC, BUY, "0.1", "50000", cl_ord_id="dip")
    binance_futures.move_price("BTCUSDT", 30_000)
    (liquidation,) = binance_futures.liquidations("alice")
    assert 45_150 < liquidation.price < 45_250  # the margin alone would last until 45,000


def test_a_trailing_stop_fills_at_the_trigger_that_the_move_has_given_it(binance_futures):
    alice = open_isolated(binance_futures)
    alice.market_order(BTC, SELL, "0.1", trail="1%", activation_price="65000", reduce_only=True, cl_ord_id="trail")
    assert binance_futures.conditional_orders("alice")[0].trigger_price is None
    binance_futures.move_price("BTCUSDT", 70_000)
    assert binance_futures.conditional_orders("alice")[0].trigger_price == 69_300
    binance_futures.move_price("BTCUSDT", 40_000)
    (_, exit_) = binance_futures.fills("alice")
    assert (exit_.price, exit_.realized_profit) == (69_300, Decimal("929.99"))


@pytest.mark.parametrize(("price", "is_liquidated"), [(56_000, False), (50_000, True)])
def test_after_a_gap_a_stop_meets_the_new_book_unless_the_liquidation_comes_first(
    binance_futures, price, is_liquidated
):
    alice = open_isolated(binance_futures)
    alice.market_order(BTC, SELL, "0.1", stop_price="58000", reduce_only=True, cl_ord_id="stop")
    binance_futures.move_price("BTCUSDT", price, gap=True)
    (_, exit_) = binance_futures.fills("alice")
    assert exit_.is_liquidation == is_liquidated
    assert is_liquidated or exit_.price == price
    assert binance_futures.conditional_orders("alice") == []


def test_a_pinned_mark_liquidates_without_a_trade_and_can_be_released(binance_futures):
    open_isolated(binance_futures)
    binance_futures.set_mark("BTCUSDT", 59_000)
    binance_futures.move_price("BTCUSDT", 50_000)
    assert binance_futures.positions("alice")[0].mark_price == 59_000
    binance_futures.move_price("BTCUSDT", 61_000)
    binance_futures.set_mark("BTCUSDT")
    assert binance_futures.positions("alice")[0].mark_price == 61_000
    binance_futures.set_mark(BTC, "54000.12345678")
    assert len(binance_futures.liquidations("alice")) == 1


def test_an_advance_pays_every_funding_and_profits_can_leave(binance_futures):
    alice = open_isolated(binance_futures, SELL)
    binance_futures.move_price("BTCUSDT", 50_000)
    binance_futures.set_funding_rate("BTCUSDT", "0.001")
    before = binance_futures.wallet("alice").balance
    binance_futures.advance(hours=31)
    assert binance_futures.wallet("alice").balance == before + 3 * 5
    alice.market_order(BTC, BUY, "0.1", cl_ord_id="exit")
    binance_futures.client("bob").futures_transfer("-10000")
    balance = binance_futures.wallet("alice").balance
    alice.futures_transfer(f"-{balance}")
    assert binance_futures.balances("alice")["USDT"].total == 100_000 + balance > 111_000


def test_fill_trades_part_of_an_order_in_a_contract(binance_futures):
    alice = open_isolated(binance_futures)
    alice.new_order(BTC, SELL, "0.1", "61000", reduce_only=True, cl_ord_id="exit")
    (order,) = binance_futures.open_orders("alice")
    binance_futures.fill(order.order_id, "0.04")
    assert binance_futures.positions("alice")[0].quantity == Decimal("0.06")


def test_the_usual_clients_are_those_for_futures(binance_futures):
    require_packages("ccxt", "binance_sdk_derivatives_trading_usds_futures")
    exchange = binance_futures.ccxt("alice")
    assert exchange.fetch_balance()["USDT"]["total"] == 10_000
    market = exchange.market("BTC/USDT:USDT")
    assert (market["precision"]["price"], market["limits"]["cost"]["min"]) == (0.1, 50)
    (balance,) = binance_futures.binance_sdk("bob").rest_api.futures_account_balance_v3().data()
    assert Decimal(balance.balance) == 10_000


def test_bad_arguments_are_named(binance_futures):
    for control, arguments, text in (
        (binance_futures.set_mark, ("GOLD", 1), "symbol: 'GOLD' is not a contract; the venue has BTCUSDT, ETHUSDT"),
        (binance_futures.set_mark, ("BTCUSDT", "-1"), "price: "),
        (binance_futures.set_funding_rate, ("BTCUSDT", "0.5"), "rate: "),
        (binance_futures.positions, ("carol",), "account: 'carol' is not in the venue file"),
    ):
        with pytest.raises(ValueError, match=text):
            control(*arguments)


def test_beside_a_spot_market_of_its_name_a_contract_keeps_its_suffix():
    contract = 'contracts.BTCUSDT = { tick = "0.1", lot = "0.001" }\naccounts.alice.futures = "1000"'
    with Venue('extends = "binance"', contract) as venue:
        venue.move_price("BTCUSDT", 50_000)
        venue.move_price(BTC, 60_000)
        venue.set_mark("BTCUSDT", 60_001)
        for number, symbol in enumerate(("BTCUSDT", BTC), 1):
            venue.client("alice").market_order(symbol, BUY, "0.01", cl_ord_id=number)
        assert [(fill.symbol, round(fill.price)) for fill in venue.fills("alice")] == [
            ("BTCUSDT", 50_000),
            (BTC, 60_000),
        ]
        assert [(each.symbol, each.mark_price) for each in venue.positions("alice")] == [(BTC, 60_001)]


def test_commands_set_the_rates_and_show_an_account(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("venue.toml").write_text('extends = "binance_futures"\nvenue.test = true')
    with Venue("venue.toml", directory="venue-data") as venue:
        open_isolated(venue)
        assert run_here("test", "set-funding-rate", "BTCUSDT", "-0.001").code == 0
        assert run_here("test", "positions", "alice").out.startswith("symbol=BTCUSDT position_side=BOTH quantity=0.1 ")
        assert run_here("test", "conditional-orders", "1").out == "none\n"
        assert run_here("test", "balances", "bob").out == "USDT=(free=100000 locked=0)\n"
        assert run_here("test", "set-mark", "BTCUSDT", "54100").code == 0
        actions = run_here("actions", "--json", "--addresses", venue.address).out
        assert "mark 54100" in actions and "mark 60000" not in actions
        (liquidation,) = json.loads(run_here("test", "liquidations", "alice", "--json").out)["result"]
        assert (liquidation["side"], liquidation["price"], liquidation["is_liquidation"]) == ("SELL", "54100", True)
        assert run_here("test", "set-mark", "BTCUSDT", "x").code == 2
        assert run_here("test", "wallet", "carol").code == 2


@pytest.mark.parametrize(("gap", "price"), [(False, 58_000), (True, 56_000)])
def test_a_stop_on_the_mark_meets_the_book_of_the_new_mark(binance_futures, gap, price):
    alice = open_isolated(binance_futures)
    alice.market_order(BTC, SELL, "0.1", stop_price="58000", by_mark=True, reduce_only=True, cl_ord_id="stop")
    binance_futures.move_price("BTCUSDT", 56_000, gap=gap)
    assert prices(binance_futures.fills("alice")[1:]) == [price]


def test_a_new_book_moves_the_mark_only_into_its_spread(binance_futures):
    open_isolated(binance_futures)
    for bids, asks, mark in ([(50_000, 1)], [], 60_000), ([(58_000, 1)], [(58_010, 1)], 58_010):
        binance_futures.set_book("BTCUSDT", bids, asks)
        assert binance_futures.positions("alice")[0].mark_price == mark
