"""The judge of the bots' beliefs and their procedure for books, on made-up histories."""

import json
from decimal import Decimal
from random import Random

import pytest

from matchengine.gateways.fix.codec import Message
from matchengine.gateways.web.server.api_errors import TIMEOUT, ApiError, rejection
from matchengine.gateways.web.server.signatures import outside_window
from matchengine.tools.chaos.belief_judge import CLOCK_ERROR_MS, MAX_LAG_MS, MAX_OUTAGE_MS, false_beliefs
from matchengine.tools.chaos.beliefs import (
    BalanceUpdate,
    Beliefs,
    BookBelief,
    BookKeeper,
    Cause,
    ConnectionDeath,
    DepthEvent,
    DepthSnapshot,
    HeardStream,
    OrderUpdate,
    Rejection,
    SentRequest,
    StreamKind,
)
from matchengine.tools.chaos.fix_bot import FixBot
from matchengine.tools.chaos.web_answers import WebAnswer, note_order_answer
from matchengine.v1 import exchange_pb2 as pb


def report(index, account, sequence, **fields):
    """A report of the log entry ``index``, which was stamped at so many seconds."""
    place = {"index": index, "exchange_time": index * 10**9, "account": account, "sequence": sequence}
    return pb.Report(symbol="BOTS", price="10", **place, **fields)


def cash(free, locked):
    return [pb.Balance(asset="NUT", free=free, locked=locked)]


BID = {"order_id": 1, "text_id": "bid", "side": pb.SIDE_BUY}
ASK = {"order_id": 2, "text_id": "ask", "side": pb.SIDE_SELL}
#: Account 7 bids for 5, buys 2 from account 8, and cancels.  The accounts come one after the other, as they are read.
RECORD = [
    pb.Report(exec_type="M", account=7, sequence=1, balances=cash("100", "0")),
    report(1, 7, 2, exec_type="0", ord_status="0", leaves_qty="5", balances=cash("50", "50"), **BID),
    report(2, 7, 3, exec_type="F", ord_status="1", leaves_qty="3", cum_qty="2", balances=cash("50", "30"), **BID),
    report(3, 7, 4, exec_type="4", ord_status="4", cum_qty="2", balances=cash("80", "0"), **BID),
    report(2, 8, 1, exec_type="0", ord_status="0", leaves_qty="2", **ASK),
    report(2, 8, 2, exec_type="F", ord_status="2", cum_qty="2", **ASK),
]
UPDATES = [
    OrderUpdate(1, Decimal(0), is_open=True),
    BalanceUpdate("NUT", Decimal(50), Decimal(50)),
    OrderUpdate(1, Decimal(2), is_open=True),
    BalanceUpdate("NUT", Decimal(50), Decimal(30)),
    OrderUpdate(1, Decimal(2), is_open=False),
    BalanceUpdate("NUT", Decimal(80), Decimal(0)),
]


def verdict(record=RECORD, **beliefs):
    return "\n".join(false_beliefs(Beliefs(**beliefs), record))


def order(sent_ms, deadline_ms):
    return SentRequest("bid", is_cancel=False, sent_ms=sent_ms, deadline_ms=deadline_ms)


def cancel(sent_ms, deadline_ms):
    return SentRequest("bid", is_cancel=True, sent_ms=sent_ms, deadline_ms=deadline_ms)


def test_nothing_executes_after_its_window():
    assert not verdict(requests=[order(0, 1000 - CLOCK_ERROR_MS), cancel(2500, 3000)])
    assert verdict(requests=[order(0, 949)]) == "executed after its window: order bid was 51 ms late"
    assert "the cancel of order bid was 1,000 ms late" in verdict(requests=[order(0, 5000), cancel(1500, 2000)])


def test_a_cancel_is_in_time_if_one_that_was_sent_before_it_is():
    assert not verdict(requests=[cancel(1500, 2000), cancel(2500, 3500)])
    assert "late" in verdict(requests=[cancel(1500, 2000), cancel(3001, 4000)])


def test_a_cancel_of_the_exchange_has_no_window():
    own = report(3, 7, 4, exec_type="4", ord_status="4", reason="SELF_TRADE", **BID)
    assert not verdict([RECORD[1], own], requests=[cancel(1500, 2000)])


