"""What a FIX client hears of money, and the orders that come with it."""

# ruff: noqa: F811 - arguments are fixtures

import pytest
from tests.gateways.fix.fix_desk import RESET, STATE, Desk, desk, exchange_node, gateway, log_on  # noqa: F401 - fixtures

from matchengine.errors import GapError
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import BUY, ExchangeReader

FEE = (150, 32, 12, 13, 479, 851)
MARKET = {40: 1, 44: None}


async def fund(at, **terms):
    """Alice has 1,000 USD, and the other account 100 XYZ.  Takers pay 1 %."""
    exchange = at.exchange
    await exchange.add_asset("USD", 2)
    await exchange.add_asset("XYZ", 2)
    await exchange.set_assets("XYZ", "XYZ", "USD", fee_account=9, max_fee=10_000, **terms)
    await exchange.set_rules("XYZ", taker_fee=10_000)
    await exchange.deposit(1, "USD", "1000")
    await exchange.deposit(2, "XYZ", "100")


async def test_a_fill_has_its_fee_and_a_rebate_is_negative(desk):
    async with desk() as at:
        await fund(at)
        await at.exchange.set_rules("XYZ", maker_fee=-2_000)
        await at.sell(4)
        at.send("D", "x")
        assert await at.hear(2, FEE) == ["0", "F 4 2.00 3 USD 2"]
        await at.exchange.deposit(1, "USD", "1")
        await at.sell(6)
        assert await at.hear(1, FEE) == ["F 6 -0.60 3 USD 1"]
        at.alice.send("AD", (568, "q"), (569, 1))
        assert (await at.hear(3, (12, 479)))[1:] == ["AE: 2.00 USD", "AE: -0.60 USD"]


async def test_a_fee_out_of_what_is_received_has_that_currency(desk):
    async with desk() as at:
        await fund(at, fee_mode="received")
        await at.sell(10)
        at.send("D", "x")
        assert await at.hear(2, FEE) == ["0", "F 10 0.10 3 XYZ 2"]


async def test_a_rejection_for_funds_has_both_amounts(desk):
    async with desk() as at:
        await fund(at)
        at.send("D", "much", {38: 20})
        at.send("D", "x")
        at.send("G", "more", {41: "x", 38: 30})
        assert await at.hear(3, (150, 39, 103, 102, 58)) == [
            "8 8 3 INSUFFICIENT_FUNDS: needs 1010.00 USD, and 1000.00 USD is available",
            "0 0",
            "9: 0 99 INSUFFICIENT_FUNDS: needs 1515.00 USD, and 1000.00 USD is available",
        ]


@pytest.mark.parametrize("is_away", [False, True])
async def test_a_bust_names_its_fill_and_leaves_the_order_as_it_was(desk, is_away):
    async with desk() as at:
        await fund(at)
        at.send("D", "x")
        await at.hear(1)
        await at.sell(4)
        at.send("G", "y", {41: "x", 38: 9})
        await at.hear(2)
        (fill,) = (each for each in at.alice.messages if each.get(150) == "F")
        if is_away:
            at.alice.disconnect()
        await at.exchange.bust(int(fill.get(527)))
        await at.sell(5)
        if is_away:
            await log_on(at.alice, RESET)
        while not at.alice.reported("H"):
            (heard,) = await at.hear(1, (*STATE, 19, 32, 31, 527))
        assert heard == f"H 1 y 9 4 5 {fill.get(17)} 4 50 1"
        assert await at.hear(1) == ["F 2 y 9 9 0"]
        at.alice.send("AD", (568, "q"), (569, 1))
        assert (await at.hear(3, (150, 32)))[1:] == ["AE: H 4", "AE: F 5"]


async def test_both_sides_of_a_bust_hear_of_it_although_their_orders_have_ended(desk):
    async with desk() as at:
        await fund(at)
        await at.exchange.deposit(1, "XYZ", "10")
        at.send("D", "sale", {54: 2})
        at.send("D", "purchase")
        fills = (await at.hear(4, (11, 17, 12)))[2:]
        await at.exchange.bust(1)
        assert sorted(await at.hear(2, (11, 19, 12))) == sorted(fills)
        assert [(each.get(150), each.get(39)) for each in at.alice.messages[-2:]] == [("H", "2")] * 2


async def test_a_bust_whose_fill_is_not_kept_names_the_trade(desk, monkeypatch):
    async with desk() as at:
        await fund(at)
        await at.sell(4)
        at.send("D", "x")
        await at.hear(2)
        monkeypatch.setattr(ExchangeReader, "past_reports", not_kept)
        await at.exchange.bust(1)
        assert await at.hear(1, (*STATE, 19)) == ["H 1 x 10 4 6 1"]


