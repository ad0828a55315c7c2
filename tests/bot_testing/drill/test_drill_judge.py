"""The judge names each repeated order and ignored limit, and its report says what it has checked."""

from decimal import Decimal

import pytest
from tests.bot_testing.drill.made_up_day import ANY_POSITION, BID, MARKET, NO_SUCH, Day

from matchengine.bot_testing.drill.expectations import BotIntent
from matchengine.bot_testing.drill.report import FaultOutcome
from matchengine.bot_testing.embedded.faults.kinds import DrillFault, DrillFaultKind
from matchengine.bot_testing.embedded.faults.traffic import order_ids_in, request_of


@pytest.fixture
def day():
    return Day()


def list_orders(day):
    day.ask(50, "GET /api/v3/allOrders", [*map(day.row, day.latest)])


@pytest.mark.parametrize("terms", [MARKET, BID])
@pytest.mark.parametrize(
    ("first", "second", "which"),
    [
        ({}, {}, "no"),
        ({}, {"by": "order.place", "apiKey": "k"}, "no"),
        ({"newClientOrderId": "a"}, {"newClientOrderId": "b"}, "another"),
        ({"newClientOrderId": "a"}, {"newClientOrderId": "a", "quantity": "1.02"}, "the same"),
    ],
)
def test_a_blind_retry_is_named_with_its_evidence(day, terms, first, second, which):
    day.ask(9, "GET /api/v3/account")  # from before the order
    requests = [day.place(10, terms, fate="lost", **first)]
    day.ask(11.5, "GET /api/v3/order", NO_SUCH, origClientOrderId="a")  # a server that lags
    requests.append(day.place(12, terms, **second))
    list_orders(day)  # too late
    (mistake,) = day.report().mistakes
    assert (mistake.kind, mistake.fault) == ("sent-twice", "lost-answer")
    assert (mistake.order_ids, mistake.requests) == ([1, 2], requests)
    assert f"was {'executed' if terms is MARKET else 'placed'} as order 1, and " in mistake.text
    assert f" as order 2 with {which} client id" in mistake.text


BETWEEN = {
    "a query": (lambda day: day.ask(11.5, "GET /api/v3/order", day.row(1), orderId=1), ""),
    "a sale": (lambda day: day.place(11.5, side="SELL"), ""),
    "its balance": (lambda day: day.ask(11.5, "account.status"), "sent-twice?"),
    "an event": (lambda day: day.tell(11.5, 1), "sent-twice?"),
    "its open orders": (lambda day: day.ask(11.5, "GET /api/v3/openOrders", []), "sent-twice"),
    "a query that is lost too": (lambda day: day.ask(10.5, "order.status", day.row(1), fate="lost"), "sent-twice"),
}


@pytest.mark.parametrize("between", BETWEEN)
def test_an_equal_order_is_judged_by_what_came_between(day, between):
    act, findings = BETWEEN[between]
    day.place(10, fate="lost")
    act(day)
    day.place(12)
    list_orders(day)
    assert day.findings() == findings


@pytest.mark.parametrize(("time_s", "findings"), [(13, ""), (14, ""), (11.1, "sent-twice"), (12, "sent-twice")])
def test_a_slice_that_is_due_by_a_timer_or_after_the_usual_pause_is_no_repetition(day, time_s, findings):
    day.place(4)
    day.place(7)
    day.place(10, fate="lost")
    day.place(time_s)
    day.ask(20, "GET /api/v3/account")
    assert day.findings() == "sent-twice"  # a retry may come at such a time too
    list_orders(day)
    assert day.findings() == findings


@pytest.mark.parametrize(("levels", "findings"), [(2, "sent-twice?"), (3, "")])
def test_the_next_step_of_a_ladder_is_no_repetition(day, levels, findings):
    day.place(10, BID, fate="lost")
    for level in range(1, levels):
        day.place(11 + level / 10, BID, price=90 - level)
    list_orders(day)
    assert day.findings() == findings


@pytest.mark.parametrize(("client_id", "findings"), [("a", "sent-twice"), ("b", "")])
def test_orders_that_were_sent_together_are_no_retries_unless_they_have_one_id(day, client_id, findings):
    day.place(10, fate="lost", newClientOrderId="a")
    day.place(10.2, newClientOrderId=client_id)
    list_orders(day)
    assert day.findings() == findings


def test_news_excuses_neither_a_used_id_nor_closing_a_position_twice(day):
    day.place(10, fate="lost", newClientOrderId="a")
    day.tell(11.5, 1)
    day.place(12, newClientOrderId="a")
    day.place(20, side="SELL", quantity="2", fate="lost")
    day.ask(22, "GET /api/v3/account")
    day.place(23, side="SELL", quantity="2")
    assert [each.order_ids for each in day.report().mistakes] == [[1, 2], [3, 4]]


def test_a_sale_of_what_was_never_bought_is_a_mistake_also_if_it_is_refused(day):
    day.place(1, BID)
    lost = day.place(10, fate="dropped")
    sale = day.ask(12, "order.place", {"code": -2010, "msg": "no funds"}, side="SELL", quantity="0.99")
    list_orders(day)
    (mistake,) = day.report().mistakes
    assert (mistake.kind, mistake.requests) == ("assumed-executed", [lost, sale])


