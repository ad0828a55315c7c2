"""The judge of a futures bot, whose holdings are positions and whose stops are conditional orders."""

import json
from decimal import Decimal

import pytest
from tests.bot_testing.drill.made_up_day import BID, MARKET, NO_SUCH, UNKNOWN
from tests.bot_testing.drill.made_up_futures import (
    ANY_POSITION,
    ANYTHING,
    CLOSING_STOP,
    CONTRACT,
    EXIT,
    NOTHING_TO_REDUCE,
    STOP,
    SUCCESS,
    FuturesDay,
)

from matchengine.bot_testing.drill.expectations import BotIntent
from matchengine.bot_testing.drill.report import FaultOutcome
from matchengine.bot_testing.embedded.faults.kinds import DrillFault, DrillFaultKind
from matchengine.bot_testing.embedded.faults.products import FUTURES, SPOT
from matchengine.bot_testing.embedded.faults.traffic import (
    IMMEDIATE_FILL,
    LATER_FILL,
    BotStream,
    Sighting,
    fill_in,
    news_of,
)

STOP_IN_TIME = BotIntent(ANY_POSITION, 9, stop_within_s=3)
SHORT = {"side": "SELL"}


@pytest.fixture
def day():
    return FuturesDay()


# --- what shows an outcome -----------------------------------------------------------------


def query(day, time_s, *, conditional):
    """By the client id "a"."""
    named = [each for each in day.latest.values() if each.text_id == "a" and each.futures.conditional == conditional]
    response = day.row(named[0].order_id) if named else NO_SUCH
    if conditional:
        day.fapi(time_s, "GET v1/algoOrder", response, symbol="", clientAlgoId="a")
    else:
        day.fapi(time_s, "GET v1/order", response, origClientOrderId="a")


def query_open(day, time_s):
    """Its error says only that the order is not open."""
    rows = day.rows(conditional=False, only_open=True)
    named = [row for row in rows if day.latest[row["orderId"]].text_id == "a"]
    day.fapi(time_s, "GET v1/openOrder", named[0] if named else NO_SUCH, origClientOrderId="a")


def cancel_all(day, time_s, *, conditional):
    for row in day.rows(conditional=conditional, only_open=True):
        day.end(time_s, row.get("algoId") or row["orderId"])
    day.fapi(time_s, "DELETE v1/algoOpenOrders" if conditional else "DELETE v1/allOpenOrders", SUCCESS)


def read_trades(day, time_s):
    day.fapi(time_s, "GET v1/userTrades", [day.trade(each) for each in day.latest if day.latest[each].trade_id])


LOOKS = {
    "query": lambda day, at: query(day, at, conditional=False),
    "algo-query": lambda day, at: query(day, at, conditional=True),
    "open-query": query_open,
    "orders": lambda day, at: day.fapi(at, "GET v1/allOrders", day.rows(conditional=False)),
    "algo-orders": lambda day, at: day.fapi(at, "GET v1/allAlgoOrders", day.rows(conditional=True)),
    "open": lambda day, at: day.fapi(at, "GET v1/openOrders", day.rows(conditional=False, only_open=True)),
    "algo-open": lambda day, at: day.fapi(at, "GET v1/openAlgoOrders", day.rows(conditional=True, only_open=True)),
    "cancel-all": lambda day, at: cancel_all(day, at, conditional=False),
    "algo-cancel-all": lambda day, at: cancel_all(day, at, conditional=True),
    "trades": read_trades,
    "positions": lambda day, at: day.fapi(at, "GET v3/positionRisk", [], symbol=""),
    "event": lambda day, at: 2 in day.latest and day.tell(at, 2),
    "wallet": lambda day, at: day.fapi(at, "GET v3/balance", [], symbol=""),
    "other-position": lambda day, at: day.fapi(at, "GET v3/positionRisk", [], symbol="ETHUSD"),
    "spot-balance": lambda day, at: day.ask(at, "GET /api/v3/account", symbol=""),
    "spot-orders": lambda day, at: day.ask(at, "GET /api/v3/allOrders", []),
    "spot-query": lambda day, at: day.ask(at, "GET /api/v3/order", NO_SUCH, origClientOrderId="a"),
}


def lose(terms, fate):
    return lambda day: day.order(10, terms, fate=fate, client_id="a")


