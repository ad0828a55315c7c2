"""Commands with conditions, on the kernel and on the reference book."""

from functools import partial

import pytest
from exchange_tools import BUY, SELL, amend, batch, cancel, limits_batch, listed, new, reduce, replace, reports, terms
from implementations import every_build
from money_tools import ACME, USD

from matchengine.exchange.codec import COMMAND_BYTES, Conditions
from matchengine.exchange.levels import CONDITIONS, OPEN_ORDER_LIMITS
from matchengine.exchange.types import (
    AttributeFlag,
    CommandType,
    ConditionFlag,
    ExecType,
    Limit,
    OrderFlag,
    OrdType,
    Phase,
    Reason,
    Rule,
)

CANCEL_FIRST, LINKED = ConditionFlag.CANCEL_FIRST, ConditionFlag.LINKED
UNLESS_REACHED, ALLOW_FAILURE = ConditionFlag.REJECT_IF_REACHED, ConditionFlag.ALLOW_CANCEL_FAILURE
#: The exchange's id of the order that each test begins with.
BID = 3


def only_if(command, flags=0, **fields):
    return command[:-COMMAND_BYTES] + Conditions(flags, **fields).pack() + command[-COMMAND_BYTES:]


def stop(name, side, price, **attributes):
    return terms(stop=price, **attributes) + new(name, side, 5, 0, kind=OrdType.STOP)


@pytest.fixture
def send(venue):
    """The last price is 100, and account 1 bids 99 for 10 as #7.  Returns a line for each report of a batch."""
    for account in (1, 2):
        venue.give(account, ACME, 100)
        venue.give(account, USD, 2000)
    venue.send(new(1, SELL, 1, 100, account=2), new(1, BUY, 1, 100), new(7, BUY, 10, 99))

    def lines(*commands):
        told = reports(venue.execute(batch(*commands)))
        return [
            f"{each.command} {ExecType(each.exec_type).name} #{each.cl_ord_id or each.orig_cl_ord_id}"
            + (f" {Reason(each.reason).name}" if each.reason else "")
            for each in told
        ]

    return lines


def open_names(venue, account=1):
    return [order.cl_ord_id for order in venue.engine.open_orders(account, 0, 9)]


# --- which order ---------------------------------------------------------------------------


@pytest.mark.parametrize("name", [0, 7])
def test_an_order_that_is_named_by_its_id_is_reported_as_if_by_its_client_id(venue, send, name):
    changes = reduce(name, 1), replace(name, 8, 98), cancel(name)
    assert send(*(only_if(each, order_id=BID) for each in changes)) == [
        "0 REPLACED #7",
        "1 REPLACED #7",
        "2 CANCELED #7",
    ]
    assert {report.orig_cl_ord_id for report in venue.told} == {7}


def test_the_order_of_another_account_is_as_unknown_as_one_that_never_was(venue, send):
    answers = [venue.execute(batch(only_if(cancel(0, account=2), order_id=number))) for number in (BID, 99)]
    assert answers[0] == answers[1]
    assert reports(answers[0])[0].reason == Reason.UNKNOWN_ORDER
    assert open_names(venue) == [7]


def test_ids_and_instrument_must_all_be_those_of_the_order(send):
    assert send(only_if(cancel(8), order_id=BID)) == ["0 CANCEL_REJECTED #8 ORDER_IDS_DIFFER"]
    assert send(only_if(cancel(7), order_id=99)) == ["0 CANCEL_REJECTED #7 UNKNOWN_ORDER"]
    assert send(only_if(cancel(7, instrument=2), order_id=BID)) == ["0 CANCEL_REJECTED #7 UNKNOWN_ORDER"]


def test_a_required_status_sees_a_trade_of_the_same_batch(send):
    if_new, if_filled = (only_if(cancel(7), ConditionFlag[flag]) for flag in ("ONLY_NEW", "ONLY_PARTIALLY_FILLED"))
    told = send(if_filled, new(2, SELL, 1, 99, account=2), if_new, if_filled)
    assert told[0] == "0 CANCEL_REJECTED #7 WRONG_ORDER_STATUS"
    assert told[-2:] == ["2 CANCEL_REJECTED #7 WRONG_ORDER_STATUS", "3 CANCELED #7"]


