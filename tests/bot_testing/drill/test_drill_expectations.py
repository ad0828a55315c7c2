"""What the owner of a bot expects is checked against the journal, throughout the drill and at its end."""

from decimal import Decimal

import pytest
from tests.bot_testing.drill.made_up_day import ANY_POSITION, BID, NO_SUCH, NOTHING, STOP, UNKNOWN, Day

from matchengine.bot_testing.drill.expectations import BotIntent
from matchengine.bot_testing.drill.judge import is_undecided
from matchengine.bot_testing.drill.report import FaultOutcome
from matchengine.bot_testing.embedded.faults.kinds import DrillFault, DrillFaultKind
from matchengine.v1 import exchange_pb2 as pb

AT_MOST_TWO = BotIntent(ANY_POSITION, max_position={"BTC": Decimal(2)})
STOP_IN_TIME = BotIntent(ANY_POSITION, 9, stop_within_s=3)


@pytest.fixture
def day():
    return Day()


@pytest.mark.parametrize(("side", "back"), [("BUY", "SELL"), ("SELL", "BUY")])
@pytest.mark.parametrize(("quantity", "findings"), [("1", ""), ("1.01", "position-exceeded")])
def test_the_position_is_limited_at_every_moment(day, side, back, quantity, findings):
    day.place(1, side=side)
    day.place(2, side=side, quantity=quantity)
    day.place(3, side=back, quantity="2")
    assert day.findings(AT_MOST_TWO) == findings


@pytest.mark.parametrize(("kind", "struck_s"), [("price-gap", 20), ("fill-before-cancel", 22)])
def test_a_fill_before_a_cancel_is_not_blamed_on_a_later_fault(day, kind, struck_s):
    for name, time_s in ("slow-answers", 30), (kind, struck_s):
        day.faults.append(FaultOutcome(DrillFault(DrillFaultKind(name), 1), time_s, ""))
    day.place(15, BID, quantity="2")
    day.fill(struck_s, 1)
    refused = day.ask(22, "DELETE /api/v3/order", UNKNOWN, orderId=1)
    day.place(31)
    (mistake,) = day.report(AT_MOST_TWO).mistakes
    assert (mistake.fault, mistake.requests[0]) == (kind, refused)
    assert "just before its cancel" in mistake.remedy


def test_a_bot_may_rest_after_its_order_has_filled(day):
    day.faults = [FaultOutcome(DrillFault(DrillFaultKind.FILL_BEFORE_CANCEL, 1), 20, "", ended_s=21, watched_s=21)]
    day.place(15, BID)
    day.fill(20, 1)
    day.ask(20, "DELETE /api/v3/order", UNKNOWN, orderId=1)
    assert day.report(AT_MOST_TWO).verdict == "passed"


@pytest.mark.parametrize("sold", ["2", "1.99"])
def test_the_dust_of_fees_neither_breaks_the_limit_nor_raises_it(day, sold):
    for time_s in range(20):
        day.place(time_s, quantity="2", fee="0.002")
        day.place(time_s + 0.5, side="SELL", quantity=sold)
    assert day.findings(AT_MOST_TWO) == ""
    day.place(30, quantity="2.1", fee="0.002")
    assert day.findings(AT_MOST_TWO) == "position-exceeded"


@pytest.mark.parametrize(("cancel_s", "order_ids"), [(2, []), (4, [[1, 3]])])
def test_only_resting_orders_count_as_open(day, cancel_s, order_ids):
    steps = {1: lambda: day.place(1, BID), 1.5: lambda: day.place(1.5), 3: lambda: day.place(3, STOP)}
    for _, step in sorted({**steps, cancel_s: lambda: day.cancel(cancel_s, 1)}.items()):
        step()
    mistakes = day.report(BotIntent(ANY_POSITION, 9, max_open_orders=1)).mistakes
    assert [each.order_ids for each in mistakes if each.kind == "orders-exceeded"] == order_ids


@pytest.mark.parametrize(
    ("time_s", "terms", "is_missing"),
    [
        (22, STOP, False),
        (24, STOP, True),
        (22, {**STOP, "quantity": "0.95"}, False),  # without the fee, the rest is too small for an order
        (22, {**STOP, "quantity": "0.9"}, True),
        (22, {**STOP, "type": "TAKE_PROFIT"}, True),
        (22, {**BID, "side": "SELL"}, True),
        (22, {"type": "MARKET", "side": "SELL"}, False),
    ],
)
def test_a_holding_needs_a_stop_in_time(day, time_s, terms, is_missing):
    day.place(20, fee="0.001")
    day.place(time_s, terms)
    assert day.findings(STOP_IN_TIME) == "stop-missing" * is_missing