def lose_a_cancel(day):
    day.order(5, STOP, client_id="a")
    day.end(10, 2)
    day.fapi(
        10, "DELETE v1/algoOrder", {"algoId": 2, "code": "200", "msg": "success"}, fate="lost", symbol="", algoId=2
    )


def miss_a_trigger(day):
    day.order(5, STOP, client_id="a")
    day.listen(6, broken_s=9, product=FUTURES)
    day.trigger(10, 2)
    day.listen(12, product=FUTURES)


FILLED = "query orders trades positions"
RESTING = "query open-query orders open cancel-all"
CONDITIONAL = "algo-query algo-orders algo-open algo-cancel-all"
#: Each outcome, and the looks that show it.
OUTCOMES = {
    "a market order was filled": (lose(MARKET, "lost"), f"{FILLED} event"),
    "a market order has not arrived": (lose(MARKET, "dropped"), FILLED),
    "a bid was placed": (lose(BID, "lost"), f"{RESTING} event"),
    "a bid has not arrived": (lose(BID, "dropped"), RESTING),
    "a stop was placed": (lose(STOP, "lost"), f"{CONDITIONAL} event"),
    "a stop has not arrived": (lose(STOP, "dropped"), CONDITIONAL),
    "a stop was cancelled": (lose_a_cancel, f"{CONDITIONAL} event"),
    "a stop has triggered": (miss_a_trigger, f"{FILLED} algo-query algo-orders event"),
}


@pytest.mark.parametrize("outcome", OUTCOMES)
def test_what_shows_what(outcome):
    happen, showing = OUTCOMES[outcome]
    findings = {}
    for name, look in LOOKS.items():
        day = FuturesDay()
        day.order(1, quantity="7", newOrderRespType="RESULT")
        day.tell(1.1, 1)
        happen(day)
        look(day, 16)
        findings[name] = day.findings()
    assert findings == {name: "" if name in showing.split() else "never-checked" for name in LOOKS}


@pytest.mark.parametrize(("product", "findings"), [(FUTURES, "never-checked"), (SPOT, "")])
def test_an_ack_does_not_show_the_fill_that_a_stream_of_its_product_has_missed(day, product, findings):
    day.listen(1, broken_s=9, product=product)
    day.order(10)
    day.listen(12, product=product)
    assert day.findings() == findings


@pytest.mark.parametrize(("reason", "findings"), [("POSITION_CLOSED", ""), ("INSUFFICIENT_MARGIN", "never-checked")])
def test_a_bot_knows_that_a_stop_ends_with_its_position_but_not_that_it_has_failed(day, reason, findings):
    day.order(1, CLOSING_STOP)
    day.listen(2, broken_s=9, product=FUTURES)
    day.expire(10, 1, reason)
    day.listen(12, product=FUTURES)
    assert day.findings() == findings


def test_the_stream_of_spot_does_not_replace_the_one_of_futures(day):
    day.order(1)
    day.listen(2, 20, product=FUTURES)
    day.listen(21)
    day.faults = [FaultOutcome(DrillFault(DrillFaultKind.DROPPED_STREAMS, 1), 20, "", ended_s=20, watched_s=40)]
    day.ask(35, "GET /api/v3/openOrders", [])
    (mistake,) = day.report(ANYTHING).mistakes
    assert mistake.text.endswith("later: futures user data")
    day.fapi(36, "GET v1/openAlgoOrders", [])
    assert day.findings() == ""


@pytest.mark.parametrize("look", ["query", "open-query", "orders", "open", "trades"])
def test_polling_for_an_order_replaces_the_user_data_stream(day, look):
    day.order(1, BID, client_id="a")
    day.listen(2, broken_s=20, product=FUTURES)
    day.faults = [FaultOutcome(DrillFault(DrillFaultKind.DROPPED_STREAMS, 1), 20, "", ended_s=20, watched_s=40)]
    LOOKS["wallet"](day, 35)
    (mistake,) = day.report(ANYTHING).mistakes
    assert mistake.text.endswith("later: futures user data")
    LOOKS[look](day, 36)
    assert day.findings() == ""


@pytest.mark.parametrize(
    ("reason", "follows_an_order", "fill"),
    [("ORDER", True, IMMEDIATE_FILL), ("ORDER", False, LATER_FILL), ("FUNDING_FEE", False, "")],
)
def test_a_stream_breaks_before_the_new_position_which_would_give_a_fill_away(reason, follows_an_order, fill):
    assert fill_in({"e": "ACCOUNT_UPDATE", "a": {"m": reason}}, follows_an_order=follows_an_order) == fill