async def not_kept(_reader, **_query):
    raise GapError("no longer kept")


async def test_an_order_for_an_amount_is_restated_when_the_price_rises(desk):
    async with desk() as at:
        await fund(at)
        await at.sell(4, 50)
        await at.sell(9, 100)
        for name, amount in (("goes-on", "450.75"), ("too-little", 99)):
            at.send("D", name, MARKET | {38: None, 152: amount})
        assert await at.hear(5, (*STATE, 58)) == [
            "0 0 goes-on 9 0 9",
            "F 1 goes-on 9 4 5",
            "D 1 goes-on 6 4 2",
            "F 2 goes-on 6 6 0",
            "8 8 too-little 0 0 QUANTITY_ZERO: amount 99 is not above 0, or too small for one lot",
        ]
        await at.sell(1, 60)
        at.send("D", "ends", MARKET | {38: None, 152: 130})
        assert (await at.hear(3))[1:] == ["F 1 ends 2 1 1", "D 2 ends 1 1 0"]


async def test_an_order_for_an_amount_ends_at_its_price(desk):
    async with desk() as at:
        await fund(at)
        await at.sell(4, 50)
        await at.sell(9, 100)
        at.send("D", "x", {38: None, 152: 450, 44: 99, 59: 3})
        assert await at.hear(3, STATE) == ["0 0 x 9 0 9", "F 1 x 9 4 5", "4 4 x 9 4 0"]


async def test_a_market_order_waits_for_an_auction_and_is_cut_to_its_funds(desk):
    async with desk() as at:
        await fund(at)
        await at.exchange.set_rules("XYZ", phase=pb.PHASE_OPENING_AUCTION)
        at.send("D", "x", MARKET | {38: 30, 59: 2})
        assert await at.hear(1, (150, 40, 59)) == ["0 1 2"]
        await at.sell(30)
        await at.exchange.set_rules("XYZ", phase=pb.PHASE_CONTINUOUS)
        assert await at.hear(2, (*STATE, 58, 851)) == ["D 0 x 19 0 19 INSUFFICIENT_FUNDS", "F 2 x 19 19 0 AUCTION 1"]
        await at.exchange.set_rules("XYZ", phase=pb.PHASE_CLOSING_AUCTION)
        at.send("D", "y", MARKET | {54: 2, 38: 5, 59: 7})
        assert await at.hear(1, (150, 40, 59)) == ["0 1 7"]
        await at.exchange.set_rules("XYZ", phase=pb.PHASE_CLOSED)
        assert await at.hear(1) == ["C C y 5 0 0"]


async def test_an_order_without_a_time_in_force_ends_with_the_trading_day(desk):
    async with desk() as at:
        at.send("D", "stays", {59: 1})
        at.send("D", "day")
        await at.hear(2)
        await at.exchange.set_rules("XYZ", phase=pb.PHASE_CLOSED)
        assert await at.hear(1, (150, 11, 59)) == ["C day 0"]
        assert (await at.reader.order(cl_ord_id="stays")).found


async def test_an_order_if_touched_waits_for_a_better_price_which_can_be_replaced(desk):
    touched = {40: "J", 99: 45, 44: 46}
    async with desk() as at:

        async def trade(price):
            await at.sell(1, price)
            await at.exchange.new_order("XYZ", BUY, "1", str(price), cl_ord_id="other")

        await trade(50)
        at.send("D", "x", touched)
        at.send("G", "y", touched | {41: "x", 99: 40})
        at.send("G", "z", touched | {41: "y", 99: 40, 38: 9})
        assert await at.hear(3, (150, 40, 99, 38)) == ["0 J 45 10", "5 J 40 10", "5 J 40 9"]
        await trade(45)
        assert (await at.reader.order(cl_ord_id="z")).stop_price == "40"
        await trade(40)
        at.send("G", "late", touched | {41: "z", 99: 39})
        at.send("G", "less", touched | {41: "z", 99: 40, 38: 8})
        heard = [each.partition(" is not valid")[0] for each in await at.hear(3, (150, 38, 58))]
        assert heard == ["D 9", "9: INVALID_STOP_PRICE: stop 39", "5 8"]


async def test_an_oco_leg_is_restated_when_the_other_one_is_lowered(desk):
    async with desk() as at:
        at.send("D", "x")
        await at.hear(1)
        at.exchange.account = 1
        await at.exchange.new_order("XYZ", BUY, "10", "61", cl_ord_id="leg", stop_price="60", partner="x")
        at.send("G", "y", {41: "x", 38: 4})
        assert (await at.hear(3))[1:] == ["5 0 y x 4 0 4", "D 0 leg 4 0 4"]
