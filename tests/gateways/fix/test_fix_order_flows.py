"""FIX 4.4's order state matrices at a gateway, and what stock clients send.  Every message also passes fix_rules.py.

Nothing is ever pending here, trades are not corrected, and orders are not restated for corporate actions.  The matrices
about those do not apply.
"""

# ruff: noqa: F811 - arguments are fixtures

from tests.gateways.fix.fix_desk import RESET, STATE, desk, exchange_node, gateway, log_on  # noqa: F401 - fixtures

from matchengine.exchange.types import SelfTrade
from matchengine.v1 import exchange_pb2 as pb
from matchengine.venue.client.exchange import BUY, SELL

# --- the matrices ----------------------------------------------------------------------------


async def test_a_and_b_an_order_is_filled_or_cancelled(desk):
    async with desk() as at:
        at.send("D", "x")
        at.send("D", "unfilled", {44: 40})
        at.send("F", "c1", {41: "unfilled"})
        assert await at.hear(3) == ["0 0 x 10 0 10", "0 0 unfilled 10 0 10", "4 4 c1 unfilled 10 0 0"]
        await at.sell(2)
        await at.sell(8)
        at.send("F", "c2", {41: "x"})
        at.send("F", "c3", {41: "never"})
        assert await at.hear(2) == ["F 1 x 10 2 8", "F 2 x 10 10 0"]
        assert await at.hear(2, (37, 39, 11, 41, 434, 102)) == ["9: 1 2 c2 x 1 0", "9: NONE 8 c3 never 1 1"]
        await at.sell(3)
        at.send("D", "part")
        at.send("F", "c4", {41: "part"})
        at.send("F", "c5", {41: "part"})
        assert await at.hear(4) == ["0 0 part 10 0 10", "F 1 part 10 3 7", "4 4 c4 part 10 3 0", "9: 4 c5 part"]


async def test_c_an_order_is_replaced(desk):
    async with desk() as at:
        at.send("D", "x")
        at.send("G", "y", {41: "x", 38: 12})
        assert await at.hear(2) == ["0 0 x 10 0 10", "5 0 y x 12 0 12"]
        await at.sell(7)
        at.send("G", "z", {41: "y", 38: 8})
        # Less than what has traded is amended to that.
        at.send("G", "less", {41: "z", 38: 5})
        at.send("G", "late", {41: "less", 38: 20})
        assert await at.hear(4) == ["F 1 y 12 7 5", "5 1 z y 8 7 1", "5 2 less z 7 7 0", "9: 2 late less"]


async def test_d_requests_that_do_not_wait_for_each_other_are_answered_in_their_order(desk):
    async with desk() as at:
        await at.sell(1)
        at.send("F", "early", {41: "x"})
        at.send("D", "x", {44: "50.5"})
        at.send("D", "x")
        at.send("D", "x", {38: 99})
        at.send("G", "y", {41: "x", 44: "50.5"})
        at.send("G", "y", {41: "x", 38: 9})
        at.send("D", "refused", {59: 5})
        at.send("G", "z", {41: "y", 38: 8})
        at.send("F", "c", {41: "z"})
        at.send("D", "z", {38: 0})
        at.send("D", "last")
        at.send("q", "all", {530: 7, 55: None, 54: None})
        assert await at.hear(14) == [
            "9: 8 early x",
            "8 8 x 10 0 0",
            "0 0 x 10 0 10",
            "F 1 x 10 1 9",
            "8 1 x 10 1 9",
            "9: 1 y x",
            "5 1 y x 9 1 8",
            "8 8 refused 10 0 0",
            "5 1 z y 8 1 7",
            "4 4 c z 8 1 0",
            "8 8 z 0 0 0",
            "0 0 last 10 0 10",
            "4 4 last 10 0 0",
            "r: all",
        ]


async def test_d_an_earlier_name_does_not_end_the_order(desk):
    async with desk() as at:
        # The name is that of an order which has ended, too.
        at.send("D", "x", {59: 3})
        await at.hear(2)
        at.send("D", "x")
        at.send("G", "y", {41: "x", 38: 12, 44: 51})
        await at.hear(2)
        at.send("H", "x")
        at.send("F", "c", {41: "x"})
        assert await at.hear(2, (39, 151, 44, 102, 58)) == [
            "0 12 51",
            "9: 0 99 OrigClOrdID(41) x was replaced; the order is open as y",
        ]


