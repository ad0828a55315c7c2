"""The rules about windows, resending and outcomes, one by one, and the round trips that a backlog takes."""

import time

import pytest
from tests.gateways.fix.scripted_exchange import (
    LATE_S,
    POSS_RESEND,
    WINDOW_S,
    ScriptedExchange,
    answers_to,
    cancel,
    request,
)

from matchengine.errors import DeadlineError
from matchengine.gateways.fix.first_reports import FirstReports
from matchengine.gateways.fix.fix_session import SECOND
from matchengine.gateways.fix.used_names import UsedNames
from matchengine.venue.client.windows import Window

LATE = "OUTSIDE_RECV_WINDOW"
NO_ORDER = "the exchange has accepted no such order"
UNKNOWN = "j this is not executed now, and whether it was executed before is unknown"
NAMES = [f"o{number}" for number in range(30)]


@pytest.fixture
def exchange():
    return ScriptedExchange()


@pytest.fixture
def still_clocks(monkeypatch):
    """No time passes, however slow the machine is."""
    now = Window.from_now()
    monkeypatch.setattr(time, "time_ns", lambda: now.wall_ns)
    monkeypatch.setattr(time, "monotonic_ns", lambda: now.monotonic_ns)


def for_each(make):
    return [each for name in NAMES for each in make(name)]


def record_ended(exchange):
    for name in NAMES:
        exchange.record(name)
        exchange.record_cancel(name)


# --- a backlog shrinks -------------------------------------------------------------------------


async def test_late_orders_with_their_replacements_and_cancels_share_one_round_and_read_no_order(exchange):
    def quote(name):
        yield request("D", name, age_s=LATE_S)
        yield request("G", f"{name}b", {41: name}, age_s=LATE_S)
        yield cancel(f"{name}b", age_s=LATE_S)

    expected = for_each(lambda name: [f"8 {name} 8 {LATE}", f"9 {name}b 8 {LATE}", f"9 cancel-{name}b 8 UNKNOWN_ORDER"])
    assert await answers_to(exchange, for_each(quote)) == expected
    assert exchange.trips == ["read", "numbers"]


async def test_cancels_of_late_orders_share_the_round_of_new_orders(exchange):
    late = [request("D", name, age_s=LATE_S) for name in NAMES]
    timely = for_each(lambda name: [cancel(name), request("D", f"{name}b")])
    answers = await answers_to(exchange, late, exchange.trips.clear, timely)
    assert answers[len(late) :] == for_each(lambda name: [f"9 cancel-{name} 8 UNKNOWN_ORDER", f"0 {name}b 0"])
    assert exchange.trips == ["read", "commit"]


async def test_a_round_goes_on_from_late_orders_to_their_timely_cancels(exchange):
    late = [request("D", name, age_s=LATE_S) for name in NAMES]
    await answers_to(exchange, late + for_each(lambda name: [cancel(name), request("D", f"{name}b")]))
    assert exchange.trips == ["read", "commit"]


@pytest.mark.usefixtures("still_clocks")
async def test_more_of_the_window_is_kept_while_the_way_to_the_leader_is_slow(exchange):
    submit = exchange.submit
    exchange.submit = lambda commands, window: submit(commands, window.extended(-3 * SECOND))
    slow = [request("D", "a", age_s=7.5), request("D", "b", age_s=5.5)]
    later = [request("D", "c", age_s=6.5)]
    assert await answers_to(exchange, slow, later, window_s=10) == [f"8 a 8 {LATE}", "0 b 0", "0 c 0"]


async def test_cancels_of_orders_that_ended_long_ago_share_their_reads(exchange):
    record_ended(exchange)
    answers = await answers_to(exchange, for_each(lambda name: [cancel(name), request("D", f"{name}b")]))
    assert answers == for_each(lambda name: [f"9 cancel-{name} 4 UNKNOWN_ORDER", f"0 {name}b 0"])
    assert exchange.trips == ["read", "read", "commit", "read"]