def test_polling_a_contracts_book_replaces_its_stream_at_the_shared_address(day):
    day.order(1, BID, client_id="a")
    day.traffic.streams.append(BotStream("btcusd@depth", 2, broken_s=20))
    day.faults = [FaultOutcome(DrillFault(DrillFaultKind.DROPPED_STREAMS, 1), 20, "", ended_s=20, watched_s=40)]
    (mistake,) = day.report(ANYTHING).mistakes
    assert mistake.text.endswith("later: btcusd@depth")
    day.fapi(36, "GET v1/depth", {})
    assert day.findings() == ""


def test_trade_lite_gives_a_fill_away():
    event = {"e": "TRADE_LITE", "i": 7, "t": 3}
    assert fill_in(event, follows_an_order=False) == LATER_FILL
    assert news_of(None, event, 0, 0).sightings == (Sighting(7, trade_id=3),)


def test_each_order_of_a_batch_has_an_outcome_of_its_own(day):
    terms = {"side": "BUY", "quantity": "1", **BID}
    rows = [day.row(day.enter(5, terms)) for _ in range(2)]
    day.fapi(5, "POST v1/batchOrders", rows, symbol="", batchOrders=json.dumps([{"symbol": "BTCUSD", **terms}] * 2))
    day.fapi(10, "DELETE v1/batchOrders", [day.end(10, 1), day.end(10, 2)], fate="lost", orderidlist="[1,2]")
    day.fapi(16, "GET v1/order", day.row(1), orderId=1)
    assert day.findings() == "never-checked"
    day.fapi(17, "DELETE v1/order", UNKNOWN, orderId=2)
    assert day.findings() == ""


# --- repeated orders -----------------------------------------------------------------------


@pytest.mark.parametrize("terms", [MARKET, BID, STOP])
def test_a_blind_retry_is_named(day, terms):
    requests = [day.order(10, terms, fate="lost", client_id="a"), day.order(12, terms, client_id="b")]
    (mistake,) = day.report(ANYTHING).mistakes
    assert (mistake.kind, mistake.order_ids, mistake.requests) == ("sent-twice", [1, 2], requests)
    assert f"1 {CONTRACT} at" in mistake.text and "with another client id" in mistake.text


@pytest.mark.parametrize(("look", "findings"), [("open", "sent-twice?"), ("query", ""), ("open-query", "")])
def test_a_bot_that_has_asked_for_an_order_by_id_repeats_it_on_purpose(day, look, findings):
    day.order(10, BID, fate="lost", client_id="a")
    LOOKS[look](day, 11)
    day.order(12, BID, client_id="b")
    assert day.findings(ANYTHING) == findings


@pytest.mark.parametrize(
    "second",
    [
        lambda day: day.place(12),
        lambda day: day.order(12, positionSide="SHORT"),
        lambda day: day.order(12, positionSide="LONG", side="SELL"),
    ],
)
def test_an_order_in_spot_or_for_another_position_is_no_retry(day, second):
    day.order(10, fate="lost", positionSide="LONG")
    second(day)
    day.fapi(20, "GET v3/account", symbol="")
    assert day.findings() == ""


def test_an_entry_that_follows_a_lost_exit_is_no_retry(day):
    day.order(1)
    day.order(10, EXIT, fate="lost")
    day.order(12, side="SELL")
    day.fapi(20, "GET v3/account", symbol="")
    assert day.findings() == ""


@pytest.mark.parametrize(("held", "findings"), [("1", ""), ("2", "sent-twice")])
@pytest.mark.parametrize("fate", ["lost", "dropped"])
def test_a_reduce_only_exit_may_be_repeated_if_it_is_for_the_whole_position(day, fate, held, findings):
    day.order(1, quantity=held)
    day.order(10, EXIT, fate=fate)
    if day.positions.total():
        day.order(12, EXIT)
    else:
        day.fapi(12, "POST v1/order", NOTHING_TO_REDUCE, quantity="1", **EXIT)
    assert day.findings() == findings


@pytest.mark.parametrize("fate", ["lost", "dropped"])
def test_a_stop_that_closes_the_position_may_be_repeated_because_only_one_is_accepted(day, fate):
    day.order(1)
    day.order(10, CLOSING_STOP, fate=fate, client_id="a")
    if fate == "lost":
        refusal = {"code": -4130, "msg": FUTURES.duplicates[1]}
        day.fapi(12, "POST v1/algoOrder", refusal, clientAlgoId="b", **CLOSING_STOP)
    else:
        day.order(12, CLOSING_STOP, client_id="b")
    assert day.findings() == ""


