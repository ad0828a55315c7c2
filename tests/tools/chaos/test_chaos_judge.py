"""What subscribers have seen has to fit the calls."""

import msgspec
import pytest

from matchengine.exchange.types import CommandType, OrdType, Peg, Phase, Rule, Side, TimeInForce
from matchengine.testing.linearizability import Operation, Verdict
from matchengine.tools.chaos.call_history import BookCommand, Depth, Expiry, Lapse, Record, Setting, Submit
from matchengine.tools.chaos.judge import judge as judge_calls
from matchengine.tools.chaos.model import BookModel
from matchengine.tools.chaos.views import FeedView


def judge(records, view):
    return judge_calls([record.operation for record in records], view)


def order(account, cl_ord_id, side, price, quantity):
    return BookCommand(
        *(CommandType.NEW, account, cl_ord_id),
        side=side,
        ord_type=OrdType.LIMIT,
        time_in_force=TimeInForce.GTC,
        price=price,
        quantity=quantity,
    )


CALLS = (
    Submit((order(1, 1, Side.BUY, 100, 5), order(1, 2, Side.BUY, 100, 4))),
    Submit((order(2, 1, Side.SELL, 99, 2),)),
    Setting(Rule.PHASE, Phase.OPENING_AUCTION),
    Submit((order(2, 2, Side.SELL, 100, 1),)),
    Setting(Rule.PHASE, Phase.CONTINUOUS),
    Submit((BookCommand(CommandType.CANCEL, 1, orig_cl_ord_id=7),)),
)


def executed(unanswered=()):
    """The calls in turn, and a right view of them."""
    model, records, reports = BookModel(), [], {1: (), 2: ()}
    book = model.initial()
    for number, call in enumerate(CALLS):
        record = Record("A", 1, call)
        change = model.change(book, call)
        book, told = change.after, change.reports
        if number not in unanswered:
            record.end(told if isinstance(call, Submit) else None)
        records.append(record)
        for account in reports:
            reports[account] += tuple(each for each in told if each.account == account and chr(each.exec_type) != "9")
    return records, reports


RECORDS, REPORTS = executed()
TRADES = ((100, 2), (100, 1))
QUEUES = (((100, 2), (100, 4)), ())


def test_the_book_by_price_is_judged() -> None:
    assert judge(RECORDS, FeedView(queues=QUEUES, levels=(((100, 6, 2),), ()))).misfit == ""
    for wrong in ((), ((100, 5, 2),), ((100, 6, 1),), ((100, 6, 2), (99, 1, 1))):
        finding = judge(RECORDS, FeedView(queues=QUEUES, levels=(wrong, ())))
        assert finding.has_wrong_feed
        assert "it should be (((100, 6, 2),), ())" in finding.misfit


def test_a_right_view() -> None:
    assert [len(reports) for reports in REPORTS.values()] == [4, 4]
    assert judge(RECORDS, FeedView(REPORTS, TRADES, QUEUES)).misfit == ""
    assert judge(RECORDS, FeedView()).misfit == ""


@pytest.mark.parametrize(
    ("view", "text"),
    [
        (FeedView({1: (*REPORTS[1], REPORTS[1][-1])}), "the end of the reports of 1, not TRADE 1/1 AUCTION 1 at 100"),
        (
            FeedView({1: REPORTS[1][:-1]}),
            "TRADE 1/1 AUCTION 1 at 100, 2 left and 3 done at 100 next in the reports of 1",
        ),
        (FeedView({1: REPORTS[1][1:]}), "NEW 1/1, 5 left and 0 done at 100 next in the reports of 1"),
        (FeedView({1: (REPORTS[1][1], REPORTS[1][0], *REPORTS[1][2:])}), "NEW 1/1, 5 left and 0 done at 100 next in"),
        (FeedView(REPORTS, (*TRADES, TRADES[-1])), "the end of the trades, not ((100, 1),)"),
        (FeedView(REPORTS, TRADES[:1]), "((100, 1),) next in the trades"),
        (
            FeedView(REPORTS, TRADES, (((100, 4), (100, 2)), ())),
            "it should give (((100, 2), (100, 4)), ()) in the state",
        ),
    ],
    ids=["repeated", "not the last", "not the first", "swapped", "a trade repeated", "a trade lost", "wrong places"],
)
def test_a_wrong_feed(view, text) -> None:
    finding = judge(RECORDS, view)
    assert finding.has_wrong_feed
    assert text in finding.misfit


def test_feeds_that_may_go_on_may_be_late_but_not_wrong() -> None:
    late = FeedView({1: REPORTS[1][:-1], 2: ()}, TRADES[:1], may_go_on=True)
    assert judge(RECORDS, late).misfit == ""
    assert judge(RECORDS, FeedView(REPORTS, TRADES, may_go_on=True)).misfit == ""
    for wrong in ((*REPORTS[1][:2], *REPORTS[1][1:]), REPORTS[1][1:], (REPORTS[1][1], REPORTS[1][0])):
        assert judge(RECORDS, FeedView({1: wrong}, may_go_on=True)).has_wrong_feed
    assert judge(RECORDS, FeedView(REPORTS, TRADES[1:], may_go_on=True)).has_wrong_feed