async def test_one_rejection_that_needs_a_read_causes_none_for_the_others(exchange):
    exchange.record("open")
    quotes = for_each(lambda name: [request("D", name, age_s=LATE_S), cancel(name, age_s=LATE_S)])
    await answers_to(exchange, [cancel("unknown", age_s=LATE_S), *quotes, cancel("open", age_s=LATE_S)])
    assert exchange.order_reads == 1


async def test_rejections_for_a_client_that_is_away_share_their_reads(exchange):
    late = [request("G", f"{name}b", {41: name}, age_s=LATE_S) for name in NAMES]
    answers = await answers_to(exchange, lambda: record_ended(exchange), late, is_connected=False)
    assert answers == [f"9 {name}b 4 {LATE}" for name in NAMES]
    assert exchange.trips == ["read", "numbers", "read", "read"]


async def test_resent_requests_with_unread_reports_read_no_order(exchange):
    record_ended(exchange)
    resent = for_each(lambda name: [request("D", name, is_known=True), cancel(name, is_known=True)])
    answers = await answers_to(exchange, resent, reported=0)
    assert answers[len(resent) :] == [f"I cancel-{name} 4" for name in NAMES]
    assert exchange.trips == ["read", "read"]


async def test_resent_requests_that_were_rejected_share_their_reads(exchange):
    resent = for_each(lambda name: [request("D", name, is_known=True), cancel(name, is_known=True)])
    expected = for_each(lambda name: [f"I {name} 8 {NO_ORDER}", f"9 cancel-{name} 8 the request was not executed"])
    assert await answers_to(exchange, resent) == expected
    assert exchange.trips == ["read"] * 4


@pytest.mark.usefixtures("still_clocks")
async def test_a_rejected_backlog_that_is_resent_reads_only_its_executed_orders(exchange, monkeypatch):
    monkeypatch.setattr("matchengine.gateways.fix.outcomes._FEW_REQUESTS", 10)
    monkeypatch.setattr("matchengine.gateways.fix.used_names._STEP", 1)
    for name in ("executed", "other"):
        exchange.record(name, exchange_time=time.time_ns() - 601 * SECOND)
    resent = for_each(lambda name: [request("D", name, is_known=True), cancel(name, is_known=True)])
    expected = for_each(lambda name: [f"I {name} 8 {NO_ORDER}", f"9 cancel-{name} 8 the request was not executed"])
    executed = request("D", "executed", age_s=600, is_known=True)
    assert await answers_to(exchange, [executed, *resent]) == ["I executed 0", *expected]
    assert exchange.order_reads == 1


async def test_status_requests_share_their_reads(exchange):
    record_ended(exchange)
    assert await answers_to(exchange, [request("H", name) for name in NAMES]) == [f"I {name} 4" for name in NAMES]
    assert exchange.trips == ["read", "read"]


async def test_orders_with_poss_resend_share_their_reads_and_their_commit(exchange):
    for name in NAMES[:10]:
        exchange.record(name)
    answers = await answers_to(exchange, [request("D", name, POSS_RESEND) for name in NAMES])
    assert answers == [f"I {name} 0" for name in NAMES[:10]] + [f"0 {name} 0" for name in NAMES[10:]]
    assert exchange.trips == ["read", "read", "commit"]


# --- windows -----------------------------------------------------------------------------------


@pytest.mark.usefixtures("still_clocks")
@pytest.mark.parametrize(("window_s", "max_age_s"), [(2.5, 2.25), (60, 59)])
async def test_the_end_of_a_window_is_kept_for_the_way_to_the_leader(exchange, window_s, max_age_s):
    orders = [request("D", "a", age_s=max_age_s), request("D", "b", age_s=max_age_s - 0.001)]
    assert await answers_to(exchange, orders, window_s=window_s) == [f"8 a 8 {LATE}", "0 b 0"]


@pytest.mark.parametrize("clock", ["first_sent", "first_sent_monotonic"])
async def test_a_request_is_late_by_either_clock(exchange, clock):
    order = request("D", "a")
    setattr(order, clock, getattr(order, clock) - LATE_S * SECOND)
    assert await answers_to(exchange, [order]) == [f"8 a 8 {LATE}"]