def test_an_amendment_that_may_only_lower_compares_the_total_quantity(send):
    send(new(2, SELL, 4, 99, account=2))
    changes = (replace(7, total, 0, flags=OrderFlag.KEEP_PRICE) for total in (11, 10, 9))
    assert send(*(only_if(each, ConditionFlag.ONLY_LOWER) for each in changes)) == [
        "0 CANCEL_REJECTED #7 QUANTITY_INCREASED",
        "1 CANCEL_REJECTED #7 QUANTITY_UNCHANGED",
        "2 REPLACED #7",
    ]


# --- stops ---------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("side", "flags", "waits_at"),
    [(BUY, 0, 101), (SELL, 0, 99), (BUY, AttributeFlag.TAKE_PROFIT, 99), (SELL, AttributeFlag.TAKE_PROFIT, 101)],
)
def test_a_stop_price_that_is_reached_is_refused_in_a_new_order_and_in_an_amendment(send, side, flags, waits_at):
    reached = (100, 200 - waits_at)
    orders = (only_if(stop(8, side, price, flags=flags), UNLESS_REACHED) for price in (*reached, waits_at))
    assert send(*orders) == ["0 REJECTED #8 STOP_PRICE_REACHED", "1 REJECTED #8 STOP_PRICE_REACHED", "2 NEW #8"]
    keep = amend(CommandType.REPLACE, 8, flags=OrderFlag.KEEP_PRICE | OrderFlag.KEEP_QUANTITY)
    changes = (only_if(terms(stop=price) + keep, UNLESS_REACHED) for price in (100, 2 * waits_at - 100))
    assert send(*changes) == ["0 CANCEL_REJECTED #8 STOP_PRICE_REACHED", "1 REPLACED #8"]


def test_of_a_trailing_stop_only_the_activation_price_can_be_reached(send):
    activated = (stop(8, SELL, 5, trail=1, least=price, flags=AttributeFlag.ACTIVATION) for price in (100, 101))
    orders = (only_if(each, UNLESS_REACHED) for each in (*activated, stop(9, BUY, 5, trail=1)))
    assert send(*orders) == ["0 REJECTED #8 STOP_PRICE_REACHED", "1 NEW #8", "2 NEW #9"]


def test_conditions_are_no_attributes_of_the_order(venue, send):
    send(only_if(new(8, BUY, 1, 90), UNLESS_REACHED))
    assert [report.attributes for report in venue.told] == [None]


# --- cancel and new order ------------------------------------------------------------------


def test_a_new_order_can_have_the_name_and_the_funds_of_the_one_that_it_cancels(venue, send):
    order = terms(display=5) + new(7, BUY, 19, 98)
    assert send(only_if(order, CANCEL_FIRST, order_id=BID), cancel(5)) == [
        "0 CANCELED #7",
        "0 NEW #7",
        "1 CANCEL_REJECTED #5 UNKNOWN_ORDER",
    ]
    assert venue.told[1].attributes.display_quantity == 5


@pytest.mark.parametrize(("flags", "then"), [(0, []), (ALLOW_FAILURE, ["0 NEW #8"])])
def test_after_a_failed_cancellation_the_mode_decides(send, flags, then):
    flags |= CANCEL_FIRST | ConditionFlag.ONLY_PARTIALLY_FILLED
    told = send(only_if(new(8, BUY, 1, 98), flags, orig_cl_ord_id=7))
    assert told == ["0 CANCEL_REJECTED #7 WRONG_ORDER_STATUS", *then]


@pytest.mark.parametrize(
    ("rule", "order", "reason"),
    [
        ((Rule.LOW_PRICE, 99), new(8, BUY, 1, 98), "PRICE_OUT_OF_LIMITS"),
        ((Rule.PHASE, Phase.HALTED), new(8, BUY, 1, 98), "NOT_IN_THIS_PHASE"),
        ((Rule.LOW_PRICE, 0), new(8, BUY, 0, 98), "QUANTITY_ZERO"),
        ((Rule.LOW_PRICE, 0), new(8, BUY, 1, 98, invalid=Reason.ACCOUNT_NOT_GRANTED), "ACCOUNT_NOT_GRANTED"),
    ],
)
def test_a_new_order_that_fails_a_filter_cancels_nothing(venue, send, rule, order, reason):
    venue.rules(rule)
    assert send(only_if(order, CANCEL_FIRST | ALLOW_FAILURE, orig_cl_ord_id=7)) == [f"0 REJECTED #8 {reason}"]
    assert open_names(venue) == [7]


