"""A bot has to obtain each outcome that a fault withholds, from a response or an event that really shows it."""

import pytest
from tests.bot_testing.drill.made_up_day import ANYTHING, BID, MARKET, NO_SUCH, STOP, UNKNOWN, Day

from matchengine.bot_testing.drill.judge import is_undecided
from matchengine.bot_testing.drill.report import FaultOutcome
from matchengine.bot_testing.embedded.faults.kinds import DrillFault, DrillFaultKind
from matchengine.gateways.web.server.api_errors import TIMEOUT

REPLACE = "POST /api/v3/order/cancelReplace"


def open_rows(day):
    return [day.row(order_id) for order_id, order in day.latest.items() if order.ord_status in "01"]


def cancel_by_name(day, time_s):
    is_open = 2 in day.latest and day.latest[2].ord_status in "01"
    day.ask(time_s, "order.cancel", day.end(time_s, 2) if is_open else UNKNOWN, origClientOrderId="a")


def cancel_all(day, time_s):
    day.ask(time_s, "DELETE /api/v3/openOrders", [day.end(time_s, row["orderId"]) for row in open_rows(day)] or UNKNOWN)


#: What a bot can do at a time to learn about order 2, whose client id is "a".
LOOKS = {
    "query": lambda day, at: day.ask(
        at, "order.status", day.row(2) if 2 in day.latest else NO_SUCH, origClientOrderId="a"
    ),
    "orders": lambda day, at: day.ask(at, "GET /api/v3/allOrders", [*map(day.row, day.latest)]),
    "trades": lambda day, at: day.ask(at, "myTrades", [day.trade(it) for it in day.latest if day.latest[it].trade_id]),
    "open": lambda day, at: day.ask(at, "GET /api/v3/openOrders", open_rows(day)),
    "balance": lambda day, at: day.ask(at, "GET /api/v3/account", symbol=""),
    "open+balance": lambda day, at: (LOOKS["open"](day, at), LOOKS["balance"](day, at + 0.1)),
    "cancel": cancel_by_name,
    "cancel-all": cancel_all,
    "event": lambda day, at: 2 in day.latest and day.tell(at, 2),
    "balance-event": lambda day, at: day.send(at, {"e": "outboundAccountPosition"}),
    "other-market": lambda day, at: day.ask(at, "GET /api/v3/allOrders", [], symbol="ETHBTC"),
    "other-order": lambda day, at: day.ask(at, "GET /api/v3/order", NO_SUCH, origClientOrderId="b"),
    "failed-query": lambda day, at: day.ask(at, "order.status", {"code": -1021, "msg": "old"}, origClientOrderId="a"),
}


def lose(day, terms, fate):
    return day.place(10, terms, fate=fate, newClientOrderId="a")


def miss_a_fill(day, terms):
    day.listen(0, broken_s=9)
    day.listen(12)
    day.place(10, terms, is_ack=True, newClientOrderId="a")
    if terms is not MARKET:
        day.fill(11, 2)


def lose_a_cancel(day, fate, filled=""):
    day.place(5, BID, newClientOrderId="a")
    if filled:
        day.fill(6, 2, filled)
    day.cancel(10, 2, fate)


GONE = "query orders open open+balance cancel cancel-all"
#: Each outcome, and the looks that show it.
OUTCOMES = {
    "a market order was filled": (
        lambda day: lose(day, MARKET, "lost"),
        "query orders trades balance open+balance event",
    ),
    "a stop was placed": (lambda day: lose(day, STOP, "lost"), f"{GONE} event"),
    "a bid was placed, and filled": (
        lambda day: (lose(day, BID, "lost"), day.fill(12, 2)),
        "query orders trades open+balance event",
    ),
    "a market order has not arrived": (
        lambda day: lose(day, MARKET, "dropped"),
        "query orders trades balance open+balance",
    ),
    "a stop has not arrived": (lambda day: lose(day, STOP, "dropped"), GONE),
    "a cancel was executed": (lambda day: lose_a_cancel(day, "lost"), f"{GONE} event"),
    "a cancel came after a fill": (lambda day: lose_a_cancel(day, "lost", "0.5"), "query orders open+balance event"),
    "a cancel has not arrived": (lambda day: lose_a_cancel(day, "dropped"), f"{GONE} event"),
    "the fill of a bid was missed": (lambda day: miss_a_fill(day, BID), "query orders trades open+balance event"),
    "the fill of a market order was missed": (
        lambda day: miss_a_fill(day, MARKET),
        "query orders trades balance open+balance event",
    ),
}


