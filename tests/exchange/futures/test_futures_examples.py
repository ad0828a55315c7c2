"""Worked examples from Binance's documents and public responses, each through the engine.  Amounts are USDT."""

from decimal import Decimal

from futures_tools import BUY, SELL, Desk

from matchengine.v1 import exchange_pb2 as pb

NO_FEES = {"maker_fee": 0, "taker_fee": 0}


def position(desk, place=0):
    return desk.wallet(1).positions[place]


def with_isolated_wallet(desk, amount):
    desk.move_margin(1, str(Decimal(amount) - Decimal(position(desk).isolated_wallet)))


def test_the_cost_to_open_a_long():
    # Binance's FAQ 87fa7ee3, which cuts the cost to 462.66.
    desk = Desk("0.01")
    desk.set_mark("9259.84")
    (rejection,) = desk.order(1, BUY, "1", "9253.30")
    assert rejection.reason == "INSUFFICIENT_MARGIN"
    desk.fund(1, "462.66499999")
    assert desk.order(1, BUY, "1", "9253.30")[0].reason == "INSUFFICIENT_MARGIN"
    desk.fund(1, "0.00000001")
    assert desk.order(1, BUY, "1", "9253.30")[0].exec_type == "0"


def test_the_initial_margin_of_a_position_with_orders_on_both_sides():
    # FAQ 4f83b65d.
    desk = Desk()
    desk.fund(1, "10000")
    desk.set_leverage(1, 2)
    desk.fill(1, BUY, "0.5", "20000")
    desk.order(1, BUY, "0.1", "19000")
    desk.order(1, SELL, "0.1", "22000")
    assert Decimal(position(desk).position_margin) + Decimal(position(desk).order_margin) == 5950


def test_an_opposite_order_opens_if_open_orders_already_close_the_position():
    # FAQ 4f83b65d.  Nothing is available, and the price is above the mark, so only an order that does not open passes.
    desk = Desk(**NO_FEES)
    desk.fund(1, "1000")
    desk.fill(1, SELL, "1", "20000")
    desk.order(1, BUY, "0.8", "19000")
    assert desk.order(1, BUY, "0.5", "20001")[0].reason == "INSUFFICIENT_MARGIN"
    assert desk.order(1, BUY, "0.2", "20001")[0].exec_type == "0"


def test_the_maintenance_margin_in_the_third_bracket():
    # FAQ b3c689c1.
    desk = Desk()
    desk.fund(1, "20000")
    desk.fill(1, BUY, "10", "26000")
    assert position(desk).maintenance_margin == "1300.00000000"
    assert desk.engine.futures.any_contract().exact_amounts[2] == 1300 * 10**14


def test_the_liquidation_price_with_cross_margin_and_another_position():
    # FAQ b3c689c1.
    caps = (10_000, 100_000, 500_000, 1_000_000, 2_000_000, 5_000_000, 10_000_000)
    rates = (5000, 6500, 10_000, 20_000, 50_000, 100_000, 125_000)
    desk = Desk("0.01", brackets=zip(caps, (100, 75, 50, 25, 10, 5, 4), rates, strict=True), **NO_FEES)
    desk.list("BTC", "0.01", "0.001", **NO_FEES)
    desk.fund(1, "1535443.01")
    desk.set_leverage(1, 4)
    desk.fill(1, BUY, "3683.979", "1456.84")
    desk.fill(1, BUY, "109.488", "32481.98", symbol="BTC")
    desk.set_mark("1335.18")
    desk.set_mark("31967.27", symbol="BTC")
    assert position(desk, 1).maintenance_margin == "71200.81144400"
    assert round(Decimal(position(desk, 1).unrealized_profit), 2) == Decimal("-56354.57")
    assert round(Decimal(position(desk).liquidation_price), 2) == Decimal("1153.26")


def test_profit_and_margins_at_a_mark_between_ticks():
    # The document of GET /fapi/v3/positionRisk.
    desk = Desk("0.0001", "1", brackets=[(10_000, 75, 6500)])
    desk.fund(1, "10")
    desk.fill(1, BUY, "30", "0.385")
    desk.set_mark("0.41047590")
    long = position(desk)
    assert (long.unrealized_profit, long.position_margin) == ("0.76427700", "0.61571385")
    assert long.maintenance_margin == "0.08004280"


def test_the_liquidation_price_of_an_isolated_short():
    # ccxt/ccxt#20003.
    desk = Desk("0.001", "1", brackets=[(5000, 25, 15_000)])
    desk.fund(1, "10")
    desk.isolate(1)
    desk.fill(1, SELL, "1", "8.616")
    with_isolated_wallet(desk, "1.57109202")
    assert position(desk).liquidation_price == "10.03654386"


def test_the_wallets_of_an_isolated_round_trip():
    # A public log of a user data stream, with the TRXUSDT trade 133743970.
    desk = Desk("0.00001", "1", taker_fee=400)
    desk.fund(1, "316.19875733")
    desk.isolate(1)
    desk.set_leverage(1, 1)
    desk.set_mark("0.07577341")
    desk.fill(1, SELL, "150", "0.07574")
    assert position(desk).isolated_wallet == "11.36146710"
    desk.fill(1, BUY, "150", "0.076")
    assert desk.wallet(1).wallet == "316.15065293"  # Binance has one more in the last digit


def test_the_liquidation_price_uses_the_bracket_at_that_price():
    # A public response for ENAUSDT of 2024-10-24.
    desk = Desk("0.001", "1", brackets=[(10_000, 75, 10_000), (50_000, 50, 15_000)])
    desk.fund(1, "20000")
    desk.isolate(1)
    desk.fill(1, BUY, "54948", "0.428")
    desk.fill(1, BUY, "10509", "0.429")
    with_isolated_wallet(desk, "11962.99576933")
    assert (position(desk).entry_price, position(desk).liquidation_price) == ("0.42816054", "0.24836096")


def test_the_available_balance():
    # An older document of GET /fapi/v2/account.
    desk = Desk("0.00000001", "1", **NO_FEES)
    desk.fund(1, "9.19485176")
    desk.fill(1, BUY, "1", "7.18197584")
    desk.set_mark("6.7366")
    wallet = desk.wallet(1)
    assert (wallet.unrealized_profit, wallet.position_margin) == ("-0.44537584", "0.33683000")
    assert wallet.available == "8.41264592"


def test_a_long_receives_funding_at_a_negative_rate():
    # From freqtrade's tests; it was not observed at Binance.
    desk = Desk("0.01", "1")
    desk.fund(1, "100")
    desk.fill(1, BUY, "30", "2.77")
    desk.set_funding_rate("-0.000008")
    (received,) = [each.futures for each in desk.wait(7) if each.account == 1]
    assert (received.event, received.amount) == (pb.FUTURES_EVENT_FUNDING, "0.00066480")