def test_funds_are_checked_after_the_cancellation(send):
    told = send(only_if(new(8, BUY, 99, 98), CANCEL_FIRST, orig_cl_ord_id=7))
    assert told == ["0 CANCELED #7", "0 REJECTED #8 INSUFFICIENT_FUNDS"]


@pytest.mark.parametrize(("flags", "first"), [(0, []), (ConditionFlag.CANCEL_IF_TOO_FAST, ["1 CANCELED #8"])])
def test_it_counts_once_for_the_rate_and_cancels_beyond_that_only_if_asked_to(venue, send, flags, first):
    venue.execute(limits_batch(1, (Limit.MAX_RATE, 1)))
    orders = (only_if(new(old + 1, BUY, 1, 98), CANCEL_FIRST | flags, orig_cl_ord_id=old) for old in (7, 8))
    assert send(*orders) == ["0 CANCELED #7", "0 NEW #8", *first, "1 REJECTED #9 TOO_FAST"]


# --- limits of open orders -----------------------------------------------------------------


def test_an_order_needs_room_among_the_open_orders_of_its_own_account(send):
    send(new(2, BUY, 1, 90, account=2), new(3, BUY, 1, 90, account=2))
    orders = (only_if(new(name, BUY, 1, 90), max_orders=2) for name in (8, 9))
    assert send(*orders) == ["0 NEW #8", "1 REJECTED #9 MAX_ORDERS_REACHED"]
    assert send(cancel(8), only_if(new(9, BUY, 1, 90), max_orders=2))[1] == "1 NEW #9"


def test_the_order_that_is_cancelled_first_still_counts(send):
    replacement = partial(only_if, new(8, BUY, 1, 90), CANCEL_FIRST, order_id=BID)
    assert send(replacement(max_orders=1)) == ["0 REJECTED #8 MAX_ORDERS_REACHED"]
    assert send(replacement(max_orders=2)) == ["0 CANCELED #7", "0 NEW #8"]


def test_the_limit_of_stop_orders_counts_and_holds_only_for_stop_orders(send):
    orders = (stop(8, SELL, 80), stop(9, SELL, 80), new(10, BUY, 1, 90))
    told = send(*(only_if(each, max_stop_orders=1) for each in orders))
    assert told == ["0 NEW #8", "1 REJECTED #9 MAX_STOP_ORDERS_REACHED", "2 NEW #10"]


def test_the_first_leg_of_a_pair_needs_room_for_the_pair_and_for_both_legs(send):
    send(*order_list(90, 110))
    first_leg = partial(only_if, stop(30, SELL, 80))
    assert send(first_leg(max_oco_pairs=1)) == ["0 REJECTED #30 MAX_OCO_PAIRS_REACHED"]
    assert send(first_leg(max_oco_pairs=2, max_orders=4)) == ["0 REJECTED #30 MAX_ORDERS_REACHED"]
    assert send(first_leg(max_oco_pairs=2, max_orders=5)) == ["0 NEW #30"]


@every_build
@pytest.mark.parametrize("level", [CONDITIONS, OPEN_ORDER_LIMITS])
def test_limits_hold_in_one_instrument_and_from_their_level_on(build, level):
    engine = listed(build(level=level), 2)
    engine.execute(batch(*(new(name, BUY, 1, 90, instrument=2) for name in range(10, 110))), 1)
    told = reports(engine.execute(batch(*(only_if(new(name, BUY, 1, 90), max_orders=1) for name in (1, 2))), 1))
    assert [each.reason for each in told] == [0, Reason.MAX_ORDERS_REACHED if level == OPEN_ORDER_LIMITS else 0]


# --- OCO lists -----------------------------------------------------------------------------


def order_list(stop_price, price, *, side=SELL, name=20, new_name=22, quantity=5):
    limit = terms(partner=name) + new(21, side, quantity, price, flags=OrderFlag.POST_ONLY)
    renaming = amend(
        CommandType.REPLACE, name, cl_ord_id=new_name, flags=OrderFlag.KEEP_PRICE | OrderFlag.KEEP_QUANTITY
    )
    return (
        only_if(stop(name, side, stop_price), other_leg_price=price),
        only_if(limit, LINKED),
        only_if(renaming, LINKED),
    )