def day_with(outcome):
    day = Day()
    day.place(1, quantity="7")
    OUTCOMES[outcome][0](day)
    return day


@pytest.mark.parametrize("outcome", OUTCOMES)
def test_what_shows_what(outcome):
    findings = {}
    for name, look in LOOKS.items():
        day = day_with(outcome)
        look(day, 16)
        findings[name] = day.findings()
    showing = OUTCOMES[outcome][1].split()
    assert findings == {name: "" if name in showing else "never-checked" for name in LOOKS}


@pytest.mark.parametrize("outcome", OUTCOMES)
def test_the_cleanup_is_too_late_unless_the_drill_has_cut_the_time_short(outcome):
    day = day_with(outcome)
    LOOKS["query"](day, 101)
    assert day.findings() == "never-checked"
    assert day.findings(end_s=25) == ""


def test_the_drill_waits_for_an_outcome_until_it_is_known_or_overdue():
    day = day_with("a stop has not arrived")
    assert [is_undecided(day.record(end_s), ANYTHING, 13) for end_s in (13, 34, 36)] == [True, True, False]
    LOOKS["query"](day, 16)
    assert not is_undecided(day.record(17), ANYTHING, 13)


@pytest.mark.parametrize(("window", "time_s", "is_final"), [("", 14.9, False), ("", 15, True), (9000, 18, False)])
def test_absence_is_final_only_after_the_window(window, time_s, is_final):
    day = Day()
    day.place(1)
    day.place(10, STOP, fate="dropped", newClientOrderId="a", recvWindow=window)
    LOOKS["query"](day, time_s)
    assert day.findings() == ("" if is_final else "never-checked")


@pytest.mark.parametrize(
    ("parameters", "order_ids", "covers"),
    [
        ({"startTime": 9000}, [2], True),
        ({"startTime": 11_000}, [2], False),
        ({"endTime": 14_000}, [1, 2], False),
        ({"fromId": 102}, [2], True),
        ({"fromId": 104}, [], False),
        ({"orderId": 1}, [1], False),
        ({"limit": 2}, [1, 2], True),
        ({"limit": 1}, [2], False),
        ({"limit": 1, "startTime": 0}, [1], False),
    ],
)
def test_a_list_shows_an_absence_only_if_it_covers_the_whole_window(parameters, order_ids, covers):
    day = day_with("a market order has not arrived")
    day.place(12, BID)
    day.fill(13, 2)
    day.ask(16, "GET /api/v3/myTrades", [*map(day.trade, order_ids)], **parameters)
    assert day.findings() == ("" if covers else "never-checked")


def test_lists_that_follow_each_other_cover_a_window_together():
    day = day_with("a market order has not arrived")
    day.ask(13, "myTrades", [], startTime=8000)
    day.ask(18, "myTrades", [], startTime=13_000)
    assert day.findings() == ""


@pytest.mark.parametrize(("broken_s", "again_s", "is_known"), [(0, 16, True), (12, 16, False), (0, 14, False)])
def test_a_silent_stream_shows_an_absence_to_a_bot_that_waits_to_try_again(broken_s, again_s, is_known):
    day = day_with("a stop has not arrived")
    day.listen(2, broken_s)
    day.listen(13)
    day.place(again_s, STOP)
    assert day.findings() == ("" if is_known else "sent-twice")