def test_feeds_tell_what_became_of_calls_without_an_answer() -> None:
    records, reports = executed(unanswered=(1, 4))
    assert judge(records, FeedView(reports, TRADES, QUEUES)).misfit == ""
    assert judge(records, FeedView(reports, TRADES[:1], QUEUES)).has_wrong_feed
    assert judge(records[:1], FeedView({1: reports[1][:2], 2: ()}, ())).misfit == ""


def test_feeds_tell_whether_orders_were_cancelled_because_their_owner_was_gone() -> None:
    model = BookModel()
    book = model.initial()
    for call in CALLS:
        book = model.change(book, call).after
    lapse = model.change(book, Lapse(1))
    cancelled = lapse.reports
    assert (len(cancelled), lapse.after.orders) == (2, ())
    records = [*RECORDS, Record("A", 1, Lapse(1))]
    assert judge(records, FeedView(REPORTS, TRADES, QUEUES)).misfit == ""
    assert judge(records, FeedView({1: REPORTS[1] + cancelled, 2: REPORTS[2]}, TRADES, ((), ()))).misfit == ""
    assert judge(records, FeedView({1: REPORTS[1] + cancelled[:1], 2: REPORTS[2]})).has_wrong_feed


def test_wrong_answers_are_not_the_fault_of_a_feed() -> None:
    records, reports = executed()
    records[1].end(())
    finding = judge(records, FeedView(reports))
    assert finding.verdict is Verdict.NOT_LINEARIZABLE
    assert not finding.has_wrong_feed


def test_orders_that_others_do_not_see_are_in_no_followed_book() -> None:
    floating = msgspec.structs.replace(order(2, 1, Side.BUY, 0, 3), peg=Peg.FLOATING_PRIMARY)
    waiting = msgspec.structs.replace(order(2, 2, Side.BUY, 110, 3), stop=105)
    call = Submit((order(1, 1, Side.BUY, 100, 5), floating, waiting))
    record = Record("A", 1, call)
    record.end(BookModel().change(BookModel().initial(), call).reports)
    assert judge([record], FeedView(queues=(((100, 5),), ()))).misfit == ""
    assert judge([record], FeedView(queues=(((100, 5), (100, 3)), ()))).misfit != ""


#: An order to buy that is good until 50, which comes at 10; an order to sell that would trade with it; and a read.
ENDING = Submit(
    (msgspec.structs.replace(order(1, 1, Side.BUY, 100, 5), time_in_force=TimeInForce.GTD, expire_time=50),), 10
)
SALE = order(2, 1, Side.SELL, 100, 5)
EMPTY = ((), ())


def fits(*calls):
    """Whether the calls may have these results, one after the other; one with None has no answer."""
    history = [
        Operation(1, 2 * number, call, None if result is None else 2 * number + 1, result)
        for number, (call, result) in enumerate(calls)
    ]
    return judge_calls(history).verdict is Verdict.LINEARIZABLE


def test_orders_trade_until_their_time_and_no_longer() -> None:
    model = BookModel()
    book, entered = model.step(model.initial(), ENDING)
    (early, traded), (late, rested) = (
        (sale, model.step(book, sale)[1]) for sale in (Submit((SALE,), 49), Submit((SALE,), 50))
    )
    assert (len(traded), len(rested)) == (3, 1)
    assert fits((ENDING, entered), (early, traded)) and fits((ENDING, entered), (late, rested))
    assert not fits((ENDING, entered), (early, rested)) and not fits((ENDING, entered), (late, traded))


def test_orders_may_have_ended_before_the_next_command_for_their_instrument() -> None:
    model = BookModel()
    _, entered = model.step(model.initial(), ENDING)
    assert not fits((ENDING, entered), (Depth(9), EMPTY))
    assert fits((ENDING, entered), (Expiry(50), None), (Depth(9), EMPTY))
    early = Submit((SALE,), 49)
    rested = model.step(model.initial(), early)[1]
    assert not fits((ENDING, entered), (Expiry(50), None), (Depth(9), EMPTY), (early, rested))


def test_the_time_of_the_exchange_does_not_go_back() -> None:
    model, book, calls = BookModel(), BookModel().initial(), []
    for number, time in enumerate((20, 20, 19), 1):
        call = Submit((order(1, number, Side.BUY, 100, 5),), time)
        calls.append((call, model.change(book, call).reports))
        book = model.change(book, call).after
    assert fits(*calls[:2])
    assert not fits(*calls)


def test_the_time_of_a_call_without_an_effect_does_not_change_the_state() -> None:
    model = BookModel()
    book, _ = model.step(model.initial(), ENDING)
    cancel = Submit((BookCommand(CommandType.CANCEL, 1, orig_cl_ord_id=7),), 20)
    assert model.step(book, cancel)[0] == book


def test_batches_that_waited_through_an_outage_are_judged_in_few_steps() -> None:
    """All overlap, and they are executed in the reverse order of their starts."""
    model, history = BookModel(), []
    book = model.initial()
    for number in range(1, 25):
        call = Submit((order(number, 1, Side.BUY, 100, 5),), number)
        book, result = model.step(book, call)
        history.append(Operation(number, 100 - number, call, 100, result))
    assert judge_calls(history, max_steps=500).verdict is Verdict.LINEARIZABLE