async def test_e_the_exchange_changes_an_order_by_itself(desk):
    async with desk(self_trade=SelfTrade.DECREMENT) as at:
        at.send("D", "stop", {40: 4, 99: 60, 44: 55})
        at.send("G", "stop2", {41: "stop", 40: 4, 99: 60, 44: 56})
        assert await at.hear(2, (150, 40, 44, 99)) == ["0 4 55 60", "5 4 56 60"]
        await at.sell(1, 60)
        await at.exchange.new_order("XYZ", BUY, "1", "60", cl_ord_id=999)
        assert await at.hear(1, (150, 39, 378, 99)) == ["D 0 99 60"]
        at.send("D", "own", {54: 2, 38: 4, 44: 57})
        at.send("G", "own2", {41: "own", 54: 2, 38: 4, 44: 56})
        assert sorted((await at.hear(4, (*STATE, 58)))[2:]) == [
            "4 4 own2 4 0 0 SELF_TRADE_PREVENTED",
            "D 0 stop2 6 0 6 SELF_TRADE_PREVENTED",
        ]


async def test_f_a_duplicate_is_rejected_with_the_state_of_the_open_order(desk):
    async with desk() as at:
        at.send("D", "x")
        await at.hear(1)
        await at.sell(4)
        await at.hear(1)
        for fields in ({38: 20, 54: 2}, {44: "0.5"}, {1: "other"}):
            at.send("D", "x", fields)
        assert await at.hear(3, (37, *STATE, 54, 6, 103)) == [f"1 8 1 x 10 4 6 1 50 {code}" for code in (6, 99, 99)]
        # An order that its sender calls a possible repetition gets the status.
        at.alice.header.append((97, "Y"))
        at.send("D", "x")
        assert await at.hear(1) == ["I 1 x 10 4 6"]


async def test_g_the_status_of_an_order(desk):
    async with desk() as at:
        at.send("H", "never", {790: "q1"})
        assert await at.hear(1, (37, *STATE, 103, 790)) == ["NONE I 8 never 0 0 5 q1"]
        await at.sell(4)
        at.send("D", "x")
        at.send("H", "x")
        at.send("F", "c", {41: "x"})
        at.send("H", "x")
        at.send("H", "c", {37: 2})
        assert (await at.hear(6, (*STATE, 6)))[2:] == [
            "I 1 x 10 4 6 50",
            "4 4 c x 10 4 0 50",
            "I 4 x 10 4 0 50",
            "I 4 c 10 4 0 50",
        ]


async def test_h_and_i_orders_end_by_their_time_in_force(desk):
    async with desk() as at:
        await at.sell(3)
        at.send("D", "fok", {59: 4})
        at.send("D", "ioc", {59: 3})
        assert await at.hear(5) == [
            "0 0 fok 10 0 10",
            "4 4 fok 10 0 0",
            "0 0 ioc 10 0 10",
            "F 1 ioc 10 3 7",
            "4 4 ioc 10 3 0",
        ]
        await at.exchange.set_rules("XYZ", phase=pb.PHASE_OPENING_AUCTION)
        at.send("D", "opening", {59: 2})
        await at.hear(1)
        await at.sell(3)
        await at.exchange.set_rules("XYZ", phase=pb.PHASE_CONTINUOUS)
        assert await at.hear(2, (*STATE, 851)) == ["F 1 opening 10 3 7 1", "C C opening 10 3 0"]


async def test_k_in_a_halt_an_order_can_only_be_reduced(desk):
    async with desk() as at:
        at.send("D", "x")
        await at.hear(1)
        await at.exchange.set_rules("XYZ", phase=pb.PHASE_HALTED)
        at.send("G", "more", {41: "x", 38: 11})
        at.send("G", "less", {41: "x", 38: 4})
        assert await at.hear(2, (*STATE, 58)) == [
            "9: 0 more x NOT_IN_THIS_PHASE: XYZ does not accept this order in the phase that it is in",
            "5 0 less x 4 0 4",
        ]


# --- which order is meant, and what is known of it ---------------------------------------------


async def test_a_request_about_another_order_is_rejected(desk):
    async with desk() as at:
        at.send("D", "x")
        for fields in ({55: "ACME"}, {54: 2}, {37: 999}):
            at.send("F", "c", {41: "x", **fields})
        at.send("G", "y", {41: "x", 37: 999})
        at.send("D", "stays")
        at.send("F", "stays", {41: "x"})
        at.send("F", "c", {41: "x", 37: 1})
        assert (await at.hear(8, (39, 58)))[1:] == [
            "9: 0 Symbol(55) ACME is not the order's XYZ",
            "9: 0 Side(54) 2 is not the order's 1",
            "9: 0 OrderID(37) 999 is not the order's 1",
            "9: 0 OrderID(37) 999 is not the order's 1",
            "0",
            "9: 0 DUPLICATE_CL_ORD_ID: ClOrdID(11) stays belongs to an open order",
            "4",
        ]