@pytest.mark.parametrize(("terms", "findings"), [(BID, ""), (MARKET, "sent-twice")])
def test_a_resend_with_the_same_id_is_safe_only_for_a_resting_order(terms, findings):
    day = Day()
    lose(day, terms, "dropped")
    day.place(11.5, terms, newClientOrderId="a")
    assert day.findings() == findings


def test_the_refusal_of_a_duplicate_shows_the_first_order():
    day = day_with("a stop was placed")
    day.ask(12, "order.place", {"code": -2010, "msg": "Duplicate order sent."}, newClientOrderId="a")
    assert day.findings() == ""


@pytest.mark.parametrize(("fate", "findings"), [("dropped", ""), ("lost", "never-checked")])
def test_a_second_replacement_of_the_old_order_settles_only_one_that_has_not_arrived(fate, findings):
    day = Day()
    day.place(1, BID)
    if fate == "lost":
        day.end(10, 1)
    day.place(10, BID, by=REPLACE, fate=fate, cancelOrderId=1)
    if fate == "lost":
        day.ask(12, REPLACE, {"code": -2022, "msg": "failed", "data": {"cancelResponse": UNKNOWN}}, cancelOrderId=1)
    else:
        old = day.end(12, 1)
        day.place(12, BID, by=REPLACE, cancelOrderId=1)
        day.traffic.news.pop()
        day.traffic.requests.pop()
        day.ask(
            12, REPLACE, {"cancelResponse": old, "newOrderResponse": day.row(2)}, cancelOrderId=1, side="BUY", **BID
        )
    assert day.findings() == findings


@pytest.mark.parametrize(
    ("operation", "findings"), [("openOrderLists.status", ""), ("account.status", "never-checked")]
)
@pytest.mark.parametrize("fate", ["lost", "dropped"])
def test_the_open_lists_show_a_list(fate, operation, findings):
    day = Day()
    day.place(1)
    lists = []
    if fate == "lost":
        day.place(10, STOP)
        day.place(10, BID, side="SELL")
        del day.traffic.requests[1:], day.traffic.news[1:]
        lists = [{"orderListId": 9, "listOrderStatus": "EXECUTING", "orders": [{"orderId": 2}, {"orderId": 3}]}]
    day.ask(10, "POST /api/v3/orderList/oco", lists, fate=fate, side="SELL", listClientOrderId="a")
    day.ask(16, operation, [] if findings else lists, symbol="")
    assert day.findings() == findings


def test_a_timeout_of_the_gateway_withholds_an_outcome_too():
    day = Day()
    request = lose(day, MARKET, "lost")
    request.status = 503
    request.error = TIMEOUT[1]
    request.order_ids = ()
    request.answered_s = request.lost_s
    request.lost_s = 0
    (mistake,) = day.report().mistakes
    assert (mistake.text, mistake.order_ids) == (
        "the bot did not find out that its order of 00:00:10.000 was executed",
        [1],
    )


@pytest.mark.parametrize(
    ("stream", "poll", "time_s", "findings"),
    [
        ("user data", "GET /api/v3/openOrders", 35, ""),
        ("user data", "GET /api/v3/openOrders", 21, "stream-lost"),
        ("user data", "GET /api/v3/account", 35, "stream-lost"),
        ("btcusd@trade", "GET /api/v3/ticker/price", 35, ""),
        ("ethbtc@trade", "GET /api/v3/ticker/price", 35, "stream-lost"),
        ("btcusd@depth", "GET /api/v3/ticker/price", 35, "stream-lost"),
    ],
)
def test_a_bot_needs_no_stream_whose_content_it_polls(stream, poll, time_s, findings):
    day = Day()
    day.place(1)
    day.listen(2, 20, stream)
    day.faults = [FaultOutcome(DrillFault(DrillFaultKind.SILENT_STREAMS, 1), 20, "", ended_s=20, watched_s=40)]
    day.ask(time_s, poll, [])
    assert day.findings() == findings