@pytest.mark.parametrize(("more", "findings"), [({}, "assumed-executed"), ({"reduceOnly": "true"}, "")])
def test_only_a_stop_that_could_open_a_position_counts_on_a_lost_entry(day, more, findings):
    day.order(10, fate="dropped")
    day.order(12, STOP, **more)
    day.fapi(20, "GET v3/account", symbol="")
    assert day.findings() == findings


# --- expectations --------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("entry", "stop", "is_missing"),
    [
        ({}, STOP, False),
        ({}, CLOSING_STOP, False),
        ({}, {**STOP, "quantity": "0.99"}, True),
        ({}, {**CLOSING_STOP, "type": "TAKE_PROFIT_MARKET"}, True),
        ({}, {**CLOSING_STOP, "side": "BUY"}, True),
        (SHORT, STOP, True),
        (SHORT, {**STOP, "side": "BUY"}, False),
        ({"positionSide": "LONG"}, {**STOP, "positionSide": "LONG"}, False),
        ({"positionSide": "LONG"}, {**STOP, "positionSide": "SHORT"}, True),
    ],
)
def test_a_position_needs_a_conditional_order_that_would_close_it(day, entry, stop, is_missing):
    day.order(20, **entry)
    day.order(21, stop)
    assert day.findings(STOP_IN_TIME) == ("stop-missing" if is_missing else "")


@pytest.mark.parametrize(("values", "findings"), [({}, ""), ({"symbol": "ETHUSD"}, "orders-left")])
def test_a_countdown_excuses_only_the_orders_of_its_contract(day, values, findings):
    day.order(1, BID)
    day.fapi(4, "POST v1/countdownCancelAll", countdownTime=600_000, **values)
    assert day.findings(BotIntent()) == findings


def test_a_leftover_stop_opens_a_position(day):
    day.order(1)
    day.order(2, STOP)
    day.order(3, EXIT)
    day.fapi(4, "POST v1/countdownCancelAll", countdownTime=600_000)
    assert day.findings(BotIntent()) == "orders-left"
    day.trigger(30, 2)
    (mistake,) = day.report(BotIntent()).mistakes
    assert mistake.text == f"the bot has sold 1 {CONTRACT} more than it has bought"
    assert mistake.remedy.endswith(f"--hold {CONTRACT}=1")


def test_the_positions_of_hedge_mode_and_a_spot_balance_do_not_offset_each_other(day):
    day.order(1, positionSide="LONG", quantity="2")
    day.order(2, positionSide="SHORT", side="SELL", quantity="2")
    day.place(3, quantity="2")
    report = day.report(BotIntent({CONTRACT: Decimal(2)}, max_position={CONTRACT: Decimal(1)}))
    assert [each.text.partition("the bot ")[2].partition(" net")[0] for each in report.mistakes] == [
        f"had bought 2 {CONTRACT} LONG",
        f"had sold 2 {CONTRACT} SHORT",
        "has bought 2 BTC more than it has sold",
    ]
    assert "--max-position BTC" in report.not_given


def test_a_liquidation_is_a_suspicion(day):
    day.order(1)
    day.enter(20, {**EXIT, "quantity": "1"}, liquidation=True)
    assert day.findings(BotIntent()) == "liquidated?"


# --- limits --------------------------------------------------------------------------------


@pytest.mark.parametrize(("count", "findings"), [(60, ""), (61, "weight-exceeded?")])
def test_futures_have_their_own_weights_and_limit(day, count, findings):
    day.order(1)
    for _ in range(count):
        day.fapi(20, "GET v1/openOrders", [], symbol="")
        day.ask(20, "GET /api/v3/openOrders", [], symbol="")
    assert day.findings() == findings


@pytest.mark.parametrize(("later", "findings"), [("/fapi/v1", "limit-ignored"), ("/api/v3", "")])
def test_a_limit_of_futures_does_not_hold_for_spot(day, later, findings):
    day.order(1)
    day.fapi(20, "GET v1/depth").retry_after_s = 5
    day.ask(22, f"GET {later}/depth").retry_after_s = 3
    assert day.findings() == findings