def test_an_order_exists_once_if_it_was_confirmed_and_never_if_it_was_denied():
    assert not verdict(accepted={"bid", "ask"}, denied={"other": "-2013"})
    assert "order bid exists, and its bot was told: -2013" in verdict(denied={"bid": "-2013"})
    assert "order one was confirmed, and does not exist (and 1 more)" in verdict(accepted={"one", "two"})
    again = report(4, 7, 5, exec_type="0", ord_status="0", leaves_qty="5", **(BID | {"order_id": 3}))
    assert verdict([*RECORD, again]) == "executed twice: order bid exists with the ids [1, 3]"


def confirmed(order_id, status="NEW"):
    return WebAnswer(200, json.dumps({"orderId": order_id, "status": status, "executedQty": "0"}))


def failed(error):
    return WebAnswer(error.status, json.dumps(error.body()))


def rules_broken_by(client_id, *answers, flaw=None, is_strict=False):
    """The verdict on a web gateway's responses to the attempts of one order."""
    beliefs = Beliefs(flaws={client_id: flaw} if flaw else {})
    for attempt, answer in enumerate(answers):
        note_order_answer(beliefs, client_id, answer, is_resent=attempt > 0, is_strict=is_strict)
    return [line.partition(":")[0] for line in false_beliefs(beliefs, RECORD)]


def test_an_order_gets_its_own_response_each_time():
    assert not rules_broken_by("bid", WebAnswer(), confirmed(1), failed(ApiError(*TIMEOUT)), confirmed(1))
    assert rules_broken_by("bid", confirmed(2)) == ["wrong confirmation"]
    assert rules_broken_by("bid", confirmed(1), confirmed(1, "CANCELED")) == ["wrong confirmation"]


def test_only_a_late_resend_may_be_refused_although_its_order_exists():
    late = failed(outside_window(""))
    assert not rules_broken_by("other", late)
    assert not rules_broken_by("bid", confirmed(1), late)
    assert rules_broken_by("bid", late) == ["wrong answer about an order"]
    duplicate = failed(rejection("DUPLICATE_CL_ORD_ID"))
    assert rules_broken_by("bid", confirmed(1), duplicate) == ["wrong answer about an order", "undeserved rejection"]


@pytest.mark.parametrize("reason", ["STOP_PRICE_REACHED", "UNKNOWN_ORDER", "ACCOUNT_NOT_GRANTED", "INSUFFICIENT_FUNDS"])
def test_a_valid_order_deserves_no_rejection(reason):
    assert rules_broken_by("other", failed(rejection(reason)), is_strict=True) == ["undeserved rejection"]


def test_a_flawed_order_is_rejected_for_its_own_flaw():
    no_funds = failed(rejection("INSUFFICIENT_FUNDS"))
    would_trade = failed(rejection("POST_ONLY_WOULD_TRADE"))
    assert not rules_broken_by("other", no_funds, no_funds, flaw=Cause.NO_FUNDS)
    assert not rules_broken_by("other", would_trade, flaw=Cause.WOULD_TRADE)
    assert rules_broken_by("other", no_funds, would_trade, flaw=Cause.NO_FUNDS) == ["undeserved rejection"]
    assert rules_broken_by("bid", confirmed(1), flaw=Cause.NO_FUNDS) == ["wrong answer about an order"]


@pytest.mark.parametrize("reason", ["TOO_FAST", "MAX_ORDERS_REACHED"])
def test_only_a_strict_gateway_limits_orders(reason):
    assert not rules_broken_by("other", failed(rejection(reason)), is_strict=True)
    assert rules_broken_by("other", failed(rejection(reason))) == ["undeserved rejection"]


@pytest.mark.parametrize("cause", Cause)
def test_a_cancel_may_only_be_late_or_miss_its_order(cause):
    found = verdict(rejections=[Rejection("bid", cause, "no", is_cancel=True)])
    is_deserved = cause in (Cause.LATE, Cause.NOT_OPEN)
    assert found == ("" if is_deserved else "undeserved rejection: the cancel of order bid got: no")


def test_a_stamp_that_is_too_early_hides_no_delay():
    def order_behind_ask(ask_sent_ms):
        ask = report(1, 8, 1, exec_type="0", ord_status="0", leaves_qty="2", **ASK)
        bid = report(2, 7, 1, exec_type="0", ord_status="0", leaves_qty="5", **BID)
        return verdict([ask, bid], requests=[order(0, 2000), SentRequest("ask", False, ask_sent_ms, 10**6)])

    assert not order_behind_ask(1000)
    assert order_behind_ask(9000) == "executed after its window: order bid was 7,000 ms late"