async def test_orders_from_elsewhere_and_from_before_have_their_terms(desk):
    async with desk() as at:
        at.exchange.account = 1
        await at.exchange.new_order("XYZ", BUY, "7", "61", cl_ord_id="stop", stop_price="60")
        assert await at.hear(1, (150, 38, 40, 44, 99)) == ["0 7 4 61 60"]
        await log_on(at.alice, RESET)
        await at.exchange.cancel("stop")
        while not at.alice.reported("4"):
            (last,) = await at.hear(1, (150, 38, 40, 44, 99))
        assert last == "4 7 4 61 60"


async def test_fills_say_who_has_taken_and_have_ids_of_their_own(desk):
    async with desk() as at:
        at.send("D", "rests")
        at.send("D", "takes", {54: 2})
        assert (await at.hear(4, (11, 851)))[2:] == ["takes 2", "rests 1"]
        assert {each.get(17).split("-")[0] for each in at.alice.messages} == {"1"}


async def test_small_numbers_have_no_exponent(desk):
    async with desk() as at:
        await at.exchange.add_instrument("TINY", "0.000000000001", "0.00000001")
        for name, price in enumerate(("0.000000000001", "0.000000000002"), 1):
            await at.exchange.new_order("TINY", SELL, "0.0000002", price, cl_ord_id=name)
        at.send("D", "x", {55: "TINY", 38: ".0000009", 44: "1."})
        assert (await at.hear(3, (38, 6)))[2] == "0.00000090 0.0000000000015"


async def test_a_request_whose_rejection_may_be_lost_is_rejected_again(desk):
    async with desk() as at:
        at.send("D", "x")
        at.send("G", "y", {41: "x", 44: "0.5"})
        await at.hear(2)
        # Another gateway has had the session meanwhile.
        claim = pb.GatewaySessionChange(action=pb.SESSION_ACTION_CLAIM, session={"name": "MATCHENGINE/ALICE"})
        await at.exchange.change_gateway_sessions([claim])
        await log_on(at.alice)
        # The report of the order comes again, unless the client has confirmed it.
        while not (told := await at.hear(1, (*STATE, 58)))[0].startswith("9"):
            assert told == ["0 0 x 10 0 10"]
        assert told == ["9: 0 y x the request was not executed"]


# --- what stock clients send -------------------------------------------------------------------


async def test_fields_that_do_not_change_an_order_are_ignored(desk):
    parties = [(453, 2), (448, "a"), (452, 1), (802, 2), (523, "x"), (803, 1), (523, "y"), (803, 2), (448, "b")]
    idle = {
        336: "X",
        77: "O",
        152: 0,
        200: 202712,
        376: "c",
        460: 5,
        526: "s",
        529: "1 2",
        18: "1 E",
        423: 2,
        99: 0,
        110: "0.0",
    }
    async with desk() as at:
        at.send("D", "fields", idle | {60: "20270101-00:00:00.123456789012", 38: "10.", 44: "050"})
        at.send("D", "groups", {}, *parties, (386, 1), (336, "DAY"), (454, 2), (455, "A"), (455, "B"))
        at.send("D", "data", {354: 6, 355: "a\x0154=2"})
        at.send("G", "again", idle | {41: "fields"})
        at.send("D", "market", {40: 1, 44: 0})
        assert await at.hear(6, (150, 11, 54, 38, 44)) == [
            *(f"0 {name} 1 10 50" for name in ("fields", "groups", "data")),
            "5 again 1 10 50",
            "0 market 1 10",
            "4 market 1 10",
        ]


async def test_a_short_sale_is_a_sale(desk):
    async with desk() as at:
        at.send("D", "x", {54: 5})
        assert await at.hear(1, (150, 54)) == ["0 5"]
        assert (await at.reader.order(cl_ord_id="x")).side == SELL
        await log_on(at.alice, RESET)
        at.send("F", "c", {41: "x", 54: 5})
        while not at.alice.reported("4"):
            assert await at.hear(1, (37,)) == ["1"]