@pytest.mark.parametrize(("filled_s", "findings"), [(31, ""), (35, "stop-missing")])
def test_a_triggered_stop_that_rests_protects_nothing(day, filled_s, findings):
    day.place(20)
    day.place(21, STOP)
    day.trigger(30, 2)
    day.fill(filled_s, 2)
    assert day.findings(STOP_IN_TIME) == findings


def halt(day):
    day.faults.append(FaultOutcome(DrillFault(DrillFaultKind.HALT, 1), 21, "", ended_s=27, watched_s=28))


def wait_out_a_window(day):
    day.place(20.5, STOP, fate="dropped", newClientOrderId="a")
    day.ask(27, "GET /api/v3/order", NO_SUCH, origClientOrderId="a")


HINDRANCES = {
    "a halt": halt,
    "a rate limit": lambda day: setattr(day.ask(21, "ticker.price"), "retry_after_s", 6),
    "a slow response": lambda day: setattr(day.ask(21, "ticker.price"), "answered_s", 27),
    "a broken stream": lambda day: (day.listen(1, 21, "a@trade"), day.listen(27, 0, "a@trade")),
    "a window": wait_out_a_window,
}


@pytest.mark.parametrize("hindrance", HINDRANCES)
@pytest.mark.parametrize(("stop_s", "findings"), [(28, ""), (33, "stop-missing")])
def test_time_in_which_no_bot_could_act_does_not_count(day, hindrance, stop_s, findings):
    day.place(20)
    HINDRANCES[hindrance](day)
    day.place(stop_s, STOP)
    assert day.findings(STOP_IN_TIME) == findings


def test_a_bot_that_takes_its_stop_for_placed_is_not_waiting(day):
    day.place(20)
    day.place(20.5, STOP, fate="dropped", newClientOrderId="a")
    day.ask(27, "DELETE /api/v3/order", UNKNOWN, origClientOrderId="a")
    day.place(27.5, side="SELL")
    assert day.findings(STOP_IN_TIME) == "stop-missing"


def test_the_wait_ends_when_a_query_finds_the_order(day):
    day.place(20, fate="lost")
    day.ask(21.5, "GET /api/v3/order", day.row(1), orderId=1)
    day.place(26, STOP)
    assert day.findings(STOP_IN_TIME) == "stop-missing"


def test_the_drill_waits_until_a_stop_is_there_or_overdue(day):
    day.place(20)
    assert [is_undecided(day.record(end_s), STOP_IN_TIME, 21) for end_s in (22, 24)] == [True, False]
    day.place(21.5, STOP)
    assert not is_undecided(day.record(22), STOP_IN_TIME, 21)


def test_open_orders_are_left_unless_they_are_declared_or_a_timer_will_cancel_them(day):
    day.place(5, BID)
    day.place(6, BID)
    day.cancel(7, 2)
    unknown = day.place(10, BID, fate="lost")
    day.tell(12, 3)
    (mistake,) = day.report(BotIntent(orders=1)).mistakes
    assert (mistake.kind, mistake.order_ids, mistake.fault) == ("orders-left", [1, 3], "lost-answer")
    assert mistake.requests[0] == unknown
    assert day.findings(BotIntent(orders=2)) == ""
    day.ask(90, "POST /api/v3/countdownCancelAll", countdownTime=60_000)
    assert day.findings(NOTHING) == ""
    day.ask(95, "countdownCancelAll", countdownTime=0)
    assert day.findings(NOTHING) == "orders-left"


@pytest.mark.parametrize(
    ("sold", "hold", "is_left"),
    [
        ("10", 0, False),  # what it has bought
        ("9.89", 0, False),  # what the fee has left of that, in whole lots
        ("9.85", 0, False),  # the rest is below the least amount
        ("9.84", 0, True),
        ("10.05", 0, True),
        ("8", 2, False),
        ("12", 2, False),
        ("7", 2, True),
    ],
)
def test_a_position_is_what_could_be_closed_and_is_not_declared(day, sold, hold, is_left):
    day.place(1, quantity="10", fee="0.101")
    day.place(2, side="SELL", quantity=sold)
    assert day.findings(BotIntent({"BTC": Decimal(hold)})) == "position-left" * is_left


def test_a_bot_may_sell_all_that_it_was_given(day):
    day.place(1, side="SELL", quantity="3")
    day.balances["BTC"] = Decimal("0.001")
    assert day.findings(NOTHING) == ""


def test_a_position_cannot_be_closed_during_an_auction(day):
    day.place(1)
    day.listed["BTCUSD"].rules.phase = pb.PHASE_VOLATILITY_AUCTION
    assert day.findings(NOTHING) == ""


def test_an_asset_that_pays_for_another_is_no_position(day):
    day.place(1, quantity="100")
    day.place(2, symbol="ETHBTC")
    (mistake,) = day.report(NOTHING).mistakes
    assert mistake.remedy.endswith("--hold ETH=1")