def test_a_cancel_misses_only_an_order_that_never_was_or_has_ended():
    assert not verdict(missed_cancels={"other": 500, "bid": 3000})
    for told_ms in (500, 2999):  # before the order's execution, and while it was open
        assert verdict(missed_cancels={"bid": told_ms}).startswith("cancel overtook its order: order bid stayed open")


def outage(busy_s, passed_s=None, sent_ms=1001, watched_ms=60_000):
    """The connections of account 7 die after a second.  Account 8 trades at the times ``busy_s``."""
    record = [report(second, 8, second, exec_type="0", text_id=f"ask{second}") for second in busy_s]
    requests = [SentRequest(f"ask{second}", False, 1000 * second, 10**6) for second in busy_s]
    if passed_s:
        record.append(report(passed_s, 7, 1, exec_type="0", **BID))
    return verdict(record, requests=[*requests, order(sent_ms, 10**6)], deaths=[ConnectionDeath(7, 1000, watched_ms)])


def test_a_gateway_passes_an_order_soon_after_its_connections_have_died():
    limit_s = 1 + MAX_OUTAGE_MS // 1000
    assert not outage(range(1, 60), passed_s=limit_s)
    assert f"worked without it for {MAX_OUTAGE_MS + 1000:,} ms" in outage(range(1, 60), passed_s=limit_s + 1)
    assert outage(range(1, 60)).startswith("no order passed")
    assert outage(range(1, 60), passed_s=2, sent_ms=999)  # it was on its way before


def test_an_outage_is_excused_by_the_cluster_and_by_the_next_fault():
    assert not outage([*range(1, 10), *range(50, 60)])
    assert not outage(range(1, 60), watched_ms=1000 + MAX_OUTAGE_MS)


def lag(kind, opened_ms, ended_ms, *heard_ms):
    """The verdict on a stream that sends the three log entries of account 7 at the times ``heard_ms``."""
    stream = HeardStream(kind, 7, opened_ms, ended_ms)
    per_entry = 2 if kind is StreamKind.USER_DATA else 1
    for entry, time_ms in enumerate(heard_ms):
        stream.heard_ms += [time_ms] * per_entry
        if kind is StreamKind.DEPTH:
            stream.update_ids.append((1, 4, 5)[entry])
        else:
            stream.updates += UPDATES[2 * entry :][:per_entry]
    return verdict(streams=[stream])


@pytest.mark.parametrize("kind", StreamKind)
def test_a_stream_speaks_or_ends_soon_after_an_event(kind):
    assert not lag(kind, 0, 1000 + MAX_LAG_MS)
    assert f"was {MAX_LAG_MS + 1:,} ms behind" in lag(kind, 0, 1001 + MAX_LAG_MS)
    assert "60,000 ms" in lag(kind, 0, 62_001, 1001, 62_000)  # the event that comes in the end is no excuse
    assert not lag(kind, 0, 10**6, 1001, 2001, 3001)
    assert not lag(kind, 3001, 10**6)


@pytest.mark.parametrize("kind", StreamKind)
def test_old_events_do_not_excuse_a_stream_that_falls_behind(kind):
    assert not lag(kind, 0, 10**6, 9_000, 18_000, 3000 + MAX_LAG_MS)
    assert "24,000 ms behind" in lag(kind, 0, 10**6, 9_000, 18_000, 27_000)
    assert "24,000 ms behind" in lag(kind, 0, 27_000, 9_000, 18_000)


def test_only_a_depth_stream_has_to_tell_of_other_accounts():
    assert not verdict(streams=[HeardStream(StreamKind.USER_DATA, 8, 2001, 10**6)])
    assert "stale stream" in verdict(streams=[HeardStream(StreamKind.DEPTH, 8, 2001, 10**6)])


def heard(updates, opened_ms=0, kind=StreamKind.USER_DATA):
    return verdict(streams=[HeardStream(kind, 7, opened_ms, 4000, [4000] * len(updates), updates)])


def test_a_stream_may_begin_early_and_end_at_any_time():
    assert not heard(UPDATES)
    assert not heard(UPDATES[:3])
    assert not heard(UPDATES[2:], opened_ms=1500)
    assert not heard(UPDATES, opened_ms=2500)
    assert not heard(UPDATES[::2], kind=StreamKind.FIX)