async def test_what_is_not_offered_is_refused_by_its_name(desk):
    refused = {
        "CashOrderQty(152) 500 is only for a new market order": {38: None, 152: 500},
        "Commission(12) 1.5 is not offered": {12: "1.5", 13: 3},
        "EffectiveTime(168)": {168: "20990101-00:00:00"},
        "ExecInst(18) G is not one of": {18: "1 G"},
        "MaxFloor(111) 0 would hide": {111: 0},
        "OrdType(40) K is not one of 1, 2, 3, 4, J, P": {40: "K"},
        "OrdType(40) 2 needs a Price(44)": {44: None},
        "PRICE_ZERO": {44: 0},
        "Side(54) 8 is not one of 1, 2, 5, 6": {54: 8},
        "TimeInForce(59) 5 is not one of": {59: 5},
        "Account(1) 'ACC1' is not 1": {1: "ACC1"},
        "tag 7928 is not a field of FIX 4.4": {7928: "A"},
    }
    async with desk() as at:
        for text, fields in refused.items():
            at.send("D", "x", fields)
            assert (await at.hear(1, (150, 58)))[0].startswith(f"8 {text}")
        at.send("q", "x", {530: 3})
        assert await at.hear(1, (58,)) == ["r: MassCancelRequestType(530) 3 is not one of 1, 7"]
        at.alice.send("V", (262, "v"), (263, 0), (264, 0), (267, 1), (269, 5), (146, 1), (55, "XYZ"), (460, 5))
        assert await at.hear(1, (281, 58)) == ["Y: 8 MDEntryType(269) 5 is not one of 0, 1, 2, 4, 7, 8, B"]
        at.alice.send("AF", (584, "mass"), (585, 8))
        assert await at.hear(1, (379, 58)) == ["j: mass MassStatusReqType(585) 8 is not one of 1, 7"]
        at.alice.send("BE", (923, "session"))
        at.alice.send("v", (320, "definition"))
        assert await at.hear(2, (379, 380)) == ["j: session 3", "j: definition 3"]
        assert await at.reader.open_orders() == []


async def test_a_rejection_by_the_exchange_has_its_name_and_then_value_and_rule(desk):
    rejected = [
        ("D", {44: "50.5"}, "8 99 PRICE_TOO_PRECISE: price 50.5 is not a multiple of the tick"),
        ("D", {55: "XYY"}, "8 1 UNKNOWN_INSTRUMENT: symbol XYY is not listed"),
        ("D", {111: 2, 59: 3}, "8 99 INVALID_DISPLAY_QUANTITY: display quantity 2 is not valid for quantity 10: "),
        ("D", {40: "P", 18: "R", 211: -500}, "8 99 INVALID_PEG: the peg (offset -500) is not valid: "),
        ("F", {41: "none"}, "9: 1 UNKNOWN_ORDER: account 1 has no open order none"),
        ("q", {530: 1, 55: "XYY"}, "r: 1 UNKNOWN_INSTRUMENT: symbol XYY is not listed"),
    ]
    async with desk() as at:
        for kind, fields, text in rejected:
            at.send(kind, "x", fields)
            assert (await at.hear(1, (150, 102, 103, 532, 58)))[0].startswith(text)


async def test_a_reject_by_the_client_is_logged(desk, caplog):
    async with desk() as at:
        at.alice.send("3", (45, 1), (58, "Invalid tag number"))
        at.send("D", "x")
        await at.hear(1)
    assert "ALICE has rejected a message: 45=1 58=Invalid tag number" in caplog.messages


# --- the settings of a session -----------------------------------------------------------------


async def test_an_account_can_have_a_name(desk):
    async with desk(account_name="ACC1") as at:
        for name, account in (("a", "ACC1"), ("b", 1), ("c", None), ("d", "ACC2")):
            at.send("D", name, {1: account})
        assert await at.hear(4, (150, 1)) == ["0 ACC1"] * 3 + ["8 ACC1"]


async def test_a_drop_copy_hears_everything_and_changes_nothing(desk):
    async with desk(is_read_only=True) as at:
        at.exchange.account = 1
        await at.exchange.new_order("XYZ", BUY, "10", "50", cl_ord_id="x")
        at.send("D", "new")
        at.send("G", "y", {41: "x", 38: 5})
        at.send("F", "c", {41: "x"})
        at.send("q", "all", {530: 1})
        at.send("H", "x")
        why = "this session is read-only: it cannot send, change or cancel orders"
        assert await at.hear(6, (39, 58)) == ["0", f"8 {why}", f"9: 0 {why}", f"9: 0 {why}", f"r: {why}", "0"]
        assert [order.leaves_qty for order in await at.reader.open_orders()] == ["10"]


async def test_orders_follow_a_change_of_the_tick_and_a_new_listing_at_once(desk):
    async with desk() as at:
        at.send("D", "x", {44: "50.5"})
        assert await at.hear(1, (150, 11, 58)) == ["8 x PRICE_TOO_PRECISE: price 50.5 is not a multiple of the tick"]
        await at.exchange.change_instrument("XYZ", "0.5")
        at.send("D", "y", {44: "50.5"})
        at.send("G", "z", {41: "y", 44: "51.5"})
        assert await at.hear(2, (150, 11, 44)) == ["0 y 50.5", "5 z 51.5"]
        await at.exchange.add_instrument("NEW", "0.01", "1")
        at.send("D", "n", {55: "NEW"})
        assert await at.hear(1, (150, 11, 44)) == ["0 n 50.00"]