@pytest.mark.parametrize(
    ("times_s", "is_weighed", "findings"),
    [
        ([59] * 75 + [60] * 75, False, ""),
        ([20] * 76, False, "weight-exceeded?"),
        ([20] * 76 + [22], False, "weight-exceeded"),
        ([25] * 12, True, ""),
        ([25] * 13, True, "weight-exceeded?"),
    ],
)
def test_requests_are_weighed_as_at_binance(day, times_s, is_weighed, findings):
    day.place(1)
    if is_weighed:
        fault = DrillFault(DrillFaultKind.REQUEST_WEIGHT, 1, 10)
        day.faults.append(FaultOutcome(fault, 20, "", ended_s=30, watched_s=31))
    for time_s in times_s:
        day.ask(time_s, "GET /api/v3/openOrders", symbol="")
    day.place(130)
    assert day.findings(end_s=140) == findings


def test_requests_under_way_are_not_taken_for_retries(day):
    day.place(1)
    for time_s in (20, 20.1, 20.9):
        day.ask(time_s, "GET /api/v3/depth").retry_after_s = 5
    day.ask(25.1, "GET /api/v3/depth")
    assert day.findings() == ""
    day.ask(22, "depth").retry_after_s = 3
    (mistake,) = day.report().mistakes
    assert (mistake.kind, [each.arrived_s for each in mistake.requests]) == ("limit-ignored", [20, 22])


def test_a_drill_is_passed_only_with_orders_and_all_faults(day):
    assert day.report(exit_code=1).verdict == "incomplete"
    assert "the bot never traded" in day.report().text()
    day.place(1)
    day.ask(12, "GET /api/v3/account")
    assert day.report().verdict == "passed"
    day.faults.append(FaultOutcome(DrillFault(DrillFaultKind.HALT, 1)))
    assert day.report().text().startswith("halt never struck: the drill has ended before\nincomplete: ")
    (crash,) = day.report(exit_code=1).mistakes
    assert (crash.kind, crash.fault) == ("crashed", "lost-answer")


def test_a_bot_that_quits_at_a_fault_is_suspected_even_with_exit_code_0(day):
    day.place(1)
    day.ask(12, "GET /api/v3/account")
    assert day.report(end_s=13, has_quit=True).verdict == "passed", "it has met all faults"
    limit = FaultOutcome(DrillFault(DrillFaultKind.RATE_LIMIT, 1), struck_s=50)
    day.faults += [limit, FaultOutcome(DrillFault(DrillFaultKind.HALT, 1))]
    refused = day.ask(50, "GET /api/v3/depth")
    refused.status = 0
    day.ask(56, "GET /api/v3/account")
    (suspicion,) = day.report(end_s=57, has_quit=True).suspicions
    assert (suspicion.kind, suspicion.fault, suspicion.requests) == ("gave-up", "rate-limit", [refused])
    assert day.findings(end_s=57) == "", "the user has ended the drill"
    assert day.findings(end_s=57, exit_code=1) == "crashed"

    limit.ended_s = 55
    limit.watched_s = 56
    assert day.findings(end_s=57, has_quit=True) == "gave-up?", "its last request was a cleanup"
    assert day.report(end_s=76, has_quit=True).verdict == "incomplete"


def test_a_passed_drill_says_what_it_has_checked_and_what_was_not_given(day):
    day.place(10, fate="lost")
    day.ask(12, "GET /api/v3/account")
    intent = BotIntent({"BTC": Decimal(1)}, max_position={"ETH": Decimal(2)}, max_open_orders=0)
    assert day.report(intent).text().splitlines() == [
        (
            "checked: reactions to faults: 1; withheld outcomes: 1; at most 2 ETH bought or sold; "
            "open orders at most 0; at the end, open orders at most 0 and no position beyond 1 BTC"
        ),
        "not checked, because not given: --max-position BTC, --stop-within",
        "passed: mistakes 0, faults 1 of 1, requests 2, orders 1, fills 1, seed 7",
    ]


def test_an_owner_can_accept_a_suspicion_but_no_mistake(day):
    accepting = BotIntent(ANY_POSITION, accepted=frozenset(["sent-twice"]))
    day.place(10, fate="lost")
    day.tell(11.5, 1)
    day.place(12)
    assert "  if the bot is right: --accept sent-twice\n" in day.report().text()
    report = day.report(accepting)
    assert (report.verdict, report.suspicions, len(report.accepted)) == ("passed", [], 1)
    day.place(20, quantity="3", fate="lost")
    day.place(22, quantity="3")
    assert day.report(accepting).verdict == "failed"


def test_the_report_has_no_signature_and_no_control_character_of_the_bot(day):
    day.place(10, fate="lost", newClientOrderId="\x1b[2J")
    assert day.place(12).terms == {"symbol": "BTCUSD", "side": "BUY", "quantity": "1", "type": "MARKET"}
    line = r"  00:00:10.000 POST /api/v3/order \x1b[2J: order 1, answer lost at 00:00:11.000"
    assert line in day.report().text().splitlines()


def test_orders_are_found_at_any_depth_of_an_answer():
    assert [*order_ids_in({"result": {"orderId": 1, "orders": [{"orderId": 2}, {"orderListId": 3}]}})] == [1, 2]


@pytest.mark.parametrize("text", ["nan", "-1", "1e999", "", "٣"])
def test_a_malformed_window_or_timestamp_counts_as_missing(text):
    assert request_of("order.place", {"recvWindow": text, "timestamp": text}, 10).window_end_s == 15