@pytest.mark.parametrize(
    "updates",
    [
        pytest.param(UPDATES[2:], id="the first is missing"),
        pytest.param([*UPDATES[:2], *UPDATES[4:]], id="a fill is missing"),
        pytest.param(UPDATES[::2], id="balances are missing"),
        pytest.param([*UPDATES, *UPDATES[4:]], id="one comes twice"),
        pytest.param([UPDATES[0], BalanceUpdate("NUT", Decimal(51), Decimal(50))], id="a balance is wrong"),
        pytest.param([OrderUpdate(9, Decimal(0), is_open=True)], id="an order is made up"),
    ],
)
def test_a_stream_has_every_state_of_orders_and_balances(updates):
    assert heard(updates).startswith("wrong orders or balances: the user data stream of account 7")


def levels(*pairs):
    return [(Decimal(price), Decimal(quantity)) for price, quantity in pairs]


def book(update_id, bids=(), asks=()):
    return BookBelief(7, update_id, frozenset(levels(*bids)), frozenset(levels(*asks)))


def test_a_book_is_the_one_of_the_record_at_its_update_id():
    assert not verdict(books={book(0), book(1, [(10, 5)]), book(4, [(10, 3)]), book(5)})
    for wrong in (book(4, [(10, 5)]), book(4), book(4, asks=[(10, 3)]), book(5, [(10, 3)])):
        assert "differs at 1 prices from 10 on" in verdict(books={wrong})
    for update_id in (2, 6):  # within a log entry, and behind the last one
        assert verdict(books={book(update_id)}) == f"wrong book: no book had the update id {update_id}"


def test_a_book_is_rebuilt_from_a_snapshot_and_the_events_behind_it():
    beliefs = Beliefs()
    keeper = BookKeeper(7, beliefs, Random(1))
    keeper.take_event(DepthEvent(1, 2, levels((8, 1)), []))
    keeper.take_event(DepthEvent(3, 5, levels((9, 0), (10, 2)), []))
    keeper.take_snapshot(DepthSnapshot(4, levels((9, 1)), []))
    keeper.take_event(DepthEvent(6, 6, [], levels((11, 3))))
    assert beliefs.books == {book(4, [(9, 1)]), book(5, [(10, 2)]), book(6, [(10, 2)], [(11, 3)])}
    assert beliefs.rebuilt_books == 1


def test_a_gap_in_the_ids_ends_a_book():
    beliefs = Beliefs()
    keeper = BookKeeper(7, beliefs, Random(1))
    keeper.take_snapshot(DepthSnapshot(4, [], []))
    keeper.take_event(DepthEvent(6, 6, levels((10, 2)), []))
    keeper.take_event(DepthEvent(5, 7, levels((10, 3)), []))
    assert beliefs.books == {book(4)}
    assert beliefs.rebuilt_books == 0


def test_a_fix_bot_notes_each_report_once_until_its_logout():
    beliefs = Beliefs()
    bot = FixBot(7, "127.0.0.1", beliefs, Random(1))
    new = {150: "0", 39: "0", 17: "x", 11: "BUY-7-1", 37: "1", 14: "0"}
    unknown = {150: "I", 39: "8", 17: "0", 11: "BUY-7-2", 58: "unknown order"}
    for kind, fields in (("A", {}), ("8", new), ("8", new | {97: "Y"}), ("8", unknown), ("5", {})):
        bot.connection._take(Message("FIX.4.4", kind, fields))
    (session,) = beliefs.streams
    assert session.updates == UPDATES[:1]
    assert session.ended_ms >= session.opened_ms
    assert beliefs.accepted == {"BUY-7-1"}
    assert beliefs.denied == {"BUY-7-2": "unknown order"}
    assert not beliefs.rejections


def test_a_fix_bot_notes_the_cause_of_each_rejection():
    beliefs = Beliefs()
    bot = FixBot(7, "127.0.0.1", beliefs, Random(1))
    for kind, fields in (
        ("8", {150: "8", 39: "8", 11: "BUY-7-1", 58: "OUTSIDE_RECV_WINDOW: not executed within 2 s"}),
        ("8", {150: "8", 39: "0", 11: "BUY-7-2", 58: "DUPLICATE_CL_ORD_ID"}),
        ("9", {11: "CANCEL-7-4", 41: "BUY-7-3", 58: "UNKNOWN_ORDER: no open order"}),
    ):
        bot.connection._take(Message("FIX.4.4", kind, fields))
    assert [each.cause for each in beliefs.rejections] == [Cause.LATE, Cause.OTHER, Cause.NOT_OPEN]
    assert [*beliefs.missed_cancels] == ["BUY-7-3"]