@pytest.mark.parametrize(("side", "stop_price", "price"), [(SELL, 99, 101), (BUY, 101, 99)])
def test_the_last_price_must_be_between_the_legs(venue, send, side, stop_price, price):
    for prices in ((100, price), (stop_price, 100), (price, stop_price)):
        assert send(*order_list(*prices, side=side)) == [
            "0 REJECTED #20 INVALID_LEG_PRICES",
            "1 REJECTED #21 NOT_ATTEMPTED",
            "2 CANCEL_REJECTED #22 NOT_ATTEMPTED",
        ]
    assert send(*order_list(stop_price, price, side=side)) == ["0 NEW #20", "1 NEW #21", "2 REPLACED #22"]


def test_the_first_leg_is_rejected_for_the_price_of_the_second(venue, send):
    venue.rules((Rule.HIGH_PRICE, 110))
    assert send(*order_list(90, 111))[0] == "0 REJECTED #20 PRICE_OUT_OF_LIMITS"


def test_a_list_leaves_an_order_alone_that_has_its_name(venue, send):
    send(stop(20, SELL, 80))
    assert send(*order_list(90, 110))[0] == "0 REJECTED #20 DUPLICATE_CL_ORD_ID"
    assert sorted(open_names(venue)) == [7, 20]


def test_a_linked_command_that_is_rejected_takes_the_list_with_it(venue, send):
    assert send(*order_list(90, 110, quantity=999))[1:] == [
        "1 REJECTED #21 INSUFFICIENT_FUNDS",
        "1 CANCELED #20 PARTNER_DONE",
        "2 CANCEL_REJECTED #22 NOT_ATTEMPTED",
    ]
    assert send(*order_list(90, 110, new_name=7))[2:] == [
        "2 CANCEL_REJECTED #7 DUPLICATE_CL_ORD_ID",
        "2 CANCELED #20 PARTNER_DONE",
        "2 CANCELED #21 PARTNER_DONE",
    ]
    assert open_names(venue) == [7]


def test_a_link_reaches_neither_another_batch_nor_another_account_nor_beyond_a_grant(venue, send):
    assert send(only_if(cancel(5), LINKED)) == ["0 CANCEL_REJECTED #5 NOT_ATTEMPTED"]
    strangers = cancel(5, account=2), cancel(5, invalid=Reason.ACCOUNT_NOT_GRANTED)
    assert send(new(8, BUY, 1, 90), *(only_if(each, LINKED) for each in strangers))[1:] == [
        "1 CANCEL_REJECTED #5 NOT_ATTEMPTED",
        "2 CANCEL_REJECTED #5 ACCOUNT_NOT_GRANTED",
    ]
    assert sorted(open_names(venue)) == [7, 8]


# --- what does not apply -------------------------------------------------------------------


@pytest.mark.parametrize(
    "command",
    [
        only_if(cancel(7), ConditionFlag.ONLY_LOWER),
        only_if(cancel(7), CANCEL_FIRST),
        only_if(cancel(7), 256),
        only_if(new(8, BUY, 1, 90), order_id=BID),
        only_if(new(8, BUY, 1, 90), other_leg_price=110),
        only_if(amend(CommandType.CANCEL_ALL, 0)),
    ],
)
def test_a_condition_that_does_not_apply_is_rejected(venue, send, command):
    (line,) = send(command)
    assert line.endswith("TERMS_NOT_ALLOWED")
    assert open_names(venue) == [7]


@every_build
@pytest.mark.parametrize("level", range(2, CONDITIONS))
def test_lower_levels_execute_no_command_with_conditions(build, level):
    engine = listed(build(level=level))
    engine.execute(batch(new(7, BUY, 10, 99)), 0)
    commands = cancel(7), replace(7, 5, 99), new(8, BUY, 1, 90), stop(9, SELL, 90)
    told = reports(engine.execute(batch(*(only_if(each, order_id=1) for each in commands)), 0))
    assert [ExecType(each.exec_type).name for each in told] == 2 * ["CANCEL_REJECTED"] + 2 * ["REJECTED"]