async def test_a_round_has_the_window_of_its_oldest_request(exchange):
    oldest = request("D", "b", age_s=5)
    await answers_to(exchange, [request("D", "a"), oldest, request("D", "c")])
    assert exchange.windows == [Window(oldest.first_sent_monotonic, oldest.first_sent).extended(WINDOW_S * SECOND)]


async def test_without_a_window_nothing_is_late(exchange):
    assert await answers_to(exchange, [request("D", "a", age_s=LATE_S)], window_s=0) == ["0 a 0"]
    assert exchange.windows == [None]


async def test_a_missed_deadline_rejects_only_the_late_requests_of_the_round(exchange):
    late = request("D", "a")
    submit = exchange.submit

    async def stall_once(commands, window):
        if len(commands) > 1:
            late.first_sent -= LATE_S * SECOND
            raise DeadlineError
        return await submit(commands, window)

    exchange.submit = stall_once
    assert await answers_to(exchange, [late, request("D", "a")]) == [f"8 a 8 {LATE}", "0 a 0"]


@pytest.mark.parametrize("fields", [{}, POSS_RESEND])
async def test_a_mass_cancel_has_no_window(exchange, fields):
    assert await answers_to(exchange, [request("q", "all", {530: "1"} | fields, age_s=LATE_S)]) == ["r all"]
    assert exchange.windows == [None]


async def test_late_cancels_of_the_sessions_orders_share_one_commit_and_read_no_order(exchange):
    orders = [request("D", name) for name in NAMES]
    answers = await answers_to(exchange, orders, exchange.trips.clear, [cancel(name, age_s=LATE_S) for name in NAMES])
    assert answers[len(orders) :] == [f"4 cancel-{name} 4" for name in NAMES]
    assert exchange.trips == ["read", "commit"]


async def test_a_late_cancel_knows_its_order_by_the_message_that_is_resent_before_it(exchange):
    exchange.record("a")
    messages = [request("D", "a", age_s=LATE_S, is_known=True), cancel("a", age_s=LATE_S)]
    assert await answers_to(exchange, messages, reported=0) == ["0 a 0", "4 cancel-a 4"]


@pytest.mark.parametrize(("named_s", "answer"), [(-1, "4 cancel-a 4"), (1, "9 cancel-a 1 UNKNOWN_ORDER")])
async def test_a_late_cancel_hits_only_an_order_that_had_the_name_when_it_was_sent(exchange, named_s, answer):
    late = cancel("a", age_s=LATE_S)
    exchange.record("a", exchange_time=late.first_sent + named_s * SECOND)
    exchange.record("a", "F", order_id=1, ord_status="1")
    assert (await answers_to(exchange, [late], reported=0))[-1] == answer


async def test_a_late_cancel_hits_an_order_that_its_client_has_heard_of_whatever_the_clocks_say(exchange):
    exchange.record("a")
    assert await answers_to(exchange, [cancel("a", age_s=LATE_S)]) == ["4 cancel-a 4"]


# --- outcomes ----------------------------------------------------------------------------------


async def test_the_name_of_a_late_order_may_be_used_by_another_session(exchange):
    late = [request("D", "a", age_s=LATE_S)]
    answers = await answers_to(exchange, late, lambda: exchange.record("a"), [cancel("a")])
    assert answers[1:] == ["0 a 0", "4 cancel-a 4"]


async def test_no_order_is_called_unknown_because_the_feed_is_behind(exchange):
    def enter_elsewhere():
        exchange.record("a")
        exchange.record("b")

    await answers_to(exchange, enter_elsewhere, [cancel("x"), cancel("a"), cancel("b")], is_connected=False)
    assert [each.exec_type for each in exchange.reports] == ["0", "0", "4", "4"]


async def test_a_late_duplicate_does_not_hide_the_end_of_the_first_order(exchange):
    exchange.record("a")
    late = [request("D", "a", age_s=LATE_S), cancel("a")]
    many = [request("D", f"o{number}") for number in range(70)]
    answers = await answers_to(exchange, late, many, [cancel("a")])
    assert (answers[0], answers[-1]) == (f"8 a 0 {LATE}", "9 cancel-a 4 UNKNOWN_ORDER")


async def test_repetitions_that_arrive_together_execute_once(exchange):
    messages = [*(request("D", "a", POSS_RESEND) for _ in "12"), *(cancel("a", POSS_RESEND) for _ in "12")]
    assert await answers_to(exchange, messages) == ["0 a 0", "I a 0", "4 cancel-a 4", "I cancel-a 4"]


@pytest.mark.parametrize("fields", [{}, POSS_RESEND])
async def test_a_processed_message_behind_a_new_one_is_not_executed(exchange, fields):
    messages = [request("D", "a", fields), request("D", "b", fields, is_known=True)]
    assert await answers_to(exchange, messages) == ["0 a 0", f"I b 8 {NO_ORDER}"]


@pytest.mark.parametrize("options", [{"is_known": True}, {"fields": POSS_RESEND}])
async def test_an_order_from_before_the_retention_is_neither_executed_nor_called_unknown(exchange, options):
    exchange.known_since = time.time_ns() - 300 * SECOND
    old, recent = await answers_to(exchange, [request("D", "a", age_s=600, **options), request("D", "b", **options)])
    assert old.startswith("j ")
    assert recent.split()[1] == "b"


@pytest.mark.usefixtures("still_clocks")
@pytest.mark.parametrize(
    ("fields", "earlier_s", "answer"), [({}, 2, "I a 0"), ({}, 2.1, UNKNOWN), ({54: "2"}, 0, UNKNOWN)]
)
async def test_a_read_report_proves_only_an_equal_request_of_its_time(exchange, fields, earlier_s, answer):
    exchange.record("a", exchange_time=time.time_ns() - round((60 + earlier_s) * SECOND))
    assert await answers_to(exchange, [request("D", "a", fields, age_s=60, is_known=True)]) == [answer]


async def test_a_resent_cancel_of_an_open_order_is_no_success(exchange):
    exchange.record("a")
    assert await answers_to(exchange, [cancel("a", is_known=True)]) == ["9 cancel-a 0 the request was not executed"]


@pytest.mark.parametrize("other", [{11: "x"}, {55: "ABC"}, {54: "2"}, {38: "11"}, {44: "51"}, {41: "x"}])
async def test_an_unread_report_answers_one_request_with_its_terms(exchange, other):
    exchange.record("b", "5", orig_text_id="a")
    reports = FirstReports(exchange, 0, 1)
    assert await reports.take_unread(request("G", "b", {41: "a"} | other)) is None
    assert await reports.take_unread(request("G", "b", {41: "a", 44: "50.0"})) is not None
    assert await reports.take_unread(request("G", "b", {41: "a"})) is None


async def test_only_reports_that_the_feed_repeats_count_as_unread(exchange):
    for sequence in range(1, 200):
        exchange.record(f"o{sequence}")
    reports = FirstReports(exchange, 5, 106)
    found = [each for each in (5, 6, 106, 107) if await reports.take_unread(request("D", f"o{each}"))]
    assert found == [6, 106]


async def test_the_search_for_unread_reports_moves_along_with_the_requests(exchange, monkeypatch):
    monkeypatch.setattr("matchengine.gateways.fix.first_reports._MAX_DISTANCE", 100)
    for sequence in range(1, 401):
        exchange.record(f"o{sequence}")
    reports = FirstReports(exchange, 0, 400)
    asked = (400, 100, 200, 300, 400, 1)
    assert [each for each in asked if await reports.take_unread(request("D", f"o{each}"))] == [100, 200, 300, 400]


async def test_a_cancellation_for_another_cause_is_not_the_report_of_a_cancel(exchange):
    exchange.record("a", "4")
    assert await FirstReports(exchange, 0, 1).take_unread(cancel("a")) is None


@pytest.mark.usefixtures("still_clocks")
async def test_a_name_is_unused_only_if_no_report_from_its_time_until_now_has_it(exchange, monkeypatch):
    monkeypatch.setattr("matchengine.gateways.fix.used_names._STEP", 101)
    names = [f"o{sequence}" for sequence in range(1, 501)]
    for sequence, name in enumerate(names, 1):
        exchange.record(name, exchange_time=sequence)
    used = UsedNames(exchange, 303)
    assert await used.unused([*names, "new"], 203, "XYZ") == {*names[:101], "new"}
    exchange.record("new")
    assert await used.unused(["new"], 203, "XYZ") == set()
    assert await used.unused([*names, "never"], 0, "XYZ") == {"never"}


@pytest.mark.parametrize("doubt", [{"known_since": 2}, {"skew_ns": -60 * SECOND}])
async def test_no_name_is_unused_if_reports_are_missing_or_the_clock_is_not_real(exchange, doubt):
    exchange.record("a")
    vars(exchange).update(doubt)
    assert await UsedNames(exchange, 1).unused(["b"], time.time_ns(), "XYZ") == set()


async def test_a_replacement_that_has_ended_its_order_is_recognized_by_its_names(exchange):
    exchange.record("b", "5", orig_text_id="a", leaves_qty="0")
    assert await FirstReports(exchange, 0, 1).take_unread(request("G", "b", {41: "a", 38: "3"})) is not None


async def test_a_resent_market_order_is_recognized_without_a_price(exchange):
    exchange.record("a")
    assert await FirstReports(exchange, 0, 1).take_unread(request("D", "a", {40: "1", 44: "0"})) is not None


async def test_the_search_for_unused_names_is_bounded_however_long_the_history_is(exchange, monkeypatch):
    monkeypatch.setattr("matchengine.gateways.fix.used_names._STEP", 10)
    monkeypatch.setattr("matchengine.gateways.fix.used_names._MAX_REPORTS", 30)
    for sequence in range(1, 101):
        exchange.record("a", exchange_time=sequence)
    assert await UsedNames(exchange, 100).unused(["b"], 85, "XYZ") == {"b"}
    assert await UsedNames(exchange, 100).unused(["b"], 5, "XYZ") == set()


async def test_a_mass_cancel_is_answered_in_its_turn(exchange):
    messages = [request("D", "a"), request("q", "all", {530: "1"}), request("D", "b")]
    assert await answers_to(exchange, messages) == ["0 a 0", "r all", "0 b 0"]


async def test_orders_and_their_cancels_share_one_commit(exchange):
    await answers_to(exchange, for_each(lambda name: [request("D", name), cancel(name)]))
    assert exchange.trips == ["commit"]


async def test_a_cancel_of_another_sessions_new_order_is_answered_by_its_own_name(exchange):
    assert await answers_to(exchange, lambda: exchange.record("a"), [cancel("a")]) == ["0 a 0", "4 cancel-a 4"]


async def test_a_cancel_must_not_have_the_name_of_another_open_order(exchange):
    exchange.record("a")
    exchange.record("cancel-a")
    (answer,) = await answers_to(exchange, [cancel("a")])
    assert answer.startswith("9 cancel-a 0 DUPLICATE")


async def test_a_resent_invalid_order_gets_its_rejection_again_and_hides_no_namesake(exchange):
    exchange.record("a")
    exchange.record_cancel("a")
    invalid = [request("D", "b", {1: "9"}, is_known=True), request("D", "a", {1: "9"})]
    answers = await answers_to(exchange, invalid, [cancel("a")])
    assert answers[0].startswith("8 b 8 Account(1)")
    assert answers[2] == "9 cancel-a 4 UNKNOWN_ORDER"


async def test_no_request_is_told_of_an_unknown_order_that_may_be_just_beyond_the_retention(exchange):
    exchange.known_since = time.time_ns()
    change, status = await answers_to(exchange, [cancel("a"), request("H", "a")])
    assert change.startswith("9 cancel-a 8 the order is not open;")
    assert status.startswith("j ")


@pytest.mark.usefixtures("still_clocks")
async def test_a_repetition_is_not_executed_if_the_retention_ends_just_before_it(exchange):
    exchange.known_since = time.time_ns() - 5 * SECOND
    (answer,) = await answers_to(exchange, [request("D", "a", POSS_RESEND)])
    assert answer.startswith("j ")
